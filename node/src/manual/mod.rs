//! The manual. Its pages are plain Markdown, to be read as files or with
//! `cargo doc --open -p securanet --document-private-items`.

/// A page, and the script that makes its links to other pages work in rustdoc.
macro_rules! page {
    ($name:ident, $file:literal) => {
        #[doc = include_str!($file)]
        #[doc = include_str!("links.html")]
        pub mod $name {}
    };
}

// For operators.
page!(install, "install.md");
page!(first_domain, "first_domain.md");
page!(daily_tasks, "daily_tasks.md");
page!(deleted_mail, "deleted_mail.md");
page!(addresses, "addresses.md");
page!(sending, "sending.md");
page!(authentication, "authentication.md");
page!(filters, "filters.md");
page!(milters, "milters.md");
page!(break_ins, "break_ins.md");
page!(sources, "sources.md");
page!(synchronisation, "synchronisation.md");
page!(exchange, "exchange.md");
page!(contacts, "contacts.md");
page!(contact_import, "contact_import.md");
page!(client_setup, "client_setup.md");
page!(cluster, "cluster.md");
page!(placements, "placements.md");
page!(moves, "moves.md");
page!(residency, "residency.md");
page!(kubernetes, "kubernetes.md");
page!(kubernetes_backup, "kubernetes_backup.md");
page!(enrolment, "enrolment.md");
page!(upgrading, "upgrading.md");
page!(backup, "backup.md");
page!(backup_storage, "backup_storage.md");
page!(backup_shards, "backup_shards.md");
page!(restore_account, "restore_account.md");
page!(directory_copy, "directory_copy.md");
page!(migration, "migration.md");
page!(monitoring, "monitoring.md");
page!(troubleshooting, "troubleshooting.md");
page!(security, "security.md");
page!(sizing, "sizing.md");
page!(benchmarks, "benchmarks.md");

// Reference.
page!(admin_api, "admin_api.md");
page!(configuration, "configuration.md");
page!(policies, "policies.md");
page!(limits, "limits.md");
page!(metrics, "metrics.md");
page!(ports, "ports.md");
page!(glossary, "glossary.md");

// For developers.
page!(architecture, "architecture.md");
page!(data_format, "data_format.md");
page!(backup_format, "backup_format.md");
page!(development, "development.md");
page!(tests, "tests.md");
page!(failures, "failures.md");

/// Architecture decision records: context, decision, consequences, alternatives.
pub mod adr {
    page!(adr_0001_stores_split_messages, "adr/0001-stores-split-messages.md");
    page!(adr_0002_postcard_records, "adr/0002-postcard-records.md");
    page!(adr_0003_scram_and_argon2id, "adr/0003-scram-and-argon2id.md");
    page!(adr_0004_login_cache, "adr/0004-login-cache.md");
    page!(adr_0005_accepted_recipients_over_quota, "adr/0005-accepted-recipients-over-quota.md");
    page!(adr_0006_rocksdb_is_compiled_separately, "adr/0006-rocksdb-is-compiled-separately.md");
    page!(adr_0007_blob_write_buffers, "adr/0007-blob-write-buffers.md");
    page!(adr_0008_stored_replies, "adr/0008-stored-replies.md");
    page!(adr_0009_blob_references_are_rows, "adr/0009-blob-references-are-rows.md");
    page!(adr_0010_own_mime_scanner, "adr/0010-own-mime-scanner.md");
    page!(adr_0011_sequential_import, "adr/0011-sequential-import.md");
    page!(adr_0012_app_passwords_select_their_verifier, "adr/0012-app-passwords-select-their-verifier.md");
    page!(adr_0013_one_log_sync_no_state_wal, "adr/0013-one-log-sync-no-state-wal.md");
    page!(adr_0014_blob_file_garbage_collection, "adr/0014-blob-file-garbage-collection.md");
    page!(adr_0015_accounts_are_removed_in_three_steps, "adr/0015-accounts-are-removed-in-three-steps.md");
    page!(adr_0016_uidvalidity_of_renamed_mailboxes, "adr/0016-uidvalidity-of-renamed-mailboxes.md");
    page!(adr_0017_utf8_headers_for_old_clients, "adr/0017-utf8-headers-for-old-clients.md");
    page!(adr_0018_unreachable_destinations, "adr/0018-unreachable-destinations.md");
    page!(adr_0019_forwarding, "adr/0019-forwarding.md");
    page!(adr_0020_gateways_use_grpc, "adr/0020-gateways-use-grpc.md");
    page!(adr_0021_replication_between_nodes, "adr/0021-replication-between-nodes.md");
    page!(adr_0022_any_store_serves_requests, "adr/0022-any-store-serves-requests.md");
    page!(adr_0023_joining_a_cluster, "adr/0023-joining-a-cluster.md");
    page!(adr_0024_read_consistency, "adr/0024-read-consistency.md");
    page!(adr_0025_recovery_without_majority, "adr/0025-recovery-without-majority.md");
    page!(adr_0026_simulation, "adr/0026-simulation.md");
    page!(adr_0027_compression_between_sites, "adr/0027-compression-between-sites.md");
    page!(adr_0028_leaders_check_their_clock, "adr/0028-leaders-check-their-clock.md");
    page!(adr_0029_new_leaders_know_the_end_of_logs, "adr/0029-new-leaders-know-the-end-of-logs.md");
    page!(adr_0030_levels_for_upgrades, "adr/0030-levels-for-upgrades.md");
    page!(adr_0031_nodes_manage_their_membership, "adr/0031-nodes-manage-their-membership.md");
    page!(adr_0032_gateways_cache_message_lists, "adr/0032-gateways-cache-message-lists.md");
    page!(adr_0033_sources_are_copied_into_the_directory, "adr/0033-sources-are-copied-into-the-directory.md");
    page!(adr_0034_gateways_search_copies_of_address_books, "adr/0034-gateways-search-copies-of-address-books.md");
    page!(
        adr_0035_gateways_share_counters_through_the_directory,
        "adr/0035-gateways-share-counters-through-the-directory.md"
    );
    page!(adr_0036_the_directory_lists_its_changes, "adr/0036-the-directory-lists-its-changes.md");
    page!(adr_0037_backups_are_chains_of_snapshots_and_logs, "adr/0037-backups-are-chains-of-snapshots-and-logs.md");
    page!(adr_0038_placements_are_stored, "adr/0038-placements-are-stored.md");
    page!(adr_0039_accounts_move_by_copying_rows, "adr/0039-accounts-move-by-copying-rows.md");
    page!(adr_0040_busy_nodes_pace_proposals, "adr/0040-busy-nodes-pace-proposals.md");
}
