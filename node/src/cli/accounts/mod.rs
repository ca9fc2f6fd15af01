//! Commands for accounts, their addresses and contacts, and the sources that provide them.

pub(crate) mod account;
pub(crate) mod alias;
pub(crate) mod contact;
pub(crate) mod forward;
pub(crate) mod list;
pub(crate) mod mailbox;
pub(crate) mod moves;
pub(crate) mod password;
pub(crate) mod quota;
pub(crate) mod removed;
pub(crate) mod send_as;
pub(crate) mod source;
