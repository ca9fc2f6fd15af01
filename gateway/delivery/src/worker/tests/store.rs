//! The test store with one shard and the test's clock, and the faults that the worker must survive.
//!
//! Addresses resolve by a script, so that a test can give them any resolution at any time.

use std::{collections::BTreeMap, ops::Deref, sync::Arc, time::Duration};

use parking_lot::Mutex;
use securanet_gateway::model::{
    AccountId, Address, Answer, Command, DomainId, Epoch, Query, Reply, StoreError, TenantId, UnixMillis,
    content::{NewMessage, Sealed},
    directory::{DirectoryAnswer, DirectoryQuery, LocalRecipient, Resolution},
    level::Level,
    outbound::{OutboundAnswer, OutboundCommand, OutboundQuery, OutboundReply},
};
use securanet_test_store::{Call, Queried, Setup, TestStore, paused_clock};

use super::{super::Clock, GROUP};

/// The content of every item, unless a test sets another one.
const MESSAGE: &[u8] = b"From: ann@example.org\r\nSubject: hello\r\n\r\nIt works.\r\n";
const START: UnixMillis = UnixMillis::new(1_700_000_000_000);

pub(super) struct EngineStore {
    store: Arc<TestStore>,
    script: Arc<Mutex<Script>>,
}

/// What the hooks of the store do.
#[derive(Default)]
struct Script {
    is_unavailable: bool,
    /// The content of all items.
    content: Option<&'static str>,
    /// The content of single items.
    contents: BTreeMap<u64, &'static str>,
    slow_content: Duration,
    /// Remaining panics.
    panics: Panics,
    refuses_content: bool,
    refuses_results: bool,
    /// The outbound queue accepts no new messages.
    is_closed: bool,
    resolutions: BTreeMap<String, Resolution>,
}

/// How often the store panics at a query for due recipients and at these commands.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Panics {
    pub(super) due: u32,
    pub(super) take: u32,
    pub(super) settle: u32,
}

fn panic_if(left: &mut u32, at: &str) {
    let panics = *left > 0;
    *left = left.saturating_sub(1);
    assert!(!panics, "a test's panic at {at}");
}

/// The metadata of [`MESSAGE`].
pub(super) fn message() -> NewMessage {
    NewMessage {
        size_bytes: MESSAGE.len() as u64,
        recipe: Sealed::plain(1, MESSAGE.to_vec()),
        blobs: Vec::new(),
        summary: Sealed::plain(1, Vec::new()),
        thread_keys: Vec::new(),
        internal_date: None,
    }
}

impl Deref for EngineStore {
    type Target = Arc<TestStore>;

    fn deref(&self) -> &Self::Target {
        &self.store
    }
}

impl EngineStore {
    /// A group of the newest level.
    pub(super) fn new() -> Self {
        Self::of_level(Level::NEWEST)
    }

    pub(super) fn of_level(level: Level) -> Self {
        let store = TestStore::with(Setup { level, shards: 1, clock: Some(paused_clock(START)), ..Setup::default() });
        let script = Arc::<Mutex<Script>>::default();
        let own = script.clone();
        store.fail(move |call| own.lock().failure(call));
        let own = script.clone();
        store.delay(move |call| match call {
            Call::Open => Some(Box::pin(tokio::time::sleep(own.lock().slow_content))),
            _ => None,
        });
        let own = script.clone();
        store.script_answers(move |queried| own.lock().resolution(&queried.query));
        let own = script.clone();
        store.edit_answers(move |queried, answer| own.lock().replace_content(queried, answer));
        // In weeks of paused time the worker sends millions of queries, whose records no test needs.
        let store = Arc::new(store);
        let own = Arc::downgrade(&store);
        store.edit_answers(move |_, _| own.upgrade().iter().for_each(|store| store.records().queries.clear()));
        Self { store, script }
    }

    /// Sets the number of panics.
    pub(super) fn set_panics(&self, panics: Panics) {
        self.script.lock().panics = panics;
    }

    /// Remaining panics.
    pub(super) fn panics(&self) -> Panics {
        self.script.lock().panics
    }

    /// Sets whether reading content fails.
    pub(super) fn refuse_content(&self, refuse: bool) {
        self.script.lock().refuses_content = refuse;
    }

    /// Sets whether results are committed. If not, the command fails as busy.
    pub(super) fn set_settling(&self, settling: bool) {
        self.script.lock().refuses_results = !settling;
    }

