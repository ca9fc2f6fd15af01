//! `sendmail`, `mailq` and `newaliases`: how cron, PHP, mailx and others on this machine submit mail.
//!
//! The binary does this when it is called by one of these names, or as `securanet sendmail`. It hands the message to
//! the node over a Unix socket, where the kernel identifies the user. While the node restarts, it waits. Exit code 0
//! means that the message is committed; nothing is spooled here, so any other code means that the recipients named on
//! standard error did not get it.

mod addresses;
mod aliases;
mod message;
mod options;
mod session;

use std::{
    env,
    ffi::OsString,
    fs, io,
    net::Shutdown,
    path::{Path, PathBuf},
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

pub(crate) use self::session::ORIGIN;
use self::{
    aliases::Aliases,
    message::{Author, Message},
    options::{Mode, Options},
    session::{Reply, Session},
};

/// Where the node listens for the machine's users.
pub(crate) const SOCKET: &str = "/run/securanet/sendmail";
/// Another socket than [`SOCKET`].
const SOCKET_VARIABLE: &str = "SECURANET_SENDMAIL_SOCKET";

/// A node that restarts is back within seconds; a web page that sends mail must not wait much longer.
const PATIENCE: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

const ALIASES_FILE: &str = "/etc/aliases";
const USERS_FILE: &str = "/etc/passwd";

/// Exit codes of sysexits.h.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
enum Exit {
    Usage = 64,
    Data = 65,
    NoUser = 67,
    Unavailable = 69,
    InputOutput = 74,
    TemporaryFailure = 75,
    NoPermission = 77,
}

/// Why a message was not submitted.
#[derive(Debug)]
enum Failure {
    /// The node is not there, or ended the connection.
    Connection(io::Error),
    /// For good, or until the caller tries again.
    Refused(Exit, String),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Connection(error)
    }
}

/// What a call of the binary is.
pub(crate) enum Called {
    /// One of the CLI, with these words.
    Cli(Vec<OsString>),
    /// One of sendmail, and it is done.
    Done(ExitCode),
}

/// Does what a call of sendmail, mailq or newaliases asks for; other calls are given back.
pub(crate) fn call(words: Vec<OsString>) -> Called {
    let program = words.first().map(PathBuf::from).unwrap_or_default();
    let program = program.file_name().and_then(|name| name.to_str()).unwrap_or_default().to_owned();
    let sendmail = match program.as_str() {
        "sendmail" => words.get(1..),
        "mailq" => return list_queue(),
        "newaliases" => return Called::Done(ExitCode::SUCCESS),
        _ if words.get(1).is_some_and(|word| word == "sendmail") => words.get(2..),
        _ => return Called::Cli(words),
    };
    let sendmail = sendmail.unwrap_or_default();
    if sendmail.first().is_some_and(|word| word == "--help") {
        return Called::Cli(["securanet", "sendmail", "--help"].map(OsString::from).to_vec());
    }
    let done = options::parse(sendmail).map_err(|error| (Exit::Usage, error)).and_then(|options| match options.mode {
        Mode::Submit => submit(&options).map(|()| None),
        Mode::Smtp => speak_smtp().map(|()| None),
        Mode::ListQueue => Ok(Some(list_queue())),
        Mode::Nothing => Ok(None),
    });
    match done {
        Ok(Some(called)) => called,
        Ok(None) => Called::Done(ExitCode::SUCCESS),
        Err((exit, error)) => {
            eprintln!("sendmail: {error}");
            Called::Done(ExitCode::from(exit as u8))
        }
    }
}

fn list_queue() -> Called {
    Called::Cli(["securanet", "queue", "list"].map(OsString::from).to_vec())
}

fn socket() -> PathBuf {
    env::var_os(SOCKET_VARIABLE).map_or_else(|| PathBuf::from(SOCKET), PathBuf::from)
}

/// The user who calls.
#[derive(Clone, PartialEq, Eq, Debug)]
struct User {
    name: String,
    full_name: String,
}

impl User {
    fn current() -> Self {
        let uid = rustix::process::getuid().as_raw();
        let users = fs::read_to_string(USERS_FILE).unwrap_or_default();
        Self::find(&users, uid).unwrap_or_else(|| {
            // Users of LDAP are not in the file.
            let name = env::var("LOGNAME").or_else(|_| env::var("USER")).ok().filter(|name| !name.is_empty());
            Self { name: name.unwrap_or_else(|| uid.to_string()), full_name: String::new() }
        })
    }

    /// The user in the text of `/etc/passwd`.
    fn find(users: &str, uid: u32) -> Option<Self> {
        let of_uid = |line: &&str| line.split(':').nth(2).and_then(|field| field.parse().ok()) == Some(uid);
        let mut fields = users.lines().find(of_uid)?.split(':');
        let name = fields.next()?.to_owned();
        let full_name = fields.nth(3)?.split(',').next().unwrap_or_default().replace('&', &name);
        Some(Self { name, full_name })
    }
}

/// The login name of a user id.
pub(crate) fn login_name(uid: u32) -> Option<String> {
    User::find(&fs::read_to_string(USERS_FILE).unwrap_or_default(), uid).map(|user| user.name)
}

