//! Makes the steps of moves visible: in the log, in metrics, and to tests with real processes.
//!
//! In debug builds, `SECURANET_MOVE_STEP=abort:STEP` ends the process after each step of that name, and `pause:STEP`
//! stops the move there for as long as this node leads the source. `hold:FOLDER` stops it for as long as the folder has a
//! file with the step's name. The names are `begin`, `import`, `freeze`, `import-frozen`,
//! `release`, `activate`, `update`, `confirm`, `delete`, `thaw`, `abort`, `discard` and `supersede`.
//! `caught-up` is the moment before `freeze`; only changes after it cause an `import-frozen`.

use std::{path::Path, time::Duration};

use metrics::{counter, describe_counter};
use securanet_model::moves::Ticket;

const STEPS: &str = "securanet_account_move_steps_total";
const BYTES: &str = "securanet_account_move_bytes_total";
/// Interval between checks of the file that holds a move.
const HOLD_INTERVAL: Duration = Duration::from_millis(20);

/// Registers the help texts.
pub(crate) fn describe() {
    describe_counter!(STEPS, "steps of account moves that this node has driven; `confirm` completes a move");
    describe_counter!(BYTES, "bytes of rows and content that this node has moved to other shards");
}

pub(super) fn copied(bytes: u64) {
    counter!(BYTES).increment(bytes);
}

/// Called after a step was committed.
pub(super) async fn step(ticket: Ticket, name: &'static str) {
    counter!(STEPS, "step" => name).increment(1);
    tracing::debug!(
        id = ticket.id, account = %ticket.account, source = %ticket.source, to = %ticket.target, step = name,
        "account move step committed"
    );
    reach(name).await;
}

/// Ends or stops the move here if a test has asked for it.
pub(super) async fn reach(name: &'static str) {
    if !cfg!(debug_assertions) {
        return;
    }
    let Ok(setting) = std::env::var("SECURANET_MOVE_STEP") else { return };
    match setting.split_once(':') {
        Some(("abort", step)) if step == name => std::process::abort(),
        Some(("pause", step)) if step == name => {
            tracing::warn!(step = name, "account move paused by SECURANET_MOVE_STEP");
            std::future::pending::<()>().await;
        }
        Some(("hold", folder)) if Path::new(folder).join(name).exists() => {
            tracing::warn!(step = name, "account move held by SECURANET_MOVE_STEP");
            while Path::new(folder).join(name).exists() {
                tokio::time::sleep(HOLD_INTERVAL).await;
            }
        }
        _ => {}
    }
}
