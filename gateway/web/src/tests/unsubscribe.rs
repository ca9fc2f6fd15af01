//! The link with which a member leaves a distribution list (RFC 8058).

use securanet_gateway::{
    mail::unsubscribe::Tokens,
    model::{
        StoreError,
        directory::{DirectoryCommand, List},
        queries,
    },
    store::client::StoreClient,
};

use super::*;
use crate::unsubscribe::Unsubscribe;

const LIST: &str = "team@example.org";
const MEMBER: &str = "b&c@remote.example";

async fn token(client: &StoreClient) -> String {
    Tokens::of(client).await.unwrap().make(&address(LIST), &address(MEMBER))
}

#[tokio::test]
async fn only_post_with_a_valid_token_removes_its_member() {
    let store = store();
    let client = store.client();
    let members = vec![address("a@remote.example"), address(MEMBER)];
    store.change_directory(DirectoryCommand::PutListAnywhere(List {
        address: address(LIST),
        owner: None,
        members: members.clone(),
    }));
    let token = token(&client).await;
    for (method, token, status, text, remaining) in [
        ("GET", &*token, 200, "Remove b&amp;c@remote.example from the list team@example.org?", 2),
        ("HEAD", &token, 200, "", 2),
        ("POST", &token[..token.len() - 4], 404, "not valid", 2),
        ("POST", "", 404, "not valid", 2),
        ("POST", &token, 200, "b&amp;c@remote.example gets no more mail", 1),
        ("POST", &token, 200, "gets no more mail", 1),
    ] {
        let request = request(&format!("{method} /unsubscribe/{token}"), "List-Unsubscribe=One-Click");
        let response = respond(&Unsubscribe(client.clone()), request).await;
        assert!(response.status() == status && response.body().contains(text), "{method} {token}: {response:?}");
        let list = client.read(queries::list(address(LIST))).await.unwrap().unwrap();
        assert_eq!(list.members, members[..remaining], "{method} {token}");
    }
}

#[tokio::test]
async fn list_of_a_source_refers_its_member_to_the_postmaster() {
    let store = store();
    let client = store.client();
    add_source(&store, vec![(LIST, EntryKind::List)]);
    let request = request(&format!("POST /unsubscribe/{}", token(&client).await), "");
    let response = respond(&Unsubscribe(client), request).await;
    assert!(response.status() == 409 && response.body().contains("postmaster"), "{response:?}");
}

#[tokio::test]
async fn failing_store_does_not_make_the_link_invalid() {
    let store = store();
    let request = request(&format!("POST /unsubscribe/{}", token(&store.client()).await), "");
    store.fail(|_| Some(StoreError::Busy));
    assert_eq!(respond(&Unsubscribe(store.client()), request).await.status(), 503);
}
