//! Checks that each advertised capability has a test: every capability must be in the table below, with a test that
//! exists.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use securanet_tests::{
    dialogue::Dialogue,
    imap::{Row, code_number, found},
    server::{PASSWORD, Server, address, must},
};

/// Capability, file, test.
const SHOWN_BY: [(&str, &str, &str); 40] = [
    ("IMAP4rev1", "imap_sessions", "rfc_9051_7_5_1_expunge_is_reported_only_when_sequence_numbers_may_change"),
    ("IMAP4rev2", "imap_capabilities", "rfc_9051_rev2_responses_are_used_when_enabled"),
    ("LITERAL+", "imap_messages", "rfc_7888_refused_literal_is_not_run_as_a_command"),
    ("LITERAL-", "imap_messages", "rfc_7888_refused_literal_is_not_run_as_a_command"),
    ("SASL-IR", "login", "every_sasl_mechanism_works_with_every_protocol"),
    ("ID", "imap_capabilities", "rfc_2971_2342_id_and_namespace_are_returned"),
    ("NAMESPACE", "imap_capabilities", "rfc_2971_2342_id_and_namespace_are_returned"),
    ("ENABLE", "imap_resync", "rfc_7162_3_1_6_modseq_is_returned_after_condstore_is_enabled"),
    ("STARTTLS", "login", "every_sasl_mechanism_works_with_every_protocol"),
    ("LOGINDISABLED", "login", "every_sasl_mechanism_works_with_every_protocol"),
    ("AUTH=PLAIN", "login", "every_sasl_mechanism_works_with_every_protocol"),
    ("AUTH=LOGIN", "login", "every_sasl_mechanism_works_with_every_protocol"),
    ("AUTH=SCRAM-SHA-256", "login", "every_sasl_mechanism_works_with_every_protocol"),
    ("AUTH=SCRAM-SHA-256-PLUS", "channel_binding", "rfc_9266_login_bound_to_its_connection_succeeds"),
    ("IDLE", "imap_sessions", "idle_reports_flags_expunges_and_new_mail"),
    ("CHILDREN", "imap_mailboxes", "rfc_5258_list_options_select_and_return"),
    ("UIDPLUS", "imap_messages", "rfc_4315_copy_and_move_return_old_and_new_uids"),
    ("UNSELECT", "imap_messages", "rfc_9051_6_4_6_examine_changes_no_flags"),
    ("CONDSTORE", "imap_resync", "rfc_7162_3_1_3_unchangedsince_skips_changed_messages"),
    ("QRESYNC", "imap_resync", "rfc_7162_3_2_5_resynchronised_client_equals_a_new_one"),
    ("MOVE", "imap_messages", "rfc_4315_copy_and_move_return_old_and_new_uids"),
    ("SPECIAL-USE", "imap_mailboxes", "rfc_6154_special_use_is_listed_and_created_once"),
    ("CREATE-SPECIAL-USE", "imap_mailboxes", "rfc_6154_special_use_is_listed_and_created_once"),
    ("LIST-EXTENDED", "imap_mailboxes", "rfc_5258_list_options_select_and_return"),
    ("LIST-STATUS", "imap_mailboxes", "rfc_5258_list_options_select_and_return"),
    ("STATUS=SIZE", "imap_mailboxes", "status_counts_what_is_there"),
    ("ESEARCH", "imap_search", "rfc_9051_6_4_4_search_keys_match_the_reference"),
    ("SEARCHRES", "imap_search", "rfc_9051_6_4_4_search_keys_match_the_reference"),
    ("WITHIN", "imap_search", "rfc_9051_6_4_4_search_keys_match_the_reference"),
    ("MULTIAPPEND", "imap_messages", "rfc_3502_multiappend_is_atomic"),
    ("UTF8=ACCEPT", "imap_mailboxes", "rfc_9755_names_are_utf8_when_enabled_and_modified_utf7_otherwise"),
    ("OBJECTID", "imap_messages", "rfc_8474_ids_stay_with_copies_and_threads"),
    ("SAVEDATE", "imap_messages", "rfc_8514_and_8970_savedate_and_preview_are_returned"),
    ("PREVIEW", "imap_messages", "rfc_8514_and_8970_savedate_and_preview_are_returned"),
    ("QUOTA", "imap_mailboxes", "rfc_9208_quota_is_reported_and_enforced"),
    ("QUOTA=RES-STORAGE", "imap_mailboxes", "rfc_9208_quota_is_reported_and_enforced"),
    ("QUOTA=RES-MESSAGE", "imap_mailboxes", "rfc_9208_quota_is_reported_and_enforced"),
    ("COMPRESS=DEFLATE", "imap_capabilities", "rfc_4978_compressed_session_works_like_a_plain_one"),
    ("BINARY", "imap_capabilities", "rfc_3516_binary_parts_are_decoded"),
    ("APPENDLIMIT", "imap_messages", "rfc_7888_refused_literal_is_not_run_as_a_command"),
];

