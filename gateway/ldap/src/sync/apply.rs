//! One run: plans, and writes the differences to the directory in batches.
//!
//! The order is addresses, rules for senders, mailboxes in the shards, relations. A run that is interrupted leaves an account without
//! relations, so the next run creates its mailboxes.

use std::collections::BTreeMap;

use securanet_gateway::{
    clock,
    model::{
        Address, Command, GroupId, Reply, StoreError,
        account::{AccountCommand, AccountReply},
        directory::{DirectoryReply, Quota},
        level::Level,
        outbound::WorkerId,
        placement::{DistinguishedName, SourceRule},
        policy::Scope,
        queries, record,
        source::{
            EntryId, EntryKind, EntryValues, RETENTION, Relations, SenderRules, Source, SourceCommand, StoredEntry,
            SyncChange, SyncReport,
        },
    },
    store::client::{AccountLocation, StoreClient},
};

use super::{
    Domains,
    changes::Position,
    claims::{self, Existing},
    groups,
    mirror::Mirror,
    plan::{self, Inputs, Plan, Stored, describe, describe_change},
    relations,
};
use crate::schema::{Field, Schema};

/// Commands in one request, and their bytes. The group applies a batch in some tens of milliseconds.
const BATCH_COMMANDS: usize = 100;
const BATCH_BYTES: usize = 128 * 1024;
/// Addresses in one query.
const ADDRESSES_PER_QUERY: usize = 2000;

/// A change to an entry, and its line in the report.
type Change = (EntryId, SyncChange, String);

/// One run.
pub(super) struct Run<'a> {
    pub(super) store: &'a StoreClient,
    pub(super) source: &'a Source,
    pub(super) mirror: &'a Mirror,
    /// The holder of the lease; `None`: nothing is written.
    pub(super) by: Option<WorkerId>,
    pub(super) allow_removals: bool,
}

