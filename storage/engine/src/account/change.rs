//! The state of an account while a command changes it: its row, the mod-sequence of the change, and its log entries.
//!
//! Everything that a command changes gets the same mod-sequence, the next of the account's counter. A command that
//! changes nothing takes none: [`Change::close`] then writes nothing.

use std::collections::BTreeSet;

use securanet_model::{
    EmailId, MailboxId, ModSeq, UidValidity, UnixMillis,
    account::{AccountRef, AccountRefusal, Changed},
    request::Topic,
};

use super::{
    change_log,
    records::{AccountRow, Used},
    tables::AccountKeys,
    usage,
};
use crate::{
    EngineError,
    tx::{ReadView, Tx},
};

/// The reason why a command stopped.
#[derive(Debug)]
pub(crate) enum Stop {
    /// The command is refused; its changes are rolled back.
    Refused(AccountRefusal),
    /// The replica must stop.
    Engine(EngineError),
}

impl From<AccountRefusal> for Stop {
    fn from(refusal: AccountRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<EngineError> for Stop {
    fn from(error: EngineError) -> Self {
        Self::Engine(error)
    }
}

/// The result of a step of a command.
pub(super) type Step<T> = Result<T, Stop>;

/// The state of an account while a command changes it.
pub(super) struct Change<'c, 'b> {
    pub(super) tx: &'c mut Tx<'b>,
    pub(super) stamp: UnixMillis,
    pub(super) keys: AccountKeys,
    pub(super) row: AccountRow,
    /// The mod-sequence of everything that this command changes.
    pub(super) modseq: ModSeq,
    used_before: Used,
    log: BTreeSet<Changed>,
    changed: bool,
}

/// Reads the account's row and checks the epoch.
pub(super) fn row_of(view: &ReadView<'_>, account: AccountRef) -> Step<AccountRow> {
    let keys = AccountKeys::new(view.space(), account.id);
    let row: AccountRow = view.get_record(&keys.state())?.ok_or(AccountRefusal::NoAccount)?;
    if row.epoch != account.epoch {
        return Err(AccountRefusal::WrongEpoch(row.epoch).into());
    }
    Ok(row)
}

impl<'c, 'b> Change<'c, 'b> {
    /// Opens an account of this group, after a check of its epoch.
    pub(super) fn open(tx: &'c mut Tx<'b>, stamp: UnixMillis, account: AccountRef) -> Step<Self> {
        let row = row_of(&tx.view(), account)?;
        Ok(Self::begin(tx, stamp, AccountKeys::new(tx.view().space(), account.id), row))
    }

    /// Begins with a row that the caller has read or created.
    pub(super) fn begin(tx: &'c mut Tx<'b>, stamp: UnixMillis, keys: AccountKeys, row: AccountRow) -> Self {
        let modseq = row.modseq.next();
        let used_before = row.used;
        Self { tx, stamp, keys, row, modseq, used_before, log: BTreeSet::new(), changed: false }
    }

    /// Marks a change that the change log has no entry for.
    pub(super) fn mark(&mut self) {
        self.changed = true;
    }

    /// Logs a change. Each email is logged once per command, whatever the number of its changed instances.
    pub(super) fn log(&mut self, changed: Changed) {
        self.changed = true;
        self.log.insert(changed);
    }

    /// The next mailbox id.
    pub(super) fn next_mailbox(&mut self) -> Step<MailboxId> {
        self.row.last_mailbox = following(self.row.last_mailbox)?;
        Ok(MailboxId::new(self.row.last_mailbox))
    }

    /// The next email id.
    pub(super) fn next_email(&mut self) -> EmailId {
        self.row.last_email += 1;
        EmailId::new(self.row.last_email)
    }

    /// Seconds fit into 32 bits until 2106. From 2097 on, UIDVALIDITY only counts up.
    const CLOCK_SECONDS_MAX: u32 = 0xf000_0000;

    /// Skips one UIDVALIDITY for each of these seconds. An account that has created many mailboxes is ahead of the clock, and
    /// would otherwise get the same values each time that it is restored.
    pub(super) fn skip_uid_validities(&mut self, seconds: u32) {
        let last = self.row.last_uid_validity;
        self.row.last_uid_validity = last.saturating_add(seconds).min(Self::CLOCK_SECONDS_MAX).max(last);
    }

    /// A UIDVALIDITY higher than all previous ones of the account. It follows the clock where possible, so that the
    /// values of a restored or recreated account are higher than its earlier ones (promise P3).
    pub(super) fn next_uid_validity(&mut self) -> Step<UidValidity> {
        let clock = u32::try_from(self.stamp.seconds()).unwrap_or(u32::MAX).min(Self::CLOCK_SECONDS_MAX);
        self.row.last_uid_validity = following(self.row.last_uid_validity)?.max(clock);
        Ok(UidValidity::new(self.row.last_uid_validity))
    }

    /// Writes the account's row, the change log and the domain's usage, if anything changed.
    pub(super) fn close(mut self) -> Result<(), EngineError> {
        if !self.changed {
            return Ok(());
        }
        self.row.modseq = self.modseq;
        change_log::append(self.tx, self.keys, &mut self.row, self.modseq, &self.log)?;
        usage::shift(self.tx, self.row.domain, self.used_before, self.row.used)?;
        self.tx.put_record(self.keys.state(), &self.row);
        self.tx.touch(Topic::Account(self.keys.account()));
        Ok(())
    }
}

/// The next number; a refusal when 32 bits are exhausted.
fn following(last: u32) -> Result<u32, AccountRefusal> {
    last.checked_add(1).ok_or(AccountRefusal::TooMany(u64::from(u32::MAX)))
}
