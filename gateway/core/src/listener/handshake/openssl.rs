//! Certificates for tests that rcgen cannot create: version 1, and small RSA keys.

use std::{path::Path, process::Command};

use rustls::pki_types::{CertificateDer, pem::PemObject};

/// Runs openssl in a folder; arguments are separated by spaces.
pub(crate) fn run(folder: &Path, arguments: &str) {
    let ended = Command::new("openssl").args(arguments.split(' ')).current_dir(folder).output().unwrap();
    assert!(ended.status.success(), "openssl {arguments}: {}", String::from_utf8_lossy(&ended.stderr));
}

/// Creates `key.pem` and `certificate.pem` of version 1, with a key like `rsa:1024`; returns the certificate.
pub(crate) fn certificate(folder: &Path, key: &str) -> CertificateDer<'static> {
    run(folder, &format!("req -new -newkey {key} -nodes -subj /CN=printer -keyout key.pem -out request.pem"));
    run(folder, "x509 -req -in request.pem -signkey key.pem -out certificate.pem");
    CertificateDer::from_pem_file(folder.join("certificate.pem")).unwrap()
}
