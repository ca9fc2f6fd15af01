//! Starts the worker's tasks for each shard, also for shards that are added while it runs.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use securanet_gateway::model::{GroupId, request::Topic};
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    Core,
    group::{self, Handle, QueueChannels},
    intents::{self, IntentWriter},
    queue::Queue,
    results::{self, ResultWriter},
};

/// Pause after each request for the layout, whether it has failed or the directory changes often.
const PAUSE: Duration = Duration::from_secs(1);
/// The layout is requested after this time even without a change, because a watch may miss one.
const INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The tasks of all shards. Shards never disappear.
#[derive(Default)]
pub(super) struct ShardTasks {
    started: BTreeSet<GroupId>,
    pub(super) groups: JoinSet<JoinSet<()>>,
    pub(super) writers: JoinSet<()>,
}

impl ShardTasks {
    /// Follows the layout until the node drains.
    pub(super) async fn follow(&mut self, core: &Arc<Core>) {
        tokio::select! {
            () = self.follow_forever(core) => {}
            () = core.shutdown.draining() => {}
        }
    }

    async fn follow_forever(&mut self, core: &Arc<Core>) {
        let mut changes = core.client.store().watch(Topic::Directory);
        loop {
            changes.mark_unchanged();
            let shards = core.client.shards_in_use().await;
            match &shards {
                Ok(shards) => self.start(core, shards),
                Err(error) => tracing::debug!(%error, "layout not available, retrying"),
            }
            sleep(PAUSE).await;
            if shards.is_ok() {
                timeout(INTERVAL_MAX, changes.changed()).await.ok();
            }
        }
    }

    fn start(&mut self, core: &Arc<Core>, shards: &[GroupId]) {
        let before = self.started.len();
        for &shard in shards {
            if !self.started.insert(shard) {
                continue;
            }
            let handle = Arc::new(Handle::new(shard));
            let (results, outcomes) = mpsc::channel(results::CHANNEL_CAPACITY);
            let (intents, dots) = mpsc::channel(intents::CHANNEL_CAPACITY);
            let queue = Queue::new(core.client.clone(), shard);
            self.writers.spawn(intents::run(core.clone(), IntentWriter::new(queue.clone(), dots)));
            self.writers.spawn(results::run(core.clone(), ResultWriter::new(handle.clone(), queue, outcomes)));
            self.groups.spawn(group::run(core.clone(), handle, QueueChannels { results, intents }));
        }
        if self.started.len() > before {
            tracing::info!(shards = self.started.len(), "outbound delivery started");
        }
    }
}
