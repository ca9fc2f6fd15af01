//! Takes one move from its committed phase as far as it can go now.

use std::time::Duration;

use securanet_model::{
    Command, GroupId, Reply,
    account::{AccountCommand, AccountRef},
    moves::{
        DirectoryStep, FROZEN_MILLIS_MAX, Location, MoveCommand, MoveRefusal, MoveReply, MoveState, Outgoing, Phase,
        Position, Progress, SourceStep, TargetStep, Ticket, Transfer, Waiting,
    },
    placement::ShardState,
    queries,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    client::{Client, Step, unexpected},
    copy::{Copier, Pace, refused},
    observe, repair,
};

/// Interval of progress reports to the directory.
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// The account is frozen after a last page of at most this size: few changes arrived while it was sent.
const CAUGHT_UP_BYTES: u64 = 64 << 10;
/// It is also frozen after this many last pages, so that a busy account moves too.
const LAST_PAGES_MAX: u32 = 8;
/// Time for the last changes. The rest of the limit is for Release or Thaw.
const FROZEN_COPY: Duration = Duration::from_millis(FROZEN_MILLIS_MAX - 1000);
/// Pause before Thaw is repeated.
const THAW_PAUSE: Duration = Duration::from_millis(100);

/// One move while a task works on it.
pub(super) struct Driver {
    client: Client,
    ticket: Ticket,
    progress: Progress,
    /// The attempt for which the account may be frozen.
    frozen: Option<Transfer>,
}

impl Driver {
    /// Continues a move, or begins it if the source has none yet. Returns whether it got to its end or to retention.
    pub(super) async fn run(client: Client, ticket: Ticket, outgoing: Option<Outgoing>) -> bool {
        let mut driver = Self { client, ticket, progress: Progress::default(), frozen: None };
        let waiting = driver.drive(outgoing).await.err();
        let is_done = waiting.is_none();
        if !is_done {
            driver.end_freeze().await;
        }
        let backs_off = matches!(waiting, Some(Waiting::TooSlow | Waiting::Unexpected(_)));
        driver.report(waiting).await;
        if backs_off {
            // Otherwise the account would be frozen or copied nearly all the time.
            sleep(3 * FROZEN_COPY).await;
        }
        is_done
    }

    async fn drive(&mut self, outgoing: Option<Outgoing>) -> Step<()> {
        let mut next = match outgoing {
            // A new leader may not have applied Freeze yet, and copying waits for the directory and the target.
            Some(outgoing) if outgoing.phase == Phase::Copying => self.outgoing().await?,
            Some(outgoing) => Some(outgoing),
            None => self.begin().await?,
        };
        while let Some(outgoing) = next {
            let transfer = outgoing.transfer;
            self.progress.messages = outgoing.size.messages;
            next = match outgoing.phase {
                Phase::Copying => self.copy(&outgoing).await?,
                // An earlier leader froze it, and its time may be used up.
                Phase::Frozen => self.thaw(transfer).await?,
                Phase::Aborted | Phase::InDoubt => self.discard(transfer, outgoing.phase).await?,
                Phase::Released => self.hand_over(&outgoing).await?,
                Phase::Retained(index) => self.expire(&outgoing, index).await?,
                Phase::Deleting(_) => self.delete(transfer).await?,
            };
        }
        Ok(())
    }

    async fn thaw(&mut self, transfer: Transfer) -> Step<Option<Outgoing>> {
        self.frozen = Some(transfer);
        let outgoing = self.step(transfer, SourceStep::Thaw, "thaw").await?;
        self.frozen = None;
        Ok(outgoing)
    }

    /// After a failure, thaws the account before anything waits for another group. The source ignores the step unless
    /// the account is frozen. The task ends when this store no longer leads.
    async fn end_freeze(&self) {
        let Some(transfer) = self.frozen else { return };
        while matches!(self.client.source(transfer, SourceStep::Thaw).await, Err(Waiting::Unavailable(_))) {
            sleep(THAW_PAUSE).await;
        }
    }

    /// Commits a step in the source, and returns the move after it.
    async fn step(&self, transfer: Transfer, step: SourceStep, name: &'static str) -> Step<Option<Outgoing>> {
        self.commit(MoveCommand::Source(transfer, step), name).await
    }

