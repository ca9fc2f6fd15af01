//! Chooses the DKIM signatures that count (RFC 6376, RFC 8301), and names their results.

use std::sync::LazyLock;

use mail_auth::{
    AuthenticatedMessage, DkimOutput, DkimResult, Error, Txt,
    common::{
        crypto::{Algorithm, HashAlgorithm},
        parse::TxtRecordParser,
        to_a_label,
        verify::{DomainKey, VerifySignature},
    },
    dkim::{DkimError, Signature},
};
use securanet_gateway::model::DomainName;

use super::records::{Parser, Record, Records};
use crate::{
    Resolver,
    message::Message,
    results::{Entry, Method, Verdict},
};

const SIGNATURES_MAX: usize = 10;
/// Names in `h=`.
pub(super) const SIGNED_FIELDS_MAX: usize = 200;
/// An RSA signature has the size of its key.
pub(super) const RSA_BYTES_MIN: usize = 1024 / 8;

static PARSER: LazyLock<Parser> = LazyLock::new(|| Parser::new(first_key));

/// Leaves the signatures to verify in the message, those of the author's domain first. Returns the results of others.
pub(super) fn prepare(
    parsed: &mut AuthenticatedMessage<'_>,
    message: &Message,
    author: Option<&DomainName>,
) -> Vec<Entry> {
    let is_signature = |name: &[u8]| name.trim_ascii().eq_ignore_ascii_case(b"dkim-signature");
    let is_any_invalid = parsed.errors.drain(..).any(|field| is_signature(field.name));
    let mut ignored =
        Vec::from_iter(is_any_invalid.then(|| entry(Verdict::Neutral, None).because("invalid signature")));
    parsed.dkim_headers.sort_by_key(|field| author.is_none_or(|author| !author.as_str().ends_with(&field.header.d)));
    parsed.dkim_headers.truncate(SIGNATURES_MAX);
    parsed.body_hashes.clear();
    parsed.dkim_headers.retain_mut(|field| {
        let signature = &mut field.header;
        let hash = message.body_hash(signature.cb);
        if let Some(reason) = weakness(signature, &hash) {
            ignored.push(entry(Verdict::Policy, Some(signature)).because(reason));
            return false;
        }
        // These extensions would need further queries.
        (signature.r, signature.atps) = (false, None);
        (signature.d, signature.s) = (to_a_label(&signature.d).into_owned(), to_a_label(&signature.s).into_owned());
        // mail-auth panics if a signature has no entry here.
        parsed.body_hashes.push((signature.cb, HashAlgorithm::Sha256, signature.l, hash));
        true
    });
    ignored
}

/// Why a signature does not count.
fn weakness(signature: &Signature, body_hash: &[u8]) -> Option<&'static str> {
    Some(match signature.a {
        Algorithm::RsaSha1 => "rsa-sha1",
        Algorithm::RsaSha256 if signature.b.len() < RSA_BYTES_MIN => "key below 1024 bits",
        _ if signature.l > 0 && signature.bh != body_hash => "l= does not cover the whole body",
        _ if !signature.h.iter().any(|name| name.eq_ignore_ascii_case("from")) => "From is not signed",
        _ if signature.h.len() > SIGNED_FIELDS_MAX => "too many signed fields",
        _ => return None,
    })
}

/// The public keys for the signatures, and for the ARC chain if that is validated.
pub(super) async fn keys(dns: &impl Resolver, parsed: &AuthenticatedMessage<'_>, has_chain: bool) -> Records {
    let mut names: Vec<_> = parsed.dkim_headers.iter().map(|field| field.header.domain_key()).collect();
    if has_chain {
        names.extend(parsed.as_headers.iter().map(|field| field.header.domain_key()));
        names.extend(parsed.ams_headers.last().map(|field| field.header.domain_key()));
    }
    Records::fetch(dns, names, &PARSER).await
}

fn first_key(texts: &[Vec<u8>]) -> Option<Record> {
    texts.iter().find_map(|text| DomainKey::parse(text).ok()).map(|key| Txt::from(key).into())
}

/// All results, those of valid signatures first.
pub(super) fn entries(outputs: &[DkimOutput<'_>], ignored: Vec<Entry>) -> Vec<Entry> {
    let mut entries: Vec<_> = outputs.iter().map(entry_of).chain(ignored).collect();
    entries.sort_by_key(|entry| entry.verdict != Verdict::Pass);
    if entries.is_empty() { vec![entry(Verdict::None, None)] } else { entries }
}

fn entry_of(output: &DkimOutput<'_>) -> Entry {
    let with = |verdict| entry(verdict, output.signature());
    match output.result() {
        DkimResult::Pass => with(Verdict::Pass),
        DkimResult::Neutral(Error::Dkim(DkimError::FailedBodyHashMatch)) => {
            with(Verdict::Fail).because("body was changed")
        }
        DkimResult::Neutral(Error::Dkim(DkimError::SignatureExpired)) => with(Verdict::Neutral).because("expired"),
        DkimResult::Neutral(_) | DkimResult::None => with(Verdict::Neutral),
        DkimResult::Fail(_) => with(Verdict::Fail),
        DkimResult::PermError(_) => with(Verdict::PermError).because("no valid key"),
        DkimResult::TempError(_) => with(Verdict::TempError),
    }
}

fn entry(verdict: Verdict, signature: Option<&Signature>) -> Entry {
    let mut entry = Entry::new(Method::Dkim, verdict).about("header.d", signature.map_or("", |signature| &signature.d));
    entry.selector =
        signature.iter().flat_map(|signature| signature.s.chars()).filter(char::is_ascii_graphic).take(63).collect();
    entry
}
