//! The data format of a group's state: its tables and the structure of their keys.
//!
//! A key is `group u32 | generation u32 | table u8 | fields`. All numbers are big-endian, so keys sort like their
//! fields. A text field is the last one or is followed by a zero byte (stored texts never contain one). Values are
//! records ([`securanet_model::record`]): a version, then postcard.
//!
//! Tables below 0x80 are **replicated** (`truth` in the code): they are part of snapshots, and byte-equal on all
//! replicas of a group except for the generation. Tables from 0x80 on are **derived**: each replica builds them itself.
//! The byte of a table is frozen once a release has written it; the byte of a dropped table is not used again.
//!
//! Ranges: 0x01 to 0x0f dispatch, 0x10 to 0x2f directory, 0x30 to 0x3f queue and fan-in, 0x40 to 0x6f accounts (0x40 is
//! shared with the queue, through `reachability`), 0x70 to 0x7f outbound queue.

use std::ops::Deref;

use securanet_kv::KeyRange;
use securanet_model::{Address, GroupId};

use crate::EngineError;

/// The key prefix of a group's state: eight bytes, big-endian.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Space {
    /// The group.
    pub group: GroupId,
    /// Raised when a snapshot is installed; below [`u32::MAX`], which the replication crate reserves for itself.
    pub generation: u32,
}

/// Length in bytes of the [`Space`] at the start of each key.
pub const SPACE_BYTES: usize = 8;

/// The first byte of a derived table; all lower ones are replicated.
pub const DERIVED_FROM: u8 = 0x80;

/// A table of the state, with the fields of its keys and the content of its values.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(u8)]
pub enum Table {
    // ---- Dispatch: lib.rs, requests.rs.
    /// No field: the group's clock, and the deadline up to which requests were deleted.
    Clock = 0x01,
    /// `deadline u64 | request id 16`: the replies to a request.
    Requests = 0x02,
    /// `delete at u64 | deadline u64 | request id 16`: empty; requests whose deadline was too far away.
    RequestsFar = 0x03,
    /// No field: the group's level; no row at the first level.
    Level = 0x04,
    /// `kind u8 | part u8 | fields`: rows that expire, in any group; the kinds are in `recent.rs`.
    Recent = 0x05,

    // ---- Directory: directory/.
    /// No field: the cluster's fixed settings.
    Cluster = 0x10,
    /// No field: the next ids.
    DirectoryCounters = 0x11,
    /// `domain u32`: a domain.
    Domain = 0x12,
    /// `name text`: the domain's id.
    DomainByName = 0x13,
    /// `account u64`: an account.
    Account = 0x14,
    /// `account u64`: its credentials.
    Credentials = 0x15,
    /// `domain text 0 | local part text`: the kind of the address (account, alias or list).
    Address = 0x16,
    /// `domain text 0 | local part text`: an alias.
    Alias = 0x17,
    /// `domain text 0 | local part text`: a list.
    List = 0x18,
    /// `domain text 0 | local part text 0 | kind u8 | referrer`: empty; a reference to the address.
    Referrer = 0x19,
    /// `scope u8 | id u64 | policy text`: a policy's value.
    Policy = 0x1a,
    /// `domain u32 | selector text`: a DKIM key of the domain.
    DkimKey = 0x1b,
    /// `account u64 | kind u8 | domain text 0 | local part text`: a permission to send as the address.
    SendingGrant = 0x1f,
    /// `name text`: a relay grant.
    RelayGrant = 0x20,
    /// `domain text`: the MTA-STS policy of a remote domain.
    StsPolicy = 0x21,
    /// `expires u64 | domain text`: empty; these policies by their expiry.
    StsPolicyByEnd = 0x22,
    /// No field: the number of these policies and the total length of their texts.
    StsCounters = 0x23,
    /// `day u32 | domain text`: TLS results for a remote domain, and the state of their report.
    TlsReport = 0x24,
    /// `due u64 | day u32 | domain text`: empty; reports to be sent.
    TlsReportDue = 0x25,
    /// `day u32`: the number of reports of a day.
    TlsDay = 0x26,
    /// `account u64`: the account's forwarding.
    Forwarding = 0x27,
    /// `name text`: a node of the cluster.
    Node = 0x28,
    /// `digest 32`: a token with which a node can join.
    JoinToken = 0x29,
    /// No field: the next replica id.
    NodeCounters = 0x2a,
    /// No field: the cluster's certificate authority.
    Authority = 0x2b,
    /// 0: short-lived gateways and stopped stores. 1 and a digest: an enrolment secret.
    Lifecycle = 0x2c,
    /// `kind u8 | fields`: sources, links and synchronised entries; the kinds are in `directory/source/rows.rs`.
    Source = 0x2d,
    /// `account u64`: the restrictions of an account.
    Restrictions = 0x2e,
    /// No field: the numbers of the stored changes. `number u64`: what a change concerns.
    Changes = 0x2f,

