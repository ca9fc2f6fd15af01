//! The submitter of a message, and the addresses it may send as.

use std::sync::Arc;

use securanet_gateway::{
    mail::name::lookup_form,
    model::{
        AccountId, Address, StoreError, TenantId,
        account::AccountRef,
        directory,
        policy::Scope,
        sending::{RelayGrant, SenderPermission},
    },
    store::client::{AccountLocation, StoreClient},
};

use crate::envelope::OutboundQueue;

/// An authenticated account, or a device with a relay grant.
#[derive(Clone, Debug)]
pub(crate) enum Principal {
    Account(Arc<directory::Account>),
    Device {
        grant: Arc<RelayGrant>,
        /// The envelope sender, which the grant allows.
        sender: Address,
    },
    /// A user of this machine.
    LocalUser {
        uid: u32,
        /// The envelope's sender, or the user's own address where that is null.
        sender: Address,
    },
}

/// Policies for an account's submissions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Policies {
    pub(crate) copy_to_sent: bool,
    pub(crate) hide_client: bool,
    /// 0: unlimited.
    pub(crate) messages_per_hour: u64,
    /// 0: unlimited.
    pub(crate) recipients_per_hour: u64,
}

/// The submitter of one message.
pub(crate) struct Submitter {
    pub(crate) principal: Principal,
    /// The queue for its outgoing mail.
    pub(crate) outbound_queue: OutboundQueue,
    pub(crate) policies: Policies,
    pub(super) store: StoreClient,
    /// The envelope sender, once checked. From usually has the same address.
    admitted: Option<(Address, SenderPermission)>,
}

/// The value of a policy for an account; empty if the store does not know the policy.
pub(super) async fn policy(store: &StoreClient, key: &str, account: AccountId) -> Result<String, StoreError> {
    store.policy(key, Scope::Account(account)).await
}

impl Policies {
    pub(crate) async fn of(store: &StoreClient, account: AccountId) -> Result<Self, StoreError> {
        let (copy_to_sent, hide_client, messages_per_hour, recipients_per_hour) = tokio::try_join!(
            policy(store, "submission.copy_to_sent", account),
            policy(store, "submission.hide_client", account),
            policy(store, "submission.messages_per_hour", account),
            policy(store, "submission.recipients_per_hour", account),
        )?;
        Ok(Self {
            copy_to_sent: copy_to_sent == "true",
            hide_client: hide_client == "true",
            messages_per_hour: messages_per_hour.parse().unwrap_or(0),
            recipients_per_hour: recipients_per_hour.parse().unwrap_or(0),
        })
    }

    /// The limits of a device are in its grant.
    pub(crate) const fn of_device() -> Self {
        Self { copy_to_sent: false, hide_client: false, messages_per_hour: 0, recipients_per_hour: 0 }
    }
}

/// The name in logs.
impl std::fmt::Display for Submitter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.principal {
            Principal::Account(account) => account.address.fmt(f),
            Principal::Device { grant, .. } => write!(f, "relay {}", grant.name),
            Principal::LocalUser { uid, .. } => write!(f, "local user {uid}"),
        }
    }
}

/// Whether devices of a grant may send as an address, in its exact or normalised form.
pub(super) fn covers(grant: &RelayGrant, address: &Address) -> bool {
    grant.may_send_as(address) || lookup_form(address).is_some_and(|form| grant.may_send_as(&form))
}

impl Submitter {
    pub(crate) const fn new(
        store: StoreClient,
        principal: Principal,
        outbound_queue: OutboundQueue,
        policies: Policies,
    ) -> Self {
        Self { principal, outbound_queue, policies, store, admitted: None }
    }

    /// Records its permission for the envelope sender, for the check of From.
    pub(super) fn admit_sender(&mut self, address: &Address, right: SenderPermission) {
        self.admitted = Some((address.clone(), right));
    }

    /// Whether it may send as this address.
    pub(super) async fn right(&self, address: &Address) -> Result<SenderPermission, StoreError> {
        if let Some((admitted, right)) = &self.admitted
            && admitted == address
        {
            return Ok(*right);
        }
        match &self.principal {
            Principal::Account(account) => self.store.sender_right(account.id, address).await,
            Principal::Device { grant, .. } if covers(grant, address) => Ok(SenderPermission::SendAs),
            Principal::Device { .. } => Ok(SenderPermission::Refused),
            Principal::LocalUser { .. } => Ok(SenderPermission::SendAs),
        }
    }

    /// Whether it may send as this address without a Sender field.
    pub(super) async fn may_send_as(&self, address: &Address) -> Result<bool, StoreError> {
        Ok(matches!(self.right(address).await?, SenderPermission::Own | SenderPermission::SendAs))
    }

    /// Its own address, for a missing From and for Sender.
    pub(crate) fn address(&self) -> &Address {
        match &self.principal {
            Principal::Account(account) => &account.address,
            Principal::Device { sender, .. } | Principal::LocalUser { sender, .. } => sender,
        }
    }

    /// The display name; empty if there is none.
    pub(super) fn display_name(&self) -> &str {
        match &self.principal {
            Principal::Account(account) => &account.display_name,
            Principal::Device { .. } | Principal::LocalUser { .. } => "",
        }
    }

    /// The envelope sender, if it is one of its addresses.
    pub(super) fn sender(&self) -> &Address {
        self.admitted.as_ref().map_or_else(|| self.address(), |(address, _)| address)
    }

    /// The account whose Sent mailbox gets a copy, if policy says so, and its tenant.
    pub(crate) fn sent_to(&self) -> Option<(AccountLocation, TenantId)> {
        let Principal::Account(account) = &self.principal else { return None };
        let id = AccountRef { id: account.id, epoch: account.epoch };
        let place = AccountLocation { group: self.outbound_queue.group, account: id };
        self.policies.copy_to_sent.then_some((place, self.outbound_queue.tenant))
    }

    /// Its account, if it has logged in.
    pub(crate) const fn account(&self) -> Option<&Arc<directory::Account>> {
        if let Principal::Account(account) = &self.principal { Some(account) } else { None }
    }

    /// Whether it is authenticated (RFC 3848).
    pub(crate) const fn is_authenticated(&self) -> bool {
        matches!(self.principal, Principal::Account(_))
    }
}
