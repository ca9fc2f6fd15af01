//! Reads CA certificates as Windows and OpenSSL export them: DER, or PEM in UTF-8 or UTF-16.

use std::{fs::File, io::Read, path::Path};

use anyhow::{Context, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use tokio_rustls::rustls::pki_types::{CertificateDer, pem::PemObject};

/// More than the bundle of all public CAs.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The certificates of a file as PEM, without anything else that it contains.
pub(super) fn read(path: &Path) -> anyhow::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes))
        .with_context(|| path.display().to_string())?;
    let pem = as_pem(&bytes);
    ensure!(
        !pem.is_empty(),
        "{}: no certificate: export it as X.509 (.cer or .pem), not as PKCS #7 or #12",
        path.display()
    );
    Ok(pem)
}

fn as_pem(bytes: &[u8]) -> String {
    let pem = |der: &[u8]| {
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", BASE64_STANDARD.encode(der))
    };
    if x509_parser::parse_x509_certificate(bytes).is_ok() {
        return pem(bytes);
    }
    // PEM is ASCII, so this removes a BOM and the zero bytes of UTF-16.
    let ascii: Vec<u8> = bytes.iter().copied().filter(|byte| (1..0x80).contains(byte)).collect();
    CertificateDer::pem_slice_iter(&ascii).flatten().map(|der| pem(&der)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_is_read_in_each_encoding_and_without_its_key() {
        let made = rcgen::generate_simple_self_signed(["ca.example".to_owned()]).unwrap();
        let expected = as_pem(made.cert.der());
        let text = format!("\u{feff}{}", made.cert.pem().replace('\n', "\r\n"));
        assert_eq!(CertificateDer::from_pem_slice(expected.as_bytes()).unwrap(), *made.cert.der());
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let with_key = made.signing_key.serialize_pem() + &made.cert.pem();
        for bytes in [text.as_bytes(), &utf16, with_key.as_bytes()] {
            assert_eq!(as_pem(bytes), expected);
        }
        assert_eq!(as_pem(made.signing_key.serialize_pem().as_bytes()), "");
    }
}
