//! Checks each alert rule in `deploy/prometheus` with Prometheus' own `promtool`: it fires when its metric is bad, not before,
//! and stops when the metric is good again. Each alert also names a section of the manual that exists.

mod backup;
mod gateways;
mod live;
mod sites;

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use anyhow::{Context, ensure};
use securanet_tests::test_network::unpack;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const RULES: [&str; 5] = ["backup", "cluster", "gateways", "nodes", "outbound"];
/// Each phase is longer than any `for` and any range of a rule together.
const PHASE_MINUTES: u32 = 100;

/// A value that stays the same.
const fn stays(value: &'static str) -> Phase {
    Phase { start: value, step: "0" }
}

/// A counter that grows each minute.
const fn grows(step: &'static str) -> Phase {
    Phase { start: "0", step }
}

/// The series does not exist.
const MISSING: Phase = Phase { start: "_", step: "" };

/// The values of a series during one phase.
struct Phase {
    start: &'static str,
    step: &'static str,
}

impl Phase {
    fn text(&self) -> String {
        match self.step {
            "" => format!("{}x{PHASE_MINUTES}", self.start),
            // The first value and its repetitions.
            step => format!("{}+{step}x{}", self.start, PHASE_MINUTES - 1),
        }
    }
}

/// A series with its values while all is well and while the alert must fire.
type Series = (&'static str, Phase, Phase);

fn cases() -> Vec<(&'static str, Vec<Series>)> {
    store_cases().into_iter().chain(gateways::cases()).chain(backup::cases()).collect()
}

fn store_cases() -> Vec<(&'static str, Vec<Series>)> {
    const DAYS_3: &str = "259200";
    const DAYS_30: &str = "2592000";
    let one = |series| vec![series];
    let group = |name: &'static str, good, bad| one((name, stays(good), stays(bad)));
    vec![
        ("SecuranetGroupWithoutLeader", group("securanet_group_leader{group=\"1\"}", "1", "0")),
        ("SecuranetMemberSilent", group("securanet_group_member_silent_seconds{group=\"1\",member=\"b\"}", "1", "90")),
        ("SecuranetNoNodeMayBeLost", group("securanet_survives{loss=\"node\"}", "1", "0")),
        ("SecuranetNoSiteMayBeLost", group("securanet_survives{loss=\"site\"}", "1", "0")),
        (
            "SecuranetVotersMissing",
            vec![
                ("securanet_group_voters{group=\"1\"}", stays("3"), stays("2")),
                ("securanet_group_voters{group=\"2\"}", stays("3"), stays("3")),
            ],
        ),
        ("SecuranetStoreFilling", group("securanet_store_fill_ratio{store=\"a\"}", "0.7", "0.85")),
        ("SecuranetReplicasMissing", group("securanet_shard_replicas_missing{group=\"9\"}", "0", "1")),
        ("SecuranetMovesStalled", group("securanet_account_moves{state=\"stalled\"}", "0", "2")),
        ("SecuranetRoundTripLong", group("securanet_site_round_trip_seconds{from=\"a\",to=\"b\"}", "0.3", "0.4")),
        ("SecuranetMemberLags", group("securanet_group_member_lag_entries{group=\"1\",member=\"b\"}", "9", "5000")),
        ("SecuranetClockWrong", group("securanet_peer_clock_ahead_seconds{node=\"b\"}", "0.1", "-2")),
        ("SecuranetReplicaHollow", group("securanet_group_hollow{instance=\"a\",group=\"1\"}", "0", "1")),
        (
            "SecuranetBlobsAwaited",
            vec![
                ("securanet_blobs_awaited{instance=\"a\"}", stays("5"), stays("500")),
                ("securanet_group_hollow_blobs{instance=\"a\",group=\"1\"}", stays("5"), stays("5")),
            ],
        ),
        ("SecuranetOutboundDueNotTaken", group("securanet_outbound_oldest_due_seconds{group=\"1\"}", "3", "900")),
        ("SecuranetMailWaitsForMailboxes", group("securanet_queue_oldest_pending_seconds{group=\"1\"}", "3", "900")),
        (
            "SecuranetDiskBelowReserve",
            vec![
                ("securanet_disk_free_bytes{instance=\"a\"}", stays("9000"), stays("900")),
                ("securanet_disk_reserve_bytes{instance=\"a\"}", stays("1000"), stays("1000")),
            ],
        ),
        ("SecuranetNodeDown", group("up{job=\"securanet\",instance=\"a\"}", "1", "0")),
        ("SecuranetNoStoreReports", one(("securanet_group_leader{group=\"1\"}", stays("1"), MISSING))),
        ("SecuranetNoTargets", one(("up{job=\"securanet\",instance=\"a\"}", stays("1"), MISSING))),
        ("SecuranetGroupStopped", group("securanet_group_stopped{instance=\"a\",group=\"1\"}", "0", "1")),
        (
            "SecuranetAuthenticationResolverDown",
            group("securanet_authentication_resolver_down{instance=\"a\"}", "0", "1"),
        ),
        ("SecuranetFilterDown", group("securanet_filter_down{instance=\"a\",filter=\"virus\"}", "0", "1")),
        (
            "SecuranetAccountSuspected",
            one(("securanet_accounts_suspected_total{instance=\"a\",measure=\"hold\"}", stays("0"), grows("1"))),
        ),
        ("SecuranetSourceFailing", group("securanet_source_failing{instance=\"a\",source=\"corp\"}", "0", "1")),
        ("SecuranetSourceSyncFailing", group("securanet_source_sync_failing{source=\"corp\"}", "0", "1")),
        // The tests begin at the time 0.
        (
            "SecuranetCertificateExpiresSoon",
            group("securanet_tls_certificate_expiry_seconds{certificate=\"a\"}", DAYS_30, DAYS_3),
        ),
        (
            "SecuranetCertificateExpires",
            group("securanet_tls_certificate_expiry_seconds{certificate=\"a\"}", DAYS_3, "5"),
        ),
        (
            "SecuranetCertificateNotReloaded",
            one(("securanet_tls_reloads_total{listener=\"mx\",outcome=\"failed\"}", stays("0"), grows("1"))),
        ),
        ("SecuranetUplinkDead", group("securanet_outbound_uplink_dead{instance=\"a\"}", "0", "1")),
        (
            "SecuranetResolverDead",
            one(("securanet_outbound_no_route_total{reason=\"resolver_dead\"}", stays("0"), grows("1"))),
        ),
        (
            "SecuranetRouteMissing",
            one(("securanet_outbound_no_route_total{reason=\"no_route\"}", stays("0"), grows("1"))),
        ),
        ("SecuranetQueueOld", group("securanet_outbound_oldest_seconds{group=\"1\"}", "440100", "600000")),
        ("SecuranetQueueDeep", group("securanet_outbound_recipients{group=\"1\",state=\"waiting\"}", "900", "60000")),
        (
            "SecuranetQueueStandsStill",
            vec![
                ("securanet_outbound_recipients{group=\"1\",state=\"waiting\"}", stays("2000"), stays("2000")),
                ("securanet_outbound_attempts_total{outcome=\"delivered\"}", grows("5"), stays("0")),
            ],
        ),
        ("SecuranetUncertain", one(("securanet_outbound_uncertain_total", stays("0"), grows("1")))),
        ("SecuranetLeaseTakeovers", one(("securanet_outbound_takeovers_total", stays("0"), grows("1")))),
        ("SecuranetLeasesLost", one(("securanet_outbound_leases_lost_total{instance=\"a\"}", stays("0"), grows("1")))),
        ("SecuranetOutboundTaskDied", one(("securanet_outbound_died_total{task=\"group\"}", stays("0"), grows("1")))),
        (
            "SecuranetFailuresMany",
            vec![
                ("securanet_outbound_attempts_total{outcome=\"permanent\"}", grows("1"), grows("9")),
                ("securanet_outbound_attempts_total{outcome=\"delivered\"}", grows("20"), grows("20")),
            ],
        ),
        ("SecuranetDoubleBounces", one(("securanet_outbound_double_bounces_total", stays("0"), grows("1")))),
    ]
}

/// All targets are down for three hours: their series end, and `up` is 0.
fn all_targets_down() -> Vec<Series> {
    vec![
        ("up{job=\"securanet\",instance=\"a\"}", stays("1"), stays("0")),
        ("up{job=\"securanet\",instance=\"b\"}", stays("1"), stays("0")),
        ("securanet_group_leader{group=\"1\"}", stays("1"), MISSING),
    ]
}

fn read(path: impl AsRef<Path>) -> anyhow::Result<String> {
    let path = Path::new(ROOT).join(path);
    fs::read_to_string(&path).with_context(|| path.display().to_string())
}

/// The values of `key` in these files of rules, in order.
fn values(key: &str, files: &[&str]) -> anyhow::Result<Vec<String>> {
    let texts = files.iter().map(|name| read(format!("deploy/prometheus/{name}.rules.yaml")));
    let texts = texts.collect::<anyhow::Result<String>>()?;
    let value = |line: &str| line.trim().strip_prefix(key)?.strip_prefix(": ").map(str::to_owned);
    Ok(texts.lines().filter_map(value).collect())
}

/// One test of `promtool`: the alert is silent at the end of the first phase, fires at the end of the second one, and is silent
/// again at the end of the third one.
fn test_text(alert: &str, series: &[Series]) -> String {
    let series = series.iter().map(|(name, good, bad)| {
        let values = [good, bad, good].map(Phase::text).join(" ");
        format!("      - series: '{name}'\n        values: '{values}'\n")
    });
    let check = |phase: u32, samples: &str| {
        let minutes = phase * PHASE_MINUTES - 1;
        format!(
            "      - expr: count by (alertname) (ALERTS{{alertname=\"{alert}\",alertstate=\"firing\"}})\n        \
             eval_time: {minutes}m\n        exp_samples: {samples}\n"
        )
    };
    let fires = format!("[{{labels: '{{alertname=\"{alert}\"}}', value: 1}}]");
    format!(
        "  - name: {alert}\n    interval: 1m\n    input_series:\n{}    promql_expr_test:\n{}{}{}",
        series.collect::<String>(),
        check(1, "[]"),
        check(2, &fires),
        check(3, "[]")
    )
}

fn promtool(words: &[&str], folder: &Path) -> anyhow::Result<()> {
    let tool = unpack("prometheus").join("usr/bin/promtool");
    let output = Command::new(tool).args(words).current_dir(folder).output().context("promtool")?;
    let text = [output.stdout, output.stderr].concat();
    ensure!(output.status.success(), "promtool {}:\n{}", words.join(" "), String::from_utf8_lossy(&text));
    Ok(())
}

/// Runs tests with the rules of one file.
fn test_rules(name: &str, tests: &str) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let rules = format!("{ROOT}/deploy/prometheus/{name}.rules.yaml");
    let text = format!("rule_files: [{rules:?}]\nevaluation_interval: 1m\ntests:\n{tests}");
    fs::write(folder.path().join("tests.yaml"), text)?;
    promtool(&["test", "rules", "tests.yaml"], folder.path())
}

