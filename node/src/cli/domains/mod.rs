//! Commands for domains, their DNS records and keys, and reports about them.

pub(crate) mod dkim;
pub(crate) mod dmarc_report;
pub(crate) mod domain;
pub(crate) mod tls_report;
