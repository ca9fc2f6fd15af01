//! Interprets the attributes of an entry. Each value is validated; runs report the invalid ones that matter. Pure.

use std::{
    cmp::Ordering,
    hash::{Hash, Hasher},
};

use securanet_gateway::{
    contacts::{self, Contact, Kind},
    mail::name,
    model::{
        Address, UnixMillis,
        source::{ENTRY_NAME_BYTES_MAX, EntryId},
    },
};

use crate::{
    grammar::response::RawEntry,
    recipient::{self, Recipient},
    schema::{Field, Schema},
};

/// `userAccountControl`: the account is disabled.
const ACCOUNT_DISABLED: i64 = 0x2;
/// `msExchRecipientTypeDetails`: shared, room and equipment mailboxes, local and remote.
const SHARED_MAILBOX: i64 = 0x4 | 0x10 | 0x20 | 0x2_0000_0000 | 0x4_0000_0000 | 0x8_0000_0000;
/// Milliseconds from 1601, where Windows counts from, to 1970.
const WINDOWS_EPOCH_MILLIS: u64 = 11_644_473_600_000;
const DAY_MILLIS: u64 = 24 * 3_600_000;
/// As in the directory.
const DISPLAY_NAME_BYTES_MAX: usize = 256;
/// `msExchRecipientTypeDetails`: room and equipment mailboxes, local and remote.
const ROOM: i64 = 0x10 | 0x20 | 0x2_0000_0000 | 0x4_0000_0000;
/// A larger photo is left out, so that the card fits into the company address list.
const PHOTO_BYTES_MAX: usize = 16 * 1024;
/// The attribute and the beginning of the mark of a contact that this server has published.
pub(crate) const MARK_ATTRIBUTE: &str = "adminDescription";
pub(crate) const MARK: &str = "Written by SecuraNET Mail, cluster";

/// A DN in a form in which equal ones compare equal: lower case, without spaces after commas.
#[derive(Clone, Debug)]
pub(crate) struct Dn {
    folded: String,
    /// As the source wrote it, unless it is ASCII.
    original: Option<Box<str>>,
}

impl Dn {
    pub(crate) fn new(text: &str) -> Self {
        let mut dn = String::new();
        for part in text.split_inclusive(',') {
            // The space after an escaped comma belongs to the name.
            dn.push_str(if dn.ends_with("\\,") { part } else { part.trim_start() });
        }
        Self { folded: dn.to_lowercase(), original: (!text.is_ascii()).then(|| Box::from(text)) }
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.folded
    }

    /// The form for requests. Servers have older case tables than ours, and do not find `İ` or `ẞ` in lower case.
    pub(crate) fn for_server(&self) -> &str {
        self.original.as_deref().unwrap_or(self.folded.as_str())
    }
}

impl PartialEq for Dn {
    fn eq(&self, other: &Self) -> bool {
        self.folded == other.folded
    }
}

impl Eq for Dn {}

impl PartialOrd for Dn {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Dn {
    fn cmp(&self, other: &Self) -> Ordering {
        self.folded.cmp(&other.folded)
    }
}

impl Hash for Dn {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.folded.hash(state);
    }
}

/// The kind of entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Class {
    User,
    Group,
    Contact,
    /// Dynamic groups, public folders and the like: only Exchange can deliver to them.
    Other,
}

/// The values of an entry that matter here.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) id: EntryId,
    pub(crate) dn: Dn,
    pub(crate) class: Class,
    pub(crate) display_name: String,
    /// In any domain, the main one first.
    pub(crate) addresses: Vec<Address>,
    pub(crate) invalid_addresses: Vec<String>,
    pub(crate) legacy_names: Vec<String>,
    pub(crate) login_names: Vec<String>,
    pub(crate) target: Option<Address>,
    pub(crate) has_exchange_mailbox: bool,
    pub(crate) is_disabled: bool,
    pub(crate) is_shared: bool,
    pub(crate) expires: Option<UnixMillis>,
    pub(crate) has_invalid_expiry: bool,
    pub(crate) password_set: UnixMillis,
    pub(crate) quota_bytes: Option<u64>,
    pub(crate) has_invalid_quota: bool,
    pub(crate) keeps_copy: bool,
    pub(crate) is_internal_only: bool,
    pub(crate) references: References,
    pub(crate) recipient: Recipient,
    /// Its card.
    pub(crate) contact: Contact,
    /// Whether it is hidden from Exchange's address lists.
    pub(crate) is_hidden: bool,
    /// Whether a cluster of this product has published it.
    pub(crate) has_mark: bool,
}

