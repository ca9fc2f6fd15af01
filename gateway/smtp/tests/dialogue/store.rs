//! The test store with ann's account, and a script for addresses, quotas, replies to deliveries, and faults.

use std::{
    collections::HashMap,
    ops::Deref,
    sync::{Arc, LazyLock, Mutex, MutexGuard},
    time::Duration,
};

use securanet_gateway::{
    login::make_verifiers,
    model::{
        AccountId, Address, Answer, Command, DomainId, DomainName, EmailId, Epoch, Freshness, GroupId, MailboxId,
        Query, Reply, StoreError, TenantId, Uid,
        account::{AccountAnswer, AccountCommand, AccountQuery, AccountRefusal, AccountReply, QuotaUsage, UidMap},
        delivery::{DeliverReply, Delivered, QueueCommand, QueueReply},
        directory::{
            DirectoryAnswer, DirectoryCommand, DirectoryQuery, Domain, ForwardingTarget, LocalRecipient, Quota,
            Resolution, Verifiers,
        },
        outbound::{AcceptedItem, OutboundCommand, OutboundReply},
        request::{DomainUsage, Topic},
        sending::{RelayGrant, SenderPermission},
    },
    store::BoxFuture,
};
use securanet_test_store::{Call, Queried, TestStore};

const ANN: AccountId = AccountId::new(1);

static SESAME: LazyLock<Verifiers> = LazyLock::new(|| make_verifiers("sesame", true).unwrap());

/// Result of commits.
#[derive(Clone, Default)]
pub(crate) enum Commits {
    /// All commands succeed.
    #[default]
    Keep,
    /// Each Deliver has these outcomes.
    Outcomes(Vec<Delivered>),
    /// Each command has this reply.
    Reply(Reply),
    /// They fail.
    Fail(StoreError),
    /// They never complete.
    Hang,
}

/// What the hooks of the store do.
#[derive(Default)]
pub(crate) struct Script {
    pub(crate) addresses: HashMap<String, Resolution>,
    pub(crate) postmaster: Option<Resolution>,
    pub(crate) usage: HashMap<u64, QuotaUsage>,
    pub(crate) over_quota_reply: Option<&'static str>,
    /// Policies with a non-default value.
    pub(crate) policies: HashMap<&'static str, &'static str>,
    /// Permissions of ann to send as others.
    pub(crate) rights: HashMap<&'static str, SenderPermission>,
    pub(crate) relays: Vec<RelayGrant>,
    pub(crate) domains: Vec<Domain>,
    pub(crate) domain_usage: Vec<DomainUsage>,
    pub(crate) not_accepting: Option<StoreError>,
    pub(crate) directory_fails: Option<StoreError>,
    pub(crate) put_fails: Option<StoreError>,
    pub(crate) write_fails: Option<StoreError>,
    pub(crate) finish_fails: Option<StoreError>,
    pub(crate) commits: Commits,
    /// The refusal of a copy in Sent, if it is to fail.
    pub(crate) add_sent_copy: Option<AccountRefusal>,
    /// Groups without a majority.
    pub(crate) lost: Vec<GroupId>,
    /// A shard whose accounts have moved away.
    pub(crate) left: Option<GroupId>,
    /// Duration of a commit.
    pub(crate) commit_takes: Duration,
    /// The nearest replica is stale.
    pub(crate) stale: bool,
}

/// The store and its script.
#[derive(Clone)]
pub(crate) struct Scripted {
    store: Arc<TestStore>,
    script: Arc<Mutex<Script>>,
}

pub(crate) fn account(id: u64, group: u32) -> LocalRecipient {
    LocalRecipient {
        account: AccountId::new(id),
        tenant: TenantId::new(1),
        domain: DomainId::new(1),
        group: GroupId::new(group),
        epoch: Epoch::new(1),
        address: Address::parse(&format!("user{id}@example.org")).unwrap(),
        folder: None,
        list_owner: None,
    }
}

/// A forwarding target.
pub(crate) fn onward(by: &str, to: &str) -> ForwardingTarget {
    ForwardingTarget {
        address: Address::parse(to).unwrap(),
        by: Address::parse(by).unwrap(),
        tenant: TenantId::new(1),
        group: GroupId::new(2),
        through_list: false,
        list_owner: None,
    }
}

pub(crate) fn domain(id: u32, quota: Quota) -> Domain {
    let name = DomainName::parse(&format!("d{id}.example")).unwrap();
    Domain { id: DomainId::new(id), tenant: TenantId::new(1), name, catch_all: None, quota }
}

impl Deref for Scripted {
    type Target = Arc<TestStore>;

    fn deref(&self) -> &Self::Target {
        &self.store
    }
}

