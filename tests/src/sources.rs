//! Real directory servers for tests: Samba as Active Directory, and OpenLDAP. They need root and fixed ports, so each test
//! runs in a namespace of its own, with which they end. `rivals/directories/domain.py` lists the users.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

use crate::{
    real_ports::program,
    server::{must, run},
    test_network::{is_in_namespace, run_in_namespace, unpack},
};

/// The password of all users and service accounts.
pub const WINDOWS_PASSWORD: &str = "Secret.Pa55";
const ADMINISTRATOR_PASSWORD: &str = "Passw0rd.Adm1n";

pub(crate) fn script(name: &str, words: &[&str]) -> Command {
    let mut command = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("rivals/directories").join(name));
    command.args(words);
    command
}

fn template() -> String {
    must(script("ad", &["template"]), "").expect("the template of the domain").trim().to_owned()
}

/// Runs the current test in a namespace, after the servers were unpacked outside of it.
pub fn with_directories(body: impl FnOnce() -> anyhow::Result<()>) {
    if !is_in_namespace() {
        drop((template(), unpack("postfix-ldap")));
    }
    run_in_namespace(|| body().expect("the test"));
}

/// The DN of a numbered user of the domain.
#[must_use]
pub fn user_dn(number: u32) -> String {
    format!("CN=Péter {number},OU=People,OU=Company,DC=corp,DC=example")
}

/// A running directory server.
pub struct Directory {
    folder: TempDir,
    /// Its IP address.
    pub address: &'static str,
    administrator: &'static str,
}

impl Directory {
    fn at(address: &'static str, administrator: &'static str) -> anyhow::Result<Self> {
        Ok(Self { folder: tempfile::Builder::new().prefix("securanet-directory-").tempdir()?, address, administrator })
    }

    /// The first domain controller of `corp.example`, its PDC emulator and DNS server.
    pub fn controller() -> anyhow::Result<Self> {
        Self::controller_with_old_passwords(0)
    }

    /// The same, accepting the previous password of a user for so many minutes.
    pub fn controller_with_old_passwords(minutes: u32) -> anyhow::Result<Self> {
        let first = Self::at("127.0.0.1", "administrator@corp.example")?;
        let mut start = script("ad", &["start", &template(), &first.files(), first.address]);
        start.env("OLD_PASSWORD_MINUTES", minutes.to_string());
        must(start, "")?;
        Ok(first)
    }

    /// A second controller, with the changes so far.
    pub fn join(&self) -> anyhow::Result<Self> {
        let second = Self::at("127.0.0.14", self.administrator)?;
        must(script("ad", &["join", &self.files(), &second.files(), second.address]), "")?;
        Ok(second)
    }

    /// OpenLDAP for `lib.example`, with so many people.
    pub fn openldap(people: usize) -> anyhow::Result<Self> {
        let server = Self::at("127.0.0.15", "cn=admin,dc=lib,dc=example")?;
        must(script("slapd", &["start", &server.files(), server.address, "389", "636", &people.to_string()]), "")?;
        Ok(server)
    }

    fn files(&self) -> String {
        self.folder.path().join("server").display().to_string()
    }

    /// The file with the certificate of its CA.
    #[must_use]
    pub fn authority(&self) -> PathBuf {
        Path::new(&self.files()).join("ca.pem")
    }

    /// Sends a signal to its process.
    pub fn signal(&self, name: &str) -> anyhow::Result<()> {
        let process = fs::read_to_string(Path::new(&self.files()).join("pid"))?;
        must(program("kill", &[&format!("-{name}"), process.trim()]), "").map(drop)
    }

    fn client(&self, tool: &str, (name, password): (&str, &str), words: &[&str]) -> Command {
        let mut command =
            script("with", &[tool, "-x", "-H", &format!("ldaps://{}", self.address), "-D", name, "-w", password]);
        command.args(words).env("LDAPTLS_CACERT", self.authority());
        command
    }

    /// Applies LDIF as the administrator.
    pub fn modify(&self, ldif: &str) -> anyhow::Result<()> {
        self.modify_with(&[], ldif)
    }

    /// The same with options of `ldapmodify`.
    pub fn modify_with(&self, words: &[&str], ldif: &str) -> anyhow::Result<()> {
        must(self.client("ldapmodify", (self.administrator, ADMINISTRATOR_PASSWORD), words), ldif).map(drop)
    }

    /// Replaces attributes of an entry. Values are separated by `|`; an empty text removes the attribute.
    pub fn set(&self, dn: &str, attributes: &[(&str, &str)]) -> anyhow::Result<()> {
        let replace = |(name, values): &(&str, &str)| {
            let lines: String = values.split_terminator('|').map(|value| format!("{name}: {value}\n")).collect();
            format!("replace: {}\n{lines}-\n", name.trim_end_matches(':'))
        };
        self.modify(&format!("dn: {dn}\nchangetype: modify\n{}", attributes.iter().map(replace).collect::<String>()))
    }

    /// Resets the password of a user of the domain.
    pub fn set_password(&self, dn: &str, password: &str) -> anyhow::Result<()> {
        use base64::{Engine, prelude::BASE64_STANDARD};
        let quoted: Vec<u8> = format!("\"{password}\"").encode_utf16().flat_map(u16::to_le_bytes).collect();
        // LDIF marks base64 with a second colon.
        self.set(dn, &[("unicodePwd:", &BASE64_STANDARD.encode(quoted))])
    }

    /// The LDIF that `ldapsearch` prints for these arguments.
    pub fn search(&self, words: &[&str]) -> anyhow::Result<String> {
        let words = [&["-LLL", "-o", "ldif-wrap=no"], words].concat();
        must(self.client("ldapsearch", (self.administrator, ADMINISTRATOR_PASSWORD), &words), "")
    }

    /// The failed attempts of a user of the domain.
    pub fn failures(&self, number: u32) -> anyhow::Result<u32> {
        let entry = self.search(&["-b", &user_dn(number), "-s", "base", "badPwdCount"])?;
        Ok(entry.lines().find_map(|line| line.strip_prefix("badPwdCount: ")).unwrap_or("0").parse()?)
    }

    /// Whether it accepts a password.
    pub fn accepts(&self, name: &str, password: &str) -> anyhow::Result<bool> {
        Ok(run(self.client("ldapsearch", (name, password), &["-b", "", "-s", "base", "dn"]), "")?.status.success())
    }

    /// Adds many entries to a controller's files in one transaction.
    pub fn add_quickly(&self, ldif: &str) -> anyhow::Result<()> {
        let (files, input) = (self.files(), self.folder.path().join("entries.ldif"));
        fs::write(&input, ldif)?;
        let mut command = script("with", &["ldbadd", "-H", &format!("{files}/private/sam.ldb")]);
        command.arg(format!("--configfile={files}/etc/smb.conf")).arg(input);
        must(command, "").map(drop)
    }

    /// Lets a name of the domain resolve to this controller.
    pub fn add_address_record(&self, name: &str) -> anyhow::Result<()> {
        let login = format!("--user=administrator%{ADMINISTRATOR_PASSWORD}");
        self.samba_tool(&["dns", "add", self.address, "corp.example", name, "A", self.address, &login]).map(drop)
    }

    /// Runs `samba-tool` on its files.
    pub fn samba_tool(&self, words: &[&str]) -> anyhow::Result<String> {
        let mut command = script("with", &["samba-tool"]);
        command.args(words).arg(format!("--configfile={}/etc/smb.conf", self.files()));
        must(command, "")
    }
}