fn submit(options: &Options) -> Result<(), (Exit, String)> {
    let message = Message::read(io::stdin().lock(), options.ignore_dots)
        .map_err(|error| (Exit::InputOutput, format!("the message cannot be read: {error}")))?;
    let mut recipients: Vec<String> = options.recipients.iter().flat_map(|word| addresses::texts(word)).collect();
    if options.recipients_from_header {
        recipients.extend(message.recipients());
    }
    let aliases = Aliases::parse(&fs::read_to_string(ALIASES_FILE).unwrap_or_default());
    for recipient in &recipients {
        if let Some(entry) = aliases.unsupported.iter().find(|entry| entry.split(':').next() == Some(recipient)) {
            eprintln!("sendmail: {ALIASES_FILE}: only addresses are supported, ignored: {entry}");
        }
    }
    let mut resolved = Vec::new();
    for recipient in recipients.iter().flat_map(|recipient| aliases.resolve(recipient)) {
        if !resolved.contains(&recipient) {
            resolved.push(recipient);
        }
    }
    if resolved.is_empty() {
        return Err((Exit::Usage, "no recipients: name them, or use -t and a To field".to_owned()));
    }
    let submission = Submission {
        options,
        user: User::current(),
        recipients: resolved,
        message,
        date: jiff::Zoned::now().strftime("%a, %d %b %Y %H:%M:%S %z").to_string(),
        id: securanet_gateway::store::client::request_id().to_string(),
    };
    let socket = socket();
    with_patience(&socket, || submission.attempt(&socket))
}

/// Tries until the node takes the message or refuses it, or time is over. A try whose outcome is not known is repeated
/// with the same Message-ID.
fn with_patience<T>(socket: &Path, attempt: impl Fn() -> Result<T, Failure>) -> Result<T, (Exit, String)> {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(done) => return Ok(done),
            Err(Failure::Refused(exit, text)) => return Err((exit, text)),
            Err(Failure::Connection(error)) => {
                let is_final = error.kind() == io::ErrorKind::PermissionDenied;
                if is_final || start.elapsed() >= PATIENCE {
                    let text = format!(
                        "the mail server does not answer at {} ({error}); message not sent, try again later",
                        socket.display()
                    );
                    return Err((Exit::TemporaryFailure, text));
                }
                thread::sleep(RETRY_PAUSE);
            }
        }
    }
}

/// One message with all that each try needs.
struct Submission<'a> {
    options: &'a Options,
    user: User,
    recipients: Vec<String>,
    message: Message,
    date: String,
    id: String,
}

impl Submission<'_> {
    fn attempt(&self, socket: &Path) -> Result<(), Failure> {
        let mut session = Session::connect(socket, self.options.verbose)?;
        let origin = session.origin.clone();
        let own_address = format!("{}@{origin}", self.user.name);
        let sender = match self.options.sender.as_deref().map(str::trim) {
            None => own_address.clone(),
            Some("" | "<>") => String::new(),
            Some(given) => match addresses::texts(given).as_slice() {
                [address] => addresses::complete(address, &origin),
                _ => return Err(Failure::Refused(Exit::Data, format!("sender {given:?} is not an address"))),
            },
        };
        let author = Author {
            address: if sender.is_empty() { &own_address } else { &sender },
            full_name: self.options.full_name.as_deref().unwrap_or(&self.user.full_name),
            date: &self.date,
            message_id: &format!("{}@{origin}", self.id),
        };
        let mut message = self.message.clone();
        message.complete(&origin, &author);

        session.reply()?;
        session.command("EHLO localhost")?;
        let mail = self.mail(&sender, message.has_eight_bit())?;
        let reply = session.command(&mail)?;
        if !reply.is_good() {
            return Err(refused(&reply, format!("sender <{sender}> refused: {}", reply.text)));
        }
        let mut refusal: Option<Failure> = None;
        let mut accepted = 0;
        for recipient in &self.recipients {
            let reply = self.recipient(&mut session, recipient)?;
            if reply.is_good() {
                accepted += 1;
            } else {
                let text = format!("recipient {recipient} refused: {}", reply.text);
                match &refusal {
                    None => refusal = Some(refused(&reply, text)),
                    Some(_) => eprintln!("sendmail: {text}"),
                }
            }
        }
        if accepted > 0 {
            let reply = session.command("DATA")?;
            let reply = if reply.code == 354 { session.send(&message.data())? } else { reply };
            if !reply.is_good() {
                return Err(refused(&reply, format!("message refused: {}", reply.text)));
            }
            // The message is committed: how the session ends does not matter.
            let _ = session.command("QUIT");
        }
        match refusal {
            None => Ok(()),
            Some(Failure::Refused(exit, text)) if accepted > 0 => {
                Err(Failure::Refused(exit, text + "; the other recipients got the message"))
            }
            Some(refusal) => Err(refusal),
        }
    }

    fn mail(&self, sender: &str, has_eight_bit: bool) -> Result<String, Failure> {
        let mut line = format!("MAIL FROM:<{}>", path(sender)?);
        if has_eight_bit {
            line += " BODY=8BITMIME";
        }
        if !sender.is_ascii() || !self.recipients.iter().all(|recipient| recipient.is_ascii()) {
            line += " SMTPUTF8";
        }
        if let Some(part) = self.options.return_part {
            line = line + " RET=" + part;
        }
        if let Some(id) = &self.options.envelope_id {
            line = line + " ENVID=" + &xtext(id);
        }
        Ok(line)
    }

    /// Names one recipient. Mail for a user of the machine who has no mailbox goes to the postmaster, as the mail of
    /// `root` and of services does everywhere.
    fn recipient(&self, session: &mut Session, recipient: &str) -> Result<Reply, Failure> {
        let notify = self.options.notify.as_ref().map(|notify| format!(" NOTIFY={notify}")).unwrap_or_default();
        let address = addresses::complete(recipient, &session.origin);
        let reply = session.command(&format!("RCPT TO:<{}>{notify}", path(&address)?))?;
        let is_local_user = || {
            let users = fs::read_to_string(USERS_FILE).unwrap_or_default();
            users.lines().any(|line| line.split(':').next() == Some(recipient))
        };
        if reply.is_unknown_mailbox() && addresses::is_bare(recipient) && is_local_user() {
            return Ok(session.command(&format!("RCPT TO:<Postmaster>{notify}"))?);
        }
        Ok(reply)
    }
}

