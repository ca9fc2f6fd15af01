//! Tokens with which a member leaves a distribution list (RFC 8058). They name list and member, and cannot be forged.

use aws_lc_rs::hmac;
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use securanet_model::{Address, StoreError};

use crate::store::client::StoreClient;

/// The path on the HTTPS listener, which a token follows.
pub const PATH: &str = "/unsubscribe/";
const SIGNATURE_BYTES: usize = 32;

/// Makes and reads the tokens of a cluster.
pub struct Tokens(hmac::Key);

impl Tokens {
    /// The tokens of the cluster behind a store.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn of(client: &StoreClient) -> Result<Self, StoreError> {
        Ok(Self::new(&client.read_cluster().await?.login_key))
    }

    fn new(login_key: &[u8; 32]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, &blake3::derive_key("securanet-mail 1 unsubscribe", login_key)))
    }

    /// The token of a member.
    #[must_use]
    pub fn make(&self, list: &Address, member: &Address) -> String {
        let names = format!("{list}\n{member}");
        BASE64_URL_SAFE_NO_PAD.encode([hmac::sign(&self.0, names.as_bytes()).as_ref(), names.as_bytes()].concat())
    }

    /// List and member of a valid token.
    #[must_use]
    pub fn read(&self, token: &str) -> Option<(Address, Address)> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(token).ok()?;
        let (signature, names) = bytes.split_at_checked(SIGNATURE_BYTES)?;
        hmac::verify(&self.0, names, signature).ok()?;
        let (list, member) = std::str::from_utf8(names).ok()?.split_once('\n')?;
        Address::parse(list).ok().zip(Address::parse(member).ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_token_or_that_of_another_cluster_is_invalid() {
        let names = ["team@a.example", "\"j ö\"@b.example"].map(|name| Address::parse(name).unwrap());
        let (tokens, [list, member]) = (Tokens::new(&[1; 32]), names);
        let token = tokens.make(&list, &member);
        assert_eq!(tokens.read(&token), Some((list, member)));
        assert_eq!(Tokens::new(&[2; 32]).read(&token), None);
        for at in 0..token.len() {
            let other = if token[at..].starts_with('A') { "B" } else { "A" };
            assert_eq!(tokens.read(&[&token[..at], other, &token[at + 1..]].concat()), None);
            assert_eq!(tokens.read(&token[..at]), None);
        }
    }
}
