//! `securanet domain check`: whether the published DNS records of a domain let other servers authenticate its mail.

use std::net::IpAddr;

use anyhow::{Context, ensure};
use securanet_delivery::dns::Dns;
use securanet_inspection::sender::Finding;

use crate::{
    api::{AdminApi, escape},
    config::{Config, inspection::gateway_names},
    status::domain_check::{PublishedKey, addresses_of, findings},
    terminal::text,
};

pub(crate) async fn run(api: &AdminApi, config: &Config, name: &str, given: Vec<IpAddr>) -> anyhow::Result<()> {
    let domain = text(&api.get(&format!("/v1/domains/{}", escape(name))).await?["name"]);
    let keys = api.rows(&format!("/v1/domains/{}/dkim", escape(&domain))).await?;
    let dns = Dns::new(&config.delivery.dns).context("delivery.dns")?;
    let addresses =
        if given.is_empty() { addresses_of(&gateway_names(config), &dns).await? } else { given.into_iter().collect() };
    let keys = keys.iter().filter(|key| key["state"] != "retired").map(|key| PublishedKey {
        selector: text(&key["selector"]),
        name: text(&key["record_name"]),
        record: text(&key["record_value"]),
        is_active: key["state"] == "active",
    });
    let findings =
        findings(&dns, &domain, &keys.collect::<Vec<_>>(), &addresses, &config.delivery.client.helo_name).await;
    for (subject, finding) in &findings {
        match finding {
            Finding::Met => println!("ok           {subject}"),
            Finding::Problem(problem) => println!("problem      {subject}: {problem}"),
            Finding::NotChecked => println!("not checked  {subject}: a DNS lookup failed"),
        }
    }
    let failed = findings.iter().filter(|(_, finding)| *finding != Finding::Met).count();
    ensure!(
        failed == 0,
        "{failed} of {} checks did not pass; `securanet domain dns {domain}` prints the records",
        findings.len()
    );
    Ok(())
}
