//! The policies against break-ins.
#![allow(missing_docs, reason = "each policy has its description")]

use super::{Kind, Policy};

pub const ACCOUNT_FAILURES_PER_DAY: Policy = Policy::number(
    "protection.account_failures_per_day",
    "logins",
    "100",
    "failed logins to an account, at all gateways, after which unknown addresses are refused; 0: unlimited",
);
pub const ADDRESS_FAILURES_PER_DAY: Policy = Policy::number(
    "protection.address_failures_per_day",
    "logins",
    "100",
    "failed logins, at all gateways, after which an IPv4 address or IPv6 /64 is banned; 0: never",
)
.of_cluster();
pub const ALLOWED_NETWORKS: Policy =
    Policy::new("protection.allowed_networks", Kind::Networks, "", "networks that are never banned").of_cluster();
pub const COMPROMISE_ACTION: Policy = Policy::new(
    "protection.compromise_action",
    Kind::Word(&["notify", "hold", "block"]),
    "hold",
    "action for an account that seems compromised; hold stops its queued mail, block also its logins",
);
pub const MESSAGES_PER_HOUR: Policy = Policy::number(
    "protection.messages_per_hour",
    "messages",
    "0",
    "messages that an account may submit per hour at all gateways together; 0: unlimited",
);
pub const NETWORK_FAILURES_PER_DAY: Policy = Policy::number(
    "protection.network_failures_per_day",
    "logins",
    "500",
    "failed logins, at all gateways, after which an IPv4 /24 or IPv6 /48 is banned; 0: never",
)
.of_cluster();
pub const NETWORKS_PER_HOUR: Policy = Policy::number(
    "protection.networks_per_hour",
    "networks",
    "20",
    "client networks (/24, /48) in an hour above which an account seems compromised; 0: never",
);
pub const RECIPIENTS_PER_HOUR: Policy = Policy::number(
    "protection.recipients_per_hour",
    "recipients",
    "0",
    "recipients that an account may send to per hour at all gateways together; 0: unlimited",
);
pub const REQUIRE_APP_PASSWORD: Policy = Policy::new(
    "protection.require_app_password",
    Kind::Boolean,
    "false",
    "whether the main password is refused for IMAP, POP3, SMTP, CardDAV and LDAP",
);
pub const SPAM_PER_HOUR: Policy = Policy::number(
    "protection.spam_per_hour",
    "messages",
    "2",
    "submitted spam or malware in an hour above which an account seems compromised; 0: never",
);
pub const UNKNOWN_RECIPIENTS_PER_HOUR: Policy = Policy::number(
    "protection.unknown_recipients_per_hour",
    "recipients",
    "50",
    "recipients that do not exist in an hour above which an account seems compromised; 0: never",
);
pub const UNUSUAL_RECIPIENTS_PER_HOUR: Policy = Policy::number(
    "protection.unusual_recipients_per_hour",
    "recipients",
    "500",
    "external recipients in an hour above which an account seems compromised, unless that is usual for it; 0: never",
);
