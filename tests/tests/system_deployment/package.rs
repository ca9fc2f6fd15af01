//! The Debian package on a machine without the checkout: it installs, starts at once, takes mail by SMTP and by
//! sendmail, and is upgraded and purged without losing mail.
//!
//! The machine is a fresh Debian tree in a chroot, with network, process and mount namespaces of its own, so that the
//! real ports are free. The tree comes from the mirror that apt uses here, and is cached. This needs root and
//! debootstrap; without them the test prints why it is skipped.

use std::{
    env,
    fs::{self, File},
    net::{Ipv4Addr, SocketAddr},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, ensure};
use securanet_tests::{
    contacts::between,
    dialogue::Dialogue,
    real_ports::{self, obstacle, program, run_again, wait},
    restart,
    server::{DOMAIN, PASSWORD, address, binary, must, run},
    skip,
};

/// Set in the process that runs in the namespaces: the directory of the test.
const INSIDE: &str = "SECURANET_PACKAGE_TEST";
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

#[test]
fn installed_package_delivers_mail_and_is_upgraded_and_purged() {
    if let Some(directory) = env::var_os(INSIDE) {
        return restart::run_body(|| use_package(Path::new(&directory)).unwrap());
    }
    if let Some(reason) = obstacle(&["debootstrap", "dpkg-shlibdeps", "strip", "curl", "ip"]) {
        return skip::report(&reason);
    }
    // The namespaces with all their mounts and processes are gone before the directory is removed.
    let directory = tempfile::Builder::new().prefix("securanet-package-").tempdir().unwrap();
    prepare(directory.path()).unwrap();
    run_again(INSIDE, directory.path()).unwrap();
}

/// Unpacks the Debian tree and makes two versions of the package in it.
fn prepare(directory: &Path) -> anyhow::Result<()> {
    let tree = directory.join("tree");
    fs::create_dir(&tree)?;
    let mut unpack = Command::new("tar");
    unpack.arg("-xf").arg(debian()?).arg("-C").arg(&tree);
    must(unpack, "")?;
    for version in ["1.0", "1.1"] {
        let mut package = Command::new(Path::new(ROOT).join("deploy/debian/package"));
        package.arg(binary()).arg(tree.join("packages")).env("VERSION", version).env("DEB_COMPRESSION", "none");
        must(package, "")?;
    }
    Ok(())
}

/// An archive of a minimal Debian system, of the release and from the mirror that apt uses on this machine.
fn debian() -> anyhow::Result<PathBuf> {
    let mut sources = Command::new("apt-get");
    sources.args([
        "indextargets",
        "--format",
        "$(CODENAME) $(REPO_URI) $(COMPONENT) $(ORIGIN)",
        "Created-By: Packages",
    ]);
    let sources = must(sources, "")?;
    let source =
        sources.lines().find_map(|line| line.strip_suffix(" main Debian")).context("apt has no Debian source")?;
    let (suite, mirror) = source.split_once(' ').context("apt-get indextargets")?;
    let cache = env::var_os("XDG_CACHE_HOME").map_or_else(
        || env::home_dir().unwrap_or_default().join(".cache/securanet-mail"),
        |cache| Path::new(&cache).join("securanet-mail"),
    );
    let archive = cache.join(format!("debian-{suite}-for-package.tar"));
    if !archive.exists() {
        fs::create_dir_all(&cache)?;
        let work = tempfile::Builder::new().prefix("debian-").tempdir_in(&cache)?;
        let tree = work.path().join("tree");
        let mut bootstrap = Command::new("debootstrap");
        bootstrap.args(["--variant=minbase", "--include=adduser,ca-certificates,init-system-helpers"]);
        let proxy = program("apt-config", &["shell", "proxy", "Acquire::http::Proxy"]);
        if let Some(proxy) = must(proxy, "")?.trim().strip_prefix("proxy='") {
            bootstrap.env("http_proxy", proxy.trim_end_matches('\''));
        }
        bootstrap.arg(suite).arg(&tree).arg(mirror);
        must(bootstrap, "")?;
        let complete = work.path().join("archive");
        let mut pack = Command::new("tar");
        pack.arg("-cf").arg(&complete).arg("-C").arg(&tree);
        pack.args(["--exclude=./var/cache/apt/*", "--exclude=./var/lib/apt/lists/*", "."]);
        must(pack, "")?;
        fs::rename(complete, &archive)?;
    }
    Ok(archive)
}

