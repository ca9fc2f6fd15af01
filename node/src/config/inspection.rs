//! `[inspection]` in the node's file, and the checks of its `[[filter]]` tables.

use securanet_gateway::model::DomainName;
use securanet_inspection::filter::{FilterKind, FilterSettings, TIMEOUT_MAX};
use serde::Deserialize;

use super::{Config, check::InvalidValue, roles, secrets};

/// Configuration of the checks of incoming mail.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Inspection {
    /// Whether SPF, DKIM, DMARC and ARC are checked, with the resolvers of `delivery.dns`, and forged results are removed.
    pub(crate) enabled: bool,
    /// The name in Authentication-Results, unless the policy `filter.authserv_id` has one. Default: the `hostname` of the
    /// cluster's oldest gateway.
    pub(crate) authserv_id: Option<DomainName>,
}

impl Default for Inspection {
    fn default() -> Self {
        Self { enabled: true, authserv_id: None }
    }
}

/// The host names of this gateway and the others.
pub(crate) fn gateway_names(config: &Config) -> Vec<DomainName> {
    config.delivery.routing.self_names.iter().filter_map(|name| DomainName::parse(name).ok()).collect()
}

/// The first wrong setting of the filters.
pub(crate) fn check(config: &Config) -> Option<InvalidValue> {
    config.filter.iter().enumerate().find_map(|(at, filter)| {
        let is_address = |text: &str| text.starts_with('/') || roles::is_address(text);
        let is_name = (1..=64).contains(&filter.name.len())
            && filter.name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        let is_listener =
            |name: &String| name == "sendmail" || config.listener.iter().any(|listener| listener.name == *name);
        let address_remedy = "use host:port, or the absolute path of a socket";
        let unread = password(filter).err();
        let problems = [
            (!config.is_gateway(), "name", "the node is not a gateway", "move the filter to the gateways"),
            (!is_name, "name", "is not a valid name", "use 1 to 64 letters, digits, -, _ and ."),
            (config.filter[..at].iter().any(|other| other.name == filter.name), "name", "is used twice", "rename one"),
            (!is_address(&filter.address), "address", "is not an address", address_remedy),
            (filter.timeout > TIMEOUT_MAX, "timeout", "is too long", "give at most 60 seconds"),
            (
                !filter.listeners.iter().all(is_listener),
                "listeners",
                "names an unknown listener",
                "use the names of [[listener]]",
            ),
            (
                filter.controller.is_some() && filter.kind == FilterKind::Clamd,
                "controller",
                "clamd has none",
                "remove it",
            ),
            (!filter.controller.as_deref().is_none_or(is_address), "controller", "is not an address", address_remedy),
            (
                unread.is_some(),
                "password_file",
                unread.as_deref().unwrap_or_default(),
                "give a file that the node's user can read",
            ),
        ];
        let (_, key, problem, remedy) = problems.into_iter().find(|(applies, ..)| *applies)?;
        roles::invalid(&format!("filter[{at}].{key}"), problem, remedy)
    })
}

pub(crate) fn password(filter: &FilterSettings) -> Result<String, String> {
    filter.password_file.as_deref().map_or_else(|| Ok(String::new()), secrets::line_of)
}
