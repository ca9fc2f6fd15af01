//! The grammar of LDAP (RFC 4511, RFC 4515): bytes in, values out, and the reverse. No I/O.
//!
//! Messages are read field by field, so their nesting cannot make the parser recurse; the depth of filters is limited.

pub mod ber;
pub mod control;
pub mod filter;
pub mod incoming;
pub mod request;
pub mod response;
pub mod update;

/// Why bytes or a text are not valid LDAP.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(pub &'static str);