/// The other entries that an entry names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct References {
    pub(crate) forward: Vec<Dn>,
    pub(crate) delegates: Vec<Dn>,
    pub(crate) members: Vec<Dn>,
    pub(crate) owner: Vec<Dn>,
    pub(crate) senders: Vec<Dn>,
    pub(crate) refused: Vec<Dn>,
}

impl References {
    pub(crate) fn all(&self) -> impl Iterator<Item = &Dn> {
        [&self.forward, &self.delegates, &self.members, &self.owner, &self.senders, &self.refused].into_iter().flatten()
    }

    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = &mut Dn> {
        [
            &mut self.forward,
            &mut self.delegates,
            &mut self.members,
            &mut self.owner,
            &mut self.senders,
            &mut self.refused,
        ]
        .into_iter()
        .flatten()
    }
}

impl Entry {
    /// `None` if it has no valid id.
    pub(crate) fn read(raw: &RawEntry, schema: &Schema) -> Option<Self> {
        let texts = |field| raw.texts(schema.of(field));
        let number = |field| raw.get::<i64>(schema.of(field)).unwrap_or(0);
        let is_true = |field| texts(field).any(|text| text.eq_ignore_ascii_case("true"));
        let dns = |field| texts(field).map(Dn::new).collect::<Vec<_>>();
        let (addresses, invalid_addresses) = addresses(raw, schema);
        let legacy_names = texts(Field::Addresses).filter_map(|text| without_prefix(text, "x500:"));
        let quota_bytes = raw.get::<u64>(schema.of(Field::Quota)).map(|kib| kib.saturating_mul(1024));
        let has_quota = raw.values(schema.of(Field::Quota)).next().is_some() && !is_true(Field::QuotaDefaults);
        let expires = expiry(raw, schema.of(Field::Expires));
        let display_name = display_name(texts(Field::Name).chain(raw.texts("cn")).next().unwrap_or_default());
        Some(Self {
            id: id(raw, schema)?,
            dn: Dn::new(&raw.dn),
            class: class(raw),
            contact: contact(raw, schema, &display_name, &addresses),
            recipient: Recipient::read(raw, schema, &addresses),
            is_hidden: is_true(Field::Hidden),
            has_mark: raw.texts(MARK_ATTRIBUTE).any(|mark| mark.starts_with(MARK)),
            display_name,
            addresses,
            invalid_addresses,
            legacy_names: names(legacy_names.chain(texts(Field::LegacyName)).map(str::to_owned)),
            login_names: login_names(raw, schema),
            target: texts(Field::Target).find_map(|text| address(without_prefix(text, "smtp:").unwrap_or(text))),
            has_exchange_mailbox: raw.values(schema.of(Field::Mailbox)).any(|guid| guid.iter().any(|byte| *byte != 0)),
            is_disabled: number(Field::Control) & ACCOUNT_DISABLED != 0 || crate::access::is_locked(raw),
            is_shared: number(Field::RecipientType) & SHARED_MAILBOX != 0,
            expires: expires.unwrap_or_default(),
            has_invalid_expiry: expires.is_err(),
            password_set: password_set(raw, schema),
            quota_bytes: quota_bytes.filter(|_| has_quota),
            has_invalid_quota: has_quota && quota_bytes.is_none(),
            keeps_copy: is_true(Field::KeepCopy),
            is_internal_only: is_true(Field::InternalOnly),
            references: References {
                forward: dns(Field::Forward),
                delegates: dns(Field::Delegates),
                members: recipient::members(raw, schema).map(Dn::new).collect(),
                owner: dns(Field::Owner),
                senders: [dns(Field::Senders), dns(Field::SenderGroups)].concat(),
                refused: [dns(Field::RefusedSenders), dns(Field::RefusedGroups)].concat(),
            },
        })
    }
}

