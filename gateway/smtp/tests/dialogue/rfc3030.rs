//! RFC 3030: CHUNKING.

use crate::server::Server;

const START: &str = "
    S: 220 *
    C: HELO a
    C: MAIL FROM:<>
    C: RCPT TO:<ann@example.org>
    S: 250 *
    S: 250 *
    S: 250 *";

/// Begins a transaction, sends raw bytes, then runs the dialogue.
async fn check(server: &mut Server, sent: &[u8], dialogue: &str) {
    let mut client = server.connect();
    client.hold(START).await;
    client.send(sent).await;
    client.hold(dialogue).await;
    client.bye().await;
}

#[tokio::test(start_paused = true)]
async fn rfc_3030_4_1_message_in_one_chunk() {
    let mut server = Server::smtp();
    check(&mut server, b"BDAT 9 LAST\r\na\r\n.\r\nb\r\n", "S: 250 2.0.0 Ok: queued as *\nC: NOOP\nS: 250 2.0.0 Ok")
        .await;
    assert_eq!(server.store.contents(), [b"a\r\n.\r\nb\r\n"]);
}

#[tokio::test(start_paused = true)]
async fn rfc_3030_4_2_each_pipelined_chunk_has_reply() {
    let mut server = Server::smtp();
    let sent = b"BDAT 4\r\na\r\nbBDAT 0\r\nBDAT 3\r\nc\r\nBDAT 0 LAST\r\nRSET\r\n";
    let replies = "
        S: 250 2.0.0 Ok: 4 bytes
        S: 250 2.0.0 Ok: 0 bytes
        S: 250 2.0.0 Ok: 3 bytes
        S: 250 2.0.0 Ok: queued as *
        S: 250 2.0.0 Ok";
    check(&mut server, sent, replies).await;
    assert_eq!(server.store.contents(), [b"a\r\nbc\r\n"]);
    assert_eq!(server.store.records().requests.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn rfc_3030_2_missing_final_line_end_is_not_added() {
    let mut server = Server::smtp();
    check(&mut server, b"BDAT 1 LAST\r\na", "S: 250 2.0.0 *").await;
    assert_eq!(server.store.contents(), [b"a"]);
}

#[tokio::test(start_paused = true)]
async fn rfc_3030_2_chunk_in_wrong_state_is_skipped() {
    let mut server = Server::smtp();
    let before_mail = "
        S: 220 *
        C: BDAT 6
        C: QUIT
        S: 503 5.5.1 *
        C: HELO a
        S: 250 *
        C: BDAT 6 LAST
        C: QUIT
        S: 503 5.5.1 *
        C: MAIL FROM:<>
        S: 250 *
        C: BDAT 6
        C: QUIT
        S: 503 5.5.1 Error: need RCPT command
        C: NOOP
        S: 250 *";
    server.check(before_mail).await;
    let mixed = "
        S: 250 2.0.0 *
        C: DATA
        S: 503 5.5.1 *
        C: RCPT TO:<bob@example.org>
        S: 503 5.5.1 *
        C: MAIL FROM:<>
        S: 503 5.5.1 *
        C: RSET
        S: 250 *
        C: BDAT 6
        C: QUIT
        S: 503 5.5.1 Error: need MAIL command";
    check(&mut server, b"BDAT 3\r\na\r\n", mixed).await;
    assert!(server.store.records().requests.is_empty());
}

#[tokio::test(start_paused = true)]
async fn rfc_3030_2_chunks_after_failed_one_are_skipped() {
    let mut server = Server::smtp();
    server.settings.message_size_bytes_max = 10;
    let sent = b"BDAT 6\r\nQUIT\r\nBDAT 6\r\nQUIT\r\nBDAT 6 LAST\r\nQUIT\r\nNOOP\r\n";
    let replies = "
        S: 250 2.0.0 Ok: 6 bytes
        S: 552 5.3.4 *
        S: 552 5.3.4 *
        S: 250 2.0.0 Ok";
    check(&mut server, sent, replies).await;
    assert!(server.store.records().requests.is_empty());
}

#[tokio::test(start_paused = true)]
async fn rfc_3030_2_chunk_above_skip_limit_ends_session() {
    let mut server = Server::smtp();
    server.settings.message_size_bytes_max = 10;
    check(&mut server, b"BDAT 99999999\r\nQUIT\r\nQUIT\r\n", "S: 552 5.3.4 *\nS: EOF").await;
    server.check("S: 220 *\nC: BDAT 99999999\nC: QUIT\nS: 503 5.5.1 *\nS: EOF").await;
}

#[tokio::test(start_paused = true)]
async fn rfc_3030_2_invalid_size_ends_session() {
    let mut server = Server::smtp();
    check(&mut server, b"BDAT six\r\nRSET\r\n", "S: 501 5.5.4 *\nS: EOF").await;
}

#[tokio::test(start_paused = true)]
async fn rfc_3030_2_refusal_by_store_is_reported_with_first_chunk() {
    let mut server = Server::smtp();
    server.store.script().put_fails = Some(securanet_gateway::model::StoreError::Busy);
    let replies = "S: 451 4.3.2 *\nS: 451 4.3.2 *\nC: NOOP\nS: 250 2.0.0 Ok";
    check(&mut server, b"BDAT 6\r\nQUIT\r\nBDAT 6 LAST\r\nQUIT\r\n", replies).await;
}
