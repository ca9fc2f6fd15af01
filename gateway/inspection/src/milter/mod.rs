//! The client for milters, protocols 2 to 6: one connection for one transaction.
//!
//! A packet is its length in four bytes, a code, and data. A milter gives a verdict on each command, and after the end of
//! the message also requests changes. They are only collected here; `filter::chain` makes them.

pub(crate) mod header;
mod macros;
mod negotiation;
pub(crate) mod reply;
pub(crate) mod requests;

use std::{io, time::Duration};

use securanet_gateway::{
    mail::inspection::{Finding, RefusedRecipient, Rule, Stage},
    model::{content::HeaderChange, screening::Action},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, BufReader},
    time::timeout,
};

use self::{
    header::Header,
    macros::{Recipient, Values},
    negotiation::{Command, LEADING_SPACE, REFUSED_RECIPIENTS, Terms, VERSIONS},
    reply::Reply,
    requests::Requests,
};
use crate::filter::{
    FilterSettings, Outcome, Transaction,
    link::{Failure, Link, REPLY_BYTES_MAX, connect},
};

/// libmilter closes the connection when a packet has more data.
const DATA_BYTES_MAX: usize = 65_535;
/// A milter that defers a larger header while it reads it has a limit: that of opendkim is 32 or 64 KiB.
const USUAL_HEADER_BYTES_MAX: usize = 32 * 1024;
/// A spam score for mail that a milter marks as spam: Junk with the default policies.
const MARKED_SCORE: i32 = 700;

/// The result of a command.
pub(crate) enum Step {
    Continue,
    RefuseRecipient(Finding),
    /// The milter has decided on the whole message.
    Done(Outcome),
}

/// A connection to a milter.
pub(crate) struct Milter {
    link: BufReader<Link>,
    name: String,
    /// Time for one packet. A progress reply is a packet too.
    timeout: Duration,
    terms: Terms,
    header_bytes_sent: usize,
    findings: Vec<Finding>,
    pub(crate) requests: Requests,
}

impl Milter {
    /// Connects, and agrees on a version.
    pub(crate) async fn open(settings: &FilterSettings) -> Result<Self, Failure> {
        let no_milter = |cause| Failure::Filter(format!("no milter responds at this address ({cause})"));
        let closed = Failure::from(io::Error::from(io::ErrorKind::UnexpectedEof));
        for version in VERSIONS {
            let mut milter = Self {
                link: BufReader::new(connect(&settings.address).await?),
                name: settings.name.clone(),
                timeout: settings.timeout,
                terms: Terms::default(),
                header_bytes_sent: 0,
                findings: Vec::new(),
                requests: Requests::default(),
            };
            milter.send(&packet(b'O', &negotiation::offer(version))).await?;
            match milter.read().await.and_then(|reply| Terms::parse(&reply)) {
                Ok(terms) => return Ok(Self { terms, ..milter }),
                Err(cause) if cause == closed => {}
                Err(cause) => return Err(no_milter(cause)),
            }
        }
        Err(no_milter(closed))
    }

    pub(crate) const fn may_add_recipients(&self) -> bool {
        self.terms.may_add_recipients()
    }

    /// Passes a command of the client on; MAIL together with the connection and EHLO.
    pub(crate) async fn stage(&mut self, transaction: &Transaction, stage: &Stage) -> Result<Step, Failure> {
        match stage {
            Stage::Mail => self.begin(transaction).await,
            Stage::Recipient(address, _) => self.recipient(transaction, address, Recipient::Accepted(address)).await,
            Stage::Data(_) => self.command(transaction, Command::Data, &[]).await,
        }
    }

    /// Reports a recipient that the server has refused, if the milter wants these.
    pub(crate) async fn refused(
        &mut self,
        transaction: &Transaction,
        refused: &RefusedRecipient,
    ) -> Result<Step, Failure> {
        if !self.terms.has(REFUSED_RECIPIENTS) {
            return Ok(Step::Continue);
        }
        self.recipient(transaction, &refused.address, Recipient::Refused(refused)).await
    }

    /// Returns the outcome if the milter has decided.
    pub(crate) async fn header(
        &mut self,
        transaction: &Transaction,
        header: &Header,
    ) -> Result<Option<Outcome>, Failure> {
        for (name, value) in header.fields() {
            if !self.terms.wants(Command::Header) {
                break;
            }
            let data = field_data(name, value, self.terms.has(LEADING_SPACE));
            if data.len() > DATA_BYTES_MAX {
                return Err(Failure::Limit("a header field is too large for a milter".to_owned()));
            }
            self.header_bytes_sent += name.len() + value.len() + 2;
            if let Step::Done(outcome) = self.command(transaction, Command::Header, &data).await? {
                return Ok(Some(outcome));
            }
        }
        self.command(transaction, Command::EndOfHeader, &[]).await.map(Step::outcome)
    }

