//! Shards of restricted placements, and the groups to which content and commands went.

use std::collections::BTreeSet;

use securanet_model::{
    Answer, Command, GroupId, Query,
    directory::{DirectoryAnswer, DirectoryQuery},
    placement::{Layout, Placement, PlacementAnswer, PlacementQuery},
    request::Topic,
};

use super::TestStore;

impl TestStore {
    /// Adds one open shard for each name after the first shards, in a restricted placement of that name. Only the layout
    /// that gateways read has them: the directory group has no nodes, and creates no accounts there. Call it once.
    pub fn add_restricted_shards(&self, placements: &[&str]) {
        let first = self.setup.shards;
        let mut layout = Layout::initial(first + u32::try_from(placements.len()).unwrap());
        layout.version = 1;
        for (shard, name) in layout.shards[first as usize..].iter_mut().zip(placements) {
            shard.placement = name.parse().unwrap();
            let sites = (1..=3).map(|number| format!("{name}-{number}").parse().unwrap()).collect();
            let name = shard.placement.clone();
            let placement = Placement { name: name.clone(), sites, voters: 3, copies: Vec::new(), is_restricted: true };
            layout.placements.insert(name, placement);
            self.apply(shard.group, vec![Command::RaiseLevel(self.setup.level)]);
        }
        self.script_answers(move |queried| {
            matches!(queried.query, Query::Directory(DirectoryQuery::Placement(PlacementQuery::Layout(_))))
                .then(|| Answer::Directory(DirectoryAnswer::Placement(PlacementAnswer::Layout(Some(layout.clone())))))
        });
        self.notify(Topic::Directory);
    }

    /// The numbers of the shards for which content was written or to which requests were sent, ascending.
    #[must_use]
    pub fn written_shards(&self) -> Vec<u32> {
        let records = self.records();
        let groups = records.requests.iter().map(|request| request.group).chain(records.put_groups.iter().copied());
        let numbers: BTreeSet<_> =
            groups.filter(|group| *group != GroupId::DIRECTORY).map(|group| group.get()).collect();
        numbers.into_iter().collect()
    }
}
