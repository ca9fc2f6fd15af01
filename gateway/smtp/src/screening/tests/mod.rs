//! The decisions of screening as tables, with a site in the test store.

mod actions;
mod commits;
mod parts;

use std::sync::Arc;

use securanet_gateway::{
    mail::{inspection::Outsider, local_delivery::ForwardedRecipient},
    model::{
        Address, DomainName,
        directory::{Account, LocalRecipient},
        outbound::{Notify, Origin},
        policy::{Policy, filter::MALWARE},
    },
};
use securanet_test_store::{Setup, TestStore};

use super::*;
use crate::{
    envelope::{Accepted, OutboundQueue},
    grammar::{ForwardPath, MailFrom, RcptTo},
    submission::submitter::{Policies, Principal},
};

const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 7));

/// `ann`, `bob` and `postmaster` of `example.org`, and `cid` of `other.example`, all in one shard.
struct Site {
    store: Arc<TestStore>,
    accounts: [Account; 4],
    protection: Arc<Protection>,
}

impl Site {
    fn new() -> Self {
        let store = Arc::new(TestStore::with(Setup { shards: 1, ..Setup::default() }));
        store.create_domain("example.org");
        store.create_domain("other.example");
        let accounts = ["ann@example.org", "bob@example.org", "cid@other.example", "postmaster@example.org"]
            .map(|address| store.create_account(address, None));
        Self { protection: Protection::new(store.client(), domain("mail.example.org")), store, accounts }
    }

    fn account(&self, local: &str) -> &Account {
        self.accounts.iter().find(|account| account.address.local() == local).unwrap()
    }

    /// Each recipient is an account, a remote address, or `NAME=TARGET,...`, where a target with `>` is forwarded. `ann` is
    /// the submitter.
    fn envelope(&self, recipients: &str, is_submitted: bool) -> Envelope {
        let ann = self.account("ann");
        let mut envelope = if is_submitted {
            let queue = OutboundQueue { group: ann.group, tenant: ann.tenant, origin: Origin::Account(ann.id) };
            let submitter = Submitter::new(
                self.store.client(),
                Principal::Account(Arc::new(ann.clone())),
                queue,
                Policies::of_device(),
            );
            Envelope::submitted(MailFrom::new(ReversePath::Address(ann.address.clone())), submitter, clock::now())
        } else {
            Envelope::new(MailFrom::new(ReversePath::Address(address("news@sender.example"))))
        };
        for text in recipients.split(' ') {
            let (to, accepted) = match text.split_once('=') {
                Some((name, targets)) => {
                    let to = address(&format!("{name}@example.org"));
                    (to.clone(), self.resolve(&to, targets))
                }
                None if text.contains('@') => {
                    (address(text), Accepted::Remote { destination: "remote.example".to_owned() })
                }
                None => (self.account(text).address.clone(), self.resolve(&ann.address, text)),
            };
            let rcpt = RcptTo {
                recipient: ForwardPath::Address(to),
                has_utf8: false,
                notify: Notify::Default,
                original: None,
            };
            envelope.add(rcpt, accepted).unwrap();
        }
        envelope
    }

    fn resolve(&self, by: &Address, targets: &str) -> Accepted {
        let local = |name| {
            let Account { id, tenant, domain, group, epoch, address, .. } = self.account(name).clone();
            LocalRecipient { account: id, tenant, domain, group, epoch, address, folder: None, list_owner: None }
        };
        let forwarded = |name| ForwardedRecipient {
            to: address(&format!("{name}@remote.example")),
            sender: ReversePath::Address(by.clone()),
            by: by.clone(),
            tenant: self.account("ann").tenant,
            group: self.account("ann").group,
            through_list: false,
            route: None,
        };
        Accepted::Local {
            accounts: targets.split(',').filter(|name| !name.starts_with('>')).map(local).collect(),
            onward: targets.split(',').filter_map(|name| name.strip_prefix('>')).map(forwarded).collect(),
            role: false,
        }
    }
}

fn address(text: &str) -> Address {
    Address::parse(text).unwrap()
}

fn domain(text: &str) -> DomainName {
    DomainName::parse(text).unwrap()
}

fn finding(rule: Rule) -> Finding {
    Finding { is_abuse: rule == Rule::Content(&MALWARE), ..Finding::new("check", "found", rule) }
}

fn outsider() -> Outsider {
    let author = Some(domain("news.sender.example"));
    Outsider { address: CLIENT, author, sealer: Some(domain("forwarder.example")), is_unidentified: false }
}

/// The report for a message from outside.
fn report(rules: &[Rule]) -> Report {
    Report { findings: rules.iter().copied().map(finding).collect(), outsider: Some(outsider()), ..Report::default() }
}
