//! The client for milters, protocol 6: one connection for one transaction.
//!
//! A packet is its length in four bytes, a code, and data. In the negotiation the milter names the stages that it does not
//! want, and those to which it does not reply. Changes of the body and of the envelope are not offered.

pub(crate) mod reply;

use securanet_gateway::{
    inspection::{Finding, Rule, Stage},
    model::{
        content::{HEADER_CHANGES_BYTES_MAX, HeaderChange},
        screening::Action,
    },
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use self::reply::Reply;
use crate::filter::{
    Outcome, Transaction,
    link::{Failure, Link, REPLY_BYTES_MAX},
};

const VERSION: u32 = 6;
/// Adding and changing header fields, quarantine, and lists of wanted macros.
const ACTIONS: u32 = 0x01 | 0x10 | 0x20 | 0x100;
const ALL_OPTIONS: u32 = 0x1f_ffff;
const LEADING_SPACE: u32 = 0x10_0000;
const CHUNK_BYTES_MAX: usize = 65_535;
const HEADER_BYTES_MAX: usize = 256 * 1024;
/// A spam score for mail that a milter marks as spam: Junk with the default policies.
const MARKED_SCORE: i32 = 700;

/// The code of a command, and the options "do not send it" and "it gets no reply".
#[derive(Clone, Copy)]
struct Command(u8, u32, u32);

const CONNECT: Command = Command(b'C', 0x01, 0x1000);
const HELO: Command = Command(b'H', 0x02, 0x2000);
const MAIL: Command = Command(b'M', 0x04, 0x4000);
const RCPT: Command = Command(b'R', 0x08, 0x8000);
const DATA: Command = Command(b'T', 0x200, 0x1_0000);
const HEADER: Command = Command(b'L', 0x20, 0x80);
const END_OF_HEADER: Command = Command(b'N', 0x40, 0x4_0000);
const BODY: Command = Command(b'B', 0x10, 0x8_0000);
const END: Command = Command(b'E', 0, 0);

/// The result of a command.
pub(crate) enum Step {
    Continue,
    RefuseRecipient(Finding),
    /// The milter has decided on the whole message.
    Done(Outcome),
}

/// A connection to a milter.
pub(crate) struct Milter {
    link: Link,
    name: String,
    options: u32,
    queue_id: String,
    /// `Some` until the header is complete.
    header: Option<Vec<u8>>,
    /// What the milter has asked for so far.
    outcome: Outcome,
    changes_bytes: usize,
}

impl Milter {
    pub(crate) async fn negotiate(link: Link, name: &str) -> Result<Self, Failure> {
        let (name, header, outcome) = (name.to_owned(), Some(Vec::new()), Outcome::default());
        let mut milter = Self { link, name, options: 0, queue_id: String::new(), header, outcome, changes_bytes: 0 };
        let offer = [VERSION, ACTIONS, ALL_OPTIONS].map(u32::to_be_bytes).concat();
        milter.link.write_all(&packet(b'O', &offer)).await?;
        let no_milter =
            |cause: &dyn std::fmt::Display| Failure::Filter(format!("no milter responds at this address ({cause})"));
        let reply = milter.read().await.map_err(|cause| no_milter(&cause))?;
        match reply.strip_prefix(b"O").map(<[u8]>::as_chunks) {
            Some(([version, _, options, ..], _)) if (2..=VERSION).contains(&u32::from_be_bytes(*version)) => {
                // DATA exists from version 4 on.
                milter.options =
                    u32::from_be_bytes(*options) | if u32::from_be_bytes(*version) < 4 { DATA.1 } else { 0 };
                Ok(milter)
            }
            _ => Err(no_milter(&"invalid negotiation")),
        }
    }

    /// Passes a command of the client on; MAIL together with the connection and EHLO.
    pub(crate) async fn stage(&mut self, transaction: &Transaction, stage: &Stage) -> Result<Step, Failure> {
        match stage {
            Stage::Mail => self.open(transaction).await,
            Stage::Recipient(address, _) => {
                self.command(RCPT, &texts(&[&format!("<{address}>")]), &[("{rcpt_addr}", address)]).await
            }
            Stage::Data(id) => {
                self.queue_id.clone_from(id);
                self.command(DATA, &[], &[("i", id)]).await
            }
        }
    }

    /// Returns the outcome after the last bytes, or as soon as the milter has decided.
    pub(crate) async fn write(&mut self, bytes: &[u8], is_last: bool) -> Result<Option<Outcome>, Failure> {
        let mut commands = self.content(bytes, is_last)?;
        commands.extend(is_last.then(|| (END, Vec::new())));
        let id = self.queue_id.clone();
        for (command, data) in commands {
            let macros: &[_] = if matches!(command.0, b'N' | b'E') { &[("i", id.as_str())] } else { &[] };
            if let Step::Done(outcome) = self.command(command, &data, macros).await? {
                drop(self.link.write_all(&packet(b'Q', &[])).await);
                return Ok(Some(outcome));
            }
        }
        Ok(None)
    }

    async fn open(&mut self, transaction: &Transaction) -> Result<Step, Failure> {
        let (opening, hostname) = (&transaction.opening, &*transaction.hostname);
        let (address, port) = (opening.peer.ip().to_string(), opening.peer.port());
        let known_name = transaction.client_name().await;
        let name = known_name.map_or_else(|| format!("[{address}]"), str::to_owned);
        let family = if opening.peer.is_ipv4() { b"4" } else { b"6" };
        let connection = [&texts(&[&name]), &family[..], &port.to_be_bytes(), &texts(&[&address])].concat();
        let (local, port, both) = (opening.local.ip().to_string(), port.to_string(), format!("{name} [{address}]"));
        let of_connection = vec![
            ("j", hostname),
            ("v", "SecuraNET Mail"),
            ("_", &both),
            ("{daemon_name}", &opening.listener),
            ("{daemon_addr}", &local),
            ("{client_addr}", &address),
            ("{client_port}", &port),
            ("{client_name}", known_name.unwrap_or("unknown")),
        ];
        let of_tls =
            opening.tls.iter().flat_map(|(version, cipher)| [("{tls_version}", &**version), ("{cipher}", cipher)]);
        let sender = opening.sender.to_string();
        let of_user = opening.user.iter().flat_map(|(user, _)| [("{auth_type}", "PLAIN"), ("{auth_authen}", user)]);
        let of_mail = of_user.chain([("{mail_addr}", sender.trim_start_matches('<').trim_end_matches('>'))]);
        let commands = [
            (CONNECT, connection, of_connection),
            (HELO, texts(&[&opening.helo]), of_tls.collect()),
            (MAIL, texts(&[&sender]), of_mail.collect()),
        ];
        for (command, data, macros) in commands {
            if let done @ Step::Done(_) = self.command(command, &data, &macros).await? {
                return Ok(done);
            }
        }
        Ok(Step::Continue)
    }

    /// The commands for the next bytes of the message.
    fn content(&mut self, bytes: &[u8], is_last: bool) -> Result<Vec<(Command, Vec<u8>)>, Failure> {
        let body = |bytes: &[u8]| bytes.chunks(CHUNK_BYTES_MAX).map(|chunk| (BODY, chunk.to_vec())).collect::<Vec<_>>();
        let Some(mut start) = self.header.take() else { return Ok(body(bytes)) };
        start.extend_from_slice(bytes);
        let empty_line = if start.starts_with(b"\r\n") {
            Some(0)
        } else {
            memchr::memmem::find(&start, b"\r\n\r\n").map(|at| at + 2)
        };
        let Some(end) = empty_line.or(is_last.then_some(start.len())) else {
            if start.len() > HEADER_BYTES_MAX {
                return Err(Failure::Message("the header is too large".to_owned()));
            }
            self.header = Some(start);
            return Ok(Vec::new());
        };
        let fields =
            header_packets(&start[..end], self.options & LEADING_SPACE != 0).into_iter().map(|data| (HEADER, data));
        Ok(fields.chain([(END_OF_HEADER, Vec::new())]).chain(body(start.get(end + 2..).unwrap_or_default())).collect())
    }

    async fn command(&mut self, command: Command, data: &[u8], macros: &[(&str, &str)]) -> Result<Step, Failure> {
        let Command(code, unwanted, silent) = command;
        let definitions = macros.iter().flat_map(|(name, value)| texts(&[name, value]));
        let mut packets = if macros.is_empty() {
            Vec::new()
        } else {
            packet(b'D', &[code].into_iter().chain(definitions).collect::<Vec<_>>())
        };
        if self.options & unwanted == 0 {
            packets.extend(packet(code, data));
        }
        self.link.write_all(&packets).await?;
        while self.options & (unwanted | silent) == 0 {
            let packet = self.read().await?;
            if let Some(step) = self.follow(code, reply::parse(&packet, self.options & LEADING_SPACE != 0)?)? {
                return Ok(step);
            }
        }
        Ok(Step::Continue)
    }

    /// Follows a reply to the command with this code; `None` if a further reply follows.
    fn follow(&mut self, code: u8, reply: Reply) -> Result<Option<Step>, Failure> {
        let finding =
            |result: &str, action| Finding::new(&self.name, result, Rule::Fixed(action, "decision of the filter"));
        let last = match reply {
            Reply::Progress => return Ok(None),
            Reply::Change(change) => return self.change(change).map(|()| None),
            Reply::Quarantine(reason) => {
                self.outcome.findings = vec![finding(&format!("quarantined: {reason}"), Action::Quarantine)];
                return Ok(None);
            }
            Reply::Skip if code == BODY.0 => {
                self.options |= BODY.1;
                return Ok(Some(Step::Continue));
            }
            Reply::Continue | Reply::Skip if code != END.0 => return Ok(Some(Step::Continue)),
            Reply::Continue | Reply::Skip | Reply::Accept => None,
            Reply::Discard => Some(finding("discarded", Action::Quarantine)),
            Reply::Refuse(action, reply) => {
                let text = reply.as_ref().map_or_else(|| "refused".to_owned(), |(.., text)| format!("refused: {text}"));
                let refusal = Finding { reply, ..finding(&text, action) };
                if code == RCPT.0 {
                    return Ok(Some(Step::RefuseRecipient(refusal)));
                }
                Some(refusal)
            }
        };
        self.outcome.findings.splice(..0, last);
        Ok(Some(Step::Done(std::mem::take(&mut self.outcome))))
    }

    fn change(&mut self, change: HeaderChange) -> Result<(), Failure> {
        let (name, field) = match &change {
            HeaderChange::Insert(_, field) => ("", field),
            HeaderChange::Replace(name, _, field) => (name.as_str(), field),
        };
        self.changes_bytes += name.len() + field.len() + 16;
        if self.changes_bytes > HEADER_CHANGES_BYTES_MAX {
            return Err(Failure::Message("the changes to the header are too large".to_owned()));
        }
        let is_mark = |mark: &&[u8]| field.trim_ascii_end().eq_ignore_ascii_case(mark);
        if [&b"X-Spam: yes"[..], b"X-Spam-Flag: yes"].iter().any(is_mark) {
            let finding = Finding::new(&self.name, "marked as spam", Rule::Score(MARKED_SCORE));
            self.outcome.findings.push(Finding { is_abuse: true, ..finding });
        }
        self.outcome.changes.push(change);
        Ok(())
    }

    async fn read(&mut self) -> Result<Vec<u8>, Failure> {
        let size_bytes = self.link.read_u32().await? as usize;
        if size_bytes > REPLY_BYTES_MAX {
            return Err(Failure::invalid(&format!("a packet of {size_bytes} bytes")));
        }
        let mut packet = vec![0; size_bytes];
        self.link.read_exact(&mut packet).await?;
        Ok(packet)
    }
}

fn packet(code: u8, data: &[u8]) -> Vec<u8> {
    [&u32::try_from(data.len() + 1).unwrap_or(u32::MAX).to_be_bytes()[..], &[code], data].concat()
}

fn texts(texts: &[&str]) -> Vec<u8> {
    texts.iter().flat_map(|text| text.bytes().filter(|byte| *byte != 0).chain([0])).collect()
}

/// Name and value of each field, with LF line endings.
fn header_packets(header: &[u8], has_leading_space: bool) -> Vec<Vec<u8>> {
    let (mut packets, mut start) = (Vec::new(), 0);
    let ends = memchr::memchr_iter(b'\n', header).filter(|at| !matches!(header.get(at + 1), Some(b' ' | b'\t')));
    for end in ends {
        let field = &header[std::mem::replace(&mut start, end + 1)..end];
        let Some(colon) = memchr::memchr(b':', field) else { continue };
        let value = &field[colon + 1..];
        let value = value.strip_prefix(b" ").filter(|_| !has_leading_space).unwrap_or(value);
        let text = |bytes: &'_ [u8]| {
            bytes.iter().copied().filter(|byte| !matches!(byte, 0 | b'\r')).chain([0]).collect::<Vec<_>>()
        };
        packets.push([text(field[..colon].trim_ascii_end()), text(value)].concat());
    }
    packets
}
