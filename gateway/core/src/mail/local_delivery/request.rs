//! The store commands for copies.
//!
//! Copies in one group become a Deliver command there. Copies in several groups become a FanOut command in one group,
//! whose queue delivers to the others. Either way one commit accepts them all.

use std::collections::HashMap;

use securanet_model::{
    Command, GroupId, StoreError, TenantId,
    content::Ingested,
    delivery::{Deliver, FanOut, FanOutTarget, QueueCommand, QuotaRule},
};

use super::{Copies, CopyResult, Source, copy_result};
use crate::store::Executed;

/// Commands for one group, committed together.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// The group.
    pub group: GroupId,
    /// The commands.
    pub commands: Vec<Command>,
    /// For each command, the copies that it delivers, in the order of its outcomes.
    pub copies: Vec<Vec<usize>>,
}

impl Request {
    /// Number and result of each of its copies, from the result of the commit.
    pub fn results(&self, result: &Result<Executed, StoreError>) -> impl Iterator<Item = (usize, CopyResult)> {
        self.copies.iter().enumerate().flat_map(move |(command, copies)| {
            copies.iter().enumerate().map(move |(place, &copy)| match result {
                Ok(executed) => (copy, copy_result(executed.replies.get(command), place)),
                Err(error) => (copy, CopyResult::Failed(error.clone())),
            })
        })
    }

    /// Whether all its copies were stored or queued.
    #[must_use]
    pub fn succeeded(&self, result: &Result<Executed, StoreError>) -> bool {
        result.is_ok() && self.results(result).all(|(_, result)| result.is_accepted())
    }
}

impl Copies<'_> {
    /// Divides copies into those that are committed together: all of them, except in LMTP, where each group and each
    /// list or forwarding address has a request. Numbers from [`Self::count`] up to `count` are copies for remote addresses.
    #[must_use]
    pub fn bundles(&self, count: usize, by_recipient: &[Vec<usize>]) -> Vec<Vec<usize>> {
        if !matches!(self.source, Source::Lmtp { .. }) {
            return if count == 0 { Vec::new() } else { vec![(0..count).collect()] };
        }
        let mut taken = vec![false; count];
        let mut bundles: Vec<Vec<usize>> = Vec::new();
        let mut by_group: HashMap<GroupId, usize> = HashMap::new();
        for of_recipient in by_recipient {
            let fresh: Vec<usize> = of_recipient.iter().copied().filter(|&copy| !taken[copy]).collect();
            fresh.iter().for_each(|&copy| taken[copy] = true);
            match fresh.as_slice() {
                [] => {}
                [copy] if *copy < self.count() => {
                    let bundle = *by_group.entry(self.copies[*copy].group).or_insert_with(|| {
                        bundles.push(Vec::new());
                        bundles.len() - 1
                    });
                    bundles[bundle].push(*copy);
                }
                _ => bundles.push(fresh),
            }
        }
        bundles
    }

    /// The request for some copies: one Deliver for each tenant and quota rule, or one FanOut for each tenant.
    #[must_use]
    pub fn request(&self, bundle: &[usize]) -> Request {
        let first = bundle.first().map_or(GroupId::DIRECTORY, |&first| self.copies[first].group);
        if bundle.iter().all(|&copy| self.copies[copy].group == first) {
            let deliveries = self.messages.iter().flat_map(|message| {
                [QuotaRule::Enforced, QuotaRule::Admitted].map(|quota| self.deliver(message, quota, bundle))
            });
            let (commands, copies) = deliveries.flatten().unzip();
            return Request { group: first, commands, copies };
        }
        let fan_outs = self.messages.iter().filter_map(|message| self.fan_out(message, bundle));
        let (commands, copies) =
            fan_outs.map(|(fan_out, copies)| (Command::Queue(QueueCommand::FanOut(fan_out)), copies)).unzip();
        let group = if let Source::Queue { group, .. } = self.source { group } else { first };
        Request { group, commands, copies }
    }

    /// The fan-out for those of the copies that use this tenant's message, and their numbers. It can be committed in any
    /// group, together with mail for remote addresses.
    #[must_use]
    pub fn fan_out(&self, (tenant, ingested): &(TenantId, Ingested), bundle: &[usize]) -> Option<(FanOut, Vec<usize>)> {
        let numbers: Vec<usize> = self.of_tenant(*tenant, bundle).collect();
        let mut targets: Vec<FanOutTarget> = Vec::new();
        for copy in numbers.iter().map(|&copy| &self.copies[copy]) {
            let to = copy.to.clone();
            match targets.iter_mut().find(|target| target.group == copy.group) {
                Some(target) => target.to.push(to),
                None => targets.push(FanOutTarget { group: copy.group, to: vec![to] }),
            }
        }
        (!numbers.is_empty())
            .then(|| (FanOut { message: ingested.message.clone(), sender: self.sender.clone(), targets }, numbers))
    }

    fn deliver(
        &self,
        (tenant, ingested): &(TenantId, Ingested),
        quota: QuotaRule,
        bundle: &[usize],
    ) -> Option<(Command, Vec<usize>)> {
        let numbers: Vec<usize> =
            self.of_tenant(*tenant, bundle).filter(|&copy| self.copies[copy].quota == quota).collect();
        let to = numbers.iter().map(|&copy| self.copies[copy].to.clone()).collect();
        (!numbers.is_empty())
            .then(|| (Command::Deliver(Deliver { key: None, message: ingested.message.clone(), to, quota }), numbers))
    }

    fn of_tenant(&self, tenant: TenantId, bundle: &[usize]) -> impl Iterator<Item = usize> {
        bundle.iter().copied().filter(move |&copy| self.copies[copy].tenant == tenant)
    }
}
