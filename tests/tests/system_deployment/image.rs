//! The container image: two builds are equal, it contains what it should and no more, and it runs as an ordinary user
//! with a read-only root, where it accepts and delivers mail.
//!
//! Debian's packages come from the mirror that apt uses here. This needs root; without it the test prints why it is
//! skipped.

use std::{
    collections::BTreeSet,
    env,
    fs::{self, File},
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, ensure};
use securanet_tests::{
    container::{Containers, Image},
    dialogue::Dialogue,
    real_ports::{message, obstacle, open_loopback, program, run_again, succeeds, wait},
    restart,
    server::{DOMAIN, PASSWORD, address, binary, must},
    skip,
};
use serde_json::Value;

/// Set in the process that runs in the namespaces: the directory of the test.
const INSIDE: &str = "SECURANET_IMAGE_TEST";
const BUILD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/image/build");
/// All files but the server, which is a development build here. `make image` limits the whole image of a release build.
const ADDED_BYTES_MAX: u64 = 15_000_000;

#[test]
fn image_is_reproducible_and_delivers_mail() {
    if let Some(directory) = env::var_os(INSIDE) {
        return restart::run_body(|| use_image(Path::new(&directory)).unwrap());
    }
    if let Some(reason) = obstacle(&["apt-get", "dpkg-deb", "objcopy", "curl", "ip"]) {
        return skip::report(&reason);
    }
    let directory = tempfile::Builder::new().prefix("securanet-image-").tempdir().unwrap();
    check_contents(directory.path()).unwrap();
    run_again(INSIDE, directory.path()).unwrap();
}

/// Builds the image; returns the paths of the archive and of the bill of materials.
fn build(target: &Path, time_zone: &str) -> anyhow::Result<[PathBuf; 2]> {
    let mut build = Command::new(BUILD);
    build.arg(binary()).arg(target).env("TZ", time_zone);
    let printed = must(build, "")?;
    let mut lines = printed.lines().map(PathBuf::from);
    Ok([lines.next().context("archive")?, lines.next().context("bill of materials")?])
}

fn check_contents(directory: &Path) -> anyhow::Result<()> {
    let first = build(&directory.join("first"), "UTC")?;
    let second = build(&directory.join("second"), "Asia/Tokyo")?;
    for (first, second) in first.iter().zip(&second) {
        ensure!(fs::read(first)? == fs::read(second)?, "two builds differ: {}", first.display());
    }
    fs::rename(&first[0], directory.join("archive"))?;
    let image = Image::unpack(&directory.join("archive"), directory)?;
    ensure!(image.config["User"] == "10001:10001", "{}", image.config);
    for port in ["25/tcp", "465/tcp", "993/tcp", "2600/tcp"] {
        ensure!(image.config["ExposedPorts"].get(port).is_some(), "{}", image.config);
    }
    let find = |conditions: &[&str]| {
        let mut find = Command::new("find");
        find.arg(&image.root).args(conditions);
        must(find, "")
    };
    let programs = find(&["-type", "f", "-perm", "/111", "!", "-name", "*.so*", "-printf", "%P\n"])?;
    ensure!(programs == "usr/bin/securanet\n", "other programs: {programs}");
    let for_any_user = find(&["-type", "d", "-gid", "0", "-perm", "0770", "-printf", "%P\n"])?;
    let for_any_user: BTreeSet<_> = for_any_user.lines().collect();
    ensure!(for_any_user == ["etc/securanet", "var/lib/securanet"].into(), "OpenShift's group 0 has {for_any_user:?}");
    let sizes = find(&["-type", "f", "-printf", "%s\n"])?;
    let size_bytes: u64 = sizes.lines().filter_map(|size| size.parse::<u64>().ok()).sum();
    let added_bytes = size_bytes - fs::metadata(image.root.join("usr/bin/securanet"))?.len();
    ensure!(added_bytes < ADDED_BYTES_MAX, "{added_bytes} bytes besides the server");
    larger_image_is_refused(&directory.join("refused"), size_bytes)?;
    bill_is_complete(&serde_json::from_slice(&fs::read(&first[1])?)?, &image.root)
}

fn larger_image_is_refused(target: &Path, size_bytes: u64) -> anyhow::Result<()> {
    let mut build = Command::new(BUILD);
    build.arg(binary()).arg(target).env("IMAGE_BYTES_MAX", (size_bytes - 1).to_string());
    let refusal = must(build, "").err().context("an image above the limit was built")?.to_string();
    ensure!(refusal.contains(&format!("the image has {size_bytes} bytes")) && !target.exists(), "{refusal}");
    Ok(())
}