    // ---- Queue and fan-in: queue/, fanin.rs.
    /// No field: the next item's number and the depths.
    QueueCounters = 0x30,
    /// `item u64`: the message of an item, its sender and the time of acceptance.
    QueueItem = 0x31,
    /// `item u64`: the numbers of pending deliveries and held recipients.
    QueueItemState = 0x32,
    /// `target group u32`: the next sequence to that group, and the watermark below which all are settled.
    QueueTarget = 0x33,
    /// `target group u32 | sequence u64`: a pending delivery.
    QueuePending = 0x34,
    /// `item u64 | target group u32 | position u32`: a recipient that the target group refused.
    QueueHeld = 0x35,
    /// `item u64`: additional header fields of an open item of the outbound queue.
    OutboundFields = 0x36,
    /// `account u64`: empty; outbound mail of the account is queued as held. `account u64 | 1`: the address
    /// whose forwarded mail is held. `0 u64 | address`: the account of such an address.
    HeldSender = 0x37,
    /// `queue group u32`: the sequences below which keys of that queue are settled and deleted here.
    FanInSource = 0x38,
    /// `queue group u32 | sequence u64`: a delivery of that queue that was applied here.
    FanInKey = 0x39,
    /// No field: the size of the quarantine. `id u64`: the copies of a quarantined message.
    Quarantine = 0x3a,

    // ---- Shared by accounts and queue: reachability.rs.
    /// `tenant u32 | hash 32 | owner kind u8 | owner`: empty; a reference to a blob.
    BlobReachability = 0x40,
    // ---- Accounts (0x41 to 0x6f): account/; details in its tables.rs.
    /// `account u64`: counters, quota and usage of an account.
    AccountState = 0x41,
    /// `account u64 | mailbox u32`: the data of a mailbox that seldom changes.
    Mailbox = 0x42,
    /// `account u64 | mailbox u32`: the data of a mailbox that changes with every message.
    MailboxCounters = 0x43,
    /// `account u64 | mailbox u32`: the keywords used in the mailbox; no row when there are none.
    MailboxKeywords = 0x44,
    /// `account u64 | name in ASCII lower case, text 0 | name text`: the mailbox's id.
    MailboxByName = 0x45,
    /// `account u64 | name text`: empty; a subscribed name.
    Subscription = 0x46,
    /// `account u64 | mailbox u32 | uid u32`: a message in a mailbox.
    Instance = 0x47,
    /// `account u64 | mailbox u32 | modseq u64 | uid u32`: empty; the instances by their last change.
    InstanceByModSeq = 0x48,
    /// `account u64 | mailbox u32 | modseq u64`: the UIDs expunged by this change.
    Tombstones = 0x49,
    /// `account u64 | email u64`: a message's sizes, dates, thread and summary.
    Email = 0x4a,
    /// `account u64 | email u64`: a message's prefix and recipe.
    EmailContent = 0x4b,
    /// `account u64 | email u64`: the blobs in the recipe; no row when there are none.
    EmailBlobs = 0x4c,
    /// `account u64 | email u64 | mailbox u32 | uid u32`: empty; the instances of a message.
    EmailInstance = 0x4d,
    /// `account u64 | keyed hash 16`: the thread of a Message-ID and the number of messages that refer to it.
    ThreadKey = 0x4e,
    /// `account u64 | modseq u64`: the objects changed at this mod-sequence.
    ChangeLog = 0x4f,
    /// `account u64`: the POP3 session that has locked the maildrop, and until when.
    MaildropLock = 0x50,
    /// `day u32 | account u64 | keyed hash 16`: the delivery time of a message, to detect duplicates.
    DuplicateDelivery = 0x51,
    /// `domain u32`: the usage of a domain's accounts in this group.
    DomainUsage = 0x52,
    /// No field: counters of the group that belong to no account.
    AccountsGroup = 0x53,
    /// `account u64 | keyed hash 16`: the copy in Sent of a submitted message of this Message-ID.
    SentCopy = 0x54,
    /// `account u64 | copy u64 | part u8`: a COPY in steps; part 0 is the plan, part 1 the progress.
    Copy = 0x55,
    /// `owner u64 | kind u8 | fields`: address books, also in the directory group; the kinds are in `contacts/rows.rs`.
    Contacts = 0x56,
    /// `account u64 | email u64`: size and recipe of content that is not mail, such as the photo of a card.
    AttachedContent = 0x57,

