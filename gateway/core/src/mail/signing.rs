//! DKIM keys (RFC 6376, RFC 8463): generation, signing, and their DNS records.
//!
//! This is in the shared crate because two gateways need it: the admin API generates keys and shows their records, the
//! delivery signs. Key types have no `Debug`, so that no key is logged.

use aws_lc_rs::{
    digest,
    encoding::{AsDer, Pkcs8V1Der, PublicKeyX509Der},
    rand::SystemRandom,
    rsa::KeySize,
    signature::{Ed25519KeyPair, KeyPair, RSA_PKCS1_SHA256, RsaKeyPair},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use securanet_model::dkim::{DkimAlgorithm, PrivateKey};

/// Bytes of one string of a TXT record (RFC 1035 3.3).
const TXT_STRING_BYTES_MAX: usize = 255;

/// Why a key cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeyError {
    /// The data is not a key of this type.
    #[error("the private key is damaged or has another type")]
    Damaged,
    /// The cryptographic library failed.
    #[error("the cryptographic library failed")]
    Library,
}

/// A signing key.
pub struct SigningKey(Kind);

enum Kind {
    Rsa(RsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

impl SigningKey {
    /// Generates a key: RSA with 2,048 bits, or Ed25519. RSA blocks the thread for some hundred milliseconds.
    ///
    /// # Errors
    /// [`KeyError::Library`].
    pub fn generate(algorithm: DkimAlgorithm) -> Result<PrivateKey, KeyError> {
        match algorithm {
            DkimAlgorithm::RsaSha256 => {
                let key = RsaKeyPair::generate(KeySize::Rsa2048).map_err(|_| KeyError::Library)?;
                let pkcs8: Pkcs8V1Der<'_> = key.as_der().map_err(|_| KeyError::Library)?;
                Ok(PrivateKey::new(pkcs8.as_ref().to_vec()))
            }
            DkimAlgorithm::Ed25519Sha256 => {
                let key = Ed25519KeyPair::generate().map_err(|_| KeyError::Library)?;
                let pkcs8 = key.to_pkcs8v1().map_err(|_| KeyError::Library)?;
                Ok(PrivateKey::new(pkcs8.as_ref().to_vec()))
            }
        }
    }

    /// Opens a stored key.
    ///
    /// # Errors
    /// [`KeyError::Damaged`].
    pub fn open(algorithm: DkimAlgorithm, key: &PrivateKey) -> Result<Self, KeyError> {
        let kind = match algorithm {
            DkimAlgorithm::RsaSha256 => RsaKeyPair::from_pkcs8(key.pkcs8()).map(Kind::Rsa),
            DkimAlgorithm::Ed25519Sha256 => Ed25519KeyPair::from_pkcs8_maybe_unchecked(key.pkcs8()).map(Kind::Ed25519),
        };
        kind.map(Self).map_err(|_| KeyError::Damaged)
    }

    /// Its algorithm.
    #[must_use]
    pub const fn algorithm(&self) -> DkimAlgorithm {
        match self.0 {
            Kind::Rsa(_) => DkimAlgorithm::RsaSha256,
            Kind::Ed25519(_) => DkimAlgorithm::Ed25519Sha256,
        }
    }

    /// Signs data: RFC 6376 3.3.1, RFC 8463 3 (which signs the SHA-256).
    ///
    /// # Errors
    /// [`KeyError::Library`].
    pub fn sign(&self, bytes: &[u8]) -> Result<Vec<u8>, KeyError> {
        match &self.0 {
            Kind::Rsa(key) => {
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), bytes, &mut signature)
                    .map_err(|_| KeyError::Library)?;
                Ok(signature)
            }
            Kind::Ed25519(key) => {
                let digest = digest::digest(&digest::SHA256, bytes);
                Ok(key.try_sign(digest.as_ref()).map_err(|_| KeyError::Library)?.as_ref().to_vec())
            }
        }
    }

    /// The content of its DNS record, published at `SELECTOR._domainkey.DOMAIN` (RFC 6376 3.6.1, RFC 8463 4).
    ///
    /// # Errors
    /// [`KeyError::Library`].
    pub fn record(&self) -> Result<String, KeyError> {
        Ok(match &self.0 {
            Kind::Rsa(key) => {
                let public: PublicKeyX509Der<'_> = key.public_key().as_der().map_err(|_| KeyError::Library)?;
                format!("v=DKIM1; k=rsa; h=sha256; p={}", STANDARD.encode(public.as_ref()))
            }
            Kind::Ed25519(key) => {
                format!("v=DKIM1; k=ed25519; h=sha256; p={}", STANDARD.encode(key.public_key().as_ref()))
            }
        })
    }
}

/// A record in zone file format: quoted strings of at most 255 bytes each (RFC 6376 3.6.2.2).
#[must_use]
pub fn txt_strings(record: &str) -> String {
    let strings: Vec<String> = record
        .as_bytes()
        .chunks(TXT_STRING_BYTES_MAX)
        .map(|chunk| format!("\"{}\"", String::from_utf8_lossy(chunk).replace('\\', "\\\\").replace('"', "\\\"")))
        .collect();
    strings.join(" ")
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{ED25519, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};

    use super::*;

    #[test]
    fn generated_key_signs_and_has_record() {
        for algorithm in [DkimAlgorithm::RsaSha256, DkimAlgorithm::Ed25519Sha256] {
            let stored = SigningKey::generate(algorithm).unwrap();
            let key = SigningKey::open(algorithm, &stored).unwrap();
            assert_eq!(key.algorithm(), algorithm);
            let record = key.record().unwrap();
            let public = STANDARD.decode(record.split_once("p=").unwrap().1).unwrap();
            let signature = key.sign(b"bytes").unwrap();
            match algorithm {
                DkimAlgorithm::RsaSha256 => {
                    assert!(
                        record.starts_with("v=DKIM1; k=rsa; h=sha256; p=MIIBIjANBgkqhkiG9w0BAQEFAAOCAQ8A"),
                        "{record}"
                    );
                    let key = aws_lc_rs::rsa::PublicKey::from_der(&public).unwrap();
                    assert_eq!(key.modulus_len(), 256);
                    let key = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key.as_ref());
                    key.verify(b"bytes", &signature).unwrap();
                    assert!(key.verify(b"other", &signature).is_err());
                }
                DkimAlgorithm::Ed25519Sha256 => {
                    assert_eq!(public.len(), 32);
                    let digest = digest::digest(&digest::SHA256, b"bytes");
                    UnparsedPublicKey::new(&ED25519, &public).verify(digest.as_ref(), &signature).unwrap();
                }
            }
        }
    }

    #[test]
    fn key_of_other_type_is_refused() {
        let stored = SigningKey::generate(DkimAlgorithm::Ed25519Sha256).unwrap();
        assert_eq!(SigningKey::open(DkimAlgorithm::RsaSha256, &stored).err(), Some(KeyError::Damaged));
        let damaged = PrivateKey::new(vec![1; 40]);
        assert_eq!(SigningKey::open(DkimAlgorithm::Ed25519Sha256, &damaged).err(), Some(KeyError::Damaged));
    }

    #[test]
    fn long_record_is_split_into_strings() {
        let record = "x".repeat(400);
        let strings = txt_strings(&record);
        assert_eq!(strings, format!("\"{}\" \"{}\"", "x".repeat(255), "x".repeat(145)));
        assert_eq!(txt_strings("a\"b\\"), r#""a\"b\\""#);
    }
}
