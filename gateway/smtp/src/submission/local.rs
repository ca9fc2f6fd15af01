//! Submission by the machine's own users (cron, PHP, mailx), who have no password: the kernel identifies them at the
//! node's Unix socket.
//!
//! As with Postfix, any local user may send as any address to any address; the Received field names the user id.
//! Nothing of this is reachable over the network: only [`crate::Smtp::serve_local_user`] makes such a session.

use std::io::Write;

use securanet_gateway::model::{Address, DomainName, ReversePath, StoreError, TenantId, UnixMillis, outbound::Origin};

use super::{
    Submission,
    submitter::{Policies, Principal, Submitter},
};
use crate::{
    envelope::OutboundQueue,
    grammar::{ForwardPath, Hold},
    trace,
};

/// The tenant of senders in domains that the directory does not have: the one that the admin API creates domains in.
const TENANT: TenantId = TenantId::new(1);

/// A user of this machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LocalUser {
    /// The user id, as the kernel reports it for the socket's peer.
    pub uid: u32,
    /// The login name at the machine's mail domain; the author of messages without a From field.
    pub address: Address,
}

impl LocalUser {
    /// The Received field of a message from this user, with its CRLF.
    pub(crate) fn received(
        &self,
        hostname: &DomainName,
        id: &str,
        hold: Option<Hold>,
        recipient: Option<&ForwardPath>,
        at: UnixMillis,
    ) -> Vec<u8> {
        let mut field = Vec::with_capacity(256);
        // Writing to a Vec cannot fail.
        let _ = write!(field, "Received: by {hostname} (SecuraNET Mail, from userid {})\r\n\tid {id}", self.uid);
        if let Some(recipient) = recipient {
            let _ = write!(field, "\r\n\tfor <{recipient}>");
        }
        let _ = write!(field, "{};\r\n\t{}\r\n", trace::hold_comment(hold), trace::date_time(at));
        field
    }
}

impl Submission {
    pub(super) async fn local_user(&self, user: &LocalUser, sender: &ReversePath) -> Result<Submitter, StoreError> {
        let sender = match sender {
            ReversePath::Address(address) => address,
            ReversePath::Null | ReversePath::Literal(_) => &user.address,
        };
        let (tenant, owner) = match self.tenant(sender).await? {
            Some(tenant) => (tenant, sender),
            None => (self.tenant(&user.address).await?.unwrap_or(TENANT), &user.address),
        };
        let name = format!("local user {}", user.uid);
        let outlet = OutboundQueue { group: self.group(&name, owner).await?, tenant, origin: Origin::Relay(name) };
        let who = Principal::LocalUser { uid: user.uid, sender: sender.clone() };
        Ok(Submitter::new(self.store.clone(), who, outlet, Policies::of_device()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn received_field_of_a_local_user_names_the_user_id() {
        let user = LocalUser { uid: 33, address: Address::parse("www-data@example.org").unwrap() };
        let hostname = DomainName::parse("mail.example.org").unwrap();
        let field = user.received(&hostname, "7", None, None, UnixMillis::new(0));
        assert_eq!(
            String::from_utf8(field).unwrap(),
            "Received: by mail.example.org (SecuraNET Mail, from userid 33)\r\n\tid 7;\r\n\t\
             Thu, 01 Jan 1970 00:00:00 +0000\r\n"
        );
    }
}
