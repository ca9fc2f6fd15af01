//! Test fixtures: a store with its service, a gateway that uses it, and a proxy that simulates network failures.

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use securanet_gateway::{
    clock,
    link::{self, Bounds, ClusterId, Credentials, Identity, Link},
    listener::connection::{DrainHandle, Shutdown},
    model::{
        Address, Command, DomainName, Execute, GroupId, MailboxId, MailboxName, StoreError, TenantId,
        account::{AccountAnswer, AccountCommand, AccountQuery, AccountRef, AccountReply, AppendMessage},
        content::Ingested,
        directory::{DirectoryCommand, DirectoryReply, Quota},
        dkim::PrivateKey,
        nodes::Authority,
    },
    store::{
        Store,
        client::{self, AccountLocation, StoreClient},
        remote::RemoteStore,
    },
};
use tempfile::TempDir;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::broadcast,
    task::{JoinHandle, JoinSet},
};

use crate::{
    cluster::{
        joining::{authority, join::Files},
        node_list::NodeList,
        service::Opened,
    },
    config::Config,
    status::startup::Startup,
    store::{local_store::LocalStore, store_service::StoreService},
};

/// Timeout of all steps; sufficient on a machine under load.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// A store in a temporary folder.
pub(super) struct TestStore {
    pub(super) local: LocalStore,
    pub(super) drain: DrainHandle,
    _tasks: JoinSet<()>,
    folder: TempDir,
}

impl TestStore {
    pub(super) async fn new() -> Self {
        Self::with("").await
    }

    /// With additional lines for the section `[store]`.
    pub(super) async fn with(store: &str) -> Self {
        let folder = tempfile::tempdir().expect("folder");
        let file = folder.path().join("node.toml");
        let text = format!("data_directory = \"data\"\n[store]\nshards = 1\ncache_bytes = 16_777_216\n{store}");
        fs::write(&file, text).expect("file");
        let config = Config::load(&file).expect("a valid file");
        let (drain, shutdown) = DrainHandle::new();
        let mut tasks = JoinSet::new();
        let local = LocalStore::open(&config, &Startup::new(), &shutdown, &mut tasks).await.expect("a store");
        Self { local, drain, _tasks: tasks, folder }
    }

    /// Stops the store before its folder is deleted: a store without its files aborts the process.
    pub(super) async fn close(self) {
        self.local.groups.shutdown().await.expect("closed");
    }

    /// The store for protocols in this process.
    pub(super) fn store(&self) -> Arc<dyn Store> {
        self.local.store.clone()
    }

    pub(super) fn credentials(&self, node: &str) -> Arc<Credentials> {
        let data = self.folder.path();
        credentials(data, node)
    }

    /// Starts the service with the certificate of this node.
    pub(super) async fn serve(&self, address: &str, node: &str) -> Served {
        Served::start(address, self.credentials(node), self.store()).await
    }

    /// A gateway that uses the stores at these addresses.
    pub(super) fn gateway(&self, addresses: &[String]) -> RemoteGateway {
        RemoteGateway::new(self.credentials("gateway"), addresses)
    }
}

/// A node certificate, signed by the CA in this folder, which is created if missing.
pub(super) fn credentials(folder: &Path, node: &str) -> Arc<Credentials> {
    let identity = Identity { node: node.parse().expect("a name"), cluster: ClusterId::new([1; 16]), replica: None };
    let certificate = folder.join("authority.pem");
    let key = folder.join("authority.key");
    if !certificate.exists() {
        let made = authority::make(identity.cluster).expect("authority");
        fs::write(&key, made.key.pkcs8()).expect("written");
        fs::write(&certificate, made.certificate).expect("written");
    }
    let certificate = fs::read_to_string(certificate).expect("read");
    let authority = Authority { certificate, key: PrivateKey::new(fs::read(key).expect("read")) };
    let files = Files::in_directory(&folder.join("nodes").join(node));
    let request = authority::request(&files.key().expect("key"), &identity.node).expect("request");
    files.write(&authority::sign(&authority, &identity, &request).expect("signed")).expect("written");
    files.credentials().expect("credentials")
}

/// A running service.
pub(super) struct Served {
    pub(super) address: SocketAddr,
    drain: DrainHandle,
    task: JoinHandle<()>,
}

