//! The links between sites, from the measurements of their stores.

use std::collections::BTreeMap;

use securanet_admin::SiteLink;
use securanet_gateway::model::nodes::Node;

use crate::cluster::inventory::Inventories;

/// One row for each pair of sites, with the worst measurement of any two of their stores in either direction.
pub(super) fn between_sites(nodes: &[Node], reports: &Inventories) -> Vec<SiteLink> {
    let present = nodes.iter().filter(|node| reports.contains_key(node.facts.name.as_str()));
    let sites: BTreeMap<&str, &str> =
        present.map(|node| (node.facts.name.as_str(), node.facts.site.as_str())).collect();
    let mut links: BTreeMap<(&str, &str), SiteLink> = BTreeMap::new();
    for (store, report) in reports {
        for measured in report.iter().flat_map(|report| &report.links) {
            let ends = sites.get(store.as_str()).copied().zip(sites.get(measured.node.as_str()).copied());
            let Some((one, other)) = ends.filter(|(one, other)| one != other) else { continue };
            let (from, to) = (one.min(other), one.max(other));
            let new = || SiteLink { from: from.to_owned(), to: to.to_owned(), ..SiteLink::default() };
            let link = links.entry((from, to)).or_insert_with(new);
            let micros = measured.round_trip.map(|time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
            link.round_trip_micros = link.round_trip_micros.max(micros);
            link.bytes_per_second = link.bytes_per_second.into_iter().chain(measured.bytes_per_second).min();
            link.is_long |= measured.is_long();
            link.is_narrow |= measured.is_narrow();
        }
    }
    links.into_values().collect()
}

pub(super) fn warnings(link: &SiteLink) -> impl Iterator<Item = String> + use<> {
    let sites = format!("sites {} and {}", link.from, link.to);
    let long = link.round_trip_micros.filter(|_| link.is_long).map(|micros| {
        format!("a round trip between {sites} takes {} ms, and 300 ms are supported: leaders may change", micros / 1000)
    });
    let narrow = link
        .bytes_per_second
        .filter(|_| link.is_narrow)
        .map(|rate| format!("the link between {sites} carries {} kbit/s: that is too little for a voter", rate / 125));
    long.into_iter().chain(narrow)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_and_narrow_links_are_warnings() {
        let (from, to) = ("fra".to_owned(), "syd".to_owned());
        let link = SiteLink {
            from,
            to,
            round_trip_micros: Some(400_000),
            bytes_per_second: Some(16_000),
            ..SiteLink::default()
        };
        assert_eq!(warnings(&link).count(), 0);
        let texts: Vec<_> = warnings(&SiteLink { is_long: true, is_narrow: true, ..link }).collect();
        assert!(texts[0].contains("fra and syd takes 400 ms") && texts[1].contains("128 kbit/s"), "{texts:?}");
    }
}