#[test]
fn each_alert_fires_and_resolves() -> anyhow::Result<()> {
    let cases = cases();
    for name in RULES {
        let alerts = values("- alert", &[name])?;
        let of_file = cases.iter().filter(|(alert, _)| alerts.iter().any(|other| other == alert));
        let tests: String = of_file.map(|(alert, series)| test_text(alert, series)).collect();
        test_rules(name, &tests)?;
    }
    Ok(())
}

#[test]
fn each_alert_has_a_test() -> anyhow::Result<()> {
    let rules: BTreeSet<String> = values("- alert", &RULES)?.into_iter().collect();
    let tested: BTreeSet<String> = cases().into_iter().map(|(alert, _)| alert.to_owned()).collect();
    assert_eq!(rules, tested);
    Ok(())
}

#[test]
fn alerts_fire_while_all_targets_are_down() -> anyhow::Result<()> {
    let down = test_text("SecuranetNodeDown", &all_targets_down()).replace("value: 1", "value: 2");
    let silent = test_text("SecuranetNoStoreReports", &all_targets_down());
    test_rules("nodes", &format!("{down}{silent}"))
}

/// One test of `promtool`: with series that do not change their course, no alert is ever pending.
fn silent_text(name: &str, series: &[(&str, Phase)]) -> String {
    let series =
        series.iter().map(|(name, phase)| format!("      - series: '{name}'\n        values: '{}'\n", phase.text()));
    format!(
        "  - name: {name}\n    interval: 1m\n    input_series:\n{}    promql_expr_test:\n      \
         - expr: count_over_time(ALERTS[1h])\n        eval_time: 90m\n        exp_samples: []\n",
        series.collect::<String>()
    )
}

