//! Counts the moves of accounts, and finds those that are stalled.
//!
//! A move that waits for its turn does not change for hours, so it is stalled only if no move of its source progresses.

use std::{collections::BTreeMap, time::Duration};

use securanet_admin::MoveCounts;
use securanet_gateway::{
    clock,
    model::{
        Freshness, GroupId, StoreError, UnixMillis,
        moves::{Move, MoveState, Waiting},
        queries,
    },
    store::client::StoreClient,
};
use tokio::time::timeout;

/// Longer than a move waits for a POP3 session.
const STALLED_MINUTES: u64 = 15;

/// Reads all moves, a page at a time.
pub(super) async fn count(client: &StoreClient, patience: Duration) -> Result<MoveCounts, String> {
    match timeout(patience, read(client)).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("reading them took more than {patience:?}; see `securanet move list`")),
    }
}

async fn read(client: &StoreClient) -> Result<MoveCounts, StoreError> {
    let mut tally = Tally::default();
    let mut after = 0;
    loop {
        let rows = client.read_group(GroupId::DIRECTORY, queries::moves(after), Freshness::Any).await?;
        let Some(last) = rows.last() else { return Ok(tally.finish()) };
        after = last.ticket.id;
        let now = clock::now();
        rows.iter().for_each(|row| tally.add(row, now));
    }
}

pub(super) fn problem(counts: &MoveCounts) -> Option<String> {
    (counts.stalled > 0).then(|| {
        format!(
            "account moves without progress for {STALLED_MINUTES} minutes: {}; `securanet move list` shows why",
            counts.stalled
        )
    })
}

#[derive(Default)]
struct Tally {
    counts: MoveCounts,
    sources: BTreeMap<GroupId, Source>,
}

#[derive(Default)]
struct Source {
    is_progressing: bool,
    /// Moves that have not changed for long, without a cause of their own.
    idle: u64,
}

impl Tally {
    fn add(&mut self, row: &Move, now: UnixMillis) {
        let is_recent = now.millis_since(row.changed) < STALLED_MINUTES * 60_000;
        let source = self.sources.entry(row.ticket.source).or_default();
        source.is_progressing |= is_recent && row.changed != row.requested;
        if matches!(row.state, MoveState::Moved(_)) {
            self.counts.retained += 1;
            return;
        }
        self.counts.unfinished += 1;
        match row.progress.waiting {
            _ if is_recent => {}
            None | Some(Waiting::SourceBusy) => source.idle += 1,
            Some(_) => self.counts.stalled += 1,
        }
    }

    fn finish(self) -> MoveCounts {
        let idle = self.sources.values().filter(|source| !source.is_progressing).map(|source| source.idle);
        MoveCounts { stalled: self.counts.stalled + idle.sum::<u64>(), ..self.counts }
    }
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::{
        AccountId, Epoch,
        moves::{Progress, Ticket},
    };

    use super::*;

    #[test]
    fn queued_move_is_stalled_only_if_its_source_makes_no_progress() {
        let now = UnixMillis::new(3_600_000);
        let old = UnixMillis::new(1);
        let mut tally = Tally::default();
        for (source, state, changed, waiting) in [
            (1, MoveState::Requested, old, None),
            (1, MoveState::Moved(Epoch::new(2)), now, None),
            (1, MoveState::Requested, old, Some(Waiting::TargetFull)),
            (2, MoveState::Requested, old, None),
        ] {
            let ticket =
                Ticket { id: 1, account: AccountId::new(1), source: GroupId::new(source), target: GroupId::new(3) };
            let progress = Progress { waiting, ..Progress::default() };
            tally.add(&Move { ticket, requested: old, state, progress, changed }, now);
        }
        assert_eq!(tally.finish(), MoveCounts { unfinished: 3, stalled: 2, retained: 1 });
    }
}