/// The machine that the package is installed on.
struct Machine {
    directory: PathBuf,
    node: Option<Child>,
}

impl Machine {
    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new("chroot");
        command.arg(self.directory.join("tree")).args(words).env_clear();
        command.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin").env("DEBIAN_FRONTEND", "noninteractive");
        command.current_dir("/");
        command
    }

    fn run(&self, words: &[&str], input: &str) -> anyhow::Result<String> {
        must(self.command(words), input).with_context(|| self.log())
    }

    fn path(&self, path: &str) -> PathBuf {
        self.directory.join("tree").join(path)
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.join("log")).unwrap_or_default()
    }

    /// Runs the node without waiting for it. Root becomes the service's user.
    fn begin(&mut self) -> anyhow::Result<()> {
        let log = File::options().create(true).append(true).open(self.directory.join("log"))?;
        let mut node = self.command(&["securanet", "run"]);
        node.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.node = Some(node.spawn()?);
        Ok(())
    }

    fn start(&mut self) -> anyhow::Result<()> {
        fs::remove_file(self.path("var/lib/securanet/addresses.json")).ok();
        self.begin()?;
        wait("the node is ready", || {
            let node = self.node.as_mut().context("node")?;
            if let Some(status) = node.try_wait()? {
                anyhow::bail!("the node ended with {status}:\n{}", self.log());
            }
            Ok(self.path("var/lib/securanet/addresses.json").exists())
        })
    }

    fn stop(&mut self) -> anyhow::Result<()> {
        let mut node = self.node.take().context("node")?;
        must(program("kill", &[&node.id().to_string()]), "")?;
        ensure!(node.wait()?.success(), "the node ended badly:\n{}", self.log());
        Ok(())
    }

    /// Waits for the message with this number in the account's INBOX, and gives it.
    fn message(&self, local: &str, number: u32) -> anyhow::Result<String> {
        real_ports::message(local, number).with_context(|| self.log())
    }
}

/// In the namespaces.
fn use_package(directory: &Path) -> anyhow::Result<()> {
    let mut machine = Machine { directory: directory.to_owned(), node: None };
    real_ports::open_loopback()?;
    for (kind, target) in [("proc", "proc"), ("tmpfs", "run")] {
        let mut mount = Command::new("mount");
        mount.args(["-t", kind, kind]).arg(machine.path(target));
        must(mount, "")?;
    }
    let architecture = machine.run(&["dpkg", "--print-architecture"], "")?;
    let package = |version: &str| format!("/packages/securanet_{version}_{}.deb", architecture.trim());

    let installed = machine.run(&["dpkg", "--install", &package("1.0")], "")?;
    ensure!(installed.contains("self-signed") && installed.contains("securanet run"), "{installed}");
    machine.start()?;
    // The tour of the README: no flags.
    machine.run(&["securanet", "domain", "add", DOMAIN], "")?;
    machine.run(&["securanet", "account", "add", &address("ann")], &format!("{PASSWORD}\n"))?;
    submits_by_smtp_and_sendmail(&mut machine)?;
    shipped_files_are_there(&machine)?;

    let owner = fs::metadata(machine.path("var/lib/securanet"))?.uid();
    ensure!(owner != 0 && fs::metadata(machine.path("var/lib/securanet/state"))?.uid() == owner, "files of root");

    let node_file = machine.path("etc/securanet/node.toml");
    let edited = fs::read_to_string(&node_file)? + "\n# edited\n";
    fs::write(&node_file, &edited)?;
    machine.run(&["dpkg", "--install", &package("1.1")], "")?;
    ensure!(fs::read_to_string(&node_file)? == edited, "an upgrade changed the node file");
    machine.stop()?;
    machine.start()?;
    ensure!(machine.message("ann", 1)?.contains("By SMTP"), "mail is there after an upgrade");
    machine.stop()?;

    let purged = machine.run(&["dpkg", "--purge", "securanet"], "")?;
    ensure!(purged.contains("still in /var/lib/securanet"), "{purged}");
    ensure!(machine.path("var/lib/securanet/state").exists(), "mail was purged");
    ensure!(!machine.path("etc/securanet").exists() && !machine.path("usr/sbin/sendmail").exists());
    Ok(())
}

