//! The attacks: what a single client, message or account may try. All of them run against a server of the benchmark, from
//! loopback addresses, with a bounded number of connections, and use little CPU themselves.

use std::{
    net::{Ipv4Addr, SocketAddr},
    thread,
    time::Duration,
};

use anyhow::ensure;
use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::json;

use crate::{
    dialogue::Dialogue,
    server::{DOMAIN, Server, address},
};

/// Read timeout of the attackers' connections; longer than an attack lasts.
const PATIENCE: Duration = Duration::from_secs(600);
/// Pause before a client connects again after an error.
const AGAIN: Duration = Duration::from_millis(200);

/// Addresses of the server's listeners.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// SMTP.
    pub smtp: SocketAddr,
    /// Submission.
    pub submission: SocketAddr,
    /// IMAP.
    pub imap: SocketAddr,
    /// POP3.
    pub pop3: SocketAddr,
}

impl Target {
    /// The listeners of a server.
    #[must_use]
    pub fn of(server: &Server) -> Self {
        let [smtp, submission, imap, pop3] = ["smtp", "submission", "imap", "pop3"].map(|name| server.address(name));
        Self { smtp, submission, imap, pop3 }
    }
}

/// One attack.
pub struct Attack {
    /// Its name in the table, and the local part of the account that it uses.
    pub name: &'static str,
    /// Description in the table.
    pub about: &'static str,
    /// Sets up accounts and messages before the measurement.
    pub prepare: fn(&Server, &str) -> anyhow::Result<()>,
    /// One round of one client, with the client's number; called again until the attack ends.
    pub client: fn(Target, &str, usize) -> anyhow::Result<()>,
    /// Number of clients that run at the same time.
    pub clients: usize,
}

