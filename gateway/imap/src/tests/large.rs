//! Commands for more messages than one request to the store may change.

use super::{Server, client::Client};

async fn lines(client: &mut Client, command: &str) -> Vec<String> {
    client.ask(command).await.lines().map(str::to_owned).collect()
}

#[tokio::test]
async fn move_in_steps_returns_one_copyuid_and_all_expunges() {
    let server = Server::new();
    server.store.fill(4500);
    let mut client = server.inbox().await;
    let before = server.store.commits();
    let lines = lines(&mut client, "MOVE 1:4500 Archive").await;
    assert_eq!(server.store.commits() - before, 3);
    assert_eq!(lines[0], "* OK [COPYUID 1001 1:4500 1:4500] Moved UIDs");
    assert_eq!(lines[1], "* 4500 EXPUNGE");
    assert_eq!(lines[4501..], ["* 0 RECENT", "OK Move completed"]);
    client.check("STATUS Archive (MESSAGES)", &["* STATUS Archive (MESSAGES 4500)", "OK..."]).await;
}

#[tokio::test]
async fn step_that_is_too_large_for_the_store_is_split() {
    let server = Server::new();
    server.store.fill(20);
    let mut client = server.inbox().await;
    server.store.limit_requests(6);
    let moved = lines(&mut client, "UID MOVE 1:10 Archive").await;
    assert_eq!(moved[0], "* OK [COPYUID 1001 1:10 1:10] Moved UIDs");
    client.ok("STORE 1:10 +FLAGS.SILENT (\\Deleted)").await;
    let expunged = lines(&mut client, "EXPUNGE").await;
    assert_eq!(expunged[10..], ["* 0 RECENT", "OK Expunge completed"]);
    server.store.limit_requests(0);
    server.store.fill(1);
    client.ok("NOOP").await;
    client.check("UID MOVE 21 Archive", &["NO [LIMIT] Too many messages in one command, select fewer"]).await;
}

#[tokio::test]
async fn copy_in_steps_returns_one_copyuid() {
    let server = Server::new();
    server.store.fill(5001);
    let mut client = server.inbox().await;
    let before = server.store.commits();
    client.check("COPY 1:* Archive", &["OK [COPYUID 1001 1:5001 1:5001] Copy completed"]).await;
    assert_eq!(server.store.commits() - before, 4, "one commit to begin and three steps");
    client.check("COPY 1:* Nowhere", &["NO [TRYCREATE] Mailbox doesn't exist"]).await;
}

#[tokio::test]
async fn expunge_of_a_large_mailbox_without_deleted_messages_commits_nothing() {
    let server = Server::new();
    server.store.fill(10_001);
    let mut client = server.inbox().await;
    let before = server.store.commits();
    client.check("EXPUNGE", &["OK Expunge completed"]).await;
    assert_eq!(server.store.commits(), before);
    client.ok("STORE 1,10001 +FLAGS.SILENT (\\Deleted)").await;
    client.check("EXPUNGE", &["* 10001 EXPUNGE", "* 1 EXPUNGE", "* 9999 RECENT", "OK Expunge completed"]).await;
    client.ok("CLOSE").await;
}
