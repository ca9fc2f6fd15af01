//! A controller that refuses change notification or sends invalid responses: a TLS proxy in front of the real one.

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::ensure;
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection, StreamOwned,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use securanet_tests::{
    real_ports::wait,
    server::{Options, Server},
    sources::{Directory, WINDOWS_PASSWORD, user_dn, with_directories},
};

use super::gateway::*;

const NOTIFICATION: &[u8] = b"1.2.840.113556.1.4.528";
const SEARCH: u8 = 0x63;
const ENTRY: u8 = 0x64;
const SEARCH_DONE: u8 = 0x65;
const REFERENCE: u8 = 0x73;

/// From the encoded id of a search: the bytes to send instead of the controller's, and how often.
type Fault = fn(&[u8]) -> (Vec<u8>, usize);

#[derive(Default)]
struct Proxy {
    fault: Mutex<Option<Fault>>,
    refused_notifications: AtomicUsize,
}

fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    [&[tag, 0x84][..], &u32::try_from(content.len()).unwrap().to_be_bytes(), content].concat()
}

fn response(id: &[u8], tag: u8, content: &[u8]) -> Vec<u8> {
    element(0x30, &[id, &element(tag, content)].concat())
}

/// The content of the next message: its id, then its operation.
fn receive(stream: &mut impl Read) -> anyhow::Result<Vec<u8>> {
    let mut read = |count| {
        let mut bytes = vec![0; count];
        stream.read_exact(&mut bytes).map(|()| bytes)
    };
    let length = match usize::from(read(2)?[1]) {
        short @ 0..0x80 => short,
        long => read(long & 0x7f)?.into_iter().fold(0, |length, digit| length << 8 | usize::from(digit)),
    };
    Ok(read(length)?)
}

fn id_and_operation(message: &[u8]) -> (&[u8], u8) {
    let (id, rest) = message.split_at(2 + usize::from(message[1]));
    (id, rest[0])
}

impl Proxy {
    /// Returns it with its address.
    fn start(controller: &Directory) -> anyhow::Result<(Arc<Self>, String)> {
        let file = |name| controller.authority().with_file_name(name);
        let server = ServerConfig::builder().with_no_client_auth().with_single_cert(
            vec![CertificateDer::from_pem_file(file("dc1.corp.example.pem"))?],
            PrivateKeyDer::from_pem_file(file("dc1.corp.example.key"))?,
        )?;
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(controller.authority())?)?;
        let client = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
        let (server, client, listener) = (Arc::new(server), Arc::new(client), TcpListener::bind("127.0.0.1:0")?);
        let (proxy, address) = (Arc::new(Self::default()), listener.local_addr()?.to_string());
        let shared = proxy.clone();
        thread::spawn(move || -> anyhow::Result<()> {
            loop {
                let gateway = StreamOwned::new(ServerConnection::new(server.clone())?, listener.accept()?.0);
                let tls = ClientConnection::new(client.clone(), "127.0.0.1".try_into()?)?;
                let controller = StreamOwned::new(tls, TcpStream::connect("127.0.0.1:636")?);
                gateway.sock.set_nodelay(true)?;
                let proxy = shared.clone();
                thread::spawn(move || proxy.serve(gateway, controller));
            }
        });
        Ok((proxy, address))
    }

    fn serve(&self, mut gateway: impl Read + Write, mut controller: impl Read + Write) -> anyhow::Result<()> {
        loop {
            let request = receive(&mut gateway)?;
            let ((id, operation), fault) = (id_and_operation(&request), *self.fault.lock().unwrap());
            if request.windows(NOTIFICATION.len()).any(|window| window == NOTIFICATION) {
                // unavailableCriticalExtension
                gateway.write_all(&response(id, SEARCH_DONE, b"\x0a\x01\x0c\x04\0\x04\0"))?;
                self.refused_notifications.fetch_add(1, Ordering::SeqCst);
            } else if let Some((bytes, times)) = fault.filter(|_| operation == SEARCH).map(|fault| fault(id)) {
                (0..times).try_for_each(|_| gateway.write_all(&bytes))?;
            } else {
                controller.write_all(&element(0x30, &request))?;
                pass_responses(&mut controller, &mut gateway)?;
            }
        }
    }
}

