//! Signs content with the key of a listener, as CMS signed data (RFC 5652 5).
//!
//! The key signs attributes with a digest, never bytes that a client chose.

use aws_lc_rs::digest::{self, Algorithm, SHA256, SHA384};
use rustls::{SignatureScheme, sign::CertifiedKey};

const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const BYTES: u8 = 0x04;
const FIRST_OPTION: u8 = 0xa0;
const VERSION: &[u8] = b"\x02\x01\x01";

// Object identifiers with tag and length.
const DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
const SIGNED_DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02";
const CONTENT_TYPE: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x09\x03";
const MESSAGE_DIGEST: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x09\x04";
const ID_SHA256: &[u8] = b"\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x01";
const ID_SHA384: &[u8] = b"\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x02";

/// Each scheme with its digest, and the identifiers of digest and signature.
static SCHEMES: [(SignatureScheme, &Algorithm, &[u8], &[u8]); 3] = [
    (SignatureScheme::RSA_PKCS1_SHA256, &SHA256, ID_SHA256, b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00"),
    (SignatureScheme::ECDSA_NISTP256_SHA256, &SHA256, ID_SHA256, b"\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02"),
    (SignatureScheme::ECDSA_NISTP384_SHA384, &SHA384, ID_SHA384, b"\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x03"),
];

/// An element in DER.
fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let digits: Vec<u8> = content.len().to_be_bytes().into_iter().skip_while(|digit| *digit == 0).collect();
    let length = match digits[..] {
        [] => vec![0],
        [0..0x80] => digits,
        _ => [&[0x80 | u8::try_from(digits.len()).unwrap_or(0)], &digits[..]].concat(),
    };
    [&[tag], &length[..], &content].concat()
}

/// The content with its signature and the chain of certificates; `None` for another kind of key.
pub(super) fn sign(content: &[u8], key: &CertifiedKey) -> Option<Vec<u8>> {
    let with_signer =
        |&(scheme, hash, hash_id, signature_id)| Some((key.key.choose_scheme(&[scheme])?, hash, hash_id, signature_id));
    let (signer, hash, hash_id, signature_id) = SCHEMES.iter().find_map(with_signer)?;
    let (_, certificate) = x509_parser::parse_x509_certificate(key.cert.first()?).ok()?;
    let attribute = |id, value: &[u8]| der(SEQUENCE, &[id, &der(SET, &[value])]);
    let hashed = der(BYTES, &[digest::digest(hash, content).as_ref()]);
    let attributes = [attribute(CONTENT_TYPE, DATA), attribute(MESSAGE_DIGEST, &hashed)].concat();
    let signature = signer.sign(&der(SET, &[&attributes])).ok()?;
    let signer_info = der(
        SEQUENCE,
        &[
            VERSION,
            &der(SEQUENCE, &[certificate.issuer().as_raw(), &der(0x02, &[certificate.raw_serial()])]),
            &der(SEQUENCE, &[hash_id]),
            &der(FIRST_OPTION, &[&attributes]),
            &der(SEQUENCE, &[signature_id]),
            &der(BYTES, &[&signature]),
        ],
    );
    let signed = der(
        SEQUENCE,
        &[
            VERSION,
            &der(SET, &[&der(SEQUENCE, &[hash_id])]),
            &der(SEQUENCE, &[DATA, &der(FIRST_OPTION, &[&der(BYTES, &[content])])]),
            &der(FIRST_OPTION, &key.cert.iter().map(AsRef::as_ref).collect::<Vec<_>>()),
            &der(SET, &[&signer_info]),
        ],
    );
    Some(der(SEQUENCE, &[SIGNED_DATA, &der(FIRST_OPTION, &[&signed])]))
}
