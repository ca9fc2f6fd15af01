//! Enrolment secrets, short-lived gateways and stop permits ([`securanet_model::lifecycle`]).

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    NodeName, ReplicaId, UnixMillis,
    directory::{DirectoryRefusal, DirectoryReply},
    lifecycle::{EnrolmentSecret, Lifecycle, LifecycleCommand, SECRETS_MAX, STOP_PERMIT_MILLIS, SecretScope},
    nodes::{Node, NodeFacts, NodeState},
};

use super::{
    Failure, Outcome,
    nodes::{self, invalid, refused, too_many},
};
use crate::{
    EngineError,
    keys::{Key, Table},
    tx::{ReadView, Tx},
};

/// The first field of the keys in [`Table::Lifecycle`].
const STATE: u8 = 0;
const SECRET: u8 = 1;

pub(super) fn apply(tx: &mut Tx<'_>, clock: UnixMillis, command: &LifecycleCommand) -> Outcome {
    use LifecycleCommand as C;
    match command {
        C::PutSecret { digest, scope } => put_secret(tx, clock, digest, scope)?,
        C::RevokeSecret(digest) => revoke_secret(tx, digest)?,
        C::Enrol { secret, facts, newest_replica } => return enrol(tx, clock, secret, facts, *newest_replica),
        C::ForgetGateway { name, joined } => forget_gateway(tx, name, *joined)?,
        C::TakeStopPermit(name) => take_stop_permit(tx, clock, name)?,
        C::ReturnStopPermit { name, taken } => {
            change(tx, |state| state.stopped.retain(|store, since| (store, &*since) != (name, taken)))?;
        }
    }
    Ok(DirectoryReply::Done)
}

pub(super) fn state(view: &ReadView<'_>) -> Result<Lifecycle, EngineError> {
    Ok(view.get_record(&view.key(Table::Lifecycle).u8(STATE))?.unwrap_or_default())
}

