//! Cached message lists in running servers: their memory, and changes through another gateway.

use securanet_tests::{
    dialogue::Dialogue,
    imap::{code_number, found},
    server::{Options, Server},
};

const MESSAGE: &[u8] = b"Subject: one\r\n\r\nx\r\n";

fn session(server: &Server, mailbox: &str) -> Dialogue {
    let mut imap = Dialogue::imap(server.address("imap"), "ann").unwrap();
    imap.imap_ok(&format!("SELECT {mailbox}")).unwrap();
    imap
}

/// A session on an INBOX with 2 to the power of `doublings` messages.
fn filled(server: &Server, doublings: u32) -> Dialogue {
    let mut imap = session(server, "INBOX");
    imap.append("INBOX", MESSAGE).unwrap();
    (0..doublings).for_each(|_| drop(imap.imap_ok("COPY 1:* INBOX").unwrap()));
    imap
}

#[test]
fn select_shows_changes_through_another_gateway_with_and_without_a_cache() {
    let store = Server::start_store(&["ann"]).unwrap();
    let cached = store.start_gateway("cached", Options::default()).unwrap();
    let config = "[imap]\nmessage_list_cache_bytes = 0\n".to_owned();
    let uncached = store.start_gateway("uncached", Options { config, ..Options::default() }).unwrap();
    let mut writer = filled(&uncached, 9);
    let state = |server| {
        let mut imap = Dialogue::imap(Server::address(server, "imap"), "ann").unwrap();
        let unseen = code_number(&imap.imap_ok("EXAMINE INBOX").unwrap(), "UNSEEN");
        (unseen, ["ALL", "SEEN"].map(|key| found(&imap.imap_ok(&format!("UID SEARCH {key}")).unwrap())))
    };
    // Stores read up to 100 changes in another way than more.
    for (command, first_unseen) in [
        ("NOOP", 1),
        ("STORE 1:100 +FLAGS (\\Seen)", 101),
        ("STORE 101:201 +FLAGS (\\Seen)", 202),
        ("MOVE 2:151 Trash", 52),
        ("STORE 7 -FLAGS (\\Seen)", 7),
        ("COPY 1:* INBOX", 7),
    ] {
        writer.imap_ok(command).unwrap();
        let expected = state(&uncached);
        assert_eq!(expected.0, first_unseen, "{command}");
        assert_eq!(state(&cached), expected, "{command}");
    }
}

#[test]
fn sessions_on_one_mailbox_share_its_list() {
    let mut server = Server::start(&["ann"]).unwrap();
    filled(&server, 15);
    let mut peak_bytes = |mailbox| {
        server.terminate().unwrap();
        server.restart().unwrap();
        let mut sessions: Vec<_> = (0..800).map(|_| session(&server, mailbox)).collect();
        sessions[0].append(mailbox, MESSAGE).unwrap();
        sessions.iter_mut().for_each(|imap| drop(imap.imap_ok("NOOP").unwrap()));
        server.peak_memory_bytes().unwrap()
    };
    let (empty, full) = (peak_bytes("Trash"), peak_bytes("INBOX"));
    // With UIDs of their own, the sessions would take 100 MiB more.
    assert!(full < empty + (40 << 20), "{full} bytes, and {empty} on an empty mailbox");
}
