# Alerts for backups. `severity: page`: new mail is in no backup; `ticket` can wait for office hours. Remedies: the page of the
# manual in `runbook`.
#
# Each store exports the state of all writers, so the rules also suit a Prometheus for each site.
groups:
  - name: securanet-backup
    rules:
      # The offset leaves a new cluster an hour for its first backup, without a pending alert.
      - alert: SecuranetNoBackup
        expr: >-
          (max(securanet_backup_writers) == 0 and max(securanet_backup_writers offset 1h) == 0)
          or (
            max by (store) (securanet_backup_restorable_timestamp_seconds) == 0
            and max by (store) (securanet_backup_restorable_timestamp_seconds offset 1h) == 0
          )
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "no backup is configured, or a store has no complete one: mail cannot be restored from it"
          action: "`securanet status` shows which. Configure [backup], or wait for the first backup."
          runbook: monitoring.md#backups
      # A pause has an alert of its own.
      - alert: SecuranetBackupOld
        expr: >-
          time() - (max by (store) (securanet_backup_restorable_timestamp_seconds) > 0) > 15 * 60
          unless on () max(securanet_backup_paused) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "the backup of {{ $labels.store }} is older than 15 minutes: newer mail cannot be restored"
          action: "`securanet status` shows the reason. The backup continues by itself when it is corrected."
          runbook: monitoring.md#backups
      # Also for a writer that cannot start, of which no time is known. One store that sees it work is enough.
      - alert: SecuranetBackupFailing
        expr: min by (store) (securanet_backup_failing) == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "the backup of {{ $labels.store }} fails, or that store does not respond"
          action: "`securanet status` shows the reason: key, credentials, destination, or a group without a leader."
          runbook: monitoring.md#backups
      # One store that sees a backup of each shard is enough.
      - alert: SecuranetShardWithoutBackup
        expr: min(securanet_backup_uncovered_shards) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "some shards are in no current backup: their mail cannot be restored"
          action: "`securanet status` names them. Add a store that has them to backup.stores, and check backup.site."
          runbook: monitoring.md#backups
      - alert: SecuranetBackupDamaged
        expr: max by (store) (securanet_backup_damaged) == 1 or max by (store) (securanet_backup_lost_blobs) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "the backup of {{ $labels.store }} is damaged, or lacks message parts"
          action: "Run `securanet backup verify` and `securanet scrub`, and check the storage."
          runbook: monitoring.md#backups
      - alert: SecuranetBackupLockTooShort
        expr: max by (store) (securanet_backup_lock_too_short) == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "objects in the backup of {{ $labels.store }} can be deleted while they are still needed"
          action: "Raise the bucket's default retention to the days that `securanet status` names."
          runbook: monitoring.md#backups
      - alert: SecuranetBackupChainOverdue
        expr: max by (store) (securanet_backup_chain_overdue) == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "the new chain of {{ $labels.store }} is not complete: the old one outlives its lock and cannot expire"
          action: "Check `securanet status`, the free disk space of the store, and backup.bytes_per_second."
          runbook: monitoring.md#backups
      - alert: SecuranetBackupPaused
        expr: max(securanet_backup_paused) == 1
        for: 1h
        labels: {severity: page}
        annotations:
          summary: "backups, purging and synchronisation have been paused for an hour, as after a restore"
          action: "When the restored data is checked, run `securanet backup resume` on a store."
          runbook: monitoring.md#backups
