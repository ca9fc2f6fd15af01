//! A client that keeps one IMAP session open at one gateway during all faults and only waits for notifications (IDLE,
//! RFC 2177). Afterwards the gateway must have notified it of new mail or ended the session. A new session shows the
//! current mailbox in any case; only an open one shows whether notifications work.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::Context;

use super::{
    load::Workload,
    mailbox::{Account, INBOX},
    node::Node,
    resync::{Cache, SessionError, SessionResult},
};
use crate::dialogue::{Dialogue, Refusal, demand};

/// Timeout of a response; longer than any fault lasts, so that the client is never the first to disconnect.
const PATIENCE: Duration = Duration::from_secs(120);
/// The tag of its IDLE command.
const TAG: &str = "idle";
/// Time between two checks whether the load has ended.
const LISTEN: Duration = Duration::from_millis(200);
const PAUSE: Duration = Duration::from_millis(200);

/// A client in IDLE at a gateway.
pub struct IdleClient<'w> {
    workload: &'w Workload<'w>,
    gateway: &'w Node,
    account: &'w Account,
    cache: Cache,
    session: Option<Session>,
}

/// An open session.
struct Session {
    imap: Dialogue,
    /// IDLE is in progress.
    idles: bool,
}

impl<'w> IdleClient<'w> {
    /// A client without a session yet.
    #[must_use]
    pub fn new(workload: &'w Workload<'w>, gateway: &'w Node, account: &'w Account) -> Self {
        Self { workload, gateway, account, cache: Cache::new(INBOX), session: None }
    }

    /// Waits for notifications until the load ends; the session stays open.
    #[must_use]
    pub fn listen(mut self) -> Self {
        while !self.workload.is_over() {
            if let Err(SessionError::BrokenPromise(why)) = self.turn() {
                self.workload.report(format!("to a client in IDLE at {}: {why}", self.gateway.name));
                self.session = None;
                break;
            }
        }
        self
    }

    /// Waits for notifications, in a new session if there is none.
    fn turn(&mut self) -> SessionResult<()> {
        let mut session = match self.session.take() {
            Some(session) => session,
            None => self.begin().inspect_err(|_| sleep(PAUSE))?,
        };
        match session.turn(&mut self.cache) {
            Ok(has_unfetched) => {
                if has_unfetched {
                    self.workload.heard.note(&self.gateway.name, &self.account.local);
                }
            }
            // A temporary refusal; the session continues.
            Err(SessionError::Unavailable(error)) if error.is::<Refusal>() => sleep(PAUSE),
            Err(trouble) => return Err(trouble),
        }
        self.session = Some(session);
        Ok(())
    }

    fn begin(&mut self) -> SessionResult<Session> {
        let to = self.gateway.address("imap").context("it does not listen")?;
        let mut imap = Dialogue::imap_within(to, &self.account.local, PATIENCE)?;
        imap.imap_ok("ENABLE QRESYNC")?;
        self.cache.open(&mut imap, "EXAMINE")?;
        self.workload.heard.note(&self.gateway.name, &self.account.local);
        Ok(Session { imap, idles: false })
    }

    /// The local part of the account.
    #[must_use]
    pub fn account(&self) -> &str {
        &self.account.local
    }

    /// After the load: waits until the session was notified of all messages that a new client sees. Returns whether the
    /// session was still open.
    ///
    /// # Errors
    /// When a notification is missing.
    pub fn catch_up(mut self, fresh: &Cache, patience: Duration) -> SessionResult<bool> {
        let what = format!("an open session at {} was not notified", self.gateway.name);
        let start = Instant::now();
        loop {
            let Some(session) = &mut self.session else { return Ok(false) };
            let output = self.cache.must_equal(fresh, &what);
            if output.is_ok() || start.elapsed() > patience {
                return output.map(|()| true);
            }
            match session.turn(&mut self.cache) {
                Ok(_) => {}
                Err(SessionError::Unavailable(error)) if error.is::<Refusal>() => sleep(PAUSE),
                Err(SessionError::Unavailable(_)) => self.session = None,
                Err(broken) => return Err(broken),
            }
        }
    }
}

