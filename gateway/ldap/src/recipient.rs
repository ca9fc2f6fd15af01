//! The attributes of an entry that decide how its mail is delivered, beside its addresses and references. Pure.

use securanet_gateway::model::Address;

use crate::{
    entry::{self, Class},
    grammar::response::RawEntry,
    schema::{Field, Schema},
};

/// Classes of LDAP entries that stand for programs and machines, and often fill a group that must have a member.
const SERVICE_CLASSES: [&str; 5] =
    ["simpleSecurityObject", "applicationProcess", "organizationalRole", "account", "device"];

/// How an entry receives mail.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Recipient {
    /// Those of its addresses that only `mail` names.
    pub(crate) mail_only: Vec<Address>,
    /// Whether it has an address in `proxyAddresses`, as each recipient of Exchange does.
    pub(crate) has_proxy_address: bool,
    /// `ForwardingSmtpAddress`; the error is a value that is no address.
    pub(crate) forward_address: Option<Result<Address, String>>,
    /// A restriction that only Exchange can apply, as a clause for reports.
    pub(crate) unsupported: Option<&'static str>,
    /// Whether only privileged accounts may read its members.
    pub(crate) hides_members: bool,
    /// The number of the group that has the user as a member without listing it.
    pub(crate) primary_group: Option<u32>,
    /// Whether it is a user whose state could not be read; its other attributes may then be hidden too.
    pub(crate) is_unreadable: bool,
    /// Whether its class shows that it stands for no other recipients.
    pub(crate) is_service: bool,
}

impl Recipient {
    pub(crate) fn read(raw: &RawEntry, schema: &Schema, addresses: &[Address]) -> Self {
        let texts = |field| raw.texts(schema.of(field));
        let is_set = |field| texts(field).any(|text| !text.eq_ignore_ascii_case("false"));
        let smtp = |text: &str| entry::address(entry::without_prefix(text, "smtp:").unwrap_or(text));
        let proxies: Vec<String> = texts(Field::Addresses).filter_map(smtp).map(|proxy| proxy.canonical()).collect();
        let is_mail_only = |address: &&Address| !proxies.contains(&address.canonical());
        let control = schema.of(Field::Control);
        Self {
            mail_only: addresses.iter().filter(is_mail_only).cloned().collect(),
            has_proxy_address: !proxies.is_empty(),
            forward_address: texts(Field::ForwardAddress)
                .next()
                .map(|text| smtp(text).ok_or_else(|| text.chars().take(100).collect())),
            unsupported: [(Field::Moderated, "it is moderated"), (Field::SizeLimit, "it limits the size of messages")]
                .into_iter()
                .find_map(|(field, clause)| is_set(field).then_some(clause)),
            hides_members: is_set(Field::HiddenMembers),
            primary_group: raw.get(schema.of(Field::PrimaryGroup)),
            is_unreadable: entry::class(raw) == Class::User && !control.is_empty() && raw.get::<i64>(control).is_none(),
            is_service: raw
                .texts("objectClass")
                .any(|class| SERVICE_CLASSES.iter().any(|one| one.eq_ignore_ascii_case(class))),
        }
    }
}

/// The DNs of a group's members. `uniqueMember` may end in an id (RFC 4517 3.3.21), and an empty DN is the usual
/// placeholder in a group that must have a member.
pub(crate) fn members<'e>(raw: &'e RawEntry, schema: &'e Schema) -> impl Iterator<Item = &'e str> {
    let without_id = |text: &'e str| text.rsplit_once("#'").filter(|_| text.ends_with("'B")).map_or(text, |(dn, _)| dn);
    let unique = raw.texts(schema.of(Field::UniqueMembers)).map(without_id);
    raw.texts(schema.of(Field::Members)).chain(unique).filter(|dn| !dn.is_empty())
}
