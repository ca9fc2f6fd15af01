//! Queries to the directory group.

use crate::{
    AccountId, Address, Answer, DomainName, StoreError, UnixMillis,
    directory::{
        Account, Alias, Cluster, Credentials, DirectoryAnswer as A, DirectoryQuery as Q, Domain, Forwarding, List,
        Page, Resolution,
    },
    dkim::DkimKey,
    lifecycle::{EnrolmentSecret, Lifecycle},
    nodes::{Authority, JoinToken, Node},
    policy::Scope,
    sending::{Grant, RelayGrant, SenderPermission},
    sts::StsPolicyRow,
    tls_report::TlsReport,
};

const fn wrap(query: Q) -> Q {
    query
}

fn part(answer: Answer) -> Result<A, StoreError> {
    match answer {
        Answer::Directory(answer) => Ok(answer),
        other => Err(super::unexpected(&other)),
    }
}

typed_queries! {
    Q;

    /// [`DirectoryQuery::Cluster`](Q::Cluster).
    fn cluster() -> Option<Cluster> {
        Q::Cluster; A::Cluster(value) => value
    }
    /// [`DirectoryQuery::Resolve`](Q::Resolve).
    fn resolve(address: Address) -> Resolution {
        Q::Resolve(address); A::Resolution(value) => value
    }
    /// [`DirectoryQuery::ResolvePostmaster`](Q::ResolvePostmaster).
    fn resolve_postmaster() -> Resolution {
        Q::ResolvePostmaster; A::Resolution(value) => value
    }
    /// [`DirectoryQuery::Credentials`](Q::Credentials).
    fn credentials(login_name: String) -> Option<Box<Credentials>> {
        Q::Credentials(login_name); A::Credentials(value) => value
    }
    /// [`DirectoryQuery::AccountById`](Q::AccountById).
    fn account_by_id(id: AccountId) -> Option<Account> {
        Q::AccountById(id); A::Account(value) => value
    }
    /// [`DirectoryQuery::AccountByAddress`](Q::AccountByAddress).
    fn account_by_address(address: Address) -> Option<Account> {
        Q::AccountByAddress(address); A::Account(value) => value
    }
    /// [`DirectoryQuery::Domain`](Q::Domain).
    fn domain(name: DomainName) -> Option<Domain> {
        Q::Domain(name); A::Domain(value) => value
    }
    /// [`DirectoryQuery::Domains`](Q::Domains).
    fn domains(page: Page) -> Vec<Domain> {
        Q::Domains(page); A::Domains(value) => value
    }
    /// [`DirectoryQuery::Accounts`](Q::Accounts).
    fn accounts(domain: Option<DomainName>, page: Page) -> Vec<Account> {
        Q::Accounts(domain, page); A::Accounts(value) => value
    }
    /// [`DirectoryQuery::Aliases`](Q::Aliases).
    fn aliases(page: Page) -> Vec<Alias> {
        Q::Aliases(page); A::Aliases(value) => value
    }
    /// [`DirectoryQuery::Lists`](Q::Lists).
    fn lists(page: Page) -> Vec<List> {
        Q::Lists(page); A::Lists(value) => value
    }
    /// [`DirectoryQuery::List`](Q::List).
    fn list(address: Address) -> Option<List> {
        Q::List(address); A::List(value) => value
    }
    /// [`DirectoryQuery::Policy`](Q::Policy).
    fn policy(key: &str, scope: Scope) -> Option<(String, Option<Scope>)> {
        Q::Policy(key.to_owned(), scope); A::Policy(value) => value
    }
    /// [`DirectoryQuery::Policies`](Q::Policies).
    fn policies() -> Vec<(String, Scope, String)> {
        Q::Policies; A::Policies(value) => value
    }
    /// [`DirectoryQuery::SenderPermission`](Q::SenderPermission).
    fn sender_permission(account: AccountId, address: Address) -> SenderPermission {
        Q::SenderPermission(account, address); A::SenderPermission(value) => value
    }
    /// [`DirectoryQuery::SendingGrants`](Q::SendingGrants).
    fn sending_grants(account: AccountId) -> Vec<Grant> {
        Q::SendingGrants(account); A::SendingGrants(value) => value
    }
    /// [`DirectoryQuery::RelayGrants`](Q::RelayGrants).
    fn relay_grants() -> Vec<RelayGrant> {
        Q::RelayGrants; A::RelayGrants(value) => value
    }
    /// [`DirectoryQuery::DkimKeys`](Q::DkimKeys).
    fn dkim_keys(domain: DomainName) -> Vec<DkimKey> {
        Q::DkimKeys(domain); A::DkimKeys(value) => value
    }
    /// [`DirectoryQuery::StsPolicy`](Q::StsPolicy).
    fn sts_policy(domain: DomainName) -> Option<StsPolicyRow> {
        Q::StsPolicy(domain); A::StsPolicy(value) => value
    }
    /// [`DirectoryQuery::TlsReport`](Q::TlsReport).
    fn tls_report(day: u32, domain: DomainName) -> Option<Box<TlsReport>> {
        Q::TlsReport { day, domain }; A::TlsReport(value) => value
    }
    /// [`DirectoryQuery::TlsReportsDue`](Q::TlsReportsDue).
    fn tls_reports_due(now: UnixMillis, rows_max: u32) -> Vec<(u32, DomainName)> {
        Q::TlsReportsDue { now, rows_max }; A::TlsReportsDue(value) => value
    }
    /// [`DirectoryQuery::TlsReportDomains`](Q::TlsReportDomains).
    fn tls_report_domains(day: u32, after: Option<DomainName>, rows_max: u32) -> Vec<DomainName> {
        Q::TlsReportDomains { day, after, rows_max }; A::TlsReportDomains(value) => value
    }
    /// [`DirectoryQuery::Forwarding`](Q::Forwarding).
    fn forwarding(account: AccountId) -> Option<Forwarding> {
        Q::Forwarding(account); A::Forwarding(value) => value
    }
    /// [`DirectoryQuery::Forwardings`](Q::Forwardings).
    fn forwardings(page: Page) -> Vec<(Account, Forwarding)> {
        Q::Forwardings(page); A::Forwardings(value) => value
    }
    /// [`DirectoryQuery::Nodes`](Q::Nodes).
    fn nodes() -> Vec<Node> {
        Q::Nodes; A::Nodes(value) => value
    }
    /// [`DirectoryQuery::Authority`](Q::Authority).
    fn authority() -> Option<Authority> {
        Q::Authority; A::Authority(value) => value
    }
    /// [`DirectoryQuery::JoinTokens`](Q::JoinTokens).
    fn join_tokens() -> Vec<JoinToken> {
        Q::JoinTokens; A::JoinTokens(value) => value
    }
    /// [`DirectoryQuery::Lifecycle`](Q::Lifecycle).
    fn lifecycle() -> Lifecycle {
        Q::Lifecycle; A::Lifecycle(value) => value
    }
    /// [`DirectoryQuery::EnrolmentSecrets`](Q::EnrolmentSecrets).
    fn enrolment_secrets() -> Vec<EnrolmentSecret> {
        Q::EnrolmentSecrets; A::EnrolmentSecrets(value) => value
    }
}
