//! Policy `submission.copy_to_sent`: a copy of submitted mail is stored in the Sent mailbox.

use securanet_gateway::model::{
    AccountId, Command, Epoch, GroupId,
    account::{AccountCommand, AccountRef, AccountRefusal},
    content::NewMessage,
    delivery::Delivered,
    outbound::OutboundCommand,
    request::Execute,
};

use crate::{
    auth::{EHLO, PLAIN},
    server::Server,
    store::Commits,
    submission::REMOTE,
};

/// A server with this policy.
fn server() -> Server {
    let server = Server::submission();
    server.store.script().policies.insert("submission.copy_to_sent", "true");
    server
}

async fn send(server: &mut Server, recipient: &str, reply: &str) {
    let dialogue = format!(
        "{EHLO}C: AUTH PLAIN {PLAIN}\nS: 235 *\nC: MAIL FROM:<ann@example.org>\nS: 250 *\nC: RCPT TO:{recipient}\nS: 250 *\n\
         C: DATA\nS: 354 *\nC: From: ann@example.org\nC: Bcc: zoe@other.example\nC: Message-ID: <1@example.org>\nC: \nC: text\nC: .\nS: {reply}"
    );
    server.check(&dialogue).await;
}

#[track_caller]
fn stored_copy(command: &Command) -> &NewMessage {
    let Command::Account(account, AccountCommand::KeepSent { message, .. }) = command else { panic!("{command:?}") };
    assert_eq!(*account, AccountRef { id: AccountId::new(1), epoch: Epoch::new(1) });
    message
}

fn executed(server: &Server) -> Vec<Execute> {
    server.store.records().requests.clone()
}

#[tokio::test(start_paused = true)]
async fn no_copy_is_stored_by_default() {
    let mut server = Server::submission();
    send(&mut server, REMOTE, "250 2.0.0 *").await;
    let commands = server.store.commands();
    assert!(matches!(commands.as_slice(), [Command::Outbound(_)]), "{commands:?}");
}

#[tokio::test(start_paused = true)]
async fn copy_of_remote_mail_is_stored_in_same_commit() {
    let mut server = server();
    send(&mut server, REMOTE, "250 2.0.0 *").await;
    let [request] = executed(&server).try_into().unwrap();
    assert_eq!(request.group, GroupId::new(1));
    let [Command::Outbound(OutboundCommand::Accept(acceptance)), copy] = request.commands.as_slice() else {
        panic!("{request:?}")
    };
    assert_eq!(stored_copy(copy), &acceptance.outbound[0].message, "the copy has the same content");
    let text = String::from_utf8(stored_copy(copy).recipe.bytes.clone()).unwrap();
    assert!(!text.contains("zoe") && text.contains("Message-ID: <1@example.org>"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn copy_is_stored_after_delivery_to_another_group() {
    let mut server = server();
    send(&mut server, "<bob@example.org>", "250 2.0.0 *").await;
    let [first, second] = executed(&server).try_into().unwrap();
    assert!(matches!(first.commands.as_slice(), [Command::Deliver(_)]), "{first:?}");
    assert_eq!((first.group, second.group), (GroupId::new(2), GroupId::new(1)));
    let [copy] = second.commands.as_slice() else { panic!("{second:?}") };
    stored_copy(copy);
}

#[tokio::test(start_paused = true)]
async fn refused_message_has_no_copy() {
    let mut server = server();
    server.store.script().commits = Commits::Outcomes(vec![Delivered::Refused(AccountRefusal::OverQuota)]);
    send(&mut server, "<bob@example.org>", "452 4.2.2 *").await;
    assert_eq!(executed(&server).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn message_is_sent_even_if_copy_fails() {
    for refusal in [AccountRefusal::OverQuota, AccountRefusal::NoAccount, AccountRefusal::NoUidsLeft] {
        let mut server = server();
        server.store.script().add_sent_copy = Some(refusal);
        send(&mut server, REMOTE, "250 2.0.0 *").await;
    }
}

#[tokio::test(start_paused = true)]
async fn copy_has_its_own_repeat_key() {
    let mut server = server();
    for _ in 0..2 {
        send(&mut server, "<ann@example.org>", "250 2.0.0 *").await;
    }
    let keys = server.store.commands().into_iter().map(|command| match command {
        Command::Account(_, AccountCommand::KeepSent { key, .. }) => key,
        Command::Deliver(deliver) => deliver.to[0].duplicate_key.unwrap(),
        other => panic!("{other:?}"),
    });
    let [delivered, copy, again, copy_again] = keys.collect::<Vec<_>>().try_into().unwrap();
    assert_eq!((delivered, copy), (again, copy_again));
    assert_ne!(delivered, copy);
}