fn pass_responses(controller: &mut impl Read, gateway: &mut impl Write) -> anyhow::Result<()> {
    loop {
        let message = receive(controller)?;
        gateway.write_all(&element(0x30, &message))?;
        if ![ENTRY, REFERENCE].contains(&id_and_operation(&message).1) {
            return Ok(());
        }
    }
}

fn server_behind_proxy(controller: &Directory) -> anyhow::Result<(Server, Arc<Proxy>)> {
    let (server, (proxy, address)) = (Server::start_with(Options::default(), &[])?, Proxy::start(controller)?);
    add_source(&server, controller, &format!("--server {address}"))?;
    server.cli(&["source", "sync", "corp"], "")?;
    Ok((server, proxy))
}

#[test]
fn session_of_a_disabled_user_ends_without_change_notification() {
    with_directories(|| {
        let controller = Directory::controller()?;
        let (server, proxy) = server_behind_proxy(&controller)?;
        wait("notification is refused", || Ok(proxy.refused_notifications.load(Ordering::SeqCst) > 0))?;
        let mut imap = session(&server, &user(2), WINDOWS_PASSWORD)?;
        // The next look for changes is a whole period away.
        server.cli(&["source", "sync", "corp"], "")?;
        controller.set(&user_dn(2), &[("userAccountControl", "514")])?;
        let disabled = Instant::now();
        ensure!(imap.receives_within(Duration::from_secs(300))? && imap.line()?.starts_with("* BYE"));
        println!("the session ended after {:?}", disabled.elapsed());
        let (refused, problems) = (proxy.refused_notifications.load(Ordering::SeqCst), problems(&server)?);
        // The source has no route, so the groups with members on Exchange are deferred.
        let has_only_conflicts = problems.iter().all(|problem| problem.contains("because of conflicts"));
        ensure!(refused == 1 && has_only_conflicts, "{refused} requests for notifications; {problems:?}");
        Ok(())
    });
}

fn nested(id: &[u8]) -> (Vec<u8>, usize) {
    let header = |inner: u32| [&[0x30, 0x84][..], &(6 * inner).to_be_bytes()].concat();
    (response(id, ENTRY, &(0..100_000).rev().flat_map(header).collect::<Vec<_>>()), 1)
}

const FAULTS: [(Fault, &str); 7] = [
    (|id| (response(id, ENTRY, b"\x04\0\x30\0"), usize::MAX), "more entries or bytes"),
    (|id| (response(id, REFERENCE, b""), usize::MAX), "more entries or bytes"),
    (|_| (vec![0x30, 0x84, 0xff, 0xff, 0xff, 0xff], usize::MAX), "more entries or bytes"),
    (|_| (vec![0x30, 0x80], usize::MAX), "indefinite"),
    (nested, "unexpected tag"),
    (|id| (response(id, ENTRY, b"\x04\x7f"), 1), "longer than its container"),
    (|_| (b"220 mail.example ESMTP\r\n".to_vec(), 1), "not LDAP"),
];

#[test]
fn malformed_endless_and_nested_responses_end_only_the_request() {
    with_directories(|| {
        let controller = Directory::controller()?;
        let (mut server, proxy) = server_behind_proxy(&controller)?;
        for (fault, cause) in FAULTS {
            *proxy.fault.lock().unwrap() = Some(fault);
            let error = failure(&server, &["source", "test", "corp"], "")?;
            ensure!(error.contains(cause), "{error} instead of {cause}");
            ensure!(rcpt(&server, &user(2))?.starts_with("250"));
        }
        *proxy.fault.lock().unwrap() = Some(nested);
        expect_login(&server, &user(2), WINDOWS_PASSWORD, LATER)?;
        ensure!(server.peak_memory_bytes()? < 400 << 20 && !server.log().contains("panicked"));
        *proxy.fault.lock().unwrap() = None;
        // A new process does not skip the server.
        server.restart()?;
        expect_login(&server, &user(2), WINDOWS_PASSWORD, "OK")
    });
}
