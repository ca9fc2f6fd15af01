//! Aims faults and requests at the steps of moves and at deletions, which random times would rarely hit.

use securanet_model::{
    Command, GroupId,
    moves::{DirectoryStep, MoveCommand},
};

use super::{Moving, PAST_LEASES, late::Target};
use crate::{faults::Fault, ledger::Operation, trace::Cue, world::Order};

impl Moving<'_> {
    pub(super) fn follow(&mut self, cue: &Cue) {
        let Some(step) = cue.step() else { return self.after_deletion(cue) };
        let group = |field| GroupId::new(cue.number(field) as u32);
        let (account, source) = (cue.number("account"), group("source"));
        match step {
            "freeze" => self.watch.note_frozen(&self.world, source, account),
            "thaw" => self.world.trace.count("move thawed", 1),
            "abort" => self.world.trace.count("move aborted", 1),
            _ => {}
        }
        if !self.is_aiming {
            return;
        }
        match step {
            "begin" => self.during_copy(source, account, cue.number("id")),
            "freeze" | "release" => {
                let deposit = self.deposit(account, false);
                self.plan(0, deposit);
                self.plan(0, Operation::Register { account, value: self.number, instead_of: None });
            }
            "activate" | "update" => self.plan(0, Operation::Census),
            _ => {}
        }
        if self.world.fails(if step == "release" { 5 } else { 25 }) {
            let group = [source, source, group("to"), GroupId::DIRECTORY][self.world.below(4) as usize];
            if let Some(node) = self.leader_of(group) {
                self.cut_power(node, 0);
                self.world.trace.count("power cut during a move", 1);
            }
        }
    }

    /// Changes the account, frees one of its blobs, and sometimes cancels the move.
    fn during_copy(&mut self, source: GroupId, account: u64, id: u64) {
        let world = self.world.clone();
        world.operator.lock().unwrap().deposed.push_back(Target { source, account });
        for with_blob in [false, true] {
            let deposit = self.deposit(account, with_blob);
            self.plan(world.below(500), deposit);
        }
        self.plan(world.below(200), Operation::Register { account, value: self.number, instead_of: None });
        self.plan(0, Operation::Expunge { account, number: None });
        self.plan(150, Operation::Purge { account });
        if world.fails(5) {
            let flush = Fault::Order { node: None, order: Order::Flush };
            self.faults.extend(
                [(0, PAST_LEASES), (250, flush.clone()), (500, flush)].map(|(at, fault)| (world.now() + at, fault)),
            );
        }
        if world.fails(8) {
            let commands = vec![Command::Move(MoveCommand::Directory(DirectoryStep::Cancel(id)))];
            self.plan(0, Operation::Administer { group: 0, commands });
        }
    }

    /// The store's state of the directory group is usually not flushed then, and still lists the replica.
    fn after_deletion(&mut self, cue: &Cue) {
        if self.is_aiming
            && self.world.fails(3)
            && let Some(node) = self.watch.store_of(cue.number("group") as u32, cue.number("replica"))
        {
            self.cut_power(node, self.world.below(50));
            self.world.trace.count("power cut after a deletion", 1);
        }
    }

    fn leader_of(&self, group: GroupId) -> Option<usize> {
        self.world.running.lock().unwrap().iter().find(|(_, groups)| groups.is_leader(group)).map(|(node, _)| *node)
    }

    fn cut_power(&mut self, node: usize, millis: u64) {
        let (world, at) = (&self.world, self.world.now() + millis);
        self.faults.push((at, Fault::Crash { node, cut: world.below(2) == 0, kept: world.below(3) as usize }));
        self.faults.push((at + 50 + world.below(800), Fault::Start { node }));
    }
}
