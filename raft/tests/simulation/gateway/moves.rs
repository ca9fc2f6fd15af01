//! The parts of a gateway that matter when accounts move: it looks them up, expunges their mail and requests moves.

use securanet_model::{
    AccountId, Answer, Command, Epoch, Freshness, GroupId, Query, Reply, Uid,
    account::{AccountCommand, AccountReply, UidSet},
    deleted::{DeletedAnswer, DeletedCommand, DeletedQuery, Selection},
    directory::{DirectoryRefusal, DirectoryReply},
    moves::{DirectoryStep, Location, MoveCommand},
    queries::{self, TypedQuery},
};
use tokio::time::timeout;

use super::{Session, TRY, Tried, account_at};
use crate::{
    ledger::{Ledger, Operation},
    support::execute,
    world::{ACCOUNTS, Scenario, World},
};

impl Session<'_> {
    async fn read<T>(&self, group: GroupId, query: TypedQuery<Query, T>, freshness: Freshness) -> Result<T, Tried> {
        match timeout(TRY, self.groups.query(group, query.query, freshness)).await {
            Ok(Ok((answer, _))) => Ok((query.unpack)(answer).unwrap()),
            Ok(Err(_)) | Err(_) => Err(Tried::Again),
        }
    }

    /// The shard of an account according to this store's replica of the directory group, which may be behind.
    pub(super) async fn locate(&self, account: u64) -> Result<Location, Tried> {
        if self.world.scenario == Scenario::Fixed {
            let (_, group) = ACCOUNTS.into_iter().find(|(id, _)| *id == account).unwrap();
            return Ok(Location { group: GroupId::new(group), epoch: Epoch::new(0) });
        }
        let query = queries::locations(vec![AccountId::new(account)]);
        let at = self.read(GroupId::DIRECTORY, query, Freshness::Any).await?[0].ok_or(Tried::Again)?;
        self.world.ledger.lock().unwrap().was_at(account, at);
        Ok(at)
    }

    /// The same, or any earlier shard: a recipient may be looked up long before its message arrives.
    pub(super) async fn locate_for_mail(&self, account: u64) -> Result<Location, Tried> {
        let at = self.locate(account).await?;
        if self.world.scenario == Scenario::Fixed || self.world.below(3) > 0 {
            return Ok(at);
        }
        let places = self.world.ledger.lock().unwrap().places[&account].clone();
        let (epoch, group) = places.iter().nth(self.world.below(places.len() as u64) as usize).unwrap();
        Ok(Location { group: GroupId::new(*group), epoch: Epoch::new(*epoch) })
    }

    /// Chooses a message with a known UID, if possible one with a blob.
    pub(super) async fn expunge(&self, account: u64, chosen: &mut Option<u64>) -> Result<(GroupId, Command), Tried> {
        let at = self.locate(account).await?;
        let mailbox = self.inbox(account, at).await.ok_or(Tried::Again)?.id;
        let mut ledger = self.world.ledger.lock().unwrap();
        // The first message is the register, and senders repeat those with even numbers.
        let stored = ledger.deposits.iter().filter(|(key, result)| {
            key.0 == account
                && key.1 > 1
                && key.1 % 2 == 1
                && result.uid.is_some()
                && !ledger.expunges.contains_key(key)
        });
        let best = stored.map(|((_, number), _)| *number).max_by_key(|number| ledger.with_blobs.contains(number));
        *chosen = chosen.or(best);
        let number = chosen.ok_or(Tried::Ended)?;
        ledger.expunges.insert((account, number), false);
        let uids = UidSet::from_uids([Uid::new(ledger.deposits[&(account, number)].uid.unwrap())]);
        let expunge = AccountCommand::Expunge { mailbox, uids, deleted_only: false };
        Ok((at.group, Command::Account(account_at(account, at), expunge)))
    }

    /// One attempt, like a round of the purger.
    pub(super) async fn purge(&self, account: u64) -> Tried {
        let Ok(at) = self.locate(account).await else { return Tried::Again };
        let (account, selection) = (AccountId::new(account), Selection::default());
        let query = Query::Deleted(DeletedQuery::Messages { account, selection, after: None, with_headings: false });
        let answer = timeout(TRY, self.groups.query(at.group, query, Freshness::Now)).await;
        if let Ok(Ok((Answer::Deleted(DeletedAnswer::Messages(page)), _))) = answer
            && !page.messages.is_empty()
        {
            let emails = page.messages.iter().map(|message| (message.email, message.deletion.deleted)).collect();
            let id = self.world.ledger.lock().unwrap().next_id();
            let request =
                execute(at.group.get(), id, vec![Command::Deleted(DeletedCommand::Purge { account, emails })]);
            if let Ok(Ok((replies, _))) = timeout(TRY, self.groups.execute(request)).await {
                self.world.trace.count("deleted mail purged", u64::from(!replies[0].is_refusal()));
            }
        }
        Tried::Ended
    }

    pub(super) async fn request_move(&self, account: u64, is_back: bool) -> Result<(GroupId, Command), Tried> {
        let at = self.locate(account).await?;
        let layout = self.groups.layout().borrow().clone().ok_or(Tried::Again)?;
        let earlier: Vec<u32> = self.world.ledger.lock().unwrap().places[&account].values().copied().collect();
        let mut targets: Vec<GroupId> = layout.shards_in_use().map(|shard| shard.group).collect();
        targets.retain(|group| *group != at.group);
        let is_wanted = |group: &GroupId| earlier.contains(&group.get()) == is_back;
        if targets.iter().any(is_wanted) {
            targets.retain(is_wanted);
        }
        let target = targets[self.world.below(targets.len() as u64) as usize];
        let request = DirectoryStep::Request { accounts: vec![AccountId::new(account)], target };
        Ok((GroupId::DIRECTORY, Command::Move(MoveCommand::Directory(request))))
    }

    /// Reads one shard after another, so that one that serves an account after its successor is noticed.
    pub(super) async fn census(&self) -> Tried {
        let Some(layout) = self.groups.layout().borrow().clone() else { return Tried::Again };
        let accounts = self.world.accounts();
        for shard in layout.shards_in_use() {
            let before = accounts.map(|account| self.world.ledger.lock().unwrap().epoch_of(account));
            let query = queries::residences(accounts.map(AccountId::new).to_vec());
            let Ok(residences) = self.read(shard.group, query, Freshness::Now).await else { break };
            for ((account, before), residence) in accounts.into_iter().zip(before).zip(residences) {
                if let Some(epoch) = residence.live {
                    self.world.ledger.lock().unwrap().serves(account, before, Location { group: shard.group, epoch });
                }
            }
        }
        Tried::Ended
    }
}

pub(super) fn note_replies(world: &World, ledger: &mut Ledger, operation: &Operation, replies: &[Reply]) {
    let is_accepted = |reply: &Reply| match reply {
        // The operator repeats a command whose result is not known. A move may have ended, or run already.
        Reply::Directory(DirectoryReply::Refused(DirectoryRefusal::Exists(_))) | Reply::Move(_) => true,
        reply => !reply.is_refusal(),
    };
    match (operation, &replies[0]) {
        (Operation::Expunge { account, number: Some(number) }, Reply::Account(AccountReply::Expunged(_))) => {
            ledger.expunges.insert((*account, *number), true);
            world.trace.count("message expunged", 1);
        }
        (Operation::Move { .. }, Reply::Move(_)) => {}
        (Operation::Administer { commands, .. }, _) if replies.iter().all(is_accepted) => {
            world.operator.lock().unwrap().note_done(commands);
        }
        _ => ledger.break_promise(format!("{operation:?} was answered {replies:?}")),
    }
}
