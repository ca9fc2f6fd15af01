//! Fuzz targets: each checks its result for any input.

use std::sync::{
    LazyLock,
    atomic::{AtomicUsize, Ordering},
};

use futures::FutureExt;
use securanet_dns::{Kind, Value};
use securanet_gateway::model::{DomainName, content::HeaderChange};

use crate::{
    Resolver, Temporary, attachments::Attachments, authentication::Verifier, author, clamd, forged::filtered,
    message::collected, milter, relay, results, rspamd, spf,
};

/// Has the same records for all names, and counts the queries.
struct Uniform<'a>(&'a [u8], AtomicUsize);

impl Resolver for Uniform<'_> {
    async fn lookup(&self, _: &str, kind: Kind) -> Result<Vec<Value>, Temporary> {
        self.1.fetch_add(1, Ordering::Relaxed);
        Ok(match kind {
            Kind::Txt => vec![Value::Text(self.0.to_vec())],
            Kind::Mx => vec![Value::Mx(1, "a.example".to_owned()); 10],
            Kind::Ptr => vec![Value::Pointer("a.example".to_owned()); 20],
            _ => vec![Value::Address([192, 0, 2, 9].into())],
        })
    }
}

/// An SPF record that all domains have: the check ends within the queries that its limits allow.
pub fn fuzz_spf(data: &[u8]) {
    let dns = Uniform(data, AtomicUsize::new(0));
    let client = spf::Client { address: [192, 0, 2, 1].into(), helo: "h é", local: "é-l.x", domain: "a.example" };
    let mut check = spf::Check::new(&dns, client);
    let ended = async {
        let outcome = check.run().await;
        check.explain(&outcome).await
    };
    assert!(ended.now_or_never().is_some());
    assert!(dns.1.load(Ordering::Relaxed) <= 1 + 10 * 11 + 11 + 1);
}

/// A message: it is filtered alike in any pieces, its checked author is the one in ENVELOPE, and its results are one
/// field in which nothing passes.
pub fn fuzz_message(data: &[u8]) {
    static VERIFIER: LazyLock<Result<Verifier, String>> = LazyLock::new(Verifier::new);
    let whole = filtered(data, data.len().max(1));
    assert_eq!(filtered(data, 3), whole);
    assert_eq!(filtered(&whole, 5), whole);
    let message = collected(data, 7);
    let dns = Uniform(b"v=DMARC1; p=reject", AtomicUsize::new(0));
    author::assert_is_shown(&message);
    drop(relay::client(&message.header));
    let (Ok(verifier), Ok(id)) = (&*VERIFIER, DomainName::parse("mx.example")) else { unreachable!("fixed input") };
    let entries = verifier.check(&message, async { None }, (&dns, &dns)).now_or_never();
    let field = results::field(&id, entries.unwrap_or_default().entries);
    assert!(field.contains("dkim=") && !field.contains("=pass") && field.len() < 1024, "{field}");
    assert_eq!(field.matches('\n').count(), field.matches("\r\n\t").count() + 1);
}

/// A message: the types of its attachments are the same in any pieces.
pub fn fuzz_attachments(data: &[u8]) {
    let [whole, pieces] = [data.len().max(1), 3].map(|size| {
        let mut attachments = Attachments::new();
        data.chunks(size).for_each(|piece| attachments.push(piece));
        attachments.finish()
    });
    assert_eq!(whole, pieces);
}

/// A reply of each kind of filter: its text stays one line, or one header field.
pub fn fuzz_filter_reply(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    drop(clamd::outdated(&text, jiff::Timestamp::UNIX_EPOCH));
    let of_rspamd = rspamd::Scan::parse(data).and_then(|scan| scan.finding("r", None));
    let findings = clamd::parse(&text, "c").into_iter().flat_map(|one| one.findings).chain(of_rspamd);
    findings.for_each(|finding| assert!(!finding.result.contains(char::is_control) && finding.result.len() <= 800));
    match milter::reply::parse(data, data.len().is_multiple_of(2)) {
        Ok(milter::reply::Reply::Refuse(_, Some((code, _, text)))) => {
            assert!((400..600).contains(&code) && !text.contains(|c: char| c.is_control() && c != '\n'));
        }
        Ok(milter::reply::Reply::Change(HeaderChange::Insert(_, field) | HeaderChange::Replace(.., field))) => {
            let mut lines = field.split_inclusive(|byte| *byte == b'\n');
            assert!(lines.clone().all(|line| line.ends_with(b"\r\n") && !line.trim_ascii().is_empty()));
            assert!(lines.by_ref().skip(1).all(|line| matches!(line[0], b' ' | b'\t')));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mutate(input: &str, replacements: &[u8], target: fn(&[u8])) {
        for at in 0..=input.len() {
            let (before, after) = input.as_bytes().split_at(at);
            target(before);
            replacements
                .iter()
                .for_each(|byte| target(&[before, &[*byte], after.get(1..).unwrap_or_default()].concat()));
        }
    }

    #[test]
    fn changed_spf_records_end_within_their_limits() {
        for record in [
            "v=spf1 mx/24//64 ptr a:%{l1r-}.%{P}.example ip4:10.0.0.0/8 ip6:::1 include:%{d}.example -all",
            "v=spf1 mx mx mx mx mx mx mx mx mx mx x=%% redirect=%{s}%_%{h2}",
            "v=spf1 -exists:%{ir}.%{v}.example. exp=%{o}",
        ] {
            mutate(record, b"%{}/:= .0\xc3", fuzz_spf);
        }
    }

    #[test]
    fn changed_parts_and_replies_keep_their_properties() {
        let parts = "Content-Type: multipart/digest; boundary=b\r\n\r\n--b\r\n\r\nContent-Type: a/b; name=a.exe\r\n\
                     Content-Transfer-Encoding: base64\r\n\r\nTVqQAAMA\r\n--b--\r\n";
        mutate(parts, b"\r\n -=;\"\xc3", fuzz_attachments);
        let json = r#"{"action":"reject","score":1.5,"symbols":{"A\n":{}}}"#;
        for reply in ["stream: a FOUND", "C/1/Mon Dec 1 08:27:01 2025", json, "y550 5.7.1 a\0", "m\0\0\0\x01X\0a\n b\0"]
        {
            mutate(reply, b"\r\n\0 :9hi\xc3", fuzz_filter_reply);
        }
    }

    #[test]
    fn changed_messages_get_valid_results() {
        let message = "Received: from a (b [192.0.2.1]) by c\r\nAuthentication-Results: (c) \"mx.example\"; none\r\n\
                       DKIM-Signature: v=1; a=ed25519-sha256; c=relaxed/simple; d=a.example; s=s; h=from;\r\n \
                       bh=frcCV1k9oG9oKj3dpUqdJg1PxRT2RSN/XKdLCPjaYaY=; b=AAAA\r\n\
                       ARC-Seal: i=1; a=ed25519-sha256; cv=none; d=a.example; s=s; b=AAAA\r\nARC-Authentication-Results: i=1; a\r\n\
                       ARC-Message-Signature: i=1; a=ed25519-sha256; d=a.example; s=s; h=from; bh=AAAA; b=AAAA\r\n\
                       From: G: <a@b.a.example>;\r\n\r\n";
        mutate(message, b"\r\n :;(\"@.\xc3", fuzz_message);
    }
}
