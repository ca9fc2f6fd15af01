//! Detects that this store was removed from its cluster or replaced, by asking the other stores.
//!
//! This happens when a removed store is started again, or a replaced store with its old disk. Its own replica of group 0 never
//! learns of it, because other stores no longer send it log entries. The store stops only if at least one store refuses it and
//! none accepts it: nodes that a recovery removed may still have a majority among themselves, and an operator must decide.

use std::time::Duration;

use futures::future::join_all;
use securanet_raft::{PeerClass, Peers};
use securanet_wire::enrolment::proto::{GreetRequest, membership_client::MembershipClient};
use tokio::time::timeout;
use tonic::Code;

/// Interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// A healthy store responds within three round trips, with the handshakes.
const PATIENCE: Duration = Duration::from_secs(2);

/// Response of another store to a greeting.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Greeting {
    Accepted,
    /// With the reason.
    Refused(String),
    /// No response, or one that does not tell.
    Silent,
}

/// Returns when no other store accepts this one any more, with the reason.
pub(crate) async fn until_refused(peers: &dyn Peers, others: impl Fn() -> Vec<String>) -> String {
    loop {
        let greetings = join_all(others().into_iter().map(|store| greet(peers, store))).await;
        if let Some(why) = refusal(greetings) {
            return why;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

async fn greet(peers: &dyn Peers, store: String) -> Greeting {
    let Some(channel) = peers.channel(&store, PeerClass::Votes) else { return Greeting::Silent };
    let mut client = MembershipClient::new(channel);
    match timeout(PATIENCE, client.greet(GreetRequest {})).await {
        Ok(Ok(_)) => Greeting::Accepted,
        Ok(Err(status)) => match status.code() {
            Code::PermissionDenied => Greeting::Refused(format!("refused by node {store}: {}", status.message())),
            // An older release without this request has accepted the connection.
            Code::Unimplemented => Greeting::Accepted,
            _ => Greeting::Silent,
        },
        Err(_) => Greeting::Silent,
    }
}

fn refusal(greetings: Vec<Greeting>) -> Option<String> {
    if greetings.contains(&Greeting::Accepted) {
        return None;
    }
    greetings.into_iter().find_map(|greeting| if let Greeting::Refused(why) = greeting { Some(why) } else { None })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_is_removed_when_one_store_refuses_it_and_none_accepts_it() {
        use Greeting::{Accepted, Silent};
        let refused = || Greeting::Refused("no".to_owned());
        assert_eq!(refusal(vec![]), None);
        assert_eq!(refusal(vec![Silent, Silent]), None);
        assert_eq!(refusal(vec![refused(), Accepted]), None);
        assert_eq!(refusal(vec![Silent, refused()]), Some("no".to_owned()));
    }
}