    async fn commit(&self, command: MoveCommand, name: &'static str) -> Step<Option<Outgoing>> {
        let outgoing = match self.client.own(command).await? {
            MoveReply::Outgoing(outgoing) => Some(*outgoing),
            MoveReply::Done => None,
            other => return Err(refused(self.ticket.source, &other)),
        };
        observe::step(self.ticket, name).await;
        Ok(outgoing)
    }

    /// Whether the directory still asks for the move.
    async fn is_requested(&self) -> Step<bool> {
        let row = self.client.ask(GroupId::DIRECTORY, queries::move_by_id(self.ticket.id)).await?;
        Ok(row.is_some_and(|row| row.ticket == self.ticket && row.state == MoveState::Requested))
    }

    async fn begin(&self) -> Step<Option<Outgoing>> {
        let Ticket { account, source, target, .. } = self.ticket;
        let row = self.client.ask(GroupId::DIRECTORY, queries::move_by_id(self.ticket.id)).await?;
        let Some(row) = row.filter(|row| row.ticket == self.ticket) else { return Ok(None) };
        let residence = self.client.ask(source, queries::residences(vec![account])).await?.pop().unwrap_or_default();
        let has_left = residence.live.is_none();
        match row.state {
            MoveState::Moved(_) => return Ok(None),
            MoveState::Requested if !has_left => {}
            MoveState::Requested | MoveState::Cancelled => {
                // An earlier leader has released it, or the directory has lost Update.
                if has_left && let Some(outgoing) = self.outgoing().await? {
                    return Ok(Some(outgoing));
                }
                tracing::info!(id = self.ticket.id, %account, "account move dropped: cancelled, or account is gone");
                return self.client.directory(DirectoryStep::Finish(self.ticket)).await.map(|_| None);
            }
        }
        self.check_target(0).await?;
        // Asked first: an unreachable target must not occupy one of the shard's two places.
        let there = self.client.ask(target, queries::residences(vec![account])).await?.pop().unwrap_or_default();
        if there.latest > residence.live {
            return Err(Waiting::TargetOccupied);
        }
        self.commit(MoveCommand::Begin(self.ticket), "begin").await
    }

    /// The move as the source has it.
    async fn outgoing(&self) -> Step<Option<Outgoing>> {
        let before = self.ticket.account.get().checked_sub(1).map(securanet_model::AccountId::new);
        for query in [queries::unfinished_moves(before), queries::retained_moves(before)] {
            let first = self.client.ask(self.ticket.source, query).await?.into_iter().next();
            if let Some(outgoing) = first.filter(|outgoing| outgoing.transfer.ticket == self.ticket) {
                return Ok(Some(outgoing));
            }
        }
        Ok(None)
    }

    async fn check_target(&self, bytes: u64) -> Step<()> {
        let target = self.ticket.target;
        if self.client.shard_in_layout(target).await?.is_none_or(|shard| shard.state != ShardState::Open) {
            return Err(Waiting::TargetNotOpen);
        }
        if self.client.target_has_room(target, bytes) { Ok(()) } else { Err(Waiting::TargetFull) }
    }

    /// Copies the account while it is in use, and then releases it.
    async fn copy(&mut self, outgoing: &Outgoing) -> Step<Option<Outgoing>> {
        let transfer = outgoing.transfer;
        if !self.is_requested().await? {
            return self.step(transfer, SourceStep::Abort, "abort").await;
        }
        let client = self.client.clone();
        let mut copier = match Copier::open(&client, transfer).await {
            Ok((Some(copier), _)) => copier,
            // The target has the account or a later attempt; discarding finds out which.
            Ok((None, _)) | Err(Waiting::Aborted) => return self.step(transfer, SourceStep::Abort, "abort").await,
            Err(waiting) => return Err(waiting),
        };
        self.check_target(outgoing.size.bytes.saturating_sub(copier.position.emails.bytes)).await?;
        if !self.catch_up(&mut copier).await? {
            return self.step(transfer, SourceStep::Abort, "abort").await;
        }
        observe::reach("caught-up").await;
        // Before the step: it may be committed although it fails.
        self.frozen = Some(transfer);
        let index = match self.client.freeze(transfer).await? {
            (MoveReply::Outgoing(_), index) => index,
            (other, _) => return Err(refused(self.ticket.source, &other)),
        };
        observe::step(self.ticket, "freeze").await;
        let frozen = async {
            while !copier.next(Pace::Urgent(index)).await?.is_last {}
            Ok::<(), Waiting>(())
        };
        let copied = timeout(FROZEN_COPY, frozen).await;
        if let Err(waiting) = copied.unwrap_or(Err(Waiting::TooSlow)) {
            self.thaw(transfer).await?;
            return Err(waiting);
        }
        self.release(transfer, copier.position).await
    }

