//! Derives the keys of SCRAM-SHA-256 from a password (RFC 5802 3), for stored verifiers and for the SMTP client.

use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2};
use zeroize::Zeroizing;

const KEY_BYTES: usize = digest::SHA256_OUTPUT_LEN;

/// The keys of one password and salt. They have no `Debug`.
pub struct ScramKeys {
    /// ClientKey. It is enough to log in, so a server must not store it.
    pub client_key: Zeroizing<[u8; KEY_BYTES]>,
    /// StoredKey, with which a server verifies the client's proof.
    pub stored_key: [u8; KEY_BYTES],
    /// ServerKey, with which a server signs its final message.
    pub server_key: [u8; KEY_BYTES],
}

impl ScramKeys {
    /// Derives the keys of a password that was prepared with SASLprep. Blocks the thread for a time that grows with
    /// `iterations`.
    #[must_use]
    pub fn derive(password: &str, salt: &[u8], iterations: NonZeroU32) -> Self {
        let mut salted = Zeroizing::new([0; KEY_BYTES]);
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, salt, password.as_bytes(), salted.as_mut());
        let key = hmac::Key::new(hmac::HMAC_SHA256, salted.as_ref());
        let client_key = hmac::sign(&key, b"Client Key");
        Self {
            client_key: Zeroizing::new(sized(client_key.as_ref())),
            stored_key: sized(digest::digest(&digest::SHA256, client_key.as_ref()).as_ref()),
            server_key: sized(hmac::sign(&key, b"Server Key").as_ref()),
        }
    }
}

/// An output of SHA-256, which always has this size, as an array.
fn sized(output: &[u8]) -> [u8; KEY_BYTES] {
    std::array::from_fn(|index| output[index])
}
