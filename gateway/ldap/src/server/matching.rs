//! Tests filters against the index of a card (RFC 4511 4.5.1.7). Letter case, accents and the number of spaces do not
//! count; in telephone numbers only the digits do (RFC 4517 4.2.29). A mailbox is also found by its aliases.

use securanet_gateway::contacts::{Field, Index, Needle, comparable, fold};

use super::entry::{ALIAS_ATTRIBUTES, CLASSES};
use crate::grammar::filter::{Comparison, Filter};

/// The fields of ambiguous name resolution (MS-ADTS 3.1.1.3.1.3.4).
const ANR: [Field; 7] =
    [Field::Name, Field::GivenName, Field::Surname, Field::Email, Field::Alias, Field::Nickname, Field::Office];
/// Begins the values of `proxyAddresses`, folded.
const SMTP_PREFIX: &str = "smtp:";

/// A filter with its attributes resolved and its values folded.
#[derive(Debug)]
pub(crate) enum Matcher {
    /// The same for all cards; `None` is "undefined".
    Constant(Option<bool>),
    And(Vec<Matcher>),
    Or(Vec<Matcher>),
    Not(Box<Matcher>),
    Value(Field, Test),
}

#[derive(Debug)]
pub(crate) enum Test {
    Compare(Comparison, String),
    /// The first and the last part may be empty.
    Substrings(Vec<String>),
}

impl Test {
    fn prefix(text: &str) -> Self {
        Self::Substrings(vec![text.to_owned(), String::new()])
    }

    /// The test with its texts in the form in which the index has the values of a field.
    fn for_field(&self, field: Field) -> Self {
        match self {
            Self::Compare(how, text) => Self::Compare(*how, comparable(field, text).trim().to_owned()),
            Self::Substrings(parts) => {
                let mut parts: Vec<_> = parts.iter().map(|part| comparable(field, part)).collect();
                if let [first, .., last] = &mut parts[..] {
                    *first = first.trim_start().to_owned();
                    *last = last.trim_end().to_owned();
                }
                Self::Substrings(parts)
            }
        }
    }

    /// The test for the address in a value of `proxyAddresses`; `None` if it asks for another kind of address.
    fn without_smtp_prefix(mut self) -> Option<Self> {
        let (text, is_beginning) = match &mut self {
            Self::Compare(_, text) => (text, false),
            Self::Substrings(parts) => (parts.first_mut()?, true),
        };
        let is_part_of_prefix = is_beginning && SMTP_PREFIX.starts_with(text.as_str());
        *text = if is_part_of_prefix { String::new() } else { text.strip_prefix(SMTP_PREFIX)?.to_owned() };
        if let Self::Substrings(parts) = &mut self
            && let [first, second, ..] = &mut parts[..]
            && first.is_empty()
            && let Some(rest) = second.strip_prefix(SMTP_PREFIX)
        {
            *second = rest.to_owned();
        }
        Some(self)
    }

    fn holds(&self, value: &str) -> bool {
        match self {
            Self::Compare(Comparison::Equal | Comparison::Approximate, text) => value == text,
            Self::Compare(Comparison::AtLeast, text) => value >= text.as_str(),
            Self::Compare(Comparison::AtMost, text) => value <= text.as_str(),
            Self::Substrings(parts) => {
                let [first, middle @ .., last] = &parts[..] else { return false };
                let rest = value.strip_prefix(first.as_str()).and_then(|rest| rest.strip_suffix(last.as_str()));
                rest.and_then(|rest| middle.iter().try_fold(rest, |rest, part| Some(rest.split_once(part.as_str())?.1)))
                    .is_some()
            }
        }
    }

    /// The text with which each matching value begins.
    fn beginning(&self) -> &str {
        match self {
            Self::Compare(Comparison::Equal | Comparison::Approximate, text) => text,
            Self::Compare(..) => "",
            Self::Substrings(parts) => parts.first().map_or("", String::as_str),
        }
    }
}

impl Matcher {
    pub(crate) fn new(filter: &Filter) -> Self {
        let folded = |value: &Vec<u8>| fold(&String::from_utf8_lossy(value));
        let equal = |how, value| Test::Compare(how, folded(value).trim().to_owned());
        match filter {
            Filter::And(filters) => Self::And(filters.iter().map(Self::new).collect()),
            Filter::Or(filters) => Self::Or(filters.iter().map(Self::new).collect()),
            Filter::Not(filter) => Self::Not(Box::new(Self::new(filter))),
            Filter::Present(attribute) => match Self::of(attribute, Test::prefix("")) {
                Self::Constant(None) => Self::Constant(Some(false)),
                known => known,
            },
            Filter::Compare(how, attribute, value) => Self::of(attribute, equal(*how, value)),
            Filter::Substrings(attribute, parts) => {
                Self::of(attribute, Test::Substrings(parts.iter().map(folded).collect()))
            }
            Filter::Extensible { attribute, rule, value, .. } if rule.is_empty() => {
                Self::of(attribute, equal(Comparison::Equal, value))
            }
            Filter::Extensible { .. } => Self::Constant(None),
        }
    }

