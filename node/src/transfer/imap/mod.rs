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
mod session;
#[cfg(test)]
mod tests;
mod value;

use anyhow::anyhow;

use self::{
    copy::Copier,
    journal::Journal,
    login::{Login, LoginError, read_secret},
    session::Session,
};
use super::{state, target::Target};
use crate::cli::Import;

/// Copies an account from an IMAP server.
pub(super) async fn import(import: &Import, server: &str, target: &mut Target) -> anyhow::Result<()> {
    let user = import.server.user.as_deref().unwrap_or(&import.address);
    let secret = read_secret(&import.server, user, server)?;
    let login = Login::new(server, &import.server, &import.address, secret)?;
    let journal = Journal::open(&state::file("imap", &format!("{}\0{server}\0{}", import.address, login.user))?)?;
    // The first failure is most often a wrong argument, so there are no more attempts.
    let session = Session::open(&login).await.map_err(|error| match error {
        LoginError::Temporary(why) => anyhow!("{why}"),
        LoginError::Permanent(error) => error,
    })?;
    Copier::new(login, session, journal, target)?.run().await
}
