//! RFC 6531: SMTPUTF8; RFC 3461: parameters of DSN.

use crate::server::Server;

#[tokio::test(start_paused = true)]
async fn rfc_6531_3_5_non_ascii_addresses_require_smtputf8() {
    let mut server = Server::smtp();
    let ann = server.store.script().addresses["ann@example.org"].clone();
    server.store.script().addresses.insert("jürgen@xn--bcher-kva.example.org".to_owned(), ann.clone());
    server.store.script().addresses.insert("ann@xn--bcher-kva.example.org".to_owned(), ann);
    let dialogue = "
        S: 220 *
        C: HELO a
        S: 250 *
        C: MAIL FROM:<jürgen@example.net>
        S: 553 5.6.7 *
        C: MAIL FROM:<>
        S: 250 *
        C: RCPT TO:<jürgen@bücher.example.org>
        S: 553 5.6.7 *
        C: RCPT TO:<ann@XN--BCHER-KVA.example.org>
        S: 250 2.1.5 *
        C: RSET
        S: 250 *
        C: MAIL FROM:<jürgen@example.net> SMTPUTF8
        S: 250 *
        C: RCPT TO:<jürgen@bücher.example.org>
        S: 250 2.1.5 *
        C: DATA
        S: 354 *
        C: Subject: für dich
        C: .
        S: 250 2.0.0 *";
    server.check(dialogue).await;
    assert!(server.store.records().puts[0].trace.contains("for <jürgen@xn--bcher-kva.example.org>;"));
    assert_eq!(server.store.contents(), ["Subject: für dich\r\n".as_bytes()]);
}

#[tokio::test(start_paused = true)]
async fn rfc_3461_dsn_parameters_are_accepted() {
    // For local mailboxes they have no effect: policy disables success reports.
    let dialogue = "
        S: 220 *
        C: HELO a
        S: 250 *
        C: MAIL FROM:<a@b.c> RET=HDRS ENVID=QQ314159
        S: 250 *
        C: RCPT TO:<ann@example.org> NOTIFY=SUCCESS,FAILURE ORCPT=rfc822;ann@example.org
        S: 250 *
        C: RCPT TO:<ann@example.org> NOTIFY=SOMETIMES
        S: 501 5.5.4 *";
    Server::smtp().check(dialogue).await;
}

#[tokio::test(start_paused = true)]
async fn recipient_in_other_unicode_form_resolves_to_account() {
    let mut server = Server::smtp();
    let ann = server.store.script().addresses["ann@example.org"].clone();
    server.store.script().addresses.insert("josé@example.org".to_owned(), ann);
    let dialogue = "
        S: 220 *
        C: HELO a
        S: 250 *
        C: MAIL FROM:<> SMTPUTF8
        S: 250 *
        C: RCPT TO:<jose\u{301}@example.org>
        S: 250 2.1.5 *
        C: RCPT TO:<jose\u{300}@example.org>
        S: 550 5.1.1 *";
    server.check(dialogue).await;
}