/// All attacks.
pub const ATTACKS: &[Attack] = &[
    Attack {
        name: "copy",
        about: "one account copies its INBOX into itself, which doubles it each time",
        prepare: |server, account| messages(server, account, 1, "Text\r\n"),
        client: |target, account, _| {
            let mut imap = selected(target, account)?;
            loop {
                imap.imap_ok("COPY 1:* INBOX")?;
            }
        },
        clients: 1,
    },
    Attack {
        name: "parts",
        about: "20 clients request the structure of 50 messages with 10,000 parts and do not read the response",
        prepare: |server, account| messages(server, account, 50, &"--b\r\n\r\nx\r\n".repeat(10_000)),
        client: |target, account, _| {
            let mut imap = selected(target, account)?;
            imap.send(b"a FETCH 1:* (ENVELOPE BODYSTRUCTURE)\r\n")?;
            thread::sleep(PATIENCE);
            Ok(())
        },
        clients: 20,
    },
    Attack {
        name: "search",
        about: "4 clients search 300 messages of 50 KB with a thousand keys, and disconnect after 2 s",
        prepare: |server, account| messages(server, account, 300, &long_text()),
        client: |target, account, _| {
            let mut imap = selected(target, account)?;
            let keys: String = (0..1000).map(|number| format!(" NOT BODY w{number}")).collect();
            imap.send(format!("a SEARCH{keys}\r\n").as_bytes())?;
            thread::sleep(Duration::from_secs(2));
            Ok(())
        },
        clients: 4,
    },
    Attack {
        name: "fields",
        about: "4 clients fetch 200 sets of header fields of each of 300 messages in one command",
        prepare: |server, account| messages(server, account, 300, &long_text()),
        client: |target, account, _| {
            let mut imap = selected(target, account)?;
            let items: String = (0..200).map(|number| format!(" BODY.PEEK[HEADER.FIELDS (X-{number})]")).collect();
            discard(&mut imap, &format!("FETCH 1:* (FLAGS{items})"))
        },
        clients: 4,
    },
    Attack {
        name: "stalled",
        about: "100 connections from one address send 7 MB each and stall",
        prepare: |_, _| Ok(()),
        client: |target, account, _| {
            let mut smtp = untrusted(target.smtp, 1)?;
            smtp.expect("MAIL FROM:<s@remote.example>", "250")?;
            smtp.expect(&format!("RCPT TO:<{}>", address(account)), "250")?;
            smtp.expect("DATA", "354")?;
            let lines = "A line of a message that will never end, and holds its memory.\r\n".repeat(1000);
            for _ in 0..7_000_000 / lines.len() {
                smtp.send(lines.as_bytes())?;
            }
            smtp.line().map(drop)
        },
        clients: 100,
    },
    Attack {
        name: "list",
        about: "20 clients from one address repeatedly use a list of 10,000 members as recipient",
        prepare: |server, _| {
            let members: Vec<String> = (0..10_000).map(|number| format!("m{number}@remote.example")).collect();
            let path = format!("/v1/lists/everyone@{DOMAIN}");
            let (status, answer) = server.api()?.request("PUT", &path, Some(&json!({ "members": members })))?;
            ensure!((200..300).contains(&status), "{answer}");
            Ok(())
        },
        client: |target, _, _| {
            let mut smtp = untrusted(target.smtp, 2)?;
            loop {
                smtp.expect("MAIL FROM:<s@remote.example>", "250")?;
                smtp.expect(&format!("RCPT TO:<everyone@{DOMAIN}>"), "250")?;
                smtp.expect("RSET", "250")?;
            }
        },
        clients: 20,
    },
    Attack {
        name: "flags",
        about: "2 clients set and remove a flag of all of 20,000 messages",
        prepare: |server, account| many(server, account, 20_000),
        client: |target, account, _| {
            let mut imap = selected(target, account)?;
            loop {
                imap.imap_ok("STORE 1:* +FLAGS.SILENT (\\Flagged)")?;
                imap.imap_ok("STORE 1:* -FLAGS.SILENT (\\Flagged)")?;
            }
        },
        clients: 2,
    },
    Attack {
        name: "expunge",
        about: "one client moves 20,000 messages between two mailboxes",
        prepare: |server, account| {
            many(server, account, 20_000)?;
            Dialogue::imap(server.address("imap"), account)?.imap_ok("CREATE Other").map(drop)
        },
        client: |target, account, _| {
            let mut imap = Dialogue::imap_within(target.imap, account, PATIENCE)?;
            for (from, to) in [("INBOX", "Other"), ("Other", "INBOX")] {
                imap.imap_ok(&format!("SELECT {from}"))?;
                discard(&mut imap, &format!("MOVE 1:* {to}"))?;
            }
            Ok(())
        },
        clients: 1,
    },
    Attack {
        name: "rename",
        about: "one client renames a tree of 2,000 mailboxes",
        prepare: |server, account| {
            let mut imap = Dialogue::imap_within(server.address("imap"), account, PATIENCE)?;
            (0..2000).try_for_each(|number| imap.imap_ok(&format!("CREATE A/{number}")).map(drop))
        },
        client: |target, account, _| {
            let mut imap = Dialogue::imap_within(target.imap, account, PATIENCE)?;
            loop {
                if imap.imap_say("RENAME A B")?.1.starts_with("NO") {
                    imap.imap_ok("RENAME B A")?;
                }
            }
        },
        clients: 1,
    },
    Attack {
        name: "pop3",
        about: "one client lists a maildrop of 20,000 messages again and again, and opens it each time",
        prepare: |server, account| many(server, account, 20_000),
        client: |target, account, _| {
            let mut pop3 = Dialogue::pop3(target.pop3, account)?;
            for command in ["LIST", "UIDL", "STAT"].repeat(10) {
                pop3.pop3_ok(command)?;
                if command != "STAT" {
                    pop3.pop3_body()?;
                }
            }
            pop3.pop3_ok("QUIT").map(drop)
        },
        clients: 1,
    },
    Attack {
        name: "passwords",
        about: "20 clients log in with wrong passwords",
        prepare: |_, _| Ok(()),
        client: |target, account, number| {
            let mut smtp = Dialogue::smtp_within(target.submission, "EHLO", PATIENCE)?;
            loop {
                let secret = STANDARD.encode(format!("\0{}\0wrong {number}", address(account)));
                smtp.expect(&format!("AUTH PLAIN {secret}"), "535")?;
            }
        },
        clients: 20,
    },
    Attack {
        name: "connections",
        about: "50 clients connect, send EHLO and QUIT, and start again",
        prepare: |_, _| Ok(()),
        client: |target, _, _| {
            untrusted(target.smtp, 3)?.expect("QUIT", "221")?;
            thread::sleep(Duration::from_millis(50));
            Ok(())
        },
        clients: 50,
    },
    Attack {
        name: "idle",
        about: "10,000 connections to all protocols send nothing, or a byte a minute",
        prepare: |_, _| Ok(()),
        client: |target, _, number| {
            let from = Ipv4Addr::new(127, 0, 2, u8::try_from(number + 1)?);
            let listeners = [target.smtp, target.submission, target.imap, target.pop3].repeat(25);
            let open = listeners.into_iter().map(|to| Dialogue::connect_from(from, to, PATIENCE));
            let mut open = open.collect::<anyhow::Result<Vec<_>>>()?;
            loop {
                open[..50].iter_mut().try_for_each(|connection| connection.send(b"a"))?;
                thread::sleep(Duration::from_secs(60));
            }
        },
        clients: 100,
    },
];

