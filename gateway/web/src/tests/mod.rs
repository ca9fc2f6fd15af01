//! The listener and its services against the test store.

mod server;
mod setup;
mod unsubscribe;

use std::sync::Arc;

use http_body_util::BodyExt;
use securanet_gateway::model::{
    Address, DomainName,
    outbound::WorkerId,
    source::{
        EntryId, EntryKind, EntryValues, Exchange, Mapping, ReaderPassword, Server, Source, SourceCommand, SourceKind,
        SourceName, SyncChange,
    },
};
use securanet_test_store::TestStore;

use super::*;

/// A request without a login; `line` has its method and its target.
pub(crate) fn request(line: &str, body: impl AsRef<[u8]>) -> Request {
    let (method, target) = line.split_once(' ').unwrap();
    Request {
        method: method.parse().unwrap(),
        uri: target.parse().unwrap(),
        headers: HeaderMap::new(),
        body: body.as_ref().to_vec().into(),
        login: None,
        key: None,
    }
}

/// The response of a service, with its whole body.
async fn respond(service: &dyn Service, request: Request) -> hyper::Response<String> {
    assert!(service.route(&request.method, request.uri.path()).is_some(), "no route for {}", request.uri);
    let (head, body) = service.respond(request).await.0.into_parts();
    hyper::Response::from_parts(head, String::from_utf8_lossy(&body.collect().await.unwrap().to_bytes()).into_owned())
}

/// A store with the domain `example.org`.
fn store() -> Arc<TestStore> {
    let store = Arc::new(TestStore::new());
    store.create_domain("example.org");
    store
}

/// Adds a source that has these entries, and for which `here.example.org` is the second name of the domain.
fn add_source(store: &TestStore, entries: Vec<(&str, EntryKind)>) {
    let name: SourceName = "corp".parse().unwrap();
    let source = Source {
        name: name.clone(),
        kind: SourceKind::ActiveDirectory,
        servers: vec![Server { host: "dc.example.org".to_owned(), port: 636, start_tls: false, site: None }],
        authority: "PEM".to_owned(),
        reader: "reader".to_owned(),
        reader_password: ReaderPassword::new("secret".to_owned()),
        mapping: Mapping { base: "dc=example".to_owned(), ..Mapping::default() },
        exchange: Exchange {
            route: Some("exchange".to_owned()),
            second_names: [(domain("here.example.org"), domain("example.org"))].into(),
            ..Exchange::default()
        },
    };
    let worker = WorkerId([1; 16]);
    store.change_directory(SourceCommand::Put(Box::new(source)).into());
    store.change_directory(SourceCommand::RequestSync { source: name.clone(), allow_removals: false }.into());
    store.change_directory(SourceCommand::TakeLease(name.clone(), worker).into());
    for (main, kind) in entries {
        let values = EntryValues {
            addresses: vec![address(main)],
            former_addresses: Vec::new(),
            legacy_names: Vec::new(),
            kind,
        };
        let put = SyncChange::PutValues(EntryId::new(main.as_bytes()).unwrap(), values);
        store.change_directory(SourceCommand::Sync(name.clone(), worker, Box::new(put)).into());
    }
}

fn address(text: &str) -> Address {
    Address::parse(text).unwrap()
}

fn domain(text: &str) -> DomainName {
    DomainName::parse(text).unwrap()
}
