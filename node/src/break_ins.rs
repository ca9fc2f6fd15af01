//! `securanet ban`, `securanet account secure` and `securanet account release`.

use hyper::Method;
use serde_json::json;

use crate::{
    api::{AdminApi, escape},
    cli::Ban,
    commands::{format_times, items, print_table, text, time},
    terminal::say,
};

/// `securanet ban`
pub(crate) async fn ban(api: &AdminApi, action: Ban) -> anyhow::Result<()> {
    match action {
        Ban::List => {
            let mut rows = api.rows("/v1/bans").await?;
            format_times(&mut rows, &["since_unix_millis", "until_unix_millis"]);
            let columns = [
                ("network", "network"),
                ("since", "since_unix_millis"),
                ("until", "until_unix_millis"),
                ("times", "times"),
                ("reason", "reason"),
            ];
            print_table(&columns, &rows);
        }
        Ban::Add { network, duration, reason } => {
            let connection = std::env::var("SSH_CONNECTION").unwrap_or_default();
            let new = json!({ "network": network, "duration": duration, "reason": reason, "caller": connection.split(' ').next() });
            api.json(Method::POST, "/v1/bans", Some(new)).await?;
            say!("{network} banned");
        }
        Ban::Remove { network } => {
            api.json(Method::DELETE, &format!("/v1/bans/{}", escape(&network)), None).await?;
            say!("ban of {network} removed");
        }
    }
    Ok(())
}

/// `securanet account secure`
pub(crate) async fn secure(api: &AdminApi, address: &str) -> anyhow::Result<()> {
    let found = api.json(Method::POST, &format!("/v1/accounts/{}/secure", escape(address)), None).await?;
    say!("sessions of {address} ended, all its passwords revoked");
    match found["awaits_source_password"] == true {
        true => say!(
            "logins are refused until its password is changed at its source; change it twice, because \
             Active Directory accepts the previous one for an hour"
        ),
        false => say!("set a new password: securanet password set {address}"),
    }
    let changed =
        |field: &str| found[field].as_u64().map_or_else(String::new, |at| format!(" (changed {})", time(Some(at))));
    let grants = items(&found["grants"]).iter().map(|grant| grant["address"].clone()).collect();
    for (what, list, when, command) in [
        ("forwarding", found["forwarding"].clone(), changed("forwarding_changed_unix_millis"), "forward"),
        ("may send as", grants, changed("grants_changed_unix_millis"), "send-as"),
    ] {
        match items(&list).is_empty() {
            true => println!("{what}: none{when}"),
            false => println!("{what}: {}{when}; to remove it, see `securanet {command} --help`", text(&list)),
        }
    }
    println!("held messages: {}", found["held"]);
    let mut rows = items(&found["held_messages"]).to_vec();
    if !rows.is_empty() {
        format_times(&mut rows, &["queued_unix_millis"]);
        print_table(
            &[
                ("id", "id"),
                ("queued", "queued_unix_millis"),
                ("from", "sender"),
                ("to", "to"),
                ("recipients", "recipients"),
            ],
            &rows,
        );
        say!("send one: securanet queue release ID; delete the rest: securanet queue cancel --sender {address}");
        say!("forwarded messages have other senders; delete one: securanet queue cancel ID");
    }
    Ok(())
}

/// `securanet account release`
pub(crate) async fn release(api: &AdminApi, address: &str) -> anyhow::Result<()> {
    let done = api.json(Method::POST, &format!("/v1/accounts/{}/release", escape(address)), None).await?;
    say!("account {address} released; held mail for {} recipients is sent", text(&done["recipients"]));
    Ok(())
}
