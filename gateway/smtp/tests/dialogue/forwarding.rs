//! Forwarding: accounts that forward, aliases and mailing lists with remote members, and their bounces.

use securanet_gateway::{
    clock,
    mail::srs::Srs,
    model::{
        Address, Command, GroupId, Reply,
        directory::{Destinations, ForwardingTarget, Resolution},
        outbound::{AcceptedItem, Notify, Origin, Outbound, OutboundReply, Return},
    },
};

use crate::{
    server::Server,
    store::{Commits, account, onward},
    submission::accepted,
};

/// A server where fwd@ keeps a copy and forwards, away@ only forwards, and list@ has an owner.
fn server() -> Server {
    let server = Server::smtp();
    prepare(&server);
    server
}

fn prepare(server: &Server) {
    let far = |by: &str| onward(by, "far@remote.example");
    let mut local = account(1, 1);
    local.list_owner = Some(address("owner@example.org"));
    let of_list = |to: &str| ForwardingTarget {
        through_list: true,
        list_owner: local.list_owner.clone(),
        ..onward("list@example.org", to)
    };
    let cases = [
        ("fwd@example.org", vec![account(1, 1)], vec![far("fwd@example.org")]),
        ("away@example.org", vec![], vec![far("away@example.org")]),
        ("list@example.org", vec![local.clone()], vec![of_list("m@remote.example"), of_list("n@other.example")]),
    ];
    for (text, accounts, onward) in cases {
        let found = Resolution::Local(Destinations { accounts, onward });
        server.store.script().addresses.insert(text.to_owned(), found);
    }
}

fn address(text: &str) -> Address {
    Address::parse(text).unwrap()
}

fn mail(from: &str, to: &[&str], header: &str, reply: &str) -> String {
    let mut dialogue = format!("S: 220 *\nC: HELO a.example\nS: 250 *\nC: MAIL FROM:{from}\nS: 250 *\n");
    to.iter().for_each(|to| dialogue += &format!("C: RCPT TO:{to}\nS: 250 2.1.5 *\n"));
    dialogue += "C: DATA\nS: 354 *\nC: Message-ID: <1@a>\n";
    header.lines().for_each(|line| dialogue += &format!("C: {line}\n"));
    dialogue + &format!("C:\nC: text\nC: .\nS: {reply}")
}

async fn send(server: &mut Server, from: &str, to: &[&str]) {
    server.check(&mail(from, to, "", "250 2.0.0 *")).await;
}

fn sent(server: &Server) -> Outbound {
    let (_, mut acceptance) = accepted(server);
    assert_eq!(acceptance.outbound.len(), 1);
    acceptance.outbound.remove(0)
}

#[tokio::test(start_paused = true)]
async fn forwarded_mail_has_rewritten_sender() {
    let mut server = server();
    send(&mut server, "<Ann@a.example>", &["<fwd@example.org>"]).await;
    let (group, acceptance) = accepted(&server);
    assert_eq!((group, acceptance.fan_out[0].targets[0].to[0].account.id.get()), (GroupId::new(2), 1));
    let outbound = sent(&server);
    let text = outbound.sender.to_string();
    assert!(text.starts_with("<SRS0=") && text.ends_with("=a.example=Ann@example.org>"), "{text}");
    assert_eq!(outbound.origin, Origin::Forward(address("fwd@example.org")));
    assert!(outbound.duplicate_key.is_some() && !outbound.options.author_checked);
    assert_eq!(outbound.recipients[0].destination, "remote.example");
}

#[tokio::test(start_paused = true)]
async fn null_sender_is_kept_and_unauthenticated_local_sender_is_rewritten() {
    for (from, start) in [("<>", "<>"), ("<bob@example.org>", "<SRS0=")] {
        let mut server = server();
        send(&mut server, from, &["<away@example.org>"]).await;
        let sender = sent(&server).sender.to_string();
        assert!(sender.starts_with(start), "{sender}");
        assert!(accepted(&server).1.fan_out.is_empty(), "no copy is stored");
    }
}

