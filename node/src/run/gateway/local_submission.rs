//! The Unix socket where the machine's own users submit mail without a password (see [`crate::sendmail`]).
//!
//! The kernel identifies the user at the other end (SO_PEERCRED). Only the machine's own node has the socket: the one
//! whose node file is [`SYSTEM_FILE`], or one that systemd gives a runtime directory.
//!
//! A node that cannot open it runs without it, and logs why: mail from elsewhere matters more.

use std::{
    collections::HashMap,
    env, fs, io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    os::unix::{fs::PermissionsExt, net::UnixStream as BlockingStream},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use securanet_gateway::{
    listener::{
        ListenerSettings,
        connection::{Connection, Shutdown},
    },
    model::{Address, DomainName, StoreError, directory::Page, queries},
    store::client::StoreClient,
};
use securanet_smtp::{LocalUser, Smtp};
use tokio::{
    io::AsyncWriteExt,
    net::{UnixListener, UnixStream},
    task::{Id, JoinSet},
};
use tracing::Instrument;

use crate::{
    config::node_file::SYSTEM_FILE,
    sendmail::{self, ORIGIN},
};

/// Debian's file with the domain of bare local names.
const MAILNAME_FILE: &str = "/etc/mailname";

/// Sessions at a time.
const SESSIONS_MAX: usize = 200;
/// Of these, sessions of one user.
const SESSIONS_PER_USER_MAX: usize = 50;
/// Sessions may take this long to end once the node drains; a message whose commit has begun ends within it.
const DRAIN: Duration = Duration::from_secs(20);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Where the node with this file listens for the machine's users.
pub(crate) fn socket_of(node_file: &Path) -> Option<PathBuf> {
    let name = Path::new(sendmail::SOCKET).file_name()?;
    match env::var_os("RUNTIME_DIRECTORY") {
        Some(directory) => Some(Path::new(&directory).join(name)),
        None => (node_file == Path::new(SYSTEM_FILE)).then(|| PathBuf::from(sendmail::SOCKET)),
    }
}

/// The socket with what its sessions need.
pub(crate) struct LocalSubmission {
    pub(crate) smtp: Arc<Smtp>,
    pub(crate) client: StoreClient,
    pub(crate) hostname: DomainName,
    pub(crate) shutdown: Shutdown,
}

impl LocalSubmission {
    /// Serves the machine's users until the node drains.
    pub(crate) async fn serve(self, path: PathBuf) {
        let socket = match bind(&path) {
            Ok(socket) => socket,
            Err(error) => {
                let path = path.display();
                tracing::warn!(%path, %error, "sendmail socket not opened: programs on this machine cannot send mail");
                return;
            }
        };
        tracing::info!(path = %path.display(), "listening for local users");
        let server = Arc::new(self);
        let mut sessions = Sessions::default();
        let draining = server.shutdown.draining();
        tokio::pin!(draining);
        loop {
            tokio::select! {
                biased;
                () = &mut draining => break,
                Some(ended) = sessions.tasks.join_next_with_id() => {
                    let task = ended.map_or_else(|error| error.id(), |(id, ())| id);
                    sessions.users.remove(&task);
                }
                accepted = socket.accept() => match accepted {
                    Ok((stream, _)) => sessions.begin(&server, stream),
                    Err(error) => {
                        tracing::warn!(%error, "connection of a local user not accepted");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
        // Without the name, clients wait for the next node instead of this one.
        let _ = fs::remove_file(&path);
        drop(socket);
        let all = async { while sessions.tasks.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(DRAIN, all).await;
        sessions.tasks.shutdown().await;
    }

    async fn session(&self, mut stream: UnixStream, uid: u32) -> io::Result<()> {
        let origin = match self.origin().await {
            Ok(origin) => origin,
            Err(error) => {
                tracing::warn!(%error, "domains could not be looked up");
                return stream.write_all(b"421 4.3.0 Temporary server error\r\n").await;
            }
        };
        let name = sendmail::login_name(uid).unwrap_or_else(|| uid.to_string());
        let address = Address::new(&name, origin.clone()).or_else(|_| Address::new(&uid.to_string(), origin.clone()));
        let address = address.map_err(io::Error::other)?;
        stream.write_all(format!("{ORIGIN}{origin}\r\n").as_bytes()).await?;
        let home = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
        let listener = Arc::new(ListenerSettings::new("sendmail", home));
        let connection = Connection { listener, ..Connection::over(stream, self.shutdown.clone()) };
        self.smtp.clone().serve_local_user(connection, LocalUser { uid, address }).await;
        Ok(())
    }

    /// The domain of bare local names.
    async fn origin(&self) -> Result<DomainName, StoreError> {
        let mailname = fs::read_to_string(MAILNAME_FILE).ok().and_then(|name| DomainName::parse(name.trim()).ok());
        for domain in mailname.iter().cloned().chain(with_parents(&self.hostname)) {
            if let Some(domain) = self.client.read_nearby(queries::domain(domain)).await? {
                return Ok(domain.name);
            }
        }
        let first = queries::domains(Page { after: None, rows_max: 1 });
        if let Some(domain) = self.client.read_nearby(first).await?.into_iter().next() {
            return Ok(domain.name);
        }
        Ok(mailname.unwrap_or_else(|| self.hostname.clone()))
    }
}

/// `mail.example.org`, `example.org`: a mail server's name is mostly one below its mail domain.
fn with_parents(hostname: &DomainName) -> Vec<DomainName> {
    let name = hostname.as_str();
    let starts = std::iter::once(0).chain(name.match_indices('.').map(|(at, _)| at + 1));
    let has_parent = |start: &usize| name[*start..].contains('.');
    starts.filter(has_parent).filter_map(|start| DomainName::parse(&name[start..]).ok()).collect()
}

/// Sessions that are open, by user.
#[derive(Default)]
struct Sessions {
    tasks: JoinSet<()>,
    users: HashMap<Id, u32>,
}

impl Sessions {
    fn begin(&mut self, server: &Arc<LocalSubmission>, stream: UnixStream) {
        let uid = match stream.peer_cred() {
            Ok(credentials) => credentials.uid(),
            Err(error) => return tracing::warn!(%error, "local user not identified: connection closed"),
        };
        let of_user = self.users.values().filter(|user| **user == uid).count();
        if self.users.len() >= SESSIONS_MAX || of_user >= SESSIONS_PER_USER_MAX {
            tracing::info!(uid, of_user, all = self.users.len(), "too many sessions of local users");
            // The buffer of a fresh socket has room for it.
            let _ = stream.try_write(b"421 4.3.2 too many connections: try again later\r\n");
            return;
        }
        let server = server.clone();
        let span = tracing::info_span!("connection", listener = "sendmail", uid);
        let session = async move {
            if let Err(error) = server.session(stream, uid).await {
                tracing::debug!(%error, "session of a local user ended");
            }
        };
        let task = self.tasks.spawn(session.instrument(span));
        self.users.insert(task.id(), uid);
    }
}

/// Opens the socket for all users of the machine.
fn bind(path: &Path) -> io::Result<UnixListener> {
    if let Some(folder) = path.parent().filter(|folder| !folder.exists()) {
        fs::create_dir_all(folder)?;
        fs::set_permissions(folder, fs::Permissions::from_mode(0o755))?;
    }
    match BlockingStream::connect(path) {
        Ok(_) => return Err(io::Error::new(io::ErrorKind::AddrInUse, "another node listens there")),
        // A node that was killed leaves its socket.
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => fs::remove_file(path)?,
        Err(_) => {}
    }
    let socket = UnixListener::bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o666))?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mail_domain_is_looked_for_above_the_hostname() {
        let names =
            |name| with_parents(&DomainName::parse(name).unwrap()).iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(names("mx.mail.example.org"), ["mx.mail.example.org", "mail.example.org", "example.org"]);
        assert!(names("localhost").is_empty());
    }

    #[tokio::test]
    async fn socket_of_a_killed_node_is_replaced_and_that_of_a_running_one_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("run/sendmail");
        let first = bind(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o666);
        assert_eq!(bind(&path).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(first);
        assert!(bind(&path).is_ok());
    }
}
