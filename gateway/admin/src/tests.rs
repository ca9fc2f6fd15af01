//! Tests of the API over HTTP with a scripted store and a fake node: statuses, bodies and the commands sent to the store. The
//! effects of these commands are tested in the crates of the store.

mod access;
mod accounts;
mod bounds;
mod deliveries;
mod directory;
mod dkim;
mod explain;
mod held;
mod messages;
mod names;
mod operations;
mod placements;
mod queue;
mod sending;

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex},
};

use axum::{
    Router,
    body::Body,
    http::{Method, Request, StatusCode, header},
};
use bytes::Bytes;
use http_body_util::BodyExt;
use securanet_gateway::{
    model::{
        Address, Answer, Command, DomainId, DomainName, EmailId, Epoch, Execute, GroupId, Query, Reply, StoreError,
        TenantId, UnixMillis,
        account::{AccountAnswer, AccountQuery, AccountRef, MessageContent, QuotaUsage},
        content::Sealed,
        directory::{Account, AccountStatus, DirectoryAnswer, DirectoryQuery, DirectoryReply, Domain, Quota},
    },
    store::BoxFuture,
};
use securanet_test_store::{Call, TestStore};
use serde_json::{Value, json};
use tokio::sync::watch;
use tower::ServiceExt;

use crate::{Hosts, Node, NodeStatus, Peer, ScrubReport, Token, router_for};

const SECRET: &str = "correct-horse-battery";

/// Maximum message size of the store.
const LIMIT_BYTES: usize = 1_000_000;

/// The test store with scripted responses for one account, `ann@example.org`; tests can override them.
struct FakeStore(TestStore);

impl FakeStore {
    fn new() -> Self {
        let store = TestStore::new();
        store.script_answers(|queried| answer(&queried.query));
        store.script_replies(|_, command| reply(command));
        store.fail(|call| match call {
            Call::Write { put, .. } if put.content.len() > LIMIT_BYTES => {
                Some(StoreError::TooLarge { limit_bytes: LIMIT_BYTES as u64 })
            }
            _ => None,
        });
        Self(store)
    }

    /// Overrides the answers to some queries.
    fn answering(self, own: impl Fn(&Query) -> Option<Answer> + Send + Sync + 'static) -> Self {
        self.0.script_answers(move |queried| own(&queried.query));
        self
    }

    /// Overrides the replies to some commands.
    fn replying(self, own: impl Fn(&Command) -> Option<Reply> + Send + Sync + 'static) -> Self {
        self.0.script_replies(move |_, command| own(command));
        self
    }

    /// Gives all messages this content.
    fn containing(self, text: &[u8]) -> Self {
        let content = MessageContent {
            prefix: Sealed::plain(1, Vec::new()),
            prefix_size_bytes: 0,
            recipe: Sealed::plain(1, text.to_vec()),
            size_bytes: text.len() as u64,
            blobs: Vec::new(),
        };
        self.answering(move |query| {
            matches!(query, Query::Account(_, AccountQuery::Content(_)))
                .then(|| Answer::Account(AccountAnswer::Content(Some(Box::new(content.clone())))))
        })
    }

    /// Fails every request and query.
    fn failing(error: StoreError) -> Self {
        let store = Self::new();
        store.0.fail(move |call| matches!(call, Call::Execute(_) | Call::Query(_)).then(|| error.clone()));
        store
    }
}

fn ann() -> Account {
    Account {
        id: securanet_gateway::model::AccountId::new(7),
        tenant: TenantId::new(1),
        domain: DomainId::new(3),
        address: Address::parse("Ann@example.org").unwrap(),
        display_name: "Ann Lee".to_owned(),
        status: AccountStatus::Active,
        quota: Quota { bytes_max: Some(1000), messages_max: None },
        group: GroupId::new(2),
        epoch: Epoch::new(5),
        credential_version: 1,
        created: UnixMillis::new(1_700_000_000_000),
    }
}

fn domain() -> Domain {
    let name = DomainName::parse("example.org").unwrap();
    Domain { id: DomainId::new(3), tenant: TenantId::new(1), name, catch_all: None, quota: Quota::default() }
}

fn answer(query: &Query) -> Option<Answer> {
    let info = Address::parse("info@example.org").unwrap();
    Some(match query {
        Query::Directory(DirectoryQuery::AccountByAddress(address)) => {
            let known = *address == ann().address || *address == info;
            Answer::Directory(DirectoryAnswer::Account(known.then(ann)))
        }
        Query::Directory(DirectoryQuery::Domain(name)) => {
            Answer::Directory(DirectoryAnswer::Domain((*name == domain().name).then(domain)))
        }
        Query::Directory(DirectoryQuery::Policy(..)) => {
            Answer::Directory(DirectoryAnswer::Policy(Some(("true".to_owned(), None))))
        }
        Query::Account(_, AccountQuery::Quota) => {
            Answer::Account(AccountAnswer::Quota(QuotaUsage { bytes: 10, messages: 2, quota: Quota::default() }))
        }
        _ => return None,
    })
}

fn reply(command: &Command) -> Option<Reply> {
    match command {
        Command::Directory(_) => Some(Reply::Directory(DirectoryReply::Account(ann()))),
        Command::Account(..) => Some(Reply::Account(securanet_gateway::model::account::AccountReply::Done)),
        _ => None,
    }
}

/// A node whose scrub ends when the test provides a result.
struct FakeNode {
    ready: Result<(), String>,
    scrub: watch::Receiver<Option<Result<ScrubReport, String>>>,
    scrubs_begun: Arc<Mutex<u32>>,
    routes: Option<Vec<String>>,
}

