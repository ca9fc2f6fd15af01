//! Redirected mail (RFC 5322 3.6.6): a user sends a received message on unchanged, with its author in From and the user's
//! own address in Resent-From.
//!
//! An account may do this for authors outside the cluster's domains. Another address of these domains needs a grant to
//! send as it: otherwise any user could write in the name of a colleague. The domain of From never signs such mail,
//! because its content is not checked.

use securanet_gateway::model::{Address, DomainName, StoreError, queries};

use super::submitter::{Principal, Submitter};

/// Domains that are looked up for an author: its own and the nearest parents. DKIM keys apply to as many.
const DOMAINS_MAX: usize = 5;

/// The redirection of one message; without effect if the message has no Resent-From of the submitter.
pub(super) struct Redirect<'a> {
    submitter: &'a Submitter,
    resent_from: &'a [Address],
}

impl<'a> Redirect<'a> {
    /// From the addresses in Resent-From, all of which the submitter must be allowed to use.
    pub(super) async fn of(submitter: &'a Submitter, resent_from: &'a [Address]) -> Result<Self, StoreError> {
        for address in resent_from {
            if !submitter.may_send_as(address).await? {
                return Ok(Self { submitter, resent_from: &[] });
            }
        }
        Ok(Self { submitter, resent_from })
    }

    /// Whether this is the redirection of another author's message.
    pub(super) fn is_for(&self, author: &Address) -> bool {
        !self.resent_from.is_empty() && !self.resent_from.contains(author)
    }

    /// Whether the submitter may redirect a message with this author or sender, which it may not send as.
    pub(super) async fn allows(&self, author: &Address) -> Result<bool, StoreError> {
        let is_account = matches!(self.submitter.principal, Principal::Account(_));
        Ok(is_account && self.is_for(author) && !self.is_local(author.domain()).await?)
    }

    /// Whether the domain or a parent of it belongs to the cluster.
    async fn is_local(&self, domain: &DomainName) -> Result<bool, StoreError> {
        let parent = |domain: &DomainName| DomainName::parse(domain.as_str().split_once('.')?.1).ok();
        for domain in std::iter::successors(Some(domain.clone()), parent).take(DOMAINS_MAX) {
            if self.submitter.store.read_nearby(queries::domain(domain)).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
