//! Which shards a machine restores.

use anyhow::{Context, ensure};
use clap::Args;
use securanet_gateway::model::{
    GroupId, SiteName,
    placement::{Layout, PlacementName, Shard, ShardState},
};

/// The shards for this machine.
#[derive(Debug, Default, Args)]
pub(super) struct Choice {
    /// Only these shards, such as 3,4,9-12.
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = parse_range)]
    shards: Vec<(u32, u32)>,
    /// Only the shards of this placement; can be repeated.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = parse_placement)]
    placement: Vec<PlacementName>,
}

fn parse_range(text: &str) -> Result<(u32, u32), &'static str> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = first.trim().parse::<u32>().ok().zip(last.trim().parse::<u32>().ok());
    range.filter(|(first, last)| (1..=*last).contains(first)).ok_or("give numbers of shards, such as 3,4,9-12")
}

fn parse_placement(text: &str) -> Result<PlacementName, String> {
    text.trim().to_lowercase().parse::<PlacementName>().map_err(|error| error.to_string())
}

impl Choice {
    pub(super) fn is_all(&self) -> bool {
        self.shards.is_empty() && self.placement.is_empty()
    }

    /// Whether the shard was named by its number.
    pub(super) fn names(&self, group: GroupId) -> bool {
        self.shards.iter().any(|(first, last)| (*first..=*last).contains(&group.get()))
    }

    pub(super) fn includes(&self, shard: &Shard) -> bool {
        self.is_all() || self.names(shard.group) || self.placement.contains(&shard.placement)
    }

    /// Refuses shards and placements that the layout lacks.
    pub(super) fn check(&self, layout: &Layout) -> anyhow::Result<()> {
        for name in &self.placement {
            let known: Vec<&str> = layout.placements.keys().map(PlacementName::as_str).collect();
            ensure!(layout.placements.contains_key(name), "there is no placement {name}, only {}", known.join(", "));
        }
        for number in self.shards.iter().flat_map(|(first, last)| [*first, *last]) {
            let shard = layout.shard(GroupId::new(number));
            let shard =
                shard.with_context(|| format!("there is no shard {number}, only 1 to {}", layout.shards.len()))?;
            ensure!(shard.state != ShardState::Creating, "shard {number} was being created, and has no mail");
        }
        Ok(())
    }
}

/// Refuses restricted shards on a machine at another site.
pub(super) fn check_site(layout: &Layout, shards: &[GroupId], site: &SiteName) -> anyhow::Result<()> {
    for (group, placement) in shards.iter().filter_map(|group| Some((group, layout.placement_of(*group)?))) {
        let sites: Vec<&str> = placement.all_sites().map(SiteName::as_str).collect();
        ensure!(
            placement.allows(site),
            "shard {group} of placement {} is restricted to {}, and this machine is at {site}; nothing was changed. \
             Choose other shards with --placement or --shards, and restore this one on a store at one of its sites",
            placement.name,
            sites.join(", ")
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_choose_shards_that_exist() {
        let layout = Layout::initial(4);
        let choice = |text: &str| Choice { shards: vec![parse_range(text).unwrap()], ..Choice::default() };
        let chosen: Vec<bool> = layout.shards.iter().map(|shard| choice(" 2 - 3").includes(shard)).collect();
        assert_eq!(chosen, [false, true, true, false]);
        assert!(choice("4").check(&layout).is_ok() && choice("4-5").check(&layout).is_err());
        assert!(["0", "3-2", "x", ""].iter().all(|text| parse_range(text).is_err()));
    }
}
