//! Permissions: the commands and queries that a store accepts from gateways and from other stores.
//!
//! Gateways are exposed to clients, so their keys are the easiest to steal. The key of a gateway does not permit to admit nodes,
//! to change other nodes, to read the CA's key, to purge deleted mail or to act as a store.
//! It permits everything else that the admin API of a gateway
//! offers; the manual lists it (operations, "A stolen key").

use std::sync::Arc;

use securanet_gateway::{
    link::{NodeName, PeerInfo},
    model::{
        Command, Query, Reply,
        deleted::{self, DeletedCommand},
        delivery::{QueueCommand, QueueQuery},
        directory::{DirectoryCommand, DirectoryQuery, DirectoryRefusal, DirectoryReply},
        lifecycle::LifecycleCommand,
        moves::{DirectoryStep, MoveCommand, MoveQuery},
        placement::PlacementCommand,
        policy::CLUSTER_PAUSED,
    },
};
use tonic::{Request, Status};

use crate::cluster::node_list::NodeList;

/// The nodes that may send a command or a query over the store service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Senders<'c> {
    /// Every node of the cluster.
    Nodes,
    /// Stores, and the gateway with this name.
    StoresAnd(&'c NodeName),
    /// Stores.
    Stores,
    /// None: only the store's own process may do it.
    NoNode,
}

/// The permissions of commands.
fn senders_of_command(command: &Command) -> Senders<'_> {
    match command {
        // Whatever a gateway deletes must stay recoverable.
        Command::Directory(DirectoryCommand::SetPolicy { key, .. }) if is_about_purging(key) => Senders::Stores,
        Command::Directory(command) => senders_of_directory_command(command),
        // Mail and its queues: the normal service of gateways.
        Command::Account(..)
        | Command::Deliver(_)
        | Command::Outbound(_)
        | Command::Contacts(..)
        | Command::Screening(_) => Senders::Nodes,
        Command::Queue(command) => match command {
            QueueCommand::FanOut(_) | QueueCommand::Release { .. } | QueueCommand::Discard(_) => Senders::Nodes,
            // Sent by the store that leads the queue's group, after delivery to other groups.
            QueueCommand::Settle { .. } => Senders::Stores,
        },
        Command::Deleted(command) => match command {
            DeletedCommand::Recover { .. }
            | DeletedCommand::RecoverAccount { .. }
            | DeletedCommand::FinishRecovery(_) => Senders::Nodes,
            DeletedCommand::Start
            | DeletedCommand::Purge { .. }
            | DeletedCommand::ClaimAccount { .. }
            | DeletedCommand::PurgeAccount(_)
            | DeletedCommand::ForgetAccount(_) => Senders::Stores,
        },
        // The admin API of a gateway requests and cancels moves; the leader of the source sends their steps.
        Command::Move(MoveCommand::Directory(DirectoryStep::Request { .. } | DirectoryStep::Cancel(_))) => {
            Senders::Nodes
        }
        Command::Move(_) | Command::RaiseLevel(_) => Senders::Stores,
        Command::Recover(_) | Command::RecoverByClock(..) => Senders::NoNode,
    }
}

fn is_about_purging(policy: &str) -> bool {
    [deleted::KEEP, deleted::BYTES_MAX, CLUSTER_PAUSED].contains(&policy)
}

const fn senders_of_directory_command(command: &DirectoryCommand) -> Senders<'_> {
    use DirectoryCommand as C;
    match command {
        // The admin API of a gateway.
        C::CreateDomain { .. }
        | C::UpdateDomain { .. }
        | C::DeleteDomain { .. }
        | C::CreateAccount { .. }
        | C::CreateAccountIn { .. }
        | C::UpdateAccount { .. }
        | C::DeleteAccount { .. }
        | C::SetPassword { .. }
        | C::AddAppPassword { .. }
        | C::RemoveAppPassword { .. }
        | C::CreateAlias(_)
        | C::CreateAliasAnywhere(_)
        | C::DeleteAlias { .. }
        | C::PutList(_)
        | C::PutListAnywhere(_)
        | C::SetListMember { .. }
        | C::DeleteList { .. }
        | C::SetPolicy { .. }
        | C::GrantSending(_)
        | C::RevokeSending(_)
        | C::PutRelay(_)
        | C::DeleteRelay { .. }
        | C::SetForwarding { .. }
        | C::PutDkimKey { .. }
        | C::SetDkimState { .. }
        | C::DeleteDkimKey { .. }
        | C::SendTlsReports { .. } => Senders::Nodes,
        // The admin API, logins and synchronisation of a gateway.
        C::Source(_) | C::Protection(_) => Senders::Nodes,
        // Results of outbound delivery.
        C::PutStsPolicy(_) | C::CountTls(_) | C::TakeTlsReport { .. } | C::SettleTlsReport { .. } => Senders::Nodes,
        // The admin API of a gateway. Only stores can know where replicas are and how far they got.
        C::Placement(PlacementCommand::Add(_) | PlacementCommand::Set(_) | PlacementCommand::SetSourceRule { .. }) => {
            Senders::Nodes
        }
        C::Placement(_) => Senders::Stores,
        C::UpdateNode(facts) if facts.store => Senders::Stores,
        C::UpdateNode(facts) => Senders::StoresAnd(&facts.name),
        C::SetNodeState { name, .. } | C::Lifecycle(LifecycleCommand::ForgetGateway { name, .. }) => {
            Senders::StoresAnd(name)
        }
        C::Initialise { .. }
        | C::FoundCluster(_)
        | C::SetAuthority(_)
        | C::PutJoinToken(_)
        | C::Join { .. }
        | C::Lifecycle(_) => Senders::Stores,
    }
}