fn capabilities(lines: &[String]) -> BTreeSet<String> {
    let line = lines.iter().find(|line| line.contains("CAPABILITY ")).unwrap_or_else(|| panic!("{lines:?}"));
    let words = line.split_once("CAPABILITY ").unwrap().1.split(']').next().unwrap();
    words
        .split_whitespace()
        .map(|word| if word.starts_with("APPENDLIMIT=") { "APPENDLIMIT" } else { word }.to_owned())
        .collect()
}

#[test]
fn every_advertised_capability_has_a_test() {
    let server = Server::start(&["ann"]).unwrap();
    let mut imap = Dialogue::connect(server.address("imap")).unwrap();
    let greeting = imap.line().unwrap();
    let mut advertised = capabilities(&[greeting]);
    advertised.extend(capabilities(&imap.imap_ok("CAPABILITY").unwrap()));
    let (_, tagged) = imap.imap_say(&format!("LOGIN {} {PASSWORD:?}", address("ann"))).unwrap();
    let after = capabilities(&imap.imap_ok("CAPABILITY").unwrap());
    assert_eq!(capabilities(&[tagged]), after, "LOGIN and CAPABILITY return the same capabilities");
    assert!(
        !after.iter().any(|name| name.starts_with("AUTH=") || name == "STARTTLS" || name == "LOGINDISABLED"),
        "{after:?}"
    );
    advertised.extend(after);
    for capability in &advertised {
        assert!(SHOWN_BY.iter().any(|row| row.0 == capability), "{capability} is advertised and has no test");
    }
    for (capability, file, test) in SHOWN_BY {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/mailboxes/{file}.rs"));
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.contains(&format!("#[test]\nfn {test}()")), "{capability}: {test} is not in {}", path.display());
    }
}

#[test]
fn rfc_2971_2342_id_and_namespace_are_returned() {
    let server = Server::start(&["ann"]).unwrap();
    let mut imap = Dialogue::connect(server.address("imap")).unwrap();
    imap.line().unwrap();
    let lines = imap.imap_ok("ID (\"name\" \"test\" \"version\" NIL)").unwrap();
    assert!(lines[0].starts_with("* ID (") && lines[0].contains("\"name\" \"SecuraNET"), "{lines:?}");
    assert!(imap.imap_ok("ID NIL").is_ok());
    let (_, tagged) = imap.imap_say("NAMESPACE").unwrap();
    assert!(tagged.starts_with("BAD"), "before login: {tagged}");
    imap.imap_ok(&format!("LOGIN {} {PASSWORD:?}", address("ann"))).unwrap();
    assert_eq!(imap.imap_ok("NAMESPACE").unwrap(), ["* NAMESPACE ((\"\" \"/\")) NIL NIL"]);
}

