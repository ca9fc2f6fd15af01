//! TLS settings of a listener: certificates from PEM files, selected by SNI, reloaded without restart.
//!
//! A listener has one or more certificates. The first is the default for clients that send no server name or an unknown
//! one; the client then decides whether to accept it, since old mail programs connect by whatever name the user once
//! entered. Each certificate is used for its configured names, or else for the names it contains.
//!
//! A reload replaces all certificates of a listener or none: if a file is incomplete, the error is reported and the old
//! certificates stay in use. Existing sessions are not affected.
//!
//! A listener may request client certificates. Issuer, version and names do not matter: the handshake only proves that
//! the client has the key. What a client may do is decided by the digest of its certificate.

#[cfg(test)]
mod tests;

use std::{
    fmt,
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rustls::{
    DigitallySignedStruct, DistinguishedName, ServerConfig, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    pki_types::{CertificateDer, UnixTime},
    server::{
        ClientHello, ResolvesServerCert,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::CertifiedKey,
};
use tokio_rustls::TlsAcceptor;

use crate::{
    config::error::SetupError,
    listener::{
        certificate::Certificate,
        connection::Shutdown,
        handshake::{HandshakeSignatures, RSA_BITS_MIN},
    },
    metric,
};

/// Handshake timeout; enough for three round trips on any link.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which [`watch`] checks the files.
const WATCH_PERIOD: Duration = Duration::from_secs(5);

/// The files of one certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateFiles {
    /// PEM: the certificate, then its chain.
    pub certificate: PathBuf,
    /// PEM: its private key (PKCS#8, PKCS#1 or SEC1), not encrypted. May be the same file.
    pub key: PathBuf,
    /// Server names (`*.example.org` for one level); empty: those in the certificate.
    pub names: Vec<String>,
}

/// Whether a listener requests a client certificate. It is always optional.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ClientCertificates {
    /// Not requested: mail programs would ask their users which one to send.
    #[default]
    Ignored,
    /// Requested.
    Requested,
}

/// A listener's TLS.
pub struct TlsSettings {
    listener: String,
    files: Vec<CertificateFiles>,
    stamps: Mutex<Vec<FileStamp>>,
    certificates: Arc<Certificates>,
    acceptor: TlsAcceptor,
    handshake_timeout: Duration,
}

/// Modification time and size, to detect changes.
type FileStamp = Option<(SystemTime, u64)>;

struct Certificates(ArcSwap<Vec<Certificate>>);

impl TlsSettings {
    /// Loads the certificates of a listener; the first is the default. Supports TLS 1.2 and 1.3.
    ///
    /// # Errors
    /// [`SetupError`] with the file, the problem and the remedy.
    pub fn load(
        listener: &str,
        files: Vec<CertificateFiles>,
        clients: ClientCertificates,
    ) -> Result<Arc<Self>, SetupError> {
        let stamps = stamps(&files);
        let loaded = load_all(listener, &files)?;
        let certificates = Arc::new(Certificates(ArcSwap::from_pointee(loaded)));
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let signatures = HandshakeSignatures::new(provider.signature_verification_algorithms, RSA_BITS_MIN);
        let config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])
            .map_err(|error| SetupError::Tls(error.to_string()))?;
        let config = match clients {
            ClientCertificates::Ignored => config.with_no_client_auth(),
            ClientCertificates::Requested => config.with_client_cert_verifier(Arc::new(KeyHolders(signatures))),
        };
        let mut config = config.with_cert_resolver(certificates.clone());
        config.ticketer =
            rustls::crypto::aws_lc_rs::Ticketer::new().map_err(|error| SetupError::Tls(error.to_string()))?;
        let settings = Self {
            listener: listener.to_owned(),
            files,
            stamps: Mutex::new(stamps),
            certificates,
            acceptor: TlsAcceptor::from(Arc::new(config)),
            handshake_timeout: HANDSHAKE_TIMEOUT,
        };
        settings.publish_expiry();
        Ok(Arc::new(settings))
    }

    /// Reloads the files unconditionally. New handshakes use the new certificates. Blocks on disk I/O.
    ///
    /// # Errors
    /// [`SetupError`]; then the old certificates stay in use.
    pub fn reload(&self) -> Result<(), SetupError> {
        let stamps = stamps(&self.files);
        let loaded = load_all(&self.listener, &self.files)?;
        *self.stamps.lock() = stamps;
        self.certificates.0.store(Arc::new(loaded));
        self.publish_expiry();
        Ok(())
    }

    /// Calls [`Self::reload`] if the modification time or size of a file changed since the last successful load;
    /// returns whether it did.
    ///
    /// # Errors
    /// Those of [`Self::reload`].
    pub fn reload_if_changed(&self) -> Result<bool, SetupError> {
        let changed = *self.stamps.lock() != stamps(&self.files);
        if changed {
            self.reload()?;
        }
        Ok(changed)
    }

    /// The listener's name.
    #[must_use]
    pub fn listener(&self) -> &str {
        &self.listener
    }

    /// Earliest expiry of the certificates in use, in seconds since 1970.
    #[must_use]
    pub fn expires_unix_seconds(&self) -> i64 {
        self.certificates.0.load().iter().map(Certificate::expires_unix_seconds).min().unwrap_or(0)
    }

    /// The certificate and key that a client gets for this server name.
    #[must_use]
    pub fn key_for(&self, server_name: Option<&str>) -> Option<Arc<CertifiedKey>> {
        self.certificates.select(server_name)
    }

    pub(crate) fn acceptor(&self) -> &TlsAcceptor {
        &self.acceptor
    }

    pub(crate) const fn handshake_timeout(&self) -> Duration {
        self.handshake_timeout
    }

    fn publish_expiry(&self) {
        for certificate in self.certificates.0.load().iter() {
            metric::certificate_expires(&self.listener, certificate.path(), certificate.expires_unix_seconds());
        }
    }
}

