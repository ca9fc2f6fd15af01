//! A network with sender domains, their keys, and a server that receives their mail.

use std::{net::Ipv4Addr, path::PathBuf, process::Command, sync::OnceLock};

use anyhow::Context;
use securanet_tests::{
    dialogue::{Dialogue, demand},
    server::{DOMAIN, Options, Server, must},
    skip,
    test_network::{DNS, Dns, Signed, Zone, add_address, can_use_namespace, run_in_namespace, unpack},
};
use tempfile::TempDir;

use super::mailboxes::{PATIENCE, policy};

/// The client that the SPF records permit, and another one.
pub(crate) const PERMITTED: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
pub(crate) const OTHER: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 2);
pub(crate) const RSA: &str = "rsa rsa-sha256 relaxed/relaxed";

const RECORDS: &str = r#"
strict TXT "v=spf1 ip4:192.0.2.1 -all"
_dmarc.strict TXT "v=DMARC1; p=reject"
soft TXT "v=spf1 a:%{l}.users.soft.example ~all"
s.users.soft A 192.0.2.1
a\032b.users.soft A 192.0.2.2
_dmarc.soft TXT "v=DMARC1; p=quarantine; adkim=s"
none TXT "v=spf1 include:strict.example ?all"
loop TXT "v=spf1 include:loop.example -all"
"#;

fn unpacked() -> &'static PathBuf {
    static FOLDER: OnceLock<PathBuf> = OnceLock::new();
    FOLDER.get_or_init(|| {
        drop(unpack("filters"));
        unpack("authentication")
    })
}

/// Runs `rivals/authentication.py`.
pub(crate) fn tool(words: &[&str], input: &str) -> anyhow::Result<String> {
    let mut command = Command::new("/usr/bin/python3");
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/rivals/authentication.py")).arg(unpacked()).args(words);
    must(command, input)
}

/// Runs the current test in its own network.
pub(crate) fn in_network(body: fn() -> anyhow::Result<()>) {
    if !can_use_namespace() || !std::path::Path::new("/etc/debian_version").exists() {
        return skip::report("requires root and Debian's packages");
    }
    unpacked();
    run_in_namespace(|| body().unwrap());
}

/// A server with the accounts ann and bob that uses the test's DNS server.
pub(crate) fn server(config: &str) -> anyhow::Result<Server> {
    [PERMITTED, OTHER].into_iter().for_each(add_address);
    let config = format!("[delivery.dns]\nservers = ['{DNS}:53']\n{config}");
    Server::start_with(Options { config, ..Options::default() }, &["ann", "bob"])
}

/// Serves these records of the zone `example`; all names below `broken` get SERVFAIL.
pub(crate) fn serve(records: &str, reverse: &str) -> Dns {
    let zones = [("example", records), ("arpa", reverse), ("broken", "no zone")];
    Dns::start(&zones.map(|(name, records)| Zone { name, records, signed: Signed::No }))
}

pub(crate) struct World {
    pub(crate) server: Server,
    pub(crate) dns: Dns,
    /// The records of the DKIM keys.
    pub(crate) published: String,
    keys: TempDir,
}

