//! A source in memory, and a directory group for it.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use securanet_gateway::{
    clock,
    model::{
        Address, DomainName, Freshness, TenantId,
        directory::{Destinations, DirectoryCommand, DirectoryQuery, DirectoryReply, Resolution},
        level::Level,
        outbound::WorkerId,
        source::*,
    },
    store::client::StoreClient,
};
use securanet_test_store::{Clock, Setup, TestStore};

use super::super::{apply::Run, changes::Position, mirror::Mirror};
use crate::entry::tests::entry;

pub(super) const GATEWAY: WorkerId = WorkerId([1; 16]);

/// An address of `c.example`, unless it has a domain.
pub(super) fn address(text: &str) -> Address {
    Address::parse(&if text.contains('@') { text.to_owned() } else { format!("{text}@c.example") }).unwrap()
}

pub(super) struct Company {
    pub(super) groups: Arc<TestStore>,
    /// How far the clock of the groups is behind.
    pub(super) behind_millis: Arc<AtomicU64>,
    pub(super) store: StoreClient,
    pub(super) source: Source,
    pub(super) mirror: Mirror,
}

impl Company {
    /// The domain `c.example` with the second name `here.c.example`, and the user `boss`.
    pub(super) async fn new(behind_millis: u64) -> Self {
        Self::of_level(Level::NEWEST, behind_millis).await
    }

    /// The same in a cluster of this level.
    pub(super) async fn of_level(level: Level, behind_millis: u64) -> Self {
        let behind_millis = Arc::new(AtomicU64::new(behind_millis));
        let behind = behind_millis.clone();
        let clock: Clock = Arc::new(move || clock::now().minus_millis(behind.load(Ordering::Relaxed)));
        let groups = Arc::new(TestStore::with(Setup { level, clock: Some(clock), ..Setup::default() }));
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
        let mut company = Self { store: groups.client(), groups, behind_millis, source, mirror };
        for command in [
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
        let writes = || self.groups.records().requests.len();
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
