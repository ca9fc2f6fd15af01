//! A gateway of a node: it executes the clients' requests, and leaves unfinished ones to another gateway.
//!
//! When the node fails, its clients go to another gateway, with the same request until its deadline. After that, a
//! sender of mail submits its message again as a new request.

mod moves;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use securanet_blob::{BlobStore, Lease};
use securanet_model::{
    AccountId, Address, Answer, Command, Execute, Flags, Freshness, GroupId, KeyedHash, Keyword, MailboxName, ModSeq,
    Query, Reply, ReversePath, StoreError, Uid,
    account::{
        AccountAnswer, AccountCommand, AccountQuery, AccountRef, AccountRefusal, AccountReply, FlagChange, MailboxInfo,
        UidSet,
    },
    content::NewMessage,
    delivery::{
        Deliver, DeliverReply, DeliverTo, Delivered, FanOut, FanOutTarget, QueueCommand, QueueReply, QuotaRule,
    },
    moves::Location,
    outbound::{
        Acceptance, EnvelopeOptions, Notify, Origin, Outbound, OutboundCommand, OutboundRecipient, OutboundReply,
    },
};
use securanet_raft::Groups;
use tokio::time::{sleep, timeout};

use crate::{
    ledger::{Ledger, Operation, PendingOperation, Written},
    support::{account, blob, deliver_to, message, now, provision, request_id},
    world::World,
};

/// How long a client waits for one gateway, and for all of them.
const TRY: Duration = Duration::from_millis(1500);
const DEADLINE_MILLIS: u64 = 6000;
/// How often a sender submits an unacknowledged message again.
const REPEATS_MAX: u32 = 4;
/// Size of a blob.
pub(crate) const BLOB_BYTES: usize = 20_000;

/// A client request that is returned to the ledger when the gateway that has it fails.
struct Held {
    world: World,
    pending: Option<PendingOperation>,
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Some(pending) = self.pending.take() {
            self.world.ledger.lock().unwrap().give_back(pending);
        }
    }
}

/// The result of an attempt.
enum Tried {
    Ended,
    /// Retry, possibly at another gateway.
    Again,
    /// The result is not known.
    Unknown,
}

pub(crate) async fn session(world: World, node: usize, groups: Groups, blobs: Arc<BlobStore>, session: usize) {
    sleep(Duration::from_millis(7 * session as u64)).await;
    loop {
        let pending = world.ledger.lock().unwrap().take(world.now());
        if pending.is_none() {
            sleep(Duration::from_millis(20)).await;
            continue;
        }
        let mut held = Held { world: world.clone(), pending };
        let Some(pending) = held.pending.as_mut() else { continue };
        let client_session = Session { world: &world, groups: &groups, blobs: &blobs };
        let tried = client_session.serve(pending).await;
        let ended = matches!(tried, Tried::Ended);
        tracing::info!(target: "simulation", node, id = pending.id, operation = ?pending.operation, ended, "tried");
        match (tried, held.pending.take()) {
            (Tried::Unknown, Some(pending)) => unknown(&world, pending),
            (Tried::Again, pending) => {
                held.pending = pending;
                drop(held);
                sleep(Duration::from_millis(10)).await;
            }
            _ => world.ledger.lock().unwrap().ended(),
        }
    }
}

/// Handles a request whose result is not known, after its deadline.
fn unknown(world: &World, pending: PendingOperation) {
    let mut ledger = world.ledger.lock().unwrap();
    ledger.ended();
    let from = world.now() + 50;
    match pending.operation {
        // The sender submits it again, and the duplicate is recognised.
        Operation::Deposit { account, number, with_blob, repeats }
            if number.is_multiple_of(2) && repeats < REPEATS_MAX =>
        {
            ledger.plan(from, Operation::Deposit { account, number, with_blob, repeats: repeats + 1 });
        }
        Operation::Provision { .. } | Operation::Administer { .. } => ledger.plan(from, pending.operation),
        _ => world.trace.count("outcome unknown", 1),
    }
}

struct Session<'a> {
    world: &'a World,
    groups: &'a Groups,
    blobs: &'a BlobStore,
}