fn submits_by_smtp_and_sendmail(machine: &mut Machine) -> anyhow::Result<()> {
    let smtp = SocketAddr::from((Ipv4Addr::LOCALHOST, 25));
    let reply = Dialogue::smtp(smtp, "EHLO")?.deliver("s@remote.example", &["ann"], "Subject: 1\r\n\r\nBy SMTP\r\n")?;
    ensure!(reply.starts_with("250"), "{reply}");
    ensure!(machine.message("ann", 1)?.contains("By SMTP"));

    // As PHP does.
    let php = ["setpriv", "--reuid=www-data", "--regid=www-data", "--clear-groups", "sendmail", "-t", "-i"];
    let text = format!("To: {}\nFrom: Visitor <v@remote.example>\nBcc: ann\nSubject: 2\n\n.\nBy PHP\n", address("ann"));
    machine.run(&php, &text)?;
    let message = machine.message("ann", 2)?;
    ensure!(message.contains("from userid 33)") && message.contains("\r\n.\r\nBy PHP"), "{message}");
    ensure!(message.contains("Return-Path: <www-data@") && !message.contains("Bcc"), "{message}");

    // As cron does, for a user without a mailbox: the postmaster gets it. The node restarts meanwhile.
    machine.stop()?;
    let cron = machine.command(&["sendmail", "-FCronDaemon", "-i", "-B8BITMIME", "-oem", "root"]);
    let cron = std::thread::spawn(move || must(cron, "From: root (Cron Daemon)\nTo: root\nSubject: 3\n\nBy cron\n"));
    machine.start()?;
    cron.join().expect("no panic")?;
    let message = machine.message("ann", 3)?;
    ensure!(message.contains(&format!("From: root@{DOMAIN} (Cron Daemon)")), "{message}");

    let unknown = run(machine.command(&["sendmail", &address("nobody")]), "\n")?;
    ensure!(unknown.status.code() == Some(67), "{unknown:?}");
    let session = machine.run(&["sendmail", "-bs"], "EHLO localhost\r\nQUIT\r\n")?;
    ensure!(session.starts_with("220") && session.contains("\r\n221"), "{session}");
    machine.run(&["mailq"], "")?;
    machine.run(&["newaliases"], "")?;
    Ok(())
}

fn shipped_files_are_there(machine: &Machine) -> anyhow::Result<()> {
    machine.run(&["bash", "-n", "/usr/share/bash-completion/completions/securanet"], "")?;
    machine.run(&["gzip", "--test", "/usr/share/man/man1/securanet.1.gz", "/usr/share/man/man1/sendmail.1.gz"], "")?;
    machine.run(&["test", "-x", "/usr/lib/sendmail"], "")?;
    let contents = machine.run(&["cat", "/usr/share/doc/securanet/manual/README.md"], "")?;
    let pages = between(&contents, "](", ")");
    ensure!(pages.len() > 30, "{contents}");
    for page in pages {
        machine.run(&["test", "-s", &format!("/usr/share/doc/securanet/manual/{page}")], "")?;
    }
    machine.run(&["su", "-s", "/bin/sh", "securanet", "-c", "securanet status"], "")?;
    let changed = run(machine.command(&["dpkg", "--verify", "securanet"]), "")?;
    ensure!(changed.stdout.is_empty(), "{}", String::from_utf8_lossy(&changed.stdout));
    Ok(())
}
