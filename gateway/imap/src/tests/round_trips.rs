//! Sequential round trips to the store for APPEND, which a gateway in another site waits for.

use std::time::Duration;

use securanet_gateway::store::BoxFuture;
use securanet_test_store::Call;
use tokio::time::{Instant, sleep};

use super::Server;

const ROUND_TRIP: Duration = Duration::from_secs(1);

/// The wait for a store in another site. A deferred message begins in the round trip of its end.
fn round_trip(call: Call<'_>) -> Option<BoxFuture<'static, ()>> {
    match call {
        Call::Query(_) | Call::Execute(_) | Call::Finish => Some(Box::pin(sleep(ROUND_TRIP))),
        _ => None,
    }
}

#[tokio::test]
async fn small_append_takes_three_round_trips_and_one_more_to_the_selected_mailbox() {
    let server = Server::new();
    let clients = [(server.login().await, 3), (server.inbox().await, 4)];
    // Only now, because passwords are verified on other threads.
    tokio::time::pause();
    server.store.delay(round_trip);
    for (mut client, round_trips) in clients {
        let begun = Instant::now();
        client.ok("APPEND INBOX {3+}\r\na\r\n").await;
        assert_eq!(begun.elapsed().as_secs(), round_trips);
    }
    assert_eq!(server.store.records().deferred_puts, 2);
}
