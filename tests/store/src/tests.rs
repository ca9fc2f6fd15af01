//! The properties of the test store on which other tests rely.

use std::sync::Arc;

use securanet_gateway::store::{Store, client::AccountLocation};
use securanet_model::{
    Command, EmailId, Flags, GroupId, MailboxId, Reply, StoreError, TenantId,
    account::{AccountCommand, AppendMessage},
    level::Level,
    request::Topic,
};

use super::*;

#[test]
fn all_groups_have_the_newest_level_unless_a_test_names_another() {
    assert_eq!(TestStore::new().levels().groups(), [Level::NEWEST; 3]);
    let older = TestStore::of_level(Level::FIRST);
    assert_eq!(older.levels().groups(), [Level::FIRST; 3]);
    older.raise_level(Level::NEWEST);
    assert_eq!(older.levels().groups(), [Level::NEWEST; 3]);
}

#[tokio::test]
async fn command_above_the_level_needs_an_upgrade() {
    let store = Arc::new(TestStore::of_level(Level::FIRST));
    store.create_domain("example.org");
    let place = AccountLocation::of(&store.create_account("ann@example.org", None));
    let refused = store.client().account(place, AccountCommand::ContinueCopy { copy: 1, messages_max: 1 }).await;
    assert_eq!(refused, Err(StoreError::NeedsUpgrade { nodes: Vec::new() }));
}

#[tokio::test]
async fn written_message_is_read_back_and_its_append_notifies() {
    let store = TestStore::new();
    store.create_domain("example.org");
    let place = AccountLocation::of(&store.create_account("ann@example.org", None));
    let changes = store.watch(Topic::Account(place.account.id));
    let mut sink = store.put(TenantId::new(1), b"Received: x\r\n".to_vec(), None).await.unwrap();
    sink.write(b"\r\ntext").await.unwrap();
    let messages = vec![AppendMessage { message: sink.finish().await.unwrap().message, flags: Flags::default() }];
    store.change_account(place, AccountCommand::Append { mailbox: MailboxId::new(1), messages });
    assert!(changes.has_changed().unwrap());
    let content = store.open(place.group, place.account, EmailId::new(1)).await.unwrap();
    assert_eq!(content.read(0..100).await.unwrap(), "Received: x\r\n\r\ntext");
    assert_eq!(*store.reads().borrow(), Reads { open: 1, opened: 1, bytes: 19 });
}

#[tokio::test]
async fn scripted_and_failed_commands_are_recorded_but_not_applied() {
    let store = Arc::new(TestStore::of_level(Level::FIRST));
    let group = GroupId::new(1);
    let newest = Command::RaiseLevel(Level::NEWEST);
    store.script_replies(|_, command| (*command == Command::RaiseLevel(Level::NEWEST)).then_some(Reply::Unknown));
    let executed = store.client().execute(group, vec![newest, Command::RaiseLevel(Level::new(2))]).await;
    assert_eq!(executed.unwrap().replies, [Reply::Unknown, Reply::Level(Level::new(2))]);
    store.fail(|call| matches!(call, Call::Execute(_)).then_some(StoreError::Draining));
    let failed = store.client().execute(group, vec![Command::RaiseLevel(Level::new(3))]).await;
    assert_eq!(failed, Err(StoreError::Draining));
    assert_eq!(store.level(group), Level::new(2));
    assert_eq!(store.commands().len(), 3);
    assert_eq!(store.records().commits, 1);
}
