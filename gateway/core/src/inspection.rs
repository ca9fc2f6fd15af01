//! The interface between SMTP and the checks of incoming mail.

use std::net::IpAddr;

use securanet_model::ReversePath;

use crate::store::BoxFuture;

/// What is known about a message before its content.
#[derive(Clone, Debug)]
pub struct Arrival {
    /// Its queue ID.
    pub id: String,
    /// The client's address.
    pub peer: IpAddr,
    /// The client's name in EHLO.
    pub helo: String,
    /// Its envelope sender.
    pub sender: ReversePath,
    /// The client is a server of this organisation, so its address says nothing about the sender.
    pub is_relayed: bool,
}

/// The result of the checks.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Report {
    /// Header fields for the copies of local accounts, each with its CRLF.
    pub fields: String,
}

/// Checks messages.
pub trait Inspector: Send + Sync {
    /// Begins a message.
    fn begin(&self, arrival: Arrival) -> Box<dyn Inspection>;
}

/// The checks of one message, which has CRLF line endings.
pub trait Inspection: Send + Sync {
    /// Reads the next bytes. Returns what to store instead of them, if that differs.
    fn read(&mut self, bytes: &[u8]) -> Option<Vec<u8>>;

    /// Ends the message. Returns the bytes that are still to be stored, and the checks, which limit their own time.
    fn finish(self: Box<Self>) -> (Vec<u8>, BoxFuture<'static, Report>);
}