impl fmt::Debug for TlsSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsSettings").field("listener", &self.listener).field("files", &self.files).finish()
    }
}

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Certificates(..)")
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.select(hello.server_name())
    }
}

impl Certificates {
    fn select(&self, server_name: Option<&str>) -> Option<Arc<CertifiedKey>> {
        let certificates = self.0.load();
        let named = server_name.and_then(|name| {
            let name = name.to_ascii_lowercase();
            certificates.iter().find(|certificate| certificate.is_for(&name))
        });
        named.or_else(|| certificates.first()).map(|certificate| certificate.key().clone())
    }
}

/// Accepts every client certificate if the client has its key: permissions depend on the digest, and the rest of a
/// printer's certificate does not matter. Small keys are refused, because others may have computed them.
#[derive(Debug)]
struct KeyHolders(HandshakeSignatures);

impl ClientCertVerifier for KeyHolders {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.schemes()
    }
}

/// Checks every five seconds whether files changed, and reloads them, until draining begins. A failed reload is logged
/// once per change, and the old certificates stay in use.
pub async fn watch(settings: Vec<Arc<TlsSettings>>, shutdown: Shutdown) {
    let mut reported: Vec<Option<String>> = vec![None; settings.len()];
    let mut tick = tokio::time::interval(WATCH_PERIOD);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let draining = shutdown.draining();
    tokio::pin!(draining);
    loop {
        tokio::select! {
            () = &mut draining => return,
            _ = tick.tick() => {}
        }
        for (settings, reported) in settings.iter().zip(&mut reported) {
            let of_task = settings.clone();
            let outcome = tokio::task::spawn_blocking(move || of_task.reload_if_changed()).await;
            let Ok(outcome) = outcome else { continue };
            note(settings, outcome, reported);
        }
    }
}

fn note(settings: &TlsSettings, outcome: Result<bool, SetupError>, reported: &mut Option<String>) {
    match outcome {
        Ok(false) => {}
        Ok(true) => {
            *reported = None;
            metric::certificates_reloaded(&settings.listener, true);
            tracing::info!(listener = settings.listener, "certificates reloaded");
        }
        Err(error) => {
            let text = error.to_string();
            if reported.as_deref() != Some(&text) {
                metric::certificates_reloaded(&settings.listener, false);
                tracing::error!(
                    listener = settings.listener,
                    error = text,
                    "certificates not reloaded, old ones stay in use: correct the files"
                );
                *reported = Some(text);
            }
        }
    }
}

fn stamps(files: &[CertificateFiles]) -> Vec<FileStamp> {
    let stamp = |path: &PathBuf| {
        let metadata = std::fs::metadata(path).ok()?;
        Some((metadata.modified().ok()?, metadata.len()))
    };
    files.iter().flat_map(|files| [stamp(&files.certificate), stamp(&files.key)]).collect()
}

fn load_all(listener: &str, files: &[CertificateFiles]) -> Result<Vec<Certificate>, SetupError> {
    if files.is_empty() {
        return Err(SetupError::NoCertificate { listener: listener.to_owned() });
    }
    files.iter().map(Certificate::load).collect()
}
