//! DKIM signing (RFC 6376, RFC 8463), after all conversions, so that nothing changes after signing.
//!
//! It reads an [`Outgoing`] once: the header is buffered (512 KiB at most), the body is hashed. Each active key of the
//! author's domain signs, RSA as well as Ed25519. Forwarded mail gets an ARC seal. Verification is not part of this
//! module.

mod arc;
mod canonical;
pub(crate) mod fuzz;
mod header;
mod signature;
mod signer;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use memchr::memmem;
use securanet_gateway::{
    mail::{body_hash::BodyHash, signing::KeyError},
    model::{DomainName, StoreError},
};

use self::{header::fields, signature::Signing};
pub use self::{signature::DomainKey, signer::Signer};
use crate::outgoing::Outgoing;

/// A message with a longer header is not signed, because the header is in memory while the body is hashed.
const HEADER_BYTES_MAX: usize = 512 * 1024;

/// The reason for which a message was not signed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SignError {
    /// The message cannot be read.
    #[error("message unreadable: {0}")]
    Store(#[from] StoreError),
    /// A signing key cannot be used.
    #[error("unusable DKIM key: {0}")]
    Key(#[from] KeyError),
    /// The header is longer than [`HEADER_BYTES_MAX`].
    #[error("the header is longer than {HEADER_BYTES_MAX} bytes")]
    HeaderTooLong,
}

/// A message whose header was read.
struct Opened {
    outgoing: Outgoing,
    header: Vec<u8>,
    /// The part of the body that was read with the header.
    body: Vec<u8>,
}

/// Reads a message up to its body.
async fn open(mut outgoing: Outgoing) -> Result<Opened, SignError> {
    let mut header = Vec::new();
    while let Some(piece) = outgoing.next().await? {
        let searched = header.len().saturating_sub(3);
        header.extend_from_slice(&piece);
        // An empty header ends at once.
        let end = if header.starts_with(b"\r\n") {
            Some((0, 2))
        } else {
            memmem::find(&header[searched..], b"\r\n\r\n").map(|at| (searched + at + 2, searched + at + 4))
        };
        if let Some((end, body)) = end {
            let body = header.split_off(body);
            header.truncate(end);
            return Ok(Opened { outgoing, header, body });
        }
        if header.len() > HEADER_BYTES_MAX {
            return Err(SignError::HeaderTooLong);
        }
    }
    Ok(Opened { outgoing, header, body: Vec::new() })
}

impl Opened {
    /// The domain in the From field.
    fn author_domain(&self) -> Option<DomainName> {
        header::author_domain(&self.header)
    }

    /// Whether a field can be added: there is none with this name, and no signature forbids one.
    fn lacks(&self, name: &str) -> bool {
        let is_it = |other: &[u8]| other.trim_ascii().eq_ignore_ascii_case(name.as_bytes());
        !fields(&self.header).iter().any(|field| {
            let signed = arc::tag(field, "h").filter(|_| field.name.eq_ignore_ascii_case(b"dkim-signature"));
            is_it(field.name) || signed.is_some_and(|names| names.split(':').any(|other| is_it(other.as_bytes())))
        })
    }

    /// Reads the rest of the message and returns the signatures. `seal`: the key for ARC, our fields with the results, and
    /// the time of receipt in seconds.
    async fn sign(
        mut self,
        keys: &[Arc<DomainKey>],
        seal: Option<(&DomainKey, &str, u64)>,
    ) -> Result<Vec<u8>, SignError> {
        if self.header.len() > HEADER_BYTES_MAX {
            return Err(SignError::HeaderTooLong);
        }
        let mut body = BodyHash::relaxed();
        body.push(&self.body);
        self.body = Vec::new();
        while let Some(piece) = self.outgoing.next().await? {
            body.push(&piece);
        }
        let fields = fields(&self.header);
        let signing = Signing::new(&fields, body.finish().as_ref());
        let mut out = seal.map_or(Ok(Vec::new()), |(key, own, seconds)| arc::seal(&signing, key, own, seconds))?;
        for key in keys {
            out.extend(signing.field(key)?);
        }
        Ok(out)
    }
}

/// Signs a message with each of these keys. Returns the DKIM-Signature fields with their CRLFs, to be put before the
/// message.
///
/// # Errors
/// [`SignError`].
pub async fn sign(outgoing: Outgoing, keys: &[Arc<DomainKey>]) -> Result<Vec<u8>, SignError> {
    open(outgoing).await?.sign(keys, None).await
}