#[tokio::test(start_paused = true)]
async fn rfc_5321_3_9_2_list_owner_is_envelope_sender() {
    for (from, expected) in [("<ann@a.example>", "<owner@example.org>"), ("<>", "<>")] {
        let mut server = server();
        send(&mut server, from, &["<list@example.org>"]).await;
        let (_, acceptance) = accepted(&server);
        let outbound = sent(&server);
        assert_eq!((outbound.sender.to_string().as_str(), outbound.recipients.len()), (expected, 2));
        let prefix = String::from_utf8(acceptance.fan_out[0].targets[0].to[0].prefix.bytes.clone()).unwrap();
        assert_eq!(prefix, format!("Return-Path: {expected}\r\nDelivered-To: list@example.org\r\n"));
    }
}

#[tokio::test(start_paused = true)]
async fn each_sender_and_origin_has_its_own_message_in_one_accept_command() {
    let mut server = server();
    send(&mut server, "<ann@a.example>", &["<list@example.org>", "<fwd@example.org>", "<away@example.org>"]).await;
    let (_, acceptance) = accepted(&server);
    let shown: Vec<_> =
        acceptance.outbound.iter().map(|outbound| (&outbound.origin, outbound.recipients.len())).collect();
    let by = |text| Origin::Forward(address(text));
    let expected = [(&by("away@example.org"), 1), (&by("list@example.org"), 2)];
    assert_eq!(shown, expected, "a remote address gets one copy, from the address that forwards only there");
    let keys: Vec<_> = acceptance.outbound.iter().map(|outbound| outbound.duplicate_key.unwrap()).collect();
    assert_ne!(keys[0], keys[1]);
}