impl Node for FakeNode {
    fn status(&self) -> BoxFuture<'_, Result<NodeStatus, String>> {
        Box::pin(async {
            Ok(NodeStatus {
                version: "1".to_owned(),
                cluster: "c".to_owned(),
                hostname: "mx.example.org".to_owned(),
                problems: Vec::new(),
                disk_free_bytes: 1,
                disk_reserve_bytes: 2,
                nodes: Vec::new(),
                survives: None,
                data_bytes: 3,
                groups: Vec::new(),
            })
        })
    }

    fn ready(&self) -> Result<(), String> {
        self.ready.clone()
    }

    fn scrub(&self) -> BoxFuture<'_, Result<ScrubReport, String>> {
        *self.scrubs_begun.lock().unwrap() += 1;
        let mut ended = self.scrub.clone();
        Box::pin(async move { ended.wait_for(Option::is_some).await.unwrap().clone().unwrap() })
    }

    fn metrics(&self) -> String {
        "securanet_up 1\n".to_owned()
    }

    fn votes_of(&self, replica: securanet_gateway::model::ReplicaId) -> BoxFuture<'_, Result<Vec<u32>, String>> {
        Box::pin(async move {
            match replica.get() {
                2 => Ok(vec![1, 3]),
                3 => Err("no store answers".to_owned()),
                _ => Ok(Vec::new()),
            }
        })
    }

    fn hand_over(
        &self,
        group: securanet_gateway::model::GroupId,
        to: securanet_gateway::model::ReplicaId,
    ) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            match (group.get(), to.get()) {
                (1, 2) => Ok(()),
                (2, _) => Err(StoreError::NotLeader { leader: Some("b".to_owned()) }),
                (9, _) => Err(StoreError::NoGroup(group)),
                _ => Err(StoreError::Unavailable("it still catches up".to_owned())),
            }
        })
    }

    fn routes(&self) -> Option<Vec<String>> {
        self.routes.clone()
    }

    fn capacity(&self) -> Option<Arc<dyn crate::Capacity>> {
        Some(Arc::new(placements::TwoStores))
    }
}

/// The API with a fake store.
struct Fixture {
    store: Arc<TestStore>,
    router: Router,
    scrub: watch::Sender<Option<Result<ScrubReport, String>>>,
    scrubs_begun: Arc<Mutex<u32>>,
}

fn api(store: FakeStore) -> Fixture {
    api_of_node(store, None)
}

/// The API of a node with these routes.
fn api_of_node(store: FakeStore, routes: Option<Vec<String>>) -> Fixture {
    let store = Arc::new(store.0);
    let (scrub, ended) = watch::channel(None);
    let scrubs_begun = Arc::default();
    let node = FakeNode { ready: Ok(()), scrub: ended, scrubs_begun: Arc::clone(&scrubs_begun), routes };
    let client = store.client();
    let hosts = Hosts::new(["mail.example.org"], Ipv4Addr::LOCALHOST.into());
    let router = router_for(client, Arc::new(node), Token::new(SECRET).unwrap(), hosts);
    Fixture { store, router, scrub, scrubs_begun }
}

const LOCAL: Peer = Peer(SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 40_000));

fn request(method: Method, path: &str, body: impl Into<Body>) -> Request<Body> {
    Request::builder()
        .method(method)
        .uri(path)
        .header(header::AUTHORIZATION, format!("Bearer {SECRET}"))
        .header(header::CONTENT_TYPE, "application/json")
        .extension(LOCAL)
        .body(body.into())
        .unwrap()
}

impl Fixture {
    async fn send(&self, request: Request<Body>) -> (StatusCode, Bytes) {
        let response = self.router.clone().oneshot(request).await.unwrap();
        let status = response.status();
        (status, response.into_body().collect().await.unwrap().to_bytes())
    }

    async fn raw(&self, method: Method, path: &str, body: impl Into<Body>) -> (StatusCode, Bytes) {
        self.send(request(method, path, body)).await
    }

    /// Sends JSON and returns the status and the JSON of the response; null if there is no body.
    async fn json(&self, method: Method, path: &str, body: Value) -> (StatusCode, Value) {
        let body = if body.is_null() { Body::empty() } else { Body::from(body.to_string()) };
        let (status, answer) = self.raw(method, path, body).await;
        (status, if answer.is_empty() { Value::Null } else { serde_json::from_slice(&answer).unwrap() })
    }

    async fn get(&self, path: &str) -> (StatusCode, Value) {
        self.json(Method::GET, path, Value::Null).await
    }

    fn commands(&self) -> Vec<(GroupId, Command)> {
        let requests = std::mem::take(&mut self.store.records().requests);
        let commands = |request: Execute| request.commands.into_iter().map(move |command| (request.group, command));
        requests.into_iter().flat_map(commands).collect()
    }
}

/// Status, error and remedy of an error response.
fn problem(answer: &(StatusCode, Value)) -> (u16, String, Option<String>) {
    let error = answer.1["error"].as_str().unwrap_or_else(|| panic!("{answer:?} has no error"));
    (answer.0.as_u16(), error.to_owned(), answer.1["remedy"].as_str().map(str::to_owned))
}

#[tokio::test]
async fn account_is_shown_with_its_usage() {
    let shown = api(FakeStore::new()).get("/v1/accounts/ann@example.org").await;
    let expected = json!({
        "id": 7,
        "address": "Ann@example.org",
        "display_name": "Ann Lee",
        "status": "active",
        "quota": { "bytes_max": 1000, "messages_max": null },
        "group": 2,
        "created_unix_millis": 1_700_000_000_000_u64,
        "used_bytes": 10,
        "used_messages": 2,
        "placement": "default",
    });
    assert_eq!(shown, (StatusCode::OK, expected));
}