    /// Returns the outcome after the last bytes, or as soon as the milter has decided.
    pub(crate) async fn body(
        &mut self,
        transaction: &Transaction,
        bytes: &[u8],
        is_last: bool,
    ) -> Result<Option<Outcome>, Failure> {
        for chunk in bytes.chunks(DATA_BYTES_MAX) {
            if let Step::Done(outcome) = self.command(transaction, Command::Body, chunk).await? {
                return Ok(Some(outcome));
            }
        }
        if !is_last {
            return Ok(None);
        }
        self.command(transaction, Command::End, &[]).await.map(Step::outcome)
    }

    async fn begin(&mut self, transaction: &Transaction) -> Result<Step, Failure> {
        let client = &transaction.client;
        let address = client.address.to_string();
        let name = transaction.client_name().await.map_or_else(|| format!("[{address}]"), str::to_owned);
        let family = if client.address.is_ipv4() { b"4" } else { b"6" };
        let connection = [&text(&name), &family[..], &client.port.to_be_bytes(), &text(&address)].concat();
        let mut mail = text(&transaction.opening.sender.to_string());
        transaction.circumstances.parameters.iter().for_each(|parameter| mail.extend(text(parameter)));
        let commands = [(Command::Connect, connection), (Command::Helo, text(&client.helo)), (Command::Mail, mail)];
        for (command, data) in commands {
            if let done @ Step::Done(_) = self.command(transaction, command, &data).await? {
                return Ok(done);
            }
        }
        Ok(Step::Continue)
    }

    async fn recipient(
        &mut self,
        transaction: &Transaction,
        address: &str,
        recipient: Recipient<'_>,
    ) -> Result<Step, Failure> {
        let values = Values { transaction, client_name: transaction.client_name().await, recipient };
        self.exchange(&values, Command::Rcpt, &text(&format!("<{address}>"))).await
    }

    async fn command(&mut self, transaction: &Transaction, command: Command, data: &[u8]) -> Result<Step, Failure> {
        let values = Values { transaction, client_name: transaction.client_name().await, recipient: Recipient::None };
        self.exchange(&values, command, data).await
    }

    /// Sends a command after its macros, and reads the replies up to the verdict.
    async fn exchange(&mut self, values: &Values<'_>, command: Command, data: &[u8]) -> Result<Step, Failure> {
        let mut definitions = vec![command.code()];
        for name in self.terms.macros(command) {
            definitions.extend(values.of(name).map(|value| [text(name), text(&value)].concat()).unwrap_or_default());
            if definitions.len() > DATA_BYTES_MAX {
                return Err(Failure::invalid("too many macros are requested"));
            }
        }
        let mut packets = if definitions.len() > 1 { packet(b'D', &definitions) } else { Vec::new() };
        if self.terms.wants(command) {
            packets.extend(packet(command.code(), data));
        }
        self.send(&packets).await?;
        while self.terms.replies_to(command) {
            let reply = reply::parse(&self.read().await?, self.terms.has(LEADING_SPACE))?;
            if let Some(step) = self.follow(values.transaction, command, reply)? {
                if matches!(step, Step::Done(_)) {
                    // The verdict holds, also if the milter has closed the connection already.
                    drop(self.send(&packet(b'Q', &[])).await);
                }
                return Ok(step);
            }
        }
        Ok(Step::Continue)
    }

    /// Follows a reply to a command; `None` if a further reply follows.
    fn follow(&mut self, transaction: &Transaction, command: Command, reply: Reply) -> Result<Option<Step>, Failure> {
        let is_end = command == Command::End;
        match reply {
            Reply::Progress => {}
            Reply::Change(_) | Reply::Envelope(_) | Reply::Body(_) if !is_end => {
                return Err(Failure::invalid("a change before the end of the message"));
            }
            Reply::Change(change) => {
                self.note_mark(&change);
                self.requests.change_header(change);
            }
            Reply::Envelope(change) => self.requests.change_envelope(change),
            Reply::Body(piece) => self.requests.extend_body(transaction, &piece),
            Reply::Quarantine(reason) => {
                self.findings = vec![self.finding(&format!("quarantined: {reason}"), Action::Quarantine)];
            }
            Reply::Skip if !is_end => {
                self.terms.skip(command);
                return Ok(Some(Step::Continue));
            }
            Reply::Continue if !is_end => return Ok(Some(Step::Continue)),
            Reply::Continue | Reply::Skip | Reply::Accept => return Ok(Some(self.done(transaction, None))),
            Reply::Discard => {
                return Ok(Some(self.done(transaction, Some(self.finding("discarded", Action::Quarantine)))));
            }
            Reply::Refuse(Action::Defer, None)
                if command == Command::Header && self.header_bytes_sent > USUAL_HEADER_BYTES_MAX =>
            {
                let finding = self.finding("not checked: the header is too large for the milter", Action::Quarantine);
                return Ok(Some(self.done(transaction, Some(finding))));
            }
            Reply::Refuse(action, reply) => {
                let text = reply.as_ref().map_or_else(|| "refused".to_owned(), |(.., text)| format!("refused: {text}"));
                let refusal = Finding { reply, ..self.finding(&text, action) };
                return Ok(Some(match command {
                    Command::Rcpt => Step::RefuseRecipient(refusal),
                    _ => self.done(transaction, Some(refusal)),
                }));
            }
        }
        Ok(None)
    }

