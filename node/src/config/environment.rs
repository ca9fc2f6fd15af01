//! Settings from environment variables, which override the node's file: so nodes that differ only in their names, such as the
//! pods of one set, can share one file.
//!
//! A value is used as it is. Neither in variables nor in the file are references to other variables expanded.

use std::{borrow::Cow, ffi::OsString};

use securanet_gateway::model::{DomainName, NodeName, SiteName};
use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use super::{egress, roles};

/// A variable that overrides a key of the file.
struct Variable {
    name: &'static str,
    key: &'static str,
    kind: Kind,
    /// Checks the value, or each item of a list.
    check: fn(&str) -> Result<(), String>,
}

/// The type of a key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Text,
    Number,
    /// Texts, separated by commas or white space.
    List,
}

const fn variable(
    name: &'static str,
    key: &'static str,
    kind: Kind,
    check: fn(&str) -> Result<(), String>,
) -> Variable {
    Variable { name, key, kind, check }
}

static VARIABLES: [Variable; 10] = [
    variable("SECURANET_HOSTNAME", "hostname", Kind::Text, hostname),
    variable("SECURANET_NODE", "cluster.node", Kind::Text, node),
    variable("SECURANET_SITE", "cluster.site", Kind::Text, site),
    variable("SECURANET_ADVERTISE", "cluster.advertise", Kind::Text, address),
    variable("SECURANET_INITIAL_STORES", "enrolment.initial_stores", Kind::List, address),
    variable("SECURANET_BOOTSTRAP_UNTIL", "enrolment.bootstrap_until", Kind::Text, time),
    variable("SECURANET_PERMIT_WAIT_SECONDS", "shutdown.permit_wait_seconds", Kind::Number, seconds),
    variable("SECURANET_PROXY_NETWORKS", "proxy_networks", Kind::List, network),
    variable("SECURANET_EGRESS_ADDRESSES", "delivery.egress_addresses", Kind::List, egress_address),
    variable("SECURANET_EGRESS_SPF_INCLUDES", "delivery.egress_spf_includes", Kind::List, spf_include),
];

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').flat_map(str::split_whitespace)
}

fn time(value: &str) -> Result<(), String> {
    let invalid = |_| format!("{value:?} is not a time with a zone; write it as 2030-01-31T12:00:00Z");
    value.parse::<jiff::Timestamp>().map(drop).map_err(invalid)
}

fn seconds(value: &str) -> Result<(), String> {
    let is_number = value.parse::<u32>().is_ok() && DeValue::parse(value).is_ok();
    if is_number { Ok(()) } else { Err(format!("{value:?} is not a number of seconds; write it as 60")) }
}

fn network(value: &str) -> Result<(), String> {
    value.parse::<ipnet::IpNet>().map(drop).map_err(|_| format!("{value:?} is not a network; write it as 192.0.2.0/24"))
}

fn egress_address(value: &str) -> Result<(), String> {
    egress::network(value).map(drop)
}

fn spf_include(value: &str) -> Result<(), String> {
    egress::include(value).map(drop)
}

fn hostname(value: &str) -> Result<(), String> {
    let invalid = |_| format!("{value:?} is not a host name; use a name such as mail.example.org");
    DomainName::parse(value).map(drop).map_err(invalid)
}

fn node(value: &str) -> Result<(), String> {
    value.parse::<NodeName>().map(drop).map_err(|error| error.to_string())
}

fn site(value: &str) -> Result<(), String> {
    value.parse::<SiteName>().map(drop).map_err(|error| error.to_string())
}

fn address(value: &str) -> Result<(), String> {
    if roles::is_address(value) { Ok(()) } else { Err(format!("{value:?} is not an address; use host:port")) }
}

/// The names of the variables.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    VARIABLES.iter().map(|variable| variable.name)
}

/// A setting from the environment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Override {
    /// The variable.
    pub(crate) variable: &'static str,
    /// The path of the key in the file.
    pub(crate) key: &'static str,
    /// The value.
    pub(crate) value: String,
}

/// A variable with an invalid value.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("environment variable {variable}: {problem}")]
pub(crate) struct InvalidVariable {
    variable: &'static str,
    problem: String,
}

