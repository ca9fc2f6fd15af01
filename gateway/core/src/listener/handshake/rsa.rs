//! Verification of RSA signatures with keys that the cryptographic library considers too small (RFC 8017 8.1.2, 8.2.2).
//!
//! Below 2,048 bits, aws-lc-rs verifies only PKCS #1 with SHA-256 or SHA-512, and TLS 1.3 needs PSS. The tests run this
//! code on Wycheproof's vectors.
//!
//! It only uses public data, so its run time reveals nothing.

use aws_lc_rs::digest::{self, Algorithm};
use rustls::SignatureScheme;
use x509_parser::num_bigint::BigUint;

use super::key::{CertificateKey, Element};

/// The object identifier rsaEncryption in DER.
const RSA_ENCRYPTION: &[u8] = &[6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 1];

/// An RSA public key.
pub(super) struct RsaKey {
    modulus: BigUint,
    exponent: BigUint,
}

/// Paddings of a signature.
#[derive(Clone, Copy, Debug)]
enum Padding {
    Pkcs1,
    Pss,
}

impl RsaKey {
    /// Reads a key (RFC 8017 A.1.1); `None` if it is not an RSA key.
    pub(super) fn of(key: &CertificateKey<'_>) -> Option<Self> {
        if !key.algorithm.starts_with(RSA_ENCRYPTION) {
            return None;
        }
        let modulus = Element::read(Element::read(key.bytes)?.content)?;
        let exponent = Element::read(modulus.rest)?;
        let number = |element: Element<'_>| BigUint::from_bytes_be(element.content);
        let key = Self { modulus: number(modulus), exponent: number(exponent) };
        (key.bits() > 0).then_some(key)
    }

    /// The size of the key.
    pub(super) fn bits(&self) -> u64 {
        self.modulus.bits()
    }

    /// Whether a signature is valid.
    pub(super) fn verifies(&self, scheme: SignatureScheme, message: &[u8], signature: &[u8]) -> bool {
        if signature.len() != self.bytes() {
            return false;
        }
        let signature = BigUint::from_bytes_be(signature);
        let Some((padding, hash)) = parameters(scheme).filter(|_| signature < self.modulus) else { return false };
        let encoded = signature.modpow(&self.exponent, &self.modulus);
        let digest = digest::digest(hash, message);
        match padding {
            Padding::Pkcs1 => pkcs1(hash, digest.as_ref(), self.bytes()).is_some_and(|expected| encoded == expected),
            Padding::Pss => is_pss(hash, digest.as_ref(), &encoded, self.bits() - 1),
        }
    }

    fn bytes(&self) -> usize {
        usize::try_from(self.bits().div_ceil(8)).unwrap_or(usize::MAX)
    }
}

fn parameters(scheme: SignatureScheme) -> Option<(Padding, &'static Algorithm)> {
    Some(match scheme {
        SignatureScheme::RSA_PKCS1_SHA256 => (Padding::Pkcs1, &digest::SHA256),
        SignatureScheme::RSA_PKCS1_SHA384 => (Padding::Pkcs1, &digest::SHA384),
        SignatureScheme::RSA_PKCS1_SHA512 => (Padding::Pkcs1, &digest::SHA512),
        SignatureScheme::RSA_PSS_SHA256 => (Padding::Pss, &digest::SHA256),
        SignatureScheme::RSA_PSS_SHA384 => (Padding::Pss, &digest::SHA384),
        SignatureScheme::RSA_PSS_SHA512 => (Padding::Pss, &digest::SHA512),
        _ => return None,
    })
}

/// EMSA-PKCS1-v1_5 (RFC 8017 9.2); `None` if the key is too small for this hash.
fn pkcs1(hash: &Algorithm, digest: &[u8], bytes: usize) -> Option<BigUint> {
    // The hashes differ in the lengths and in the last number of the object identifier.
    let length = u8::try_from(digest.len()).ok()?;
    let id = match hash.output_len() {
        32 => 1,
        48 => 2,
        _ => 3,
    };
    let mut info = vec![0x30, length + 17, 0x30, 13, 6, 9, 0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, id, 5, 0, 4, length];
    info.extend_from_slice(digest);
    let padding = bytes.checked_sub(info.len() + 3).filter(|padding| *padding >= 8)?;
    let mut encoded = vec![0, 1];
    encoded.resize(2 + padding, 0xff);
    encoded.push(0);
    encoded.extend_from_slice(&info);
    Some(BigUint::from_bytes_be(&encoded))
}

