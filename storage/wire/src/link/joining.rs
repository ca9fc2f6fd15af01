//! Client side for a joining node, which has no certificate of its own yet.
//!
//! Its token contains the digest of the certificate of the cluster's authority. A node of the cluster sends that
//! certificate after its own, so the digest is enough to verify the node.

use std::{sync::Arc, time::Duration};

use hyper_util::rt::TokioIo;
use rustls::{
    ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{CryptoProvider, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use tonic::transport::{Channel, Endpoint};

use super::{
    Identity, LinkError,
    addresses::Addresses,
    connect::handshake,
    credentials::ALPN,
    error::CertificateRejection,
    level,
    token::sha256,
    verify::{no_tls12, signed_by},
};

/// Time limit for a request of a joining node, which takes one commit and a signature.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

/// A connection to the node at `host:port`, if the cluster's authority signed its certificate. Must be called inside a
/// tokio runtime.
///
/// # Errors
/// [`LinkError`]: the address is unreachable, or the node belongs to another cluster.
pub async fn connect_to_join(address: &str, authority: [u8; 32]) -> Result<Channel, LinkError> {
    connect(address, Some(authority)).await
}

/// A connection to any host at `host:port`, to request an [`Introduction`](super::Introduction). Nothing secret may be
/// sent on it.
///
/// # Errors
/// [`LinkError`]: the address is unreachable.
pub async fn connect_unverified(address: &str) -> Result<Channel, LinkError> {
    connect(address, None).await
}

async fn connect(address: &str, authority: Option<[u8; 32]>) -> Result<Channel, LinkError> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = Arc::new(PinnedAuthority { authority, provider: provider.clone() });
    let config = ClientConfig::builder_with_provider(provider).with_protocol_versions(&[&rustls::version::TLS13]);
    let config = config.map_err(|error| LinkError::Tls(error.to_string()))?;
    let mut config = config.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth();
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    let config = Arc::new(config);
    let dialled = Arc::<str>::from(address);
    let connector = tower::service_fn(move |_| {
        let config = config.clone();
        let address = dialled.clone();
        async move { handshake(config, &address, &Addresses::default()).await.map(TokioIo::new) }
    });
    let endpoint = level::announce(Endpoint::from_static("http://node.securanet.internal")).timeout(REQUEST_TIMEOUT);
    let connected = endpoint.connect_with_connector(connector).await;
    connected.map_err(|error| LinkError::Unreachable { address: address.to_owned(), what: innermost(&error) })
}

/// The root cause of a connection error.
fn innermost(error: &(dyn std::error::Error + 'static)) -> String {
    if let Some(LinkError::Unreachable { what, .. }) = error.downcast_ref() {
        return what.clone();
    }
    error.source().map_or_else(|| error.to_string(), innermost)
}

/// Accepts nodes of the cluster whose authority's certificate has this digest; without a digest, any host.
#[derive(Debug)]
struct PinnedAuthority {
    authority: Option<[u8; 32]>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for PinnedAuthority {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(pinned) = self.authority else { return Ok(ServerCertVerified::assertion()) };
        let found = Identity::of_certificate(end_entity).map_err(CertificateRejection::from)?;
        let authority = intermediates.iter().find(|shown| sha256(shown) == pinned);
        let authority =
            authority.ok_or_else(|| CertificateRejection::OtherAuthority { found: Box::new(found.clone()) })?;
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone())?;
        let signed = signed_by(&roots, end_entity, &[], now, &self.provider);
        signed.map_err(|error| CertificateRejection::NotSigned { found: Box::new(found), why: error.to_string() })?;
        Ok(ServerCertVerified::assertion())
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
