//! Reads whether users may log in: searches by id, for many users at once.
//!
//! It looks for the users themselves, not for changes, so it needs no permission to see deleted entries. Each user of
//! Active Directory has `userAccountControl`; an entry without it shows that the service account lacks a permission.

use std::collections::HashMap;

use securanet_gateway::{
    clock,
    model::{
        UnixMillis,
        source::{EntryId, SourceKind},
    },
    source::{SourceFault, Step, UserAccess},
};

use crate::{
    connection::{Budget, Connection, LdapError},
    entry, fault,
    grammar::{control::Control, filter::Filter, request::Search, response::RawEntry},
    schema::{Field, Schema},
    servers::{Servers, Slot},
};

/// The attribute that each user of Active Directory has.
pub(crate) const CONTROL: &str = "userAccountControl";
/// The time of a lock by OpenLDAP's password policy.
pub(crate) const LOCKED_SINCE: &str = "pwdAccountLockedTime";
/// The attributes by which an administrator locks a user of OpenLDAP and of 389DS.
pub(crate) const LOCKS: [&str; 2] = [LOCKED_SINCE, "nsAccountLock"];
/// The value of [`LOCKED_SINCE`] for a lock that an administrator has set; a lockout has its real time.
const PERMANENT_LOCK: &str = "000001010000";
/// The end of an account by OpenLDAP's password policy.
const END: &str = "pwdEndTime";
const CREATED: &str = "whenCreated";
/// `userAccountControl`: the account is disabled.
const ACCOUNT_DISABLED: i64 = 0x2;
/// Users in one search; with its referrals it fits into [`Budget::SMALL`].
const USERS_PER_SEARCH: usize = 150;
/// A user of this age has reached all controllers: sites replicate every three hours by default.
const REPLICATED_AFTER_MILLIS: u64 = 24 * 3_600_000;

/// Whether an administrator has locked a user of an LDAP server.
pub(crate) fn is_locked(user: &RawEntry) -> bool {
    let [since, flag] = LOCKS;
    user.texts(since).any(|time| time.starts_with(PERMANENT_LOCK))
        || user.texts(flag).any(|value| value.eq_ignore_ascii_case("true"))
}

/// Whether the entry of a user shows that attributes are hidden from the service account.
pub(crate) fn is_unreadable(user: &RawEntry, kind: SourceKind) -> bool {
    kind == SourceKind::ActiveDirectory && user.get::<i64>(CONTROL).is_none()
}

/// The access of a user; the error names an attribute that is hidden or not understood.
fn access<'s>(user: &RawEntry, schema: &'s Schema, now: UnixMillis) -> Result<UserAccess, &'s str> {
    if is_unreadable(user, schema.kind) {
        return Err(CONTROL);
    }
    let mut is_disabled = is_locked(user);
    for name in [CONTROL, schema.of(Field::Control)] {
        for text in user.texts(name) {
            is_disabled |= text.parse::<i64>().map_err(|_| name)? & ACCOUNT_DISABLED != 0;
        }
    }
    for name in [END, schema.of(Field::Expires)] {
        // An end that is not understood must not keep the sessions of a disabled user open.
        is_disabled = is_disabled || entry::expiry(user, name)?.is_some_and(|end| end <= now);
    }
    Ok(if is_disabled { UserAccess::Disabled } else { UserAccess::Granted })
}

/// Up to so many users below a base, with [`CONTROL`]. The connection is of no use for further pages.
pub(crate) async fn some_users(
    connection: &mut Connection,
    schema: &Schema,
    base: &str,
    filter: Filter,
    count: i64,
) -> Result<Vec<RawEntry>, LdapError> {
    let is_ad = schema.kind == SourceKind::ActiveDirectory;
    let classes: &[&str] = if is_ad { &["user"] } else { &["person", "posixAccount"] };
    let class = Filter::Or(classes.iter().map(|class| Filter::equal("objectClass", class)).collect());
    let search = Search::below(base, Filter::And(vec![schema.filter.clone(), class, filter]), &[CONTROL]);
    let paging = Control::Paging { size: count, cookie: Vec::new() };
    Ok(connection.page(&search, &[paging], &mut Budget::SMALL.clone()).await?.0)
}

/// The filter for entries with a mail address.
pub(crate) fn with_address(schema: &Schema) -> Filter {
    let names = [Field::Mail, Field::Addresses].map(|field| schema.of(field));
    Filter::Or(names.into_iter().filter(|name| !name.is_empty()).map(|name| Filter::Present(name.to_owned())).collect())
}

impl Servers {
    /// For each user, what the first server that responds says.
    pub(crate) async fn user_access(&self, ids: &[EntryId]) -> Result<Vec<UserAccess>, SourceFault> {
        let mut all = Vec::with_capacity(ids.len());
        for some in ids.chunks(USERS_PER_SEARCH) {
            // For each search anew, so that logins get their turn in between.
            let _request = self.requests.acquire().await;
            let users = self.users(some).await?;
            let now = clock::now();
            for id in some {
                let state = users.get(id).map(|user| (user, access(user, &self.schema, now)));
                let fault = match state {
                    Some((user, Err(attribute))) => Some(fault::unreadable_at(&self.source, &user.dn, attribute)),
                    Some((_, Ok(_))) | None => None,
                };
                self.note_unreadable(CONTROL, id, fault);
                all.push(state.map_or(UserAccess::Missing, |(_, state)| state.unwrap_or(UserAccess::Unreadable)));
            }
        }
        if let Some(first) = ids.first() {
            let is_hidden = all.iter().all(|access| *access == UserAccess::Missing) && !self.shows_users().await?;
            self.note_unreadable("objectClass", first, is_hidden.then(|| fault::no_users(&self.source)));
            if is_hidden {
                all.fill(UserAccess::Unreadable);
            }
        }
        Ok(all)
    }

