//! Chooses the DKIM signatures that count (RFC 6376, RFC 8301), and names their results.

use std::sync::LazyLock;

use mail_auth::{
    AuthenticatedMessage, DkimOutput, DkimResult, Error, MessageAuthenticator, Parameters, Txt,
    common::{
        crypto::{Algorithm, HashAlgorithm},
        parse::TxtRecordParser,
        to_a_label,
        verify::{DomainKey, VerifySignature},
    },
    dkim::{Canonicalization, DkimError, Signature},
};
use securanet_gateway::{mail::inspection::is_within, model::DomainName};

use super::{
    dmarc::may_align,
    records::{Parser, Records},
    signed::{RelaxedField, Repairs},
    tags::{self, Tag},
};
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

static PARSER: LazyLock<Parser<Txt>> = LazyLock::new(|| Parser::new(first_key));

/// Leaves the signatures to verify in the message, those of the author's domain first. Returns the results of others.
pub(super) fn prepare(
    parsed: &mut AuthenticatedMessage<'_>,
    message: &Message,
    author: Option<&DomainName>,
    repairs: &Repairs,
) -> Vec<Entry> {
    let mut ignored =
        Vec::from_iter(parsed.has_dkim_errors.then(|| entry(Verdict::Neutral, None).because("invalid signature")));
    let author = author.map_or("", DomainName::as_str);
    parsed.dkim_headers.sort_by_key(|field| {
        let signer = to_a_label(&field.header.d);
        (!may_align(&signer, author), !is_within(author, &signer))
    });
    parsed.dkim_headers.truncate(SIGNATURES_MAX);
    parsed.dkim_headers.retain_mut(|field| {
        let signature = &mut field.header;
        let hash = message.body_hash(signature.cb);
        if let Some(reason) = weakness(signature, &hash, repairs) {
            ignored.push(entry(Verdict::Policy, Some(signature)).because(reason));
            return false;
        }
        // These extensions would need further queries.
        signature.r = false;
        signature.atps = None;
        signature.d = to_a_label(&signature.d).into_owned();
        signature.s = to_a_label(&signature.s).into_owned();
        // mail-auth panics if a signature has no entry here.
        parsed.body_hashes.push((signature.cb, HashAlgorithm::Sha256, signature.l, hash));
        true
    });
    ignored
}

/// Why a signature does not count.
fn weakness(signature: &Signature, body_hash: &[u8], repairs: &Repairs) -> Option<&'static str> {
    Some(match signature.a {
        Algorithm::RsaSha1 => "rsa-sha1",
        Algorithm::RsaSha256 if signature.b.len() < RSA_BYTES_MIN => "key below 1024 bits",
        _ if signature.l > 0 && signature.bh != body_hash => "l= does not cover the whole body",
        _ if !signature.h.iter().any(|name| name.eq_ignore_ascii_case("from")) => "From is not signed",
        _ if signature.h.len() > SIGNED_FIELDS_MAX => "too many signed fields",
        _ if repairs.affect(&signature.h) => "a bare CR changes the header",
        _ => return None,
    })
}

/// The public keys with these names.
pub(super) async fn keys(dns: &impl Resolver, names: Vec<String>) -> Records {
    Records::fetch(dns, names, &PARSER).await
}

fn first_key(texts: &[Vec<u8>]) -> Option<Txt> {
    let usable = texts.iter().filter(|text| !tags::tags(text).any(|tag| excludes_signatures(&tag)));
    usable.map(|text| tags::join(tags::tags(text))).find_map(|text| DomainKey::parse(&text).ok()).map(Txt::from)
}

/// Whether a tag of a key excludes SHA-256 or mail (RFC 6376 3.6.1). Slips such as `h=rsa-sha256`, or a selector in
/// `s=`, name no other hash or service, and exclude nothing.
fn excludes_signatures(tag: &Tag<'_>) -> bool {
    match (tag.name().as_str(), tag.word()) {
        ("h", hashes) => {
            let is_other = |hash: &str| ["sha1", "sha384", "sha512", "md5"].iter().any(|other| hash.ends_with(other));
            hashes.replace('-', "").trim_matches([':', ',']).split([':', ',']).all(is_other)
        }
        ("s", services) => services.contains("tlsrpt") && !services.contains("mail") && !services.contains('*'),
        _ => false,
    }
}

/// Verifies the signatures that [`prepare`] has left.
pub(super) async fn verify(
    authenticator: &MessageAuthenticator,
    dns: &impl Resolver,
    parsed: &AuthenticatedMessage<'_>,
    is_repaired: bool,
) -> Vec<Entry> {
    let keys = keys(dns, parsed.dkim_headers.iter().map(|field| field.header.domain_key()).collect()).await;
    if !is_repaired {
        return results(authenticator, parsed, &keys).await;
    }
    // The header may have a bare CR. We build the relaxed form, and mail-auth hashes it like the simple one.
    let relax = |(name, value): &(&[u8], &[u8])| RelaxedField::new(name, value);
    let fields: Vec<_> = parsed.headers.iter().map(relax).collect();
    let mut simple = parsed.clone();
    let mut relaxed = parsed.clone();
    simple.dkim_headers.retain(|field| field.header.ch == Canonicalization::Simple);
    relaxed.dkim_headers.retain(|field| field.header.ch == Canonicalization::Relaxed);
    let own: Vec<_> = relaxed.dkim_headers.iter().map(|field| relax(&(field.name, field.value))).collect();
    relaxed.headers = fields.iter().map(|field| (&*field.name, &*field.value)).collect();
    for (field, own) in relaxed.dkim_headers.iter_mut().zip(&own) {
        field.name = &own.name;
        field.value = &own.value;
        field.header.ch = Canonicalization::Simple;
    }
    [results(authenticator, &simple, &keys).await, results(authenticator, &relaxed, &keys).await].concat()
}

async fn results(
    authenticator: &MessageAuthenticator,
    parsed: &AuthenticatedMessage<'_>,
    keys: &Records,
) -> Vec<Entry> {
    authenticator.verify_dkim(Parameters::new(parsed).with_txt_cache(keys)).await.iter().map(entry_of).collect()
}

/// All results, those of valid signatures first.
pub(super) fn entries(mut entries: Vec<Entry>, ignored: Vec<Entry>) -> Vec<Entry> {
    entries.extend(ignored);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc_6376_3_6_1_key_is_ignored_only_if_it_excludes_the_signature() {
        let is_key = |tags: &str| {
            first_key(&[format!("{tags}; k=ed25519; p=11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo=").into()]).is_some()
        };
        for tags in ["h=sha1", "v=DKIM1; H = SHA1", "h=sha512", "s=tlsrpt", "v=DKIM2"] {
            assert!(!is_key(tags), "{tags}");
        }
        for tags in [
            "h=sha1:sha256",
            "h=rsa-sha256",
            "h=sha265",
            "h=",
            "s=tlsrpt:email",
            "s=*",
            "s=s1",
            "t=y; v=dkim1",
            "n=a;b c",
        ] {
            assert!(is_key(tags), "{tags}");
        }
    }
}
