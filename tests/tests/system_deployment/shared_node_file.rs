//! The server as an orchestrator runs it: names from the environment, read-only mounts, slow DNS.

use std::{
    collections::BTreeMap,
    env, fs,
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread::{self, sleep},
    time::Duration,
};

use securanet_tests::{
    dialogue::Dialogue,
    mock_dns,
    probes::{get, wait_until},
    real_ports::run_again,
    restart,
    server::{DOMAIN, PASSWORD, address, binary, must},
};

/// Set in the process that runs in namespaces of its own: the folder of the test.
const INSIDE: &str = "SECURANET_SHARED_FILE_TEST";
/// An absolute name: without the dot, search domains would be tried first.
const STORE: &str = "store-0.stores.test.:2600";
/// Time for each response of the DNS server: longer than nodes wait for a connection.
const DNS_DELAY: Duration = Duration::from_millis(800);

/// Runs the rest of its words with read-only mounts. `$1` is the folder with the shared file, `$2` the volume that is mounted
/// there as `state`.
const READ_ONLY: &str = "mount --bind \"$1\" \"$1\" && mount --bind \"$2\" \"$1/state\" && mount -o remount,bind,ro \"$1\" && \
                         mount -o remount,bind,ro / && shift 2 && exec \"$@\"";

#[test]
fn gateways_share_a_read_only_file_and_reach_a_store_by_slow_dns() {
    if let Some(folder) = env::var_os(INSIDE) {
        return restart::run_body(|| share_a_file(Path::new(&folder)).unwrap());
    }
    let folder = tempfile::Builder::new().prefix("securanet-shared-file-").tempdir().unwrap();
    run_again(INSIDE, folder.path()).unwrap();
}

/// A process with a volume of its own.
struct Pod {
    name: &'static str,
    command: Vec<String>,
    /// The node file, as the process sees it.
    file: PathBuf,
    /// The only folder that it writes to.
    volume: PathBuf,
    running: Option<Child>,
}

impl Pod {
    /// The store, with a file of its own.
    fn store(folder: &Path) -> anyhow::Result<Self> {
        let volume = folder.join("store-0");
        fs::create_dir(&volume)?;
        let file = folder.join("store.toml");
        let text = "data_directory = \"store-0\"\nroles = [\"store\"]\n[cluster]\naddress = \"127.0.0.1:2600\"\n";
        fs::write(&file, text)?;
        Ok(Self { name: "store-0", command: Vec::new(), file, volume, running: None })
    }

    /// A gateway that sees the shared folder, with its volume in it, and can write only there.
    fn gateway(name: &'static str, folder: &Path) -> anyhow::Result<Self> {
        let (shared, volume) = (folder.join("shared"), folder.join(name));
        fs::create_dir(&volume)?;
        let words = ["unshare", "--mount", "--", "sh", "-c", READ_ONLY, "sh"].map(str::to_owned);
        let places = [&shared, &volume].map(|place| place.display().to_string());
        let command = words.into_iter().chain(places).collect();
        Ok(Self { name, command, file: shared.join("node.toml"), volume, running: None })
    }

    fn command(&self, words: &[&str]) -> Command {
        let program = binary().display().to_string();
        let mut all = self.command.iter().map(String::as_str).chain([program.as_str()]).chain(words.iter().copied());
        let mut command = Command::new(all.next().expect("a program"));
        command.args(all).arg("--config").arg(&self.file);
        command.env("SECURANET_NODE", self.name).env("SECURANET_SITE", "north");
        command.env("SECURANET_HOSTNAME", format!("{}.{DOMAIN}", self.name));
        if self.name == "store-0" {
            command.env("SECURANET_ADVERTISE", STORE);
        }
        command
    }

    fn cli(&self, words: &[&str], input: &str) -> anyhow::Result<String> {
        must(self.command(words), input)
    }

    /// Runs the node, and waits until it has started.
    fn start(&mut self) -> anyhow::Result<()> {
        let log = fs::File::create(self.volume.join("output"))?;
        let mut command = self.command(&["run"]);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.running = Some(command.spawn()?);
        wait_until(&format!("{} has started", self.name), || {
            let ended = self.running.as_mut().and_then(|child| child.try_wait().ok().flatten());
            assert!(ended.is_none(), "{} ended:\n{}", self.name, self.log());
            self.volume.join("addresses.json").exists()
        });
        Ok(())
    }

