//! Finds the public key in a certificate, whatever else the certificate contains.

/// The subjectPublicKeyInfo of a certificate (RFC 5280 4.1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CertificateKey<'a> {
    /// The whole field in DER, which TLSA records with selector 1 describe (RFC 6698 2.1.2).
    pub info: &'a [u8],
    /// The content of its AlgorithmIdentifier.
    pub(super) algorithm: &'a [u8],
    /// The key.
    pub(super) bytes: &'a [u8],
}

/// Tag of the version, which a certificate of version 1 does not have.
const VERSION: u8 = 0xa0;
/// Fields between the version and the key: serialNumber, signature, issuer, validity, subject.
const FIELDS_BEFORE_KEY: usize = 5;

impl<'a> CertificateKey<'a> {
    /// Reads the key of a certificate in DER; `None` if the bytes before and in the key are no certificate.
    #[must_use]
    pub fn read(certificate: &'a [u8]) -> Option<Self> {
        let certificate = Element::read(certificate)?;
        let mut fields = Element::read(certificate.content)?.content;
        if Element::read(fields)?.tag == VERSION {
            fields = Element::read(fields)?.rest;
        }
        for _ in 0..FIELDS_BEFORE_KEY {
            fields = Element::read(fields)?.rest;
        }
        let info = Element::read(fields)?;
        let algorithm = Element::read(info.content)?;
        let key = Element::read(algorithm.rest)?;
        // A BIT STRING begins with the number of unused bits.
        let bytes = key.content.strip_prefix(&[0])?;
        Some(Self { info: info.whole, algorithm: algorithm.content, bytes })
    }
}

/// An element of a DER encoding (X.690 8.1).
#[derive(Clone, Copy, Debug)]
pub(super) struct Element<'a> {
    pub(super) tag: u8,
    pub(super) content: &'a [u8],
    /// Tag, length and content.
    whole: &'a [u8],
    /// The bytes after the element.
    pub(super) rest: &'a [u8],
}

impl<'a> Element<'a> {
    /// Reads the first element.
    pub(super) fn read(input: &'a [u8]) -> Option<Self> {
        let [tag, first, after @ ..] = input else { return None };
        let (length, after) = match first {
            0..=0x7f => (usize::from(*first), after),
            0x81..=0x83 => {
                let (length, after) = after.split_at_checked(usize::from(first & 0x7f))?;
                (length.iter().fold(0, |length, byte| (length << 8) | usize::from(*byte)), after)
            }
            _ => return None,
        };
        let (content, rest) = after.split_at_checked(length)?;
        Some(Self { tag: *tag, content, whole: &input[..input.len() - rest.len()], rest })
    }
}

#[cfg(test)]
mod tests {
    use x509_parser::prelude::{FromDer, X509Certificate};

    use super::*;

    #[test]
    fn key_equals_the_one_that_a_full_parser_finds() {
        for algorithm in [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ED25519] {
            let key = rcgen::KeyPair::generate_for(algorithm).unwrap();
            let names = vec!["a.test".to_owned(); 50];
            let certificate = rcgen::CertificateParams::new(names).unwrap().self_signed(&key).unwrap();
            let found = CertificateKey::read(certificate.der()).unwrap();
            let (_, parsed) = X509Certificate::from_der(certificate.der()).unwrap();
            assert_eq!(found.info, parsed.public_key().raw);
            assert_eq!(found.bytes, &*parsed.public_key().subject_public_key.data);
        }
    }

    #[test]
    fn damaged_certificate_has_no_key_or_another_one() {
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = rcgen::CertificateParams::new(Vec::new()).unwrap().self_signed(&key).unwrap();
        let whole = certificate.der().to_vec();
        for end in 0..whole.len() {
            assert_eq!(CertificateKey::read(&whole[..end]), None, "{end} bytes");
        }
        for at in 0..whole.len() {
            for change in [1, 0x80, 0xff] {
                let mut damaged = whole.clone();
                damaged[at] ^= change;
                if let Some(found) = CertificateKey::read(&damaged) {
                    assert!(found.info.len() < damaged.len());
                }
            }
        }
    }
}
