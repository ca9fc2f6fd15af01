//! The interface between SMTP and the checks of mail: the server's own ([`Inspector`]), and external filters
//! ([`Filters`]). Checks report findings; SMTP chooses the action by the policies of each recipient.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use bytes::Bytes;
use securanet_model::{
    DomainName, ReversePath,
    content::HeaderChange,
    dmarc_report::DmarcCounts,
    policy::{
        Policy,
        filter::{PHISHING, SPAM_SIGNATURE},
    },
    screening::Action,
};

use crate::{protection::Settings, store::BoxFuture};

/// What is known about a message before its content.
#[derive(Clone, Debug)]
pub struct Arrival {
    /// Its queue ID.
    pub id: String,
    /// The client's address.
    pub peer: IpAddr,
    /// The client's name in EHLO.
    pub helo: String,
    /// Its envelope sender.
    pub sender: ReversePath,
    /// The client is a server of this organisation, so its address says nothing about the sender.
    pub is_relayed: bool,
    /// A user or device of ours submits it, so it needs no authentication.
    pub is_submitted: bool,
    /// The policies, which decide on some checks.
    pub settings: Arc<Settings>,
    /// The host names of the cluster's gateways, that of the oldest first.
    pub gateways: Vec<DomainName>,
}

/// What decides on the action for a finding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// A policy, with the exceptions by domain, network and sealer.
    Authentication(&'static Policy),
    /// A policy. Recipients that reject the message while others accept it get it into quarantine.
    Content(&'static Policy),
    /// The policies for spam; the score in hundredths.
    Score(i32),
    /// The filter or its setting with this name, for all recipients.
    Fixed(Action, &'static str),
}

impl Rule {
    /// The name in [`Self::Fixed`] for an action that a rule of the spam filter has set.
    pub const OF_SPAM_FILTER: &'static str = "rule of the spam filter";

    /// Whether the message is unwanted or forged, but its content does no harm: Junk is a safe place for it.
    #[must_use]
    pub fn is_about_spam(self) -> bool {
        match self {
            Self::Authentication(_) | Self::Score(_) => true,
            Self::Content(policy) => [PHISHING.key, SPAM_SIGNATURE.key].contains(&policy.key),
            Self::Fixed(_, name) => name == Self::OF_SPAM_FILTER,
        }
    }
}

/// A result that may keep a message out of INBOX.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// The check: `dmarc`, or the name of a filter.
    pub check: String,
    /// The result, in one line.
    pub result: String,
    /// What decides on the action.
    pub rule: Rule,
    /// Code, subject and detail of the status, and text of the reply, if it is not the usual one for the action.
    pub reply: Option<(u16, (u16, u16), String)>,
    /// Whether it says that the message is spam or malware.
    pub is_abuse: bool,
}

impl Finding {
    /// A finding with the usual reply. Of the result, only the first 200 characters are kept, without control characters.
    #[must_use]
    pub fn new(check: &str, result: &str, rule: Rule) -> Self {
        Self { check: check.to_owned(), result: one_line(result), rule, reply: None, is_abuse: false }
    }
}

/// The beginning of a text of another party, without control characters.
#[must_use]
pub fn one_line(text: &str) -> String {
    text.trim().chars().take(200).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Whether a name is a domain or below it; both are in lower case.
#[must_use]
pub fn is_within(name: &str, domain: &str) -> bool {
    name.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// The sender of a message from outside the organisation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outsider {
    /// Its address.
    pub address: IpAddr,
    /// The domain in From.
    pub author: Option<DomainName>,
    /// The last ARC sealer, if the chain is valid and it has recorded that DMARC passed.
    pub sealer: Option<DomainName>,
    /// It has no reverse DNS, and neither SPF nor DKIM passed; only checked if greylisting is in use.
    pub is_unidentified: bool,
}

/// The result of the checks.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Report {
    /// Header fields for the copies, each with its CRLF.
    pub fields: String,
    /// The results of authentication in one line, for the log.
    pub results: Option<String>,
    /// The findings.
    pub findings: Vec<Finding>,
    /// The sender, if it is known to be outside.
    pub outsider: Option<Outsider>,
    /// What authentication adds to a spam score, in hundredths.
    pub score: i32,
    /// The types of its attachments, by name and by content; only checked if types are blocked.
    pub attachment_types: BTreeSet<String>,
    /// Why not all attachments were checked.
    pub attachments_unchecked: Option<&'static str>,
    /// The message as a row of a DMARC report, if its domain requests reports.
    pub dmarc: Option<DmarcCounts>,
    /// Its header, or the beginning of it.
    pub header: Vec<u8>,
}

/// Decoded fields of a header.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Heading {
    /// Message-ID, without angle brackets.
    pub message_id: Option<String>,
    /// From.
    pub author: String,
    /// Subject.
    pub subject: String,
}

/// Checks messages.
pub trait Inspector: Send + Sync {
    /// Begins a message.
    fn begin(&self, arrival: Arrival) -> Box<dyn Inspection>;

    /// Decodes the header of a report.
    fn heading(&self, _header: &[u8]) -> Heading {
        Heading::default()
    }

