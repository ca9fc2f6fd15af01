//! Validation of ARC chains (RFC 8617 5.2), with the same rules for weak signatures as DKIM.

use mail_auth::{
    AuthenticatedMessage, DkimResult, MessageAuthenticator, Parameters,
    common::{
        crypto::{Algorithm, HashAlgorithm},
        verify::VerifySignature,
    },
};
use securanet_gateway::model::DomainName;

use super::{
    dkim::{self, RSA_BYTES_MIN, SIGNED_FIELDS_MAX},
    signed::Repairs,
};
use crate::{
    Resolver,
    message::Message,
    results::{Entry, Method, Verdict},
};

const SETS_MAX: usize = 50;

/// Whether a chain needs validation; its result if that is known without keys. Adds the body hash that mail-auth needs.
pub(super) fn prepare(
    parsed: &mut AuthenticatedMessage<'_>,
    message: &Message,
    repairs: &Repairs,
) -> Result<bool, Entry> {
    let signatures = &parsed.ams_headers;
    let seals = &parsed.as_headers;
    if !parsed.has_arc_errors && signatures.len() + seals.len() + parsed.aar_headers.len() == 0 {
        return Ok(false);
    }
    let is_strong = |algorithm, signature: &[u8]| match algorithm {
        Algorithm::RsaSha1 => false,
        Algorithm::RsaSha256 => signature.len() >= RSA_BYTES_MIN,
        Algorithm::Ed25519Sha256 => true,
    };
    let last = signatures.last().map(|field| &field.header).filter(|last| {
        !parsed.has_arc_errors
            && seals.len() <= SETS_MAX
            && last.h.len() <= SIGNED_FIELDS_MAX
            && !repairs.affect(&last.h)
            && is_strong(last.a, &last.b)
            && seals.iter().all(|seal| is_strong(seal.header.a, &seal.header.b))
    });
    let last = last.ok_or(Entry::new(Method::Arc, Verdict::Fail))?;
    let hash = (last.cb, HashAlgorithm::Sha256, last.l, message.body_hash(last.cb));
    parsed.body_hashes.push(hash);
    Ok(true)
}

/// The result, and the last sealer if it has recorded that DMARC passed.
pub(super) async fn check(
    authenticator: &MessageAuthenticator,
    dns: &impl Resolver,
    parsed: &AuthenticatedMessage<'_>,
) -> (Entry, Option<DomainName>) {
    let seals = parsed.as_headers.iter().map(|field| field.header.domain_key());
    let names = seals.chain(parsed.ams_headers.last().map(|field| field.header.domain_key())).collect();
    let keys = dkim::keys(dns, names).await;
    let output = authenticator.verify_arc(Parameters::new(parsed).with_txt_cache(&keys)).await;
    let verdict = match output.result() {
        DkimResult::Pass => Verdict::Pass,
        DkimResult::TempError(_) => Verdict::TempError,
        _ => Verdict::Fail,
    };
    let last = output.sets().last().filter(|last| verdict == Verdict::Pass && says_dmarc_passed(last.results.value));
    (Entry::new(Method::Arc, verdict), last.and_then(|last| DomainName::parse(&last.seal.header.d).ok()))
}

/// Comments and quoted strings may contain text of the sender, so they are skipped.
fn says_dmarc_passed(results: &[u8]) -> bool {
    let mut plain = String::new();
    let mut depth = 0_u32;
    let mut is_quoted = false;
    let mut is_escaped = false;
    for byte in results {
        match byte {
            _ if std::mem::take(&mut is_escaped) => {}
            b'\\' => is_escaped = true,
            b'"' if depth == 0 => is_quoted = !is_quoted,
            b'(' if !is_quoted => depth += 1,
            b')' if !is_quoted => depth = depth.saturating_sub(1),
            _ if depth == 0 && !is_quoted => plain.push(char::from(byte.to_ascii_lowercase())),
            _ => {}
        }
    }
    plain.split(';').any(|result| result.split_whitespace().next() == Some("dmarc=pass"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_result_of_the_sealer_counts() {
        assert!(says_dmarc_passed(b" i=1; a.example; spf=fail (a (b));\r\n DMARC=pass header.from=b.example"));
        assert!(!says_dmarc_passed(
            br#" i=1; a; spf=pass (; dmarc=pass \); dmarc=pass ) x="; dmarc=pass "; dmarc=fail"#
        ));
    }
}