/// EMSA-PSS (RFC 8017 9.1.2) with a salt as long as the hash (RFC 8446 4.2.3).
fn is_pss(hash: &'static Algorithm, digest: &[u8], encoded: &BigUint, bits: u64) -> bool {
    let length = hash.output_len();
    let Ok(bytes) = usize::try_from(bits.div_ceil(8)) else { return false };
    let significant = encoded.to_bytes_be();
    if encoded.bits() > bits || bytes < 2 * length + 2 || significant.last() != Some(&0xbc) {
        return false;
    }
    let mut block = vec![0; bytes - significant.len()];
    block.extend_from_slice(&significant);
    let (masked, rest) = block.split_at(bytes - length - 1);
    let seed = &rest[..length];
    let mut unmasked: Vec<u8> = masked.iter().zip(mask(hash, seed, masked.len())).map(|(a, b)| a ^ b).collect();
    // The bits above the size of the block are not masked.
    unmasked[0] &= 0xff >> (8 * bytes as u64 - bits);
    let (padding, salt) = unmasked.split_at(masked.len() - length);
    let is_padded = padding.split_last().is_some_and(|(last, zeros)| *last == 1 && zeros.iter().all(|zero| *zero == 0));
    is_padded && digest::digest(hash, &[&[0; 8], digest, salt].concat()).as_ref() == seed
}

/// MGF1 (RFC 8017 B.2.1).
fn mask(hash: &'static Algorithm, seed: &[u8], length: usize) -> Vec<u8> {
    let blocks = (0_u32..).map(|counter| digest::digest(hash, &[seed, &counter.to_be_bytes()].concat()));
    let count = length.div_ceil(hash.output_len());
    blocks.take(count).flat_map(|block| block.as_ref().to_vec()).take(length).collect()
}

#[cfg(test)]
mod tests {
    use wycheproof::{HashFunction, TestResult};

    use super::*;
    use crate::listener::handshake::openssl;

    const MESSAGE: &[u8] = b"a message";