/// The permissions of queries.
const fn senders_of_query(query: &Query) -> Senders<'_> {
    match query {
        Query::Directory(query) => senders_of_directory_query(query),
        Query::Account(..)
        | Query::Screening(_)
        | Query::Deleted(_)
        | Query::Contacts(..)
        | Query::Outbound(_)
        | Query::DomainUsage
        | Query::Totals => Senders::Nodes,
        Query::Queue(query) => match query {
            QueueQuery::Depth | QueueQuery::Held { .. } => Senders::Nodes,
            QueueQuery::Pending { .. } => Senders::Stores,
        },
        Query::Move(MoveQuery::Page { .. }) | Query::Blobs { .. } | Query::BlobsReachable(_) => Senders::Stores,
        Query::Move(_) => Senders::Nodes,
    }
}

const fn senders_of_directory_query(query: &DirectoryQuery) -> Senders<'_> {
    use DirectoryQuery as Q;
    match query {
        Q::Cluster
        | Q::Resolve(_)
        | Q::ResolvePostmaster
        | Q::Credentials(_)
        | Q::AccountById(_)
        | Q::AccountByAddress(_)
        | Q::Domain(_)
        | Q::Domains(_)
        | Q::Accounts(..)
        | Q::Aliases(_)
        | Q::Lists(_)
        | Q::List(_)
        | Q::Policy(..)
        | Q::Policies
        | Q::SenderPermission(..)
        | Q::SendingGrants(_)
        | Q::RelayGrants
        | Q::DkimKeys(_)
        | Q::StsPolicy(_)
        | Q::TlsReport { .. }
        | Q::TlsReportsDue { .. }
        | Q::TlsReportDomains { .. }
        | Q::Forwarding(_)
        | Q::Forwardings(_)
        | Q::Nodes
        | Q::Source(_)
        | Q::Protection(_)
        | Q::Changes(_)
        | Q::Placement(_)
        | Q::Lifecycle => Senders::Nodes,
        Q::JoinTokens | Q::EnrolmentSecrets => Senders::Stores,
        Q::Authority => Senders::NoNode,
    }
}

/// The node that sent a request.
pub(crate) struct Sender {
    node: NodeName,
    is_store: bool,
}

impl Sender {
    /// The node in the client certificate of the request. A node that this store does not know yet counts as a gateway.
    pub(crate) fn of<T>(request: &Request<T>, node_list: &NodeList) -> Result<Self, Status> {
        let peer = request.extensions().get::<PeerInfo>();
        let peer = peer.ok_or_else(|| Status::unauthenticated("no client certificate"))?;
        let node = peer.identity.node.clone();
        Ok(Self { is_store: node_list.is_store(&node), node })
    }

    /// Whether it is in this store's list of stores.
    pub(crate) const fn is_store(&self) -> bool {
        self.is_store
    }

    fn is_one_of(&self, senders: Senders<'_>) -> bool {
        match senders {
            Senders::Nodes => true,
            Senders::StoresAnd(name) => self.is_store || self.node == *name,
            Senders::Stores => self.is_store,
            Senders::NoNode => false,
        }
    }

    /// The replies if the request has a command that this node may not send; then none of its commands is executed. All releases
    /// show this kind of refusal to the operator.
    pub(crate) fn refuse(&self, commands: &[Command]) -> Option<Vec<Reply>> {
        let refused = commands.iter().find(|command| !self.is_one_of(senders_of_command(command)))?;
        tracing::warn!(node = %self.node, "command refused: not permitted for a gateway");
        let what = match refused {
            Command::Deleted(_) => "purge deleted mail",
            Command::Directory(DirectoryCommand::SetPolicy { .. }) => "set this policy",
            _ => "change the cluster or other nodes",
        };
        let why = format!("a gateway may not {what}: run this command on a store");
        let refusal = DirectoryRefusal::Node { name: self.node.clone(), why };
        Some(vec![Reply::Directory(DirectoryReply::Refused(refusal)); commands.len()])
    }