#[tokio::test(start_paused = true)]
async fn rfc_3461_5_2_7_dsn_options_are_passed_to_single_address_but_not_through_list() {
    let expected = |notify, ret, original: Option<&str>| (notify, ret, original.map(str::to_owned));
    let all = Notify::On { success: true, failure: true, delay: false };
    let failure = Notify::On { success: false, failure: true, delay: false };
    let cases = [
        ("<away@example.org>", "SUCCESS,FAILURE", expected(all, Some(Return::Full), Some("rfc822;x@y"))),
        ("<fwd@example.org>", "FAILURE", expected(failure, Some(Return::Full), Some("rfc822;x@y"))),
        ("<list@example.org>", "FAILURE", expected(Notify::Default, None, None)),
    ];
    for (to, requested, expected) in cases {
        let mut server = server();
        let to = format!("{to} NOTIFY={requested} ORCPT=rfc822;x@y");
        send(&mut server, "<ann@a.example> RET=FULL ENVID=e", &[&to]).await;
        let outbound = sent(&server);
        let recipient = &outbound.recipients[0];
        assert_eq!((recipient.notify, outbound.options.ret, recipient.original.clone()), expected, "{to}");
        assert_eq!(outbound.options.envelope_id.is_some(), expected.1.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn rfc_3461_5_2_7_2_success_for_several_addresses_or_list_is_reported_here() {
    let several = Resolution::Local(Destinations {
        accounts: Vec::new(),
        onward: vec![onward("two@example.org", "x@remote.example"), onward("two@example.org", "y@remote.example")],
    });
    for to in ["fwd@example.org", "list@example.org", "two@example.org"] {
        let mut server = server();
        server.store.script().addresses.insert("two@example.org".to_owned(), several.clone());
        send(&mut server, "<ann@a.example>", &[&format!("<{to}> NOTIFY=SUCCESS")]).await;
        let outbound = sent(&server);
        let [recipient] = outbound.recipients.as_slice() else { panic!("{outbound:?}") };
        assert!(recipient.is_local() && outbound.origin == Origin::Local, "it is queued: {outbound:?}");
        assert_eq!(
            (&recipient.address, outbound.sender.to_string().as_str()),
            (&address(to).into(), "<ann@a.example>")
        );
        assert_eq!(recipient.notify, Notify::On { success: true, failure: false, delay: false });
        assert!(accepted(&server).1.fan_out.is_empty(), "nothing is delivered before");
    }
}

#[tokio::test(start_paused = true)]
async fn policy_can_disable_success_reports_for_unauthenticated_clients() {
    let success = Notify::On { success: true, failure: true, delay: false };
    let failure = Notify::On { success: false, failure: true, delay: false };
    for (policy, requested, expected) in [
        (None, "SUCCESS,FAILURE", success),
        (Some("true"), "SUCCESS,FAILURE", success),
        (Some("false"), "SUCCESS,FAILURE", failure),
        (Some("false"), "SUCCESS", Notify::Never),
        (Some("false"), "NEVER", Notify::Never),
    ] {
        let mut server = server();
        policy.map(|value| server.store.script().policies.insert("smtp.success_reports", value));
        send(&mut server, "<ann@a.example>", &[&format!("<away@example.org> NOTIFY={requested}")]).await;
        assert_eq!(sent(&server).recipients[0].notify, expected, "{policy:?} {requested}");
    }
    let mut server = server();
    server.store.script().policies.insert("smtp.success_reports", "false");
    send(&mut server, "<ann@a.example>", &["<bob@example.org> NOTIFY=SUCCESS"]).await;
    assert!(
        matches!(server.store.commands().as_slice(), [Command::Deliver(_)]),
        "and nothing is queued for the report"
    );
}

#[tokio::test(start_paused = true)]
async fn authenticated_client_gets_success_reports() {
    let mut server = Server::submission();
    prepare(&server);
    server.store.script().policies.insert("smtp.success_reports", "false");
    let ehlo = format!("{}C: AUTH PLAIN {}\nS: 235 *\n", crate::auth::EHLO, crate::auth::PLAIN);
    let rest = "C: MAIL FROM:<ann@example.org>\nS: 250 *\nC: RCPT TO:<away@example.org> NOTIFY=SUCCESS\nS: 250 *\n\
        C: DATA\nS: 354 *\nC: From: ann@example.org\nC:\nC: text\nC: .\nS: 250 *";
    server.check(&(ehlo + rest)).await;
    let success = Notify::On { success: true, failure: false, delay: false };
    assert_eq!(sent(&server).recipients[0].notify, success);
}

#[tokio::test(start_paused = true)]
async fn options_of_directly_named_address_take_precedence() {
    let mut server = Server::submission();
    prepare(&server);
    let ehlo = format!("{}C: AUTH PLAIN {}\nS: 235 *\n", crate::auth::EHLO, crate::auth::PLAIN);
    let rest = "C: MAIL FROM:<ann@example.org>\nS: 250 *\nC: RCPT TO:<list@example.org>\nS: 250 *\n\
        C: RCPT TO:<M@remote.example> NOTIFY=NEVER\nS: 250 *\n\
        C: DATA\nS: 354 *\nC: From: ann@example.org\nC:\nC: text\nC: .\nS: 250 *";
    server.check(&(ehlo + rest)).await;
    let (_, acceptance) = accepted(&server);
    let shown: Vec<_> = acceptance.outbound.iter().flat_map(|outbound| &outbound.recipients).collect();
    let shown: Vec<_> = shown.into_iter().map(|to| (to.address.canonical(), to.notify)).collect();
    let expected = [("m@remote.example", Notify::Never), ("n@other.example", Notify::Default)];
    assert_eq!(shown, expected.map(|(text, notify)| (text.to_owned(), notify)));
}

#[tokio::test(start_paused = true)]
async fn mail_is_not_forwarded_twice_by_same_address() {
    let mut server = server();
    let been = "Delivered-To: fwd@example.org\nDelivered-To: away@example.org";
    server.check(&mail("<ann@a.example>", &["<fwd@example.org>"], been, "250 2.0.0 *")).await;
    let commands = server.store.commands();
    assert!(matches!(commands.as_slice(), [Command::Deliver(deliver)] if deliver.to.len() == 1), "{commands:?}");
    server.check(&mail("<ann@a.example>", &["<away@example.org>"], been, "554 5.4.6 *")).await;
    server.check(&mail("<ann@a.example>", &["<away@example.org>", "<list@example.org>"], been, "554 5.4.6 *")).await;
    assert_eq!(server.store.commands().len(), 1, "nothing is stored if one reply cannot report it");
}

#[tokio::test(start_paused = true)]
async fn duplicate_known_to_queue_is_accepted() {
    let mut server = server();
    let repeat = OutboundReply::Accepted(vec![AcceptedItem { item: 7, repeat: true }]);
    server.store.script().commits = Commits::Reply(Reply::Outbound(repeat));
    send(&mut server, "<ann@a.example>", &["<away@example.org>"]).await;
    send(&mut server, "<ann@a.example>", &["<away@example.org>"]).await;
    let keys: Vec<_> = server.store.commands().iter().map(|command| format!("{command:?}")).collect();
    let key = |text: &String| text.split("duplicate_key: ").nth(1).unwrap().split(')').next().unwrap().to_owned();
    assert_eq!(key(&keys[0]), key(&keys[1]), "and has the same repeat key");
}

#[tokio::test(start_paused = true)]
async fn srs_address_accepts_bounces_only() {
    let sender = |text: &str| {
        let srs = Srs::new(&[3; 32]);
        srs.address(&address(text), address("x@example.org").domain(), clock::now()).unwrap().to_string()
    };
    let mut server = server();
    let back = sender("ann@a.example");
    send(&mut server, "<>", &[&format!("<{back}>")]).await;
    let outbound = sent(&server);
    assert_eq!(
        (outbound.sender.to_string().as_str(), outbound.recipients[0].address.clone()),
        ("<>", address("ann@a.example").into())
    );
    assert_eq!(outbound.origin, Origin::Forward(address(&back)));
    let refused = |from: &str, to: &str, reply: &str| {
        format!("S: 220 *\nC: HELO a\nS: 250 *\nC: MAIL FROM:{from}\nS: 250 *\nC: RCPT TO:<{to}>\nS: {reply}")
    };
    server.check(&refused("<joe@b.example>", &back, "550 5.7.1 Recipient address rejected*")).await;
    server.check(&refused("<>", &back.replace("=ann@", "=bob@"), "550 5.1.1 *")).await;
    server.check(&refused("<>", "SRS0=a=b@example.org", "550 5.1.1 *")).await;
    server
        .check(&refused("<>", &back.replace("example.org", "elsewhere.example"), "550 5.7.1 Relay access denied*"))
        .await;
    // The sender's domain has become local since.
    let mut server = self::server();
    send(&mut server, "<>", &[&format!("<{}>", sender("bob@example.org"))]).await;
    assert!(
        matches!(server.store.commands().as_slice(), [Command::Deliver(deliver)] if deliver.to[0].account.id.get() == 2)
    );
}

#[tokio::test(start_paused = true)]
async fn rfc_2033_each_forwarded_recipient_has_its_own_reply() {
    let mut server = Server::lmtp();
    prepare(&server);
    let dialogue = "S: 220 *\nC: LHLO a.example\nS: 250-*\nS: 250-*\nS: 250-*\nS: 250-*\nS: 250-*\nS: 250-*\nS: 250 *\nC: MAIL FROM:<ann@a.example>\nS: 250 *\n\
        C: RCPT TO:<away@example.org>\nS: 250 *\nC: RCPT TO:<bob@example.org>\nS: 250 *\n\
        C: RCPT TO:<fwd@example.org>\nS: 250 *\n\
        C: DATA\nS: 354 *\nC: Delivered-To: away@example.org\nC:\nC: text\nC: .\n\
        S: 554 5.4.6 *\nS: 250 2.0.0 *\nS: 250 2.0.0 *";
    server.check(dialogue).await;
    let commands = server.store.commands();
    assert!(matches!(commands.as_slice(), [Command::Deliver(_), Command::Outbound(_)]), "{commands:?}");
}

#[tokio::test(start_paused = true)]
async fn submitted_mail_is_marked_as_author_checked() {
    let mut server = Server::submission();
    prepare(&server);
    let ehlo = format!("{}C: AUTH PLAIN {}\nS: 235 *\n", crate::auth::EHLO, crate::auth::PLAIN);
    let rest = "C: MAIL FROM:<ann@example.org>\nS: 250 *\nC: RCPT TO:<list@example.org>\nS: 250 *\nC: DATA\nS: 354 *\n\
        C: From: ann@example.org\nC:\nC: text\nC: .\nS: 250 *";
    server.check(&(ehlo + rest)).await;
    let (group, _) = accepted(&server);
    assert_eq!((group, sent(&server).options.author_checked), (GroupId::new(1), true), "in the submitter's group");
}

#[tokio::test(start_paused = true)]
async fn authenticated_local_sender_is_kept() {
    let mut server = Server::submission();
    prepare(&server);
    let ehlo = format!("{}C: AUTH PLAIN {}\nS: 235 *\n", crate::auth::EHLO, crate::auth::PLAIN);
    let rest = "C: MAIL FROM:<ann@example.org>\nS: 250 *\nC: RCPT TO:<away@example.org>\nS: 250 *\nC: DATA\nS: 354 *\n\
        C: From: ann@example.org\nC:\nC: text\nC: .\nS: 250 *";
    server.check(&(ehlo + rest)).await;
    assert_eq!(sent(&server).sender.to_string(), "<ann@example.org>");
}
