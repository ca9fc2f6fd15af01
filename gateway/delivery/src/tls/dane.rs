//! Verification of certificates by TLSA records (RFC 6698, RFC 7671, RFC 7672 3).

use std::{fmt, sync::Arc};

use aws_lc_rs::digest;
use rustls::{
    CertificateError, Error, OtherError, RootCertStore,
    client::{verify_server_cert_signed_by_trust_anchor, verify_server_name},
    crypto::CryptoProvider,
    pki_types::{CertificateDer, ServerName},
    server::ParsedCertificate,
};
use securanet_gateway::listener::handshake::CertificateKey;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use super::verifier::{Presented, Rule, for_any, parse};
use crate::dns::TlsaRecord;

/// Certificate usages that apply to SMTP (RFC 7672 3.1).
const DANE_TA: u8 = 2;
const DANE_EE: u8 = 3;

/// No TLSA record matches the certificate or its chain.
#[derive(Debug, thiserror::Error)]
#[error("no TLSA record matches it")]
struct NoRecordFits;

/// Accepts a certificate that matches a TLSA record (RFC 7672 3.1, RFC 7671 5).
pub(super) struct Dane {
    records: Arc<[TlsaRecord]>,
    provider: Arc<CryptoProvider>,
    names: Vec<ServerName<'static>>,
}

impl fmt::Debug for Dane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dane").field("names", &self.names).finish_non_exhaustive()
    }
}

impl Dane {
    pub(super) fn new(records: Arc<[TlsaRecord]>, provider: Arc<CryptoProvider>, names: &[String]) -> Self {
        Self { records, provider, names: parse(names) }
    }

    /// RFC 7671 5.2: a certificate of the chain matches a record as trust anchor, and the end entity is valid for one
    /// of the names.
    fn leads_to_anchor(&self, presented: &Presented<'_>) -> Result<(), Error> {
        let mut roots = RootCertStore::empty();
        let anchors = self.records.iter().filter(|record| record.usage == DANE_TA);
        for record in anchors {
            // The chain may omit the anchor if the record has the full certificate.
            let whole =
                (record.selector == 0 && record.matching == 0).then(|| CertificateDer::from(record.data.clone()));
            let shown = presented.intermediates.iter().filter(|certificate| fits(record, certificate)).cloned();
            for anchor in shown.chain(whole) {
                let _ = roots.add(anchor.into_owned());
            }
        }
        if roots.is_empty() {
            return Err(Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(NoRecordFits)))));
        }
        let end_entity = ParsedCertificate::try_from(presented.end_entity)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        let intermediates = presented.intermediates;
        let now = presented.now;
        verify_server_cert_signed_by_trust_anchor(&end_entity, &roots, intermediates, now, algorithms)?;
        for_any(&self.names, |name| {
            verify_server_name(&end_entity, name)
                .or_else(|error| if has_common_name(presented.end_entity, name) { Ok(()) } else { Err(error) })
        })
    }
}

impl Rule for Dane {
    fn check(&self, presented: &Presented<'_>) -> Result<(), Error> {
        // RFC 7672 3.1.1: usage 3 ignores names and expiry.
        let mut of_host = self.records.iter().filter(|record| record.usage == DANE_EE);
        if of_host.any(|record| fits(record, presented.end_entity)) { Ok(()) } else { self.leads_to_anchor(presented) }
    }
}

/// Whether a certificate is for a name by its common name, which counts only if it contains no DNS names. `*` matches
/// exactly one label (RFC 7672 3.2.3).
fn has_common_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    let ServerName::DnsName(name) = name else { return false };
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else { return false };
    let Ok(alternatives) = certificate.subject_alternative_name() else { return false };
    let mut alternatives = alternatives.iter().flat_map(|names| &names.value.general_names);
    if alternatives.any(|name| matches!(name, GeneralName::DNSName(_))) {
        return false;
    }
    let (name, parent) = (name.as_ref(), name.as_ref().split_once('.').map(|(_, parent)| parent));
    let mut common = certificate.subject().iter_common_name().filter_map(|common| common.as_str().ok());
    common.any(|common| match common.strip_prefix("*.") {
        Some(wildcard) => parent.is_some_and(|parent| parent.eq_ignore_ascii_case(wildcard)),
        None => name.eq_ignore_ascii_case(common),
    })
}

/// Whether a record matches a certificate (RFC 6698 2.1).
fn fits(record: &TlsaRecord, certificate: &CertificateDer<'_>) -> bool {
    let selected = match record.selector {
        0 => certificate.as_ref(),
        1 => match CertificateKey::read(certificate) {
            Some(key) => key.info,
            None => return false,
        },
        _ => return false,
    };
    match record.matching {
        0 => selected == record.data,
        1 => digest::digest(&digest::SHA256, selected).as_ref() == record.data,
        2 => digest::digest(&digest::SHA512, selected).as_ref() == record.data,
        _ => false,
    }
}

/// Whether a record is usable (RFC 7671 4).
pub(super) fn is_usable(record: &TlsaRecord) -> bool {
    let data_fits = match record.matching {
        0 => !record.data.is_empty(),
        1 => record.data.len() == 32,
        2 => record.data.len() == 64,
        _ => false,
    };
    matches!(record.usage, DANE_TA | DANE_EE) && record.selector <= 1 && data_fits
}