impl Attack {
    /// Attacks until the process is killed.
    pub fn run(&self, target: Target) {
        thread::scope(|scope| {
            for number in 0..self.clients {
                scope.spawn(move || {
                    loop {
                        // Errors are expected: the server may refuse or disconnect an attacker. Go on.
                        if (self.client)(target, self.name, number).is_err() {
                            thread::sleep(AGAIN);
                        }
                    }
                });
            }
        });
    }
}

/// Connects from an address that is not in the server's trusted networks.
fn untrusted(to: SocketAddr, last: u8) -> anyhow::Result<Dialogue> {
    let mut smtp = Dialogue::connect_from(Ipv4Addr::new(127, 0, 1, last), to, PATIENCE)?;
    ensure!(smtp.reply()?.starts_with("220"), "refused");
    smtp.expect("EHLO stranger.example", "250")?;
    Ok(smtp)
}

fn selected(target: Target, account: &str) -> anyhow::Result<Dialogue> {
    let mut imap = Dialogue::imap_within(target.imap, account, PATIENCE)?;
    imap.imap_ok("SELECT INBOX")?;
    Ok(imap)
}

/// Sends a command and discards the response.
fn discard(imap: &mut Dialogue, command: &str) -> anyhow::Result<()> {
    imap.send(format!("d {command}\r\n").as_bytes())?;
    while !imap.line()?.starts_with("d ") {}
    Ok(())
}

fn long_text() -> String {
    (0..1000).map(|number| format!("Line {number} of a message of fifty kilobytes in all.\r\n")).collect()
}

/// Delivers messages with this body; lines with `--b` separate its parts.
fn messages(server: &Server, account: &str, count: usize, body: &str) -> anyhow::Result<()> {
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO")?;
    for number in 0..count {
        let head = format!("Subject: {number}\r\nMessage-ID: <{account}.{number}@remote.example>\r\n");
        let message = format!("{head}Content-Type: multipart/mixed; boundary=b\r\n\r\n{body}");
        let reply = smtp.deliver("s@remote.example", &[account], &message)?;
        ensure!(reply.starts_with("250"), "{reply}");
    }
    Ok(())
}

/// Fills an INBOX with `wanted` messages by copying.
fn many(server: &Server, account: &str, wanted: usize) -> anyhow::Result<()> {
    messages(server, account, 1, "Text\r\n")?;
    let mut imap = selected(Target::of(server), account)?;
    let mut count = 1;
    while count < wanted {
        let more = count.min(wanted - count);
        imap.imap_ok(&format!("COPY 1:{more} INBOX"))?;
        count += more;
    }
    Ok(())
}
