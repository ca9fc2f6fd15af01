//! The demo's guide for the user: accounts, ports, and commands to copy into another terminal.

use std::{ffi::OsString, net::SocketAddr, path::Path};

use super::{
    files::{DemoNode, GATEWAY, STORES},
    processes::Processes,
};
use crate::config::Config;

/// The data of the guide.
pub(super) struct Guide<'d> {
    pub(super) directory: &'d Path,
    pub(super) nodes: &'d [(DemoNode, Config)],
    /// Addresses and passwords of the accounts.
    pub(super) passwords: &'d [(String, String)],
    /// Address to which outbound mail is sent; none: to the recipients' servers.
    pub(super) sink: Option<SocketAddr>,
    pub(super) processes: &'d Processes,
}

impl Guide<'_> {
    pub(super) fn print(&self) {
        let folder = self.directory.display();
        println!(
            "\nSecuraNET Mail demo: a cluster of three sites and a gateway.\nData, CA and configuration files are in {folder}\n"
        );
        for (address, password) in self.passwords {
            println!("  {address:<20} password {password}");
        }
        self.print_ports();
        println!("\nRun the following commands in another terminal. Press Ctrl-C here to stop all nodes.");
        self.print_mail();
        self.print_failures();
        self.print_outbound();
    }

    fn print_ports(&self) {
        let columns = ["mx", "submissions", "imaps", "pop3s"];
        println!("\n  node      process   smtp  submissions  imaps  pop3s  admin");
        for (node, config) in [GATEWAY].into_iter().chain(STORES).filter_map(|node| self.of(node)) {
            let [smtp, submissions, imaps, pop3s] = columns.map(|name| port(config, name));
            let process = self.processes.id(*node);
            let admin = config.admin.address.port();
            println!("  {:<8} {process:>8} {smtp:>6} {submissions:>12} {imaps:>6} {pop3s:>6} {admin:>6}", node.name);
        }
    }

    fn of(&self, node: DemoNode) -> Option<&(DemoNode, Config)> {
        self.nodes.iter().find(|(other, _)| *other == node)
    }

    fn print_mail(&self) {
        let [(ann, password), (bob, _), ..] = self.passwords else { return };
        let Some((_, gateway)) = self.of(GATEWAY) else { return };
        let [smtp, submissions, imaps, pop3s] = ["mx", "submissions", "imaps", "pop3s"].map(|name| port(gateway, name));
        let authority = self.directory.join("tls/ca.pem");
        let trust = shell_line(&["--cacert".into(), authority.clone().into()]);
        println!(
            "\nSend a message, then read it over IMAP and POP3:\n\
             \n  printf 'From: {bob}\\r\\nTo: {ann}\\r\\nSubject: hello\\r\\n\\r\\nIt works.\\r\\n' |\n    \
             curl -sS smtp://127.0.0.1:{smtp}/client.example --mail-from {bob} --mail-rcpt {ann} -T -\n\
             \n  curl -sS {trust} -u {ann}:{password} 'imaps://localhost:{imaps}/INBOX;MAILINDEX=1'\n\
             \n  curl -sS {trust} -u {ann}:{password} pop3s://localhost:{pop3s}/1\n\
             \nSettings for a mail program: user name {ann} with the password above, authentication by normal password,\n\
             IMAP server localhost, port {imaps}, SSL/TLS; SMTP server localhost, port {submissions}, SSL/TLS.\n\
             Import this CA certificate as trusted: {}",
            authority.display()
        );
        // A demo of an older release has files without these listeners.
        if let (https @ 1.., ldaps @ 1..) = (port(gateway, "https"), port(gateway, "ldaps")) {
            println!(
                "\nContacts: CardDAV at https://localhost:{https}/dav/, LDAP with SSL/TLS on port {ldaps} with the base {}.",
                securanet_ldap::server::BASE
            );
        }
    }

    fn print_failures(&self) {
        let [north, south, _] = STORES;
        println!(
            "\nSimulate failures. Watch the status from {}; it shows problems first:\n\
             \n  watch {}\n\
             \nKill the store of one site. Sending and reading still work:\n\
             \n  kill -9 {}\n\
             \nStart it again. It catches up automatically:\n\
             \n  {}\n\
             \nKill the gateway. The stores serve the same accounts on their own ports:\n\
             \n  kill -9 {}",
            south.name,
            self.command("status", south),
            self.processes.id(north),
            shell_line(&self.processes.start_command(north)),
            self.processes.id(GATEWAY)
        );
    }

    fn print_outbound(&self) {
        match self.sink {
            None => println!("\nMail to other domains is delivered to their servers.\n"),
            Some(sink) => println!(
                "\nMail to other domains is not delivered but sent to {sink}. Run a test server there to receive it.\n\
                 Otherwise it stays in the queue. To deliver it, start the demo with --send.\n\n  {}\n",
                self.command("queue list", STORES[0])
            ),
        }
    }

    /// A shell line that runs a `securanet` command for a node.
    fn command(&self, words: &str, node: DemoNode) -> String {
        let file = node.file(self.directory);
        let program = shell_line(&[self.processes.program().into()]);
        format!("{program} {words} {}", shell_line(&["--config".into(), file.into()]))
    }
}

/// Port of a listener in the configuration file, which the user may have changed; 0 if there is no such listener.
fn port(config: &Config, listener: &str) -> u16 {
    let found = config.listener.iter().find(|found| found.name == listener);
    found.map_or(0, |listener| listener.address.port())
}

/// Arguments as one shell line, quoted where necessary.
pub(super) fn shell_line(words: &[OsString]) -> String {
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "/._-:@=+,".contains(char);
    let quoted = |word: &OsString| {
        let word = word.to_string_lossy();
        if word.chars().all(is_plain) { word.into_owned() } else { format!("'{}'", word.replace('\'', "'\\''")) }
    };
    words.iter().map(quoted).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn shell_parses_quoted_arguments_back() {
        let words = ["/a/plain-path_1.toml", "with space", "it's", "$HOME;`ls`"].map(OsString::from);
        let script = format!("printf '%s\\n' {}", shell_line(&words));
        let output = Command::new("sh").arg("-c").arg(script).output().expect("a shell");
        let lines: Vec<_> = String::from_utf8_lossy(&output.stdout).lines().map(OsString::from).collect();
        assert_eq!(lines, words);
        assert!(shell_line(&words).starts_with("/a/plain-path_1.toml '"), "plain words are not quoted");
    }
}
