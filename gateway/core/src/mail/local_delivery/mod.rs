//! Plans what happens to a message for local addresses, wherever it comes from. Pure functions without I/O.
//!
//! | stage | decides |
//! |---|---|
//! | [`Lookup`] | what the directory's response means for an address; role addresses fall back to the postmaster |
//! | [`Copies`] | one copy for each account, with its header fields, duplicate key and quota rule |
//! | [`Copies::request`] | the commands: Deliver for one group, FanOut for several |
//! | [`ForwardedRecipient`], [`LoopCheck`] | sender and DSN options of forwarded mail, and whether it was here before |
//! | [`CopyResult`] | what the store's reply means for a copy |
//!
//! Callers query the directory, commit the commands, and translate results into SMTP replies or queue results. All
//! differences between them are properties of their [`Source`]. A filter belongs between the first two stages, where the
//! content is durable and nothing is committed.

mod copies;
mod forwarding;
mod keys;
mod log;
mod lookup;
mod request;
mod result;
#[cfg(test)]
mod tests;

pub(crate) use self::lookup::{OVER_QUOTA_PERMANENT, OVER_QUOTA_POLICY};
pub use self::{
    copies::{Copies, Recipient, SPAM_FIELD, Source, deliver_to, recipient_prefix},
    forwarding::{ForwardedRecipient, LoopCheck, destination_of, forwarded_options, origin_of, sender_to_look_up},
    keys::{duplicate_key, forwarding_key, once_key, queued_delivery_key},
    log::logged_addresses,
    lookup::{Lookup, Undeliverable, is_role, quota_account},
    request::Request,
    result::{CopyResult, Deferral, copy_result},
};
#[doc(hidden)]
pub use crate::compat::over_quota::{is_over_quota_permanent, over_quota_policy};
