//! Commands for domains, accounts, lists, passwords, mailboxes and policies: each calls the admin API and prints the result.

use std::io::{BufRead, IsTerminal, Write};

use anyhow::{Context, bail};
use comfy_table::{Table, presets::NOTHING};
use hyper::Method;
use securanet_gateway::mail::visible::{read, visible};
use serde_json::{Value, json};

use crate::{
    api::{AdminApi, escape},
    break_ins,
    cli::{Account, Alias, Domain, Held, List, Mailbox, Password, Policy, QuotaArgs},
    forward,
    terminal::say,
};

type Done = anyhow::Result<()>;

/// A JSON value as printable text in one line.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => visible(text).into_owned(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(", "),
        other => other.to_string(),
    }
}

/// A time in the local time zone; `-` for none.
pub(crate) fn time(unix_millis: Option<u64>) -> String {
    let millis = unix_millis.and_then(|millis| i64::try_from(millis).ok());
    let stamp = millis.and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
    stamp.map_or_else(
        || "-".to_owned(),
        |stamp| stamp.to_zoned(jiff::tz::TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S").to_string(),
    )
}

/// The items of a JSON array; none for another value.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Replaces times in milliseconds by readable ones.
pub(crate) fn format_times(rows: &mut [Value], fields: &[&str]) {
    for row in rows {
        for field in fields {
            row[*field] = json!(time(row[*field].as_u64()));
        }
    }
}

/// Rows as a table: a title and the path of a field (`quota.bytes_max`) for each column. Each item of a field whose path ends
/// with `[]` has a line of its own.
pub(crate) fn table(columns: &[(&str, &str)], rows: &[Value]) -> Table {
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(columns.iter().map(|(title, _)| *title));
    for row in rows {
        let field = |path: &str| path.split('.').fold(row, |value, key| &value[key]);
        let cell = |path: &str| match path.strip_suffix("[]") {
            Some(path) => field(path).as_array().into_iter().flatten().map(text).collect::<Vec<_>>().join("\n"),
            None => text(field(path)),
        };
        table.add_row(columns.iter().map(|(_, path)| cell(path)));
    }
    table
}

/// Prints rows as a [`table`].
pub(crate) fn print_table(columns: &[(&str, &str)], rows: &[Value]) {
    println!("{}", table(columns, rows));
}

fn quota(quota: &QuotaArgs) -> Value {
    json!({ "bytes_max": quota.quota_bytes, "messages_max": quota.quota_messages })
}

/// Reads a password: from the terminal twice, or one line from standard input.
pub(crate) fn read_password() -> anyhow::Result<String> {
    let stdin = std::io::stdin();
    if !stdin.is_terminal() {
        let mut line = String::new();
        stdin.lock().read_line(&mut line).context("no password on standard input")?;
        return Ok(line.trim_end_matches(['\r', '\n']).to_owned());
    }
    let password = rpassword::prompt_password("password: ")?;
    if rpassword::prompt_password("again:    ")? != password {
        bail!("the passwords differ; nothing was changed");
    }
    Ok(password)
}

/// `securanet domain`
pub(crate) async fn domain(api: &AdminApi, action: Domain) -> Done {
    match action {
        Domain::Add { name } => {
            let made = api.json(Method::POST, "/v1/domains", Some(json!({ "name": name }))).await?;
            say!("domain {} added", text(&made["name"]));
        }
        Domain::Dns { .. } | Domain::Check { .. } => bail!("this command needs the configuration file"),
        Domain::List => {
            let columns = [
                ("domain", "name"),
                ("shown as", "display_name"),
                ("catch-all", "catch_all"),
                ("bytes max", "quota.bytes_max"),
                ("messages max", "quota.messages_max"),
            ];
            print_table(&columns, &api.rows("/v1/domains").await?);
        }
        Domain::Set { name, catch_all, quota: limits } => {
            let given = limits.quota_bytes.is_some() || limits.quota_messages.is_some();
            let change = json!({ "catch_all": catch_all, "quota": given.then(|| quota(&limits)) });
            api.json(Method::PATCH, &format!("/v1/domains/{}", escape(&name)), Some(change)).await?;
            say!("domain {name} changed");
        }
        Domain::Remove { name } => {
            api.json(Method::DELETE, &format!("/v1/domains/{}", escape(&name)), None).await?;
            say!("domain {name} removed");
        }
    }
    Ok(())
}

fn account_path(address: &str) -> String {
    format!("/v1/accounts/{}", escape(address))
}

/// `securanet account`
pub(crate) async fn account(api: &AdminApi, action: Account) -> Done {
    match action {
        Account::Add { address, name, no_password, source, site, quota: limits } => {
            let password = if no_password || source.is_some() { None } else { Some(read_password()?) };
            let mut new = json!({
                "address": address, "display_name": name, "password": password, "site": site, "quota": quota(&limits)
            });
            // Nodes of earlier releases refuse the field.
            if let Some(source) = source {
                new["source"] = source.into();
            }
            let made = api.json(Method::POST, "/v1/accounts", Some(new)).await?;
            say!("account {} added", text(&made["address"]));
        }
        Account::List { domain } => {
            let filter = domain.map(|domain| format!("?domain={}", escape(&domain))).unwrap_or_default();
            let columns = [
                ("address", "address"),
                ("name", "display_name"),
                ("status", "status"),
                ("bytes max", "quota.bytes_max"),
                ("messages max", "quota.messages_max"),
                ("shard", "group"),
            ];
            print_table(&columns, &api.rows(&format!("/v1/accounts{filter}")).await?);
        }
        Account::Show { address } => {
            let columns = [
                ("address", "address"),
                ("name", "display_name"),
                ("status", "status"),
                ("bytes", "used_bytes"),
                ("of", "quota.bytes_max"),
                ("messages", "used_messages"),
                ("of", "quota.messages_max"),
                ("shard", "group"),
            ];
            let account = api.get(&account_path(&address)).await?;
            let link =
                [("source", "source"), ("there", "source_state")].into_iter().filter(|_| !account["source"].is_null());
            print_table(&columns.into_iter().chain(link).collect::<Vec<_>>(), std::slice::from_ref(&account));
        }
        Account::Suspend { address } => suspend(api, &address, true).await?,
        Account::Resume { address } => suspend(api, &address, false).await?,
        Account::Secure { address } => break_ins::secure(api, &address).await?,
        Account::Release { address } => break_ins::release(api, &address).await?,
        Account::Set { address, name } => {
            api.json(Method::PATCH, &account_path(&address), Some(json!({ "display_name": name }))).await?;
            say!("name of {address} set");
        }
        Account::Quota { address, quota: limits } => {
            let change = json!({ "quota": quota(&limits) });
            api.json(Method::PATCH, &account_path(&address), Some(change)).await?;
            say!("quota of {address} set");
        }
        Account::Remove { address, yes } => remove_account(api, &address, yes).await?,
    }
    Ok(())
}

async fn suspend(api: &AdminApi, address: &str, suspended: bool) -> Done {
    api.json(Method::PATCH, &account_path(address), Some(json!({ "suspended": suspended }))).await?;
    say!("account {address} {}", if suspended { "suspended" } else { "resumed" });
    Ok(())
}

async fn remove_account(api: &AdminApi, address: &str, yes: bool) -> Done {
    if !yes {
        print!("remove {} with all its mail? type its address: ", visible(address));
        std::io::stdout().flush()?;
        let mut typed = String::new();
        std::io::stdin().lock().read_line(&mut typed)?;
        let typed = typed.trim_end_matches(['\r', '\n']);
        if ![typed, typed.trim()].iter().any(|typed| read(typed) == address) {
            bail!("that is not {}; nothing was changed", visible(address));
        }
    }
    api.json(Method::DELETE, &account_path(address), None).await?;
    say!("account {address} removed");
    Ok(())
}

/// `securanet alias`
pub(crate) async fn alias(api: &AdminApi, action: Alias) -> Done {
    match action {
        Alias::Add { address, target } => {
            let new = json!({ "address": address, "target": target });
            let made = api.json(Method::POST, "/v1/aliases", Some(new)).await?;
            say!("alias {} delivers to {}", text(&made["address"]), text(&made["target"]));
            forward::warn_of_external(api, std::slice::from_ref(&target)).await?;
        }
        Alias::List => {
            print_table(&[("alias", "address"), ("delivers to", "target")], &api.rows("/v1/aliases").await?);
        }
        Alias::Remove { address } => {
            api.json(Method::DELETE, &format!("/v1/aliases/{}", escape(&address)), None).await?;
            say!("alias {address} removed");
        }
    }
    Ok(())
}

/// `securanet list`
pub(crate) async fn list(api: &AdminApi, action: List) -> Done {
    match action {
        List::Set { address, members, owner } => {
            let new = json!({ "members": members, "owner": owner });
            api.json(Method::PUT, &format!("/v1/lists/{}", escape(&address)), Some(new)).await?;
            say!("list {address} has {} members", members.len());
            forward::warn_of_external(api, &members).await?;
        }
        List::Show => {
            let columns = [("list", "address"), ("owner", "owner"), ("members", "members")];
            print_table(&columns, &api.rows("/v1/lists").await?);
        }
        List::Remove { address } => {
            api.json(Method::DELETE, &format!("/v1/lists/{}", escape(&address)), None).await?;
            say!("list {address} removed");
        }
    }
    Ok(())
}

/// `securanet password`
pub(crate) async fn password(api: &AdminApi, action: Password) -> Done {
    match action {
        Password::Set { address } => {
            let new = json!({ "password": read_password()? });
            api.json(Method::PUT, &format!("{}/password", account_path(&address)), Some(new)).await?;
            say!("password of {address} set");
        }
        Password::Remove { address } => {
            let new = json!({ "password": null });
            api.json(Method::PUT, &format!("{}/password", account_path(&address)), Some(new)).await?;
            say!("password of {address} removed");
            say!("its app passwords remain: see `securanet password app-list {address}` and `app-remove`");
        }
        Password::AppAdd { address, label, protocol, expires_in_days } => {
            let path = format!("{}/app-passwords", account_path(&address));
            // Nodes of earlier releases refuse the other fields.
            let new = match protocol.is_empty() && expires_in_days.is_none() {
                true => json!({ "label": label }),
                false => json!({ "label": label, "protocols": protocol, "expires_in_days": expires_in_days }),
            };
            let made = api.json(Method::POST, &path, Some(new)).await?;
            say!("app password {} of {address}, shown only once: {}", text(&made["id"]), text(&made["password"]));
        }
        Password::AppList { address } => {
            let mut rows = api.rows(&format!("{}/app-passwords", account_path(&address))).await?;
            format_times(&mut rows, &["created_unix_millis", "expires_unix_millis", "last_used_unix_millis"]);
            let columns = [
                ("number", "id"),
                ("label", "label"),
                ("created", "created_unix_millis"),
                ("only for", "protocols"),
                ("expires", "expires_unix_millis"),
                ("last used", "last_used_unix_millis"),
            ];
            print_table(&columns, &rows);
        }
        Password::AppRemove { address, id } => {
            api.json(Method::DELETE, &format!("{}/app-passwords/{id}", account_path(&address)), None).await?;
            say!("app password {id} of {address} removed");
        }
    }
    Ok(())
}

/// `securanet mailbox`
pub(crate) async fn mailbox(api: &AdminApi, action: Mailbox) -> Done {
    match action {
        Mailbox::List { address } => {
            let columns = [
                ("mailbox", "name"),
                ("use", "special_use"),
                ("messages", "messages"),
                ("unseen", "unseen"),
                ("bytes", "size_bytes"),
            ];
            print_table(&columns, &api.rows(&format!("{}/mailboxes", account_path(&address))).await?);
        }
        Mailbox::Create { address, name } => {
            let path = format!("{}/mailboxes", account_path(&address));
            api.json(Method::POST, &path, Some(json!({ "name": name }))).await?;
            say!("mailbox {name} created");
        }
        Mailbox::Rename { address, from, to } => {
            let path = format!("{}/mailboxes/{}", account_path(&address), escape(&from));
            api.json(Method::PATCH, &path, Some(json!({ "name": to }))).await?;
            say!("mailbox {from} renamed to {to}");
        }
        Mailbox::Delete { address, name } => {
            let path = format!("{}/mailboxes/{}", account_path(&address), escape(&name));
            api.json(Method::DELETE, &path, None).await?;
            say!("mailbox {name} deleted");
        }
    }
    Ok(())
}

/// `securanet policy`
pub(crate) async fn policy(api: &AdminApi, action: Policy) -> Done {
    match action {
        Policy::List => {
            let mut rows = api.rows("/v1/policies").await?;
            for row in &mut rows {
                let set = row["values"].as_array().into_iter().flatten();
                let shown: Vec<_> =
                    set.map(|each| format!("{}={}", text(&each["scope"]), text(&each["value"]))).collect();
                row["set"] = json!(shown);
                let scopes = row["scopes"].as_array().into_iter().flatten().map(text).collect::<Vec<_>>();
                row["scopes"] = json!(scopes.join(", "));
            }
            let columns = [
                ("policy", "key"),
                ("value", "kind"),
                ("unit", "unit"),
                ("default", "default"),
                ("for", "scopes"),
                ("set", "set[]"),
                ("description", "about"),
            ];
            print_table(&columns, &rows);
        }
        Policy::Explain { sender, recipient } => {
            let path = format!("/v1/policies/explain?sender={}&recipient={}", escape(&sender), escape(&recipient));
            let columns = [
                ("policy", "key"),
                ("value", "value"),
                ("unit", "unit"),
                ("set by", "scope"),
                ("default", "default"),
                ("depends on", "of"),
            ];
            print_table(&columns, &api.rows(&path).await?);
        }
        Policy::Set { key, value, domain, account } => {
            let new = json!({ "value": value, "domain": domain, "account": account });
            api.json(Method::PUT, &format!("/v1/policies/{}", escape(&key)), Some(new)).await?;
            say!("policy {key} set");
        }
    }
    Ok(())
}

/// `securanet held`
pub(crate) async fn held(api: &AdminApi, action: Held) -> Done {
    match action {
        Held::List => {
            let mut rows = all_held(api).await?;
            format_times(&mut rows, &["since_unix_millis", "queued_unix_millis"]);
            let columns = [
                ("id", "id"),
                ("account", "account"),
                ("address", "address"),
                ("reason", "refusal"),
                ("since", "since_unix_millis"),
                ("accepted", "queued_unix_millis"),
                ("from", "sender"),
                ("bytes", "size_bytes"),
            ];
            print_table(&columns, &rows);
        }
        Held::Release { id, to } => {
            let path = format!("/v1/held/{}/release", escape(&id));
            api.json(Method::POST, &path, Some(json!({ "to": to }))).await?;
            say!("{id} released for another attempt; if that fails, `held list` shows it with a new id");
        }
        Held::Discard { id } => {
            api.json(Method::DELETE, &format!("/v1/held/{}", escape(&id)), None).await?;
            say!("{id} discarded");
        }
    }
    Ok(())
}

async fn all_held(api: &AdminApi) -> anyhow::Result<Vec<Value>> {
    let mut all: Vec<Value> = Vec::new();
    loop {
        let after = all.last().map(|row| format!("?after={}", escape(&text(&row["id"])))).unwrap_or_default();
        let rows = api.rows(&format!("/v1/held{after}")).await?;
        if rows.is_empty() {
            return Ok(all);
        }
        all.extend(rows);
    }
}

/// `securanet scrub`
pub(crate) async fn scrub(api: &AdminApi) -> Done {
    let report = api.json(Method::POST, "/v1/scrub", None).await?;
    say!(
        "{} blobs and {} references verified, {} findings",
        text(&report["blobs_verified"]),
        text(&report["references_verified"]),
        text(&report["findings"]),
    );
    for finding in report["first_findings"].as_array().into_iter().flatten() {
        say!("!! {}: {}", text(&finding["blob"]), text(&finding["problem"]));
    }
    if report["findings"] != json!(0) {
        bail!("the store is damaged: restore the listed messages from a backup, and check the disk");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_table_cells_are_escaped() {
        let rows = [json!({ "address": "ann\u{202e}\nbob@example.org", "set": ["a=1", "b\u{1b}=2"] })];
        let shown = table(&[("address", "address"), ("set", "set[]")], &rows).to_string();
        let lines: Vec<&str> = shown.lines().map(str::trim).collect();
        assert_eq!(lines.len(), 3, "{shown}");
        assert!(lines[1].starts_with("ann\\u{202e}\\nbob@example.org ") && lines[1].ends_with("a=1"), "{shown}");
        assert_eq!(lines[2], "b\\u{1b}=2");
    }
}
