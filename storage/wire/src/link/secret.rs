//! Enrolment secrets, and the proof with which a store shows that it knows one.
//!
//! Unlike a join token, a secret exists before the cluster and cannot contain the digest of its authority. So a joining
//! node first requests an [`Introduction`] over a connection that it cannot verify, with a nonce. The store proves it
//! with an HMAC whose key is the digest in the directory. Only then does the node send its secret, on a connection that
//! it verifies with the authority from the introduction. Forwarding the request to a real store gains nothing.

use std::str::FromStr;

use aws_lc_rs::hmac;

use super::sha256;
use crate::enrolment::proto::{IntroduceReply, IntroduceRequest};

/// Any host that a node connects to can test guesses of its secret offline.
const CHARACTERS_MIN: usize = 32;

/// What a joining node sends, derived from the text of its secret. No `Debug`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SharedSecret([u8; 32]);

/// The text is too short for a secret.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "an enrolment secret needs at least {CHARACTERS_MIN} random characters: create one with `openssl rand -hex 32`"
)]
pub struct ShortSecret;

impl FromStr for SharedSecret {
    type Err = ShortSecret;

    /// Ignores a byte order mark and surrounding white space, which editors add.
    fn from_str(text: &str) -> Result<Self, ShortSecret> {
        let text = text.trim_start_matches('\u{feff}').trim();
        if text.len() < CHARACTERS_MIN { Err(ShortSecret) } else { Ok(Self(sha256(text.as_bytes()))) }
    }
}

impl SharedSecret {
    /// The bytes for a join request.
    #[must_use]
    pub const fn expose(&self) -> [u8; 32] {
        self.0
    }

    /// What the directory stores.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        sha256(&self.0)
    }
}

/// The public name of the secret with this digest.
#[must_use]
pub fn secret_id(digest: &[u8; 32]) -> String {
    sha256(digest)[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// What a store says about itself to a joining node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Introduction {
    /// It is a member of the cluster whose authority's certificate has this digest.
    Member([u8; 32]),
    /// It has no data, and waits for the creation of a cluster.
    Empty {
        /// Its own address, as in the list.
        address: String,
        /// Its list of initial stores.
        initial_stores: Vec<String>,
    },
}

impl Introduction {
    /// The reply to a request for the secret with this digest.
    #[must_use]
    pub fn prove(self, digest: &[u8; 32], request: &IntroduceRequest) -> IntroduceReply {
        let reply = match self {
            Self::Member(authority) => IntroduceReply { authority: authority.to_vec(), ..IntroduceReply::default() },
            Self::Empty { address, initial_stores } => {
                IntroduceReply { address, initial_stores, ..IntroduceReply::default() }
            }
        };
        let proof = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, digest), &signed(request, &reply));
        IntroduceReply { proof: proof.as_ref().to_vec(), ..reply }
    }

    /// The content of a reply; `None` if its proof is wrong.
    #[must_use]
    pub fn verify(digest: &[u8; 32], request: &IntroduceRequest, reply: IntroduceReply) -> Option<Self> {
        hmac::verify(&hmac::Key::new(hmac::HMAC_SHA256, digest), &signed(request, &reply), &reply.proof).ok()?;
        if reply.authority.is_empty() {
            return Some(Self::Empty { address: reply.address, initial_stores: reply.initial_stores });
        }
        reply.authority.try_into().ok().map(Self::Member)
    }
}

/// The digests of all fields, so that no bytes can move from one field to another.
fn signed(request: &IntroduceRequest, reply: &IntroduceReply) -> Vec<u8> {
    let fields = [&request.nonce, &reply.authority, reply.address.as_bytes()];
    fields.into_iter().chain(reply.initial_stores.iter().map(String::as_bytes)).flat_map(sha256).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_is_the_same_however_its_file_was_saved() {
        let text = "0123456789abcdef0123456789abcdef";
        let digest = |text: &str| text.parse::<SharedSecret>().map(|secret| secret.digest());
        assert_eq!(digest(&format!("\u{feff}{text} \r\n\r\n")), Ok(sha256(&sha256(text.as_bytes()))));
        assert_eq!(digest(&format!("{}\n", &text[1..])), Err(ShortSecret));
    }

    #[test]
    fn introduction_is_refused_with_another_secret_nonce_or_content() {
        let request = |nonce| IntroduceRequest { secret_id: String::new(), nonce: vec![nonce; 32] };
        let empty = Introduction::Empty { address: "b:1".to_owned(), initial_stores: vec!["a:1".to_owned()] };
        for said in [Introduction::Member([7; 32]), empty] {
            let reply = said.clone().prove(&[1; 32], &request(1));
            let verify = |secret, nonce, reply| Introduction::verify(&[secret; 32], &request(nonce), reply);
            assert_eq!(verify(1, 1, reply.clone()), Some(said));
            assert_eq!((verify(2, 1, reply.clone()), verify(1, 2, reply.clone())), (None, None));
            for changed in [
                IntroduceReply { authority: vec![8; 32], ..reply.clone() },
                IntroduceReply { address: "c:1".to_owned(), ..reply.clone() },
                IntroduceReply { initial_stores: vec!["c:1".to_owned()], ..reply.clone() },
            ] {
                assert_eq!(verify(1, 1, changed), None);
            }
        }
    }
}
