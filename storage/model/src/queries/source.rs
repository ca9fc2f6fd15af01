//! Queries about sources, links and synchronised entries.

use crate::{
    AccountId, Address, Answer, StoreError,
    contacts::LocalEntry,
    directory::{DirectoryAnswer, DirectoryQuery},
    source::{
        Admission, EntryId, Link, LoginData, MailSender, RecipientRule, SenderRules, Source, SourceAnswer as A,
        SourceName, SourceQuery as Q, SourceState, StoredEntry,
    },
};

const fn wrap(query: Q) -> DirectoryQuery {
    DirectoryQuery::Source(query)
}

fn part(answer: Answer) -> Result<A, StoreError> {
    match answer {
        Answer::Directory(DirectoryAnswer::Source(answer)) => Ok(answer),
        other => Err(super::unexpected(&other)),
    }
}

typed_queries! {
    DirectoryQuery;

    /// [`SourceQuery::Sources`](Q::Sources).
    fn sources() -> Vec<Source> {
        Q::Sources; A::Sources(value) => value
    }
    /// [`SourceQuery::State`](Q::State).
    fn source_state(name: SourceName) -> SourceState {
        Q::State(name); A::State(value) => *value
    }
    /// [`SourceQuery::Login`](Q::Login).
    fn login(login_name: String) -> LoginData {
        Q::Login(login_name); A::Login(value) => *value
    }
    /// [`SourceQuery::Link`](Q::Link).
    fn link(account: AccountId) -> Option<Link> {
        Q::Link(account); A::Link(value) => value
    }
    /// [`SourceQuery::Entries`](Q::Entries).
    fn source_entries(name: SourceName, after: Option<EntryId>) -> Vec<StoredEntry> {
        Q::Entries(name, after); A::Entries(value) => value
    }
    /// [`SourceQuery::Existing`](Q::Existing).
    fn existing_addresses(addresses: Vec<Address>) -> Vec<(Address, Option<AccountId>)> {
        Q::Existing(addresses); A::Existing(value) => value
    }
    /// [`SourceQuery::Recipient`](Q::Recipient).
    fn recipient_rule(address: Address, sender: Option<Address>) -> RecipientRule {
        Q::Recipient { address, sender }; A::Recipient(value) => value
    }
    /// [`SourceQuery::Routes`](Q::Routes).
    fn exchange_routes(addresses: Vec<Address>) -> Vec<Option<String>> {
        Q::Routes(addresses); A::Routes(value) => value
    }
    /// [`SourceQuery::Local`](Q::Local).
    fn local_entries(after: Option<Address>) -> (Vec<LocalEntry>, Option<Address>) {
        Q::Local(after); A::Local(page, next) => (page, next)
    }
    /// [`SourceQuery::Publication`](Q::Publication).
    fn publication(name: SourceName) -> Option<String> {
        Q::Publication(name); A::Publication(value) => value
    }
    /// [`SourceQuery::Admission`](Q::Admission).
    fn admission(address: Address, sender: MailSender) -> Admission {
        Q::Admission(address, sender); A::Admission(value) => value
    }
    /// [`SourceQuery::SenderRules`](Q::SenderRules).
    fn sender_rules(name: SourceName, after: Option<EntryId>) -> Vec<(EntryId, SenderRules)> {
        Q::SenderRules(name, after); A::SenderRules(value) => value
    }
    /// [`SourceQuery::RoutesOfSubmitted`](Q::RoutesOfSubmitted).
    fn exchange_routes_of_submitted(addresses: Vec<Address>) -> Vec<Option<String>> {
        Q::RoutesOfSubmitted(addresses); A::Routes(value) => value
    }
    /// [`SourceQuery::TrustedRoute`](Q::TrustedRoute).
    fn trusted_route(name: SourceName) -> Option<String> {
        Q::TrustedRoute(name); A::TrustedRoute(value) => value
    }
}
