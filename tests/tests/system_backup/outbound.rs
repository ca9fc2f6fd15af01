//! A restored cluster sends no old mail to Postfix's `smtp-sink` until the operator releases it.

use std::{
    fs,
    net::TcpStream,
    os::unix::fs::PermissionsExt,
    process::{Child, Command},
};

use securanet_tests::{
    backups::Backups,
    dialogue::Dialogue,
    probes::wait_until,
    release::run_commands,
    server::{Options, Server, free_port},
    test_network::unpack,
};
use tempfile::TempDir;

/// An `smtp-sink` that stores each message in a file; it ends when this is dropped.
struct Sink(Child, TempDir);

impl Sink {
    fn start(port: u16) -> Self {
        let programs = unpack("mail");
        let folder = tempfile::tempdir().unwrap();
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o777)).unwrap();
        let libraries =
            format!("{0}/usr/lib/postfix:{0}/usr/lib/{1}-linux-gnu", programs.display(), std::env::consts::ARCH);
        let mut command = Command::new(programs.join("usr/sbin/smtp-sink"));
        command.env("LD_LIBRARY_PATH", libraries).args(["-u", "nobody", "-d"]).arg(folder.path().join("%s."));
        let sink = Self(command.args([&format!("127.0.0.1:{port}"), "10"]).spawn().unwrap(), folder);
        wait_until("smtp-sink listens", || TcpStream::connect(("127.0.0.1", port)).is_ok());
        sink
    }

    /// Waits for the message with this id; returns the number of all messages.
    fn count_with(&self, id: &str) -> usize {
        let read = || -> Vec<String> {
            let files = fs::read_dir(self.1.path()).unwrap();
            files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap_or_default()).collect()
        };
        wait_until(id, || read().iter().any(|message| message.contains(&format!("Message-ID: <{id}>"))));
        read().len()
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

fn submit(server: &Server, id: &str) {
    let mut smtp = Dialogue::submission(server.address("submission"), "ann").unwrap();
    smtp.submit("ann", "bob@sink.example", id).unwrap();
}

#[test]
fn sink_receives_nothing_old_until_the_release() {
    let port = free_port();
    let route = format!(
        "[[delivery.routing.routes]]\nname = \"sink\"\nrecipient_domains = [\"sink.example\"]\nhosts = [\"[127.0.0.1]:{port}\"]\n"
    );
    let backups = Backups::in_directory().unwrap();
    let config = format!("[delivery]\nenabled = false\n{route}{}", backups.section("a"));
    let mut original = Server::start_with(Options { config, ..Options::default() }, &["ann"]).unwrap();
    // The old mail is due in the backup, and so is its delay notice.
    original.command("policy set queue.warn_after 1s").unwrap();
    submit(&original, "old@test.example");
    original.command("backup run").unwrap();
    original.kill();

    let sink = Sink::start(port);
    let restored = backups.restore("latest", Options { config: route, ..Options::default() }).unwrap();
    restored.command("policy set queue.warn_after 4h").unwrap();
    submit(&restored, "new@test.example");
    assert_eq!(sink.count_with("new@test.example"), 1);
    let inbox = run_commands(&restored, "ann", &["UIDL"]).unwrap().pop().unwrap().answer;
    assert_eq!(inbox, Vec::<String>::new(), "no notice and no bounce");
    restored.command("queue release --all").unwrap();
    assert_eq!(sink.count_with("old@test.example"), 2);
}