    #[test]
    fn rfc_8017_8_signatures_of_openssl_are_verified() {
        use SignatureScheme as S;
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("message"), MESSAGE).unwrap();
        let pkcs1 = [("sha256", S::RSA_PKCS1_SHA256), ("sha384", S::RSA_PKCS1_SHA384), ("sha512", S::RSA_PKCS1_SHA512)];
        let pss = [("sha256", S::RSA_PSS_SHA256), ("sha384", S::RSA_PSS_SHA384), ("sha512", S::RSA_PSS_SHA512)];
        // With 1,025 bits, the block of PSS is a byte shorter than the key.
        for bits in [1024_u64, 1025, 1030, 1536] {
            let certificate = openssl::certificate(folder.path(), &format!("rsa:{bits}"));
            let key = RsaKey::of(&CertificateKey::read(&certificate).unwrap()).unwrap();
            assert_eq!(key.bits(), bits);
            for (options, schemes) in
                [("", pkcs1), (" -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest", pss)]
            {
                for (hash, scheme) in schemes {
                    // SHA-512 with PSS needs 130 bytes.
                    if scheme == S::RSA_PSS_SHA512 && bits < 1040 {
                        continue;
                    }
                    openssl::run(folder.path(), &format!("dgst -{hash} -sign key.pem{options} -out signature message"));
                    let mut signature = std::fs::read(folder.path().join("signature")).unwrap();
                    let verifies = |scheme, message: &[u8], signature: &[u8]| key.verifies(scheme, message, signature);
                    assert!(verifies(scheme, MESSAGE, &signature), "{bits} {scheme:?}");
                    assert!(!verifies(scheme, b"another message", &signature), "{bits} {scheme:?}");
                    for (_, other) in pkcs1.into_iter().chain(pss).filter(|(_, other)| *other != scheme) {
                        assert!(!verifies(other, MESSAGE, &signature), "{bits} {scheme:?} as {other:?}");
                    }
                    assert!(!verifies(scheme, MESSAGE, &[&[0], &signature[..]].concat()), "{bits} {scheme:?} longer");
                    *signature.last_mut().unwrap() ^= 1;
                    assert!(!verifies(scheme, MESSAGE, &signature), "{bits} {scheme:?}");
                }
            }
        }
    }

    /// The schemes with PKCS #1 and with PSS, and the length of the hash in bytes.
    fn schemes_of(hash: HashFunction) -> Option<(SignatureScheme, SignatureScheme, usize)> {
        use SignatureScheme as S;
        match hash {
            HashFunction::Sha2_256 => Some((S::RSA_PKCS1_SHA256, S::RSA_PSS_SHA256, 32)),
            HashFunction::Sha2_384 => Some((S::RSA_PKCS1_SHA384, S::RSA_PSS_SHA384, 48)),
            HashFunction::Sha2_512 => Some((S::RSA_PKCS1_SHA512, S::RSA_PSS_SHA512, 64)),
            _ => None,
        }
    }

    fn key_of(der: &[u8]) -> RsaKey {
        RsaKey::of(&CertificateKey { info: &[], algorithm: RSA_ENCRYPTION, bytes: der }).unwrap()
    }

    /// Larger keys take the same steps, only longer.
    const VECTOR_BITS_MAX: usize = 2048;

    #[test]
    fn wycheproof_pkcs1_vectors_get_their_results() {
        use wycheproof::rsa_pkcs1_verify::{TestName, TestSet};
        let mut count = 0;
        for group in TestName::all().into_iter().flat_map(|name| TestSet::load(name).unwrap().test_groups) {
            let Some((scheme, ..)) = schemes_of(group.hash).filter(|_| group.key_size <= VECTOR_BITS_MAX) else {
                continue;
            };
            let key = key_of(&group.asn_key);
            for test in group.tests.iter().filter(|test| test.result != TestResult::Acceptable) {
                let is_valid = test.result == TestResult::Valid;
                assert_eq!(key.verifies(scheme, &test.msg, &test.sig), is_valid, "{scheme:?} {}", test.tc_id);
                count += 1;
            }
        }
        assert!(count > 700, "only {count} vectors");
    }

    #[test]
    fn wycheproof_pss_vectors_are_valid_only_with_the_parameters_of_tls() {
        use wycheproof::rsa_pss_verify::{TestName, TestSet};
        let mut count = 0;
        for group in TestName::all().into_iter().flat_map(|name| TestSet::load(name).unwrap().test_groups) {
            let Some((_, scheme, hash_bytes)) = schemes_of(group.hash).filter(|_| group.key_size <= VECTOR_BITS_MAX)
            else {
                continue;
            };
            let is_of_tls = group.mgf_hash == Some(group.hash) && group.salt_size == hash_bytes;
            let key = key_of(&group.asn_key);
            // Invalid vectors for other parameters may be valid for ours.
            for test in group.tests.iter().filter(|test| is_of_tls || test.result == TestResult::Valid) {
                let is_valid = is_of_tls && test.result == TestResult::Valid;
                assert_eq!(key.verifies(scheme, &test.msg, &test.sig), is_valid, "{scheme:?} {}", test.tc_id);
                count += usize::from(is_of_tls);
            }
        }
        assert!(count > 200, "only {count} vectors");
    }

    #[test]
    fn unusable_keys_verify_nothing() {
        let with = |key: &[u8]| {
            let algorithm = [RSA_ENCRYPTION, &[5, 0]].concat();
            let found = CertificateKey { info: &[], algorithm: &algorithm, bytes: key };
            let key = RsaKey::of(&found)?;
            let schemes = [SignatureScheme::RSA_PKCS1_SHA256, SignatureScheme::RSA_PSS_SHA256];
            Some(schemes.map(|scheme| key.verifies(scheme, MESSAGE, &[0])))
        };
        assert_eq!(with(&[0x30, 6, 2, 1, 0, 2, 1, 3]), None, "modulus 0");
        for modulus in [1, 2, 0xff] {
            assert_eq!(with(&[0x30, 6, 2, 1, modulus, 2, 1, 3]), Some([false; 2]), "modulus {modulus}");
        }
        assert_eq!(with(&[0x30, 3, 2, 1, 5]), None, "no exponent");
    }
}
