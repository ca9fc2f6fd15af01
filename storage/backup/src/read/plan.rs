//! Decides from which chain and snapshot each group is restored.

use std::sync::Arc;

use securanet_model::{GroupId, UnixMillis, level::Level, report::LogPosition};

use super::{Chain, SnapshotView, Unreadable};
use crate::{
    BackupError,
    format::manifest::{Period, SnapshotMark},
};

/// The first and the last time of a period.
type Times = (UnixMillis, UnixMillis);

/// The backups of one cluster.
pub struct Cluster {
    /// Its id in hexadecimal.
    pub id: String,
    /// Its readable chains, oldest first.
    pub chains: Vec<Arc<Chain>>,
    /// The others, oldest first.
    pub unreadable: Vec<Unreadable>,
}

/// The time to restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Moment {
    /// Each group as far as it is covered.
    Latest,
    /// This time.
    At(UnixMillis),
}

/// The source of one group.
#[derive(Clone)]
pub struct GroupPlan {
    /// Its chain.
    pub chain: Arc<Chain>,
    /// The period of that chain, which names the group.
    pub period: Period,
    /// The snapshot to begin with.
    pub snapshot: SnapshotMark,
}

/// The sources of a restore.
pub struct Plan {
    /// The time that was asked for.
    pub moment: Moment,
    /// The number of shards.
    pub shards: u32,
    /// Ascending.
    pub groups: Vec<GroupPlan>,
    /// Shards that were asked for, and that no chain has.
    pub missing: Vec<GroupId>,
}

impl GroupPlan {
    /// The newest time up to which the chain has the group.
    #[must_use]
    pub const fn until(&self) -> UnixMillis {
        self.period.until
    }
}

impl Plan {
    /// The time that the restored cluster has, except for the groups that are behind.
    #[must_use]
    pub fn time(&self) -> UnixMillis {
        match self.moment {
            Moment::At(time) => time,
            Moment::Latest => self.groups.iter().map(GroupPlan::until).max().unwrap_or(UnixMillis::new(0)),
        }
    }

    /// The groups that are covered only up to an earlier time.
    pub fn behind(&self) -> impl Iterator<Item = &GroupPlan> {
        let time = self.time();
        self.groups.iter().filter(move |group| group.until() < time)
    }

    /// The highest level that a group can have.
    #[must_use]
    pub fn level(&self) -> Level {
        self.groups.iter().map(|group| group.chain.level()).max().unwrap_or_default()
    }
}

impl Cluster {
    /// Itself, or the fault of its newest chain if none is readable.
    pub(super) fn readable(self) -> Result<Self, BackupError> {
        match self.unreadable.iter().rev().find_map(|chain| chain.error.clone()) {
            Some(error) if self.chains.is_empty() => Err(error),
            _ => Ok(self),
        }
    }

    /// Only the chains with this id, or those of the store with this name.
    ///
    /// # Errors
    /// [`BackupError::Choice`] if there is none; the fault of the newest if none is readable.
    pub fn only(mut self, chain_or_node: &str) -> Result<Self, BackupError> {
        let wanted = chain_or_node.trim().trim_end_matches('/');
        let is_wanted = |name: &crate::format::names::ChainName| {
            let forms = [name.node.clone(), name.id.clone(), format!("{}/{}", name.node, name.id), name.to_string()];
            forms.iter().any(|form| form.eq_ignore_ascii_case(wanted))
        };
        self.chains.retain(|chain| is_wanted(chain.name()));
        self.unreadable.retain(|chain| is_wanted(&chain.name));
        if self.chains.is_empty() && self.unreadable.is_empty() {
            let advice = "`securanet backup list` shows them";
            return Err(BackupError::Choice(format!("the backup has no chain or store {wanted:?}: {advice}")));
        }
        self.readable()
    }

    /// The number of shards; 0 without a readable chain.
    #[must_use]
    pub fn shards(&self) -> u32 {
        self.chains.iter().map(|chain| chain.head.shards).max().unwrap_or_default()
    }

    /// The periods in which a group can be restored, ascending and apart.
    #[must_use]
    pub fn restorable_of(&self, group: GroupId) -> Vec<Times> {
        union(self.periods(group).filter_map(|(_, period)| period.times()).collect())
    }

