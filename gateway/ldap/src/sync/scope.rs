//! The members of the group whose users get accounts (`--member-of`). Pure.
//!
//! A group has more members than it lists: those of the groups in it, the users whose primary group it is, and all users
//! if it contains *Authenticated Users* or *Everyone*.

use std::collections::{HashMap, HashSet};

use securanet_gateway::model::source::EntryId;

use crate::{
    entry::{self, Dn, Entry},
    grammar::response::RawEntry,
    recipient,
    schema::{Field, Schema},
};

pub(super) const GROUP_CLASSES: [&str; 4] = ["group", "groupOfNames", "groupOfUniqueNames", "posixGroup"];
/// The beginnings of the DNs of *Authenticated Users* and *Everyone*.
const ALL_USERS: [&str; 2] = ["cn=s-1-5-11,", "cn=s-1-1-0,"];
/// Size of the SID of a domain's group; the last four bytes are its number.
const DOMAIN_SID_BYTES: usize = 28;

/// The direct members of any group.
pub(super) struct Group {
    dn: Dn,
    id: Option<EntryId>,
    /// The value by which users name it as their primary group.
    number: Option<u32>,
    members: Vec<Dn>,
    /// `memberUid`, in lower case.
    login_names: Vec<String>,
}

impl Group {
    pub(super) fn attributes(schema: &Schema) -> Vec<&str> {
        let mapped = [Field::Id, Field::Members, Field::UniqueMembers].map(|field| schema.of(field));
        mapped.into_iter().filter(|name| !name.is_empty()).chain(["objectSid", "gidNumber", "memberUid"]).collect()
    }

    pub(super) fn read(raw: &RawEntry, schema: &Schema) -> Self {
        let number = match raw.values("objectSid").next() {
            Some(sid) => sid.last_chunk().filter(|_| sid.len() == DOMAIN_SID_BYTES).copied().map(u32::from_le_bytes),
            None => raw.get("gidNumber"),
        };
        // Windows ignores `memberUid`, which only Unix clients of a domain use.
        let is_posix = raw.values("objectSid").next().is_none();
        Self {
            dn: Dn::new(&raw.dn),
            id: entry::id(raw, schema),
            number,
            members: recipient::members(raw, schema).map(Dn::new).collect(),
            login_names: raw.texts("memberUid").filter(|_| is_posix).map(str::to_lowercase).collect(),
        }
    }
}

/// The direct and indirect members of a group.
#[derive(Debug, Default)]
pub(super) struct Scope {
    /// The group and the groups in it.
    pub(super) groups: HashSet<EntryId>,
    members: HashSet<Dn>,
    numbers: HashSet<u32>,
    login_names: HashSet<String>,
    has_all_users: bool,
}

impl Scope {
    pub(super) fn of(root: Dn, groups: Vec<Group>) -> Self {
        let mut groups: HashMap<_, _> = groups.into_iter().map(|group| (group.dn.clone(), group)).collect();
        let mut scope = Self::default();
        let mut open = vec![root];
        while let Some(dn) = open.pop() {
            scope.has_all_users |= ALL_USERS.iter().any(|start| dn.as_str().starts_with(start));
            let Some(group) = groups.remove(&dn) else { continue };
            scope.groups.extend(group.id);
            scope.numbers.extend(group.number);
            scope.login_names.extend(group.login_names);
            scope.members.extend(group.members.iter().cloned());
            open.extend(group.members);
        }
        scope
    }

    pub(super) fn contains(&self, user: &Entry) -> bool {
        self.has_all_users
            || self.members.contains(&user.dn)
            || user.recipient.primary_group.is_some_and(|number| self.numbers.contains(&number))
            || user.login_names.iter().any(|name| self.login_names.contains(name))
    }
}
