//! `securanet queue` and `securanet trace`: the outbound queue and the delivery history of messages.

use clap::{Args, Subcommand};
use comfy_table::{Table, presets::NOTHING};
use hyper::Method;
use securanet_gateway::mail::visible::visible;
use serde_json::{Value, json};

use super::quarantine;
use crate::{
    api::{AdminApi, Refusal, escape},
    terminal::{print_table, text, time},
};

/// Filter for outbound messages; all given options must match.
#[derive(Clone, Debug, Args)]
pub(crate) struct QueueFilter {
    /// Only mail to this destination: a domain, `[192.0.2.9]`, or `route:NAME`.
    #[arg(long)]
    pub(crate) destination: Option<String>,
    /// Only mail of this sender; `<>` for bounces.
    #[arg(long)]
    pub(crate) sender: Option<String>,
    /// Only mail to this recipient.
    #[arg(long)]
    pub(crate) recipient: Option<String>,
}

/// Outbound messages that an action applies to.
#[derive(Clone, Debug, Args)]
pub(crate) struct QueueSelection {
    /// Id of one message, as `queue list` shows it.
    pub(crate) id: Option<String>,
    /// Restricts the action to matching recipients.
    #[command(flatten)]
    pub(crate) filter: QueueFilter,
    /// All mail in the queue.
    #[arg(long)]
    pub(crate) all: bool,
}

