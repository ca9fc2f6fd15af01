//! SCRAM-SHA-256, client side (RFC 5802, RFC 7677), without channel binding and without I/O.

use std::num::NonZeroU32;

use aws_lc_rs::{constant_time, hmac};
use base64::{Engine, prelude::BASE64_STANDARD};
use securanet_gateway::login::ScramKeys;

/// RFC 7677 4: the minimum number of iterations.
const ITERATIONS_MIN: u32 = 4096;
/// With more, the server would use several seconds of CPU time here.
const ITERATIONS_MAX: u32 = 1_000_000;
/// Maximum length of a server message in bytes.
const MESSAGE_BYTES_MAX: usize = 4096;

/// Why the exchange failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum ScramError {
    /// The server's message is invalid.
    #[error("the server's SCRAM message is malformed: {0}")]
    Malformed(&'static str),
    /// The server does not know the password, so it is not the expected one.
    #[error("the server could not prove that it knows the password")]
    InvalidServerProof,
}

/// State after the client's first message.
pub(crate) struct ExpectFirst {
    password: zeroize::Zeroizing<String>,
    nonce: String,
    bare: String,
}

/// State after the client's proof.
#[derive(Debug)]
pub(crate) struct ExpectFinal {
    server_signature: hmac::Tag,
}

/// The client's first message. `nonce` must be printable and without a comma.
pub(crate) fn begin(user: &str, password: &str, nonce: &str) -> (String, ExpectFirst) {
    let user = prepared(user).replace('=', "=3D").replace(',', "=2C");
    let bare = format!("n={user},r={nonce}");
    let password = prepared(password).into();
    (format!("n,,{bare}"), ExpectFirst { password, nonce: nonce.to_owned(), bare })
}

/// Applies SASLprep (RFC 5802 2.2). A text with forbidden characters stays as it is.
fn prepared(text: &str) -> String {
    stringprep::saslprep(text).map_or_else(|_| text.to_owned(), std::borrow::Cow::into_owned)
}

impl ExpectFirst {
    /// Processes the server's first message and returns the client's proof. The duration depends on the server's
    /// iteration count.
    pub(crate) fn answer(self, server_first: &str) -> Result<(String, ExpectFinal), ScramError> {
        use ScramError::Malformed;
        if server_first.len() > MESSAGE_BYTES_MAX {
            return Err(Malformed("it is too long"));
        }
        let mut attributes = server_first.split(',');
        let mut attribute = |name: &str| attributes.next().and_then(|field| field.strip_prefix(name));
        let nonce = attribute("r=").ok_or(Malformed("it has no nonce"))?;
        let salt = attribute("s=").ok_or(Malformed("it has no salt"))?;
        let iterations = attribute("i=").ok_or(Malformed("it has no iteration count"))?;
        if nonce.len() <= self.nonce.len() || !nonce.starts_with(&self.nonce) {
            return Err(Malformed("its nonce does not continue ours"));
        }
        let salt = BASE64_STANDARD.decode(salt).map_err(|_| Malformed("its salt is invalid base64"))?;
        let iterations: u32 = iterations.parse().map_err(|_| Malformed("its iteration count is not a number"))?;
        if !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations) {
            return Err(Malformed("its iteration count is not within 4,096 to 1,000,000"));
        }
        let iterations = NonZeroU32::new(iterations).ok_or(Malformed("no iterations"))?;
        let keys = ScramKeys::derive(&self.password, &salt, iterations);
        // "biws" is "n,,": no channel binding.
        let without_proof = format!("c=biws,r={nonce}");
        let signed = format!("{},{server_first},{without_proof}", self.bare);
        let signature = sign(&keys.stored_key, signed.as_bytes());
        let proof: Vec<u8> = keys.client_key.iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        let waiting = ExpectFinal { server_signature: sign(&keys.server_key, signed.as_bytes()) };
        Ok((format!("{without_proof},p={}", BASE64_STANDARD.encode(proof)), waiting))
    }
}

impl ExpectFinal {
    /// Verifies the server's final message.
    pub(crate) fn finish(self, server_final: &str) -> Result<(), ScramError> {
        let verifier = server_final.split(',').next().and_then(|field| field.strip_prefix("v="));
        let verifier = verifier.ok_or(ScramError::Malformed("it has no verifier"))?;
        let verifier =
            BASE64_STANDARD.decode(verifier).map_err(|_| ScramError::Malformed("its verifier is invalid base64"))?;
        constant_time::verify_slices_are_equal(&verifier, self.server_signature.as_ref())
            .map_err(|_| ScramError::InvalidServerProof)
    }
}

fn sign(key: &[u8], message: &[u8]) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const SERVER_FIRST: &str = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";

    #[test]
    fn rfc_7677_3_the_example_exchange() {
        let (first, waiting) = begin("user", "pencil", NONCE);
        assert_eq!(first, "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let (proof, waiting) = waiting.answer(SERVER_FIRST).unwrap();
        let expected = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(proof, expected);
        assert_eq!(waiting.finish("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="), Ok(()));
    }

    #[test]
    fn rfc_5802_9_server_without_the_password_is_detected() {
        let (_, waiting) = begin("user", "pencil", NONCE);
        let (_, waiting) = waiting.answer(SERVER_FIRST).unwrap();
        assert_eq!(
            waiting.finish("v=AAAATRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="),
            Err(ScramError::InvalidServerProof)
        );
        let cases = [
            "r=other,s=AA==,i=4096",
            "r=rOprNGfwEbeRWgbNEkqO,s=AA==,i=4096",
            "s=AA==",
            "",
            "r=rOprNGfwEbeRWgbNEkqOx,s=AA==,i=1",
            "r=rOprNGfwEbeRWgbNEkqOx,s=AA==,i=4000000000",
            "r=rOprNGfwEbeRWgbNEkqOx,s=!,i=4096",
            "e=other-error",
        ];
        for case in cases {
            let (_, waiting) = begin("user", "pencil", NONCE);
            assert!(waiting.answer(case).is_err(), "{case}");
        }
    }

    #[test]
    fn rfc_5802_5_1_commas_and_equals_signs_of_a_name_are_escaped() {
        assert_eq!(begin("a=b,c", "x", "n").0, "n,,n=a=3Db=2Cc,r=n");
    }
}
