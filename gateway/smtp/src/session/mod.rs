//! An SMTP session: its states ([`state`]), the driver ([`conversation`]), AUTH ([`authentication`]) and the reception
//! of message data ([`reception`]).

mod authentication;
pub(crate) mod conversation;
mod reception;
mod screening;
pub(crate) mod state;
