//! The end of a running node.
//!
//! Order after a signal: a store's permit to stop, readiness off, the delay, transfer of leadership, listeners and their sessions,
//! outbound mail, admin API, background tasks, the store, and with it the listener for other nodes.

use std::time::Duration;

use securanet_gateway::listener::connection::DrainHandle;
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    task::JoinSet,
    time::{sleep, timeout},
};

use super::backend::Backend;
use crate::config::ShutdownSettings;

/// Time for an orderly stop once the listeners close. Then the process exits anyway, without loss of acknowledged mail.
const STOP_PATIENCE: Duration = Duration::from_secs(45);

/// The signals that stop the node. They are registered before the start: for the first process of a container, the system has no
/// default action.
pub(crate) struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
}

impl StopSignals {
    pub(crate) fn register() -> std::io::Result<Self> {
        Ok(Self { interrupt: signal(SignalKind::interrupt())?, terminate: signal(SignalKind::terminate())? })
    }

    /// Waits for the next one; returns its name.
    pub(crate) async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
        }
    }
}

/// A running node.
pub(crate) struct Running {
    pub(crate) settings: ShutdownSettings,
    /// Makes `/readyz` fail.
    pub(crate) unready: DrainHandle,
    /// Ends listeners, sessions and tasks.
    pub(crate) drain: DrainHandle,
    pub(crate) tasks: JoinSet<()>,
    pub(crate) backend: Backend,
}

impl Running {
    /// Serves until a signal arrives or the cluster refuses the node, then drains. A second signal ends the process at once.
    pub(crate) async fn until_stopped(mut self, signals: &mut StopSignals) -> anyhow::Result<()> {
        let signal = tokio::select! {
            signal = signals.next() => Some(signal),
            refused = self.backend.until_refused() => refused.map(|()| None)?,
            () = self.backend.return_stop_permit() => None,
        };
        let stopping = async {
            if signal.is_some() {
                self.prepare().await;
            }
            tracing::info!(reason = signal.unwrap_or("removed from the cluster"), "draining");
            self.stop().await;
        };
        tokio::select! {
            () = stopping => {}
            _ = signals.next() => tracing::warn!("second signal: exiting at once"),
        }
        Ok(())
    }

    async fn prepare(&self) {
        let ShutdownSettings { permit_wait_seconds, delay_seconds } = self.settings;
        if permit_wait_seconds > 0 {
            self.backend.take_stop_permit(Duration::from_secs(permit_wait_seconds.into())).await;
        }
        if delay_seconds > 0 {
            self.unready.begin();
            tracing::info!(delay_seconds, "no longer ready, serving until the delay ends");
            sleep(Duration::from_secs(delay_seconds.into())).await;
        }
    }

    async fn stop(&mut self) {
        self.unready.begin();
        self.backend.resign().await;
        self.drain.begin();
        let stopping = async {
            while self.tasks.join_next().await.is_some() {}
            self.backend.stop().await;
        };
        if timeout(STOP_PATIENCE, stopping).await.is_err() {
            tracing::warn!("stop took too long, exiting; acknowledged mail is safe");
        }
    }
}