impl Served {
    pub(super) async fn start(address: &str, credentials: Arc<Credentials>, store: Arc<dyn Store>) -> Self {
        // With an empty node list, all other nodes count as gateways.
        let node_list = NodeList::load(Path::new("/nowhere"), BTreeMap::new()).expect("empty");
        Self::start_with_nodes(address, credentials, store, Arc::new(node_list)).await
    }

    /// Starts the service with this node list.
    pub(super) async fn start_with_nodes(
        address: &str,
        credentials: Arc<Credentials>,
        store: Arc<dyn Store>,
        node_list: Arc<NodeList>,
    ) -> Self {
        let listener = TcpListener::bind(address).await.expect("bound");
        let address = listener.local_addr().expect("an address");
        let (drain, shutdown): (_, Shutdown) = DrainHandle::new();
        let opened: Opened = Arc::default();
        assert!(opened.set(store).is_ok());
        let routes = StoreService::routes(opened, node_list, Arc::default(), shutdown.clone());
        let served = link::Served::to_nodes(routes);
        let stop = shutdown.draining();
        let task = tokio::spawn(async move {
            link::serve(listener, credentials, served, Bounds::default(), stop).await.expect("served");
        });
        Self { address, drain, task }
    }

    /// Drains and stops the service.
    pub(super) async fn stop(self) {
        self.drain.begin();
        tokio::time::timeout(PATIENCE, self.task).await.expect("in time").expect("no panic");
    }
}

/// The remote store of a gateway.
pub(super) struct RemoteGateway {
    pub(super) store: Arc<RemoteStore>,
    keeping: JoinHandle<()>,
}

impl RemoteGateway {
    pub(super) fn new(credentials: Arc<Credentials>, addresses: &[String]) -> Self {
        let (store, keeping) = RemoteStore::new(&Link::new(credentials), addresses).expect("addresses");
        Self { store, keeping: tokio::spawn(keeping) }
    }

    pub(super) async fn reached(self) -> Self {
        eventually("the stores are reached", || self.store.unreachable().is_empty()).await;
        self
    }
}

impl Drop for RemoteGateway {
    fn drop(&mut self) {
        self.keeping.abort();
    }
}

/// Waits until a condition holds.
pub(super) async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let start = tokio::time::Instant::now();
    while !holds() {
        assert!(start.elapsed() < PATIENCE, "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// A TCP proxy that can break or freeze its connections.
pub(super) struct Proxy {
    pub(super) address: SocketAddr,
    cut: broadcast::Sender<()>,
    to_store: Arc<Direction>,
    to_gateway: Arc<Direction>,
    task: JoinHandle<()>,
}

/// One direction of all connections of a proxy.
#[derive(Default)]
struct Direction {
    is_silent: AtomicBool,
    bytes: AtomicUsize,
}

impl Proxy {
    pub(super) async fn to(target: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let address = listener.local_addr().expect("an address");
        let (cut, _) = broadcast::channel(1);
        let to_store = Arc::<Direction>::default();
        let to_gateway = Arc::<Direction>::default();
        let cutting = cut.clone();
        let directions = [to_store.clone(), to_gateway.clone()];
        let task = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let mut over = cutting.subscribe();
                let directions = directions.clone();
                tokio::spawn(async move {
                    tokio::select! {
                        _ = over.recv() => {}
                        () = forward(client, target, directions) => {}
                    }
                });
            }
        });
        Self { address, cut, to_store, to_gateway, task }
    }

    /// Breaks all connections. New ones are accepted.
    pub(super) fn cut(&self) {
        self.cut.send(()).ok();
    }

    /// Stops forwarding data without closing connections, or continues.
    pub(super) fn silence(&self, silent: bool) {
        self.to_store.is_silent.store(silent, Ordering::SeqCst);
        self.silence_store(silent);
    }

    /// The same only for data from the store.
    pub(super) fn silence_store(&self, silent: bool) {
        self.to_gateway.is_silent.store(silent, Ordering::SeqCst);
    }

    /// The bytes in both directions since the last call.
    pub(super) fn take_bytes(&self) -> usize {
        self.to_store.bytes.swap(0, Ordering::SeqCst) + self.to_gateway.bytes.swap(0, Ordering::SeqCst)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn forward(client: TcpStream, target: SocketAddr, [to_store, to_gateway]: [Arc<Direction>; 2]) {
    let Ok(server) = TcpStream::connect(target).await else { return };
    let (client_in, client_out) = client.into_split();
    let (server_in, server_out) = server.into_split();
    tokio::select! {
        () = copy(client_in, server_out, &to_store) => {}
        () = copy(server_in, client_out, &to_gateway) => {}
    }
}

async fn copy(
    mut from: tokio::net::tcp::OwnedReadHalf,
    mut to: tokio::net::tcp::OwnedWriteHalf,
    direction: &Direction,
) {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut buffer = vec![0; 64 << 10];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        direction.bytes.fetch_add(count, Ordering::SeqCst);
        while direction.is_silent.load(Ordering::SeqCst) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        if to.write_all(&buffer[..count]).await.is_err() {
            return;
        }
    }
}