impl Scripted {
    /// ann (group 1, password `sesame`) and bob (group 2) of example.org, a list of both, sue who is suspended, a
    /// postmaster.
    pub(crate) fn new() -> Self {
        let store = TestStore::new();
        store.create_domain("example.org");
        let ann = store.create_account("ann@example.org", Some(SESAME.clone()));
        assert_eq!(ann.id, ANN);
        let display_name = Some("Ann \"A\" Lee".to_owned());
        store.change_directory(DirectoryCommand::UpdateAccount {
            account: ANN,
            display_name,
            status: None,
            quota: None,
        });
        store.edit_answers(|_, answer| move_ann(answer));
        let script = Arc::new(Mutex::new(Script::new()));
        let own = script.clone();
        store.fail(move |call| own.lock().unwrap().failure(call));
        let own = script.clone();
        store.delay(move |call| own.lock().unwrap().delay(call));
        let own = script.clone();
        store.script_answers(move |queried| own.lock().unwrap().answer(queried));
        let own = script.clone();
        store.script_replies(move |_, command| own.lock().unwrap().reply(command));
        Self { store: Arc::new(store), script }
    }

    pub(crate) fn script(&self) -> MutexGuard<'_, Script> {
        self.script.lock().unwrap()
    }

    /// Sets ann's password again, which ends her sessions.
    pub(crate) fn change_password(&self) {
        self.change_directory(DirectoryCommand::SetPassword { account: ANN, password: Some(SESAME.clone()) });
    }

    /// Ends a move of ann's account, and with it her sessions.
    pub(crate) fn move_account(&self) {
        self.announce_move(ANN);
    }

    /// Notifies watchers of a change to the scripted directory.
    pub(crate) fn directory_changed(&self) {
        self.notify(Topic::Directory);
    }
}

impl Script {
    fn new() -> Self {
        let local = |accounts: &[LocalRecipient]| Resolution::Local(accounts.to_vec().into());
        let addresses = [
            ("ann@example.org", local(&[account(1, 1)])),
            ("bob@example.org", local(&[account(2, 2)])),
            ("eve@example.org", local(&[account(5, 1)])),
            ("all@example.org", local(&[account(1, 1), account(2, 2)])),
            ("sue@example.org", Resolution::Suspended),
        ];
        Self {
            addresses: addresses.map(|(address, resolution)| (address.to_owned(), resolution)).into(),
            postmaster: Some(local(&[account(9, 1)])),
            ..Self::default()
        }
    }

    fn failure(&self, call: Call<'_>) -> Option<StoreError> {
        let without_majority = |group| Some(StoreError::Unavailable(format!("group {group} has no leader")));
        match call {
            Call::Execute(request) if self.lost.contains(&request.group) => without_majority(request.group),
            Call::Execute(_) => match &self.commits {
                Commits::Fail(error) => Some(error.clone()),
                _ => None,
            },
            Call::Query(queried) if self.lost.contains(&queried.group) && queried.freshness != Freshness::Any => {
                without_majority(queried.group)
            }
            Call::Query(Queried { query: Query::Directory(_), .. }) => self.directory_fails.clone(),
            Call::Accepting => self.not_accepting.clone(),
            Call::Put => self.put_fails.clone(),
            Call::Write { piece, .. } => {
                assert!(!piece.is_empty());
                self.write_fails.clone()
            }
            Call::Finish => self.finish_fails.clone(),
            Call::Open | Call::Read(_) => panic!("SMTP reads no mail"),
            Call::Query(_) | Call::Answer(_) => None,
        }
    }