impl Session<'_> {
    async fn serve(&self, pending: &mut PendingOperation) -> Tried {
        if let Some(deadline) = pending.deadline
            && deadline <= now()
        {
            return Tried::Unknown;
        }
        let deadline = *pending.deadline.get_or_insert_with(|| now().plus_millis(DEADLINE_MILLIS));
        let request = match &pending.request {
            Some(request) => request.clone(),
            None => match self.prepare(&mut pending.operation).await {
                Ok((group, commands)) => Execute { group, request: request_id(pending.id), deadline, commands },
                Err(tried) => return tried,
            },
        };
        pending.request = Some(request.clone());
        if let Operation::Deposit { number, with_blob: true, .. } | Operation::FanOut { number } = pending.operation {
            self.put(number).await;
        }
        match timeout(TRY, self.groups.execute(request)).await {
            Ok(Ok((replies, _))) => self.handle_replies(pending, &replies),
            Ok(Err(error @ (StoreError::Internal(_) | StoreError::Damaged(_) | StoreError::NoGroup(_)))) => {
                self.world.break_promise(format!("{pending:?}: {error}"));
                Tried::Ended
            }
            Ok(Err(_)) | Err(_) => Tried::Again,
        }
    }

    /// The group and the commands of an operation; or the result of an attempt that needs no request.
    async fn prepare(&self, operation: &mut Operation) -> Result<(GroupId, Vec<Command>), Tried> {
        let (group, command) = match operation {
            Operation::Look { account } => return Err(self.look(*account).await),
            Operation::Census => return Err(self.census().await),
            Operation::Purge { account } => return Err(self.purge(*account).await),
            Operation::Administer { group, commands } => return Ok((GroupId::new(*group), commands.clone())),
            Operation::Move { account, is_back } => self.request_move(*account, *is_back).await?,
            Operation::Expunge { account, number } => self.expunge(*account, number).await?,
            Operation::Provision { account } => (self.locate(*account).await?.group, provision(*account)),
            Operation::Register { account, value, instead_of } => {
                let at = self.locate(*account).await?;
                let (mailbox, modseq) = self.register(*account, at).await.ok_or(Tried::Again)?;
                *instead_of = Some(modseq);
                (at.group, store(account_at(*account, at), &mailbox, *value, modseq))
            }
            Operation::Deposit { account, number, with_blob, .. } => {
                let at = self.locate_for_mail(*account).await?;
                let to = vec![DeliverTo { duplicate_key: duplicate_key(*number), ..recipient(*account, at) }];
                let message = content(*number, *with_blob);
                (at.group, Command::Deliver(Deliver { key: None, message, to, quota: QuotaRule::Enforced }))
            }
            Operation::FanOut { number } => {
                let (mut queue, mut targets) = (None, BTreeMap::<GroupId, Vec<DeliverTo>>::new());
                for account in self.world.accounts() {
                    let at = self.locate_for_mail(account).await?;
                    queue.get_or_insert(at.group);
                    targets.entry(at.group).or_default().push(recipient(account, at));
                }
                let targets = targets.into_iter().map(|(group, to)| FanOutTarget { group, to }).collect();
                let fan_out = FanOut { message: content(*number, true), sender: ReversePath::Null, targets };
                (queue.unwrap(), Command::Queue(QueueCommand::FanOut(fan_out)))
            }
            Operation::Send { group, number } => {
                (GroupId::new(*group), Command::Outbound(OutboundCommand::Accept(Box::new(outbound_message(*number)))))
            }
        };
        Ok((group, vec![command]))
    }

    /// Stores content on the gateway's own node.
    async fn put(&self, number: u64) {
        let content = content_of(number);
        let lease = Lease { now: now(), until: now().plus_millis(600_000) };
        let put = self.blobs.put(blob(number), &mut content.as_slice(), content.len() as u64, lease);
        if let Err(error) = put.and_then(|_| self.blobs.sync()) {
            self.world.break_promise(format!("blob {number}: {error}"));
        }
    }

    fn handle_replies(&self, pending: &mut PendingOperation, replies: &[Reply]) -> Tried {
        let world = self.world;
        let mut ledger = world.ledger.lock().unwrap();
        match (&pending.operation, &replies[0]) {
            (_, Reply::Unknown) => return Tried::Unknown,
            // Only after this definite refusal may the client turn to another shard.
            (_, Reply::Account(AccountReply::Refused(AccountRefusal::WrongEpoch(_)))) => {
                world.trace.count("session sent to another shard", 1);
                pending.request = None;
                pending.id = ledger.next_id();
                return Tried::Again;
            }
            (Operation::Expunge { .. } | Operation::Move { .. } | Operation::Administer { .. }, _) => {
                moves::note_replies(world, &mut ledger, &pending.operation, replies);
            }
            (Operation::Provision { account }, Reply::Account(AccountReply::Done)) => {
                tracing::debug!(target: "simulation", account, "provisioned");
            }
            (Operation::Deposit { .. }, Reply::Deliver(DeliverReply::Outcomes(outcomes))) => {
                note_deposit(world, &mut ledger, &pending.operation, &outcomes[0]);
            }
            (Operation::FanOut { number }, Reply::Queue(QueueReply::Queued(_))) => {
                ledger.with_blobs.insert(*number);
                ledger.fan_outs.insert(*number, crate::ledger::MessageResult { acknowledged: true, uid: None });
            }
            (Operation::Send { group, number }, Reply::Outbound(OutboundReply::Accepted(_))) => {
                ledger.sends.insert((*group, *number), crate::ledger::MessageResult { acknowledged: true, uid: None });
            }
            (
                Operation::Register { account, value, instead_of: Some(instead_of) },
                Reply::Account(AccountReply::Stored { messages, modified }),
            ) => match messages.first() {
                Some(state) if modified.is_empty() => {
                    let modseq = state.modseq.get();
                    let written = Written { instead_of: instead_of.get(), modseq, value: *value };
                    ledger.written.entry(*account).or_default().push(written);
                    ledger.held(*account, modseq, *value);
                    world.trace.count("register written", 1);
                }
                _ => world.trace.count("register lost a race", 1),
            },
            (operation, reply) => ledger.break_promise(format!("{operation:?} was answered {reply:?}")),
        }
        Tried::Ended
    }

    async fn ask(&self, account_id: u64, at: Location, query: AccountQuery) -> Option<AccountAnswer> {
        let before = self.world.ledger.lock().unwrap().epoch_of(account_id);
        let query = Query::Account(account_at(account_id, at), query);
        match timeout(TRY, self.groups.query(at.group, query, Freshness::Now)).await {
            Ok(Ok((Answer::Account(AccountAnswer::Refused(AccountRefusal::WrongEpoch(_))), _))) => None,
            Ok(Ok((Answer::Account(answer), _))) => {
                self.world.ledger.lock().unwrap().serves(account_id, before, at);
                Some(answer)
            }
            Ok(Ok((other, _))) => {
                self.world.break_promise(format!("an account was answered {other:?}"));
                None
            }
            Ok(Err(_)) | Err(_) => None,
        }
    }

    async fn inbox(&self, account_id: u64, at: Location) -> Option<Box<MailboxInfo>> {
        let before = *self.world.ledger.lock().unwrap().shown.entry(account_id).or_default();
        match self.ask(account_id, at, AccountQuery::MailboxByName(MailboxName::inbox())).await? {
            AccountAnswer::Mailbox(Some(mailbox)) => {
                let now = (mailbox.uid_next.get(), mailbox.highest_modseq.get());
                let (mut ledger, validity) = (self.world.ledger.lock().unwrap(), mailbox.uid_validity.get());
                ledger.shows(account_id, before, now);
                if *ledger.validities.entry(account_id).or_insert(validity) != validity {
                    ledger.break_promise(format!("account {account_id} has a new UIDVALIDITY"));
                }
                Some(mailbox)
            }
            other => {
                self.world.break_promise(format!("account {account_id} has no INBOX: {other:?}"));
                None
            }
        }
    }

    async fn look(&self, account_id: u64) -> Tried {
        let Ok(at) = self.locate(account_id).await else { return Tried::Again };
        self.inbox(account_id, at).await.map_or(Tried::Again, |_| Tried::Ended)
    }

    /// The value of the register. The read is linearizable, so it must include all acknowledged writes.
    async fn register(&self, account_id: u64, at: Location) -> Option<(MailboxInfo, ModSeq)> {
        let acknowledged = {
            let ledger = self.world.ledger.lock().unwrap();
            let written = ledger.written.get(&account_id);
            written.and_then(|written| written.iter().map(|written| written.modseq).max()).unwrap_or_default()
        };
        let mailbox = self.inbox(account_id, at).await?;
        let states = AccountQuery::States { mailbox: mailbox.id, uids: UidSet::from_uids([Uid::FIRST]), rows_max: 1 };
        let AccountAnswer::States(states) = self.ask(account_id, at, states).await? else { return None };
        let state = states.first()?;
        let mut ledger = self.world.ledger.lock().unwrap();
        if state.modseq.get() < acknowledged {
            let what = format!("account {account_id}: a read shows {} after {acknowledged}", state.modseq.get());
            ledger.break_promise(what);
        }
        ledger.held(account_id, state.modseq.get(), value_of(&state.flags));
        Some((*mailbox, state.modseq))
    }
}