#[test]
fn small_cluster_and_site_without_leaders_are_silent() -> anyhow::Result<()> {
    let small = [
        ("securanet_survives{loss=\"node\"}", stays("0")),
        ("securanet_survives{loss=\"site\"}", stays("0")),
        ("securanet_cluster_stores", stays("2")),
        ("securanet_cluster_store_sites", stays("1")),
    ];
    let follower = [
        ("securanet_group_leader{group=\"1\"}", stays("0")),
        ("securanet_cluster_group_has_leader{group=\"1\"}", stays("1")),
        ("securanet_cluster_gateways", stays("1")),
        ("securanet_cluster_site_gateways{at=\"west\"}", stays("0")),
    ];
    test_rules("cluster", &(silent_text("small", &small) + &silent_text("follower", &follower)))
}

#[test]
fn placement_with_five_voters_is_silent() -> anyhow::Result<()> {
    let voters = [
        ("securanet_group_voters{group=\"1\"}", stays("3")),
        ("securanet_group_voters{group=\"9\"}", stays("5")),
        ("securanet_shard_replicas_missing{group=\"9\"}", stays("0")),
    ];
    test_rules("cluster", &silent_text("five voters", &voters))
}

#[test]
fn queue_that_another_site_delivers_does_not_stand_still() -> anyhow::Result<()> {
    let queue = |taken, due_seconds| {
        [
            ("securanet_outbound_recipients{group=\"1\",state=\"waiting\"}", stays("2000")),
            ("securanet_outbound_recipients{group=\"1\",state=\"taken\"}", stays(taken)),
            ("securanet_outbound_oldest_due_seconds{group=\"1\"}", stays(due_seconds)),
            ("securanet_outbound_attempts_total{outcome=\"delivered\"}", stays("0")),
        ]
    };
    test_rules("outbound", &(silent_text("busy", &queue("50", "300")) + &silent_text("not due", &queue("0", "0"))))
}