    fn log(&self) -> String {
        fs::read_to_string(self.volume.join("output")).unwrap_or_default()
    }

    fn address(&self, listener: &str) -> anyhow::Result<SocketAddr> {
        let all: BTreeMap<String, SocketAddr> =
            serde_json::from_str(&fs::read_to_string(self.volume.join("addresses.json"))?)?;
        Ok(all[listener])
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        if let Some(mut child) = self.running.take() {
            child.kill().ok();
            child.wait().ok();
        }
        if thread::panicking() {
            eprintln!("--- the log of {}:\n{}", self.name, self.log());
        }
    }
}

/// In namespaces of its own: one store, and two gateways with the same node file and admin token.
fn share_a_file(folder: &Path) -> anyhow::Result<()> {
    must(program("ip", &["link", "set", "lo", "up"]), "")?;
    let queries = start_dns(folder)?;
    let mut store = Pod::store(folder)?;
    store.cli(&["create-cluster"], "")?;
    store.start()?;
    store.cli(&["domain", "add", DOMAIN], "")?;
    store.cli(&["account", "add", &address("ann")], &format!("{PASSWORD}\n"))?;

    let shared = folder.join("shared");
    fs::create_dir_all(shared.join("state"))?;
    fs::write(shared.join("token"), "a token from a mounted secret\n")?;
    let text = "roles = [\"gateway\"]\nstate_directory = \"state\"\n[cluster]\n[probes]\naddress = \"127.0.0.1:0\"\n\
                [admin]\naddress = \"127.0.0.1:0\"\ntoken_file = \"token\"\n[delivery]\nenabled = false\n\
                [[listener]]\nname = \"mx\"\nprotocol = \"smtp\"\naddress = \"127.0.0.1:0\"\ntls = \"none\"\n";
    fs::write(shared.join("node.toml"), text)?;
    for name in ["gateway-0", "gateway-1"] {
        let mut gateway = Pod::gateway(name, folder)?;
        let checked = gateway.cli(&["check-config"], "")?;
        assert!(checked.contains(&format!("(SECURANET_NODE): cluster.node = \"{name}\"")), "{checked}");
        gateway.cli(&["join", "--token", store.cli(&["node", "token"], "")?.trim()], "")?;
        gateway.start()?;
        let probes = gateway.address("probes")?.port();
        wait_until("the gateway reaches the store", || get(probes, "/readyz") == Some((200, "ready".to_owned())));
        let mut smtp = Dialogue::smtp(gateway.address("mx")?, "EHLO")?;
        let reply = smtp.deliver("s@remote.example", &["ann"], "Subject: x\r\n\r\nbody\r\n")?;
        assert!(reply.starts_with("250"), "{reply}");
        assert!(gateway.cli(&["status"], "")?.contains(name));
    }
    let nodes = store.cli(&["node", "list"], "")?;
    assert!(["gateway-0", "gateway-1", STORE].iter().all(|part| nodes.contains(part)), "{nodes}");
    assert!(queries.load(Ordering::Relaxed) > 0, "the DNS server was not used");
    Ok(())
}

fn program(name: &str, words: &[&str]) -> Command {
    let mut command = Command::new(name);
    command.args(words);
    command
}

/// Makes a slow DNS server the only one in this mount namespace. Every name has the address 127.0.0.1. Returns the number of
/// queries.
fn start_dns(folder: &Path) -> anyhow::Result<Arc<AtomicUsize>> {
    let settings = folder.join("resolv.conf");
    fs::write(&settings, "nameserver 127.0.0.1\n")?;
    must(program("mount", &["--bind", &settings.display().to_string(), "/etc/resolv.conf"]), "")?;
    let socket = Arc::new(UdpSocket::bind("127.0.0.1:53")?);
    let queries = Arc::new(AtomicUsize::new(0));
    let counted = queries.clone();
    thread::spawn(move || {
        let mut query = [0; 512];
        while let Ok((size, client)) = socket.recv_from(&mut query) {
            counted.fetch_add(1, Ordering::Relaxed);
            let (socket, response) =
                (socket.clone(), mock_dns::response(&query[..size], |_| Some(Ipv4Addr::LOCALHOST)));
            thread::spawn(move || {
                sleep(DNS_DELAY);
                socket.send_to(&response, client).ok();
            });
        }
    });
    Ok(queries)
}
