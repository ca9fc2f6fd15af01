//! Reports changes in the selected mailbox to the client (RFC 9051 5.2, RFC 7162 3.2.10).

use securanet_gateway::model::{ModSeq, account::Changes};

use super::ChangesSince;
use crate::{
    error::ImapError,
    response::{Code, CommandError, Status},
    session::{Session, state::Selected},
};

/// EXPUNGE responses that are written before the client must have read some of them.
const EXPUNGED_PER_RESPONSE: usize = 2000;

/// Mod-sequences that the client knows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownModSeq {
    /// The value that a client calculates from the responses so far (RFC 7162 section 6).
    highest: u64,
    /// HIGHESTMODSEQ was sent since CONDSTORE was enabled.
    is_announced: bool,
}

impl KnownModSeq {
    /// After SELECT, which always sends HIGHESTMODSEQ.
    pub(crate) fn selected(session: &mut Session, highest: ModSeq) -> Self {
        session.out.fetched_modseq = 0;
        Self { highest: highest.get(), is_announced: session.out.enabled.condstore }
    }
}

impl Selected {
    /// Reports HIGHESTMODSEQ if the client would calculate another value, which it uses when it returns. It would miss
    /// expunged messages if a FETCH response had a higher MODSEQ than an expunge that is not reported yet. To clients
    /// without QRESYNC, higher values are not reported.
    pub(crate) fn report_modseq(&mut self, session: &mut Session) {
        let complete = self.view.complete_modseq();
        let fetched = std::mem::take(&mut session.out.fetched_modseq);
        let enabled = session.out.enabled;
        let calculated = self.known_modseq.highest.max(fetched);
        let is_first = enabled.condstore && !self.known_modseq.is_announced;
        if is_first || fetched > complete.get() || enabled.qresync && calculated < complete.get() {
            session.out.ok(&Code::highest_mod_seq(complete), "Highest");
            self.known_modseq = KnownModSeq { highest: complete.get(), is_announced: true };
        } else {
            self.known_modseq.highest = calculated;
        }
    }

    /// Reports changes since the last call, if there are any. `expunges`: sequence numbers may change now.
    ///
    /// If the store fails, the query is repeated at the next call: the completed command is not affected.
    pub(crate) async fn synchronise(&mut self, session: &mut Session, expunges: bool) -> Result<(), ImapError> {
        let before = (self.view.modseq(), self.view.exists());
        let heard = self.authenticated.changes.has_changed().unwrap_or(true);
        if self.view.take_stale() || heard {
            self.authenticated.changes.borrow_and_update();
            match self.apply_changes(session).await {
                Ok(()) => {}
                Err(CommandError::Fatal(error)) => return Err(error),
                Err(CommandError::Refused(tagged)) if tagged.code == Some(Code::NON_EXISTENT) => {
                    return Err(ImapError::MailboxDeleted);
                }
                Err(CommandError::Refused(tagged)) => {
                    debug_assert_eq!(tagged.status, Status::No);
                    self.view.mark_stale();
                }
            }
        }
        if expunges {
            self.report_expunged(session).await?;
        }
        if before != (self.view.modseq(), self.view.exists()) {
            self.view.share_uids(&session.service.lists, &self.authenticated.account);
        }
        Ok(())
    }

    async fn report_expunged(&mut self, session: &mut Session) -> Result<(), ImapError> {
        let expunged = self.view.take_expunged();
        // Highest numbers first, so that numbers that follow stay valid.
        for expunged in expunged.rchunks(EXPUNGED_PER_RESPONSE) {
            session.out.expunged(expunged);
            session.write_if_large().await?;
        }
        // A client keeps the last RECENT count (RFC 3501 7.3.2), and need not know which messages it counts.
        if expunged.iter().any(|&(_, uid)| self.view.is_recent(uid)) {
            session.out.recent(self.view.recent());
        }
        Ok(())
    }

    async fn apply_changes(&mut self, session: &mut Session) -> Result<(), CommandError> {
        let mut changes = ChangesSince::new(self.view.mailbox, self.view.modseq());
        let mut is_first = true;
        while let Some(piece) = changes.next(&self.authenticated.account).await? {
            if std::mem::take(&mut is_first) && changes.is_over() {
                let account = self.authenticated.account.login.place.account;
                session.service.lists.apply(account, self.view.modseq(), &piece);
            }
            self.apply_piece(session, piece).await?;
        }
        Ok(())
    }

    async fn apply_piece(&mut self, session: &mut Session, changes: Changes) -> Result<(), CommandError> {
        let account = &self.authenticated.account;
        let validity = changes.mailbox.uid_validity;
        if validity != self.view.uid_validity {
            // Caused only by a restored backup: the client must discard its data and select the mailbox again.
            return Err(ImapError::MailboxDeleted.into());
        }
        let update = self.view.apply_changes(changes);
        if update.keywords {
            session.out.mailbox_flags(self.view.keywords(), self.view.read_only);
        }
        if let Some(exists) = update.exists {
            self.view.claim_recent(&session.service.recents, account);
            session.out.exists(exists);
            session.out.recent(self.view.recent());
        }
        for (sequence, state) in update.changed {
            let recent = self.view.is_recent(state.uid);
            session.out.flags_changed(sequence, &state, recent, false);
            session.write_if_large().await?;
        }
        Ok(())
    }
}
