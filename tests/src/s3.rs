//! A real S3 server on loopback: SeaweedFS, which `rivals/seaweedfs` installs and runs. It enforces Object Lock.
//!
//! The requests of this module use curl, so they do not depend on the client under test.

use std::{
    fs::{self, File},
    io::Write,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use tempfile::{NamedTempFile, TempDir};

use crate::server::must;

/// The id of the access key, which has all permissions.
pub const KEY_ID: &str = "store";
/// Its secret.
pub const SECRET: &str = "secret-of-the-store";

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/rivals/seaweedfs");
const START_TIME_MAX: Duration = Duration::from_secs(120);
/// The bucket whose object shows that all parts of the server are ready.
const PROBE: &str = "readiness";

/// An S3 server, which ends when this is dropped.
pub struct S3 {
    folder: TempDir,
    /// The first is that of S3.
    ports: Vec<u16>,
    /// The address of S3 if it has HTTPS.
    tls_address: Option<Ipv4Addr>,
    process: Option<Child>,
}

impl S3 {
    /// Starts an empty server, and waits until it stores objects: about 20 seconds.
    pub fn start() -> anyhow::Result<Self> {
        Self::start_at(None)
    }

    /// As [`Self::start`], with HTTPS on an address of the test's own network. Clients need [`Self::ca_file`].
    pub fn start_with_tls(address: Ipv4Addr) -> anyhow::Result<Self> {
        Self::start_at(Some(address))
    }

    /// Installs the server, for a test that starts it in a network without access to packages.
    pub fn install() -> anyhow::Result<()> {
        must(Command::new(SCRIPT), "").map(drop)
    }

    fn start_at(tls_address: Option<Ipv4Addr>) -> anyhow::Result<Self> {
        Self::install()?;
        let mut s3 = Self { folder: tempfile::tempdir()?, ports: free_ports()?, tls_address, process: None };
        s3.restart()?;
        Ok(s3)
    }

    /// Kills the server.
    pub fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().ok();
            process.wait().ok();
            // SeaweedFS has no option for the place of these.
            for (part, at) in [("s3", 1), ("master", 3), ("volume", 5), ("filer", 7)] {
                fs::remove_file(format!("/tmp/seaweedfs-{part}-grpc-{}.sock", self.ports[at])).ok();
            }
        }
    }

    /// Starts the server (again) with the same port and data, and waits until it stores objects.
    pub fn restart(&mut self) -> anyhow::Result<()> {
        self.stop();
        let log_file = self.folder.path().join("log");
        let log = File::create(&log_file)?;
        let mut command = Command::new(SCRIPT);
        command.arg(self.folder.path()).args(self.ports.iter().map(u16::to_string));
        command.env("AWS_ACCESS_KEY_ID", KEY_ID).env("AWS_SECRET_ACCESS_KEY", SECRET);
        command.env("TLS_ADDRESS", self.tls_address.map(|address| address.to_string()).unwrap_or_default());
        self.process = Some(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
        let start = Instant::now();
        while !self.is_ready() {
            let has_ended = self.process.as_mut().context("no process")?.try_wait()?.is_some();
            let is_starting = !has_ended && start.elapsed() < START_TIME_MAX;
            ensure!(is_starting, "SeaweedFS did not start:\n{}", fs::read_to_string(&log_file)?);
            thread::sleep(Duration::from_millis(200));
        }
        Ok(())
    }

    /// The server's URL.
    pub fn endpoint(&self) -> String {
        let port = self.ports[0];
        self.tls_address
            .map_or_else(|| format!("http://127.0.0.1:{port}"), |address| format!("https://{address}:{port}"))
    }

    /// The certificate authority of a server with HTTPS.
    pub fn ca_file(&self) -> PathBuf {
        self.folder.path().join("ca.pem")
    }

    /// Creates a bucket; with days, one with versions and Object Lock in compliance mode.
    pub fn create_bucket(&self, name: &str, lock_days: Option<u32>) -> anyhow::Result<()> {
        let Some(days) = lock_days else { return self.request("PUT", name, &[], b"").map(drop) };
        self.request("PUT", name, &["x-amz-bucket-object-lock-enabled: true"], b"")?;
        let lock = format!(
            "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
             <Mode>COMPLIANCE</Mode><Days>{days}</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
        );
        self.request("PUT", &format!("{name}?object-lock="), &[], lock.as_bytes()).map(drop)
    }

    /// The lines of `[backup]` for a bucket: `url`, `endpoint` and `credentials_file`, which is written into `folder`.
    pub fn node_file_lines(&self, bucket: &str, folder: &Path) -> String {
        let file: PathBuf = folder.join("s3-credentials");
        let credentials = format!("[default]\naws_access_key_id = {KEY_ID}\naws_secret_access_key = {SECRET}\n");
        fs::write(&file, credentials).expect("the credentials file");
        format!("url = \"s3://{bucket}\"\nendpoint = \"{}\"\ncredentials_file = {file:?}\n", self.endpoint())
    }

    /// The keys that no delete marker hides.
    pub fn keys(&self, bucket: &str) -> anyhow::Result<Vec<String>> {
        let mut keys: Vec<String> = Vec::new();
        loop {
            let after = keys.last().map(|key| format!("?marker={}", key.replace('/', "%2F"))).unwrap_or_default();
            let page = String::from_utf8(self.request("GET", &format!("{bucket}{after}"), &[], b"")?)?;
            keys.extend(page.split("<Key>").skip(1).filter_map(|rest| Some(rest.split_once("</Key>")?.0.to_owned())));
            if !page.contains("<IsTruncated>true") {
                return Ok(keys);
            }
        }
    }

    /// The newest version of an object.
    pub fn get(&self, bucket: &str, key: &str) -> anyhow::Result<Vec<u8>> {
        self.request("GET", &format!("{bucket}/{key}"), &[], b"")
    }

    /// Writes an object; in a locked bucket, a new version of it.
    pub fn put(&self, bucket: &str, key: &str, content: &[u8]) -> anyhow::Result<()> {
        self.request("PUT", &format!("{bucket}/{key}"), &[], content).map(drop)
    }

    /// Deletes an object; in a locked bucket, hides it with a delete marker.
    pub fn delete(&self, bucket: &str, key: &str) -> anyhow::Result<()> {
        self.request("DELETE", &format!("{bucket}/{key}"), &[], b"").map(drop)
    }

    fn is_ready(&self) -> bool {
        // After a restart the bucket exists.
        self.create_bucket(PROBE, None).ok();
        let key = jiff::Timestamp::now().as_nanosecond().to_string();
        // A new server stores one object at once; the second waits until it has warmed up.
        (0..2).all(|_| self.put(PROBE, &key, b"ready").is_ok()) && self.get(PROBE, &key).is_ok()
    }

    /// Old versions of curl sign a query as it is written: its parameters must be sorted and encoded, each with `=`.
    fn request(&self, method: &str, path: &str, headers: &[&str], body: &[u8]) -> anyhow::Result<Vec<u8>> {
        let mut file = NamedTempFile::new()?;
        file.write_all(body)?;
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--show-error", "--fail-with-body", "--noproxy", "*", "--max-time", "60"]);
        curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", format!("{KEY_ID}:{SECRET}").as_str()]);
        curl.args(["--request", method, "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        curl.args(headers.iter().flat_map(|header| ["--header", *header]));
        if self.tls_address.is_some() {
            curl.arg("--cacert").arg(self.ca_file());
        }
        if !body.is_empty() {
            curl.args(["--header", "content-type: application/octet-stream", "--data-binary"]);
            curl.arg(format!("@{}", file.path().display()));
        }
        let output = curl.arg(format!("{}/{path}", self.endpoint())).output().context("curl")?;
        let (error, response) = (String::from_utf8_lossy(&output.stderr), String::from_utf8_lossy(&output.stdout));
        ensure!(output.status.success(), "{method} {path}: {error} {response}");
        Ok(output.stdout)
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Eight ports below those of [`crate::server::free_port`], of which a test has too few to spare these.
fn free_ports() -> anyhow::Result<Vec<u16>> {
    let from = 10_000 + 8 * u16::try_from(std::process::id() % 1200)?;
    let is_free = |port: &u16| std::net::TcpListener::bind(("127.0.0.1", *port)).is_ok();
    let ports: Vec<u16> = (from..20_000).filter(is_free).take(8).collect();
    ensure!(ports.len() == 8, "no free ports");
    Ok(ports)
}
