//! Queries about counters, bans, restrictions of accounts and DMARC reports.

use crate::{
    AccountId, Address, Answer, DomainName, StoreError, UnixMillis,
    directory::{DirectoryAnswer, DirectoryQuery},
    dmarc_report::DmarcReport,
    protection::{Changes, Cursor, ProtectionAnswer as A, ProtectionQuery as Q, Restrictions, Settings, Suspicion},
    sending::Network,
};

const fn wrap(query: Q) -> DirectoryQuery {
    DirectoryQuery::Protection(query)
}

fn part(answer: Answer) -> Result<A, StoreError> {
    match answer {
        Answer::Directory(DirectoryAnswer::Protection(answer)) => Ok(*answer),
        other => Err(super::unexpected(&other)),
    }
}

typed_queries! {
    DirectoryQuery;

    /// [`ProtectionQuery::Changes`](Q::Changes).
    fn protection_changes(after: Cursor) -> Changes {
        Q::Changes(after); A::Changes(value) => value
    }
    /// [`ProtectionQuery::Settings`](Q::Settings).
    fn protection_settings() -> Settings {
        Q::Settings; A::Settings(value) => value
    }
    /// [`ProtectionQuery::Restrictions`](Q::Restrictions).
    fn restrictions(account: AccountId) -> (Restrictions, u64) {
        Q::Restrictions(account); A::Restrictions(found, credential_version) => (found, credential_version)
    }
    /// [`ProtectionQuery::Suspects`](Q::Suspects).
    fn suspects() -> Vec<(Address, Suspicion)> {
        Q::Suspects; A::Suspects(value) => value
    }
    /// [`ProtectionQuery::HiddenClients`](Q::HiddenClients).
    fn hidden_clients(since: UnixMillis) -> Vec<Network> {
        Q::HiddenClients(since); A::HiddenClients(value) => value
    }
    /// [`ProtectionQuery::List`](Q::List).
    fn list_without_members(address: Address) -> Option<(Option<Address>, bool)> {
        Q::List(address); A::List(value) => value
    }
    /// [`ProtectionQuery::DmarcReportsDue`](Q::DmarcReportsDue).
    fn dmarc_reports_due(now: UnixMillis) -> Vec<(u32, DomainName)> {
        Q::DmarcReportsDue(now); A::DmarcReportsDue(value) => value
    }
    /// [`ProtectionQuery::DmarcReport`](Q::DmarcReport).
    fn dmarc_report(day: u32, domain: DomainName) -> Option<DmarcReport> {
        Q::DmarcReport(day, domain); A::DmarcReport(value) => value
    }
}