    // ---- Deleted mail: deleted.rs, account/deleted/, directory/removed/.
    /// No field, in any group: the totals of deleted mail and removed accounts; no row while deletions are final.
    Retained = 0x58,
    /// `account u64 | email u64`: when a message was deleted, and its last instance.
    DeletedEmail = 0x59,
    /// `account u64 | deleted u64 | email u64`: empty; the deleted messages by their time.
    DeletedByTime = 0x5a,
    /// `account u64`: the totals of an account's deleted mail; no row when it has none.
    DeletedTotals = 0x5b,
    /// `account u64`: counters, quota and usage of a removed account, and the progress of its purge.
    RetiredAccount = 0x5c,
    /// `account u64`, in the directory group: a removed account, and what its recovery restores.
    RemovedAccount = 0x5d,

    // ---- Placements and moves: directory/placement/, moves/.
    /// `kind u8 | fields`, in the directory group: placements, shards and the rules of sources.
    Placement = 0x5e,
    /// `kind u8 | fields`, in any group: moves of accounts, and the redirects that they leave.
    Move = 0x5f,

    // ---- Outbound queue: queue/outbound/; the records are in its rows.rs.
    /// No field: the next numbers, the depths, and the earliest time of each line of the timeline.
    OutboundCounters = 0x70,
    /// `item u64`: the immutable data of an item, until it is deleted.
    OutboundItem = 0x71,
    /// `item u64`: the numbers of open recipients and unsent reports; no row once the item is closed.
    OutboundItemState = 0x72,
    /// `item u64`: the message of an open item.
    OutboundContent = 0x73,
    /// `item u64 | position u32`: a recipient and its state.
    OutboundRecipient = 0x74,
    /// `item u64 | position u32 | attempt u32`: the result of a delivery attempt.
    OutboundAttempt = 0x75,
    /// `destination text 0 | class u8 | due u64 | item u64 | position u32`: empty; a waiting recipient.
    OutboundWaiting = 0x76,
    /// `destination text 0 | item u64 | position u32`: empty; a recipient that waits because the destination was
    /// unreachable.
    OutboundUnreached = 0x77,
    /// `destination text`: counters, the first waiting recipient, and the time since when it has been unreachable.
    OutboundDestination = 0x78,
    /// `line u8 | time u64 | subject`: empty; destinations, timers, leases and closed items by their time.
    OutboundTimeline = 0x79,
    /// `epoch u64`: a lease.
    OutboundLease = 0x7a,
    /// `epoch u64 | item u64 | position u32`: empty; a recipient taken by a worker.
    OutboundTaken = 0x7b,
    /// `kind u8 | sender`: the number of the sender's open recipients.
    OutboundSender = 0x7c,
    /// `message id text 0 | item u64`: empty.
    OutboundMessageId = 0x7d,
    /// `day u32 | keyed hash 16`: the acceptance time and item of a message, to detect duplicates.
    OutboundDuplicate = 0x7e,
    /// `item u64 | position u32`: since when a waiting recipient has been tried, postponed, or had local faults.
    OutboundDeliveryTime = 0x7f,
}

impl Table {
    /// Whether the table is replicated, part of snapshots, and compared between replicas.
    #[must_use]
    pub const fn is_truth(self) -> bool {
        (self as u8) < DERIVED_FROM
    }
}

impl Space {
    /// The eight bytes that each key of the space begins with.
    #[must_use]
    pub fn prefix(self) -> [u8; SPACE_BYTES] {
        let mut prefix = [0; SPACE_BYTES];
        prefix[..4].copy_from_slice(&self.group.get().to_be_bytes());
        prefix[4..].copy_from_slice(&self.generation.to_be_bytes());
        prefix
    }

    /// All keys of the space.
    #[must_use]
    pub fn range(self) -> KeyRange {
        KeyRange::prefix(self.prefix())
    }

    /// The keys of the replicated tables: the content of snapshots and of comparisons between replicas.
    #[must_use]
    pub fn truth(self) -> KeyRange {
        let mut end = self.prefix().to_vec();
        end.push(DERIVED_FROM);
        KeyRange::new(self.prefix(), end)
    }

    /// The key prefix of a table.
    #[must_use]
    pub fn key(self, table: Table) -> Key {
        let mut key = Vec::with_capacity(48);
        key.extend_from_slice(&self.prefix());
        key.push(table as u8);
        Key(key)
    }
}

/// A key under construction: fields are appended in order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Key(Vec<u8>);

impl Key {
    /// Appends one byte.
    #[must_use]
    pub fn u8(mut self, field: u8) -> Self {
        self.0.push(field);
        self
    }

    /// Appends a number.
    #[must_use]
    pub fn u32(mut self, field: u32) -> Self {
        self.0.extend_from_slice(&field.to_be_bytes());
        self
    }

    /// Appends a number.
    #[must_use]
    pub fn u64(mut self, field: u64) -> Self {
        self.0.extend_from_slice(&field.to_be_bytes());
        self
    }

    /// Appends bytes of a fixed length, or as the last field.
    #[must_use]
    pub fn bytes(mut self, field: &[u8]) -> Self {
        self.0.extend_from_slice(field);
        self
    }

