//! `securanet dmarc-report`: sums up the DMARC reports that other servers have sent to one of our mailboxes.

use std::cmp::Reverse;

use securanet_gateway::clock;
use securanet_inspection::dmarc_report::Summary;
use serde_json::json;

use crate::{api::AdminApi, terminal::print_table, transfer::account::Account};

pub(crate) async fn run(api: AdminApi, address: &str, mailbox: &str, days: u32) -> anyhow::Result<()> {
    let account = Account::new(api, address);
    let since = clock::now().minus_millis(u64::from(days) * 86_400_000);
    let mut summary = Summary::default();
    let mut others = 0;
    let mut after = 0;
    loop {
        let messages = account.messages(mailbox, after).await?;
        if messages.is_empty() {
            break;
        }
        for message in messages {
            after = u32::try_from(message["uid"].as_u64().unwrap_or(u64::MAX))?;
            if message["internal_date_unix_millis"].as_u64() >= Some(since.get()) {
                others += u32::from(!summary.add(&account.content(mailbox, after).await?));
            }
        }
    }
    println!("reports of the last {days} days: {}; other messages: {others}", summary.reports.len());
    let mut sources = Vec::from_iter(summary.sources);
    sources.sort_by_key(|(_, source)| Reverse((source.failed, source.messages)));
    let rows = sources.into_iter().map(|((domain, address), source)| {
        json!({
            "domain": domain, "sent by": address, "messages": source.messages, "SPF": source.spf, "DKIM": source.dkim,
            "failed": source.failed, "refused": source.refused, "reported by": source.reporters,
        })
    });
    let columns = ["domain", "sent by", "messages", "SPF", "DKIM", "failed", "refused", "reported by"];
    print_table(&columns.map(|field| (field, field)), &rows.collect::<Vec<_>>());
    Ok(())
}