    /// Copies until few changes are left. Returns false if the move was cancelled.
    async fn catch_up(&mut self, copier: &mut Copier<'_>) -> Step<bool> {
        let mut reported = Instant::now();
        let mut last_pages = 0;
        loop {
            let copied = copier.next(Pace::Bulk).await?;
            self.progress.copied_bytes = copier.position.bytes;
            self.progress.copied_messages = copier.position.emails.messages;
            last_pages += u32::from(copied.is_last);
            if copied.is_last && (copied.bytes <= CAUGHT_UP_BYTES || last_pages >= LAST_PAGES_MAX) {
                return Ok(true);
            }
            if !self.client.target_has_room(self.ticket.target, copied.bytes) {
                return Err(Waiting::TargetFull);
            }
            if reported.elapsed() >= REPORT_EVERY {
                if !self.is_requested().await? {
                    return Ok(false);
                }
                self.report(None).await;
                reported = Instant::now();
            }
        }
    }

    async fn release(&self, transfer: Transfer, position: Position) -> Step<Option<Outgoing>> {
        let reply = self.client.source(transfer, SourceStep::Release(position)).await?;
        let MoveReply::Outgoing(outgoing) = reply else {
            if reply == MoveReply::Refused(MoveRefusal::Mismatch) {
                tracing::error!(account = %self.ticket.account, "copy of an account differs, move aborted; run a scrub");
                self.step(transfer, SourceStep::Abort, "abort").await?;
            } else {
                self.step(transfer, SourceStep::Thaw, "thaw").await?;
            }
            return Err(refused(self.ticket.source, &reply));
        };
        observe::step(self.ticket, "release").await;
        let index = self.activate(&outgoing, false, None).await?;
        self.announce(transfer, index).await
    }

    /// Completes a move that an earlier task has released, or whose steps a recovery has lost.
    async fn hand_over(&self, outgoing: &Outgoing) -> Step<Option<Outgoing>> {
        let transfer = outgoing.transfer;
        let index = match Copier::open(&self.client, transfer).await {
            Ok((None, index)) => index,
            Ok((Some(mut copier), _)) => {
                while !copier.next(Pace::Bulk).await?.is_last {}
                // Clients reach the target only through the directory, so they have seen nothing before Update.
                let location = self.location().await?;
                let is_named = location.is_some_and(|location| location.epoch >= transfer.epoch);
                let later = location.filter(|location| location.epoch > transfer.epoch);
                self.activate(outgoing, outgoing.phase != Phase::Released || is_named, later).await?
            }
            Err(Waiting::Aborted) => {
                self.commit(MoveCommand::Supersede(self.ticket, transfer.epoch), "supersede").await?;
                return Err(Waiting::Aborted);
            }
            Err(waiting) => return Err(waiting),
        };
        self.announce(transfer, index).await
    }

    /// Whether the directory has the transfer's epoch or a later one; none if it lacks the account.
    async fn directory_has(&self, transfer: Transfer) -> Step<Option<bool>> {
        Ok(self.location().await?.map(|location| location.epoch >= transfer.epoch))
    }

    async fn location(&self) -> Step<Option<Location>> {
        Ok(self.client.ask(GroupId::DIRECTORY, queries::locations(vec![self.ticket.account])).await?.pop().flatten())
    }

    /// `later`: where the account has gone since, in steps that the target has lost too.
    async fn activate(&self, outgoing: &Outgoing, is_repeated: bool, later: Option<Location>) -> Step<u64> {
        let Ticket { account, target, .. } = self.ticket;
        let head = outgoing.head.clone().ok_or_else(|| unexpected(self.ticket.source, outgoing))?;
        let activate = TargetStep::Activate { head, notes: outgoing.notes, is_repeated };
        let mut commands = vec![Command::Move(MoveCommand::Target(outgoing.transfer, activate))];
        if let Some(later) = later {
            if later.group == target {
                // It had left and returned: the shard from which it returned sends its later rows.
                return Err(Waiting::Unavailable(target));
            }
            // In the same entry, so that the target never stores mail in the outdated account.
            let onward = Ticket { id: 0, account, source: target, target: later.group };
            commands.push(Command::Move(MoveCommand::Supersede(onward, later.epoch)));
        }
        let (replies, index) = self.client.execute(target, commands).await?;
        match replies.first() {
            Some(Reply::Move(MoveReply::Arrived)) => {}
            Some(Reply::Move(reply)) => return Err(refused(target, reply)),
            other => return Err(unexpected(target, &other)),
        }
        observe::step(self.ticket, "activate").await;
        Ok(index)
    }

