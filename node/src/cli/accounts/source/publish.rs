//! `securanet source publish`: the dry run, the set-up on the Windows side, and the start of the publication.

use std::path::PathBuf;

use anyhow::{Context, bail, ensure};
use clap::Args;
use hyper::Method;
use serde_json::json;

use super::{full_run, lines, path};
use crate::{
    api::{AdminApi, escape},
    terminal::{say, text},
};

/// Arguments of `source publish`.
#[derive(Debug, Args)]
pub(crate) struct Publish {
    /// Name of the source.
    pub(crate) name: String,
    /// DN of the OU, which must exist: OU=SecuraNET,DC=corp,DC=example.
    #[arg(long, value_name = "DN", required_unless_present = "stop")]
    pub(crate) ou: Option<String>,
    /// Make the changes, now and continuously.
    #[arg(long)]
    pub(crate) yes: bool,
    /// Write the changes to this file instead, for ldifde.
    #[arg(long, value_name = "FILE", conflicts_with = "yes")]
    pub(crate) ldif: Option<PathBuf>,
    /// Allow this run to remove any number of contacts, and to deactivate any number of accounts.
    #[arg(long)]
    pub(crate) allow_removals: bool,
    /// End the publication. The contacts stay.
    #[arg(long, conflicts_with_all = ["ou", "yes", "ldif", "allow_removals"])]
    stop: bool,
}

pub(super) async fn run(api: &AdminApi, publish: Publish) -> anyhow::Result<()> {
    let name = &publish.name;
    let publication = format!("{}/publication", path(&publish.name));
    let Some(ou) = publish.ou else {
        api.json(Method::DELETE, &publication, None).await?;
        say!("accounts are no longer published in source {name}; their contacts stay there");
        return Ok(());
    };
    let mut plan = api.get(&format!("{publication}?ou={}", escape(&ou))).await?;
    if publish.yes {
        api.json(Method::PUT, &publication, Some(json!({ "ou": ou }))).await?;
        // The changes may be made before this run begins, so they are printed from the plan.
        let run = full_run(api, name, publish.allow_removals).await?;
        ensure!(run["failure"].is_null(), "{}", text(&run["failure"]));
        plan["conflicts"] = run["conflicts"].clone();
    }
    lines(&plan["changes"]).for_each(|change| println!("{change}"));
    lines(&plan["conflicts"]).for_each(|conflict| println!("conflict: {conflict}"));
    let count = lines(&plan["changes"]).count();
    if publish.yes {
        say!("{count} changes requested; accounts are published continuously in {ou}");
        return Ok(());
    }
    if let Some(refusal) = plan["refusal"].as_str().filter(|_| !publish.allow_removals) {
        bail!("{refusal}");
    }
    if let Some(file) = publish.ldif {
        std::fs::write(&file, plan["ldif"].as_str().unwrap_or_default()).with_context(|| file.display().to_string())?;
        say!("{count} changes written to {}; apply them with: ldifde -i -f FILE", file.display());
    } else {
        println!("{count} changes would be made; make them, now and continuously, with --yes\n");
        rights(&text(&api.get(&path(name)).await?["reader"]), &ou).iter().for_each(|line| println!("{line}"));
    }
    task(&ou).iter().for_each(|line| println!("{line}"));
    Ok(())
}

/// A string of PowerShell, which also takes typographic quotation marks for its end.
fn quoted(text: &str) -> String {
    let doubled = text
        .chars()
        .flat_map(|c| std::iter::repeat_n(c, if "'\u{2018}\u{2019}\u{201a}\u{201b}".contains(c) { 2 } else { 1 }));
    format!("'{}'", doubled.collect::<String>())
}

fn rights(reader: &str, ou: &str) -> [String; 3] {
    let ou = quoted(ou);
    let grant = |rights: &str| quoted(&format!("{reader}:{rights}"));
    [
        "# The service account needs two rights, in PowerShell: to create and delete contacts in the OU, and to change them.".to_owned(),
        format!("dsacls {ou} /G {}", grant("CCDC;contact")),
        format!("dsacls {ou} /I:S /G {}", grant("RPWPSD;;contact")),
    ]
}

fn task(ou: &str) -> [String; 5] {
    let script = format!(
        "Add-PSSnapin Microsoft.Exchange.Management.PowerShell.SnapIn; Get-Contact -OrganizationalUnit {} -ResultSize Unlimited | Update-Recipient",
        quoted(ou)
    );
    [
        "# Exchange lists a contact only after Update-Recipient. On an Exchange server, as a member of Recipient Management:".to_owned(),
        format!("$script = [Convert]::ToBase64String([Text.Encoding]::Unicode.GetBytes({}))", quoted(&script)),
        "$action = New-ScheduledTaskAction -Execute powershell.exe -Argument \"-NoProfile -EncodedCommand $script\"".to_owned(),
        "$trigger = New-ScheduledTaskTrigger -Once -At (Get-Date) -RepetitionInterval (New-TimeSpan -Minutes 15); $user = Get-Credential".to_owned(),
        "Register-ScheduledTask 'SecuraNET Mail contacts' -Action $action -Trigger $trigger -User $user.UserName -Password $user.GetNetworkCredential().Password".to_owned(),
    ]
}
