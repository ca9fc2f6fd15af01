//! Permissions of a gateway's key and of a store's key.

use std::{collections::BTreeMap, sync::Arc};

use securanet_gateway::{
    clock,
    model::{
        Answer, Command, Freshness, GroupId, Query, ReplicaId, StoreError, UnixMillis,
        directory::{DirectoryAnswer, DirectoryCommand, DirectoryQuery, DirectoryRefusal, DirectoryReply},
        nodes::{JoinToken, Node, NodeFacts, NodeState},
    },
    store::{Store, client::StoreClient},
};

use super::test_store::{RemoteGateway, Served, TestStore, owner};
use crate::cluster::node_list::NodeList;

/// Serves a store whose node list contains another store with this name.
async fn serve_with_known_store(test_store: &TestStore, other: &str) -> (tempfile::TempDir, Served) {
    let folder = tempfile::tempdir().expect("folder");
    let node_list = Arc::new(NodeList::load(folder.path(), BTreeMap::new()).expect("empty"));
    let name = other.parse().expect("a name");
    let site = "north".parse().expect("a name");
    let facts = NodeFacts { name, site, store: true, gateway: true, address: Some("127.0.0.1:1".to_owned()) };
    let node = Node { facts, state: NodeState::Active, replica: Some(ReplicaId::new(2)), joined: UnixMillis::new(0) };
    node_list.update(&[node]).expect("stored");
    let credentials = test_store.credentials("store");
    (folder, Served::start_with_nodes("127.0.0.1:0", credentials, test_store.store(), node_list).await)
}

fn join_token(secret: u8) -> DirectoryCommand {
    let expires = clock::now().plus_millis(60_000);
    DirectoryCommand::PutJoinToken(JoinToken { digest: [secret; 32], expires, replaces: None })
}

async fn tokens(store: &Arc<dyn Store>) -> usize {
    match StoreClient::new(store.clone()).query_directory(DirectoryQuery::JoinTokens).await {
        Ok(DirectoryAnswer::JoinTokens(tokens)) => tokens.len(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_store_key_permits_join_tokens() {
    let test_store = TestStore::new().await;
    let (_folder, served) = serve_with_known_store(&test_store, "store-2").await;
    let addresses = [served.address.to_string()];
    let gateway = RemoteGateway::new(test_store.credentials("gateway"), &addresses).reached().await;
    let refused = StoreClient::new(gateway.store.clone()).directory(join_token(1)).await.expect("a reply");
    let DirectoryReply::Refused(DirectoryRefusal::Node { name, why }) = refused else { panic!("{refused:?}") };
    assert!(name.as_str() == "gateway" && why.contains("run this command on a store"), "{name}: {why}");
    assert_eq!(tokens(&test_store.store()).await, 0);
    let store = RemoteGateway::new(test_store.credentials("store-2"), &addresses).reached().await;
    let made = StoreClient::new(store.store.clone()).directory(join_token(2)).await;
    assert_eq!(made, Ok(DirectoryReply::Done));
    assert_eq!(tokens(&test_store.store()).await, 1);
    test_store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn request_with_one_forbidden_command_is_refused_completely() {
    let test_store = TestStore::new().await;
    let served = test_store.serve("127.0.0.1:0", "store").await;
    let gateway = test_store.gateway(&[served.address.to_string()]).reached().await;
    let mut request = super::test_store::request(GroupId::DIRECTORY, Command::Directory(join_token(1)));
    let domain = "example.org".parse().expect("a name");
    let create = DirectoryCommand::CreateDomain { tenant: securanet_gateway::model::TenantId::new(1), name: domain };
    request.commands.insert(0, Command::Directory(create));
    assert_eq!(gateway.store.execute(request).await.expect("replies").replies.len(), 2);
    let domain = DirectoryQuery::Domain("example.org".parse().expect("a name"));
    let found = StoreClient::new(test_store.store()).query_directory(domain).await;
    assert_eq!(found, Ok(DirectoryAnswer::Domain(None)));
    test_store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_key_permits_mail_but_not_cluster_secrets() {
    let test_store = TestStore::new().await;
    let served = test_store.serve("127.0.0.1:0", "store").await;
    let gateway = test_store.gateway(&[served.address.to_string()]).reached().await;
    let store: Arc<dyn Store> = gateway.store.clone();
    // Domains, accounts and mailboxes can be created through the gateway.
    owner(&store, "example.org").await;
    for query in [DirectoryQuery::Authority, DirectoryQuery::JoinTokens] {
        let refused = store.query(GroupId::DIRECTORY, Query::Directory(query), Freshness::Now).await;
        let Err(StoreError::Internal(why)) = refused else { panic!("{refused:?}") };
        assert!(why.contains("only stores may read this"), "{why}");
    }
    let nodes = store.query(GroupId::DIRECTORY, Query::Directory(DirectoryQuery::Nodes), Freshness::Now).await;
    assert!(matches!(nodes.map(|nodes| nodes.answer), Ok(Answer::Directory(DirectoryAnswer::Nodes(_)))));
    test_store.close().await;
}