impl Run<'_> {
    pub(super) async fn execute(&self) -> Result<SyncReport, StoreError> {
        let stored = self.stored().await?;
        let domains = Domains::read(self.store, &self.source.exchange).await?;
        let inputs = Inputs {
            mirror: self.mirror,
            stored: &stored,
            domains: &domains,
            has_route: self.source.exchange.route.is_some(),
            has_sender_rules: self.store.supports_sender_rules(),
            now: clock::now(),
        };
        let mut plan = inputs.wanted();
        let existing = self.existing(inputs.new_addresses(&plan)).await?;
        claims::resolve(&inputs, &mut plan, &existing);
        groups::hand_over(&inputs, &mut plan, &existing);
        let mut report = self.begin_report(&mut plan);
        let refusal = || inputs.refusal(&plan).filter(|_| !self.allow_removals).map(|refusal| self.explain(&refusal));
        report.failure = self.unreadable(&inputs).or_else(refusal);
        if report.failure.is_some() && self.by.is_some() {
            let withdraw = |(id, values): (EntryId, EntryValues)| put_values(&stored, &id, &values);
            self.write(inputs.withdrawals().into_iter().map(withdraw).collect(), &mut report).await?;
        } else {
            self.apply(&inputs, plan, &existing, &mut report).await?;
        }
        report.changed = report.changes.len() as u64;
        report.changes.sort_unstable();
        Ok(report)
    }

    async fn apply(
        &self,
        inputs: &Inputs<'_>,
        mut plan: Plan,
        existing: &Existing,
        report: &mut SyncReport,
    ) -> Result<(), StoreError> {
        self.write_locations(&plan, report).await?;
        let is_written = self.write_values(inputs.stored, &mut plan, report).await?;
        let changed = if is_written { Some(self.stored().await?) } else { None };
        let stored = changed.as_ref().unwrap_or(inputs.stored);
        let mut wanted = relations::plan(inputs, &plan.values, existing);
        report.conflicts.append(&mut wanted.conflicts);
        report.notes.append(&mut wanted.notes);
        // A list must not get members while it lacks its restrictions.
        for id in self.write_rules(wanted.rules, &plan, report).await? {
            if matches!(wanted.relations.get(&id), Some(Relations::List { .. })) {
                wanted.relations.remove(&id);
            }
        }
        self.write_relations(stored, &plan, wanted.relations, report).await?;
        self.remove_expired(stored, &plan, report).await
    }

    /// Each user of Active Directory has a state. Without it, disabled users would count as enabled.
    fn unreadable(&self, inputs: &Inputs<'_>) -> Option<String> {
        let first = inputs.unreadable().next()?;
        let schema = Schema::new(self.source.kind, &self.source.mapping);
        Some(format!(
            "{} of {} users cannot be read, such as that of {}, so nothing is created or removed; give the service \
             account {} the permission \"Read all properties\" for users, and do not use the port of the global catalog",
            schema.as_ref().map_or("the state", |schema| schema.of(Field::Control)),
            inputs.unreadable().count(),
            first.dn.as_str(),
            self.source.reader
        ))
    }

    fn begin_report(&self, plan: &mut Plan) -> SyncReport {
        let mut notes = std::mem::take(&mut plan.notes);
        if matches!(self.mirror.position, Position::Usn(..)) {
            let domain = &self.mirror.domain;
            let reader = &self.source.reader;
            let text = "the service account may not use DirSync, so each change of the controller causes a full read";
            notes.insert(
                0,
                format!("{text}; to allow it: dsacls \"{domain}\" /G \"{reader}:CA;Replicating Directory Changes\""),
            );
        }
        SyncReport {
            summary: plan.summary(),
            conflicts: std::mem::take(&mut plan.conflicts),
            notes,
            ..SyncReport::default()
        }
    }

    fn explain(&self, refusal: &str) -> String {
        format!(
            "{refusal}, so nothing is created or removed; check the search base, the filter and the permissions of the service \
             account, or allow it once: `securanet source sync {} --allow-removals`",
            self.source.name
        )
    }

    async fn stored(&self) -> Result<Stored, StoreError> {
        Ok(self
            .store
            .source_entries(&self.source.name)
            .await?
            .into_iter()
            .map(|entry| (entry.id.clone(), entry))
            .collect())
    }

    async fn existing(&self, addresses: Vec<Address>) -> Result<Existing, StoreError> {
        let mut existing = Existing::new();
        for some in addresses.chunks(ADDRESSES_PER_QUERY) {
            let found = self.store.read(queries::existing_addresses(some.to_vec())).await?;
            existing.extend(found.into_iter().map(|(address, of)| (address.canonical(), of)));
        }
        Ok(existing)
    }

    /// Stores the distinguished names of users, if the source has rules that place accounts by them.
    async fn write_locations(&self, plan: &Plan, report: &mut SyncReport) -> Result<(), StoreError> {
        let name = &self.source.name;
        if self.store.store().level(GroupId::DIRECTORY) < Level::PLACEMENTS {
            return Ok(());
        }
        let mut rules = self.store.read(queries::source_rules()).await?;
        rules.retain(|rule| rule.source == *name);
        let has_rules = !rules.is_empty();
        report.notes.extend(self.unmatched(&rules, plan));
        let mut stored = BTreeMap::<EntryId, String>::new();
        loop {
            let after = stored.keys().next_back().cloned();
            let page = self.store.read(queries::entry_locations(name.clone(), after)).await?;
            if page.is_empty() {
                break;
            }
            stored.extend(page);
        }
        let locate = |id: &EntryId, dn| (id.clone(), SyncChange::Locate(id.clone(), dn), String::new());
        let mut changes: Vec<Change> = Vec::new();
        for (id, _) in plan.values.iter().filter(|(_, values)| has_rules && matches!(values.kind, EntryKind::User(_))) {
            let before = stored.remove(id);
            let dn = self.mirror.get(id).map(|entry| entry.dn.for_server());
            changes.extend(dn.filter(|dn| before.as_deref() != Some(*dn)).map(|dn| locate(id, Some(dn.to_owned()))));
        }
        // Names that are no longer updated would mislead a later rule.
        changes.extend(stored.keys().map(|id| locate(id, None)));
        self.write(changes, report).await.map(drop)
    }

    /// A note for each rule without users: after a typing error or a renamed unit, accounts would be placed elsewhere.
    fn unmatched(&self, rules: &[SourceRule], plan: &Plan) -> Vec<String> {
        let parse = |text: &str| DistinguishedName::parse(text).ok();
        let mut open: BTreeMap<String, &SourceRule> =
            rules.iter().filter_map(|rule| Some((parse(&rule.under)?.canonical(), rule))).collect();
        for (id, _) in plan.values.iter().filter(|(_, values)| matches!(values.kind, EntryKind::User(_))) {
            if open.is_empty() {
                break;
            }
            if let Some(name) = self.mirror.get(id).and_then(|entry| parse(entry.dn.for_server())) {
                for above in name.upwards() {
                    open.remove(&above);
                }
            }
        }
        let note = |rule: &SourceRule| {
            format!("the rule for placement {} matches no user: none is under {}", rule.placement, rule.under)
        };
        open.into_values().map(note).collect()
    }

    /// Returns whether anything was written. Afterwards the plan has the values that the directory has.
    async fn write_values(
        &self,
        stored: &Stored,
        plan: &mut Plan,
        report: &mut SyncReport,
    ) -> Result<bool, StoreError> {
        let before = |id: &EntryId| stored.get(id).and_then(|stored| stored.values.as_ref());
        let put = |id: &EntryId, values: &EntryValues| put_values(stored, id, values);
        let removed = stored.keys().filter(|id| !plan.values.contains_key(id));
        let removals = removed.filter_map(|id| {
            Some((id.clone(), SyncChange::Remove(id.clone()), format!("remove {}", describe(before(id)?))))
        });
        let changed = plan.values.iter().filter(|(id, values)| before(id) != Some(values));
        let changes: Vec<Change> = removals.chain(changed.map(|(id, values)| put(id, values))).collect();
        let is_written = !changes.is_empty() && self.by.is_some();
        let mut states = Vec::new();
        for id in self.write(changes, report).await? {
            let kept = plan.values.remove(&id).and_then(|wanted| plan::unchanged(stored.get(&id), &wanted));
            states.extend(kept.iter().filter(|kept| before(&id) != Some(kept)).map(|kept| put(&id, kept)));
            plan.values.extend(kept.map(|kept| (id, kept)));
        }
        self.write(states, report).await?;
        Ok(is_written)
    }

    /// Returns the entries whose rules were refused.
    async fn write_rules(
        &self,
        mut wanted: BTreeMap<EntryId, Option<SenderRules>>,
        plan: &Plan,
        report: &mut SyncReport,
    ) -> Result<Vec<EntryId>, StoreError> {
        let stored = self.store.sender_rules(&self.source.name).await?;
        wanted.retain(|id, rules| stored.get(id) != rules.as_ref());
        let change = |(id, rules): (EntryId, _)| {
            let line = format!("set accepted senders of {}", describe(&plan.values[&id]));
            (id.clone(), SyncChange::PutSenderRules(id, rules), line)
        };
        self.write(wanted.into_iter().map(change).collect(), report).await
    }

    async fn write_relations(
        &self,
        stored: &Stored,
        plan: &Plan,
        mut wanted: BTreeMap<EntryId, Relations>,
        report: &mut SyncReport,
    ) -> Result<(), StoreError> {
        wanted.retain(|id, relations| stored.get(id).and_then(|stored| stored.relations.as_ref()) != Some(relations));
        self.provision(wanted.iter().filter_map(|(id, relations)| Some((stored.get(id)?, relations)))).await?;
        let change = |(id, relations): (EntryId, Relations)| {
            let line = match &relations {
                Relations::List { members, .. } => {
                    format!("set members of {} ({})", describe(&plan.values[&id]), members.len())
                }
                Relations::User { .. } => {
                    format!("set quota, forwarding and delegates of {}", describe(&plan.values[&id]))
                }
            };
            let is_first = stored.get(&id).is_none_or(|stored| stored.relations.is_none());
            let is_empty = matches!(&relations, Relations::User { quota_bytes: None, forwarding: None, delegates } if delegates.is_empty());
            (
                id.clone(),
                SyncChange::PutRelations(id, relations),
                if is_first && is_empty { String::new() } else { line },
            )
        };
        let refused = self.write(wanted.clone().into_iter().map(&change).collect(), report).await?;
        // A forwarding that would form a loop must not hold back the quota and the delegates.
        let mut rest = Vec::new();
        for id in refused {
            if let Some(Relations::User { quota_bytes, forwarding: Some(_), delegates }) = wanted.remove(&id) {
                let relations = Relations::User { quota_bytes, forwarding: None, delegates };
                if stored.get(&id).and_then(|stored| stored.relations.as_ref()) != Some(&relations) {
                    rest.push(change((id, relations)));
                }
            }
        }
        self.write(rest, report).await.map(drop)
    }

    /// Creates the mailboxes of new accounts, and sets the quotas in their shards.
    async fn provision(&self, changed: impl Iterator<Item = (&StoredEntry, &Relations)>) -> Result<(), StoreError> {
        let mut by_shard: BTreeMap<GroupId, Vec<Command>> = BTreeMap::new();
        let quota_of = |relations: &Relations| {
            if let Relations::User { quota_bytes, .. } = relations { *quota_bytes } else { None }
        };
        for (stored, wanted) in changed.filter(|_| self.by.is_some()) {
            let Some(account) = &stored.account else { continue };
            let is_changed = stored.relations.as_ref().and_then(quota_of) != quota_of(wanted);
            let quota = if is_changed { Quota { bytes_max: quota_of(wanted), ..account.quota } } else { account.quota };
            let command = AccountCommand::Provision { tenant: account.tenant, domain: account.domain, quota };
            by_shard
                .entry(account.group)
                .or_default()
                .push(Command::Account(AccountLocation::of(account).account, command));
        }
        for (shard, commands) in by_shard {
            for batch in commands.chunks(BATCH_COMMANDS) {
                let replies = self.store.execute(shard, batch.to_vec()).await?.replies;
                if let Some(reply) = replies.iter().find(|reply| **reply != Reply::Account(AccountReply::Done)) {
                    return Err(StoreError::Unavailable(format!("mailboxes not created in group {shard}: {reply:?}")));
                }
            }
        }
        Ok(())
    }

    /// Removes the accounts of users who have been missing for longer than policy retains them.
    async fn remove_expired(&self, stored: &Stored, plan: &Plan, report: &mut SyncReport) -> Result<(), StoreError> {
        for entry in stored
            .values()
            .filter(|entry| plan::is_missing(entry.values.as_ref()) && plan::is_missing(plan.values.get(&entry.id)))
        {
            let Some(account) = &entry.account else { continue };
            let days = self.store.policy(RETENTION, Scope::Account(account.id)).await?.parse::<u64>();
            if days.is_ok_and(|days| clock::now().millis_since(entry.changed) > days * 24 * 3_600_000) {
                if self.by.is_some() {
                    self.store.delete_account(account).await?;
                    tracing::info!(source = %self.source.name, account = %account.address, "account of a deleted user removed");
                }
                report.changes.push(format!("remove account {} with its mail", account.address));
            }
        }
        Ok(())
    }

    /// Writes changes; returns the entries whose change was refused. One change may need another, such as an address that
    /// moves between entries, so refused ones are repeated while others succeed.
    async fn write(&self, mut changes: Vec<Change>, report: &mut SyncReport) -> Result<Vec<EntryId>, StoreError> {
        loop {
            let count = changes.len();
            let refusals = self.send(&changes).await?;
            let (refused, done): (Vec<_>, Vec<_>) =
                changes.into_iter().zip(refusals).partition(|(_, refusal)| refusal.is_some());
            report.changes.extend(done.into_iter().map(|((.., line), _)| line).filter(|line| !line.is_empty()));
            if refused.len() == count {
                report.conflicts.extend(
                    refused.iter().filter_map(|((.., line), why)| Some(format!("cannot {line}: {}", why.as_ref()?))),
                );
                return Ok(refused.into_iter().map(|((id, ..), _)| id).collect());
            }
            changes = refused.into_iter().map(|(change, _)| change).collect();
        }
    }

    /// For each change, the directory's refusal.
    async fn send(&self, changes: &[Change]) -> Result<Vec<Option<String>>, StoreError> {
        let Some(by) = self.by else { return Ok(vec![None; changes.len()]) };
        let mut refusals = Vec::new();
        let mut batch = Vec::new();
        let mut size_bytes = 0;
        for (number, (_, change, _)) in changes.iter().enumerate() {
            size_bytes += record::encode(change).len();
            batch.push(Command::Directory(
                SourceCommand::Sync(self.source.name.clone(), by, Box::new(change.clone())).into(),
            ));
            if batch.len() < BATCH_COMMANDS && size_bytes < BATCH_BYTES && number + 1 < changes.len() {
                continue;
            }
            size_bytes = 0;
            for reply in self.store.execute(GroupId::DIRECTORY, std::mem::take(&mut batch)).await?.replies {
                refusals.push(match reply {
                    Reply::Directory(DirectoryReply::Refused(refusal)) => Some(refusal.to_string()),
                    Reply::Directory(_) => None,
                    other => return Err(StoreError::Unavailable(format!("the result of a commit is {other:?}"))),
                });
            }
        }
        Ok(refusals)
    }
}

fn put_values(stored: &Stored, id: &EntryId, values: &EntryValues) -> Change {
    let before = stored.get(id).and_then(|stored| stored.values.as_ref());
    (id.clone(), SyncChange::PutValues(id.clone(), values.clone()), describe_change(before, values))
}