    fn delay(&self, call: Call<'_>) -> Option<BoxFuture<'static, ()>> {
        match (call, &self.commits) {
            (Call::Execute(_), Commits::Hang) => Some(Box::pin(std::future::pending())),
            (Call::Execute(_), _) => Some(Box::pin(tokio::time::sleep(self.commit_takes))),
            _ => None,
        }
    }

    fn answer(&self, queried: &Queried) -> Option<Answer> {
        if self.stale
            && queried.freshness != Freshness::Now
            && let Some(answer) = stale_answer(&queried.query)
        {
            return Some(answer);
        }
        match &queried.query {
            Query::Directory(query) => self.directory(query).map(Answer::Directory),
            Query::Account(..) if self.left == Some(queried.group) => {
                Some(Answer::Account(AccountAnswer::Refused(AccountRefusal::WrongEpoch(Epoch::new(2)))))
            }
            Query::Account(account, AccountQuery::Quota) => {
                let usage = self.usage.get(&account.id.get()).copied().unwrap_or_default();
                Some(Answer::Account(AccountAnswer::Quota(usage)))
            }
            Query::DomainUsage if queried.group == GroupId::new(1) => {
                Some(Answer::DomainUsage(self.domain_usage.clone()))
            }
            _ => None,
        }
    }

    fn directory(&self, query: &DirectoryQuery) -> Option<DirectoryAnswer> {
        Some(match query {
            DirectoryQuery::Resolve(address) => {
                let is_local = address.domain().as_str().ends_with("example.org");
                let absent = if is_local { Resolution::Unknown } else { Resolution::Foreign };
                DirectoryAnswer::Resolution(self.addresses.get(&address.canonical()).cloned().unwrap_or(absent))
            }
            DirectoryQuery::ResolvePostmaster => {
                DirectoryAnswer::Resolution(self.postmaster.clone().unwrap_or(Resolution::Unknown))
            }
            DirectoryQuery::Policy(key, _) if key == "smtp.over_quota_reply" => {
                DirectoryAnswer::Policy(self.over_quota_reply.map(|value| (value.to_owned(), None)))
            }
            DirectoryQuery::Policy(key, _) => {
                DirectoryAnswer::Policy(Some(((*self.policies.get(key.as_str())?).to_owned(), None)))
            }
            DirectoryQuery::Domains(page) if !self.domains.is_empty() => {
                let rest = self.domains.iter().filter(|domain| Some(domain.name.as_str()) > page.after.as_deref());
                DirectoryAnswer::Domains(rest.cloned().collect())
            }
            DirectoryQuery::SenderPermission(_, address) => {
                DirectoryAnswer::SenderPermission(*self.rights.get(address.canonical().as_str())?)
            }
            DirectoryQuery::RelayGrants => DirectoryAnswer::RelayGrants(self.relays.clone()),
            _ => return None,
        })
    }

    fn reply(&self, command: &Command) -> Option<Reply> {
        match &self.commits {
            Commits::Outcomes(outcomes) => Some(Reply::Deliver(DeliverReply::Outcomes(outcomes.clone()))),
            Commits::Reply(reply) => Some(reply.clone()),
            Commits::Keep | Commits::Fail(_) | Commits::Hang => self.success(command),
        }
    }

    /// The scripted recipients are in no shard, so the engine would refuse mail for them.
    fn success(&self, command: &Command) -> Option<Reply> {
        let stored = |at: usize| Delivered::Stored {
            mailbox: MailboxId::new(1),
            uid: Uid::new(u32::try_from(at).unwrap() + 1),
            email: EmailId::new(1),
        };
        Some(match command {
            Command::Deliver(deliver) => {
                Reply::Deliver(DeliverReply::Outcomes((0..deliver.to.len()).map(stored).collect()))
            }
            Command::Queue(QueueCommand::FanOut(_)) => Reply::Queue(QueueReply::Queued(1)),
            Command::Outbound(OutboundCommand::Accept(_)) => {
                Reply::Outbound(OutboundReply::Accepted(vec![AcceptedItem { item: 1, repeat: false }]))
            }
            Command::Account(_, AccountCommand::KeepSent { .. }) => Reply::Account(match &self.add_sent_copy {
                Some(refusal) => AccountReply::Refused(refusal.clone()),
                None => AccountReply::Uids(UidMap { to: vec![Uid::new(1)], ..UidMap::default() }),
            }),
            _ => return None,
        })
    }
}

/// Gives ann's account the location that her scripted address has.
fn move_ann(answer: &mut Answer) {
    let ann = match answer {
        Answer::Directory(DirectoryAnswer::Credentials(Some(credentials))) => &mut credentials.account,
        Answer::Directory(DirectoryAnswer::Account(Some(account))) => account,
        _ => return,
    };
    LocalRecipient { group: ann.group, epoch: ann.epoch, .. } = account(1, 1);
}

/// A stale replica: no accounts, and full mailboxes.
fn stale_answer(query: &Query) -> Option<Answer> {
    Some(match query {
        Query::Directory(DirectoryQuery::Resolve(_)) => {
            Answer::Directory(DirectoryAnswer::Resolution(Resolution::Unknown))
        }
        Query::Directory(DirectoryQuery::ResolvePostmaster) => {
            Answer::Directory(DirectoryAnswer::Resolution(Resolution::Foreign))
        }
        Query::Directory(DirectoryQuery::SenderPermission(..)) => {
            Answer::Directory(DirectoryAnswer::SenderPermission(SenderPermission::Refused))
        }
        Query::Account(_, AccountQuery::Quota) => {
            let quota = Quota { bytes_max: Some(1), messages_max: Some(1) };
            Answer::Account(AccountAnswer::Quota(QuotaUsage { bytes: 2, messages: 2, quota }))
        }
        _ => return None,
    })
}