    /// Updates the directory, and then lets the source send its sessions there.
    async fn announce(&self, transfer: Transfer, index: u64) -> Step<Option<Outgoing>> {
        let Ticket { id, account, source, target } = self.ticket;
        match self.client.directory(DirectoryStep::Update(self.ticket, transfer.epoch)).await? {
            MoveReply::Done => {}
            // The request that removes its mailboxes went to the source, too late.
            MoveReply::Removed => {
                let remove =
                    Command::Account(AccountRef { id: account, epoch: transfer.epoch }, AccountCommand::Remove);
                self.client.execute(target, vec![remove]).await?;
            }
            other => return Err(unexpected(GroupId::DIRECTORY, &other)),
        }
        observe::step(self.ticket, "update").await;
        self.step(transfer, SourceStep::Confirm(index), "confirm").await?;
        tracing::info!(id, %account, %source, to = %target, "account moved");
        Ok(None)
    }

    async fn discard(&self, transfer: Transfer, phase: Phase) -> Step<Option<Outgoing>> {
        loop {
            match self.client.target(transfer, TargetStep::Discard).await?.0 {
                MoveReply::More => {}
                MoveReply::Done => return self.step(transfer, SourceStep::Forget, "discard").await,
                // A recovery of the source has lost Release.
                MoveReply::Arrived => {
                    // If the directory has lost the move too, the source has served the account since.
                    if phase == Phase::Aborted && self.directory_has(transfer).await? != Some(true) {
                        let Ticket { account, target, .. } = self.ticket;
                        tracing::error!(%account, %target, "shard has an outdated copy of an account; choose another");
                        return self.step(transfer, SourceStep::Forget, "discard").await;
                    }
                    return match self.commit(MoveCommand::Supersede(self.ticket, transfer.epoch), "supersede").await {
                        // The source no longer serves the account either.
                        Err(Waiting::Aborted) => self.step(transfer, SourceStep::Forget, "discard").await,
                        superseded => superseded,
                    };
                }
                other => return Err(unexpected(self.ticket.target, &other)),
            }
        }
    }

    /// Repeats steps that a recovery of the target or the directory has lost, or deletes the retained rows when due.
    async fn expire(&self, outgoing: &Outgoing, index: u64) -> Step<Option<Outgoing>> {
        let transfer = outgoing.transfer;
        let target = self.ticket.target;
        let residence = self.client.ask(target, queries::residences(vec![self.ticket.account])).await?.pop();
        let has_arrived = residence.is_some_and(|residence| residence.latest >= Some(transfer.epoch));
        if !has_arrived || self.directory_has(transfer).await? == Some(false) {
            return self.hand_over(outgoing).await;
        }
        if !self.client.is_expired(outgoing.since) {
            return Ok(None);
        }
        if !self.client.is_replicated(target, index).await {
            return Err(Waiting::Replicas);
        }
        if !self.client.is_backed_up(target, index, outgoing.since) {
            return Err(Waiting::Backup);
        }
        self.delete(transfer).await
    }

    async fn delete(&self, transfer: Transfer) -> Step<Option<Outgoing>> {
        // First, because nothing in the source would lead to the directory's row afterwards.
        if self.ticket.id == 0 {
            repair::finish_replaced(&self.client, transfer).await?;
        } else {
            self.client.directory(DirectoryStep::Finish(self.ticket)).await?;
        }
        while self.step(transfer, SourceStep::Delete, "delete").await?.is_some() {}
        Ok(None)
    }

    /// Writes the progress to the directory if it differs. A failure only delays what operators see.
    async fn report(&self, waiting: Option<Waiting>) {
        let Ok(Some(row)) = self.client.peek(GroupId::DIRECTORY, queries::move_by_id(self.ticket.id)).await else {
            return;
        };
        let known = if self.progress.copied_bytes > 0 { &self.progress } else { &row.progress };
        let progress = Progress { waiting, ..known.clone() };
        if row.ticket == self.ticket && row.progress != progress {
            let _ = self.client.directory(DirectoryStep::Report(self.ticket, progress)).await;
        }
    }
}