impl Session {
    /// Takes the next step; returns whether it fetched new mail. No other command is sent before a notification: it
    /// could make the server send one that it had forgotten.
    fn turn(&mut self, cache: &mut Cache) -> SessionResult<bool> {
        match (self.idles, cache.has_unfetched) {
            (false, false) => self.begin_idle(cache)?,
            (true, false) => self.apply(cache)?,
            (true, true) => self.end_idle(cache)?,
            (false, true) => {
                cache.follow(&mut self.imap)?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn begin_idle(&mut self, cache: &mut Cache) -> SessionResult<()> {
        self.imap.send(format!("{TAG} IDLE\r\n").as_bytes())?;
        loop {
            let line = self.imap.imap_line()?;
            if line.starts_with('+') {
                self.idles = true;
                return Ok(());
            }
            if let Some(tagged) = line.strip_prefix(TAG) {
                demand("IDLE", tagged.trim_start(), "+")?;
            }
            cache.apply(&[line])?;
        }
    }

    /// Waits for notifications for a moment.
    fn apply(&mut self, cache: &mut Cache) -> SessionResult<()> {
        if !self.imap.receives_within(LISTEN)? {
            return Ok(());
        }
        let line = self.imap.imap_line()?;
        self.idles = !line.starts_with(TAG);
        cache.apply(&[line])
    }

    fn end_idle(&mut self, cache: &mut Cache) -> SessionResult<()> {
        self.imap.send(b"DONE\r\n")?;
        let (untagged, tagged) = self.imap.imap_until(TAG)?;
        self.idles = false;
        cache.apply(&untagged)?;
        Ok(demand("DONE", &tagged, "OK")?)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead, BufReader, Write},
        net::TcpListener,
        thread::{JoinHandle, spawn},
    };

    use super::*;

    /// A server that expects these lines in order and sends the response beside each.
    fn server(script: &'static [(&str, &str)]) -> (Session, JoinHandle<()>) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let imap = Dialogue::connect(listener.local_addr().unwrap()).unwrap();
        let (mut stream, _) = listener.accept().unwrap();
        let server = spawn(move || {
            let mut lines = BufReader::new(stream.try_clone().unwrap()).lines();
            for (expect, answer) in script {
                assert_eq!(lines.next().unwrap().unwrap(), *expect);
                stream.write_all(answer.replace('\n', "\r\n").as_bytes()).unwrap();
            }
            lines.next();
        });
        (Session { imap, idles: false }, server)
    }

    #[test]
    fn idle_client_fetches_only_after_a_notification() {
        let (mut session, server) = server(&[
            ("idle IDLE", "+ idling\n* 1 EXISTS\n"),
            ("DONE", "* 2 EXISTS\nidle OK\n"),
            (
                "t1 UID FETCH 1:* (UID FLAGS MODSEQ)",
                "* 1 FETCH (UID 4 FLAGS () MODSEQ (7))\nt1 NO [UNAVAILABLE] not now\n",
            ),
            ("t2 UID FETCH 1:* (UID FLAGS MODSEQ)", "* 1 FETCH (UID 4 FLAGS () MODSEQ (7))\nt2 OK\n"),
            ("t3 UID FETCH 4:4 (ENVELOPE)", "* 1 FETCH (UID 4 ENVELOPE (\"<m@x>\"))\n* 2 EXISTS\nt3 OK\n"),
            ("t4 UID FETCH 5:* (UID FLAGS MODSEQ)", "* 2 FETCH (UID 5 FLAGS () MODSEQ (8))\nt4 OK\n"),
            ("t5 UID FETCH 5:5 (ENVELOPE)", "* 2 FETCH (UID 5 ENVELOPE (\"<n@x>\"))\nt5 OK\n"),
            ("idle IDLE", "* 1 FETCH (UID 4 FLAGS (\\Seen) MODSEQ (9))\n+ idling\n"),
        ]);
        let mut cache = Cache::new(INBOX);
        let mut turn = || session.turn(&mut cache);
        for _ in ["IDLE", "notification", "DONE"] {
            assert!(!turn().unwrap());
        }
        assert!(matches!(turn(), Err(SessionError::Unavailable(error)) if error.is::<Refusal>()));
        assert!(turn().unwrap(), "new mail was fetched");
        assert!(turn().unwrap(), "and mail that arrived meanwhile");
        for _ in ["IDLE", "no notification"] {
            assert!(!turn().unwrap());
        }
        let flags = &cache.view().unwrap()["m@x"].flags;
        assert!(flags.contains("\\Seen"), "{flags:?}");
        drop(session);
        server.join().unwrap();
    }

    #[test]
    fn changes_that_are_reported_with_a_refusal_are_applied() {
        let (mut session, server) = server(&[
            (
                "t1 UID FETCH 1:* (UID FLAGS MODSEQ)",
                "* 1 FETCH (UID 4 FLAGS () MODSEQ (7))\n* 2 FETCH (UID 5 FLAGS () MODSEQ (8))\nt1 OK\n",
            ),
            ("t2 UID FETCH 4:5 (ENVELOPE)", "* VANISHED 4\nt2 NO [UNAVAILABLE] not now\n"),
            ("t3 UID FETCH 6:* (UID FLAGS MODSEQ)", "* VANISHED 5\nt3 NO [UNAVAILABLE] not now\n"),
        ]);
        let mut cache = Cache::new(INBOX);
        cache.has_unfetched = true;
        for _ in ["ENVELOPE", "FLAGS"] {
            assert!(matches!(session.turn(&mut cache), Err(SessionError::Unavailable(error)) if error.is::<Refusal>()));
        }
        assert!(cache.is_empty() && cache.has_unfetched, "{cache:?}");
        drop(session);
        server.join().unwrap();
    }
}
