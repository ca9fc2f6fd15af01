//! Commands for installed systems: sendmail for local programs, and the man pages and shell completions that are made
//! from the definitions of the command line.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::Context;
use clap::{ArgAction, Args, CommandFactory, ValueEnum};

use crate::cli::Cli;

/// Options of `sendmail`, for the man page: `crate::sendmail` reads the command line, in the way of Postfix.
#[derive(Debug, Args)]
#[command(
    disable_help_flag = true,
    after_help = "Also called as `sendmail`; `mailq` lists the queue and `newaliases` does nothing, since /etc/aliases is \
                  read at each use. Other options of Postfix's sendmail are accepted and ignored.\n\nExit codes: 0 the \
                  message is stored or queued, 64 wrong usage, 65 wrong address or header, 67 unknown recipient, 69 \
                  refused, 75 temporary failure, 77 not permitted. If some recipients are refused, the others get the \
                  message."
)]
pub(crate) struct Sendmail {
    /// Recipients; a name without a domain is completed with the mail domain.
    recipients: Vec<String>,
    /// Read recipients from the To, Cc and Bcc fields too.
    #[arg(short = 't')]
    recipients_from_header: bool,
    /// A line with a single dot does not end the message; -oi is the same.
    #[arg(short = 'i')]
    ignore_dots: bool,
    /// Envelope sender; -r is the same. Default: the login name at the mail domain.
    #[arg(short = 'f', value_name = "ADDRESS")]
    sender: Option<String>,
    /// Full name of the sender, for messages without a From field.
    #[arg(short = 'F', value_name = "NAME")]
    full_name: Option<String>,
    /// Delivery reports: `never`, or a list of `success`, `failure` and `delay`.
    #[arg(short = 'N', value_name = "REPORTS")]
    notify: Option<String>,
    /// Part of the message that reports return: `full` or `hdrs`.
    #[arg(short = 'R', value_name = "PART")]
    return_part: Option<String>,
    /// Envelope id, which reports repeat.
    #[arg(short = 'V', value_name = "ID")]
    envelope_id: Option<String>,
    /// Mode: `m` submits a message (default), `s` speaks SMTP on standard input and output, `p` lists the queue.
    #[arg(short = 'b', value_name = "MODE")]
    mode: Option<String>,
    /// Print the SMTP session.
    #[arg(short = 'v')]
    verbose: bool,
    /// Print help.
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
}

/// Arguments of `completions`.
#[derive(Debug, Args)]
pub(crate) struct Completions {
    /// The shell.
    pub(crate) shell: Shell,
}

/// Shells with completions.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Shell {
    /// Bash.
    Bash,
    /// Z shell.
    Zsh,
    /// fish.
    Fish,
}

/// Arguments of `man-pages`.
#[derive(Debug, Args)]
pub(crate) struct ManPages {
    /// Directory for the man pages.
    pub(crate) directory: PathBuf,
}

/// `securanet completions`
pub(crate) fn completions(shell: Shell) {
    let shell = match shell {
        Shell::Bash => clap_complete::Shell::Bash,
        Shell::Zsh => clap_complete::Shell::Zsh,
        Shell::Fish => clap_complete::Shell::Fish,
    };
    clap_complete::generate(shell, &mut Cli::command(), "securanet", &mut io::stdout());
}

/// `securanet man-pages`
pub(crate) fn man_pages(directory: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), directory))
        .with_context(|| directory.display().to_string())
}
