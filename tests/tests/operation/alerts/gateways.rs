//! The cases for `promtool` of the alerts about gateways and their clients.

use super::{MISSING, Series, grows, silent_text, stays, test_rules};

/// Two counters: the first counts failures, and the second successes, which end when the failures begin.
fn fails(failures: &'static str, successes: &'static str) -> Vec<Series> {
    vec![(failures, grows("30"), grows("30")), (successes, grows("100"), MISSING)]
}

pub(super) fn cases() -> Vec<(&'static str, Vec<Series>)> {
    let gauge = |name| vec![(name, stays("1"), stays("0"))];
    let smtp_slow = vec![
        (r#"securanet_smtp_commit_seconds_bucket{le="5"}"#, grows("10"), grows("1")),
        (r#"securanet_smtp_commit_seconds_bucket{le="30"}"#, grows("10"), grows("10")),
        (r#"securanet_smtp_commit_seconds_bucket{le="+Inf"}"#, grows("10"), grows("10")),
        (r#"securanet_smtp_messages_total{outcome="kept"}"#, grows("10"), grows("10")),
    ];
    vec![
        ("SecuranetNoGateway", gauge("securanet_cluster_gateways")),
        ("SecuranetSiteWithoutGateway", gauge(r#"securanet_cluster_site_gateways{at="west"}"#)),
        ("SecuranetGatewayWithoutStore", gauge(r#"securanet_store_reachable{instance="g",store="a"}"#)),
        (
            "SecuranetMessagesDeferred",
            fails(
                r#"securanet_smtp_messages_total{outcome="deferred"}"#,
                r#"securanet_smtp_messages_total{outcome="kept"}"#,
            ),
        ),
        (
            "SecuranetRecipientsDeferred",
            fails(
                r#"securanet_smtp_recipients_total{outcome="deferred"}"#,
                r#"securanet_smtp_recipients_total{outcome="accepted"}"#,
            ),
        ),
        ("SecuranetSmtpSlow", smtp_slow),
        (
            "SecuranetLoginsUnavailable",
            fails(r#"securanet_logins_total{outcome="unavailable"}"#, r#"securanet_logins_total{outcome="done"}"#),
        ),
        (
            "SecuranetImapCommandsFail",
            fails(r#"securanet_imap_commands_total{status="NO"}"#, r#"securanet_imap_commands_total{status="OK"}"#),
        ),
        (
            "SecuranetPop3MaildropsFail",
            fails(
                r#"securanet_pop3_maildrops_total{outcome="failed"}"#,
                r#"securanet_pop3_maildrops_total{outcome="opened"}"#,
            ),
        ),
        (
            "SecuranetListenerFull",
            vec![(r#"securanet_connections_refused_total{reason="too_many_connections"}"#, stays("0"), grows("5"))],
        ),
    ]
}

#[test]
fn greylisting_and_guessed_passwords_cause_no_alert() -> anyhow::Result<()> {
    let night = [
        (r#"securanet_smtp_messages_total{outcome="deferred"}"#, grows("5")),
        (r#"securanet_messages_screened_total{action="defer"}"#, grows("5")),
        (r#"securanet_imap_commands_total{status="NO"}"#, grows("50")),
        (r#"securanet_logins_total{outcome="refused"}"#, grows("50")),
    ];
    test_rules("gateways", &silent_text("night", &night))
}

/// The first bad sample is that of minute 10. The rest of the five minutes is for the scrape and the evaluation.
#[test]
fn loss_of_all_gateways_or_all_targets_fires_within_five_minutes() -> anyhow::Result<()> {
    let fires = |alert: &str, series: &str, values: &str, minute: u32| {
        format!(
            "  - interval: 1m\n    input_series: [{{series: '{series}', values: '{values}'}}]\n    promql_expr_test:\n      \
             - expr: count(ALERTS{{alertname=\"{alert}\",alertstate=\"firing\"}})\n        eval_time: {minute}m\n        \
             exp_samples: [{{labels: '{{}}', value: 1}}]\n"
        )
    };
    test_rules("cluster", &fires("SecuranetNoGateway", "securanet_cluster_gateways", "2x9 0x9", 12))?;
    test_rules("nodes", &fires("SecuranetNoTargets", "up{job=\"securanet\"}", "1x9 stale", 13))
}
