//! Compares the contacts that an OU must have with its entries. Pure.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use securanet_gateway::{
    contacts::{Contact, Field, files::ldif::escape_in_dn, fold, local::contact_of},
    model::{Address, contacts::LocalEntry, source::Exchange},
};

use crate::{
    entry::MARK_ATTRIBUTE,
    grammar::{
        response::RawEntry,
        update::{Attributes, Update},
    },
    sync::removals::is_too_many,
};

/// The attributes that are written.
pub(super) const ATTRIBUTES: [&str; 13] = [
    "displayName",
    "givenName",
    "sn",
    "telephoneNumber",
    "mobile",
    "company",
    "department",
    "title",
    "physicalDeliveryOfficeName",
    "mail",
    "mailNickname",
    "targetAddress",
    PROXIES,
];
/// The fields of the first of them.
const FIELDS: [Field; 9] = [
    Field::Name,
    Field::GivenName,
    Field::Surname,
    Field::Phone,
    Field::Mobile,
    Field::Company,
    Field::Department,
    Field::Title,
    Field::Office,
];
const PROXIES: &str = "proxyAddresses";
/// Active Directory's limit for most of them.
const CHARACTERS_MAX: usize = 64;

/// The contacts that an OU must have.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Wanted {
    pub(super) unit: String,
    /// The beginning of this cluster's marks.
    mark: String,
    /// By mark.
    contacts: BTreeMap<String, MailContact>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct MailContact {
    name: String,
    /// The main one first.
    addresses: Vec<Address>,
    attributes: Attributes,
}

/// The changes, each with its line in the report.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) updates: Vec<(Update, String)>,
    pub(super) conflicts: Vec<String>,
    /// Why they must not be made without the operator's permission.
    pub(super) refusal: Option<String>,
}

fn shorten(text: &str, characters_max: usize) -> String {
    text.chars().take(characters_max).collect::<String>().trim().to_owned()
}

fn attributes(entry: &LocalEntry, contact: &Contact, exchange: &Exchange) -> Attributes {
    let main = &entry.address;
    let second_name = exchange.second_names.iter().find(|(_, domain)| *domain == main.domain());
    let target =
        second_name.and_then(|(name, _)| Address::new(main.local(), name.clone()).ok()).unwrap_or_else(|| main.clone());
    let others = entry
        .aliases
        .iter()
        .chain(Some(&target).filter(|target| *target != main))
        .map(|address| format!("smtp:{address}"));
    let proxies = [format!("SMTP:{main}")]
        .into_iter()
        .chain(others)
        .chain(contact.all(Field::LegacyName).map(|name| format!("X500:{name}")));
    let nickname =
        shorten(&main.local().replace(|c: char| !c.is_alphanumeric() && !"._-".contains(c), "_"), CHARACTERS_MAX);
    let single = FIELDS.iter().map(|field| shorten(contact.get(*field), CHARACTERS_MAX));
    let single = single.chain([main.to_string(), nickname, format!("SMTP:{target}")]);
    let values = single.map(|value| if value.is_empty() { Vec::new() } else { vec![value] }).chain([proxies.collect()]);
    ATTRIBUTES.into_iter().zip(values).collect()
}

impl Wanted {
    pub(super) fn new(unit: String, mark: String, entries: &[LocalEntry], exchange: &Exchange) -> Self {
        let mut people: Vec<_> =
            entries.iter().filter_map(|entry| Some((entry.account?, entry, contact_of(entry)?))).collect();
        people.sort_unstable_by_key(|(account, ..)| *account);
        let mut contacts = BTreeMap::new();
        let mut names = HashSet::new();
        for (account, entry, contact) in people {
            let mut name = shorten(contact.get(Field::Name), CHARACTERS_MAX);
            // The oldest account keeps a name that several have.
            if !names.insert(fold(&name)) {
                name = format!("{} ({account})", shorten(&name, 40));
            }
            let addresses = [&entry.address].into_iter().chain(&entry.aliases).cloned().collect();
            contacts.insert(
                format!("{mark}{account}"),
                MailContact { name, addresses, attributes: attributes(entry, &contact, exchange) },
            );
        }
        Self { unit, mark, contacts }
    }

