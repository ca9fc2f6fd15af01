//! The filter of an `addressbook-query` (RFC 6352 10.5). Both case maps also ignore accents.

use securanet_gateway::contacts::{
    Field, Needle, comparable, fold,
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

    fn needles(&self, property: &str) -> Option<Vec<Needle>> {
        let Self::Text(TextMatch { text, is_negated: false, .. }) = self else { return None };
        // The index has the components apart, without surrounding spaces and without `tel:`.
        let part = text.split([';', ':']).next_back()?.trim();
        let part = comparable(if property == "TEL" { Field::Phone } else { Field::Name }, part);
        (!"tel".contains(&part)).then(|| vec![Needle::anywhere(&part)])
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
            tests.needles(|test| test.needles(name)).filter(|_| *is_defined && INDEXED.contains(&name.as_str()))
        };
        self.0.needles(of_property).map(Needle::merged)
    }
}

#[cfg(test)]
mod tests {
    use securanet_gateway::contacts::Index;

    use super::*;
    use crate::xml;

    const CARD: &str = "BEGIN:VCARD\r\nVERSION:4.0\r\nFN:Péter Li\r\nN:Li;Péter;;;\r\nEMAIL;TYPE=work:peter@work.example\r\n\
        item1.EMAIL;TYPE=home:li@home.example\r\nTEL:tel:+49-30-1\r\nNOTE:Plays chess\r\nEND:VCARD\r\n";

    fn filter(attributes: &str, content: &str) -> Result<Filter, Refusal> {
        Filter::of(
            &xml::parse(format!("<filter xmlns='{CARDDAV}' {attributes}>{content}</filter>").as_bytes()).unwrap(),
        )
    }

    fn text(attributes: &str, text: &str) -> String {
        format!("<text-match {attributes}>{text}</text-match>")
    }

    fn property(name: &str, content: &str) -> String {
        format!("<prop-filter name='{name}'>{content}</prop-filter>")
    }

    /// As in a search, the index preselects the card.
    fn finds(attributes: &str, content: &str) -> bool {
        let filter = filter(attributes, content).unwrap();
        let card = VCard::parse(CARD).unwrap();
        let index = Index::of(&card.contact());
        filter.needles().is_none_or(|needles| needles.iter().any(|needle| needle.is_in(&index)))
            && filter.matches(&card)
    }

    /// RFC 6352 10.5.4.
    #[test]
    fn text_is_compared_by_match_type_and_collation() {
        for (name, attributes, value, expected) in [
            ("FN", "", "TER l", true),
            ("fn", "", "peter", true),
            ("FN", "", "paul", false),
            ("FN", "match-type='equals'", "peter li", true),
            ("FN", "match-type='equals'", "peter", false),
            ("FN", "match-type='starts-with'", "pet", true),
            ("FN", "match-type='starts-with'", "li", false),
            ("FN", "match-type='ends-with'", "li", true),
            ("FN", "match-type='ends-with'", "pet", false),
            ("FN", "collation='default'", "PETER", true),
            ("FN", "collation='i;ascii-casemap'", "PETER", true),
            ("FN", "collation='i;octet'", "Péter", true),
            ("FN", "collation='i;octet'", "péter", false),
            ("FN", "collation='i;octet'", "Peter", false),
            ("FN", "negate-condition='yes'", "paul", true),
            ("FN", "negate-condition='yes'", "peter", false),
            ("FN", "negate-condition='no'", "peter", true),
            ("N", "", "li;peter", true),
            ("EMAIL", "", "home.example", true),
            ("TEL", "", "tel:+49", true),
            ("NOTE", "", "chess", true),
            ("NICKNAME", "", "peter", false),
            ("NICKNAME", "negate-condition='yes'", "peter", false),
        ] {
            assert_eq!(finds("", &property(name, &text(attributes, value))), expected, "{name} {attributes} {value}");
        }
    }

    /// RFC 6352 10.5.1 to 10.5.3.
    #[test]
    fn properties_and_parameters_are_tested_for_presence_and_value() {
        for (name, content, expected) in [
            ("EMAIL", "", true),
            ("ORG", "", false),
            ("EMAIL", "<is-not-defined/>", false),
            ("ORG", "<is-not-defined/>", true),
            ("EMAIL", "<param-filter name='type'/>", true),
            ("FN", "<param-filter name='TYPE'/>", false),
            ("EMAIL", "<param-filter name='TYPE'><is-not-defined/></param-filter>", false),
            ("FN", "<param-filter name='TYPE'><is-not-defined/></param-filter>", true),
            ("EMAIL", "<param-filter name='TYPE'><text-match>HOME</text-match></param-filter>", true),
            ("EMAIL", "<param-filter name='TYPE'><text-match>cell</text-match></param-filter>", false),
        ] {
            assert_eq!(finds("", &property(name, content)), expected, "{name} {content}");
        }
    }

    /// RFC 6352 10.5.
    #[test]
    fn any_test_suffices_unless_all_are_requested() {
        for (attributes, name, note, expected) in [
            ("", "paul", "chess", true),
            ("test='anyof'", "peter", "golf", true),
            ("test='anyof'", "paul", "golf", false),
            ("test='allof'", "peter", "chess", true),
            ("test='allof'", "peter", "golf", false),
            ("test='allof'", "paul", "chess", false),
        ] {
            let content = property("FN", &text("", name)) + &property("NOTE", &text("", note));
            assert_eq!(finds(attributes, &content), expected, "{attributes} {name} {note}");
        }
        assert!(finds("", ""), "an empty filter matches all cards");
    }

    #[test]
    fn all_tests_of_a_property_hold_for_the_same_instance() {
        for (kind, expected) in [("work", true), ("home", false)] {
            let tests = format!("{}<param-filter name='TYPE'>{}</param-filter>", text("", "peter@"), text("", kind));
            assert_eq!(finds("", &format!("<prop-filter name='EMAIL' test='allof'>{tests}</prop-filter>")), expected);
        }
    }

    /// RFC 6352 8.6.
    #[test]
    fn unsupported_filter_names_its_precondition() {
        for (content, precondition) in [
            (property("FN", &text("collation='i;basic'", "a")), "<card:supported-collation/>"),
            (property("FN", &text("match-type='regex'", "a")), "<card:supported-filter/>"),
            (property("FN", "<param-filter/>"), "<card:supported-filter/>"),
            ("<prop-filter/>".to_owned(), "<card:supported-filter/>"),
            (property("FN", &text("", "a").repeat(TESTS_MAX)), "<card:supported-filter/>"),
        ] {
            let refusal = filter("", &content).err();
            assert!(matches!(&refusal, Some(Refusal::Precondition(_, name)) if name == precondition), "{refusal:?}");
        }
        assert!(filter("", &property("FN", &text("", "a").repeat(TESTS_MAX - 1))).is_ok());
    }
}
