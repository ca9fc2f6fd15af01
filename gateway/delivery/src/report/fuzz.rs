//! Fuzz target for DSNs: their quotations of remote replies, addresses and message headers.

use futures::executor::block_on;
use mail_parser::{MessageParser, MimeHeaders};
use securanet_gateway::{
    model::{
        Address, DomainName, ReversePath, StoreError, UnixMillis,
        content::Ingested,
        outbound::{
            Attempt, EnvelopeOptions, ItemView, Notice, Notify, Origin, OutboundRecipient, Outcome, RecipientView,
            Return, State,
        },
    },
    store::{BoxFuture, ContentSink},
};

use super::{Report, ReportNames};
use crate::outgoing::fuzz::in_memory;

struct Gathered(Vec<u8>);

impl ContentSink for Gathered {
    fn write<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<(), StoreError>> {
        self.0.extend_from_slice(bytes);
        Box::pin(async { Ok(()) })
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<Ingested, StoreError>> {
        Box::pin(async { Err(StoreError::Draining) })
    }
}

/// The input is, separated by zero bytes: the original message, a remote reply, a host, ORCPT, ENVID, a Message-ID and
/// a local part. The DSN must have three parts, one status group per recipient, and lines that every host accepts.
///
/// # Panics
/// When an invariant does not hold.
pub(crate) fn check(data: &[u8]) {
    let mut texts = data.split(|&byte| byte == 0);
    let original = texts.next().unwrap_or_default();
    let mut text = || String::from_utf8_lossy(texts.next().unwrap_or_default()).into_owned();
    let answer = text();
    let host = text();
    let given = text();
    let envelope_id = text();
    let message_id = text();
    let local = text();
    let Ok(domain) = DomainName::parse("remote.example") else { return };
    let Ok(address) = Address::new(&local, domain.clone()).or_else(|_| Address::new("bob", domain)) else { return };
    let attempt = |millis, outcome| Attempt {
        at: UnixMillis::new(millis),
        took_millis: 1,
        outcome,
        status: (5, 7, 1),
        host: Some(host.clone()),
        tls: None,
        answer: answer.clone(),
        answer_is_remote: true,
    };
    let recipient = RecipientView {
        position: 0,
        recipient: OutboundRecipient {
            address: address.clone().into(),
            destination: String::new(),
            notify: Notify::Default,
            original: Some(given),
        },
        state: State::Failed,
        attempts: 2,
        failures: 2,
        uncertain: 1,
        delay_notified: false,
        delay_due: None,
        end_notified: false,
        history: vec![attempt(0, Outcome::TemporaryAnswer), attempt(u64::MAX, Outcome::Permanent)],
    };
    let options = EnvelopeOptions { ret: Some(Return::Full), envelope_id: Some(envelope_id), ..Default::default() };
    let item = ItemView {
        item: 1,
        queued: UnixMillis::new(0),
        sender: ReversePath::Address(address),
        options,
        origin: Origin::Report,
        message_id: Some(message_id),
        trace_id: String::new(),
        size_bytes: 1,
        recipients: vec![recipient],
    };
    check_item(&item, original);
}

fn check_item(item: &ItemView, original: &[u8]) {
    let names = ReportNames { hostname: "mx.example.org".to_owned() };
    let Some(report) = Report::new(item, &[0], Notice::Failure, &names, UnixMillis::new(0)) else { return };
    for given in [None, Some(in_memory(original, 100))] {
        let mut sink = Gathered(Vec::new());
        let Ok(written) = block_on(report.write(given.as_deref(), &mut sink)) else { return };
        let bytes = sink.0;
        assert!(written.eight_bit || bytes.is_ascii(), "bytes above 127 without `eight_bit`");
        let ours = bytes.len() - if given.is_some() { original.len() } else { 0 };
        assert!(ours < 40_000, "{ours} bytes besides the original");
        if given.is_none() {
            check_parts(&bytes);
        }
    }
}

/// Without the original, the whole text is generated here: checks its lines, parts and groups.
fn check_parts(bytes: &[u8]) {
    for line in bytes.split_inclusive(|&byte| byte == b'\n') {
        let text = line.strip_suffix(b"\r\n");
        assert!(text.is_some_and(|text| text.len() <= 998 && !text.iter().any(u8::is_ascii_control)), "{line:?}");
    }
    let parsed = MessageParser::new().parse(bytes);
    let message = parsed.as_ref();
    assert_eq!(message.map(|message| message.parts.len()), Some(3), "text and status");
    let status = message.and_then(|message| message.parts.get(2));
    let kind = status.and_then(|part| part.content_type()).and_then(|kind| kind.subtype());
    assert!(kind.is_some_and(|kind| kind.ends_with("delivery-status")), "{kind:?}");
    let text = status.map(|part| String::from_utf8_lossy(part.contents()).into_owned()).unwrap_or_default();
    assert_eq!(text.split("\r\n\r\n").filter(|group| !group.trim().is_empty()).count(), 2, "{text:?}");
}
