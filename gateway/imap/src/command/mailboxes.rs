//! CREATE, DELETE, RENAME, SUBSCRIBE, UNSUBSCRIBE (RFC 9051 6.3.4 to 6.3.8, RFC 6154 5, RFC 8474 4.2).

use securanet_gateway::model::{
    SpecialUse,
    account::{AccountCommand, AccountReply},
};

use crate::{
    grammar::command::MailboxArg,
    mailbox::Account,
    response::{Code, CommandError, Tagged, mailbox_object_id},
    session::Session,
};

/// `CREATE`
pub(crate) async fn create(
    session: &mut Session,
    account: &Account,
    mailbox: &MailboxArg,
    special_use: Result<Option<SpecialUse>, ()>,
) -> Result<Tagged, CommandError> {
    let name = mailbox.name(session.out.enabled.utf8)?;
    let Ok(special_use) = special_use else {
        return Err(Tagged::no("Special-use attribute not supported").code(Code::USE_ATTRIBUTE).into());
    };
    match account.change(AccountCommand::CreateMailbox { name, special_use }).await? {
        AccountReply::Created(mailbox) => {
            let code = Code::mailbox_id(&mailbox_object_id(account.id(), mailbox));
            Ok(Tagged::ok("Create completed").code(code))
        }
        _ => Err(crate::mailbox::unexpected_reply()),
    }
}

/// `DELETE`
pub(crate) async fn delete(
    session: &mut Session,
    account: &Account,
    mailbox: &MailboxArg,
) -> Result<Tagged, CommandError> {
    let name = mailbox.name(session.out.enabled.utf8)?;
    account.delete_mailbox(&name).await?;
    Ok(Tagged::ok("Delete completed"))
}

/// `RENAME`
pub(crate) async fn rename(
    session: &mut Session,
    account: &Account,
    from: &MailboxArg,
    to: &MailboxArg,
) -> Result<Tagged, CommandError> {
    let from = from.name(session.out.enabled.utf8)?;
    let to = to.name(session.out.enabled.utf8)?;
    account.rename_mailbox(&from, &to).await?;
    Ok(Tagged::ok("Rename completed"))
}

/// `SUBSCRIBE` and `UNSUBSCRIBE`
pub(crate) async fn subscribe(
    session: &mut Session,
    account: &Account,
    mailbox: &MailboxArg,
    subscribed: bool,
) -> Result<Tagged, CommandError> {
    let name = mailbox.name(session.out.enabled.utf8)?;
    account.change(AccountCommand::Subscribe { name, subscribed }).await?;
    Ok(Tagged::ok(if subscribed { "Subscribe completed" } else { "Unsubscribe completed" }))
}
