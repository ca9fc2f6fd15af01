//! `securanet account recover` and `securanet account list --removed`

use anyhow::bail;
use hyper::Method;
use serde_json::{Value, json};

use crate::{
    api::{AdminApi, escape},
    terminal::{format_times, items, print_rows, say, text, time},
};

/// The removed accounts that had this main address.
pub(crate) async fn with_address(api: &AdminApi, address: &str) -> anyhow::Result<Vec<Value>> {
    api.rows(&format!("/v1/removed-accounts?address={}", escape(address))).await
}

/// Lists the removed accounts; `filter` is empty or the query of a URL.
pub(super) async fn list(api: &AdminApi, filter: &str, as_json: bool) -> anyhow::Result<()> {
    let mut rows = api.rows(&format!("/v1/removed-accounts{filter}")).await?;
    if !as_json {
        format_times(&mut rows, &["removed_unix_millis", "expires_unix_millis"]);
    }
    let columns = [
        ("id", "id"),
        ("address", "address"),
        ("name", "display_name"),
        ("removed", "removed_unix_millis"),
        ("expires", "expires_unix_millis"),
        ("state", "state"),
    ];
    print_rows(&columns, rows, as_json);
    Ok(())
}

/// Recovers the removed account that had this address; `id` chooses among several.
pub(super) async fn recover(
    api: &AdminApi,
    address: &str,
    new_address: Option<String>,
    id: Option<u64>,
) -> anyhow::Result<()> {
    let id = choose(with_address(api, address).await?, address, id)?;
    let path = format!("/v1/removed-accounts/{id}/recover");
    let recovered = api.json(Method::POST, &path, Some(json!({ "address": new_address }))).await?;
    let address = text(&recovered["account"]["address"]);
    println!("account {address} recovered; it is suspended until `securanet account resume {address}`");
    items(&recovered["notes"]).iter().for_each(|note| say!("note: {}", note.as_str().unwrap_or_default()));
    Ok(())
}

fn choose(mut accounts: Vec<Value>, address: &str, id: Option<u64>) -> anyhow::Result<Value> {
    // A failed `account add` leaves a removed account without mailboxes, which must not hide a real one.
    let is_real = |account: &Value| !account["used_messages"].is_null() || account["state"] == "recovering";
    match id {
        Some(id) => accounts.retain(|account| account["id"] == id),
        None if accounts.iter().any(is_real) => accounts.retain(is_real),
        None => {}
    }
    let describe = |account: &Value| {
        let removed = time(account["removed_unix_millis"].as_u64());
        format!("--id {} (removed {removed}, messages: {})", account["id"], text(&account["used_messages"]))
    };
    match &accounts[..] {
        [only] => Ok(only["id"].clone()),
        [] => bail!(
            "there is no removed account {address}{}: `securanet account list --removed` shows those that can be recovered",
            id.map(|id| format!(" with id {id}")).unwrap_or_default()
        ),
        several => bail!(
            "several removed accounts had the address {address}: choose {}",
            several.iter().map(describe).collect::<Vec<_>>().join(" or ")
        ),
    }
}
