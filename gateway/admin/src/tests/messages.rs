//! Import, export and mailboxes.

use futures::stream;
use securanet_gateway::model::{
    Flags, KeyedHash, Keyword, MailboxId, MailboxName, ModSeq, SpecialUse, SystemFlags, ThreadId, Uid, UidValidity,
    account::{
        AccountCommand, AccountRefusal, AccountReply, FlagChange, MailboxInfo, Message, MessageState, UidMap, UidSet,
    },
};

use super::*;

const MESSAGES: &str = "/v1/accounts/ann@example.org/messages";

fn inbox() -> MailboxInfo {
    MailboxInfo {
        id: MailboxId::new(4),
        name: MailboxName::inbox(),
        special_use: None,
        subscribed: true,
        uid_validity: UidValidity::new(1),
        uid_next: Uid::new(3),
        highest_modseq: ModSeq::new(9),
        messages: 2,
        unseen: 1,
        deleted: 0,
        size_bytes: 77,
        deleted_size_bytes: 0,
        horizon: ModSeq::new(1),
        keywords: Vec::new(),
    }
}

fn state(uid: u32) -> MessageState {
    let keyword = Keyword::parse("$Work").unwrap();
    let flags = Flags::new(SystemFlags::SEEN.union(SystemFlags::FLAGGED), [keyword]);
    MessageState { uid: Uid::new(uid), modseq: ModSeq::new(1), flags, email: EmailId::new(u64::from(uid)) }
}

/// An INBOX with the messages 1 and 2.
fn store() -> FakeStore {
    let store = FakeStore::new().answering(|query| {
        let Query::Account(_, query) = query else { return None };
        Some(Answer::Account(match query {
            AccountQuery::Mailboxes => AccountAnswer::Mailboxes(vec![inbox()]),
            AccountQuery::MailboxByName(name) => AccountAnswer::Mailbox(name.is_inbox().then(|| Box::new(inbox()))),
            AccountQuery::States { uids, .. } => AccountAnswer::States(within(uids)),
            AccountQuery::Messages { uids, .. } => {
                AccountAnswer::Messages(within(uids).into_iter().map(message).collect())
            }
            other => panic!("{other:?}"),
        }))
    });
    store.replying(|command| {
        let Command::Account(_, AccountCommand::Import { key, .. }) = command else { return None };
        // This key was used before.
        let known = *key == key_of("known");
        let to = if known { Vec::new() } else { vec![Uid::new(3)] };
        Some(Reply::Account(AccountReply::Uids(UidMap { uid_validity: None, from: Vec::new(), to })))
    })
}

fn within(uids: &UidSet) -> Vec<MessageState> {
    (1..=2).filter(|&uid| uids.contains(Uid::new(uid))).map(state).collect()
}

fn message(state: MessageState) -> Message {
    Message {
        state,
        thread: ThreadId::new(1),
        size_bytes: 30,
        prefix_size_bytes: 0,
        internal_date: UnixMillis::new(1000),
        saved_date: UnixMillis::new(2000),
        summary: None,
    }
}

/// The key as the shard receives it, computed by its definition.
fn key_of(key: &str) -> KeyedHash {
    let text = format!("import\0{}\0INBOX\0{key}", 7);
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, text.as_bytes());
    KeyedHash(digest.as_ref()[..16].try_into().unwrap())
}