    /// The periods in which all [expected groups](Self::expected_groups) can be restored or did not exist yet, ascending
    /// and apart.
    #[must_use]
    pub fn restorable(&self) -> Vec<Times> {
        self.restorable_among(&self.expected_groups())
    }

    fn restorable_among(&self, groups: &[GroupId]) -> Vec<Times> {
        let of_group = |&group: &GroupId| {
            let absent = self.absent_until(group).map(|until| (UnixMillis::new(0), until));
            union(self.restorable_of(group).into_iter().chain(absent).collect())
        };
        groups.iter().map(of_group).reduce(|a, b| intersection(&a, &b)).unwrap_or_default()
    }

    fn absent_until(&self, group: GroupId) -> Option<UnixMillis> {
        self.chains.iter().filter_map(|chain| chain.absent_until(group)).max()
    }

    /// Chooses the source of each expected group that existed at that moment.
    ///
    /// # Errors
    /// [`BackupError::Gap`]; [`BackupError::Choice`] if the directory group is missing or chains contradict each other;
    /// the fault of a chain that the restore might need, if it cannot be read.
    pub fn plan(&self, moment: Moment) -> Result<Plan, BackupError> {
        let mut groups = self.expected_groups();
        if let Moment::At(time) = moment {
            groups.retain(|group| self.absent_until(*group).is_none_or(|until| until < time));
        }
        self.plan_of(&groups, moment)
    }

    /// Chooses the source of each of these groups.
    ///
    /// # Errors
    /// Those of [`Self::plan`].
    pub fn plan_of(&self, groups: &[GroupId], moment: Moment) -> Result<Plan, BackupError> {
        let mut plan = Plan { moment, shards: self.shards(), groups: Vec::new(), missing: Vec::new() };
        for &group in groups {
            match self.plan_group(group, moment)? {
                Some(source) => plan.groups.push(source),
                None => plan.missing.push(group),
            }
        }
        match moment {
            Moment::At(_) if plan.missing.is_empty() => Ok(plan),
            Moment::At(time) => Err(self.closed_chain().unwrap_or_else(|| self.gap(groups, time))),
            Moment::Latest => match self.closed_chain() {
                Some(error) => Err(error),
                None if plan.missing.contains(&GroupId::DIRECTORY) => Err(no_snapshot(GroupId::DIRECTORY)),
                None => Ok(plan),
            },
        }
    }

    /// The first snapshot of a group at or after a time, else the newest.
    ///
    /// # Errors
    /// [`BackupError::Choice`] if the group has none; those of [`SnapshotView::open`].
    pub fn snapshot(&self, group: GroupId, time: Option<UnixMillis>) -> Result<SnapshotView, BackupError> {
        let all =
            || self.periods(group).flat_map(|(chain, period)| period.snapshots.iter().map(move |mark| (chain, mark)));
        let after =
            all().filter(|(_, mark)| time.is_some_and(|time| mark.time >= time)).min_by_key(|(_, mark)| mark.time);
        if let (None, Some(error)) = (after, self.closed_chain()) {
            return Err(error);
        }
        let (chain, mark) =
            after.or_else(|| all().max_by_key(|(_, mark)| mark.time)).ok_or_else(|| no_snapshot(group))?;
        SnapshotView::open(chain, group, mark)
    }

    pub(crate) fn periods(&self, group: GroupId) -> impl Iterator<Item = (&Arc<Chain>, &Period)> {
        let all = self.chains.iter().flat_map(|chain| chain.periods().iter().map(move |period| (chain, period)));
        all.filter(move |(_, period)| period.group == group)
    }

    /// The fault of a chain that may have newer data than the readable ones.
    pub(super) fn closed_chain(&self) -> Option<BackupError> {
        let newest = self.chains.last().map(|chain| chain.name().id.as_str());
        self.unreadable.iter().rev().find_map(|chain| match &chain.error {
            Some(error @ BackupError::Newer { .. }) => Some(error.clone()),
            Some(error) if Some(chain.name.id.as_str()) > newest => {
                Some(BackupError::Choice(format!("{error}; to use an older chain, name it with --chain")))
            }
            _ => None,
        })
    }