fn contact(raw: &RawEntry, schema: &Schema, name: &str, addresses: &[Address]) -> Contact {
    use contacts::Field as Of;
    let mut contact = Contact::default();
    contact.add(Of::Name, name);
    // Aliases would appear as further people when a name is completed.
    contact.add(Of::Email, &addresses.first().map(Address::to_string).unwrap_or_default());
    for (of, field) in [
        (Of::GivenName, Field::GivenName),
        (Of::Surname, Field::Surname),
        (Of::Phone, Field::Phone),
        (Of::Mobile, Field::Mobile),
        (Of::Fax, Field::Fax),
        (Of::Company, Field::Company),
        (Of::Department, Field::Department),
        (Of::Title, Field::Title),
        (Of::Office, Field::Office),
        (Of::Street, Field::Street),
        (Of::City, Field::City),
        (Of::PostalCode, Field::PostalCode),
    ] {
        contact.add(of, raw.texts(schema.of(field)).next().unwrap_or_default());
    }
    contact.photo = raw.values(schema.of(Field::Photo)).find(|photo| photo.len() <= PHOTO_BYTES_MAX).map(Vec::from);
    contact.kind = match class(raw) {
        Class::Group => Kind::Group,
        _ if raw.get::<i64>(schema.of(Field::RecipientType)).is_some_and(|kind| kind & ROOM != 0) => Kind::Room,
        _ => Kind::Person,
    };
    contact.named()
}

pub(crate) fn id(raw: &RawEntry, schema: &Schema) -> Option<EntryId> {
    EntryId::new(raw.values(schema.of(Field::Id)).next()?)
}

/// When the password was set; 0 if the source does not say.
pub(crate) fn password_set(raw: &RawEntry, schema: &Schema) -> UnixMillis {
    raw.texts(schema.of(Field::PasswordSet)).find_map(time).unwrap_or_default()
}

pub(crate) fn class(raw: &RawEntry) -> Class {
    let is = |classes: &[&str]| {
        raw.texts("objectClass").any(|class| classes.iter().any(|one| one.eq_ignore_ascii_case(class)))
    };
    match () {
        // In Active Directory a contact is a person too.
        () if is(&["contact"]) => Class::Contact,
        () if is(&["user", "person", "inetOrgPerson", "posixAccount"]) => Class::User,
        () if is(&["group", "groupOfNames", "groupOfUniqueNames"]) => Class::Group,
        () => Class::Other,
    }
}

/// The valid addresses, the main one first, and the invalid ones. `mail` counts if there is no `SMTP:` address.
fn addresses(raw: &RawEntry, schema: &Schema) -> (Vec<Address>, Vec<String>) {
    let proxies = || raw.texts(schema.of(Field::Addresses));
    let mut texts: Vec<&str> = proxies().filter_map(|text| text.strip_prefix("SMTP:")).collect();
    if texts.is_empty() {
        texts.extend(raw.texts(schema.of(Field::Mail)));
    }
    // Another attribute than proxyAddresses may have addresses without a type.
    texts.extend(proxies().filter_map(|text| without_prefix(text, "smtp:").or((!text.contains(':')).then_some(text))));
    let mut valid = Vec::new();
    let mut invalid = Vec::new();
    let mut seen = std::collections::HashSet::new();
    for text in texts {
        match address(text) {
            Some(address) => valid.extend(seen.insert(address.canonical()).then_some(address)),
            None => invalid.push(text.chars().take(100).collect()),
        }
    }
    invalid.dedup();
    (valid, invalid)
}

