//! Copies folder after folder from an IMAP server, and continues after lost connections and refusals.

use std::collections::{HashMap, HashSet};

use anyhow::{anyhow, bail};
use indicatif::ProgressBar;

use super::{
    connection::Failure,
    folders::{Content, Planned, plan},
    journal::{Copied, Journal},
    login::{Login, LoginError},
    patience::{Patience, is_temporary},
    session::{Fetched, Row, Selected, Session},
};
use crate::transfer::{
    flags, progress,
    target::{Incoming, Target},
};

/// Messages that are requested at once.
const BATCH_MESSAGES_MAX: usize = 100;
/// Their size together, unless it is a single message.
const BATCH_BYTES_MAX: u64 = 8 << 20;
/// How often all folders are searched for messages that have arrived meanwhile.
const PASSES_MAX: usize = 4;

/// Why a folder is not copied to its end.
enum Stop {
    /// The connection or the server's patience; another attempt continues.
    Server(Failure),
    /// Nothing more can be stored here, or the user must act.
    Ended(anyhow::Error),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Server(failure)
    }
}

impl From<anyhow::Error> for Stop {
    fn from(error: anyhow::Error) -> Self {
        Self::Ended(error)
    }
}

impl From<std::io::Error> for Stop {
    fn from(error: std::io::Error) -> Self {
        Self::Ended(error.into())
    }
}

/// A running import.
pub(super) struct Copier<'t> {
    login: Login,
    session: Option<Session>,
    journal: Journal,
    target: &'t mut Target,
    patience: Patience,
    bar: ProgressBar,
    /// The highest UID that has been looked at, by folder.
    seen: HashMap<Vec<u8>, (Selected, u32)>,
    /// Gmail's ids of copied messages.
    gmail_ids: HashSet<u64>,
    /// Messages of the current folder that this run has counted.
    counted: HashSet<u32>,
    /// Messages that cannot be copied.
    missing: HashSet<(Vec<u8>, u32)>,
    batch_messages: usize,
}

