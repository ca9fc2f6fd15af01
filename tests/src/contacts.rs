//! Clients for the address books of a server: curl for HTTPS, and OpenLDAP's programs.

use std::{fs, process::Command};

use anyhow::{Context, ensure};

use crate::{
    real_ports::{program, wait},
    server::{Options, PASSWORD, Server, address, must, run},
    sources::script,
};

/// The listeners `https`, `ldap` and `ldaps`.
pub const LISTENERS: &str = r#"
[[listener]]
name = "https"
protocol = "https"
address = "127.0.0.1:0"
[[listener]]
name = "ldap"
protocol = "ldap"
address = "127.0.0.1:0"
[[listener]]
name = "ldaps"
protocol = "ldap"
address = "127.0.0.1:0"
tls = "implicit"
"#;

/// Options with these listeners.
#[must_use]
pub fn options() -> Options {
    Options { config: LISTENERS.to_owned(), ..Options::default() }
}

/// A server with these listeners and accounts, once the company address list has them.
pub fn start(accounts: &[&str]) -> anyhow::Result<Server> {
    start_with(options(), accounts)
}

/// The same with other options.
pub fn start_with(options: Options, accounts: &[&str]) -> anyhow::Result<Server> {
    let server = Server::start_with(options, accounts)?;
    wait("all groups have the newest level", || Ok(server.log().contains("all groups have the newest level")))?;
    await_listed(&server, &address(accounts[accounts.len() - 1]))?;
    Ok(server)
}

/// Waits until the company address list contains a text.
pub fn await_listed(server: &Server, text: &str) -> anyhow::Result<()> {
    wait(&format!("{text} is listed"), || {
        Ok(String::from_utf8_lossy(&server.try_cli(&["contact", "list", "--format", "csv"], "")?.stdout).contains(text))
    })
}

/// Imports so many external contacts.
pub fn import(server: &Server, count: usize) -> anyhow::Result<String> {
    let file = server.folder().join("contacts.csv");
    fs::write(
        &file,
        (0..count).fold("Name;E-mail\n".to_owned(), |text, number| {
            text + &format!("Guest {number};g{number}@remote.example\n")
        }),
    )?;
    server.cli(&["contact", "import", &file.display().to_string()], "")
}

/// A vCard 3 with further lines, which are separated by `|`.
#[must_use]
pub fn card(uid: &str, name: &str, lines: &str) -> String {
    let lines: String = lines.split_terminator('|').map(|line| format!("{line}\r\n")).collect();
    format!("BEGIN:VCARD\r\nVERSION:3.0\r\nUID:{uid}\r\nFN:{name}\r\nN:{name};;;;\r\n{lines}END:VCARD\r\n")
}

/// The folded line of a photo with about so many bytes.
#[must_use]
pub fn photo(size_bytes: usize) -> String {
    use base64::{Engine, prelude::BASE64_STANDARD};
    let mut random = crate::random::Random::new(1);
    let mut piece = || {
        BASE64_STANDARD
            .encode(std::iter::repeat_with(|| random.below(256).to_le_bytes()[0]).take(54).collect::<Vec<_>>())
    };
    (0..size_bytes / 75).fold("PHOTO;ENCODING=b;TYPE=JPEG:/9j/".to_owned(), |line, _| line + "\r\n " + &piece())
}

/// The texts between all occurrences of two texts.
#[must_use]
pub fn between(text: &str, start: &str, end: &str) -> Vec<String> {
    text.split(start).skip(1).filter_map(|rest| Some(rest.split_once(end)?.0.to_owned())).collect()
}

/// An HTTP response.
#[derive(Debug)]
pub struct Response {
    /// Its status.
    pub status: u16,
    /// Its header, in lower case.
    pub head: String,
    /// Its body.
    pub body: String,
}

impl Response {
    /// The value of a header field, in lower case.
    #[must_use]
    pub fn header(&self, name: &str) -> String {
        between(&self.head, &format!("\n{name}: "), "\r").concat()
    }

    /// The texts of the elements with this name.
    #[must_use]
    pub fn elements(&self, name: &str) -> Vec<String> {
        between(&self.body, &format!("<{name}>"), &format!("</{name}>"))
    }
}

/// A user of a server.
#[derive(Clone)]
pub struct Client<'s> {
    server: &'s Server,
    /// Its login name; empty: it does not log in.
    pub user: String,
    /// Its password.
    pub password: String,
}

