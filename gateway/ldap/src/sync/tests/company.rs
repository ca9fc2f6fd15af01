//! A source in memory, and a directory for it: the real engine, without Raft.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use securanet_engine::Space;
use securanet_gateway::{
    clock,
    model::{
        Address, Command, DomainName, EmailId, Execute, Freshness, GroupId, Query, StoreError, TenantId,
        account::AccountRef,
        directory::{Destinations, DirectoryCommand, DirectoryQuery, DirectoryReply, Resolution},
        level::{Level, Levels},
        outbound::WorkerId,
        request::{Proposal, Topic},
        source::*,
    },
    store::{Answered, BoxFuture, Content, ContentSink, Executed, Store, client::StoreClient},
};
use securanet_kv::{Durability, KeyValue, memory::MemoryStore};
use tokio::sync::watch;

use super::super::{apply::Run, changes::Position, mirror::Mirror};
use crate::entry::tests::entry;

pub(super) const GATEWAY: WorkerId = WorkerId([1; 16]);

#[derive(Default)]
pub(super) struct Groups {
    state: MemoryStore,
    /// Number of requests.
    pub(super) writes: AtomicU64,
    /// How far the clock of the groups is behind.
    pub(super) behind_millis: AtomicU64,
    /// Whether a node of the previous release keeps the level down.
    pub(super) is_upgrading: AtomicBool,
}

impl Store for Groups {
    fn execute(&self, mut request: Execute) -> BoxFuture<'_, Result<Executed, StoreError>> {
        self.writes.fetch_add(1, Ordering::Relaxed);
        let stamp = clock::now().minus_millis(self.behind_millis.load(Ordering::Relaxed));
        request.deadline = stamp.plus_millis(30_000);
        let space = Space { group: request.group, generation: 0 };
        let mut applied =
            securanet_engine::apply(&self.state, space, &Proposal { stamp, requests: vec![request] }).unwrap();
        self.state.write(applied.batch, Durability::Volatile).unwrap();
        Box::pin(std::future::ready(Ok(Executed { replies: applied.replies.remove(0), index: 1 })))
    }

    fn query(&self, group: GroupId, query: Query, _: Freshness) -> BoxFuture<'_, Result<Answered, StoreError>> {
        let answer = securanet_engine::answer(&self.state, Space { group, generation: 0 }, &query).unwrap();
        Box::pin(std::future::ready(Ok(Answered { answer, index: 1 })))
    }

    fn watch(&self, _: Topic) -> watch::Receiver<u64> {
        watch::channel(0).1
    }

    fn put(&self, _: TenantId, _: Vec<u8>, _: Option<u64>) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        Box::pin(async { Err(StoreError::Busy) })
    }

    fn open(&self, _: GroupId, _: AccountRef, _: EmailId) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>> {
        Box::pin(async { Err(StoreError::NotFound) })
    }

    fn open_outbound(&self, _: GroupId, _: u64) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>> {
        Box::pin(async { Err(StoreError::NotFound) })
    }

    fn accepting(&self) -> Result<(), StoreError> {
        Ok(())
    }

    fn levels(&self) -> Arc<Levels> {
        let level = if self.is_upgrading.load(Ordering::Relaxed) { Level::SIXTH } else { Level::NEWEST };
        Arc::new(Levels::new(vec![level], Vec::new()))
    }
}

/// An address of `c.example`, unless it has a domain.
pub(super) fn address(text: &str) -> Address {
    Address::parse(&if text.contains('@') { text.to_owned() } else { format!("{text}@c.example") }).unwrap()
}

pub(super) struct Company {
    pub(super) groups: Arc<Groups>,
    pub(super) store: StoreClient,
    pub(super) source: Source,
    pub(super) mirror: Mirror,
}

impl Company {
    /// The domain `c.example` with the second name `here.c.example`, and the user `boss`.
    pub(super) async fn new(behind_millis: u64) -> Self {
        let groups = Arc::new(Groups { behind_millis: behind_millis.into(), ..Groups::default() });
        let [domain, second] = ["c.example", "here.c.example"].map(|name| DomainName::parse(name).unwrap());
        let source = Source {
            name: "corp".parse().unwrap(),
            kind: SourceKind::ActiveDirectory,
            servers: vec![Server { host: "dc".to_owned(), port: 636, start_tls: false, site: None }],
            authority: String::new(),
            reader: String::new(),
            reader_password: ReaderPassword::new(String::new()),
            mapping: Mapping::default(),
            exchange: Exchange {
                route: Some("ex".to_owned()),
                second_names: [(second, domain.clone())].into(),
                ..Exchange::default()
            },
        };
        let mirror = Mirror {
            entries: [].into(),
            outside: [].into(),
            deleted: [].into(),
            scope: None,
            position: Position::DirSync(Vec::new()),
            domain: String::new(),
        };
        let mut company = Self { store: StoreClient::new(groups.clone()), groups, source, mirror };
        company.store.execute(GroupId::DIRECTORY, vec![Command::RaiseLevel(Level::NEWEST)]).await.unwrap();
        for command in [
            DirectoryCommand::Initialise { cluster: [1; 16], content_key: [2; 32], login_key: [3; 32], shards: 2 },
            DirectoryCommand::CreateDomain { tenant: TenantId::new(1), name: domain },
            SourceCommand::Put(Box::new(company.source.clone())).into(),
            SourceCommand::RequestSync { source: company.source.name.clone(), allow_removals: false }.into(),
            SourceCommand::TakeLease(company.source.name.clone(), GATEWAY).into(),
        ] {
            company.change(command).await.unwrap();
        }
        company.user("boss", "");
        company
    }