/// The bill of materials has the Debian packages that scanners find in the image, and the crates.
fn bill_is_complete(bill: &Value, root: &Path) -> anyhow::Result<()> {
    let components = bill["components"].as_array().context("components")?;
    let (debian, crates): (Vec<_>, Vec<_>) =
        components.iter().partition(|part| part["purl"].as_str().is_some_and(|url| url.starts_with("pkg:deb/debian/")));
    let names = |parts: &[&Value]| -> BTreeSet<String> {
        parts.iter().filter_map(|part| part["name"].as_str()).map(str::to_owned).collect()
    };
    let installed = fs::read_dir(root.join("var/lib/dpkg/status.d"))?;
    let installed = installed.map(|package| Ok(package?.file_name().to_string_lossy().into_owned()));
    let installed = installed.collect::<anyhow::Result<BTreeSet<_>>>()?;
    ensure!(installed.contains("libc6") && installed == names(&debian), "{installed:?} {debian:?}");
    let linked = names(&crates);
    ensure!(["tokio", "rustls", "librocksdb-sys"].iter().all(|name| linked.contains(*name)), "{linked:?}");
    let incomplete = |part: &&&Value| part["version"].is_null() || part["licenses"][0]["expression"].is_null();
    let incomplete: Vec<_> = crates.iter().filter(incomplete).collect();
    ensure!(incomplete.is_empty(), "{incomplete:?}");
    Ok(())
}

/// A node in a container.
struct Node {
    containers: Containers,
    log: PathBuf,
    process: Option<Child>,
}

impl Node {
    fn start(&mut self) -> anyhow::Result<()> {
        let log = File::options().create(true).append(true).open(&self.log)?;
        let mut node = self.containers.run("mail", &[])?;
        node.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.process = Some(node.spawn()?);
        wait("the node is ready", || {
            if let Some(status) = self.process.as_mut().context("node")?.try_wait()? {
                anyhow::bail!("the node ended with {status}:\n{}", self.log());
            }
            Ok(succeeds(program("curl", &["--silent", "--fail", "http://127.0.0.1:8025/readyz"])))
        })
    }

    fn cli(&self, words: &[&str], input: &str) -> anyhow::Result<String> {
        must(self.containers.execute("mail", words)?, input).with_context(|| self.log())
    }

    fn stop(&mut self) -> anyhow::Result<()> {
        let mut node = self.process.take().context("node")?;
        must(program("kill", &[&node.id().to_string()]), "")?;
        ensure!(node.wait()?.success(), "the node did not end in order:\n{}", self.log());
        Ok(())
    }

    fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

/// In the namespaces.
fn use_image(directory: &Path) -> anyhow::Result<()> {
    open_loopback()?;
    // As the manual says: the node has no capability for ports below 1024.
    fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0")?;
    let image = Image::unpack(&directory.join("archive"), &directory.join("inside"))?;
    let containers = Containers::new(image, directory, &["/etc/securanet", "/var/lib/securanet"])?;
    eprintln!("the image runs with {}", containers.way());

    must(containers.run("init", &["init", "/etc/securanet", "--hostname", "mail.test.example"])?, "")?;
    let mut node = Node { containers, log: directory.join("log"), process: None };
    node.start()?;
    node.cli(&["domain", "add", DOMAIN], "")?;
    node.cli(&["account", "add", &address("ann")], &format!("{PASSWORD}\n"))?;
    let smtp = SocketAddr::from((Ipv4Addr::LOCALHOST, 25));
    let reply =
        Dialogue::smtp(smtp, "EHLO")?.deliver("s@remote.example", &["ann"], "Subject: 1\r\n\r\nTo a container\r\n")?;
    ensure!(reply.starts_with("250"), "{reply}");
    node.stop()?;

    node.start()?;
    let message = message("ann", 1).with_context(|| node.log())?;
    ensure!(message.contains("To a container"), "{message}");
    node.stop()?;
    // Nothing that the node needs is missing, and nothing that it writes is outside its volumes.
    let warnings = node.log();
    let warnings: Vec<_> = warnings.lines().filter(|line| line.contains("WARN") || line.contains("ERROR")).collect();
    ensure!(warnings.iter().all(|line| line.contains("self-signed")), "{warnings:#?}");
    Ok(())
}