#[tokio::test]
async fn message_is_imported_with_flags_and_date() {
    let api = api(store());
    let path =
        format!(r"{MESSAGES}?mailbox=INBOX&key=k1&flags=%5CSeen%20%5Cflagged%20$Work&internal_date_unix_millis=5");
    // In pieces, with one boundary inside a line ending.
    let pieces = ["From: a\r", "\n\r\nhello", "\r\n"].map(|piece| Ok::<_, std::io::Error>(Bytes::from(piece)));
    let (status, body) = api.raw(Method::POST, &path, Body::from_stream(stream::iter(pieces))).await;
    assert_eq!((status, &body[..]), (StatusCode::CREATED, &br#"{"uid":3}"#[..]));
    assert_eq!(api.store.contents(), [b"From: a\r\n\r\nhello\r\n"]);
    let commands = api.commands();
    let [(group, Command::Account(_, AccountCommand::Import { mailbox, message, key }))] = commands.as_slice() else {
        panic!("{commands:?}")
    };
    assert_eq!((*group, *mailbox, *key), (GroupId::new(2), MailboxId::new(4), key_of("k1")));
    assert_eq!(message.flags, state(1).flags);
    assert_eq!(message.message.internal_date, Some(UnixMillis::new(5)));
}

#[tokio::test]
async fn bare_lf_is_accepted_only_on_request() {
    for (parameter, expected) in [("&bare_lf=true", StatusCode::CREATED), ("", StatusCode::UNPROCESSABLE_ENTITY)] {
        let path = format!("{MESSAGES}?mailbox=INBOX&key=k{parameter}");
        assert_eq!(api(store()).raw(Method::POST, &path, "a\nb\n").await.0, expected);
    }
}

#[tokio::test]
async fn flags_of_a_message_are_replaced() {
    let store = store().replying(|command| {
        let Command::Account(_, AccountCommand::StoreFlags { uids, .. }) = command else { return None };
        Some(Reply::Account(AccountReply::Stored { messages: within(uids), modified: Vec::new() }))
    });
    let api = api(store);
    let body = || json!({ "flags": ["\\Seen", "$Work"] });
    let (status, _) = api.json(Method::PATCH, &format!("{MESSAGES}/2?mailbox=INBOX"), body()).await;
    assert_eq!(status, StatusCode::NO_CONTENT);
    let commands = api.commands();
    let [(_, Command::Account(_, AccountCommand::StoreFlags { uids, change, flags, .. }))] = commands.as_slice() else {
        panic!("{commands:?}")
    };
    let expected = Flags::new(SystemFlags::SEEN, [Keyword::parse("$Work").unwrap()]);
    assert_eq!((uids, *change, flags), (&UidSet::from_uids([Uid::new(2)]), FlagChange::Replace, &expected));
    let answer = api.json(Method::PATCH, &format!("{MESSAGES}/9?mailbox=INBOX"), body()).await;
    assert_eq!(problem(&answer).0, 404);
}

#[tokio::test]
async fn repeated_import_succeeds_without_a_new_message() {
    let api = api(store());
    let (status, body) = api.raw(Method::POST, &format!("{MESSAGES}?mailbox=INBOX&key=known"), "a\r\n").await;
    assert_eq!((status, &body[..]), (StatusCode::OK, &br#"{"uid":null}"#[..]));
}

#[tokio::test]
async fn invalid_message_is_refused_and_not_stored() {
    let api = api(store());
    let long_key = format!("mailbox=INBOX&key={}", "k".repeat(257));
    let cases: [(&str, &[u8], u16); 9] = [
        ("mailbox=INBOX&key=k", b"a\nb", 422),
        ("mailbox=INBOX&key=k", b"a\rb", 422),
        ("mailbox=INBOX&key=k", b"a\0b", 422),
        ("mailbox=INBOX&key=", b"a\r\n", 422),
        (&long_key, b"a\r\n", 422),
        ("mailbox=INBOX", b"a\r\n", 400),
        ("mailbox=Nowhere&key=k", b"a\r\n", 404),
        ("mailbox=a//b&key=k", b"a\r\n", 422),
        ("mailbox=INBOX&key=k&flags=%5COdd", b"a\r\n", 422),
    ];
    for (query, message, expected) in cases {
        let (status, body) = api.raw(Method::POST, &format!("{MESSAGES}?{query}"), message).await;
        let answer = (status, serde_json::from_slice(&body).unwrap());
        assert_eq!(problem(&answer).0, expected, "{query} {message:?}");
    }
    assert_eq!(api.commands(), []);
}

#[tokio::test]
async fn imported_message_is_limited_only_by_the_store() {
    let path = format!("{MESSAGES}?mailbox=INBOX&key=k");
    let (status, _) = api(store()).raw(Method::POST, &path, vec![b'a'; LIMIT_BYTES]).await;
    assert_eq!(status, StatusCode::CREATED);
    let (status, body) = api(store()).raw(Method::POST, &path, vec![b'a'; LIMIT_BYTES + 1]).await;
    let (status, _, remedy) = problem(&(status, serde_json::from_slice(&body).unwrap()));
    assert_eq!((status, remedy.is_some()), (413, true));
}

#[tokio::test]
async fn import_over_quota_is_refused() {
    let store = store().replying(|_| Some(Reply::Account(AccountReply::Refused(AccountRefusal::OverQuota))));
    let (status, body) = api(store).raw(Method::POST, &format!("{MESSAGES}?mailbox=INBOX&key=k"), "a\r\n").await;
    assert_eq!(problem(&(status, serde_json::from_slice(&body).unwrap())).0, 507);
}

#[tokio::test]
async fn messages_are_listed_after_a_uid_until_the_list_is_empty() {
    let api = api(store());
    let (_, rows) = api.get(&format!("{MESSAGES}?mailbox=inbox")).await;
    let first = json!({
        "uid": 1, "email_id": 1, "size_bytes": 30,
        "internal_date_unix_millis": 1000, "flags": ["\\Flagged", "\\Seen", "$Work"],
    });
    assert_eq!(rows[0], first);
    for (after, expected) in [(0, 2), (1, 1), (2, 0), (u32::MAX, 0)] {
        let (_, rows) = api.get(&format!("{MESSAGES}?mailbox=INBOX&after_uid={after}")).await;
        assert_eq!(rows.as_array().unwrap().len(), expected, "behind {after}");
    }
}

#[tokio::test]
async fn message_is_exported_unchanged() {
    let content: Vec<u8> = (0..700_000_u32).flat_map(u32::to_le_bytes).take(700_001).collect();
    let api = api(store().containing(&content));
    let response = request(Method::GET, &format!("{MESSAGES}/2?mailbox=INBOX"), Body::empty());
    let response = api.router.clone().oneshot(response).await.unwrap();
    assert_eq!(response.headers()[header::CONTENT_LENGTH], "700001");
    assert_eq!(response.headers()[header::CONTENT_TYPE], "message/rfc822");
    assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), content);
    assert_eq!(problem(&api.get(&format!("{MESSAGES}/9?mailbox=INBOX")).await).0, 404);
}

#[tokio::test]
async fn mailboxes_are_listed_created_renamed_deleted_and_subscribed() {
    let api = api(store());
    let path = "/v1/accounts/ann@example.org/mailboxes";
    let (_, rows) = api.get(path).await;
    let shown = json!([{
        "id": 4, "name": "INBOX", "special_use": null, "messages": 2, "unseen": 1, "size_bytes": 77,
        "uid_validity": 1, "uid_next": 3, "subscribed": true,
    }]);
    assert_eq!(rows, shown);
    assert_eq!(problem(&api.json(Method::POST, path, json!({ "name": "Spam", "special_use": "Spam" })).await).0, 422);
    let name = |text: &str| MailboxName::parse(text).unwrap();
    let nested = format!("{path}/Work%2FOld%20one");
    let create = AccountCommand::CreateMailbox { name: name("Work/Old one"), special_use: None };
    let create_junk = AccountCommand::CreateMailbox { name: name("Spam"), special_use: Some(SpecialUse::Junk) };
    let rename = AccountCommand::RenameMailbox { from: name("Work/Old one"), to: name("Older") };
    let delete = AccountCommand::DeleteMailbox { name: name("Work/Old one") };
    let subscriptions = "/v1/accounts/ann@example.org/subscriptions/Work%2FOld%20one";
    let subscribe = |subscribed| AccountCommand::Subscribe { name: name("Work/Old one"), subscribed };
    let cases = [
        (Method::POST, path, json!({ "name": "Work/Old one" }), create),
        (Method::POST, path, json!({ "name": "Spam", "special_use": "\\junk" }), create_junk),
        (Method::PATCH, &nested, json!({ "name": "Older" }), rename),
        (Method::DELETE, &nested, Value::Null, delete),
        (Method::PUT, subscriptions, Value::Null, subscribe(true)),
        (Method::DELETE, subscriptions, Value::Null, subscribe(false)),
    ];
    for (method, path, body, expected) in cases {
        let (status, answer) = api.json(method.clone(), path, body).await;
        assert!(status.is_success(), "{method} {path}: {answer}");
        let account = AccountRef { id: ann().id, epoch: ann().epoch };
        assert_eq!(api.commands(), [(GroupId::new(2), Command::Account(account, expected))]);
    }
}