#[test]
fn alerts_about_redundancy_fire_after_the_third_store_is_removed() -> anyhow::Result<()> {
    let lost = |alert, survives, count| {
        test_text(alert, &[(survives, stays("1"), stays("0")), (count, stays("3"), stays("2"))])
    };
    let node = lost("SecuranetNoNodeMayBeLost", "securanet_survives{loss=\"node\"}", "securanet_cluster_stores");
    let site = lost("SecuranetNoSiteMayBeLost", "securanet_survives{loss=\"site\"}", "securanet_cluster_store_sites");
    test_rules("cluster", &(node + &site))
}

#[test]
fn each_alert_names_an_existing_section_of_the_manual() -> anyhow::Result<()> {
    let runbooks = values("runbook", &RULES)?;
    assert_eq!(runbooks.len(), values("- alert", &RULES)?.len(), "each alert has a runbook");
    for runbook in runbooks {
        let (page, section) = runbook.split_once('#').with_context(|| runbook.clone())?;
        let text = read(format!("node/src/manual/{page}"))?;
        let anchor = |line: &str| {
            let title = line.strip_prefix('#')?.trim_start_matches('#').trim().to_lowercase();
            let letters = title.chars().filter(|letter| letter.is_alphanumeric() || matches!(letter, ' ' | '-' | '_'));
            Some(letters.collect::<String>().replace(' ', "-"))
        };
        ensure!(text.lines().filter_map(anchor).any(|anchor| anchor == section), "{runbook} does not exist");
    }
    Ok(())
}
