//! Adds the secrets of `[[enrolment.admit]]` to the directory group, and new ones when their files change.

use std::time::Duration;

use anyhow::Context;
use futures::future::join_all;
use securanet_gateway::{
    link::secret_id,
    model::{GroupId, directory::DirectoryReply, level::Level, lifecycle::LifecycleCommand},
};
use securanet_raft::Groups;

use crate::{
    cluster::lifecycle,
    config::{
        enrolment::{Admit, Enrolment, read_secret},
        roles::Role,
    },
    store::replicated_store,
};

/// Interval at which the files are read.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs for as long as it is polled.
pub(crate) async fn maintain(settings: Enrolment, groups: Groups) {
    let follow = async |admit| {
        // Each value is sent once, so that stores with different limits do not overwrite each other forever.
        let mut sent = None;
        let mut logged = None;
        loop {
            let problem = add(&settings, admit, &groups, &mut sent).await.err().map(|error| format!("{error:#}"));
            if problem.is_some() && problem != logged {
                tracing::warn!(error = problem, "enrolment secret not added");
            }
            logged = problem;
            tokio::time::sleep(INTERVAL).await;
        }
    };
    join_all(settings.admit.iter().map(follow)).await;
}

async fn add(settings: &Enrolment, admit: &Admit, groups: &Groups, sent: &mut Option<[u8; 32]>) -> anyhow::Result<()> {
    let digest = read_secret(&admit.secret_file)?.digest();
    let scope = admit.scope();
    if *sent == Some(digest) || groups.levels().of(GroupId::DIRECTORY) < Level::LIFECYCLE {
        return Ok(());
    }
    // A new cluster gets no gateways while it would store their mail on one store only.
    let is_forming = settings.initial_stores.len() > 1 && groups.status().iter().any(|group| group.voters.len() < 2);
    if admit.role == Role::Gateway
        && is_forming
        && lifecycle::secrets(groups).await?.iter().all(|known| known.scope.stores)
    {
        return Ok(());
    }
    let role = scope.role();
    let reply = replicated_store::commit(groups, LifecycleCommand::PutSecret { digest, scope }.into()).await?;
    *sent = Some(digest);
    if let DirectoryReply::Refused(refusal) = reply {
        return Err(refusal).context(admit.secret_file.display().to_string());
    }
    tracing::info!(id = secret_id(&digest), role, "enrolment secret in use");
    Ok(())
}
