//! The attributes that are read from a source: the presets of Active Directory and LDAP, and an operator's changes.

use securanet_gateway::{
    model::source::{EntryId, Mapping, SourceKind},
    source::{SourceFault, Step},
};

use crate::grammar::filter::{self, Filter};

/// Users without an address are included, because a user whose mailbox is being moved has none.
const AD_FILTER: &str = "(&(!(objectClass=computer))(|(objectClass=user)(mail=*)(proxyAddresses=*)))";
const LDAP_FILTER: &str =
    "(|(objectClass=inetOrgPerson)(&(|(objectClass=groupOfNames)(objectClass=groupOfUniqueNames))(mail=*)))";

macro_rules! fields {
    ($($field:ident: $name:literal, $ad:literal, $ldap:literal;)*) => {
        /// A value of an entry.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub(crate) enum Field { $($field),* }

        /// For each field: its name for operators, and its attribute in Active Directory and in LDAP, if any.
        const FIELDS: &[(&str, &str, &str)] = &[$(($name, $ad, $ldap)),*];
    };
}

fields! {
    Id: "id", "objectGUID", "entryUUID";
    Name: "name", "displayName", "displayName";
    Mail: "mail", "mail", "mail";
    Addresses: "addresses", "proxyAddresses", "";
    LegacyName: "legacy-name", "legacyExchangeDN", "";
    Login: "login", "sAMAccountName", "uid";
    Principal: "principal", "userPrincipalName", "";
    Target: "target", "targetAddress", "";
    Mailbox: "mailbox", "msExchMailboxGuid", "";
    RecipientType: "recipient-type", "msExchRecipientTypeDetails", "";
    Control: "control", "userAccountControl", "";
    Expires: "expires", "accountExpires", "";
    PasswordSet: "password-set", "pwdLastSet", "pwdChangedTime";
    Quota: "quota", "mDBOverHardQuotaLimit", "";
    QuotaDefaults: "quota-defaults", "mDBUseDefaults", "";
    Forward: "forward", "altRecipient", "";
    KeepCopy: "keep-copy", "deliverAndRedirect", "";
    Delegates: "delegates", "publicDelegates", "";
    Members: "members", "member", "member";
    Owner: "owner", "managedBy", "owner";
    InternalOnly: "internal-only", "msExchRequireAuthToSendTo", "";
    Senders: "senders", "authOrig", "";
    SenderGroups: "sender-groups", "dLMemSubmitPerms", "";
    RefusedSenders: "refused-senders", "unauthOrig", "";
    RefusedGroups: "refused-groups", "dLMemRejectPerms", "";
    Moderated: "moderated", "msExchEnableModeration", "";
    SizeLimit: "size-limit", "delivContLength", "";
    HiddenMembers: "hidden-members", "hideDLMembership", "";
    UniqueMembers: "unique-members", "", "uniqueMember";
    PrimaryGroup: "primary-group", "primaryGroupID", "gidNumber";
    ForwardAddress: "forward-address", "msExchGenericForwardingAddress", "";
    GivenName: "given-name", "givenName", "givenName";
    Surname: "surname", "sn", "sn";
    Phone: "phone", "telephoneNumber", "telephoneNumber";
    Mobile: "mobile", "mobile", "mobile";
    Fax: "fax", "facsimileTelephoneNumber", "facsimileTelephoneNumber";
    Company: "company", "company", "o";
    Department: "department", "department", "ou";
    Title: "title", "title", "title";
    Office: "office", "physicalDeliveryOfficeName", "roomNumber";
    Street: "street", "streetAddress", "street";
    City: "city", "l", "l";
    PostalCode: "postal-code", "postalCode", "postalCode";
    Hidden: "hidden", "msExchHideFromAddressLists", "";
    // Photos multiply the size of a full read, and the memory of each gateway.
    Photo: "photo", "", "";
}

/// The mapping of one source.
#[derive(Clone, Debug)]
pub(crate) struct Schema {
    pub(crate) kind: SourceKind,
    pub(crate) filter: Filter,
    pub(crate) netbios: Option<String>,
    /// By field; empty if the source has no such attribute.
    attributes: Vec<String>,
}

impl Schema {
    pub(crate) fn new(kind: SourceKind, mapping: &Mapping) -> Result<Self, SourceFault> {
        let is_ad = kind == SourceKind::ActiveDirectory;
        let mut attributes: Vec<_> =
            FIELDS.iter().map(|(_, ad, ldap)| (*if is_ad { ad } else { ldap }).to_owned()).collect();
        for (field, name) in &mapping.attributes {
            let known = || format!("use one of {}", FIELDS.iter().map(|field| field.0).collect::<Vec<_>>().join(", "));
            let at = FIELDS.iter().position(|(other, ..)| other.eq_ignore_ascii_case(field));
            let at =
                at.ok_or_else(|| SourceFault::new(Step::Settings, format!("there is no field {field:?}"), known()))?;
            let is_unused = name.is_empty() && at != Field::Id as usize;
            attributes[at] = if is_unused {
                String::new()
            } else {
                filter::attribute(name).map_err(|error| invalid(name, error))?
            };
        }
        let text = mapping.filter.as_deref().unwrap_or(if is_ad { AD_FILTER } else { LDAP_FILTER });
        let filter = Filter::parse(text).map_err(|error| invalid(text, error))?;
        Ok(Self { kind, filter, netbios: mapping.netbios.clone(), attributes })
    }

    /// The attribute of a field; empty if there is none.
    pub(crate) fn of(&self, field: Field) -> &str {
        &self.attributes[field as usize]
    }

    /// All attributes of an entry.
    pub(crate) fn all(&self) -> Vec<&str> {
        let mapped = self.attributes.iter().map(String::as_str).filter(|name| !name.is_empty());
        let locks = crate::access::LOCKS.into_iter().filter(|_| self.kind == SourceKind::Ldap);
        mapped.chain(["objectClass", "cn", crate::entry::MARK_ATTRIBUTE]).chain(locks).collect()
    }

    /// All attributes that a user's entry needs.
    pub(crate) fn of_user(&self) -> Vec<&str> {
        self.all().into_iter().filter(|name| *name != self.of(Field::Members)).collect()
    }

    /// The filter for the entry with this id.
    pub(crate) fn by_id(&self, id: &EntryId) -> Filter {
        Filter::equal(self.of(Field::Id), id.as_bytes())
    }
}

fn invalid(text: &str, error: impl std::fmt::Display) -> SourceFault {
    SourceFault::new(Step::Settings, format!("{text:?} is not valid: {error}"), "write it as for ldapsearch (RFC 4515)")
}
