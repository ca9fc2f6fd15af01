//! The self-signed certificate of a fresh installation, so that it starts at once.
//!
//! Mail programs warn about it. The operator replaces the files by a real certificate and its key; the node notices
//! without a restart.

use std::{fs, path::Path};

use anyhow::Context;
use rcgen::{CertificateParams, DnType, KeyPair};
use securanet_gateway::model::DomainName;
use x509_parser::pem::parse_x509_pem;

/// Ten years: nobody renews it, and it proves nothing.
const DAYS: i64 = 3650;

/// A certificate and its key, as PEM.
pub(crate) struct SelfSigned {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

/// Makes one for this hostname.
pub(crate) fn make(hostname: &str) -> anyhow::Result<SelfSigned> {
    let name = DomainName::parse(hostname).with_context(|| format!("hostname {hostname:?}"))?;
    let key = KeyPair::generate()?;
    let mut parameters = CertificateParams::new(vec![name.to_string()])?;
    parameters.distinguished_name.push(DnType::CommonName, name.as_str());
    let day = |days: i64| {
        let day = jiff::Zoned::now().date().saturating_add(jiff::Span::new().days(days));
        rcgen::date_time_ymd(i32::from(day.year()), day.month().unsigned_abs(), day.day().unsigned_abs())
    };
    (parameters.not_before, parameters.not_after) = (day(-1), day(DAYS));
    let certificate = parameters.self_signed(&key)?;
    Ok(SelfSigned { certificate: certificate.pem(), key: key.serialize_pem() })
}

/// Logs a warning if the first certificate in a file is self-signed.
pub(crate) fn warn(name: &str, file: &Path) {
    if fs::read(file).is_ok_and(|pem| is_self_signed(&pem)) {
        tracing::warn!(
            certificate = name,
            file = %file.display(),
            "certificate is self-signed, mail programs will warn: replace the file and its key by a real certificate"
        );
    }
}

fn is_self_signed(pem: &[u8]) -> bool {
    let Ok((_, pem)) = parse_x509_pem(pem) else { return false };
    pem.parse_x509().is_ok_and(|certificate| certificate.issuer() == certificate.subject())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_is_for_the_hostname_and_known_as_self_signed() {
        let made = make("mail.example.org").unwrap();
        assert!(is_self_signed(made.certificate.as_bytes()) && made.key.contains("PRIVATE KEY"));
        let (_, pem) = parse_x509_pem(made.certificate.as_bytes()).unwrap();
        let certificate = pem.parse_x509().unwrap();
        assert!(certificate.subject().to_string().contains("CN=mail.example.org"));
        assert!(make("no host").is_err() && !is_self_signed(b"x"));
    }
}