    pub(super) fn plan_group(&self, group: GroupId, moment: Moment) -> Result<Option<GroupPlan>, BackupError> {
        let candidates = self.periods(group).filter_map(|(chain, period)| {
            let snapshot = match moment {
                Moment::Latest => period.usable().next_back(),
                Moment::At(time) => period.usable().rfind(|mark| mark.from() <= time && time <= period.until),
            };
            Some(GroupPlan { chain: chain.clone(), period: period.clone(), snapshot: *snapshot? })
        });
        let candidates: Vec<GroupPlan> = candidates.collect();
        let best =
            candidates.iter().max_by_key(|plan| ((moment == Moment::Latest).then(|| plan.until()), plan.snapshot.time));
        let Some(best) = best else { return Ok(None) };
        match candidates.iter().find(|other| contradict(&other.period, &best.period)) {
            None => Ok(Some(best.clone())),
            Some(other) => Err(BackupError::Choice(format!(
                "chains {} and {} have different logs of group {group} for the same time: choose one with --chain",
                best.chain.name(),
                other.chain.name()
            ))),
        }
    }

    fn gap(&self, groups: &[GroupId], time: UnixMillis) -> BackupError {
        // The nearest times of the directory group alone may lack a shard.
        let periods = if groups == [GroupId::DIRECTORY] { self.restorable() } else { self.restorable_among(groups) };
        let before = periods.iter().map(|(_, until)| *until).rfind(|until| *until < time);
        let after = periods.iter().map(|(from, _)| *from).find(|from| *from > time);
        BackupError::Gap { time, before, after }
    }
}

fn no_snapshot(group: GroupId) -> BackupError {
    BackupError::Choice(format!("the backup has no complete snapshot of group {group} yet"))
}

/// Whether two periods overlap and cannot be parts of one log, as after a recovery that left a second cluster running.
fn contradict(a: &Period, b: &Period) -> bool {
    let positions = |period: &Period| -> Vec<LogPosition> {
        period.snapshots.iter().map(|mark| mark.position).chain([period.last]).collect()
    };
    let overlap = !intersection(a.times().as_slice(), b.times().as_slice()).is_empty();
    // Within one log, terms never fall.
    let falls = |x: &LogPosition, y: &LogPosition| x.index <= y.index && x.term > y.term;
    let others = positions(b);
    overlap && positions(a).iter().any(|x| others.iter().any(|y| falls(x, y) || falls(y, x)))
}

fn union(mut periods: Vec<Times>) -> Vec<Times> {
    periods.sort_unstable();
    let mut joined: Vec<Times> = Vec::new();
    for (from, until) in periods {
        match joined.last_mut() {
            Some((_, end)) if from <= *end => *end = until.max(*end),
            _ => joined.push((from, until)),
        }
    }
    joined
}

fn intersection(a: &[Times], b: &[Times]) -> Vec<Times> {
    let common = a.iter().flat_map(|x| b.iter().map(|y| (x.0.max(y.0), x.1.min(y.1))));
    common.filter(|(from, until)| from <= until).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(periods: &[(u64, u64)]) -> Vec<Times> {
        periods.iter().map(|(from, until)| (UnixMillis::new(*from), UnixMillis::new(*until))).collect()
    }

    #[test]
    fn periods_are_joined_across_chains_and_cut_across_groups() {
        assert_eq!(union(times(&[(8, 9), (1, 5), (2, 3), (5, 6)])), times(&[(1, 6), (8, 9)]));
        assert_eq!(intersection(&times(&[(1, 6), (8, 9)]), &times(&[(4, 8)])), times(&[(4, 6), (8, 8)]));
    }

    #[test]
    fn logs_contradict_if_a_term_falls_while_both_cover_the_time() {
        let period = |seconds: u64, term, index| {
            let time = UnixMillis::new(seconds * 1000);
            let snapshots = vec![SnapshotMark { time, position: LogPosition { term: 1, index: 1 }, manifest: 0 }];
            let last = LogPosition { term, index };
            Period { group: GroupId::new(1), snapshots, until: time.plus_millis(10_000), last, last_manifest: 1 }
        };
        assert!(!contradict(&period(0, 1, 50), &period(5, 2, 60)));
        assert!(contradict(&period(0, 1, 70), &period(5, 2, 60)));
        assert!(!contradict(&period(0, 1, 70), &period(20, 2, 60)), "the recovered group began later");
    }
}
