//! `securanet backup browse` and `restore`: one account of one snapshot. No log is replayed.

mod browse;
mod contents;
mod restore;
mod snapshot;
mod standing;

use clap::Args;
use securanet_backup::read::Moment;
use securanet_gateway::model::{MailboxName, UnixMillis};

pub(super) use self::{browse::browse, restore::restore};
use super::repository::{Selection, parse_moment};

/// An account in a backup.
#[derive(Debug, Args)]
struct Origin {
    /// The main address of the account, which may have been removed.
    address: String,
    /// The time, such as 3d or 2027-01-05T09:00:00Z. The first snapshot after it is read; `latest` is the newest one.
    #[arg(long, value_name = "TIME", default_value = "latest", value_parser = parse_moment)]
    at: Moment,
    /// Only the messages of this mailbox and of those below it.
    #[arg(long, value_parser = parse_mailbox)]
    mailbox: Option<MailboxName>,
    /// The id of the account, if several have had the address.
    #[arg(long, value_name = "ID")]
    account_id: Option<u64>,
    #[command(flatten)]
    backups: Selection,
}

/// Arguments of `backup browse`.
#[derive(Debug, Args)]
pub(crate) struct Browse {
    #[command(flatten)]
    origin: Origin,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Arguments of `backup restore`.
#[derive(Debug, Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    origin: Origin,
    /// Only the message with this id of `backup browse`, also if it was deleted; can be repeated.
    #[arg(long = "id", value_name = "ID", value_delimiter = ',', value_parser = parse_id)]
    ids: Vec<u64>,
    /// Also the messages that were deleted before that time.
    #[arg(long)]
    deleted: bool,
    /// Also the messages that arrived between that time and the snapshot.
    #[arg(long)]
    newer: bool,
    /// Put all messages into this mailbox, instead of their own.
    #[arg(long, value_name = "MAILBOX", value_parser = parse_mailbox)]
    into: Option<MailboxName>,
    /// Restore into this account, instead of the one with the same address.
    #[arg(long, value_name = "ADDRESS")]
    to: Option<String>,
    /// Do not ask for confirmation if the address now belongs to another account.
    #[arg(long)]
    yes: bool,
}

impl Origin {
    /// None for the newest snapshot.
    const fn time(&self) -> Option<UnixMillis> {
        match self.at {
            Moment::At(time) => Some(time),
            Moment::Latest => None,
        }
    }

    /// Whether `--mailbox` includes this one, without regard to case.
    fn includes(&self, mailbox: &MailboxName) -> bool {
        self.mailbox.as_ref().is_none_or(|top| is_within(mailbox, top))
    }

    /// The refusal of a `--mailbox` that includes nothing.
    fn no_mailbox(&self) -> anyhow::Error {
        let name = self.mailbox.as_ref().map_or("", MailboxName::as_str);
        anyhow::anyhow!("the snapshot has no mailbox {name:?}: `securanet backup browse` without --mailbox lists them")
    }
}

fn is_within(mailbox: &MailboxName, top: &MailboxName) -> bool {
    let name = mailbox.as_str().trim().to_lowercase();
    let rest = name.strip_prefix(top.as_str().to_lowercase().as_str());
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn parse_mailbox(text: &str) -> Result<MailboxName, String> {
    let name = text.trim_start_matches('\u{feff}').trim().trim_end_matches('/');
    MailboxName::parse(name).map_err(|error| error.to_string())
}

fn parse_id(text: &str) -> Result<u64, &'static str> {
    text.trim().parse().map_err(|_| "an id is a number in the first column of `securanet backup browse`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mailbox_includes_those_below_it_in_any_case() {
        let top = parse_mailbox(" projects/\r\n").unwrap();
        for (name, expected) in [("Projects", true), ("Projects/2027", true), ("Projects2", false), ("INBOX", false)] {
            assert_eq!(is_within(&MailboxName::parse(name).unwrap(), &top), expected, "{name}");
        }
    }
}
