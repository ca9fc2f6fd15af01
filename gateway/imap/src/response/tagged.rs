//! Tagged responses, and their creation from refusals and errors.
//!
//! Clients get fixed texts; the details of store errors are logged.

use std::borrow::Cow;

use securanet_gateway::{
    listener::line::StreamError,
    model::{
        StoreError,
        account::AccountRefusal,
        limits::{MESSAGE_INSTANCES_MAX, MESSAGES_PER_REQUEST_MAX},
    },
};

use super::Code;
use crate::{
    error::ImapError,
    grammar::{SyntaxError, command::MailboxArgError},
};

/// `OK`, `NO` or `BAD`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Status {
    Ok,
    No,
    Bad,
}

impl Status {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::No => "NO",
            Self::Bad => "BAD",
        }
    }
}

/// The status response that completes a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Tagged {
    pub(crate) status: Status,
    pub(crate) code: Option<Code>,
    pub(crate) text: Cow<'static, str>,
}

impl Tagged {
    pub(crate) fn ok(text: impl Into<Cow<'static, str>>) -> Self {
        Self { status: Status::Ok, code: None, text: text.into() }
    }

    pub(crate) fn no(text: impl Into<Cow<'static, str>>) -> Self {
        Self { status: Status::No, code: None, text: text.into() }
    }

    pub(crate) fn bad(text: impl Into<Cow<'static, str>>) -> Self {
        Self { status: Status::Bad, code: None, text: text.into() }
    }

    pub(crate) fn code(mut self, code: Code) -> Self {
        self.code = Some(code);
        self
    }
}

/// Reason why a command handler ends early.
#[derive(Debug)]
pub(crate) enum CommandError {
    /// The command is completed with this response; the session continues.
    Refused(Tagged),
    /// The session ends.
    Fatal(ImapError),
}

impl From<Tagged> for CommandError {
    fn from(tagged: Tagged) -> Self {
        Self::Refused(tagged)
    }
}

impl From<ImapError> for CommandError {
    fn from(error: ImapError) -> Self {
        Self::Fatal(error)
    }
}

impl From<StreamError> for CommandError {
    fn from(error: StreamError) -> Self {
        Self::Fatal(error.into())
    }
}

impl From<SyntaxError> for CommandError {
    fn from(error: SyntaxError) -> Self {
        Self::Refused(error.into())
    }
}

impl From<MailboxArgError> for CommandError {
    fn from(error: MailboxArgError) -> Self {
        Self::Refused(Tagged::no(error.to_string()).code(Code::CANNOT))
    }
}

impl From<AccountRefusal> for CommandError {
    fn from(refusal: AccountRefusal) -> Self {
        Self::Refused(refusal.into())
    }
}

impl From<StoreError> for CommandError {
    fn from(error: StoreError) -> Self {
        Self::Refused(error.into())
    }
}

impl From<SyntaxError> for Tagged {
    fn from(error: SyntaxError) -> Self {
        Self::bad(error.to_string())
    }
}

impl From<AccountRefusal> for Tagged {
    fn from(refusal: AccountRefusal) -> Self {
        use AccountRefusal as R;
        let code = match &refusal {
            R::NoAccount | R::WrongEpoch(_) => Code::UNAVAILABLE,
            R::NoMailbox => Code::NON_EXISTENT,
            R::MailboxExists => Code::ALREADY_EXISTS,
            R::SpecialUseTaken => Code::USE_ATTRIBUTE,
            R::Inbox | R::BelowItself | R::NotSent => Code::CANNOT,
            R::HasChildren => Code::HAS_CHILDREN,
            R::TooMany(_) | R::NoUidsLeft => Code::LIMIT,
            R::OverQuota => Code::OVER_QUOTA,
            R::Locked => Code::IN_USE,
        };
        let text = match refusal {
            R::NoAccount => "Account temporarily unavailable, try again",
            R::WrongEpoch(_) => "Account is being moved, try again",
            R::NoMailbox => "Mailbox doesn't exist",
            R::MailboxExists => "Mailbox already exists",
            R::SpecialUseTaken => "Another mailbox already has this special-use attribute",
            R::Inbox => "INBOX can't be deleted or replaced",
            R::HasChildren => "Mailbox has children, delete or rename them first",
            R::BelowItself => "Can't rename mailbox under itself",
            R::TooMany(MESSAGE_INSTANCES_MAX) => {
                let text =
                    format!("Account has the maximum of {MESSAGE_INSTANCES_MAX} messages with copies, expunge some");
                return Self::no(text).code(code);
            }
            R::TooMany(MESSAGES_PER_REQUEST_MAX) => "Too many messages in one command, select fewer",
            R::TooMany(limit) => return Self::no(format!("Limit of {limit} exceeded")).code(code),
            R::OverQuota => "Quota exceeded (mailbox for user is full)",
            R::Locked => "Mailbox is locked by another session",
            R::NoUidsLeft => "Mailbox has no UIDs left",
            R::NotSent => "Message was not sent",
        };
        Self::no(text).code(code)
    }
}

impl From<StoreError> for Tagged {
    fn from(error: StoreError) -> Self {
        use StoreError as S;
        match &error {
            S::Unavailable(_) | S::Draining | S::Busy | S::NotLeader { .. } | S::NeedsUpgrade { .. } => {
                tracing::info!(%error, "store unavailable");
                Self::no("Service temporarily unavailable, try again").code(Code::UNAVAILABLE)
            }
            S::DiskFull { .. } => {
                tracing::error!(%error, "store accepts no mail: free disk space on the data directory");
                Self::no("Out of disk space").code(Code::UNAVAILABLE)
            }
            S::TooLarge { limit_bytes } => {
                Self::no(format!("Message size exceeds the limit of {limit_bytes} bytes")).code(Code::TOO_BIG)
            }
            S::NotFound => Self::no("Message no longer exists").code(Code::EXPUNGE_ISSUED),
            S::Damaged(_) => {
                tracing::error!(%error, "stored data corrupted: run `securanet scrub`");
                Self::no("Stored data is corrupted, see the server log").code(Code::CORRUPTION)
            }
            S::NoGroup(_) | S::Internal(_) => {
                tracing::error!(%error, "store request failed with an internal error");
                Self::no("Internal error occurred. Refer to server log for more information.").code(Code::SERVER_BUG)
            }
        }
    }
}