fn note_deposit(world: &World, ledger: &mut Ledger, deposit: &Operation, outcome: &Delivered) {
    let Operation::Deposit { account, number, with_blob, repeats } = *deposit else { return };
    if with_blob && matches!(outcome, Delivered::Stored { .. } | Delivered::Redirected) {
        ledger.with_blobs.insert(number);
    }
    let result = ledger.deposits.entry((account, number)).or_default();
    result.acknowledged = true;
    match outcome {
        Delivered::Stored { uid, .. } if result.uid.is_some_and(|before| before != uid.get()) => {
            let what = format!("duplicate message {number} in mailbox {account}: {result:?} and {uid:?}");
            ledger.break_promise(what);
        }
        Delivered::Stored { uid, .. } => result.uid = Some(uid.get()),
        Delivered::Duplicate => world.trace.count("duplicate suppressed", 1),
        Delivered::Redirected => world.trace.count("delivery redirected", 1),
        Delivered::Refused(refusal) => ledger.break_promise(format!("{deposit:?}: {refusal:?}")),
    }
    // Some senders do not receive the reply.
    if number.is_multiple_of(8) && repeats == 0 {
        ledger.plan(world.now() + 100, Operation::Deposit { account, number, with_blob, repeats: 1 });
    }
}

fn content_of(number: u64) -> Vec<u8> {
    (0..BLOB_BYTES as u64).map(|at| ((at * number) >> 3) as u8).collect()
}

