//! Signs the messages of the load generator (RFC 6376: rsa-sha256, relaxed/relaxed). Their header fields are not folded
//! and have single spaces.

use anyhow::Context;
use aws_lc_rs::{
    digest::{SHA256, digest},
    rand::SystemRandom,
    signature::{RSA_PKCS1_SHA256, RsaKeyPair},
};
use base64::{Engine, prelude::BASE64_STANDARD};

/// A key that is published as `load._domainkey.remote.example`.
pub struct DkimSigner(RsaKeyPair);

impl DkimSigner {
    /// Reads a private key in PKCS #8, DER.
    ///
    /// # Errors
    /// When the file is missing or has no such key.
    pub fn read(path: &str) -> anyhow::Result<Self> {
        let der = std::fs::read(path).with_context(|| format!("cannot read {path}"))?;
        Ok(Self(RsaKeyPair::from_pkcs8(&der).with_context(|| format!("{path} is no RSA key in PKCS #8, DER"))?))
    }

    /// The message with a signature of all its fields.
    ///
    /// # Errors
    /// When the signature cannot be computed.
    pub fn sign(&self, header: &str, body: &[u8]) -> anyhow::Result<Vec<u8>> {
        let fields = header.lines().filter_map(|line| line.split_once(": "));
        let fields: Vec<_> = fields.map(|(name, value)| (name.to_ascii_lowercase(), value)).collect();
        let names = fields.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(":");
        let hash = BASE64_STANDARD.encode(digest(&SHA256, &relaxed(body)));
        let tags = format!("v=1; a=rsa-sha256; c=relaxed/relaxed; d=remote.example; s=load; h={names}; bh={hash}; b=");
        let lines = fields.iter().map(|(name, value)| format!("{name}:{value}"));
        let signed = lines.chain([format!("dkim-signature:{tags}")]).collect::<Vec<_>>().join("\r\n");
        let mut signature = vec![0; self.0.public_modulus_len()];
        self.0.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), signed.as_bytes(), &mut signature)?;
        let field = format!("DKIM-Signature: {tags}{}\r\n", BASE64_STANDARD.encode(signature));
        Ok([field.as_bytes(), header.as_bytes(), body].concat())
    }
}

/// Section 3.4.4.
fn relaxed(body: &[u8]) -> Vec<u8> {
    let (mut out, mut follows_space) = (Vec::with_capacity(body.len()), false);
    for &byte in body {
        let is_space = matches!(byte, b' ' | b'\t');
        if follows_space && !is_space && byte != b'\r' {
            out.push(b' ');
        }
        out.extend((!is_space).then_some(byte));
        follows_space = is_space;
    }
    while out.ends_with(b"\r\n\r\n") {
        out.truncate(out.len() - 2);
    }
    out
}

#[cfg(test)]
mod tests {
    #[test]
    fn rfc_6376_3_4_5_example_of_a_relaxed_body() {
        assert_eq!(super::relaxed(b" C \r\nD \t E\r\n\r\n\r\n"), b" C\r\nD E\r\n");
    }
}
