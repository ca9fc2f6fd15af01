//! Placements, shards and moves, with the real engine. No move is carried out here.

use securanet_gateway::model::{
    level::Level,
    placement::{Inventory, Layout},
};

use super::*;
use crate::{Capacity, CapacityStatus, Inventories, PlacementPreview};

/// A store that responds, and one that does not.
pub(super) struct TwoStores;

impl Capacity for TwoStores {
    fn inventories(&self) -> BoxFuture<'_, Result<Inventories, String>> {
        let stores = [("a".to_owned(), Ok(Inventory::default())), ("b".to_owned(), Err("no response".to_owned()))];
        Box::pin(async { Ok(Inventories::from(stores)) })
    }

    fn preview(&self, _: Layout) -> BoxFuture<'_, Result<PlacementPreview, String>> {
        Box::pin(async { Ok(PlacementPreview::default()) })
    }

    fn status(&self) -> BoxFuture<'_, CapacityStatus> {
        Box::pin(async { CapacityStatus::default() })
    }
}

fn with_accounts(count: usize) -> (Fixture, Vec<Account>) {
    let store = TestStore::new();
    store.create_domain("example.org");
    let accounts = (0..count).map(|number| store.create_account(&format!("u{number}@example.org"), None)).collect();
    (api(FakeStore(store)), accounts)
}

/// The rows of all pages of a request for moves.
async fn request_moves(fixture: &Fixture, mut body: Value) -> Vec<Value> {
    let mut moves = Vec::new();
    loop {
        let (status, page) = fixture.json(Method::POST, "/v1/moves", body.clone()).await;
        assert_eq!(status, StatusCode::OK, "{page}");
        moves.extend(page["moves"].as_array().unwrap().iter().cloned());
        if page["next"].is_null() {
            return moves;
        }
        body["after"] = page["next"].clone();
    }
}

#[tokio::test]
async fn single_node_lists_default_and_refuses_sites() {
    let (fixture, _) = with_accounts(0);
    let listed = fixture.get("/v1/placements").await.1;
    assert_eq!(listed["placements"][0]["shards"], json!([1, 2]));
    let sites = json!({ "sites": ["A, b", "c,a"] });
    for (method, name) in [(Method::POST, "Europe"), (Method::PATCH, "DEFAULT")] {
        let (status, error, _) = problem(&fixture.json(method, &format!("/v1/placements/{name}"), sites.clone()).await);
        assert!(status == 422 && error.contains("single store"), "{error}");
    }
    assert_eq!(problem(&fixture.json(Method::POST, "/v1/placements/default", sites.clone()).await).0, 409);
    assert_eq!(problem(&fixture.json(Method::PATCH, "/v1/placements/europe", sites).await).0, 404);
    assert!(fixture.commands().is_empty());
}

#[tokio::test]
async fn silent_store_fails_the_check_and_unreported_sizes_are_null() {
    let (fixture, _) = with_accounts(2);
    let check = fixture.get("/v1/placements/default/check").await.1;
    assert_eq!(check["passed"], false);
    assert_eq!(check["findings"], json!(["it is not known what store b has: no response; start it, or remove it"]));
    let shards = fixture.get("/v1/shards").await.1;
    let shard = &shards["shards"][1];
    assert_eq!((&shard["shard"], &shard["state"], &shard["size_bytes"]), (&json!(2), &json!("open"), &Value::Null));
    assert_eq!(shard["replicas"][1]["node"], "b");
    assert_eq!((&shard["replicas"][0]["responds"], &shard["replicas"][1]["responds"]), (&json!(true), &json!(false)));
}

#[tokio::test]
async fn move_is_previewed_requested_once_listed_and_cancelled() {
    let (fixture, accounts) = with_accounts(1);
    let other = 3 - accounts[0].group.get();
    let body = |dry_run: bool| json!({ "address": "U0@example.org", "to_shard": other, "dry_run": dry_run });
    assert_eq!(request_moves(&fixture, body(true)).await[0]["to"], other);
    assert_eq!(fixture.get("/v1/moves").await.1["moves"], json!([]));
    for _ in 0..2 {
        assert_eq!(request_moves(&fixture, body(false)).await[0]["id"], 1);
    }
    let listed = fixture.get("/v1/moves").await.1;
    assert_eq!(
        (&listed["moves"][0]["account"], &listed["moves"][0]["state"]),
        (&json!("u0@example.org"), &json!("queued"))
    );
    assert_eq!(fixture.json(Method::DELETE, "/v1/moves/1", Value::Null).await.0, StatusCode::NO_CONTENT);
    assert_eq!(fixture.get("/v1/moves/1").await.1["state"], "cancelling");
    assert_eq!(problem(&fixture.json(Method::DELETE, "/v1/moves/2", Value::Null).await).0, 404);
}

#[tokio::test]
async fn accounts_of_a_shard_are_selected_over_pages_up_to_the_count() {
    let (fixture, accounts) = with_accounts(560);
    let shard = accounts[0].group;
    let residents = accounts.iter().filter(|account| account.group == shard).count();
    assert_eq!(request_moves(&fixture, json!({ "shard": shard.get(), "dry_run": true })).await.len(), residents);
    let moves = request_moves(&fixture, json!({ "shard": shard.get(), "count": residents - 1 })).await;
    assert_eq!(moves.len(), residents - 1);
    assert!(moves.iter().all(|one| one["id"].is_u64() && one["to"] == 3 - shard.get()), "{moves:?}");
    assert!(request_moves(&fixture, json!({ "misplaced": true })).await.is_empty());
}

#[tokio::test]
async fn invalid_selection_or_target_is_refused() {
    let (fixture, _) = with_accounts(1);
    for (body, status) in [
        (json!({}), 422),
        (json!({ "misplaced": true, "to": "default" }), 422),
        (json!({ "shard": 1, "to_shard": 1 }), 422),
        (json!({ "shard": 0 }), 404),
        (json!({ "address": "u0@example.org", "to_shard": 3 }), 404),
        (json!({ "address": "u0@example.org", "to": "europe" }), 404),
        (json!({ "address": "eve@example.org", "to": "default" }), 404),
    ] {
        assert_eq!(problem(&fixture.json(Method::POST, "/v1/moves", body.clone()).await).0, status, "{body}");
    }
}

#[tokio::test]
async fn older_level_needs_an_upgrade() {
    let fixture = api(FakeStore(TestStore::of_level(Level::SIXTH)));
    for path in ["/v1/placements", "/v1/placements/default/check", "/v1/shards", "/v1/moves"] {
        let (status, _, remedy) = problem(&fixture.get(path).await);
        assert!(status == 503 && remedy.unwrap().contains("upgrade all nodes"), "{path}");
    }
}
