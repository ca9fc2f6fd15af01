//! Verification of servers: the certificate by one of several rules, the handshake signature always. So each server
//! must have the private key of its certificate.

use std::{fmt, sync::Arc};

use parking_lot::Mutex;
use rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::CryptoProvider,
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use securanet_gateway::listener::handshake::{HandshakeSignatures, RSA_BITS_MIN, RSA_BITS_MIN_OF_LIBRARY};

/// The certificates that a server presents.
pub(super) struct Presented<'a> {
    pub(super) end_entity: &'a CertificateDer<'a>,
    pub(super) intermediates: &'a [CertificateDer<'a>],
    pub(super) ocsp_response: &'a [u8],
    pub(super) now: UnixTime,
}

/// Decides whether a certificate is accepted.
pub(super) trait Rule: fmt::Debug + Send + Sync {
    /// # Errors
    /// The reason why it is refused.
    fn check(&self, presented: &Presented<'_>) -> Result<(), Error>;

    /// Smaller RSA keys are refused.
    fn rsa_bits_min(&self) -> u64 {
        RSA_BITS_MIN
    }
}

/// Verifies servers by a rule.
#[derive(Debug)]
pub(super) struct Verifier {
    rule: Arc<dyn Rule>,
    signatures: HandshakeSignatures,
}

impl Verifier {
    pub(super) fn new(provider: &CryptoProvider, rule: Arc<dyn Rule>) -> Self {
        let signatures = HandshakeSignatures::new(provider.signature_verification_algorithms, rule.rsa_bits_min());
        Self { rule, signatures }
    }
}

/// Accepts any certificate.
#[derive(Debug)]
pub(super) struct Unchecked;

/// Accepts a certificate from a trusted authority for one of several names.
#[derive(Debug)]
pub(super) struct Named {
    verifier: Arc<WebPkiServerVerifier>,
    names: Vec<ServerName<'static>>,
}

/// Accepts any certificate and stores the error that another rule would report.
#[derive(Debug)]
pub(super) struct Tested {
    rule: Named,
    fault: Mutex<Option<Error>>,
}

impl Named {
    /// Fails if no authority is trusted.
    pub(super) fn new(
        roots: Arc<RootCertStore>,
        provider: Arc<CryptoProvider>,
        names: &[String],
    ) -> Result<Self, String> {
        let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider).build();
        Ok(Self {
            verifier: verifier.map_err(|error| format!("no trusted certificates: {error}"))?,
            names: parse(names),
        })
    }
}

impl Tested {
    pub(super) const fn new(rule: Named) -> Self {
        Self { rule, fault: Mutex::new(None) }
    }

    /// The error of the accepted certificate.
    pub(super) fn fault(&self) -> Option<Error> {
        self.fault.lock().clone()
    }
}

/// Names of hosts; invalid ones are left out.
pub(super) fn parse(names: &[String]) -> Vec<ServerName<'static>> {
    let bare = |name: &String| name.trim_start_matches("[IPv6:").trim_matches(['[', ']']).to_owned();
    names.iter().filter_map(|name| ServerName::try_from(bare(name)).ok()).collect()
}

/// Succeeds if one of the names is valid; otherwise returns the error of the last one.
pub(super) fn for_any(
    names: &[ServerName<'static>],
    verify: impl Fn(&ServerName<'static>) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut failure = Error::InvalidCertificate(CertificateError::NotValidForName);
    for name in names {
        match verify(name) {
            Ok(()) => return Ok(()),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

impl Rule for Unchecked {
    fn check(&self, _: &Presented<'_>) -> Result<(), Error> {
        Ok(())
    }

    /// The alternative would be plaintext.
    fn rsa_bits_min(&self) -> u64 {
        0
    }
}

impl Rule for Named {
    fn check(&self, presented: &Presented<'_>) -> Result<(), Error> {
        let Presented { end_entity, intermediates, ocsp_response, now } = presented;
        for_any(&self.names, |name| {
            self.verifier.verify_server_cert(end_entity, intermediates, name, ocsp_response, *now).map(|_| ())
        })
    }

    /// Authorities have not issued smaller keys since 2014.
    fn rsa_bits_min(&self) -> u64 {
        RSA_BITS_MIN_OF_LIBRARY
    }
}

impl Rule for Tested {
    fn check(&self, presented: &Presented<'_>) -> Result<(), Error> {
        *self.fault.lock() = self.rule.check(presented).err();
        Ok(())
    }

    fn rsa_bits_min(&self) -> u64 {
        Unchecked.rsa_bits_min()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.rule.check(&Presented { end_entity, intermediates, ocsp_response, now })?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signatures.verify_tls12(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signatures.verify_tls13(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signatures.schemes()
    }
}