    /// Refuses a query that this node may not send.
    pub(crate) fn check_query(&self, query: &Query) -> Result<(), Status> {
        if self.is_one_of(senders_of_query(query)) {
            return Ok(());
        }
        tracing::warn!(node = %self.node, "query refused: not permitted for a gateway");
        Err(Status::permission_denied("only stores may read this: run the command on a store"))
    }
}

/// Restricts a service to stores of the cluster: a gateway must not vote or replicate.
pub(crate) fn stores_only(node_list: Arc<NodeList>) -> impl Fn(Request<()>) -> Result<Request<()>, Status> + Clone {
    move |request: Request<()>| {
        let sender = Sender::of(&request, &node_list)?;
        if sender.is_store {
            Ok(request)
        } else {
            Err(Status::permission_denied(format!("node {} is not in this store's list of stores", sender.node)))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use securanet_gateway::{
        link::{ClusterId, Identity},
        model::{
            AccountId, DomainName, Epoch, GroupId, ReplicaId, UnixMillis,
            account::{AccountCommand, AccountQuery, AccountRef},
            dkim::PrivateKey,
            level::Level,
            nodes::{Authority, JoinToken, Node, NodeFacts, NodeState},
            outbound::{OutboundCommand, OutboundQuery},
            request::Recover,
        },
    };
    use tonic::Code;

    use super::*;

    fn name(name: &str) -> NodeName {
        name.parse().expect("a name")
    }

    fn sender(node: &str, is_store: bool) -> Sender {
        Sender { node: name(node), is_store }
    }

    fn facts(node: &str, store: bool) -> NodeFacts {
        let site = "north".parse().expect("a name");
        NodeFacts { name: name(node), site, store, gateway: true, address: None }
    }

    fn set_state(node: &str) -> DirectoryCommand {
        DirectoryCommand::SetNodeState { name: name(node), state: NodeState::Removed }
    }

    /// Commands that give control of the cluster.
    fn of_stores() -> Vec<Command> {
        let token = JoinToken { digest: [1; 32], expires: UnixMillis::new(1), replaces: None };
        let authority = Authority { certificate: String::new(), key: PrivateKey::new(vec![1]) };
        let directory = [
            DirectoryCommand::Initialise { cluster: [1; 16], content_key: [1; 32], login_key: [1; 32], shards: 1 },
            DirectoryCommand::FoundCluster(facts("g", false)),
            DirectoryCommand::SetAuthority(authority),
            DirectoryCommand::PutJoinToken(JoinToken { replaces: Some(name("a")), ..token.clone() }),
            DirectoryCommand::PutJoinToken(token),
            DirectoryCommand::Join { token: [1; 32], key: [1; 32], facts: facts("g", false) },
            DirectoryCommand::UpdateNode(facts("a", true)),
            DirectoryCommand::UpdateNode(facts("g", true)),
            DirectoryCommand::UpdateNode(facts("other-gateway", false)),
            DirectoryCommand::Placement(PlacementCommand::Start),
            DirectoryCommand::Placement(PlacementCommand::Forget {
                group: GroupId::new(1),
                replica: ReplicaId::new(1),
            }),
            set_state("a"),
            set_state("other-gateway"),
        ];
        let settle = QueueCommand::Settle { target: GroupId::new(1), sequence: 1, refused: Vec::new() };
        let others = [Command::Queue(settle), Command::RaiseLevel(Level::NEWEST)];
        directory.into_iter().map(Command::Directory).chain(others).collect()
    }

    fn account() -> AccountRef {
        AccountRef { id: AccountId::new(1), epoch: Epoch::new(1) }
    }

    #[test]
    fn commands_that_control_the_cluster_are_accepted_from_stores_alone() {
        for command in of_stores() {
            let command = [command];
            assert!(sender("g", false).refuse(&command).is_some(), "{command:?}");
            assert!(sender("a", true).refuse(&command).is_none(), "{command:?}");
        }
        let recover = [Command::Recover(Recover::Queues { shards: 1 })];
        assert!(sender("a", true).refuse(&recover).is_some(), "only a recovery writes it to the log");
        let by_clock = [Command::RecoverByClock(securanet_gateway::clock::now(), Recover::Queues { shards: 1 })];
        assert!(sender("a", true).refuse(&by_clock).is_some());
    }

    #[test]
    fn gateway_can_recover_deleted_mail_but_not_destroy_it() {
        let id = account().id;
        let set = |key: &str| {
            let scope = securanet_gateway::model::policy::Scope::Cluster;
            Command::Directory(DirectoryCommand::SetPolicy { key: key.to_owned(), scope, value: None })
        };
        let purges = [
            DeletedCommand::Purge { account: id, emails: Vec::new() },
            DeletedCommand::ClaimAccount { account: id, removed: UnixMillis::new(1) },
            DeletedCommand::PurgeAccount(id),
            DeletedCommand::ForgetAccount(id),
        ];
        let policies = [deleted::KEEP, deleted::BYTES_MAX, CLUSTER_PAUSED].map(set);
        for command in purges.map(Command::Deleted).into_iter().chain(policies) {
            let command = [command];
            assert!(sender("g", false).refuse(&command).is_some(), "{command:?}");
            assert!(sender("a", true).refuse(&command).is_none(), "{command:?}");
        }
        let allowed = [
            Command::Deleted(DeletedCommand::Recover { account: account(), emails: Vec::new(), into: None }),
            Command::Deleted(DeletedCommand::RecoverAccount { account: id, address: None }),
            Command::Deleted(DeletedCommand::FinishRecovery(id)),
            set("queue.retry_after"),
        ];
        assert_eq!(sender("g", false).refuse(&allowed), None);
    }

    #[test]
    fn commands_of_normal_service_are_accepted_from_gateways() {
        let domain = DomainName::parse("example.org").expect("a name");
        let commands = [
            Command::Account(account(), AccountCommand::Remove),
            Command::Outbound(OutboundCommand::Forget),
            Command::Directory(DirectoryCommand::DeleteDomain { name: domain }),
            Command::Directory(DirectoryCommand::CountTls(Vec::new())),
            Command::Directory(DirectoryCommand::UpdateNode(facts("g", false))),
            Command::Directory(set_state("g")),
            Command::Directory(DirectoryCommand::Placement(PlacementCommand::SetSourceRule {
                source: "corp".parse().expect("a name"),
                under: String::new(),
                placement: None,
            })),
        ];
        assert_eq!(sender("g", false).refuse(&commands), None);
    }

    #[test]
    fn queries_are_accepted_by_role() {
        let allowed = [
            Query::Account(account(), AccountQuery::Mailboxes),
            Query::Outbound(OutboundQuery::Depth),
            Query::Queue(QueueQuery::Depth),
            Query::DomainUsage,
            Query::Totals,
            Query::Directory(DirectoryQuery::Cluster),
            Query::Directory(DirectoryQuery::Nodes),
        ];
        for query in allowed {
            assert!(sender("g", false).check_query(&query).is_ok(), "{query:?}");
        }
        let of_stores = [
            Query::Queue(QueueQuery::Pending { rows_max: 1 }),
            Query::Blobs { after: None, rows_max: 1 },
            Query::BlobsReachable(Vec::new()),
            Query::Directory(DirectoryQuery::JoinTokens),
        ];
        for query in of_stores {
            assert!(sender("g", false).check_query(&query).is_err(), "{query:?}");
            assert!(sender("a", true).check_query(&query).is_ok(), "{query:?}");
        }
        let authority = Query::Directory(DirectoryQuery::Authority);
        assert!(sender("a", true).check_query(&authority).is_err(), "a store reads its own replica");
    }

    #[test]
    fn replication_is_open_to_stores_alone() {
        let folder = tempfile::tempdir().expect("folder");
        let node_list = Arc::new(NodeList::load(folder.path(), BTreeMap::new()).expect("empty"));
        let node = |facts, replica| Node { facts, state: NodeState::Active, replica, joined: UnixMillis::new(5) };
        let nodes = [node(facts("a", true), Some(ReplicaId::new(1))), node(facts("g", false), None)];
        node_list.update(&nodes).expect("stored");
        let pass = stores_only(node_list);
        let request = |node: &str| {
            let identity = Identity { node: name(node), cluster: ClusterId::new([1; 16]), replica: None };
            let mut request = Request::new(());
            let address = "127.0.0.1:1".parse().expect("an address");
            request.extensions_mut().insert(PeerInfo { identity: Arc::new(identity), address });
            request
        };
        let code = |request| pass(request).err().map(|status| status.code());
        assert_eq!(code(request("a")), None);
        assert_eq!(code(request("g")), Some(Code::PermissionDenied));
        assert_eq!(code(request("unknown")), Some(Code::PermissionDenied));
        assert_eq!(code(Request::new(())), Some(Code::Unauthenticated));
    }
}