    /// Appends a text and a terminating zero byte.
    #[must_use]
    pub fn text(self, field: &str) -> Self {
        self.bytes(field.as_bytes()).u8(0)
    }

    /// Appends an address in canonical form as `domain 0 local part`, so that the addresses of a domain are adjacent.
    #[must_use]
    pub fn address(self, address: &Address) -> Self {
        self.text(address.domain().as_str()).bytes(address.local_canonical().as_bytes())
    }

    /// All keys that begin with this one.
    #[must_use]
    pub fn range(&self) -> KeyRange {
        KeyRange::prefix(self.0.as_slice())
    }

    /// Keys from this one to before `end`.
    #[must_use]
    pub fn to(self, end: Self) -> KeyRange {
        KeyRange::new(self.0, end.0)
    }
}

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl From<Key> for Vec<u8> {
    fn from(key: Key) -> Self {
        key.0
    }
}

/// The fields of a stored key, read in order.
#[derive(Clone, Copy, Debug)]
pub struct Fields<'k>(&'k [u8]);

impl<'k> Fields<'k> {
    /// The fields after space and table.
    ///
    /// # Errors
    /// [`EngineError::Inconsistent`] when the key is shorter than these.
    pub fn of(key: &'k [u8]) -> Result<Self, EngineError> {
        key.get(SPACE_BYTES + 1..).map(Self).ok_or_else(|| short(key))
    }

    /// The next byte.
    ///
    /// # Errors
    /// [`EngineError::Inconsistent`] when there is none.
    pub fn u8(&mut self) -> Result<u8, EngineError> {
        Ok(self.array::<1>()?[0])
    }

    /// The next number.
    ///
    /// # Errors
    /// [`EngineError::Inconsistent`] when there are not enough bytes.
    pub fn u32(&mut self) -> Result<u32, EngineError> {
        self.array().map(u32::from_be_bytes)
    }

    /// The next number.
    ///
    /// # Errors
    /// [`EngineError::Inconsistent`] when there are not enough bytes.
    pub fn u64(&mut self) -> Result<u64, EngineError> {
        self.array().map(u64::from_be_bytes)
    }

    /// The next `N` bytes.
    ///
    /// # Errors
    /// [`EngineError::Inconsistent`] when there are not enough.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], EngineError> {
        let (field, rest) = self.0.split_first_chunk::<N>().ok_or_else(|| short(self.0))?;
        self.0 = rest;
        Ok(*field)
    }

    /// The next text, up to a zero byte.
    ///
    /// # Errors
    /// [`EngineError::Inconsistent`] when there is no zero byte or the text is not UTF-8.
    pub fn text(&mut self) -> Result<&'k str, EngineError> {
        let end = self.0.iter().position(|&byte| byte == 0).ok_or_else(|| short(self.0))?;
        let (field, rest) = self.0.split_at(end);
        self.0 = &rest[1..];
        std::str::from_utf8(field).map_err(|_| short(field))
    }

    /// The remaining bytes.
    #[must_use]
    pub const fn rest(self) -> &'k [u8] {
        self.0
    }
}

fn short(key: &[u8]) -> EngineError {
    EngineError::Inconsistent(format!("key is too short or not UTF-8: {key:02x?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPACE: Space = Space { group: GroupId::new(3), generation: 7 };

    #[test]
    fn key_has_space_table_and_big_endian_fields() {
        let key = SPACE.key(Table::QueuePending).u32(0x0102).u64(9);
        assert_eq!(&*key, [0, 0, 0, 3, 0, 0, 0, 7, 0x34, 0, 0, 1, 2, 0, 0, 0, 0, 0, 0, 0, 9]);
        let mut fields = Fields::of(&key).unwrap();
        assert_eq!((fields.u32(), fields.u64(), fields.rest()), (Ok(0x0102), Ok(9), &[][..]));
        assert!(fields.u8().is_err(), "nothing is left");
    }

    #[test]
    fn addresses_of_a_domain_are_adjacent_and_case_insensitive() {
        let key = |text: &str| SPACE.key(Table::Address).address(&Address::parse(text).unwrap());
        assert_eq!(key("Ann@EXAMPLE.org"), key("ann@example.org"));
        assert!(key("zoe@a.example") < key("ann@a.example.net"), "a domain's addresses are not interleaved");
        let domain = SPACE.key(Table::Address).text("a.example").range();
        assert!(!key("ann@a.example.net").starts_with(&domain.start));
    }

    #[test]
    fn replicated_range_ends_at_the_first_derived_table() {
        let range = SPACE.truth();
        let end = range.end.unwrap();
        assert!(SPACE.key(Table::BlobReachability).as_ref() < end.as_slice());
        assert!(Table::BlobReachability.is_truth());
        assert_eq!(end.last(), Some(&0x80));
    }
}