/// Checks that a blob exists with its original content.
pub(crate) fn read_blob(blobs: &Arc<BlobStore>, number: u64) -> Result<(), String> {
    let mut open = blobs.open(blob(number)).map_err(|error| error.to_string())?;
    let read = open.read(0..BLOB_BYTES as u64).map_err(|error| error.to_string())?;
    (read == content_of(number)).then_some(()).ok_or_else(|| "it has another content".to_owned())
}

/// The value of the register, which is stored as a keyword.
pub(crate) fn value_of(flags: &Flags) -> u64 {
    flags.keywords().iter().find_map(|keyword| keyword.as_str().strip_prefix('v')?.parse().ok()).unwrap_or(0)
}

fn store(account: AccountRef, mailbox: &MailboxInfo, value: u64, instead_of: ModSeq) -> Command {
    let store = AccountCommand::StoreFlags {
        mailbox: mailbox.id,
        uids: UidSet::from_uids([Uid::FIRST]),
        change: FlagChange::Replace,
        flags: Flags::new(Default::default(), [Keyword::parse(&format!("v{value}")).unwrap()]),
        unchanged_since: Some(instead_of),
    };
    Command::Account(account, store)
}

fn duplicate_key(number: u64) -> Option<KeyedHash> {
    let mut key = [7; 16];
    key[..8].copy_from_slice(&number.to_be_bytes());
    number.is_multiple_of(2).then_some(KeyedHash(key))
}

fn content(number: u64, with_blob: bool) -> NewMessage {
    let blobs = if with_blob { vec![blob(number)] } else { Vec::new() };
    let mut message = message(number, &blobs);
    // Every other one claims to be large, so that it is sent ahead.
    if !number.is_multiple_of(2) {
        message.blobs.iter_mut().for_each(|blob| blob.size_bytes = 1 << 20);
    }
    message
}

fn account_at(account: u64, at: Location) -> AccountRef {
    AccountRef { id: AccountId::new(account), epoch: at.epoch }
}

fn recipient(account: u64, at: Location) -> DeliverTo {
    DeliverTo { account: account_at(account, at), ..deliver_to(account) }
}

fn outbound_message(number: u64) -> Acceptance {
    let address = Address::parse(&format!("n{number}@far.example")).unwrap();
    let to = OutboundRecipient {
        destination: address.domain().as_str().to_owned(),
        address: address.into(),
        notify: Notify::Never,
        original: None,
    };
    let outbound = Outbound {
        message: message(number, &[]),
        sender: ReversePath::Address(Address::parse("ann@a.example").unwrap()),
        recipients: vec![to],
        options: EnvelopeOptions::default(),
        origin: Origin::Account(account(11).id),
        message_id: None,
        trace_id: format!("n{number}"),
        hold_until: None,
        duplicate_key: None,
    };
    Acceptance { fan_out: Vec::new(), outbound: vec![outbound] }
}
