//! Signatures of TLS handshakes, verified with the key of any certificate.
//!
//! A handshake signature proves that the peer has the certificate's private key. Where the certificate itself proves
//! nothing (opportunistic TLS) or is known by its digest (DANE-EE, client certificates), nothing else in it matters.
//! The verifiers of rustls refuse certificates of version 1, with unknown critical extensions or with small RSA keys;
//! this one reads only the key.

mod key;
#[cfg(test)]
pub(crate) mod openssl;
mod rsa;

use std::sync::Arc;

use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, PeerMisbehaved, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    crypto::WebPkiSupportedAlgorithms,
    pki_types::{CertificateDer, SignatureVerificationAlgorithm},
};

pub use self::key::CertificateKey;
use self::rsa::RsaKey;

/// Smallest RSA key that identifies a peer, in bits. Printers and old mail servers have keys of this size; smaller ones
/// have been factored.
pub const RSA_BITS_MIN: u64 = 1024;
/// Smallest RSA key for which rustls has algorithms, in bits.
pub const RSA_BITS_MIN_OF_LIBRARY: u64 = 2048;

/// The peer uses a scheme that it was not offered.
const NOT_ANNOUNCED: PeerMisbehaved = PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme;

/// An RSA key is too small to identify its owner.
#[derive(Debug, thiserror::Error)]
#[error("its RSA key has only {0} bits")]
struct SmallKey(u64);

/// Verifies handshake signatures.
#[derive(Clone, Copy, Debug)]
pub struct HandshakeSignatures {
    algorithms: WebPkiSupportedAlgorithms,
    rsa_bits_min: u64,
}

impl HandshakeSignatures {
    /// `rsa_bits_min`: smaller RSA keys are refused.
    #[must_use]
    pub const fn new(algorithms: WebPkiSupportedAlgorithms, rsa_bits_min: u64) -> Self {
        Self { algorithms, rsa_bits_min }
    }

    /// The schemes that a peer may use.
    #[must_use]
    pub fn schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }

    /// Verifies a signature of TLS 1.2.
    ///
    /// # Errors
    /// If the certificate has no usable key or the signature is wrong.
    pub fn verify_tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify(message, certificate, signed, self.algorithms_of(signed.scheme)?)
    }

    /// Verifies a signature of TLS 1.3. There, RSA needs PSS, and the scheme determines the curve (RFC 8446 4.2.3).
    ///
    /// # Errors
    /// Those of [`Self::verify_tls12`].
    pub fn verify_tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        use SignatureScheme as S;
        if matches!(signed.scheme, S::RSA_PKCS1_SHA256 | S::RSA_PKCS1_SHA384 | S::RSA_PKCS1_SHA512) {
            return Err(Error::PeerMisbehaved(NOT_ANNOUNCED));
        }
        let algorithms = self.algorithms_of(signed.scheme)?;
        self.verify(message, certificate, signed, &algorithms[..algorithms.len().min(1)])
    }

    /// The algorithms of a scheme: in TLS 1.2, one for each curve.
    fn algorithms_of(
        &self,
        scheme: SignatureScheme,
    ) -> Result<&'static [&'static dyn SignatureVerificationAlgorithm], Error> {
        let known = self.algorithms.mapping.iter().find(|(known, _)| *known == scheme);
        known.map(|(_, algorithms)| *algorithms).ok_or(Error::PeerMisbehaved(NOT_ANNOUNCED))
    }

    fn verify(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = CertificateKey::read(certificate).ok_or(Error::InvalidCertificate(CertificateError::BadEncoding))?;
        let verifies = |algorithm: &&dyn SignatureVerificationAlgorithm| {
            algorithm.verify_signature(key.bytes, message, signed.signature()).is_ok()
        };
        let is_valid = match RsaKey::of(&key) {
            Some(rsa) if rsa.bits() < self.rsa_bits_min => {
                let small = OtherError(Arc::new(SmallKey(rsa.bits())));
                return Err(Error::InvalidCertificate(CertificateError::Other(small)));
            }
            Some(rsa) if rsa.bits() < RSA_BITS_MIN_OF_LIBRARY => {
                rsa.verifies(signed.scheme, message, signed.signature())
            }
            Some(_) => algorithms.iter().any(verifies),
            None => {
                let mut fitting =
                    algorithms.iter().filter(|algorithm| algorithm.public_key_alg_id().as_ref() == key.algorithm);
                fitting.any(verifies)
            }
        };
        if is_valid {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(Error::InvalidCertificate(CertificateError::BadSignature))
        }
    }
}
