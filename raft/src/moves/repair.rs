//! Compares a recovered shard with the directory before it serves accounts again.
//!
//! The lost tail of its log may have released accounts or activated them. Those that the directory has elsewhere are
//! released again. Those of unfinished moves wait until the other shard has responded; all others are served at once.

use securanet_model::{
    AccountId, Command, Epoch, GroupId,
    moves::{DirectoryStep, Location, Move, MoveCommand, MoveState, Ticket, Transfer},
    queries,
};

use super::client::{Client, Step};

/// Commands of one request.
const COMMANDS_MAX: usize = 100;

/// Marks the accounts whose steps may be lost, and ends the shard's doubt.
pub(super) async fn repair(client: &Client) -> Step<()> {
    let moves = own_moves(client).await?;
    let mut after = None;
    loop {
        let residents = client.ask(client.shard, queries::residents(after)).await?;
        let Some(&(last, _)) = residents.last() else { break };
        after = Some(last);
        let accounts = residents.iter().map(|(account, _)| *account).collect();
        let locations = client.ask(GroupId::DIRECTORY, queries::locations(accounts)).await?;
        let mut commands = Vec::new();
        for ((account, epoch), location) in residents.into_iter().zip(locations) {
            let later = location.filter(|location| location.epoch > epoch);
            commands.extend(later.and_then(|location| supersede(client.shard, account, location, &moves)));
        }
        commit(client, commands).await?;
    }
    let mut commands = Vec::new();
    for row in &moves {
        if row.ticket.target == client.shard {
            commands.push(MoveCommand::Expect(row.ticket.account));
        } else if !matches!(row.state, MoveState::Moved(_)) {
            commands.push(MoveCommand::Suspect(row.ticket));
        }
    }
    commit(client, commands).await?;
    client.own(MoveCommand::Trust).await?;
    tracing::info!(group = %client.shard, "recovered shard compared with the directory");
    Ok(())
}

/// The step for an account that has a later epoch in the directory than here.
fn supersede(shard: GroupId, account: AccountId, location: Location, moves: &[Move]) -> Option<MoveCommand> {
    let last = moves.iter().find(|row| row.ticket.account == account && row.state == MoveState::Moved(location.epoch));
    let unknown = |target| Ticket { id: 0, account, source: shard, target };
    if location.group != shard {
        let ticket = last.map_or(unknown(location.group), |row| row.ticket);
        return Some(MoveCommand::Supersede(ticket, location.epoch));
    }
    // It had left and returned. The other shard retains its later rows, and sends them again.
    let Some(last) = last else {
        tracing::error!(group = %shard, %account, "recovered shard has an outdated account; restore it from the backup");
        return None;
    };
    Some(MoveCommand::Supersede(unknown(last.ticket.source), Epoch::new(location.epoch.get() - 1)))
}

/// Ends the directory's moves that a repair without a number has replaced. No row of the source names them any more.
pub(super) async fn finish_replaced(client: &Client, repair: Transfer) -> Step<()> {
    for row in own_moves(client).await? {
        let is_earlier = matches!(row.state, MoveState::Moved(epoch) if epoch <= repair.epoch);
        if is_earlier && row.ticket.account == repair.ticket.account && row.ticket.source == client.shard {
            client.directory(DirectoryStep::Finish(row.ticket)).await?;
        }
    }
    Ok(())
}

/// The directory's moves out of this shard and into it.
async fn own_moves(client: &Client) -> Step<Vec<Move>> {
    let mut moves = Vec::new();
    let mut after = 0;
    loop {
        let page = client.ask(GroupId::DIRECTORY, queries::moves(after)).await?;
        let Some(last) = page.last() else { return Ok(moves) };
        after = last.ticket.id;
        moves.extend(page.into_iter().filter(|row| [row.ticket.source, row.ticket.target].contains(&client.shard)));
    }
}

/// A refusal means that the shard does not have the account, or already has the step.
async fn commit(client: &Client, commands: Vec<MoveCommand>) -> Step<()> {
    for some in commands.chunks(COMMANDS_MAX) {
        let some: Vec<Command> = some.iter().cloned().map(Command::Move).collect();
        client.execute(client.shard, some).await?;
    }
    Ok(())
}