pub(crate) fn address(text: &str) -> Option<Address> {
    name::new_address(text.trim()).ok()
}

pub(crate) fn without_prefix<'t>(text: &'t str, prefix: &str) -> Option<&'t str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

fn login_names(raw: &RawEntry, schema: &Schema) -> Vec<String> {
    let short = || raw.texts(schema.of(Field::Login));
    let qualified = schema.netbios.iter().flat_map(|domain| short().map(move |name| format!("{domain}\\{name}")));
    names(raw.texts(schema.of(Field::Principal)).chain(short()).map(str::to_owned).chain(qualified))
}

/// Names in lower case, sorted, without those that the directory would refuse.
fn names(texts: impl Iterator<Item = String>) -> Vec<String> {
    let is_valid = |name: &String| (1..=ENTRY_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
    let names: std::collections::BTreeSet<_> = texts.map(|text| text.to_lowercase()).filter(is_valid).collect();
    names.into_iter().collect()
}

fn display_name(text: &str) -> String {
    let mut name = text.replace(char::is_control, " ");
    name.truncate(name.floor_char_boundary(DISPLAY_NAME_BYTES_MAX));
    name.trim().to_owned()
}

/// The end of an account by one attribute; `None`: never. The error is the attribute, whose value is not understood.
pub(crate) fn expiry<'n>(raw: &RawEntry, name: &'n str) -> Result<Option<UnixMillis>, &'n str> {
    let Some(value) = raw.values(name).next() else { return Ok(None) };
    let text = std::str::from_utf8(value).map_err(|_| name)?;
    match text.parse::<i64>() {
        Ok(0 | -1 | i64::MAX) => Ok(None),
        Ok(days @ 1..) if name.eq_ignore_ascii_case("shadowExpire") => {
            Ok(Some(UnixMillis::new(days.unsigned_abs().saturating_mul(DAY_MILLIS))))
        }
        // Scripts end an account with a time before 1970.
        Ok(1..) if name.eq_ignore_ascii_case("accountExpires") => Ok(Some(time(text).unwrap_or_default())),
        Ok(_) | Err(_) => time(text).map(Some).ok_or(name),
    }
}

/// A time in 100 ns since 1601, or a generalized time; `None` for "never".
pub(crate) fn time(text: &str) -> Option<UnixMillis> {
    let millis = match text.parse::<i64>() {
        Ok(i64::MAX) => return None,
        Ok(ticks) => u64::try_from(ticks / 10_000).ok()?.checked_sub(WINDOWS_EPOCH_MILLIS)?,
        Err(_) => u64::try_from(generalized_time_millis(text)?).ok()?,
    };
    Some(UnixMillis::new(millis))
}

/// RFC 4517 3.3.13: minutes and seconds are optional, and the zone is `Z` or an offset. A fraction is ignored.
fn generalized_time_millis(text: &str) -> Option<i64> {
    let (local, zone) = text.split_at(text.find(['Z', '+', '-'])?);
    let digits = local.split(['.', ',']).next().filter(|digits| matches!(digits.len(), 10 | 12 | 14))?;
    let civil = jiff::civil::DateTime::strptime("%Y%m%d%H%M%S", format!("{digits:0<14}")).ok()?;
    // With its sign: `-0530` is -5 hours and -30 minutes.
    let offset: i64 = match zone {
        "Z" => 0,
        _ if matches!(zone.len(), 3 | 5) => format!("{zone:0<5}").parse().ok()?,
        _ => return None,
    };
    let offset_millis = (offset / 100 * 60 + offset % 100) * 60_000;
    Some(jiff::tz::Offset::UTC.to_timestamp(civil).ok()?.as_millisecond() - offset_millis)
}

#[cfg(test)]
pub(crate) mod tests {
    use securanet_gateway::model::source::{Mapping, SourceKind};

    use super::*;

