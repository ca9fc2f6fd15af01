//! `securanet account`

use std::io::{BufRead, Write};

use anyhow::bail;
use clap::Subcommand;
use hyper::Method;
use securanet_gateway::mail::visible::{read, visible};
use serde_json::{Value, json};

use super::{
    moves::{self, MoveAccounts},
    quota::{QuotaArgs, quota},
    removed,
};
use crate::{
    api::{AdminApi, escape},
    cli::domains::domain::postmaster::warn_of_new_postmaster,
    terminal::{format_times, items, print_json, print_rows, print_table, read_password, say, text, time},
};

/// Actions on accounts.
#[derive(Debug, Subcommand)]
pub(crate) enum Account {
    /// Add an account. The password is read from the terminal or from standard input.
    Add {
        /// Primary address of the account.
        address: String,
        /// Name of the account's owner.
        #[arg(long, default_value = "")]
        name: String,
        /// Create the account without a password.
        #[arg(long)]
        no_password: bool,
        /// Check its password at this source, where a user has its address.
        #[arg(long, conflicts_with = "no_password")]
        source: Option<String>,
        /// Home site of the account: its mail is stored by a Raft group whose leader is there. Default: any site.
        #[arg(long)]
        site: Option<String>,
        /// Quota of the account.
        #[command(flatten)]
        quota: QuotaArgs,
    },
    /// List accounts.
    List {
        /// Only accounts of this domain.
        #[arg(long)]
        domain: Option<String>,
        /// List the removed accounts that can be recovered instead.
        #[arg(long)]
        removed: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show an account, its quota and its usage.
    Show {
        /// Address of the account.
        address: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Suspend an account: logins and incoming mail are refused.
    Suspend {
        /// Address of the account.
        address: String,
    },
    /// End the suspension of an account.
    Resume {
        /// Address of the account.
        address: String,
    },
    /// After a break-in: end the sessions of an account, revoke its passwords, hold its queued mail, and list what to check.
    Secure {
        /// Address of the account.
        address: String,
    },
    /// After a false alarm: end the hold or block of an account, and send its held mail.
    Release {
        /// Address of the account.
        address: String,
    },
    /// Change the name of an account's owner.
    Set {
        /// Address of the account.
        address: String,
        /// Name of the account's owner.
        #[arg(long)]
        name: String,
    },
    /// Set the quota of an account.
    Quota {
        /// Address of the account.
        address: String,
        /// New quota; a limit that is not given is removed.
        #[command(flatten)]
        quota: QuotaArgs,
    },
    /// Move accounts to another placement or shard, while they are in use.
    Move(MoveAccounts),
    /// Recover a removed account with its mail. It is suspended until `account resume`.
    Recover {
        /// Former address of the account.
        address: String,
        /// New address, if the former one is in use.
        #[arg(long = "as", value_name = "ADDRESS")]
        new_address: Option<String>,
        /// Id from `account list --removed`, if several accounts had the address.
        #[arg(long)]
        id: Option<u64>,
    },
    /// Remove an account and all its mail. It can be recovered for the time of the policy deleted.keep.
    Remove {
        /// Address of the account.
        address: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) fn account_path(address: &str) -> String {
    format!("/v1/accounts/{}", escape(address))
}

/// `securanet account`
pub(crate) async fn account(api: &AdminApi, action: Account) -> anyhow::Result<()> {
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
        Account::List { domain, removed: is_removed, json } => {
            let filter = domain.map(|domain| format!("?domain={}", escape(&domain))).unwrap_or_default();
            if is_removed {
                return removed::list(api, &filter, json).await;
            }
            let columns = [
                ("address", "address"),
                ("name", "display_name"),
                ("status", "status"),
                ("bytes max", "quota.bytes_max"),
                ("messages max", "quota.messages_max"),
                ("shard", "group"),
            ];
            print_rows(&columns, api.rows(&format!("/v1/accounts{filter}")).await?, json);
        }
        Account::Show { address, json: true } => print_json(&api.get(&account_path(&address)).await?),
        Account::Show { address, json: false } => show(&api.get(&account_path(&address)).await?),
        Account::Suspend { address } => suspend(api, &address, true).await?,
        Account::Resume { address } => suspend(api, &address, false).await?,
        Account::Secure { address } => secure(api, &address).await?,
        Account::Release { address } => release(api, &address).await?,
        Account::Set { address, name } => {
            api.json(Method::PATCH, &account_path(&address), Some(json!({ "display_name": name }))).await?;
            say!("name of {address} set");
        }
        Account::Quota { address, quota: limits } => {
            let change = json!({ "quota": quota(&limits) });
            api.json(Method::PATCH, &account_path(&address), Some(change)).await?;
            say!("quota of {address} set");
        }
        Account::Move(arguments) => moves::request(api, &arguments).await?,
        Account::Recover { address, new_address, id } => removed::recover(api, &address, new_address, id).await?,
        Account::Remove { address, yes } => remove_account(api, &address, yes).await?,
    }
    Ok(())
}

fn show(account: &Value) {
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
    let optional =
        [("placement", "placement"), ("belongs in", "belongs_in"), ("source", "source"), ("there", "source_state")];
    let present = optional.into_iter().filter(|(_, field)| !account[*field].is_null());
    print_table(&columns.into_iter().chain(present).collect::<Vec<_>>(), std::slice::from_ref(account));
}

async fn suspend(api: &AdminApi, address: &str, suspended: bool) -> anyhow::Result<()> {
    let change = json!({ "suspended": suspended });
    warn_of_new_postmaster(api, api.json(Method::PATCH, &account_path(address), Some(change))).await?;
    say!("account {address} {}", if suspended { "suspended" } else { "resumed" });
    Ok(())
}

async fn remove_account(api: &AdminApi, address: &str, yes: bool) -> anyhow::Result<()> {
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
    warn_of_new_postmaster(api, api.json(Method::DELETE, &account_path(address), None)).await?;
    say!("account {address} removed");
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
