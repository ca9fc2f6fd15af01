//! The requests of all clients and their results: stored outside the nodes, and compared with their states at the end.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use securanet_model::{Command, Execute, ModSeq, UnixMillis, moves::Location};

/// An operation that a client wants.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Operation {
    /// Create a mailbox.
    Provision { account: u64 },
    /// Store this message in this mailbox.
    Deposit { account: u64, number: u64, with_blob: bool, repeats: u32 },
    /// Store this message in all mailboxes, through the queue of the first account's group.
    FanOut { number: u64 },
    /// Send this message through the queue of this group.
    Send { group: u32, number: u64 },
    /// Set the register (the flags of the first message of an account) to this value, if it still has the value that
    /// was read.
    Register { account: u64, value: u64, instead_of: Option<ModSeq> },
    /// Read an account.
    Look { account: u64 },
    /// Expunge a message of this account; its number is chosen when the request is created.
    Expunge { account: u64, number: Option<u64> },
    /// Destroy the deleted mail of this account, which frees its blobs.
    Purge { account: u64 },
    /// Request a move of this account, if possible to a shard in which it was before.
    Move { account: u64, is_back: bool },
    /// Ask each shard which accounts it serves.
    Census,
    /// Commit these commands of the operator.
    Administer { group: u32, commands: Vec<Command> },
}

/// A pending operation: gateways try it one after another, with the same request.
#[derive(Clone, Debug)]
pub(crate) struct PendingOperation {
    pub(crate) id: u64,
    pub(crate) operation: Operation,
    /// The earliest time, in milliseconds of the run.
    pub(crate) from: u64,
    /// The request, once it has been created: retries use the same one.
    pub(crate) request: Option<Execute>,
    pub(crate) deadline: Option<UnixMillis>,
}

/// The result of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct MessageResult {
    /// Whether it was acknowledged to the sender.
    pub(crate) acknowledged: bool,
    /// The UID in the reply.
    pub(crate) uid: Option<u32>,
}

/// An acknowledged write of the register.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Written {
    pub(crate) instead_of: u64,
    pub(crate) modseq: u64,
    pub(crate) value: u64,
}

/// A final dot that the remote server received.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Dot {
    pub(crate) worker: u64,
    pub(crate) attempt: u32,
    pub(crate) accepted: bool,
    /// When the worker asked the queue for permission.
    pub(crate) asked: UnixMillis,
}

/// Everything that the clients know.
#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) waiting: VecDeque<PendingOperation>,
    pub(crate) under_way: usize,
    last_id: u64,
    /// By account and number.
    pub(crate) deposits: BTreeMap<(u64, u64), MessageResult>,
    pub(crate) fan_outs: BTreeMap<u64, MessageResult>,
    pub(crate) sends: BTreeMap<(u32, u64), MessageResult>,
    /// Acknowledged messages that name the blob of their number.
    pub(crate) with_blobs: BTreeSet<u64>,
    /// By account.
    pub(crate) written: BTreeMap<u64, Vec<Written>>,
    /// The value of the register at each MODSEQ that was read, by account.
    pub(crate) values: BTreeMap<(u64, u64), u64>,
    /// The highest UIDNEXT and MODSEQ that was read, by account.
    pub(crate) shown: BTreeMap<u64, (u32, u64)>,
    /// The UIDVALIDITY of the INBOX, by account.
    pub(crate) validities: BTreeMap<u64, u32>,
    /// By account and number: whether the expunge was acknowledged.
    pub(crate) expunges: BTreeMap<(u64, u64), bool>,
    /// The shards in which an account was seen, by account and epoch.
    pub(crate) places: BTreeMap<u64, BTreeMap<u32, u32>>,
    /// By queue group and number.
    pub(crate) dots: BTreeMap<(u32, u64), Vec<Dot>>,
    /// Broken promises.
    pub(crate) broken: Vec<String>,
}

impl Ledger {
    pub(crate) fn plan(&mut self, from: u64, operation: Operation) {
        let id = self.next_id();
        self.waiting.push_back(PendingOperation { id, operation, from, request: None, deadline: None });
    }

    pub(crate) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// The next operation that is due.
    pub(crate) fn take(&mut self, now: u64) -> Option<PendingOperation> {
        let at = self.waiting.iter().position(|pending| pending.from <= now)?;
        self.under_way += 1;
        self.waiting.remove(at)
    }

    pub(crate) fn give_back(&mut self, pending: PendingOperation) {
        self.under_way -= 1;
        self.waiting.push_back(pending);
    }

    pub(crate) fn ended(&mut self) {
        self.under_way -= 1;
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.waiting.is_empty() && self.under_way == 0
    }

    pub(crate) fn break_promise(&mut self, what: String) {
        if !self.broken.contains(&what) {
            tracing::info!(target: "simulation", what, "promise broken");
            self.broken.push(what);
        }
    }

    /// Notes the result of a linearizable read of an account; `before` was known when it started.
    pub(crate) fn shows(&mut self, account: u64, before: (u32, u64), now: (u32, u64)) {
        if now.0 < before.0 || now.1 < before.1 {
            self.break_promise(format!("account {account}: UIDNEXT and MODSEQ went back from {before:?} to {now:?}"));
        }
        let shown = self.shown.entry(account).or_default();
        *shown = (shown.0.max(now.0), shown.1.max(now.1));
    }

    /// The latest epoch in which the account was seen.
    pub(crate) fn epoch_of(&self, account: u64) -> u32 {
        self.places.get(&account).and_then(|places| places.keys().last().copied()).unwrap_or(0)
    }

    /// Notes that a shard has or had the account. Each epoch belongs to one shard.
    pub(crate) fn was_at(&mut self, account: u64, at: Location) {
        let (group, epoch) = (at.group.get(), at.epoch.get());
        let known = *self.places.entry(account).or_default().entry(epoch).or_insert(group);
        if known != group {
            self.break_promise(format!("account {account} has epoch {epoch} in shards {known} and {group}"));
        }
    }

    /// Notes that a shard served the account in a linearizable read; epoch `before` was known when it started.
    pub(crate) fn serves(&mut self, account: u64, before: u32, at: Location) {
        if at.epoch.get() < before {
            self.break_promise(format!("account {account} is served at {at:?}, and with epoch {before} elsewhere"));
        }
        self.was_at(account, at);
    }

    /// Notes the value of the register at this MODSEQ.
    pub(crate) fn held(&mut self, account: u64, modseq: u64, value: u64) {
        let before = *self.values.entry((account, modseq)).or_insert(value);
        if before != value {
            self.break_promise(format!("account {account}: at MODSEQ {modseq} it is {before} and {value}"));
        }
    }

    /// Checks that the acknowledged writes form one chain, since each names its predecessor.
    pub(crate) fn check_chains(&mut self) {
        let mut broken = Vec::new();
        for (account, writes) in &mut self.written {
            writes.sort_by_key(|written| written.modseq);
            for two in writes.windows(2) {
                if two[1].instead_of < two[0].modseq {
                    broken.push(format!("account {account}: {:?} does not know {:?}", two[1], two[0]));
                }
            }
            for written in writes.iter().filter(|written| written.modseq <= written.instead_of) {
                broken.push(format!("account {account}: {written:?} goes back"));
            }
        }
        broken.into_iter().for_each(|broken| self.break_promise(broken));
    }
}
