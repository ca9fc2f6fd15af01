//! The permit that lets only one store of the cluster stop at a time, whatever stops them.
//!
//! It is a row in the directory group. A store takes it after SIGTERM, and returns it after its next start, when all its
//! replicas are current.

use std::time::Duration;

use securanet_gateway::model::{GroupId, NodeName, level::Level, lifecycle::LifecycleCommand, nodes::NodeState};
use tokio::time::{sleep, timeout};

use super::quorum::Quorum;
use crate::{
    cluster::{lifecycle, listed, member::change},
    status::survey::Survey,
};

/// Pause between checks; each requests a report from all stores.
const PAUSE: Duration = Duration::from_secs(1);

/// Waits for the permit, at most for this time.
pub(crate) async fn take(survey: &Survey, name: &NodeName, patience: Duration) {
    let mut logged = String::new();
    let waiting = async {
        while let Err(error) = try_take(survey, name).await {
            if logged != error.to_string() {
                logged = error.to_string();
                tracing::info!(why = logged, "waiting for the permit to stop");
            }
            sleep(PAUSE).await;
        }
    };
    match timeout(patience, waiting).await {
        Ok(()) => tracing::info!("stop permitted"),
        Err(_) => {
            tracing::warn!(why = logged, "no permit to stop in time, stopping without it; acknowledged mail is safe")
        }
    }
}

async fn try_take(survey: &Survey, name: &NodeName) -> anyhow::Result<()> {
    let (reports, nodes) = tokio::join!(survey.reports(), survey.nodes());
    let votes = survey.groups.status().iter().any(|group| group.voters.contains(&group.replica));
    if !votes && nodes.iter().any(|node| node.facts.name == *name && node.state != NodeState::Active) {
        // It is drained, and would never return the permit.
        return Ok(());
    }
    Quorum::of(&reports).and_then(|quorum| quorum.may_stop(name.as_str(), &nodes)).map_err(anyhow::Error::msg)?;
    if survey.groups.levels().of(GroupId::DIRECTORY) < Level::LIFECYCLE {
        // Older releases in the cluster do not know the permit.
        return Ok(());
    }
    change(&survey.groups, LifecycleCommand::TakeStopPermit(name.clone()).into()).await
}

/// Returns the permit of an earlier process of this store. Must no longer be polled when this process takes it.
pub(crate) async fn give_back(survey: &Survey, name: &NodeName) {
    loop {
        if let Some(&taken) = lifecycle::state(&survey.groups).await.stopped.get(name)
            && Quorum::of(&survey.reports().await)
                .is_ok_and(|quorum| quorum.within(listed::layout(&survey.groups)).is_back(name.as_str()))
            && let Err(error) =
                change(&survey.groups, LifecycleCommand::ReturnStopPermit { name: name.clone(), taken }.into()).await
        {
            tracing::warn!(%error, "permit to stop not returned, retrying");
        }
        sleep(PAUSE).await;
    }
}