    /// The entries of those users that exist.
    async fn users(&self, ids: &[EntryId]) -> Result<HashMap<EntryId, RawEntry>, SourceFault> {
        let (asked, mut users) = self.users_at_first(ids).await?;
        // A new user may not have reached this server. One that it has shown before was deleted.
        let mut unseen: Vec<_> = {
            let mut shown = asked.shown.lock();
            let is_new = |(_, user): &(&EntryId, &RawEntry)| is_new(user);
            shown.extend(users.iter().filter(is_new).map(|(id, _)| id.clone()));
            ids.iter().filter(|id| !users.contains_key(id) && !shown.contains(id)).cloned().collect()
        };
        let pdc = self.pdc_by_dns.lock().clone();
        for slot in self.slots.iter().chain(pdc.as_deref()) {
            if !unseen.is_empty()
                && !std::ptr::eq(slot, asked)
                && let Ok(found) = self.users_at(slot, &unseen).await
            {
                users.extend(found.into_iter().filter(|(_, user)| is_new(user)));
                unseen.retain(|id| !users.contains_key(id));
            }
        }
        Ok(users)
    }

    async fn users_at_first(&self, ids: &[EntryId]) -> Result<(&Slot, HashMap<EntryId, RawEntry>), SourceFault> {
        for slot in &self.slots {
            if let Ok(users) = self.users_at(slot, ids).await {
                return Ok((slot, users));
            }
        }
        Err(self.no_server())
    }

    async fn users_at(&self, slot: &Slot, ids: &[EntryId]) -> Result<HashMap<EntryId, RawEntry>, SourceFault> {
        let mapped = [Field::Id, Field::Control, Field::Expires].map(|field| self.schema.of(field));
        let fixed: &[&str] = match self.source.kind {
            SourceKind::ActiveDirectory => &[CONTROL, CREATED],
            SourceKind::Ldap => &[LOCKS[0], LOCKS[1], END],
        };
        let mut attributes: Vec<_> = mapped.iter().chain(fixed).copied().filter(|name| !name.is_empty()).collect();
        attributes.sort_unstable();
        attributes.dedup();
        let filter = Filter::Or(ids.iter().map(|id| self.schema.by_id(id)).collect());
        let (found, _) = self.search_at(slot, &Search::below(&self.source.mapping.base, filter, &attributes)).await?;
        // Without its id a user would count as deleted.
        let with_id = |user: RawEntry| match entry::id(&user, &self.schema) {
            Some(id) => Ok((id, user)),
            None => Err(fault::unreadable_at(&self.source, &user.dn, self.schema.of(Field::Id))),
        };
        found.into_iter().map(with_id).collect()
    }

    /// Whether the service account sees any user with an address. If not, it has lost a permission.
    async fn shows_users(&self) -> Result<bool, SourceFault> {
        let mut reader = self.open().await?;
        let base = &self.source.mapping.base;
        let users = some_users(&mut reader.connection, &self.schema, base, with_address(&self.schema), 1).await;
        Ok(!users.map_err(|error| self.fault(&reader.server, Step::Search, &error))?.is_empty())
    }
}

/// Whether a user of Active Directory may be unknown to other controllers.
fn is_new(user: &RawEntry) -> bool {
    user.texts(CREATED).find_map(entry::time).is_some_and(|at| clock::now().millis_since(at) < REPLICATED_AFTER_MILLIS)
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::source::Mapping;

    use super::*;
    use crate::entry::tests::raw;

    #[test]
    fn state_of_a_user_is_read_or_reported() {
        use {SourceKind::*, UserAccess::*};
        for (kind, lines, expected) in [
            (ActiveDirectory, "userAccountControl: 512", Ok(Granted)),
            (ActiveDirectory, "userAccountControl: 514", Ok(Disabled)),
            (ActiveDirectory, "userAccountControl: 528|lockoutTime: 116444736000000000", Ok(Granted)),
            (ActiveDirectory, "userAccountControl: 512|accountExpires: 0", Ok(Granted)),
            (ActiveDirectory, "userAccountControl: 512|accountExpires: 9223372036854775807", Ok(Granted)),
            (ActiveDirectory, "userAccountControl: 512|accountExpires: 116444736020000000", Ok(Granted)),
            (ActiveDirectory, "userAccountControl: 512|accountExpires: 116444736010000000", Ok(Disabled)),
            (ActiveDirectory, "userAccountControl: 512|accountExpires: soon", Err("accountExpires")),
            (ActiveDirectory, "userAccountControl: 514|accountExpires: soon", Ok(Disabled)),
            (ActiveDirectory, "userAccountControl: 512|accountExpires: 1", Ok(Disabled)),
            (ActiveDirectory, "userAccountControl: on", Err(CONTROL)),
            (ActiveDirectory, "mail: ann@corp.example", Err(CONTROL)),
            (Ldap, "mail: ann@lib.example", Ok(Granted)),
            (Ldap, "pwdAccountLockedTime: 19700101000000Z", Ok(Granted)),
            (Ldap, "pwdAccountLockedTime: 000001010000Z", Ok(Disabled)),
            (Ldap, "pwdAccountLockedTime: 00000101000000Z", Ok(Disabled)),
            (Ldap, "nsAccountLock: True", Ok(Disabled)),
            (Ldap, "pwdEndTime: 19700101000001Z", Ok(Disabled)),
            (Ldap, "pwdEndTime: 197001010000Z", Ok(Disabled)),
        ] {
            let schema = Schema::new(kind, &Mapping::default()).unwrap();
            assert_eq!(access(&raw("", lines), &schema, UnixMillis::new(1000)), expected, "{lines}");
        }
    }
}