    fn finding(&self, result: &str, action: Action) -> Finding {
        Finding::new(&self.name, result, Rule::Fixed(action, "decision of the filter"))
    }

    fn done(&mut self, transaction: &Transaction, verdict: Option<Finding>) -> Step {
        self.requests.end_body(transaction);
        Step::Done(Outcome {
            findings: verdict.into_iter().chain(self.findings.drain(..)).collect(),
            changes: Vec::new(),
        })
    }

    /// Notes a field that marks the message as spam.
    fn note_mark(&mut self, change: &HeaderChange) {
        let (HeaderChange::Insert(_, field) | HeaderChange::Replace(.., field)) = change;
        if is_spam_mark(field) && !self.findings.iter().any(|finding| finding.is_abuse) {
            let finding = Finding::new(&self.name, "marked as spam", Rule::Score(MARKED_SCORE));
            self.findings.push(Finding { is_abuse: true, ..finding });
        }
    }

    async fn send(&mut self, packets: &[u8]) -> Result<(), Failure> {
        Ok(timeout(self.timeout, self.link.write_all(packets)).await.map_err(|_| Failure::timeout())??)
    }

    async fn read(&mut self) -> Result<Vec<u8>, Failure> {
        let reading = async {
            let size_bytes = self.link.read_u32().await? as usize;
            if size_bytes > REPLY_BYTES_MAX {
                return Err(Failure::invalid(&format!("a packet of {size_bytes} bytes")));
            }
            let mut packet = vec![0; size_bytes];
            self.link.read_exact(&mut packet).await?;
            Ok(packet)
        };
        timeout(self.timeout, reading).await.map_err(|_| Failure::timeout())?
    }
}

impl Step {
    fn outcome(self) -> Option<Outcome> {
        if let Self::Done(outcome) = self { Some(outcome) } else { None }
    }
}

/// `X-Spam-Status` counts too, because spamass-milter does not write an `X-Spam-Flag` that the message has already.
fn is_spam_mark(field: &[u8]) -> bool {
    let Some(colon) = memchr::memchr(b':', field) else { return false };
    let names = [&b"X-Spam"[..], b"X-Spam-Flag", b"X-Spam-Status"];
    let mut words = field[colon + 1..].trim_ascii().split(|byte| *byte == b',' || byte.is_ascii_whitespace());
    names.iter().any(|name| field[..colon].eq_ignore_ascii_case(name))
        && words.next().is_some_and(|word| word.eq_ignore_ascii_case(b"yes"))
}

fn packet(code: u8, data: &[u8]) -> Vec<u8> {
    [&u32::try_from(data.len() + 1).unwrap_or(u32::MAX).to_be_bytes()[..], &[code], data].concat()
}

fn text(text: &str) -> Vec<u8> {
    text.bytes().filter(|byte| *byte != 0).chain([0]).collect()
}

/// Name and value, with LF between the lines and none at the end.
fn field_data(name: &[u8], value: &[u8], has_leading_space: bool) -> Vec<u8> {
    let value = value.strip_suffix(b"\n").unwrap_or(value);
    let value = value.strip_prefix(b" ").filter(|_| !has_leading_space).unwrap_or(value);
    [name, value]
        .iter()
        .flat_map(|text| text.iter().copied().filter(|byte| !matches!(byte, 0 | b'\r')).chain([0]))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_first_word_yes_marks_spam() {
        for field in ["X-Spam: Yes\r\n", "x-spam-flag:YES\r\n", "X-Spam-Status: Yes, score=9.0\r\n\ttests=A\r\n"] {
            assert!(is_spam_mark(field.as_bytes()), "{field}");
        }
        for field in ["", "X-Spam-Flag: NO\r\n", "X-Spam-Status: No, tests=BAYES_00 yes\r\n", "X-Other: Yes\r\n"] {
            assert!(!is_spam_mark(field.as_bytes()), "{field}");
        }
    }
}