/// All secrets, including revoked ones.
pub(super) fn secrets(view: &ReadView<'_>) -> Result<Vec<EnrolmentSecret>, EngineError> {
    let mut secrets = Vec::new();
    view.visit_records(&view.key(Table::Lifecycle).u8(SECRET).range(), Direction::Forward, |_, secret| {
        secrets.push(secret);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(secrets)
}

/// Records that a gateway has joined with a token: it stays, also if its predecessor was short-lived.
pub(super) fn keep(tx: &mut Tx<'_>, name: &NodeName) -> Result<(), EngineError> {
    change(tx, |state| state.short_lived.remove(name))
}

/// Writes the row only if it changes, so that groups of lower levels have none.
fn change<T>(tx: &mut Tx<'_>, change: impl FnOnce(&mut Lifecycle) -> T) -> Result<(), EngineError> {
    let before = state(&tx.view())?;
    let mut after = before.clone();
    change(&mut after);
    if after != before {
        tx.put_record(tx.key(Table::Lifecycle).u8(STATE), &after);
    }
    Ok(())
}

fn secret_key(tx: &Tx<'_>, digest: &[u8; 32]) -> Key {
    tx.key(Table::Lifecycle).u8(SECRET).bytes(digest)
}

fn put_secret(tx: &mut Tx<'_>, clock: UnixMillis, digest: &[u8; 32], scope: &SecretScope) -> Result<(), Failure> {
    scope.check().map_err(DirectoryRefusal::Invalid)?;
    let key = secret_key(tx, digest);
    let added = match tx.get_record::<EnrolmentSecret>(&key)? {
        Some(known) if known.revoked => return Err(invalid("this enrolment secret was revoked: use a new one").into()),
        Some(known) if known.scope.stores != scope.stores => {
            return Err(invalid("stores and gateways need different enrolment secrets").into());
        }
        Some(known) => known.added,
        None if secrets(&tx.view())?.len() >= SECRETS_MAX => {
            return Err(too_many("enrolment secrets", SECRETS_MAX).into());
        }
        None => clock,
    };
    tx.put_record(key, &EnrolmentSecret { digest: *digest, scope: scope.clone(), added, revoked: false });
    Ok(())
}

fn revoke_secret(tx: &mut Tx<'_>, digest: &[u8; 32]) -> Result<(), Failure> {
    let key = secret_key(tx, digest);
    let secret = tx.get_record(&key)?.ok_or_else(|| DirectoryRefusal::NotFound("enrolment secret".to_owned()))?;
    tx.put_record(key, &EnrolmentSecret { revoked: true, ..secret });
    Ok(())
}

fn enrol(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    secret: &[u8; 32],
    facts: &NodeFacts,
    newest_replica: Option<ReplicaId>,
) -> Outcome {
    let secret = tx.get_record::<EnrolmentSecret>(&secret_key(tx, secret))?.filter(|secret| !secret.revoked);
    let secret = secret.ok_or_else(|| invalid("the enrolment secret is unknown or revoked"))?;
    let all = nodes::all(&tx.view())?;
    let state = state(&tx.view())?;
    check_scope(&secret.scope, facts, &all)?;
    let before = all.iter().find(|node| node.facts.name == facts.name);
    if let Some(before) = before {
        let is_replaceable = if facts.store { before.facts.store } else { state.short_lived.contains(&facts.name) };
        if !is_replaceable {
            return Err(DirectoryRefusal::NodeExists(facts.name.clone()).into());
        }
        if facts.store && all.iter().filter_map(|node| node.replica).max() != newest_replica {
            return Err(refused(&facts.name, "another store has just joined".to_owned()).into());
        }
    }
    if !facts.store {
        change(tx, |state| state.short_lived.insert(facts.name.clone()))?;
    }
    // The time is in a gateway's certificate, and must tell it from all former ones.
    let former = state.forgotten_until.max(before.map(|before| before.joined));
    nodes::admit(tx, former.map_or(clock, |former| clock.max(former.plus_millis(1))), facts)
}

fn check_scope(scope: &SecretScope, facts: &NodeFacts, all: &[Node]) -> Result<(), DirectoryRefusal> {
    if !scope.covers(facts) {
        let why = format!("its enrolment secret admits only {}s named {}", scope.role(), scope.names);
        return Err(refused(&facts.name, why));
    }
    let others = all.iter().filter(|node| node.state != NodeState::Removed && node.facts.name != facts.name);
    if others.filter(|node| scope.covers(&node.facts)).count() >= scope.nodes_max as usize {
        return Err(too_many("nodes for this enrolment secret", scope.nodes_max as usize));
    }
    Ok(())
}

fn forget_gateway(tx: &mut Tx<'_>, name: &NodeName, joined: UnixMillis) -> Result<(), EngineError> {
    let is_current = nodes::find(&tx.view(), name)?.is_some_and(|node| node.joined == joined);
    if !is_current || !state(&tx.view())?.short_lived.contains(name) {
        return Ok(());
    }
    tx.delete(nodes::node_key(&tx.view(), name));
    change(tx, |state| {
        state.short_lived.remove(name);
        state.forgotten_until = state.forgotten_until.max(Some(joined));
    })
}

fn take_stop_permit(tx: &mut Tx<'_>, clock: UnixMillis, name: &NodeName) -> Result<(), Failure> {
    let mut stores = nodes::all(&tx.view())?;
    stores.retain(|node| node.facts.store && node.state != NodeState::Removed);
    let is_store = |name: &NodeName| stores.iter().any(|node| node.facts.name == *name);
    if !is_store(name) {
        return Err(DirectoryRefusal::NotFound(format!("store {name}")).into());
    }
    let mut stopped = state(&tx.view())?.stopped;
    stopped.retain(|store, _| store != name && is_store(store));
    if let Some((other, _)) = stopped.iter().find(|(_, taken)| clock < taken.plus_millis(STOP_PERMIT_MILLIS)) {
        return Err(refused(other, "it has the permit to stop and is not back yet".to_owned()).into());
    }
    stopped.insert(name.clone(), clock);
    Ok(change(tx, |state| state.stopped = stopped)?)
}
