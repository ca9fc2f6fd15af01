//! `securanet import ACCOUNT --imap HOST`: copies an account from another server.
//!
//! The server is only read. After an interruption the import continues with what is missing; while it runs, it reconnects by
//! itself. New messages that arrive at the server meanwhile are copied too.

mod connection;
mod copy;
mod folders;
mod journal;
mod login;
mod patience;
pub(crate) mod server;
mod session;
#[cfg(test)]
mod tests;
mod value;

use std::path::Path;

use anyhow::anyhow;

use self::{
    copy::Copier,
    journal::Journal,
    login::{Login, LoginError, read_secret},
    server::ImapServer,
    session::Session,
};
use super::{state, target::Target};

/// Copies an account from an IMAP server.
pub(super) async fn import(address: &str, host: &str, options: &ImapServer, target: &mut Target) -> anyhow::Result<()> {
    let user = options.user.as_deref().unwrap_or(address);
    let secret = read_secret(options, user, host)?;
    let login = Login::new(host, options, address, secret)?;
    let prefix = target.prefix().map(|prefix| format!("\0{}", prefix.as_str())).unwrap_or_default();
    let journal = match state::file("imap", &format!("{address}\0{host}\0{}{prefix}", login.user)) {
        Ok(path) => Journal::open(&path)?,
        Err(error) => {
            let cost = "a repeated import fetches all messages again, and copies no changed flags";
            target.summary.notes.push(format!("no journal is kept, so {cost}: {error:#}"));
            Journal::open(Path::new("/dev/null"))?
        }
    };
    // The first failure is most often a wrong argument, so there are no more attempts.
    let session = Session::open(&login).await.map_err(|error| match error {
        LoginError::Temporary(why) => anyhow!("{why}"),
        LoginError::Permanent(error) => error,
    })?;
    Copier::new(login, session, journal, target)?.run().await
}
