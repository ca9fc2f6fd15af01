//! Divides the copies of a message by their rulings: refused, quarantined, or delivered. No I/O.
//!
//! One reply covers all recipients in SMTP, and all copies of a recipient in LMTP. It rejects only if all these copies are
//! rejected, and defers if one is deferred.

use std::collections::HashSet;

use securanet_gateway::model::{
    AccountId,
    screening::{Action, Decision},
};

use super::judge::{Ruling, Verdict};
use crate::envelope::{Accepted, Recipient};

/// Recipients that a decision names.
const NAMED_MAX: usize = 20;

/// A part of the recipients, each with some of its copies.
#[derive(Default)]
pub(super) struct Part {
    pub(super) recipients: Vec<Recipient>,
    /// Their positions in the envelope.
    pub(super) positions: Vec<usize>,
    pub(super) decisions: Vec<Decision>,
}

#[derive(Default)]
pub(super) struct Division {
    pub(super) delivered: Part,
    pub(super) quarantined: Part,
    pub(super) refused: Part,
    /// For each refused recipient.
    pub(super) refusals: Vec<Verdict>,
    /// The first cause for the quarantine; malware before others.
    pub(super) quarantine_cause: Option<Verdict>,
    /// The accounts whose copies are marked as spam, and whether a forwarded one is.
    pub(super) spam: HashSet<AccountId>,
    pub(super) forwards_spam: bool,
}

impl Division {
    /// `rulings`: for each recipient, those of its accounts and then of its other targets. `separate`: each recipient has
    /// its own reply.
    pub(super) fn new(recipients: &[Recipient], rulings: &[Vec<Ruling>], separate: bool, junk_folder: &str) -> Self {
        let mut division = Self::default();
        let of_all = if separate { None } else { refusal(rulings.iter().flatten()) };
        for (position, (recipient, rulings)) in recipients.iter().zip(rulings).enumerate() {
            match if separate { refusal(rulings.iter()) } else { of_all } {
                Some(verdict) => {
                    division.refused.positions.push(position);
                    division.refused.note(verdict, &recipient.rcpt.recipient);
                    division.refusals.push(verdict.clone());
                }
                None => division.accept(position, recipient, rulings, junk_folder),
            }
        }
        division
    }

    /// The strictest action.
    pub(super) fn action(&self) -> Action {
        let decisions =
            [&self.delivered, &self.quarantined, &self.refused].into_iter().flat_map(|part| &part.decisions);
        decisions.map(|decision| decision.action).max().unwrap_or(Action::Deliver)
    }

    fn accept(&mut self, position: usize, recipient: &Recipient, rulings: &[Ruling], junk_folder: &str) {
        let action = |at: usize| rulings[at].otherwise.as_ref().map_or(Action::Deliver, |verdict| verdict.action);
        let mut marked = recipient.clone();
        let accounts = recipient.accepted.accounts();
        for (at, verdict) in
            rulings.iter().enumerate().filter_map(|(at, ruling)| Some((at, ruling.otherwise.as_ref()?)))
        {
            // A success report would confirm the address to a spammer, or go to a forged sender.
            marked.rcpt.notify = marked.rcpt.notify.without_success();
            let name: &dyn std::fmt::Display =
                accounts.get(at).map_or(&recipient.rcpt.recipient, |account| &account.address);
            if verdict.action == Action::Quarantine {
                self.quarantined.note(verdict, name);
                self.quarantine_cause.take_if(|cause| !cause.finding.is_abuse && verdict.finding.is_abuse);
                self.quarantine_cause.get_or_insert_with(|| verdict.clone());
                continue;
            }
            self.delivered.note(verdict, name);
            self.spam.extend(accounts.get(at).map(|account| account.account));
            self.forwards_spam |= at >= accounts.len();
            if let (Action::Junk, Accepted::Local { accounts, .. }) = (verdict.action, &mut marked.accepted) {
                accounts.get_mut(at).into_iter().for_each(|account| account.folder = Some(junk_folder.to_owned()));
            }
        }
        for (part, is_quarantined) in [(&mut self.delivered, false), (&mut self.quarantined, true)] {
            let is_kept = |at: usize| (action(at) == Action::Quarantine) == is_quarantined;
            if (0..rulings.len()).any(is_kept) {
                part.recipients.push(with_copies(marked.clone(), is_kept));
                part.positions.push(position);
            }
        }
    }
}

impl Part {
    fn note(&mut self, verdict: &Verdict, name: &dyn std::fmt::Display) {
        let is_same = |known: &Decision| {
            known.action == verdict.action && known.policy == verdict.policy && known.result == verdict.finding.result
        };
        let at = self.decisions.iter().position(is_same).unwrap_or_else(|| {
            self.decisions.push(verdict.decision());
            self.decisions.len() - 1
        });
        let decision = &mut self.decisions[at];
        decision.count += 1;
        if decision.recipients.len() < NAMED_MAX {
            decision.recipients.push(name.to_string());
        }
    }
}

/// The verdict that refuses these copies together.
fn refusal<'r>(mut rulings: impl Iterator<Item = &'r Ruling> + Clone) -> Option<&'r Verdict> {
    if rulings.clone().all(|ruling| ruling.rejection.is_some()) {
        return rulings.next()?.rejection.as_ref();
    }
    rulings.filter_map(|ruling| ruling.otherwise.as_ref()).find(|verdict| verdict.action == Action::Defer)
}

fn with_copies(mut recipient: Recipient, is_kept: impl Fn(usize) -> bool) -> Recipient {
    if let Accepted::Local { accounts, onward, .. } = &mut recipient.accepted {
        let mut kept = (0..).map(is_kept);
        accounts.retain(|_| kept.next() == Some(true));
        onward.retain(|_| kept.next() == Some(true));
    }
    recipient
}