impl<'t> Copier<'t> {
    pub(super) fn new(
        login: Login,
        session: Session,
        journal: Journal,
        target: &'t mut Target,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            login,
            session: Some(session),
            journal,
            target,
            patience: Patience::default(),
            bar: progress(0, "copying")?,
            seen: HashMap::new(),
            gmail_ids: HashSet::new(),
            counted: HashSet::new(),
            missing: HashSet::new(),
            batch_messages: BATCH_MESSAGES_MAX,
        })
    }

    /// Copies everything.
    pub(super) async fn run(mut self) -> anyhow::Result<()> {
        let folders = self.plan().await?;
        let failed = self.target.create(folders.iter().map(|folder| folder.mailbox.clone())).await?;
        let subscribed = folders.iter().filter(|folder| folder.subscribed && !failed.contains(&folder.mailbox));
        self.target.subscribe(subscribed.map(|folder| folder.mailbox.clone())).await?;
        for pass in 0..PASSES_MAX {
            let before = self.target.summary.imported;
            for folder in folders.iter().filter(|folder| !failed.contains(&folder.mailbox)) {
                self.folder(folder).await?;
            }
            if pass > 0 && self.target.summary.imported == before {
                break;
            }
        }
        self.bar.finish_and_clear();
        if let Some(session) = self.session {
            session.close().await;
        }
        Ok(())
    }

    /// Lists the server's folders and counts their messages.
    async fn plan(&mut self) -> anyhow::Result<Vec<Planned>> {
        loop {
            match self.try_plan().await {
                Ok(planned) => return Ok(planned),
                Err(Stop::Ended(error)) => return Err(error),
                Err(Stop::Server(Failure::Refused(refusal))) if !is_temporary(&refusal) => {
                    bail!("{}: the folders cannot be listed: {}", self.login.host, refusal.text)
                }
                Err(Stop::Server(failure)) => self.wait(&failure).await?,
            }
        }
    }

    async fn try_plan(&mut self) -> Result<Vec<Planned>, Stop> {
        let session = self.session().await?;
        let hierarchy = session.hierarchy().await?;
        let mut notes = Vec::new();
        let own = |special: securanet_gateway::model::SpecialUse| {
            self.target.special_use(special.attribute()).unwrap_or(special.default_name()).to_owned()
        };
        let mut planned = plan(&hierarchy, own, &mut notes);
        for folder in &mut planned {
            folder.mailbox = self.target.place(std::mem::take(&mut folder.mailbox));
        }
        let mut total = 0;
        for folder in &planned {
            total += self.session().await?.count(&folder.raw).await?;
        }
        self.bar.set_length(total);
        self.target.summary.notes.extend(notes);
        Ok(planned)
    }

    /// The session; logs in again if it was lost.
    async fn session(&mut self) -> Result<&mut Session, Stop> {
        if self.session.is_none() {
            let session = Session::open(&self.login).await.map_err(|error| match error {
                LoginError::Temporary(why) => Stop::Server(Failure::Lost(why)),
                LoginError::Permanent(error) => Stop::Ended(error),
            })?;
            self.session = Some(session);
        }
        self.session.as_mut().ok_or_else(|| Stop::Ended(anyhow!("no session")))
    }

    /// Pauses after a failure.
    async fn wait(&mut self, failure: &Failure) -> anyhow::Result<()> {
        // Some servers refuse everything after a while until the client connects again.
        if matches!(failure, Failure::Lost(_)) || self.patience.has_failed() {
            self.session = None;
        }
        let Some(pause) = self.patience.pause(&failure.to_string()) else {
            bail!("{}: {failure}: repeat the command later; it continues where it has ended", self.login.host)
        };
        self.bar.set_message(format!("waiting ({failure})"));
        tokio::time::sleep(pause).await;
        self.bar.set_message("copying");
        Ok(())
    }

    /// Copies what is missing of a folder.
    async fn folder(&mut self, folder: &Planned) -> anyhow::Result<()> {
        self.counted.clear();
        loop {
            match self.try_folder(folder).await {
                Ok(()) => return Ok(()),
                Err(Stop::Ended(error)) => return Err(error),
                Err(Stop::Server(Failure::Refused(refusal))) if !is_temporary(&refusal) => {
                    let problem = format!("folder {}: {}", folder.name, refusal.text);
                    self.target.summary.refused.push(problem);
                    return Ok(());
                }
                Err(Stop::Server(failure)) => {
                    self.batch_messages = (self.batch_messages / 2).max(1);
                    self.wait(&failure).await?;
                }
            }
        }
    }

    async fn try_folder(&mut self, folder: &Planned) -> Result<(), Stop> {
        let selected = self.session().await?.examine(&folder.raw).await?;
        let last_uid = match self.seen.get(&folder.raw) {
            // A later pass: nothing has changed, or only what is new counts.
            Some((seen, _)) if *seen == selected => return Ok(()),
            Some((seen, last_uid)) if seen.uid_validity == selected.uid_validity => *last_uid,
            _ => 0,
        };
        let here = self.target.uid_validity(&folder.mailbox).unwrap_or_default();
        self.journal.begin(&folder.raw, selected.uid_validity, here)?;
        // Some servers refuse to fetch from an empty folder.
        let rows = if selected.messages == 0 { Vec::new() } else { self.session().await?.rows(last_uid).await? };
        let highest_uid = rows.last().map_or(last_uid, |row| row.uid);
        let mut wanted = Vec::new();
        for row in rows {
            if self.is_wanted(folder, &row).await? {
                wanted.push(row);
            } else if self.counted.insert(row.uid) {
                self.bar.inc(1);
            }
        }
        if !wanted.is_empty() {
            self.target.prepare(&folder.mailbox, self.journal.copied_to(here)).await?;
            self.messages(folder, wanted).await?;
        }
        self.seen.insert(folder.raw.clone(), (selected, highest_uid));
        Ok(())
    }

    /// Whether a message must be fetched. Of those that were copied before, changed flags are copied.
    async fn is_wanted(&mut self, folder: &Planned, row: &Row) -> Result<bool, Stop> {
        match (folder.content, row.gmail_id) {
            (Content::Rest, Some(id)) if self.gmail_ids.contains(&id) => return Ok(false),
            (Content::All, Some(id)) => drop(self.gmail_ids.insert(id)),
            _ => {}
        }
        let Some(copied) = self.journal.get(row.uid).cloned() else {
            return Ok(!self.missing.contains(&(folder.raw.clone(), row.uid)));
        };
        let flags = flags::accepted(row.flags.iter().map(String::as_str));
        if copied.flags != flags.join(" ") && self.target.set_flags(&folder.mailbox, copied.uid, &flags).await? {
            self.journal.record(row.uid, Copied { flags: flags.join(" "), ..copied })?;
        }
        self.target.summary.known += u64::from(!self.counted.contains(&row.uid));
        Ok(false)
    }

    /// Fetches messages in batches and stores them.
    async fn messages(&mut self, folder: &Planned, mut wanted: Vec<Row>) -> Result<(), Stop> {
        while !wanted.is_empty() {
            let mut size_bytes = 0;
            let fits = |row: &&Row| {
                size_bytes += row.size_bytes;
                size_bytes <= BATCH_BYTES_MAX
            };
            let count = wanted.iter().take(self.batch_messages).take_while(fits).count().max(1);
            let rest = wanted.split_off(count);
            let mut batch: HashSet<u32> = wanted.iter().map(|row| row.uid).collect();
            let is_single = batch.len() == 1;
            let fetched = self.batch(folder, &wanted, &mut batch).await;
            if let Err(Stop::Server(Failure::Refused(refusal))) = &fetched
                && !is_temporary(refusal)
            {
                // Of several messages, one cannot be fetched or was expunged: the others are requested alone.
                if is_single {
                    self.give_up(folder, &batch, &refusal.text);
                    batch.clear();
                }
                self.batch_messages = 1;
            } else {
                fetched?;
                if is_single {
                    self.give_up(folder, &batch, "");
                    batch.clear();
                }
                self.batch_messages =
                    if batch.is_empty() { (self.batch_messages * 2).min(BATCH_MESSAGES_MAX) } else { 1 };
            }
            wanted.retain(|row| batch.contains(&row.uid));
            wanted.extend(rest);
        }
        Ok(())
    }

    /// Remembers a message that the server does not return. Without a reason it was expunged meanwhile.
    fn give_up(&mut self, folder: &Planned, uids: &HashSet<u32>, reason: &str) {
        for uid in uids {
            self.missing.insert((folder.raw.clone(), *uid));
            self.bar.inc(1);
            if !reason.is_empty() && !reason.to_lowercase().contains("no longer exist") {
                self.target.summary.refused.push(format!("folder {}, UID {uid}: {reason}", folder.name));
            }
        }
    }

    /// Fetches these messages, and removes those that were returned from `left`.
    async fn batch(&mut self, folder: &Planned, rows: &[Row], left: &mut HashSet<u32>) -> Result<(), Stop> {
        self.session().await?.fetch(&set(rows)).await?;
        while let Some(Fetched { uid, flags, received_unix_millis, content }) = self.session().await?.fetched().await? {
            if !left.remove(&uid) {
                continue;
            }
            let flags = flags::accepted(flags.iter().map(String::as_str));
            let joined = flags.join(" ");
            let incoming = Incoming {
                mailbox: folder.mailbox.clone(),
                name: format!("UID {uid}"),
                flags,
                received_unix_millis,
                content,
                is_export: false,
            };
            match self.target.put(&incoming).await? {
                Some(here) => self.journal.record(uid, Copied { uid: here, flags: joined })?,
                None => drop(self.missing.insert((folder.raw.clone(), uid))),
            }
            self.patience.reset();
            self.counted.insert(uid);
            self.bar.inc(1);
        }
        Ok(())
    }
}

/// UIDs as a set (`1:3,7`). The rows are ascending.
fn set(rows: &[Row]) -> String {
    let mut ranges: Vec<(u32, u32)> = Vec::new();
    for row in rows {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == row.uid => *last = row.uid,
            _ => ranges.push((row.uid, row.uid)),
        }
    }
    let range = |(first, last): &(u32, u32)| if first == last { first.to_string() } else { format!("{first}:{last}") };
    ranges.iter().map(range).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_uids_are_a_range() {
        let rows: Vec<Row> = [1, 2, 3, 7, 9, 10].map(|uid| Row { uid, ..Row::default() }).into();
        assert_eq!(set(&rows), "1:3,7,9:10");
    }
}
