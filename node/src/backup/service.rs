//! The service through which other nodes read the state of this store's backup and request a run, and its client.
//!
//! All nodes may use it: it reveals no secret, changes no setting, and the writer limits full backups itself.

use std::{sync::Arc, time::Duration};

use securanet_raft::{PeerClass, Peers};
use securanet_wire::enrolment::{
    MESSAGE_BYTES_MAX,
    proto::{
        BackupReport, BackupReportRequest, BackupRunReply, BackupRunRequest,
        backup_client::BackupClient,
        backup_run_reply::Outcome,
        backup_server::{Backup, BackupServer},
    },
};
use tokio::time::timeout;
use tonic::{Code, Request, Response, Status, transport::Channel};

use super::local::{CHECK_PATIENCE, LocalBackup};
use crate::cluster::call::call_error;

/// Short, because an operator waits. A healthy store responds within a round trip.
const REPORT_PATIENCE: Duration = Duration::from_secs(1);
const RUN_PATIENCE: Duration = CHECK_PATIENCE.saturating_add(Duration::from_secs(3));

/// The service of this store.
pub(crate) struct BackupService(Arc<LocalBackup>);

impl BackupService {
    pub(crate) fn server(backup: Arc<LocalBackup>) -> BackupServer<Self> {
        BackupServer::new(Self(backup)).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }
}

#[tonic::async_trait]
impl Backup for BackupService {
    async fn report(&self, _request: Request<BackupReportRequest>) -> Result<Response<BackupReport>, Status> {
        Ok(Response::new(self.0.report().await))
    }

    async fn run(&self, request: Request<BackupRunRequest>) -> Result<Response<BackupRunReply>, Status> {
        let full = request.into_inner().full;
        let outcome = self.0.run(full).await.map_or_else(Outcome::Refused, Outcome::UntilUnixMillis);
        Ok(Response::new(BackupRunReply { outcome: Some(outcome) }))
    }
}

fn client(peers: &dyn Peers, store: &str) -> Option<BackupClient<Channel>> {
    // The connection for votes carries no large messages that the request would wait for.
    Some(BackupClient::new(peers.channel(store, PeerClass::Votes)?).max_decoding_message_size(MESSAGE_BYTES_MAX))
}

/// The report of another store; none if it does not respond. That of a release without backups is empty.
pub(super) async fn request_report(peers: &dyn Peers, store: &str) -> Option<BackupReport> {
    let mut client = client(peers, store)?;
    match timeout(REPORT_PATIENCE, client.report(BackupReportRequest {})).await.ok()? {
        Ok(reply) => Some(reply.into_inner()),
        Err(status) => (status.code() == Code::Unimplemented).then(BackupReport::default),
    }
}

/// [`LocalBackup::run`] on another store.
pub(super) async fn request_run(peers: &dyn Peers, store: &str, full: bool) -> Result<u64, String> {
    let mut client = client(peers, store).ok_or("its address is unknown")?;
    let reply = timeout(RUN_PATIENCE, client.run(BackupRunRequest { full })).await;
    let reply = reply.map_err(|_| "it does not respond")?.map_err(|status| call_error(store, &status).to_string())?;
    match reply.into_inner().outcome {
        Some(Outcome::UntilUnixMillis(until)) => Ok(until),
        Some(Outcome::Refused(why)) => Err(why),
        None => Err("its response is not understood".to_owned()),
    }
}