/// An address that fits into a command.
fn path(address: &str) -> Result<&str, Failure> {
    if address.contains(|character: char| character.is_control() || matches!(character, '<' | '>')) {
        return Err(Failure::Refused(Exit::Data, format!("{address:?} is not an address")));
    }
    Ok(address)
}

/// RFC 3461 4.
fn xtext(text: &str) -> String {
    let encode = |byte: u8| match byte {
        b'!'..=b'~' if byte != b'+' && byte != b'=' => char::from(byte).to_string(),
        _ => format!("+{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

fn refused(reply: &Reply, text: String) -> Failure {
    let status = reply.text.get(4..).unwrap_or_default();
    let exit = match reply.code {
        400..=499 => Exit::TemporaryFailure,
        501 | 553 => Exit::Data,
        _ if status.starts_with("5.1.") => Exit::NoUser,
        _ if status.starts_with("5.6.") => Exit::Data,
        _ if status.starts_with("5.7.") => Exit::NoPermission,
        _ => Exit::Unavailable,
    };
    Failure::Refused(exit, text)
}

/// `-bs`: the caller speaks SMTP with the node.
fn speak_smtp() -> Result<(), (Exit, String)> {
    let socket = socket();
    let mut session = with_patience(&socket, || Ok(Session::connect(&socket, false)?))?;
    let failed = |error: io::Error| (Exit::InputOutput, format!("connection to the mail server: {error}"));
    let mut to_node = session.stream.get_ref().try_clone().map_err(failed)?;
    // Not joined: it may wait for the caller's next command when the node has ended the session.
    thread::spawn(move || {
        let _ = io::copy(&mut io::stdin().lock(), &mut to_node);
        let _ = to_node.shutdown(Shutdown::Write);
    });
    let mut output = io::stdout().lock();
    io::copy(&mut session.stream, &mut output).map(drop).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_found_by_their_id() {
        let users = "root:x:0:0:root:/root:/bin/bash\nann:x:1000:1000:& Lee,Room 1,,:/home/ann:/bin/sh\n";
        let ann = User { name: "ann".to_owned(), full_name: "ann Lee".to_owned() };
        assert_eq!((User::find(users, 1000), User::find(users, 7)), (Some(ann), None));
    }

    #[test]
    fn refusals_have_the_exit_codes_of_sysexits() {
        for (text, expect) in [
            ("451 4.3.0 Temporary server error", Exit::TemporaryFailure),
            ("550 5.1.1 User unknown", Exit::NoUser),
            ("550 5.7.1 no", Exit::NoPermission),
            ("550 5.6.0 From cannot be read", Exit::Data),
            ("552 5.2.2 full", Exit::Unavailable),
            ("501 5.5.4 bad", Exit::Data),
        ] {
            let reply = Reply { code: text[..3].parse().unwrap(), text: text.to_owned() };
            assert!(matches!(refused(&reply, String::new()), Failure::Refused(exit, _) if exit == expect), "{text}");
        }
    }

    #[test]
    fn other_calls_are_given_back() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        let cli = |line| if let Called::Cli(words) = call(words(line)) { Some(words) } else { None };
        assert_eq!(cli("/usr/bin/securanet status"), Some(words("/usr/bin/securanet status")));
        assert_eq!(cli("mailq"), Some(words("securanet queue list")));
        assert_eq!(cli("/usr/sbin/sendmail -bp"), Some(words("securanet queue list")));
        assert_eq!(cli("/usr/bin/newaliases"), None);
    }

    #[test]
    fn addresses_cannot_carry_commands() {
        assert!(path("ann@a.example\r\nRCPT TO:<eve@b.example").is_err() && path("ann@a.example").is_ok());
        assert_eq!(xtext("a+b c"), "a+2Bb+20c");
    }
}
