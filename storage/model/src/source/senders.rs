//! The senders that an entry accepts, from [`Level::SENDER_RULES`](crate::level::Level::SENDER_RULES) on.

use serde::{Deserialize, Serialize};

use super::RecipientRule;
use crate::{Address, directory::Destinations};

/// The senders that a user, a group or a contact accepts. They apply to that entry alone: a list that contains it leaves
/// it out. The address of a list stands for its members.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SenderRules {
    /// Whether the sender must be authenticated.
    pub needs_authentication: bool,
    /// Only these senders; `None`: all. An address of a local domain counts only if it is authenticated.
    pub permitted: Option<Vec<Address>>,
    /// Never these senders.
    pub refused: Vec<Address>,
}

/// The sender of a message, as far as it is known at RCPT.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MailSender {
    /// `None` for the null sender.
    pub address: Option<Address>,
    /// Whether this server or Exchange has authenticated it.
    pub is_authenticated: bool,
}

/// What applies to one sender's mail for a local address.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Admission {
    /// The rule of the address itself.
    pub rule: RecipientRule,
    /// If some recipients behind the address do not accept the sender: the others.
    pub remaining: Option<Destinations>,
}

impl From<RecipientRule> for Admission {
    fn from(rule: RecipientRule) -> Self {
        Self { rule, remaining: None }
    }
}