    /// Counts a message for a DMARC report.
    fn count(&self, _message: DmarcCounts, _action: Action) {}
}

/// The checks of one message, which has CRLF line endings.
pub trait Inspection: Send + Sync {
    /// Reads the next bytes. Returns what to store instead of them, if that differs.
    fn read(&mut self, bytes: &[u8]) -> Option<Vec<u8>>;

    /// Like [`Self::read`], for bytes that replace `received`, which is what signatures cover. Neither has a line break
    /// before its end.
    fn read_repaired(&mut self, bytes: &[u8], _received: &[u8]) -> Option<Vec<u8>> {
        self.read(bytes)
    }

    /// Ends the message. Returns the bytes that are still to be stored, and the checks, which limit their own time.
    fn finish(self: Box<Self>) -> (Vec<u8>, BoxFuture<'static, Report>);
}

/// What is known about a transaction at MAIL.
#[derive(Clone, Debug)]
pub struct Opening {
    /// The name of the listener.
    pub listener: String,
    /// The client's address and port.
    pub peer: SocketAddr,
    /// The address that it connected to.
    pub local: SocketAddr,
    /// Its name in EHLO.
    pub helo: String,
    /// Version and cipher of TLS.
    pub tls: Option<(String, String)>,
    /// The envelope sender.
    pub sender: ReversePath,
    /// The submitter's address and its domain.
    pub user: Option<(String, DomainName)>,
}

/// What else is known about a transaction at MAIL.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Circumstances {
    /// The peer is a server of this organisation: its `Received` field names the client.
    pub is_relayed: bool,
    /// The parameters of MAIL, such as `SIZE=1000`.
    pub parameters: Vec<String>,
    /// The largest message that the store accepts.
    pub message_size_bytes_max: Option<u64>,
}

/// A recipient that the server itself has refused.
#[derive(Clone, Debug)]
pub struct RefusedRecipient {
    /// Its address.
    pub address: String,
    /// The enhanced status code of the reply.
    pub status: String,
    /// The text of the reply.
    pub text: String,
}

/// The next command of a transaction.
#[derive(Clone, Debug)]
pub enum Stage {
    /// MAIL.
    Mail,
    /// RCPT: the address, and its domain.
    Recipient(String, Option<DomainName>),
    /// DATA, or the first BDAT: the queue ID.
    Data(String),
}

/// The result of the filters.
#[derive(Clone, Debug, Default)]
pub struct Filtered {
    /// Header fields for the copies, each with its CRLF.
    pub fields: String,
    /// The findings.
    pub findings: Vec<Finding>,
    /// Changes to the header.
    pub changes: Vec<HeaderChange>,
}

/// A change to the envelope. Each has the argument of MAIL or RCPT, unchecked: `<address>` and any parameters.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EnvelopeChange {
    /// Replaces the sender.
    Sender(String),
    /// Adds a recipient.
    AddRecipient(String),
    /// Removes a recipient.
    RemoveRecipient(String),
}

/// What milters request besides [`Filtered`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Edits {
    /// The changes to the envelope in their order, each with the name of its filter.
    pub envelope: Vec<(String, EnvelopeChange)>,
    /// Recipients that a filter has refused after the client got 250 for them.
    pub refusals: Vec<(String, Finding)>,
    /// The header as it was received, and the final body. Present if the body is replaced or a recipient is added.
    pub content: Option<Vec<Bytes>>,
    /// Whether the body differs from the one that was received.
    pub is_body_replaced: bool,
}

impl Edits {
    /// The name in [`Rule::Fixed`] for a message whose changes cannot be made.
    pub const NOT_MADE: &'static str = "changes of the filter cannot be made";
}

/// The external filters of a gateway.
pub trait Filters: Send + Sync {
    /// Begins a transaction; `None` if no filter applies to it.
    fn begin(&self, opening: Opening) -> Option<Box<dyn Filtering>>;
}

/// The filters of one transaction. Each call limits its own time. Dropping it aborts the transaction.
pub trait Filtering: Send + Sync {
    /// Passes a command on. A finding refuses it.
    fn stage(&mut self, stage: Stage) -> BoxFuture<'_, Option<Finding>>;

    /// Frees the connections to filters, because the client is slow to send its next command.
    fn pause(&mut self);

    /// Passes the next bytes on, as they are stored.
    fn write<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, ()>;

    /// Ends the message.
    fn finish(self: Box<Self>) -> BoxFuture<'static, Filtered>;

    /// Is called before the first stage.
    fn prepare(&mut self, _circumstances: Circumstances) {}

    /// Reports a recipient that is no stage, because the server has refused it.
    fn note_refused(&mut self, _recipient: RefusedRecipient) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Is called before the first bytes, with the `Received` field that precedes them in the store.
    fn begin_content(&mut self, _received: &[u8]) {}

    /// Like [`Self::finish`], for a caller that can change the body and the envelope.
    fn finish_with_edits(self: Box<Self>) -> BoxFuture<'static, (Filtered, Edits)> {
        let finishing = self.finish();
        Box::pin(async { (finishing.await, Edits::default()) })
    }
}
