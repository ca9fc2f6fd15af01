//! The levels of groups ([`securanet_model::level`]): what this node knows of them, and the check that no request needs
//! a higher one.
//!
//! A request is checked by the node that receives it first and by the leader. The first check protects an older leader
//! from commands that it cannot decode.

use std::sync::Arc;

use parking_lot::Mutex;
use securanet_model::{
    Command, Execute, Freshness, GroupId, Reply, RequestId, StoreError,
    level::{Level, Levels},
    limits::COMMIT_TIMEOUT_MILLIS,
};

use crate::{group::Group, router::Router, runtime};

/// The levels that this node knows, from its replicas and from other stores. They only rise.
#[derive(Default)]
pub(crate) struct KnownLevels(Mutex<Arc<Levels>>);

impl KnownLevels {
    pub(crate) fn get(&self) -> Arc<Levels> {
        self.0.lock().clone()
    }

    /// Notes that a group has at least this level.
    pub(crate) fn raise(&self, group: GroupId, level: Level) {
        let mut known = self.0.lock();
        if known.of(group) < level {
            Arc::make_mut(&mut known).raise(group, level);
        }
    }

    /// Replaces the list of nodes that prevent a higher level.
    pub(crate) fn set_outdated(&self, outdated: Vec<String>) {
        let mut known = self.0.lock();
        if known.outdated() != outdated {
            Arc::make_mut(&mut known).set_outdated(outdated);
        }
    }
}

impl Router {
    /// Refuses a request that needs a higher level than its group has.
    pub(crate) async fn check_level(&self, group: &Group, needed: Level) -> Result<(), StoreError> {
        let has_level = || needed <= Level::FIRST || needed <= self.levels.get().of(group.id());
        if has_level() {
            return Ok(());
        }
        // The entry that raised it may be committed and not applied here yet.
        group.catch_up(Freshness::Now).await?;
        if has_level() {
            return Ok(());
        }
        Err(StoreError::NeedsUpgrade { nodes: self.levels.get().outdated().to_vec() })
    }

    /// Raises the level of a group.
    pub(crate) async fn raise_level(&self, group: GroupId, to: Level) -> Result<(), StoreError> {
        let deadline = (self.clock)().plus_millis(COMMIT_TIMEOUT_MILLIS);
        let commands = vec![Command::RaiseLevel(to)];
        let request = Execute { group, request: RequestId::new(runtime::fresh_id()), deadline, commands };
        match self.execute(request).await?.0.pop() {
            Some(Reply::Level(level)) => {
                self.levels.raise(group, level);
                Ok(())
            }
            other => Err(StoreError::Internal(format!("unexpected reply to a raised level: {other:?}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{SystemTime, UNIX_EPOCH};

    use securanet_model::UnixMillis;

    use super::*;
    use crate::{Groups, Settings, Stores};

    fn now() -> UnixMillis {
        UnixMillis::new(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64)
    }

    async fn open(stores: &Stores) -> Groups {
        let groups = Groups::open(Settings::alone("a", 1, Arc::new(now)), stores).await.unwrap();
        groups.ready().await;
        groups
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn request_of_a_newer_level_is_refused_until_its_group_is_raised() {
        let stores = Stores::in_memory();
        let groups = open(&stores).await;
        let (router, shard) = (groups.router(), GroupId::new(1));
        let check = || async { router.check_level(&router.group(shard).unwrap(), Level::SECOND).await };
        groups.learn_levels(&Levels::new(Vec::new(), vec!["b".to_owned(), "g".to_owned()]));
        let refused = check().await.unwrap_err();
        assert!(refused.to_string().ends_with("upgrade b, g"), "{refused}");
        assert_eq!(groups.raise_levels(Level::SECOND).await, Ok(2));
        assert_eq!((check().await, groups.raise_levels(Level::SECOND).await), (Ok(()), Ok(0)));
        groups.shutdown().await.unwrap();
        let again = open(&stores).await;
        assert_eq!(again.levels().groups(), [Level::SECOND; 2], "it is part of the state");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn request_from_outside_cannot_raise_a_group() {
        let groups = open(&Stores::in_memory()).await;
        let deadline = now().plus_millis(10_000);
        let commands = vec![Command::RaiseLevel(Level::new(99))];
        let request = Execute { group: GroupId::new(1), request: RequestId::new([1; 16]), deadline, commands };
        assert!(matches!(groups.execute(request).await, Err(StoreError::Internal(_))));
        assert_eq!(groups.levels().highest(), Level::FIRST);
    }
}