    fn of(attribute: &str, test: Test) -> Self {
        match attribute.split(';').next().unwrap_or_default().to_ascii_lowercase().as_str() {
            "objectclass" | "objectcategory" => {
                Self::Constant(Some(CLASSES.iter().any(|class| test.holds(&fold(class)))))
            }
            "anr" => Self::ambiguous(test.for_field(Field::Name).beginning()),
            "mail" | "rfc822mailbox" => Self::address(&test),
            "proxyaddresses" => {
                test.without_smtp_prefix().map_or(Self::Constant(Some(false)), |test| Self::address(&test))
            }
            name if ALIAS_ATTRIBUTES.contains(&name) => Self::value(Field::Alias, &test),
            name => Field::of_attribute(name).map_or(Self::Constant(None), |field| Self::value(field, &test)),
        }
    }

    fn value(field: Field, test: &Test) -> Self {
        Self::Value(field, test.for_field(field))
    }

    fn address(test: &Test) -> Self {
        Self::Or(vec![Self::value(Field::Email, test), Self::value(Field::Alias, test)])
    }

    /// Any of the fields begins with the text, or given name and surname begin with its two parts.
    fn ambiguous(text: &str) -> Self {
        // Outlook asks for an address with its prefix.
        let text = text.strip_prefix(SMTP_PREFIX).unwrap_or(text);
        let begins = |field, text| Self::Value(field, Test::prefix(text));
        let both = |(given, surname)| Self::And(vec![begins(Field::GivenName, given), begins(Field::Surname, surname)]);
        let split = text.split_once(' ').into_iter().flat_map(|(first, second)| [(first, second), (second, first)]);
        Self::Or(ANR.into_iter().map(|field| begins(field, text)).chain(split.map(both)).collect())
    }

    pub(crate) fn matches(&self, index: &Index) -> Option<bool> {
        match self {
            Self::Constant(result) => *result,
            Self::And(all) => combine(all, index, false),
            Self::Or(any) => combine(any, index, true),
            Self::Not(matcher) => matcher.matches(index).map(|matches| !matches),
            Self::Value(field, test) => Some(index.values(*field).any(|value| test.holds(value))),
        }
    }

    /// Alternatives of which each matching card has one, if the filter has such.
    pub(crate) fn needles(&self) -> Option<Vec<Needle>> {
        match self {
            Self::Constant(Some(false) | None) => Some(Vec::new()),
            Self::And(all) => all.iter().find_map(Self::needles),
            Self::Or(any) => Some(Needle::merged(
                any.iter().map(Self::needles).collect::<Option<Vec<_>>>()?.into_iter().flatten().collect(),
            )),
            Self::Value(field, test) if !test.beginning().is_empty() => {
                Some(vec![Needle::prefix(test.beginning(), &[*field])])
            }
            Self::Value(_, Test::Substrings(parts)) => {
                parts.iter().find(|part| !part.is_empty()).map(|part| vec![Needle::anywhere(part)])
            }
            Self::Constant(_) | Self::Not(_) | Self::Value(..) => None,
        }
    }
}

/// The deciding result if one of them has it; otherwise undefined if one of them is.
fn combine(matchers: &[Matcher], index: &Index, deciding: bool) -> Option<bool> {
    let mut combined = Some(!deciding);
    for matcher in matchers {
        match matcher.matches(index) {
            Some(result) if result == deciding => return Some(deciding),
            Some(_) => {}
            None => combined = None,
        }
    }
    combined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_of_mail_programs_match() {
        let index = crate::fuzz::index();
        for (filter, expected) in [
            ("(|(cn=pet**)(mail=pet**)(sn=pet**))", Some(true)),
            ("(cn=Péter*Num*)", Some(true)),
            ("(&(mail=*)(|(mail=num*)(|(cn=num*)(|(sn=num*)(givenName=num*)))))", Some(true)),
            ("(&(objectClass=person)(displayName=*ter n*2))", Some(true)),
            ("(anr=numb pe)", Some(true)),
            ("(anr=user2@)", Some(true)),
            ("(anr=sales)", Some(false)),
            ("(sn=number 2*2)", Some(false)),
            ("(!(telephoneNumber=*))", Some(true)),
            ("(cn=  peter   number 2 )", Some(true)),
            ("(cn= peter  n*ber  2 )", Some(true)),
            ("(mobile=+49305550123)", Some(true)),
            ("(mobile=+49 305 550 1-23)", Some(true)),
            ("(mobile=*30555*0 123)", Some(true)),
            ("(mobile=+4930555012)", Some(false)),
            ("(mail=Info@corp.example)", Some(true)),
            ("(!(mail=info@*))", Some(false)),
            ("(anr=smtp:info@corp)", Some(true)),
            ("(proxyAddresses=SMTP:info@corp.example)", Some(true)),
            ("(proxyAddresses=smtp:user2*)", Some(true)),
            ("(proxyAddresses=*smtp:info@*)", Some(true)),
            ("(proxyAddresses=*)", Some(true)),
            ("(proxyAddresses=x500:info@corp.example)", Some(false)),
            ("(mailAlternateAddress=info@corp.example)", Some(true)),
            ("(mailAlternateAddress=user2@corp.example)", Some(false)),
            ("(objectClass=group)", Some(false)),
            ("(!(shoeSize=38))", None),
            ("(|(shoeSize=38)(department>=r))", Some(true)),
        ] {
            let matcher = Matcher::new(&Filter::parse(filter).unwrap());
            assert_eq!(matcher.matches(&index), expected, "{filter}");
            assert!(
                expected != Some(true)
                    || matcher.needles().is_none_or(|needles| needles.iter().any(|needle| needle.is_in(&index)))
            );
        }
    }
}