impl World {
    /// Each sender domain has the selectors `rsa`, `short` and `ed`.
    pub(crate) fn start(config: &str) -> anyhow::Result<Self> {
        let keys = tempfile::tempdir()?;
        let mut script = Command::new("sh");
        script.current_dir(keys.path()).args([
            "-ec",
            r#"for key in rsa:2048 short:768; do
                openssl genrsa -traditional -out ${key%:*} ${key#*:} 2>/dev/null
                echo "${key%:*}._domainkey.@ TXT \"p=\" $(openssl rsa -in ${key%:*} -pubout 2>/dev/null | grep -v ^- | xargs printf '"%s" ')"
            done
            openssl genpkey -algorithm ed25519 -outform der -out der
            tail -c 32 der | base64 >ed
            echo "ed._domainkey.@ TXT \"k=ed25519; p=$(openssl pkey -in der -inform der -pubout -outform der | tail -c 32 | base64)\"""#,
        ]);
        let published = must(script, "")?;
        let published =
            ["strict", "sub.strict", "soft", "sub.soft", "none"].map(|domain| published.replace('@', domain));
        let large = format!(
            "large TXT \"v=spf1 \" {} \"ip4:192.0.2.1 -all\"\n",
            format!("\"{}\" ", "ip4:10.0.0.1 ".repeat(19)).repeat(240)
        );
        let dns = serve(&format!("{RECORDS}{}{large}", published.concat()), "");
        Ok(Self { server: server(config)?, dns, published: published.concat(), keys })
    }

    /// Lets no result of a client in 192.0.2.0/24 cause an action.
    pub(crate) fn only_record(&self) -> anyhow::Result<()> {
        policy(&self.server, "filter.exempt_networks 192.0.2.0/24")
    }

    pub(crate) fn key(&self, selector: &str) -> PathBuf {
        self.keys.path().join(selector)
    }

    /// Adds an ARC set of a domain that says that DMARC has passed.
    pub(crate) fn seal(&self, message: &str, domain: &str) -> anyhow::Result<String> {
        let results = format!("Authentication-Results: {domain}; dmarc=pass header.from=strict.example\r\n");
        tool(&["seal", &self.key("rsa").to_string_lossy(), domain], &(results + message))
    }

    /// `how`: selector, algorithm, canonicalization, and `l` for a length tag.
    pub(crate) fn sign(&self, message: &str, domain: &str, how: &str) -> anyhow::Result<String> {
        let how: Vec<_> = how.split(' ').collect();
        tool(&[&["sign", &self.key(how[0]).to_string_lossy(), domain], &how[..]].concat(), message)
    }

    /// Sends a message to a local part by a listener.
    pub(crate) fn send(
        &self,
        (client, listener): (Ipv4Addr, &str),
        sender: &str,
        to: &str,
        message: &str,
    ) -> anyhow::Result<()> {
        let mut smtp = Dialogue::connect_from(client, self.server.address(listener), PATIENCE)?;
        smtp.reply()?;
        smtp.expect(if listener == "lmtp" { "LHLO strict.example" } else { "EHLO strict.example" }, "250")?;
        demand("the message", &smtp.deliver(sender, &[to], message)?, "250")
    }

    /// The newest message of an account.
    pub(crate) fn newest(&self, local: &str) -> anyhow::Result<String> {
        let mut imap = Dialogue::imap(self.server.address("imap"), local)?;
        let lines = imap.imap_ok("SELECT INBOX")?;
        let count = lines.iter().find_map(|line| line.trim_end().strip_suffix(" EXISTS")?.strip_prefix("* "));
        Ok(String::from_utf8(imap.fetch_message(count.context("no EXISTS")?.parse()?)?)?)
    }

    /// Sends a message to Ann by SMTP; returns our results in one line.
    pub(crate) fn results(&self, client: Ipv4Addr, sender: &str, message: &str) -> anyhow::Result<String> {
        self.send((client, "smtp"), sender, "ann", message)?;
        let stored = self.newest("ann")?;
        anyhow::ensure!(stored.ends_with(message), "the message was changed");
        Ok(results_in(&stored, &format!("mail.{DOMAIN}")))
    }
}

/// The results in the field with this name.
pub(crate) fn results_in(message: &str, id: &str) -> String {
    let (unfolded, start) = (message.replace("\r\n\t", " "), format!("Authentication-Results: {id}; "));
    unfolded.lines().filter_map(|line| line.strip_prefix(&start)).collect()
}

/// Only the results, such as `pass none fail`.
pub(crate) fn verdicts(results: &str) -> String {
    results.split("; ").filter_map(|one| one.split(['=', ' ']).nth(1)).collect::<Vec<_>>().join(" ")
}