/// An account and its INBOX.
#[derive(Clone, Copy)]
pub(super) struct Owner {
    pub(super) place: AccountLocation,
    pub(super) inbox: MailboxId,
}

/// Creates a domain with one account.
pub(super) async fn owner(store: &Arc<dyn Store>, domain: &str) -> Owner {
    let client = StoreClient::new(store.clone());
    let name = DomainName::parse(domain).expect("a name");
    let create = DirectoryCommand::CreateDomain { tenant: TenantId::new(1), name };
    assert!(matches!(client.directory(create).await, Ok(DirectoryReply::Domain(_))));
    let create = DirectoryCommand::CreateAccount {
        address: Address::parse(&format!("ann@{domain}")).expect("an address"),
        display_name: "Ann".to_owned(),
        password: None,
        quota: Quota::default(),
    };
    let Ok(DirectoryReply::Account(account)) = client.directory(create).await else { panic!("no account") };
    let place = AccountLocation { group: account.group, account: AccountRef { id: account.id, epoch: account.epoch } };
    let provision =
        AccountCommand::Provision { tenant: account.tenant, domain: account.domain, quota: Quota::default() };
    client.account(place, provision).await.expect("provisioned");
    let query = AccountQuery::MailboxByName(MailboxName::inbox());
    let Ok(AccountAnswer::Mailbox(Some(inbox))) = client.query_account(place, query).await else { panic!("no INBOX") };
    Owner { place, inbox: inbox.id }
}

/// Stores the content of a message.
pub(super) async fn put(store: &Arc<dyn Store>, message: &[u8]) -> Result<Ingested, StoreError> {
    let mut sink = store.put(TenantId::new(1), b"Received: here\r\n".to_vec(), Some(message.len() as u64)).await?;
    // In pieces that do not match the frame size.
    for piece in message.chunks(10_007) {
        sink.write(piece).await?;
    }
    sink.finish().await
}

/// A request that appends a message.
pub(super) fn append(owner: &Owner, ingested: Ingested) -> Execute {
    let messages = vec![AppendMessage { message: ingested.message, flags: Default::default() }];
    request(
        owner.place.group,
        Command::Account(owner.place.account, AccountCommand::Append { mailbox: owner.inbox, messages }),
    )
}

pub(super) fn request(group: GroupId, command: Command) -> Execute {
    let deadline = clock::now().plus_millis(30_000);
    Execute { group, request: client::request_id(), deadline, commands: vec![command] }
}

/// Number of messages in the INBOX.
pub(super) async fn count(store: &Arc<dyn Store>, owner: &Owner) -> u64 {
    let client = StoreClient::new(store.clone());
    let query = AccountQuery::MailboxById(owner.inbox);
    match client.query_account(owner.place, query).await {
        Ok(AccountAnswer::Mailbox(Some(inbox))) => inbox.messages,
        other => panic!("{other:?}"),
    }
}

/// The UID in the reply to an append.
pub(super) fn appended(outcome: Result<securanet_gateway::store::Executed, StoreError>) -> u32 {
    use securanet_gateway::model::Reply;
    match outcome.expect("committed").replies.as_slice() {
        [Reply::Account(AccountReply::Uids(map))] => map.to[0].get(),
        other => panic!("{other:?}"),
    }
}
