//! Verification of a peer's certificate: the cluster's authority must have signed it, and it must name a node of this
//! cluster.
//!
//! Host names are not checked, because a node may be reached at any address. Errors contain the name in the
//! certificate, which helps to find a node that was moved to another cluster.

use std::sync::Arc;

use rustls::{
    DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::{CryptoProvider, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        ParsedCertificate, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};

use super::{ClusterId, Identity, LinkError, error::CertificateRejection};

/// Checks that one of the roots has signed a certificate.
pub(super) fn signed_by(
    roots: &RootCertStore,
    certificate: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    now: UnixTime,
    provider: &CryptoProvider,
) -> Result<(), rustls::Error> {
    let algorithms = provider.signature_verification_algorithms.all;
    let parsed = ParsedCertificate::try_from(certificate)?;
    verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms)
}

/// Error for the TLS 1.2 methods of verifiers.
pub(super) fn no_tls12() -> rustls::Error {
    rustls::Error::General("nodes use TLS 1.3 only".to_owned())
}

/// Accepts nodes of one cluster.
#[derive(Debug)]
pub(crate) struct ClusterVerifier {
    cluster: ClusterId,
    roots: Arc<RootCertStore>,
    clients: Arc<dyn ClientCertVerifier>,
    provider: Arc<CryptoProvider>,
}

impl ClusterVerifier {
    pub(crate) fn new(
        cluster: ClusterId,
        roots: Arc<RootCertStore>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Arc<Self>, LinkError> {
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build();
        let clients = clients.map_err(|error| LinkError::Tls(error.to_string()))?;
        Ok(Arc::new(Self { cluster, roots, clients, provider }))
    }

    /// Checks the identity in a certificate, and then the result of verifying its signature.
    fn check(&self, certificate: &CertificateDer<'_>, signed: Result<(), rustls::Error>) -> Result<(), rustls::Error> {
        let found = Identity::of_certificate(certificate).map_err(CertificateRejection::from)?;
        if found.cluster == ClusterId::NONE {
            return Err(CertificateRejection::NoMember.into());
        }
        if found.cluster != self.cluster {
            return Err(CertificateRejection::Foreign { found: Box::new(found), ours: self.cluster }.into());
        }
        signed
            .map_err(|error| CertificateRejection::NotSigned { found: Box::new(found), why: error.to_string() }.into())
    }
}

impl ServerCertVerifier for ClusterVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let signed = signed_by(&self.roots, end_entity, intermediates, now, &self.provider);
        self.check(end_entity, signed).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(no_tls12())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for ClusterVerifier {
    /// A client without a certificate is a joining node; the listener decides about it.
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let signed = self.clients.verify_client_cert(end_entity, intermediates, now).map(drop);
        self.check(end_entity, signed).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(no_tls12())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
