//! The filter of an `addressbook-query` (RFC 6352 10.5). Both case maps also ignore accents.

use securanet_gateway::contacts::{
    Needle, fold,
    vcard::{Property, VCard},
};

use crate::{
    refusal::Refusal,
    xml::{CARDDAV, Element},
};

/// The last one compares bytes.
pub(crate) const COLLATIONS: [&str; 3] = ["i;unicode-casemap", "i;ascii-casemap", "i;octet"];
/// Elements of a filter; each is tested for each card.
const TESTS_MAX: usize = 100;
/// Properties whose values are all in a card's index.
const INDEXED: [&str; 6] = ["FN", "N", "NICKNAME", "EMAIL", "TEL", "ORG"];

/// Tests of which all or any must hold.
struct Tests<T> {
    needs_all: bool,
    tests: Vec<T>,
}

impl<T> Tests<T> {
    fn of(element: &Element, read: impl Fn(&Element) -> Result<Option<T>, Refusal>) -> Result<Self, Refusal> {
        let tests = element.children.iter().filter_map(|child| read(child).transpose()).collect::<Result<_, _>>()?;
        Ok(Self { needs_all: element.attribute("test") == Some("allof"), tests })
    }

    fn hold(&self, holds: impl FnMut(&T) -> bool) -> bool {
        if self.needs_all || self.tests.is_empty() {
            self.tests.iter().all(holds)
        } else {
            self.tests.iter().any(holds)
        }
    }

    /// Alternatives of which each match has one, if the tests have such.
    fn needles(&self, of: impl Fn(&T) -> Option<Vec<Needle>>) -> Option<Vec<Needle>> {
        if self.needs_all || self.tests.is_empty() {
            return self.tests.iter().find_map(of);
        }
        Some(self.tests.iter().map(of).collect::<Option<Vec<_>>>()?.into_iter().flatten().collect())
    }
}

struct TextMatch {
    text: String,
    is_exact: bool,
    is_negated: bool,
    compare: fn(&str, &str) -> bool,
}

impl TextMatch {
    fn of(element: &Element) -> Result<Self, Refusal> {
        let collation = element.attribute("collation").filter(|name| *name != "default").unwrap_or(COLLATIONS[0]);
        if !COLLATIONS.contains(&collation) {
            return Err(Refusal::carddav("supported-collation"));
        }
        let compare: fn(&str, &str) -> bool = match element.attribute("match-type").unwrap_or("contains") {
            "contains" => |value, text| value.contains(text),
            "equals" => |value, text| value == text,
            "starts-with" => |value, text| value.starts_with(text),
            "ends-with" => |value, text| value.ends_with(text),
            _ => return Err(Refusal::carddav("supported-filter")),
        };
        let is_exact = collation == COLLATIONS[2];
        let text = if is_exact { element.text.clone() } else { fold(&element.text) };
        Ok(Self { text, is_exact, is_negated: element.attribute("negate-condition") == Some("yes"), compare })
    }

    fn matches(&self, value: &str) -> bool {
        let matches =
            if self.is_exact { (self.compare)(value, &self.text) } else { (self.compare)(&fold(value), &self.text) };
        matches != self.is_negated
    }
}

enum PropertyTest {
    Text(TextMatch),
    /// The name of a parameter, whether it must be present, and a test of its value.
    Parameter(String, bool, Option<TextMatch>),
}

impl PropertyTest {
    fn of(element: &Element) -> Result<Option<Self>, Refusal> {
        Ok(match element.name.parts() {
            (CARDDAV, "text-match") => Some(Self::Text(TextMatch::of(element)?)),
            (CARDDAV, "param-filter") => {
                let (name, is_defined) = subject(element)?;
                Some(Self::Parameter(
                    name,
                    is_defined,
                    element.child(CARDDAV, "text-match").map(TextMatch::of).transpose()?,
                ))
            }
            _ => None,
        })
    }

    fn holds(&self, property: Property<'_>) -> bool {
        match self {
            Self::Text(text) => text.matches(&property.components().join(";")),
            Self::Parameter(name, is_defined, text) => {
                property.parameter(name).any(|value| text.as_ref().is_none_or(|text| text.matches(&value)))
                    == *is_defined
            }
        }
    }

    fn needles(&self) -> Option<Vec<Needle>> {
        let Self::Text(TextMatch { text, is_negated: false, .. }) = self else { return None };
        // The index has the components apart, without surrounding spaces and without `tel:`.
        let part = text.split([';', ':']).next_back()?.trim();
        (!"tel".contains(&fold(part))).then(|| vec![Needle::anywhere(&fold(part))])
    }
}

/// The name that a test is about, and whether it must be present.
fn subject(element: &Element) -> Result<(String, bool), Refusal> {
    let name = element.attribute("name").ok_or_else(|| Refusal::carddav("supported-filter"))?;
    Ok((name.to_ascii_uppercase(), element.child(CARDDAV, "is-not-defined").is_none()))
}

/// A filter: for each property its name, whether it must be present, and its tests.
pub(crate) struct Filter(Tests<(String, bool, Tests<PropertyTest>)>);

impl Filter {
    pub(crate) fn of(filter: &Element) -> Result<Self, Refusal> {
        if filter.children.iter().map(|child| 1 + child.children.len()).sum::<usize>() > TESTS_MAX {
            return Err(Refusal::carddav("supported-filter"));
        }
        let property = |element: &Element| {
            let (name, is_defined) = subject(element)?;
            Ok(Some((name, is_defined, Tests::of(element, PropertyTest::of)?)))
        };
        Tests::of(filter, property).map(Self)
    }

    pub(crate) fn matches(&self, card: &VCard) -> bool {
        self.0.hold(|(name, is_defined, tests)| {
            let mut named = card.properties().filter(|property| property.is_named(name));
            named.any(|property| tests.hold(|test| test.holds(property))) == *is_defined
        })
    }

    pub(crate) fn needles(&self) -> Option<Vec<Needle>> {
        let of_property = |(name, is_defined, tests): &(String, bool, Tests<PropertyTest>)| {
            tests.needles(PropertyTest::needles).filter(|_| *is_defined && INDEXED.contains(&name.as_str()))
        };
        self.0.needles(of_property).map(Needle::merged)
    }
}