impl<'s> Client<'s> {
    /// An account of the test domain; an empty local part: no account.
    #[must_use]
    pub fn new(server: &'s Server, local: &str) -> Self {
        Self {
            server,
            user: if local.is_empty() { String::new() } else { address(local) },
            password: PASSWORD.to_owned(),
        }
    }

    /// curl for a path.
    #[must_use]
    pub fn curl(&self, path: &str) -> Command {
        let mut curl = program("curl", &["-sS", "--noproxy", "*", "--max-time", "60", "--cacert"]);
        curl.arg(self.server.certificate()).arg(format!("https://localhost:{}{path}", self.server.port("https")));
        if !self.user.is_empty() {
            curl.args(["--user", &format!("{}:{}", self.user, self.password)]);
        }
        curl
    }

    /// Sends `METHOD PATH` with further header lines.
    pub fn request(&self, line: &str, headers: &[&str], body: &str) -> anyhow::Result<Response> {
        let ((method, path), file) = (line.split_once(' ').context("no path")?, tempfile::NamedTempFile::new()?);
        fs::write(&file, body)?;
        let mut curl = self.curl(path);
        curl.args([
            "--include",
            "-H",
            "Expect:",
            "-X",
            method,
            "--data-binary",
            &format!("@{}", file.path().display()),
        ]);
        curl.args(headers.iter().flat_map(|header| ["-H", header]));
        let text = must(curl, "")?;
        let (head, body) = text.split_once("\r\n\r\n").context("no header")?;
        Ok(Response { status: head[9..12].parse()?, head: head.to_lowercase() + "\r\n", body: body.to_owned() })
    }

    /// The same; the response must have this status.
    pub fn expect(&self, status: u16, line: &str, headers: &[&str], body: &str) -> anyhow::Result<Response> {
        let response = self.request(line, headers, body)?;
        ensure!(response.status == status, "{line}: {:.2000} instead of {status}", format!("{response:?}"));
        Ok(response)
    }

    /// PROPFIND for properties with the prefixes `d` and `c`.
    pub fn find(&self, path: &str, depth: u8, properties: &str) -> anyhow::Result<Response> {
        self.expect(
            207,
            &format!("PROPFIND {path}"),
            &[&format!("Depth: {depth}")],
            &xml("d:propfind", &format!("<d:prop>{properties}</d:prop>")),
        )
    }

    /// The path of its books.
    pub fn home(&self) -> anyhow::Result<String> {
        self.find("/dav/", 0, "<c:addressbook-home-set/>")?.elements("d:href").pop().context("no home")
    }

    /// Runs an LDAP program at a listener; returns its exit status, which is the result code, and its output.
    pub fn ldap(&self, tool: &str, listener: &str, words: &[&str], input: &str) -> anyhow::Result<(i32, String)> {
        let url = format!("{listener}://127.0.0.1:{}", self.server.port(listener));
        let mut command = program(tool, &["-x", "-H", &url]);
        if !self.user.is_empty() {
            command.args(["-D", &self.user, "-w", &self.password]);
        }
        // GnuTLS takes no CA certificate for a server's own.
        command.args(words).env("LDAPTLS_REQCERT", "allow");
        let output = run(command, input)?;
        Ok((
            output.status.code().unwrap_or(-1),
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        ))
    }

    /// The sorted values of an attribute in the entries that an LDAP search finds.
    pub fn search(&self, filter: &str, attribute: &str) -> anyhow::Result<Vec<String>> {
        let (code, output) = self.ldap("ldapsearch", "ldaps", &["-LLL", "-b", "ou=contacts", filter, attribute], "")?;
        ensure!(code == 0, "{filter}: {output}");
        let prefix = format!("{attribute}: ");
        let mut values =
            Vec::from_iter(output.lines().filter_map(|line| line.strip_prefix(&prefix)).map(str::to_owned));
        values.sort_unstable();
        Ok(values)
    }
}

/// A document with the prefixes `d` and `c`.
#[must_use]
pub fn xml(root: &str, content: &str) -> String {
    format!("<{root} xmlns:d=\"DAV:\" xmlns:c=\"urn:ietf:params:xml:ns:carddav\">{content}</{root}>")
}

/// Runs vdirsyncer, khard or Thunderbird.
#[must_use]
pub fn with_programs(words: &[&str]) -> Command {
    let mut command = script("with", words);
    command.env("PACKAGE_SET", "contacts").env("LC_ALL", "C.UTF-8").env("no_proxy", "*");
    command
}