/// Reads and checks the variables that are set.
pub(crate) fn overrides(read: impl Fn(&str) -> Option<OsString>) -> Result<Vec<Override>, InvalidVariable> {
    let set = VARIABLES.iter().filter_map(|variable| Some((variable, read(variable.name)?)));
    set.map(|(&Variable { name, key, kind, check }, value)| {
        let invalid = |problem| InvalidVariable { variable: name, problem };
        let value = value.into_string().map_err(|value| invalid(format!("{value:?} is not UTF-8")))?;
        let checked = if kind == Kind::List { items(&value).try_for_each(check) } else { check(&value) };
        checked.map_err(invalid)?;
        Ok(Override { variable: name, key, value })
    })
    .collect()
}

/// Replaces or adds the keys in a parsed file.
pub(crate) fn apply<'a>(file: &mut DeTable<'a>, overrides: &'a [Override]) {
    for Override { key, value, .. } in overrides {
        let text = |text| DeValue::String(Cow::Borrowed(text));
        let value = match VARIABLES.iter().find(|variable| variable.key == *key).map(|variable| variable.kind) {
            Some(Kind::List) => DeValue::Array(items(value).map(text).map(unplaced).collect()),
            Some(Kind::Number) => DeValue::parse(value).map_or_else(|_| text(value), Spanned::into_inner),
            _ => text(value),
        };
        match key.split_once('.') {
            None => drop(file.insert(unplaced(Cow::Borrowed(*key)), unplaced(value))),
            Some((table, key)) => {
                let new = || unplaced(DeValue::Table(DeTable::new()));
                let table = file.entry(unplaced(Cow::Borrowed(table))).or_insert_with(new);
                // Anything else is an error of the file, which is reported when it is deserialized.
                if let DeValue::Table(table) = table.get_mut() {
                    table.insert(unplaced(Cow::Borrowed(key)), unplaced(value));
                }
            }
        }
    }
}

/// A part that has no position in the file.
fn unplaced<T>(part: T) -> Spanned<T> {
    Spanned::new(0..0, part)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(set: &[(&str, &str)]) -> Result<Vec<Override>, String> {
        let value = |name: &str| set.iter().find(|(set, _)| *set == name).map(|(_, value)| OsString::from(value));
        overrides(value).map_err(|error| error.to_string())
    }

    #[test]
    fn invalid_value_is_refused_with_the_name_of_its_variable() {
        let cases = [
            ("SECURANET_INITIAL_STORES", "a:1, b", "\"b\" is not an address"),
            ("SECURANET_BOOTSTRAP_UNTIL", "tomorrow", "\"tomorrow\" is not a time"),
            ("SECURANET_PERMIT_WAIT_SECONDS", "1m", "\"1m\" is not a number of seconds"),
            ("SECURANET_PROXY_NETWORKS", "10.0.0.0/8 x", "\"x\" is not a network"),
            ("SECURANET_EGRESS_ADDRESSES", "192.0.2.1, x", "\"x\" is not an IP address"),
            ("SECURANET_HOSTNAME", "a b", "\"a b\" is not a host name"),
            ("SECURANET_NODE", "Store_0", "\"Store_0\" is not a valid name of a node"),
            ("SECURANET_SITE", "", "\"\" is not a valid name of a site"),
            ("SECURANET_ADVERTISE", "store-0.stores", "\"store-0.stores\" is not an address; use host:port"),
            ("SECURANET_ADVERTISE", "$(POD_IP)", "\"$(POD_IP)\" is not an address"),
        ];
        for (variable, value, expected) in cases {
            let error = read(&[(variable, value)]).expect_err(variable);
            assert!(error.contains(&format!("environment variable {variable}: {expected}")), "{error}");
        }
        assert_eq!(read(&[("SECURANET_CONFIG", "x")]), Ok(Vec::new()), "another variable");
    }

    #[test]
    fn variables_replace_and_add_keys() {
        let set = read(&[("SECURANET_HOSTNAME", "mx.test"), ("SECURANET_NODE", "b"), ("SECURANET_SITE", "north")]);
        let set = set.expect("valid");
        for text in
            ["", "hostname = \"old\"", "[cluster]\nnode = \"a\"\nsite = \"south\"", "cluster = { node = \"a\" }"]
        {
            let mut file = DeTable::parse(text).expect("TOML");
            apply(file.get_mut(), &set);
            let file = file.get_ref();
            let text_of = |value: &Spanned<DeValue<'_>>| value.get_ref().as_str().map(str::to_owned);
            let cluster = file.get("cluster").and_then(|table| table.get_ref().as_table()).expect("a table");
            let found = [file.get("hostname"), cluster.get("node"), cluster.get("site")];
            let found = found.map(|value| value.and_then(text_of).unwrap_or_default());
            assert_eq!(found, ["mx.test", "b", "north"], "{text:?}");
        }
    }
}
