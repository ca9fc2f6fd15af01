//! Shards that are added while the worker runs.

use securanet_gateway::model::{Command, Reply};

use super::*;

#[tokio::test(start_paused = true)]
async fn mail_of_an_added_restricted_shard_is_attempted_and_bounced_there() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::Reject));
    let first = fixture.accept(ann(), &["a@one.example"]).await;
    fixture.ended(first).await;
    let is_accept = |command: &Command| matches!(command, Command::Outbound(OutboundCommand::Accept(_)));
    let accept = fixture.store.commands().into_iter().find(is_accept).unwrap();

    let added = GroupId::new(2);
    fixture.store.add_restricted_shards(&["europe"]);
    let replies = fixture.store.apply(added, vec![accept]);
    assert!(matches!(replies[..], [Reply::Outbound(OutboundReply::Accepted(_))]), "{replies:?}");
    let bounced = async {
        while fixture.store.records().put_groups.len() < 2 {
            sleep(Duration::from_millis(500)).await;
        }
    };
    timeout(Duration::from_secs(600), bounced).await.expect("the worker takes the new shard's mail");
    assert_eq!(fixture.store.records().put_groups, [GROUP, added]);
    fixture.stop().await;
}
