//! Records the messages that a test sent and the acknowledged ones, and compares them with the mailboxes.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Mutex,
};

use crate::{dialogue::Dialogue, server::Server};

/// Message-IDs of sent messages.
#[derive(Default)]
pub struct SentMessages {
    acknowledged: Mutex<BTreeSet<String>>,
    attempted: Mutex<BTreeSet<String>>,
    seen: Mutex<BTreeMap<(String, u32), String>>,
}

impl SentMessages {
    /// Records that a message is about to be sent. Each needs its own Message-ID.
    ///
    /// # Panics
    /// When the Message-ID was used before.
    pub fn attempt(&self, id: &str) {
        assert!(self.attempted.lock().unwrap().insert(id.to_owned()), "{id} is used twice");
    }

    /// Records that the server accepted the message.
    pub fn acknowledge(&self, id: &str) {
        self.acknowledged.lock().unwrap().insert(id.to_owned());
    }

    /// The number of acknowledged messages.
    pub fn count(&self) -> usize {
        self.acknowledged.lock().unwrap().len()
    }

    /// Compares with the INBOXes of these accounts: each acknowledged message exists exactly once, others at most once,
    /// no UID ever identifies two messages, and the scrub finds no errors.
    ///
    /// # Panics
    /// When a promise is broken.
    pub fn check(&self, server: &Server, accounts: &[&str]) {
        self.check_at(server, server, accounts);
    }

    /// Like [`Self::check`], with a gateway that shows the mailboxes and a store that runs the scrub.
    ///
    /// # Panics
    /// When a promise is broken.
    pub fn check_at(&self, server: &Server, store: &Server, accounts: &[&str]) {
        self.check_inboxes(server.address("imap"), accounts);
        let scrub = store.cli(&["scrub"], "").expect("scrub");
        assert!(scrub.contains(" 0 findings"), "{scrub}");
    }

    /// Like [`Self::check`], without the scrub.
    ///
    /// # Panics
    /// When a promise is broken.
    pub fn check_inboxes(&self, imap: SocketAddr, accounts: &[&str]) {
        let mut found = BTreeMap::<String, u32>::new();
        for local in accounts {
            let mut last = 0;
            for (uid, id) in inbox(imap, local) {
                assert!(uid > last, "P3: UIDs of {local} do not ascend: {uid} after {last}");
                last = uid;
                let mut seen = self.seen.lock().unwrap();
                let before = seen.entry(((*local).to_owned(), uid)).or_insert_with(|| id.clone());
                assert_eq!(*before, id, "P3: UID {uid} of {local} identifies another message than before");
                *found.entry(id).or_default() += 1;
            }
        }
        let attempted = self.attempted.lock().unwrap();
        for (id, count) in &found {
            assert_eq!(*count, 1, "P2: {id} is there {count} times");
            assert!(attempted.contains(id), "{id} was never sent");
        }
        let lost: Vec<_> =
            self.acknowledged.lock().unwrap().iter().filter(|id| !found.contains_key(*id)).cloned().collect();
        assert!(lost.is_empty(), "P1: acknowledged and lost: {lost:?}");
    }
}

/// UIDs and Message-IDs of an INBOX.
fn inbox(imap: SocketAddr, local: &str) -> Vec<(u32, String)> {
    let mut imap = Dialogue::imap(imap, local).expect("login");
    imap.imap_ok("EXAMINE INBOX").expect("examine");
    let rows = imap.imap_ok("UID FETCH 1:* (BODY.PEEK[HEADER.FIELDS (MESSAGE-ID)])").expect("fetch");
    let parse = |row: &String| {
        let uid = row.split("UID ").nth(1)?.split([' ', ')']).next()?.parse().ok()?;
        let id = row.split('<').nth(1)?.split('>').next()?;
        Some((uid, id.to_owned()))
    };
    let fetched = rows.iter().filter(|row| row.contains(" FETCH "));
    fetched.map(|row| parse(row).unwrap_or_else(|| panic!("no UID or Message-ID in {row:?}"))).collect()
}
