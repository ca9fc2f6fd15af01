//! Permission to send the final dot, after which the message belongs to the remote server.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use securanet_gateway::{listener::connection::Shutdown, model::outbound::RecipientId};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

use super::{intents::Intent, lease::Lease};

/// Commits the intent before the final dot.
pub(crate) struct Gate {
    pub(crate) intents: mpsc::Sender<Intent>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) places: Vec<(RecipientId, u32)>,
    pub(crate) shutdown: Shutdown,
    /// The intent is being committed or is committed: the transaction must not be interrupted any more.
    pub(crate) passed: Arc<AtomicBool>,
}

impl Gate {
    /// Whether the final dot may be sent, for each of the recipients at these positions of the envelope.
    pub(crate) async fn pass(self, accepted: Vec<usize>) -> Vec<bool> {
        let none = vec![false; accepted.len()];
        if self.shutdown.is_draining() || !self.lease.is_valid() {
            return none;
        }
        self.passed.store(true, Ordering::SeqCst);
        let places = accepted.iter().map(|&at| self.places[at]).collect();
        match timeout(self.lease.left(), self.ask(places)).await {
            // The commit may have taken until the end of the lease.
            Ok(Some(may)) if self.lease.is_valid() => may,
            _ => none,
        }
    }

    /// `None` when the intent could not be committed.
    async fn ask(&self, places: Vec<(RecipientId, u32)>) -> Option<Vec<bool>> {
        let (answer, answered) = oneshot::channel();
        let intent = Intent { lease: self.lease.clone(), places, answer };
        self.intents.send(intent).await.ok()?;
        answered.await.ok()
    }
}

/// Resolves when a transaction must be interrupted; never after it has passed its gate.
pub(crate) async fn interrupted(shutdown: &Shutdown, lease: &Lease, passed: &AtomicBool) {
    must_stop(shutdown, lease).await;
    if passed.load(Ordering::SeqCst) {
        std::future::pending::<()>().await;
    }
}

/// Runs a step before the gate; `None` if a shutdown or the end of the lease interrupts it.
pub(crate) async fn unless_stopped<T>(shutdown: &Shutdown, lease: &Lease, step: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        done = step => Some(done),
        () = must_stop(shutdown, lease) => None,
    }
}

async fn must_stop(shutdown: &Shutdown, lease: &Lease) {
    tokio::select! {
        () = shutdown.draining() => {}
        () = lease.ended() => {}
    }
}