    /// Sets whether new outbound messages are rejected as busy.
    pub(super) fn close_queue(&self, closed: bool) {
        self.script.lock().is_closed = closed;
    }

    /// Sets the resolution of an address.
    pub(super) fn resolve(&self, address: &str, to: Resolution) {
        self.script.lock().resolutions.insert(address.to_owned(), to);
    }

    /// Sets how long opening an item's content takes.
    pub(super) fn set_slow_content(&self, slow: Duration) {
        self.script.lock().slow_content = slow;
    }

    /// Sets the content of every item.
    pub(super) fn set_content(&self, content: &'static str) {
        self.script.lock().content = Some(content);
    }

    /// Sets the content of one item, which may not exist yet.
    pub(super) fn set_content_of(&self, item: u64, content: &'static str) {
        self.script.lock().contents.insert(item, content);
    }

    /// The test's clock.
    pub(super) fn clock(&self) -> Clock {
        let store = self.store.clone();
        Arc::new(move || store.now())
    }

    /// Sets whether the store responds.
    pub(super) fn set_available(&self, available: bool) {
        self.script.lock().is_unavailable = !available;
    }

    /// Number of committed requests.
    pub(super) fn commits(&self) -> u64 {
        self.records().commits
    }

    /// The content of all stored messages, as text.
    pub(super) fn written(&self) -> Vec<String> {
        self.contents().iter().map(|content| String::from_utf8_lossy(content).into_owned()).collect()
    }

    /// Commits one command.
    pub(super) async fn command(&self, command: OutboundCommand) -> OutboundReply {
        match self.client().execute(GROUP, vec![Command::Outbound(command)]).await.unwrap().replies.pop() {
            Some(Reply::Outbound(reply)) => reply,
            other => panic!("{other:?}"),
        }
    }
}

impl Script {
    fn failure(&mut self, call: Call<'_>) -> Option<StoreError> {
        match call {
            Call::Execute(_) | Call::Query(_) | Call::Put | Call::Open if self.is_unavailable => {
                Some(StoreError::Unavailable("no quorum".to_owned()))
            }
            Call::Open if self.refuses_content => Some(StoreError::Unavailable("no replica has it".to_owned())),
            Call::Execute(request) => self.refuses(&request.commands).then_some(StoreError::Busy),
            Call::Query(Queried { query: Query::Outbound(OutboundQuery::Due { .. }), .. }) => {
                panic_if(&mut self.panics.due, "looking");
                None
            }
            _ => None,
        }
    }

    fn refuses(&mut self, commands: &[Command]) -> bool {
        match commands {
            [Command::Outbound(OutboundCommand::Take { .. })] => panic_if(&mut self.panics.take, "taking"),
            [Command::Outbound(OutboundCommand::Settle(_))] => panic_if(&mut self.panics.settle, "settling"),
            _ => {}
        }
        commands.iter().any(|command| match command {
            Command::Outbound(OutboundCommand::Settle(_)) => self.refuses_results,
            Command::Outbound(OutboundCommand::Accept(_)) => self.is_closed,
            _ => false,
        })
    }

    fn resolution(&self, query: &Query) -> Option<Answer> {
        let resolution = match query {
            Query::Directory(DirectoryQuery::ResolvePostmaster) => Resolution::Local(vec![account()].into()),
            Query::Directory(DirectoryQuery::Resolve(address)) => match self.resolutions.get(&address.canonical()) {
                Some(resolution) => resolution.clone(),
                None if address.domain().as_str() == "example.org" => Resolution::Local(vec![local(address)].into()),
                None => return None,
            },
            _ => return None,
        };
        Some(Answer::Directory(DirectoryAnswer::Resolution(resolution)))
    }

    fn replace_content(&self, queried: &Queried, answer: &mut Answer) {
        if let Query::Outbound(OutboundQuery::Content(item)) = &queried.query
            && let Answer::Outbound(OutboundAnswer::Content(Some(message))) = answer
            && let Some(content) = self.contents.get(item).copied().or(self.content)
        {
            message.recipe.bytes = content.into();
        }
    }
}

/// The account to which all addresses of example.org resolve.
pub(super) fn account() -> LocalRecipient {
    local(&Address::parse("ann@example.org").unwrap())
}

fn local(address: &Address) -> LocalRecipient {
    LocalRecipient {
        account: AccountId::new(7),
        tenant: TenantId::new(1),
        domain: DomainId::new(1),
        group: GROUP,
        epoch: Epoch::new(1),
        address: address.clone(),
        folder: None,
        list_owner: None,
    }
}
