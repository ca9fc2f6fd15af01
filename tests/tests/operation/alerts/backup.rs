//! The cases for `promtool` of the alerts about backups.

use super::{Phase, Series, grows, silent_text, stays, test_rules, test_text};

const RESTORABLE: &str = r#"securanet_backup_restorable_timestamp_seconds{store="a"}"#;
/// A time that is not old in any phase; the tests begin at the time 0.
const RECENT: Phase = stays("20000");

pub(super) fn cases() -> Vec<(&'static str, Vec<Series>)> {
    let flag = |name| vec![(name, stays("0"), stays("1"))];
    vec![
        ("SecuranetNoBackup", vec![("securanet_backup_writers", stays("1"), stays("0"))]),
        ("SecuranetNoBackup", vec![(RESTORABLE, RECENT, stays("0"))]),
        // At their checks, the second phase is 1,000 s old and the third one 840 s.
        ("SecuranetBackupOld", vec![(RESTORABLE, stays("17100"), stays("10940"))]),
        ("SecuranetBackupFailing", flag(r#"securanet_backup_failing{store="a"}"#)),
        ("SecuranetBackupDamaged", flag(r#"securanet_backup_damaged{store="a"}"#)),
        ("SecuranetBackupDamaged", flag(r#"securanet_backup_lost_blobs{store="a"}"#)),
        ("SecuranetBackupLockTooShort", flag(r#"securanet_backup_lock_too_short{store="a"}"#)),
        ("SecuranetBackupChainOverdue", flag(r#"securanet_backup_chain_overdue{store="a"}"#)),
        ("SecuranetShardWithoutBackup", flag("securanet_backup_uncovered_shards")),
        ("SecuranetBackupPaused", flag("securanet_backup_paused")),
    ]
}

#[test]
fn current_backup_is_silent_and_a_paused_one_is_not_old() -> anyhow::Result<()> {
    let current = [
        ("securanet_backup_writers", stays("1")),
        (RESTORABLE, grows("60")),
        // Another store, which has never reached the writer.
        (r#"securanet_backup_restorable_timestamp_seconds{store="a",instance="b"}"#, stays("0")),
        (r#"securanet_backup_failing{store="a"}"#, stays("0")),
        (r#"securanet_backup_failing{store="a",instance="b"}"#, stays("1")),
    ];
    let paused = [(RESTORABLE, stays("1"), stays("1")), ("securanet_backup_paused", stays("1"), stays("0"))];
    test_rules("backup", &(silent_text("current", &current) + &test_text("SecuranetBackupOld", &paused)))
}
