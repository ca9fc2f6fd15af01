//! Takes bytes that arrive from a node as its sign of life.
//!
//! On a narrow link one frame of a blob takes longer than a failed node should be waited for, and it waits behind the
//! frames of other blobs. So bytes are noted below gRPC, before they form a message, and for all streams of the node.

use std::{
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::future::BoxFuture;
use http_body_util::BodyExt;
use securanet_wire::replication::{MESSAGE_BYTES_MAX, proto::replication_client::ReplicationClient};
use tokio::time::{Instant, timeout_at};
use tonic::{
    body::Body,
    codegen::{
        Service,
        http::{Request, Response},
    },
    transport::{Channel, Error},
};

use super::{Network, PeerClass, quality::Quality};

/// Fewer bytes may be a keep-alive frame of another stream, behind which nothing waits.
const CONTENT_BYTES_MIN: usize = 512;
/// A response that takes this long is lost, whatever else arrives: twenty streams of the slowest link get a frame each.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// A connection that notes when content arrives.
#[derive(Clone)]
pub(crate) struct WatchedChannel {
    channel: Channel,
    quality: Arc<Quality>,
}

impl Service<Request<Body>> for WatchedChannel {
    type Response = Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Response<Body>, Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let response = self.channel.call(request);
        let quality = self.quality.clone();
        Box::pin(async move { response.await.map(|response| response.map(|body| watched(body, quality))) })
    }
}

fn watched(body: Body, quality: Arc<Quality>) -> Body {
    Body::new(body.map_frame(move |frame| {
        if frame.data_ref().is_some_and(|data| data.len() >= CONTENT_BYTES_MIN) {
            quality.measured().received = Some(Instant::now());
        }
        frame
    }))
}

impl Network {
    /// A client whose responses count for [`Network::while_receiving`].
    pub(crate) fn watched_client(
        &self,
        node: &str,
        class: PeerClass,
    ) -> Result<ReplicationClient<WatchedChannel>, String> {
        let channel = self.channel(node, class)?;
        let client = ReplicationClient::new(WatchedChannel { channel, quality: self.quality(node) });
        Ok(client.max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// Waits for a response of a node; none when no content has arrived from it for the time of `silence`.
    pub(crate) async fn while_receiving<F: Future>(&self, node: &str, silence: Duration, wait: F) -> Option<F::Output> {
        let mut wait = std::pin::pin!(wait);
        let begun = Instant::now();
        let mut until = begun + silence;
        loop {
            if let Ok(output) = timeout_at(until, &mut wait).await {
                return Some(output);
            }
            let received = self.quality(node).measured().received?;
            until = (received + silence).min(begun + WAIT_MAX);
            if until <= Instant::now() {
                return None;
            }
        }
    }
}
