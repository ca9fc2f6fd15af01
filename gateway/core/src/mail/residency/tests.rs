//! The decisions about residency as tables.

use super::*;

/// Shards 1 and 2 are of `default`, 3 and 5 of `europe`, 4 of `asia`, 6 of the unrestricted `fast`, and 9 of `wide`,
/// which has the sites of `europe` and one more. Shard 7 of `new` and shard 8 of `europe` are being created.
fn layout() -> Layout {
    let mut layout = Layout::initial(9);
    for (name, sites, shards) in [
        ("europe", "fra ams par", &[3_usize, 5, 8][..]),
        ("asia", "sin hkg nrt", &[4]),
        ("fast", "fra ams par", &[6]),
        ("new", "syd mel per", &[7]),
        ("wide", "fra ams par lis", &[9]),
    ] {
        let sites: Vec<_> = sites.split(' ').map(|site| site.parse().unwrap()).collect();
        let is_restricted = name != "fast";
        let own = Placement { name: name.parse().unwrap(), sites, voters: 3, copies: Vec::new(), is_restricted };
        for number in shards {
            let shard = &mut layout.shards[number - 1];
            shard.placement = own.name.clone();
            shard.home = own.sites.first().cloned();
            shard.state = if matches!(number, 7 | 8) { ShardState::Creating } else { ShardState::Open };
        }
        layout.placements.insert(own.name.clone(), own);
    }
    layout.shards[2].state = ShardState::Full;
    layout
}

fn groups(numbers: &[u32]) -> Vec<GroupId> {
    numbers.iter().copied().map(GroupId::new).collect()
}

#[test]
fn quarantine_is_restricted_if_all_parties_are() {
    let cases: [(&[u32], _); 9] = [
        (&[], Ok(1)),
        (&[2], Ok(1)),
        (&[6], Ok(1)),
        (&[5], Ok(3)),
        (&[5, 4], Ok(3)),
        (&[4, 5], Ok(4)),
        (&[5, 2], Ok(1)),
        (&[7], Err(Unplaced::NoShard("new".to_owned()))),
        (&[5, 10], Err(Unplaced::UnknownShard(GroupId::new(10)))),
    ];
    for (parties, expected) in cases {
        assert_eq!(quarantine(&layout(), &groups(parties)), expected.map(GroupId::new), "{parties:?}");
    }
    assert_eq!(quarantines(&layout()), groups(&[1, 3, 4, 6, 9]));
    assert_eq!(quarantines(&Layout::initial(8)), [GROUP]);
}

#[test]
fn queue_of_a_restricted_placement_is_one_of_its_shards_in_use() {
    let layout = layout();
    let mut chosen: Vec<_> = (0..100).map(|key| queue(&layout, "europe", key).unwrap().unwrap()).collect();
    chosen.sort_unstable();
    chosen.dedup();
    assert_eq!(chosen, groups(&[3, 5]));
    assert_eq!(queue(&layout, "default", 1), Ok(None));
    assert_eq!(queue(&layout, "fast", 1), Ok(None));
    assert_eq!(queue(&layout, "new", 1), Err(Unplaced::NoShard("new".to_owned())));
    assert_eq!(queue(&layout, "other", 1), Err(Unplaced::UnknownPlacement("other".to_owned())));
}

#[test]
fn fallbacks_are_of_the_same_placement() {
    for (lost, expected) in [(1, &[2_u32][..]), (5, &[3]), (4, &[])] {
        assert_eq!(fallbacks(&layout(), GroupId::new(lost)), Ok(groups(expected)), "{lost}");
    }
}

#[test]
fn restricted_mail_is_copied_only_within_its_sites() {
    let cases = [(1, 4, true), (6, 1, true), (3, 5, true), (9, 3, true)].into_iter();
    for (from, to, expected) in cases.chain([1, 4, 6, 9].map(|to| (3, to, false))) {
        assert_eq!(may_copy(&layout(), GroupId::new(from), GroupId::new(to)), Ok(expected), "{from} to {to}");
    }
}
