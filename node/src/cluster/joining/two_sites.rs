//! Warning for the operator who adds a second site: with two sites, the loss of one can stop the cluster.

use std::collections::BTreeSet;

use securanet_gateway::model::SiteName;

/// The warning when a store of site `own` joins stores at these sites; none unless this makes the number of sites two.
pub(super) fn warning(own: &SiteName, others: &[SiteName]) -> Option<String> {
    let sites: BTreeSet<&SiteName> = others.iter().collect();
    let other = *sites.first().filter(|other| sites.len() == 1 && **other != own)?;
    let lost = if others.len() == 1 {
        format!(
            "Warning: the cluster now has two sites, {other} and {own}, with one store each. Both store all acknowledged mail,\n\
             so the loss of one site loses no mail. But sending, receiving and all changes stop until it is back."
        )
    } else {
        format!(
            "Warning: the cluster now has two sites, and {other} has the majority of votes. If {own} fails, {other} continues.\n\
             If {other} fails, sending, receiving and all changes stop until it is back. If it is lost for good, mail that it\n\
             acknowledged shortly before may be missing at {own}."
        )
    };
    Some(format!(
        "{lost}\nWith a store at a third site, the cluster survives the loss of any site without interruption or loss of mail.\n\
         That store needs disk space for all mail, but little memory and CPU."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warn(own: &str, others: &[&str]) -> Option<String> {
        let site = |name: &str| name.parse::<SiteName>().expect("a name");
        warning(&site(own), &others.iter().map(|name| site(name)).collect::<Vec<_>>())
    }

    #[test]
    fn second_site_causes_a_warning() {
        let even = warn("south", &["north"]).expect("two sites");
        assert!(even.contains("the loss of one site loses no mail") && even.contains("third site"), "{even}");
        let uneven = warn("south", &["north", "north"]).expect("two sites");
        assert!(uneven.contains("If south fails, north continues") && uneven.contains("may be missing"), "{uneven}");
        for others in [&[][..], &["south"], &["north", "south"], &["north", "west"]] {
            assert_eq!(warn("south", others), None, "{others:?}");
        }
    }
}