/// Actions on the queue of outbound mail.
#[derive(Debug, Subcommand)]
pub(crate) enum Queue {
    /// List queued messages, newest first.
    List {
        /// Restricts the list.
        #[command(flatten)]
        filter: QueueFilter,
        /// Include finished messages (delivered, failed or cancelled) that are still stored for `trace`.
        #[arg(long)]
        ended: bool,
        /// Maximum number of messages.
        #[arg(long, default_value_t = 1000)]
        limit: usize,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show a message and all delivery attempts.
    Show {
        /// Id of the message, as `queue list` shows it.
        id: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Put messages on hold: no delivery attempts until `release`.
    Hold(QueueSelection),
    /// Release messages from hold and try to deliver them at once.
    Release(QueueSelection),
    /// Try to deliver messages at once, without counting it as a retry.
    Retry(QueueSelection),
    /// Delete messages from the queue without a bounce.
    Cancel(QueueSelection),
    /// Fail messages and send bounces to the senders.
    Fail(QueueSelection),
    /// Change the destination of messages and try to deliver them at once.
    Reroute {
        /// New destination: a domain, or `route:NAME`.
        #[arg(long, value_name = "DESTINATION")]
        to: String,
        /// Messages to reroute.
        #[command(flatten)]
        selection: QueueSelection,
    },
}

type Done = anyhow::Result<()>;

/// `securanet queue`
pub(crate) async fn queue(api: &AdminApi, action: Queue) -> Done {
    match action {
        Queue::List { filter, ended, limit, json } => list(api, &filter, ended, limit, json).await,
        Queue::Show { id, json } => show(&[api.get(&format!("/v1/queue/{}", escape(&id))).await?], json),
        Queue::Hold(selection) => operate(api, "hold", &selection, None).await,
        Queue::Release(selection) => operate(api, "release", &selection, None).await,
        Queue::Retry(selection) => operate(api, "retry", &selection, None).await,
        Queue::Cancel(selection) => operate(api, "cancel", &selection, None).await,
        Queue::Fail(selection) => operate(api, "fail", &selection, None).await,
        Queue::Reroute { to, selection } => operate(api, "reroute", &selection, Some(&to)).await,
    }
}

/// `securanet trace`
pub(crate) async fn trace(api: &AdminApi, message_id: &str, to: Option<&str>, json: bool) -> Done {
    // Nodes of earlier releases have no such records.
    let mut records = api.rows(&format!("/v1/screenings?message_id={}", escape(message_id))).await.unwrap_or_default();
    if !json {
        records.iter().for_each(quarantine::show_record);
    }
    if let Some(to) = to {
        return trace_to(api, message_id, to, json).await;
    }
    let mut items = match api.rows(&format!("/v1/trace?message_id={}", escape(message_id))).await {
        Err(error) if !records.is_empty() && error.downcast_ref::<Refusal>().is_some_and(|why| why.status == 404) => {
            Vec::new()
        }
        items => items?,
    };
    if json {
        // Programs that read queue items expect this field.
        records.iter_mut().for_each(|record| record["recipients"] = json!([]));
        items.extend(records);
    }
    show(&items, json)
}

/// `securanet trace --to`
async fn trace_to(api: &AdminApi, message_id: &str, to: &str, json: bool) -> Done {
    let answer = api.get(&format!("/v1/deliveries?message_id={}&to={}", escape(message_id), escape(to))).await?;
    if json {
        println!("{}", serde_json::to_string_pretty(&answer)?);
        return Ok(());
    }
    for found in answer["found"].as_array().into_iter().flatten() {
        println!(
            "in {} of {}, UID {}, since {}, {} bytes\n  from {} to {}\n  received {}",
            text(&found["mailbox"]),
            text(&found["account"]),
            text(&found["uid"]),
            time(found["saved_unix_millis"].as_u64()),
            text(&found["size_bytes"]),
            text(&found["return_path"]),
            text(&found["delivered_to"]),
            text(&found["received"]),
        );
    }
    if answer["complete"] != json!(true) {
        println!("the search was incomplete: there may be more");
    }
    Ok(())
}

async fn list(api: &AdminApi, filter: &QueueFilter, ended: bool, limit: usize, json: bool) -> Done {
    let mut items: Vec<Value> = Vec::new();
    let mut after: Option<String> = None;
    loop {
        let page = api.get(&path(filter, ended, after.as_deref())).await?;
        items.extend(page["items"].as_array().into_iter().flatten().cloned());
        after = page["next"].as_str().map(str::to_owned);
        if after.is_none() || items.len() >= limit {
            break;
        }
    }
    items.sort_by_key(|item| std::cmp::Reverse(item["queued_unix_millis"].as_u64()));
    let has_more = after.is_some() || items.len() > limit;
    let more = format!("there are more than {limit}: use a filter or a larger --limit");
    items.truncate(limit);
    if json {
        println!("{}", serde_json::to_string_pretty(&items)?);
        if has_more {
            eprintln!("{more}");
        }
        return Ok(());
    }
    for item in &mut items {
        summarise(item);
    }
    let columns = [
        ("id", "id"),
        ("queued", "queued"),
        ("from", "sender"),
        ("to", "to"),
        ("state", "state"),
        ("next attempt", "next"),
        ("attempts", "attempts"),
        ("bytes", "size_bytes"),
        ("last response", "last"),
    ];
    print_table(&columns, &items);
    if has_more {
        println!("{more}");
    }
    Ok(())
}

fn path(filter: &QueueFilter, ended: bool, after: Option<&str>) -> String {
    let mut path = format!("/v1/queue?ended={ended}");
    let parameters = [
        ("destination", filter.destination.as_deref()),
        ("sender", filter.sender.as_deref()),
        ("recipient", filter.recipient.as_deref()),
        ("after", after),
    ];
    for (name, value) in parameters {
        if let Some(value) = value {
            path += &format!("&{name}={}", escape(value));
        }
    }
    path
}

fn recipients(item: &Value) -> &[Value] {
    item["recipients"].as_array().map_or(&[], Vec::as_slice)
}

/// Adds the fields that summarise all recipients of an item in one line of the list.
fn summarise(item: &mut Value) {
    let all = recipients(item);
    let first = all.first().map_or_else(String::new, |recipient| text(&recipient["address"]));
    let to = if all.len() > 1 { format!("{first} and {} more", all.len() - 1) } else { first };
    let mut states: Vec<(String, usize)> = Vec::new();
    for state in all.iter().map(|recipient| text(&recipient["state"])) {
        match states.iter_mut().find(|(known, _)| *known == state) {
            Some((_, count)) => *count += 1,
            None => states.push((state, 1)),
        }
    }
    let state = match states.as_slice() {
        [(state, _)] => state.clone(),
        several => several.iter().map(|(state, count)| format!("{count} {state}")).collect::<Vec<_>>().join(", "),
    };
    let next = all.iter().filter_map(|recipient| recipient["due_unix_millis"].as_u64()).min();
    let attempted = all.iter().filter_map(|recipient| recipient["attempts"].as_u64()).max().unwrap_or(0);
    let attempts = all.iter().filter_map(|recipient| recipient["history"].as_array()?.last());
    let last = attempts.max_by_key(|attempt| attempt["at_unix_millis"].as_u64());
    let last = last.map_or(Value::Null, |attempt| json!(shortened(attempt["answer"].as_str().unwrap_or("-"))));
    let added = [
        ("queued", json!(time(item["queued_unix_millis"].as_u64()))),
        ("to", json!(to)),
        ("state", json!(state)),
        ("next", json!(time(next))),
        ("attempts", json!(attempted)),
        ("last", last),
    ];
    for (key, value) in added {
        item[key] = value;
    }
}

/// The start of a response, so that the list's lines stay short.
fn shortened(answer: &str) -> String {
    let one_line = answer.split_whitespace().collect::<Vec<_>>().join(" ");
    match one_line.char_indices().nth(60) {
        Some((end, _)) => format!("{}...", &one_line[..end]),
        None => one_line,
    }
}

fn show(items: &[Value], json: bool) -> Done {
    if json {
        println!("{}", serde_json::to_string_pretty(items)?);
        return Ok(());
    }
    for item in items {
        println!(
            "message {}  {}\n  queued {} from {} ({}), {} bytes, log id {}",
            text(&item["id"]),
            text(&item["message_id"]),
            time(item["queued_unix_millis"].as_u64()),
            text(&item["sender"]),
            text(&item["origin"]),
            text(&item["size_bytes"]),
            text(&item["trace_id"]),
        );
        recipients(item).iter().for_each(show_recipient);
    }
    Ok(())
}

/// The queue records only that no DSN is outstanding. None is sent for spam, for a null sender or with `NOTIFY=NEVER`.
fn bounce_remark(recipient: &Value) -> &'static str {
    let is_settled = recipient["end_told"] == json!(true) && recipient["state"] == "failed";
    if is_settled { ", bounce sent or not required" } else { "" }
}

fn show_recipient(recipient: &Value) {
    let due = recipient["due_unix_millis"].as_u64();
    let when = due.map(|due| format!(", next attempt {}", time(Some(due)))).unwrap_or_default();
    let uncertain = recipient["uncertain"].as_u64().filter(|count| *count > 0);
    let uncertain = uncertain
        .map(|count| format!(", attempts without a final reply: {count} (may be delivered twice)"))
        .unwrap_or_default();
    let bounced = bounce_remark(recipient);
    println!(
        "  to {} via {}: {}{when}{uncertain}{bounced}",
        text(&recipient["address"]),
        text(&recipient["destination"]),
        text(&recipient["state"]),
    );
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(["    time", "duration", "result", "status", "server", "TLS", "response"]);
    let attempts = recipient["history"].as_array().map_or(&[][..], Vec::as_slice);
    for attempt in attempts {
        let origin = if attempt["answer_is_remote"] == json!(true) { "" } else { "(local) " };
        table.add_row([
            format!("    {}", time(attempt["at_unix_millis"].as_u64())),
            format!("{} ms", text(&attempt["took_millis"])),
            text(&attempt["outcome"]),
            text(&attempt["status"]),
            text(&attempt["host"]),
            text(&attempt["tls"]),
            format!("{origin}{}", text(&attempt["answer"])),
        ]);
    }
    if attempts.is_empty() {
        println!("    no attempts yet");
    } else {
        println!("{table}");
    }
    if let Some(explanation) = attempts.iter().rev().find_map(|attempt| attempt["explanation"].as_str()) {
        println!("    cause: {}", visible(explanation));
    }
}

async fn operate(api: &AdminApi, action: &str, selection: &QueueSelection, to: Option<&str>) -> Done {
    let QueueFilter { destination, sender, recipient } = &selection.filter;
    let request = json!({
        "action": action,
        "to": to,
        "id": selection.id,
        "destination": destination,
        "sender": sender,
        "recipient": recipient,
        "all": selection.all,
    });
    let done = api.json(Method::POST, "/v1/queue", Some(request)).await?;
    let unchanged = done["unchanged"].as_u64().unwrap_or(0);
    let changed = done["changed"].as_u64().unwrap_or(0);
    println!("{action}: {changed} {}", if changed == 1 { "recipient" } else { "recipients" });
    if unchanged > 0 {
        println!("unchanged, because their state does not allow it: {unchanged} (see `queue list`)");
    }
    if let Some(warning) = done["warning"].as_str() {
        eprintln!("warning: {}", visible(warning));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_line_summarises_all_recipients() {
        let recipient = |state: &str, due: Value, at: u64| {
            json!({ "address": "bob@remote.example", "state": state, "due_unix_millis": due, "attempts": at,
                "history": [{ "at_unix_millis": at, "answer": format!("450 4.7.1\ttry {at}") }] })
        };
        let mut item = json!({ "queued_unix_millis": 1, "recipients": [
            recipient("waiting", json!(7), 2), recipient("delivered", Value::Null, 3), recipient("waiting", json!(5), 1),
        ] });
        summarise(&mut item);
        let shown = [&item["to"], &item["state"], &item["attempts"], &item["last"]].map(text);
        assert_eq!(shown, ["bob@remote.example and 2 more", "2 waiting, 1 delivered", "3", "450 4.7.1 try 3"]);
    }

    #[test]
    fn trace_does_not_claim_a_bounce_that_may_have_been_suppressed() {
        let remark = |state, end_told| bounce_remark(&json!({ "state": state, "end_told": end_told }));
        assert_eq!(remark("failed", true), ", bounce sent or not required");
        assert_eq!([remark("failed", false), remark("delivered", true)], ["", ""]);
    }

    #[test]
    fn long_response_is_cut_between_characters() {
        assert_eq!(shortened(&"ä".repeat(100)), format!("{}...", "ä".repeat(60)));
    }

    #[test]
    fn filter_becomes_query_parameters() {
        let filter =
            QueueFilter { destination: Some("a.example".to_owned()), sender: Some("<>".to_owned()), recipient: None };
        assert_eq!(
            path(&filter, true, Some("1-7")),
            "/v1/queue?ended=true&destination=a.example&sender=%3C%3E&after=1-7"
        );
    }
}