    /// A command of an operator; the error is the refusal.
    pub(super) async fn change(&self, command: DirectoryCommand) -> Result<DirectoryReply, String> {
        match self.store.directory(command).await.unwrap() {
            DirectoryReply::Refused(refusal) => Err(refusal.to_string()),
            reply => Ok(reply),
        }
    }

    /// Adds or replaces an entry; `@` at the end of a value stands for `@c.example`.
    pub(super) fn put(&mut self, name: &str, lines: &str) {
        let entry = entry(name, &format!("{lines}|userAccountControl: 512|").replace("@|", "@c.example|"));
        self.mirror.entries.insert(entry.id.clone(), entry);
    }

    pub(super) fn user(&mut self, name: &str, more: &str) {
        self.put(name, &format!("objectClass: user|sAMAccountName: {name}|mail: {name}@|{more}"));
    }

    pub(super) fn group(&mut self, name: &str, more: &str) {
        self.put(name, &format!("objectClass: group|mail: {name}@|{more}"));
    }

    /// Moves an entry out of the search base.
    pub(super) fn move_out(&mut self, name: &str) {
        self.mirror.outside.extend(self.mirror.entries.remove_entry(&EntryId::new(name.as_bytes()).unwrap()));
    }

    pub(super) fn delete(&mut self, name: &str) {
        let id = EntryId::new(name.as_bytes()).unwrap();
        self.mirror.entries.remove(&id).or_else(|| self.mirror.outside.remove(&id));
    }

    pub(super) async fn run(&self, by: Option<WorkerId>, allow_removals: bool) -> SyncReport {
        Run { store: &self.store, source: &self.source, mirror: &self.mirror, by, allow_removals }
            .execute()
            .await
            .unwrap()
    }

    /// A run; checks that a dry run has announced it and that a second one writes nothing.
    pub(super) async fn sync(&self) -> SyncReport {
        let writes = || self.groups.writes.load(Ordering::Relaxed);
        let (before, announced) = (writes(), self.run(None, false).await);
        assert_eq!(writes(), before, "a dry run has written");
        let report = self.run(Some(GATEWAY), false).await;
        assert_eq!((&announced.conflicts, &announced.failure), (&report.conflicts, &report.failure));
        let (before, again) = (writes(), self.run(Some(GATEWAY), false).await);
        assert_eq!((writes(), again.changes), (before, Vec::new()), "a second run has written");
        report
    }

    /// Local parts of the accounts, then `forwarder>target via route`.
    pub(super) async fn resolve(&self, text: &str) -> String {
        let found = match self.store.resolve(DirectoryQuery::Resolve(address(text)), |_| true).await.unwrap() {
            Resolution::Local(found) => found,
            other => return format!("{other:?}"),
        };
        self.describe(&found).await
    }

    /// What becomes of a sender's mail: the rule that refuses it, or the recipients.
    pub(super) async fn send(&self, to: &str, sender: &str, is_authenticated: bool) -> String {
        let sender = MailSender { address: Some(address(sender)), is_authenticated };
        match self.store.admission(&address(to), &sender, Freshness::Now).await.unwrap() {
            Admission { remaining: Some(found), .. } => self.describe(&found).await,
            Admission { rule: RecipientRule::Normal | RecipientRule::Elsewhere(..), .. } => self.resolve(to).await,
            Admission { rule, .. } => format!("{rule:?}"),
        }
    }

    pub(super) async fn state(&self, name: &str) -> UserState {
        self.login(name).await.link.unwrap().state
    }

    async fn describe(&self, found: &Destinations) -> String {
        let routes = self.store.exchange_routes(&found.onward).await.unwrap();
        let onward = found.onward.iter().zip(routes);
        let onward = onward.map(|(to, route)| {
            format!("{}>{} via {}", to.by.local(), to.address.local(), route.as_deref().unwrap_or("mx"))
        });
        found
            .accounts
            .iter()
            .map(|account| account.address.local().to_owned())
            .chain(onward)
            .collect::<Vec<_>>()
            .join(", ")
    }

    pub(super) async fn login(&self, name: &str) -> LoginData {
        match self.store.query_source(SourceQuery::Login(name.to_owned()), Freshness::Now).await.unwrap() {
            SourceAnswer::Login(data) => *data,
            other => panic!("{other:?}"),
        }
    }

    pub(super) async fn rule(&self, to: &str, sender: Option<&str>) -> RecipientRule {
        self.store.recipient_rule(&address(to), sender.map(address).as_ref(), Freshness::Now).await.unwrap()
    }
}
