//! The cluster's fixed settings, written once.

use securanet_model::directory::{Cluster, DirectoryRefusal, DirectoryReply};
use serde::{Deserialize, Serialize};

use super::{Failure, Outcome};
use crate::{
    EngineError,
    counter_jump::Jump,
    keys::Table,
    tx::{ReadView, Tx},
};

/// Maximum number of shards of a cluster. Usual are 8 to 64; the limit catches typing errors.
const SHARDS_MAX: u32 = 1024;

/// The row of [`Table::DirectoryCounters`]: the next ids. They never go back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Counters {
    domain: u32,
    account: u64,
}

/// The settings; `None` before initialisation.
pub(super) fn get(view: &ReadView<'_>) -> Result<Option<Cluster>, EngineError> {
    view.get_record(&view.key(Table::Cluster))
}

/// Writes the settings. Writing the same ones again succeeds, so that `init` can be repeated.
pub(super) fn initialise(tx: &mut Tx<'_>, facts: ([u8; 16], [u8; 32], [u8; 32], u32)) -> Outcome {
    let (id, content_key, login_key, shards) = facts;
    if shards == 0 || shards > SHARDS_MAX {
        return Err(DirectoryRefusal::Invalid(format!("a cluster has 1 to {SHARDS_MAX} shards")).into());
    }
    let wanted = Cluster { id, content_key, login_key, shards };
    match get(&tx.view())? {
        Some(present) if present == wanted => Ok(DirectoryReply::Done),
        Some(_) => Err(DirectoryRefusal::AlreadyInitialised.into()),
        None => {
            let key = tx.key(Table::Cluster);
            tx.put_record(key, &wanted);
            let key = tx.key(Table::DirectoryCounters);
            tx.put_record(key, &Counters { domain: 1, account: 1 });
            Ok(DirectoryReply::Done)
        }
    }
}

/// The next domain's id.
pub(super) fn next_domain(tx: &mut Tx<'_>) -> Result<u32, Failure> {
    let mut counters = counters(tx)?;
    let id = counters.domain;
    counters.domain = id.checked_add(1).ok_or_else(|| used_up("domain ids"))?;
    let key = tx.key(Table::DirectoryCounters);
    tx.put_record(key, &counters);
    Ok(id)
}

/// The next account's id.
pub(super) fn next_account(tx: &mut Tx<'_>) -> Result<u64, Failure> {
    let mut counters = counters(tx)?;
    let id = counters.account;
    counters.account = id.checked_add(1).ok_or_else(|| used_up("account ids"))?;
    let key = tx.key(Table::DirectoryCounters);
    tx.put_record(key, &counters);
    Ok(id)
}

/// Makes the counters jump, because ids assigned in the lost tail of the log are not known here.
pub(super) fn jump(tx: &mut Tx<'_>, jump: Jump) -> Result<(), EngineError> {
    let key = tx.key(Table::DirectoryCounters);
    let Some(Counters { domain, account }) = tx.get_record(&key)? else { return Ok(()) };
    let counters = Counters { domain: domain.saturating_add(jump.small_distance()), account: jump.large(account) };
    tx.put_record(key, &counters);
    Ok(())
}

fn counters(tx: &Tx<'_>) -> Result<Counters, Failure> {
    let counters = tx.get_record(&tx.key(Table::DirectoryCounters))?;
    Ok(counters.ok_or_else(|| EngineError::Inconsistent("the directory has no counters".to_owned()))?)
}

fn used_up(what: &str) -> Failure {
    DirectoryRefusal::Invalid(format!("this cluster has no {what} left")).into()
}