    /// An entry from `name: value|name: value`.
    pub(crate) fn raw(dn: &str, lines: &str) -> RawEntry {
        let attribute = |line: &str| line.split_once(": ").map(|(name, value)| (name.to_owned(), vec![value.into()]));
        RawEntry { dn: dn.to_owned(), attributes: lines.split('|').filter_map(attribute).collect() }
    }

    /// An entry of Active Directory whose id and DN are this name.
    pub(crate) fn entry(name: &str, lines: &str) -> Entry {
        let mapping = Mapping { netbios: Some("CORP".to_owned()), ..Mapping::default() };
        let schema = Schema::new(SourceKind::ActiveDirectory, &mapping).unwrap();
        Entry::read(&raw(name, &format!("objectGUID: {name}|{lines}")), &schema).unwrap()
    }

    #[test]
    fn dn_is_compared_without_case_and_sent_as_written() {
        assert_eq!(Dn::new("CN=Öz, DC=x"), Dn::new("cn=öz,dc=x"));
        assert_eq!(Dn::new("CN=İpek,DC=x").for_server(), "CN=İpek,DC=x");
    }

    #[test]
    fn addresses_are_read_by_their_type() {
        let texts = |lines| entry("a", lines).addresses.iter().map(Address::canonical).collect::<Vec<_>>().join(" ");
        let all = "mail: m@x.example|proxyAddresses: smtp:b@x.example|PROXYADDRESSES: SMTP:A@X.example |\
                   proxyAddresses: sip:s@x.example|proxyAddresses: Smtp:B@x.example|proxyAddresses: smtp:no address";
        assert_eq!(texts(all), "a@x.example b@x.example");
        assert_eq!(entry("a", all).invalid_addresses, ["no address"]);
        assert_eq!(texts("mail: m@x.example|proxyAddresses: smtp:b@x.example"), "m@x.example b@x.example");
    }

    #[test]
    fn names_and_numbers_are_validated() {
        let ann = entry(
            "a",
            "sAMAccountName: Ann|userPrincipalName: a\0@x|displayName: Ann\r\nBcc: x|proxyAddresses: x500:/O=A|\
             mDBOverHardQuotaLimit: 2|accountExpires: 9223372036854775807|userAccountControl: 514",
        );
        assert_eq!(
            (&ann.login_names[..], &ann.legacy_names[..]),
            (&["ann".into(), "corp\\ann".into()][..], &["/o=a".into()][..])
        );
        assert_eq!((ann.display_name.as_str(), ann.quota_bytes, ann.expires), ("Ann  Bcc: x", Some(2048), None));
        assert!(ann.is_disabled);
        assert_eq!(entry("a", "mDBOverHardQuotaLimit: 2|mDBUseDefaults: TRUE").quota_bytes, None);
    }

    #[test]
    fn times_of_windows_and_ldap_are_read() {
        let second = Some(UnixMillis::new(1000));
        assert_eq!(["116444736010000000", "19700101000001Z", "19700101000001.5Z"].map(time), [second; 3]);
        assert_eq!(["0", "-1", "", "1970", "1970-01-02", "19700102Z"].map(time), [None; 6]);
        let hour = Some(UnixMillis::new(3_600_000));
        assert_eq!(["1970010101Z", "197001010100Z", "19700101030000+02", "196912311930-0530"].map(time), [hour; 4]);
    }

    #[test]
    fn expiry_is_read_in_the_unit_of_its_attribute() {
        for (name, value, expected) in [
            ("accountExpires", "0", Ok(None)),
            ("accountExpires", "1", Ok(Some(0))),
            ("shadowExpire", "-1", Ok(None)),
            ("shadowExpire", "2", Ok(Some(2 * DAY_MILLIS))),
            ("end", "197001010001Z", Ok(Some(60_000))),
            ("end", "1900000000", Err("end")),
        ] {
            let read = expiry(&raw("", &format!("{name}: {value}")), name);
            assert_eq!(read, expected.map(|millis| millis.map(UnixMillis::new)), "{name}: {value}");
        }
    }
}