#[test]
fn rfc_9051_rev2_responses_are_used_when_enabled() {
    let server = Server::start(&["ann"]).unwrap();
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    imap.append("INBOX", b"Subject: one\r\n\r\nbody\r\n").unwrap();
    imap.imap_ok("CREATE &APw-ber").unwrap();
    assert_eq!(imap.imap_ok("ENABLE IMAP4rev2").unwrap(), ["* ENABLED IMAP4rev2"]);
    let lines = imap.imap_ok("LIST \"\" *").unwrap();
    assert!(lines.iter().any(|line| line.contains("über")), "names are UTF-8: {lines:?}");
    let lines = imap.imap_ok("SELECT INBOX").unwrap();
    assert!(!lines.iter().any(|line| line.ends_with("RECENT")), "RECENT is gone: {lines:?}");
    assert!(lines.iter().any(|line| line.starts_with("* LIST ") && line.contains("INBOX")), "6.3.2: LIST: {lines:?}");
    let lines = imap.imap_ok("SEARCH ALL").unwrap();
    assert!(lines.iter().any(|line| line.starts_with("* ESEARCH") && line.ends_with("ALL 1")), "{lines:?}");
    let lines = imap.imap_ok("FETCH 1 (FLAGS)").unwrap();
    assert!(!lines.join("").contains("\\Recent"), "{lines:?}");
    let lines = imap.imap_ok("STATUS INBOX (DELETED SIZE)").unwrap();
    assert!(lines[0].contains("DELETED 0"), "{lines:?}");
}

#[test]
fn rfc_3516_binary_parts_are_decoded() {
    let server = Server::start(&["ann"]).unwrap();
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    let message = "Subject: parts\r\nMIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\
                   Content-Transfer-Encoding: quoted-printable\r\n\r\na=3Db=\r\nc\r\n--b\r\n\
                   Content-Type: application/octet-stream\r\nContent-Transfer-Encoding: base64\r\n\r\nAGhlbGxv\r\n--b\r\n\
                   Content-Transfer-Encoding: x-own\r\n\r\n???\r\n--b--\r\n";
    imap.append("INBOX", message.as_bytes()).unwrap();
    imap.imap_ok("SELECT INBOX").unwrap();
    let lines = imap.imap_ok("FETCH 1 (BINARY.PEEK[1] BINARY.SIZE[2])").unwrap();
    assert!(lines.join("").contains("a=bc") && lines.join("").contains("BINARY.SIZE[2] 6"), "{lines:?}");
    imap.send(b"b1 FETCH 1 (BINARY.PEEK[2])\r\n").unwrap();
    let line = imap.line().unwrap();
    assert!(line.ends_with("~{6}"), "RFC 3516 4.3: data with a NUL is a literal8: {line}");
    assert_eq!(imap.bytes(6).unwrap(), b"\0hello");
    assert!(imap.imap_until("b1").unwrap().1.starts_with("OK"));
    let (_, tagged) = imap.imap_say("FETCH 1 (BINARY.PEEK[3])").unwrap();
    assert!(tagged.starts_with("NO [UNKNOWN-CTE]"), "{tagged}");
}

#[test]
fn rfc_4978_compressed_session_works_like_a_plain_one() {
    let server = Server::start(&["ann"]).unwrap();
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    let known = code_number(&imap.imap_ok("SELECT INBOX").unwrap(), "UIDNEXT");
    let mut command = Command::new("python3");
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/python/compress.py"));
    command.env("IMAP", server.port("imap").to_string()).env("USER", address("ann")).env("PASSWORD", PASSWORD);
    let output = must(command, "").unwrap();
    assert!(output.starts_with("fine"), "{output}");
    imap.imap_ok("NOOP").unwrap();
    let rows = Row::all(&imap.imap_ok("FETCH 1:* (UID)").unwrap());
    assert_eq!(
        rows[0].uid,
        Some(u32::try_from(known).unwrap()),
        "a message from a compressed session is visible in all sessions"
    );
    assert_eq!(found(&imap.imap_ok("SEARCH SUBJECT compressed").unwrap()).len(), rows.len());
}
