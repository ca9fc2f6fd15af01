//! An SMTP session: its states ([`state`]), the driver ([`conversation`]), AUTH ([`authentication`]), the reception
//! of message data ([`reception`]), and the changes of milters to it ([`edits`]).

mod authentication;
pub(crate) mod conversation;
mod edits;
mod reception;
mod screening;
pub(crate) mod state;