    /// `taken`: the canonical addresses of the source's other entries.
    pub(super) fn compare(&self, present: &[RawEntry], taken: &HashSet<String>) -> Plan {
        let mark_of =
            |entry: &RawEntry| entry.get::<String>(MARK_ATTRIBUTE).filter(|mark| mark.starts_with(&self.mark));
        let own: BTreeMap<_, _> = present.iter().filter_map(|entry| Some((mark_of(entry)?, entry))).collect();
        let names: HashSet<_> = present
            .iter()
            .filter(|entry| mark_of(entry).is_none())
            .flat_map(|entry| entry.texts("cn"))
            .map(fold)
            .collect();
        let removed = own.iter().filter(|(mark, _)| !self.contacts.contains_key(*mark));
        let remove = |entry: &RawEntry| (Update::Delete(entry.dn.clone()), format!("remove contact {}", entry.dn));
        let mut plan = Plan { updates: removed.map(|(_, entry)| remove(entry)).collect(), ..Plan::default() };
        plan.refusal = is_too_many(plan.updates.len(), own.len()).then(|| {
            format!(
                "it would remove {} of {} contacts; allow it once with --allow-removals",
                plan.updates.len(),
                own.len()
            )
        });
        for (mark, contact) in &self.contacts {
            let main = &contact.addresses[0];
            if let Some(address) = contact.addresses.iter().find(|address| taken.contains(&address.canonical())) {
                plan.conflicts
                    .push(format!("{main} is not published: another entry of the source has the address {address}"));
            } else if names.contains(&fold(&contact.name)) {
                plan.conflicts.push(format!(
                    "{main} is not published: the OU has an entry {:?} that this server has not made",
                    contact.name
                ));
            } else {
                plan.updates.extend(
                    own.get(mark).map_or_else(|| vec![self.add(mark, contact)], |entry| change(entry, contact)),
                );
            }
        }
        // A name may become free by a removal or a renaming.
        plan.updates.sort_by_key(|(update, _)| matches!(update, Update::Add(..)));
        plan
    }

    fn add(&self, mark: &str, contact: &MailContact) -> (Update, String) {
        let fixed = [("objectClass", vec!["contact".to_owned()]), (MARK_ATTRIBUTE, vec![mark.to_owned()])];
        let attributes =
            fixed.into_iter().chain(contact.attributes.iter().filter(|(_, values)| !values.is_empty()).cloned());
        let dn = format!("CN={},{}", escape_in_dn(&contact.name), self.unit);
        (Update::Add(dn, attributes.collect()), format!("create contact for {}", contact.addresses[0]))
    }
}

fn change(entry: &RawEntry, contact: &MailContact) -> Vec<(Update, String)> {
    let mut replaced = contact.attributes.clone();
    // Exchange adds addresses of other types, such as X500 names that replies to old mail need.
    for (_, values) in replaced.iter_mut().filter(|(name, _)| *name == PROXIES) {
        let is_kept = |old: &&str| {
            !old.to_ascii_lowercase().starts_with("smtp:") && values.iter().all(|new| !new.eq_ignore_ascii_case(old))
        };
        let kept: Vec<_> = entry.texts(PROXIES).filter(is_kept).map(str::to_owned).collect();
        values.extend(kept);
    }
    replaced.retain(|(name, values)| {
        entry.texts(name).collect::<BTreeSet<_>>() != values.iter().map(String::as_str).collect()
    });
    let main = &contact.addresses[0];
    let names = replaced.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
    let replace = (!replaced.is_empty())
        .then(|| (Update::Replace(entry.dn.clone(), replaced), format!("change {names} of contact for {main}")));
    let rename = (entry.texts("cn").next() != Some(&contact.name)).then(|| {
        (
            Update::Rename(entry.dn.clone(), format!("CN={}", escape_in_dn(&contact.name))),
            format!("rename contact for {main}"),
        )
    });
    replace.into_iter().chain(rename).collect()
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::AccountId;

    use super::*;
    use crate::entry::tests::raw;

    fn wanted(names: &[&str]) -> Wanted {
        let entry = |(number, name): (u64, &&str)| LocalEntry {
            address: Address::parse(&format!("u{number}@x.example")).unwrap(),
            account: Some(AccountId::new(number)),
            display_name: (*name).to_owned(),
            aliases: Vec::new(),
            details: None,
        };
        Wanted::new(
            "OU=a".to_owned(),
            "m".to_owned(),
            &(1..).zip(names).map(entry).collect::<Vec<_>>(),
            &Exchange::default(),
        )
    }

    #[test]
    fn names_stay_text_and_are_unique() {
        let plan = wanted(&["Doe, J+\nx", "doe, j+ x"]).compare(&[], &HashSet::new());
        let ldif: String = plan.updates.iter().map(|(update, _)| update.to_ldif()).collect();
        let dns: Vec<_> = ldif.lines().filter(|line| line.starts_with("dn")).collect();
        assert_eq!(dns, [r"dn: CN=Doe\, J\+ x,OU=a", r"dn: CN=doe\, j\+ x (2),OU=a"]);
    }

    #[test]
    fn entries_of_others_stay_and_many_removals_are_refused() {
        let mut present: Vec<_> =
            (5..9).map(|number| raw("own", &format!("cn: {number}|adminDescription: m{number}"))).collect();
        present.push(raw("other", "cn: ann|adminDescription: other cluster"));
        let plan = wanted(&["Ann", "Bob"]).compare(&present, &["u2@x.example".to_owned()].into());
        assert!(plan.updates.iter().all(|(update, _)| *update == Update::Delete("own".to_owned())));
        assert!(plan.conflicts.len() == 2 && plan.refusal.unwrap().contains("remove 4 of 4"));
    }
}
