//! The policies for the results of the checks of mail.
#![allow(missing_docs, reason = "each policy has its description")]

use super::{Kind, Policy};

const ACTIONS: Kind = Kind::Word(&["deliver", "mark", "junk", "reject"]);
const ATTACHMENT_ACTIONS: Kind = Kind::Word(&["deliver", "junk", "quarantine", "reject"]);

pub const AUTHSERV_ID: Policy = Policy::new(
    "filter.authserv_id",
    Kind::Host,
    "",
    "the name in Authentication-Results; empty: the host name of the gateway that has run longest",
)
.of_cluster();
pub const BLOCKED_TYPE: Policy = Policy::new(
    "filter.blocked_type",
    ATTACHMENT_ACTIONS,
    "quarantine",
    "action for a message with an attachment of a type in filter.blocked_types",
);
pub const BLOCKED_TYPES: Policy = Policy::new(
    "filter.blocked_types",
    Kind::Extensions,
    "",
    "types of attachments that are blocked by their name or their content",
);
pub const DMARC_FAIL: Policy = Policy::new(
    "filter.dmarc_fail",
    ACTIONS,
    "junk",
    "action if DMARC fails with p=quarantine, or with p=reject and a sign of forwarding",
);
pub const DMARC_REJECT: Policy = Policy::new(
    "filter.dmarc_reject",
    ACTIONS,
    "reject",
    "action if DMARC fails with p=reject, and there is no sign of forwarding",
);
pub const DMARC_REPORTS: Policy = Policy::new(
    "filter.dmarc_reports",
    Kind::Boolean,
    "true",
    "whether daily DMARC reports are sent to domains that request them",
)
.of_cluster();
pub const DNS_ERROR: Policy = Policy::new(
    "filter.dns_error",
    Kind::Word(&["deliver", "mark", "junk", "defer"]),
    "deliver",
    "action if DMARC is not checked because of a DNS error of the sender",
);
pub const ENCRYPTED_ARCHIVE: Policy = Policy::new(
    "filter.encrypted_archive",
    ATTACHMENT_ACTIONS,
    "quarantine",
    "action if clamd reports an encrypted archive or document",
);
pub const EXEMPT_DOMAINS: Policy = Policy::new(
    "filter.exempt_domains",
    Kind::Domains,
    "",
    "domains in From, with their subdomains, for which authentication results cause no action",
);
pub const EXEMPT_NETWORKS: Policy = Policy::new(
    "filter.exempt_networks",
    Kind::Networks,
    "",
    "clients for which authentication results and greylisting cause no action",
);
pub const FORGED_OWN_DOMAIN: Policy = Policy::new(
    "filter.forged_own_domain",
    ACTIONS,
    "junk",
    "action for unauthenticated mail from outside with a local domain in From",
);
pub const GREYLIST: Policy = Policy::new(
    "filter.greylist",
    Kind::Durations { count_min: 0, count_max: 1, seconds_max: 86_400 },
    "",
    "time for which unauthenticated mail of new clients without reverse DNS is deferred; empty: never",
);
pub const INVALID_FROM: Policy = Policy::new(
    "filter.invalid_from",
    ACTIONS,
    "junk",
    "action for mail from outside without From, with several, or with several domains in it",
);
pub const JUNK_IN_INBOX: Policy = Policy::new(
    "filter.junk_in_inbox",
    Kind::Boolean,
    "false",
    "whether mail for Junk is only marked and stays in INBOX, for users of POP3",
);
pub const LARGE_HEADER: Policy = Policy::new(
    "filter.large_header",
    ACTIONS,
    "junk",
    "action for mail from outside whose header is too large to be checked",
);
pub const MACROS: Policy =
    Policy::new("filter.macros", ATTACHMENT_ACTIONS, "quarantine", "action if clamd reports a document with macros");
pub const MALWARE: Policy =
    Policy::new("filter.malware", Kind::Word(&["reject", "quarantine"]), "reject", "action if clamd finds malware");
pub const PHISHING: Policy =
    Policy::new("filter.phishing", ATTACHMENT_ACTIONS, "junk", "action if clamd reports phishing");
pub const SPAM_JUNK_SCORE: Policy =
    Policy::number("filter.spam_junk_score", "points", "6", "score from which mail goes to Junk; 0: never");
pub const SPAM_REJECT_SCORE: Policy =
    Policy::number("filter.spam_reject_score", "points", "15", "score from which mail is rejected; 0: never");
pub const SPAM_SIGNATURE: Policy =
    Policy::new("filter.spam_signature", ATTACHMENT_ACTIONS, "junk", "action if a signature of clamd for spam matches");
pub const TRUSTED_SEALERS: Policy = Policy::new(
    "filter.trusted_sealers",
    Kind::Domains,
    "",
    "forwarders whose ARC seal is trusted if it says that DMARC passed",
);
pub const UNWANTED_PROGRAM: Policy = Policy::new(
    "filter.unwanted_program",
    ATTACHMENT_ACTIONS,
    "junk",
    "action if clamd reports a potentially unwanted application (PUA)",
);
