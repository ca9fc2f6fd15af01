//! Runs the examples of the manual's pages on daily tasks and on the admin API, as they are written.

use std::{env, fs, path::Path, process::Command};

use securanet_tests::{
    contacts,
    dialogue::Dialogue,
    messages::{quarantined, transaction, with_attachment},
    real_ports::wait,
    server::{PASSWORD, Server, binary, must},
};
use serde_json::{Value, json};

/// The language and the text of each block of code.
fn blocks(page: &str) -> Vec<(String, String)> {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/src/manual").join(page)).unwrap();
    let blocks = text.split("```").skip(1).step_by(2).map(|block| block.split_once('\n').unwrap());
    blocks.map(|(language, text)| (language.to_owned(), text.to_owned())).collect()
}

fn start() -> Server {
    let server = contacts::start(&["postmaster"]).unwrap();
    server.command("domain add example.org").unwrap();
    server
}

/// Runs a script that must succeed, as an operator of this server.
fn bash(server: &Server, script: &str, input: &str) -> String {
    let mut bash = Command::new("bash");
    bash.args(["-euo", "pipefail", "-c", script]).current_dir(server.folder());
    bash.env("PATH", format!("{}:{}", binary().parent().unwrap().display(), env::var("PATH").unwrap()));
    bash.env("SECURANET_CONFIG", server.config()).env("XDG_STATE_HOME", server.folder()).env("no_proxy", "*");
    must(bash, input).unwrap()
}

fn json(server: &Server, words: &str) -> Value {
    let text = server.command(&format!("{words} --json")).unwrap();
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{words}: {error}: {text}"))
}

/// What the page takes for granted. Returns the id of the message in quarantine.
fn prepare_daily_tasks(server: &Server) -> String {
    for words in [
        "account add bob@example.org --no-password",
        "mailbox create bob@example.org Newsletters",
        "list set team@example.org bob@example.org",
        "policy set filter.blocked_types exe",
    ] {
        server.command(words).unwrap();
    }
    let mut smtp = Dialogue::smtp(server.address("smtp"), "EHLO client.example").unwrap();
    let mut send = |message: &str| {
        let reply = transaction(&mut smtp, "eve@remote.example", &["bob@example.org"], message).unwrap();
        assert!(reply.starts_with("250"), "{reply}");
    };
    send("From: eve@remote.example\r\nMessage-ID: <4711@remote.example>\r\n\r\nx\r\n");
    wait("the policy applies", || {
        send(&with_attachment("application/octet-stream", "a.exe", b"MZ"));
        Ok(!quarantined(server)?.is_empty())
    })
    .unwrap();
    quarantined(server).unwrap().pop().expect("a message in quarantine")
}

#[test]
fn daily_tasks_work_as_written() {
    let server = start();
    let id = prepare_daily_tasks(&server);
    let mut printed = String::new();
    for line in blocks("daily_tasks.md").iter().flat_map(|(_, text)| text.lines()) {
        let typed = line.strip_prefix("securanet account remove ").unwrap_or(PASSWORD);
        printed += &bash(&server, &line.replace(" ID", &format!(" {id}")), &format!("{typed}\n"));
    }
    assert!(printed.contains("INBOX of bob@example.org") && printed.contains("\nann@example.org\n"), "{printed}");
    let ann = json(&server, "account show ann@example.org");
    assert_eq!(ann["display_name"], "Ann Baker");
    assert_eq!(ann["quota"]["bytes_max"], 10_u64 << 30);
    assert_eq!(json(&server, "list show team@example.org")["members"], json!(["ann@example.org"]));
    let mailboxes = json(&server, "mailbox list ann@example.org");
    let inbox = mailboxes.as_array().unwrap().iter().find(|row| row["name"] == "Former/Bob/INBOX").unwrap();
    assert!(inbox["messages"].as_u64().unwrap() >= 2, "with the released message: {inbox}");
}

#[test]
fn examples_of_the_admin_api_print_what_the_page_shows() {
    let server = start();
    let blocks = blocks("admin_api.md");
    let all = |wanted: &str| -> String {
        blocks.iter().filter(|(language, _)| language == wanted).map(|(_, text)| text.as_str()).collect()
    };
    let script =
        all("sh").replace(":8025", &format!(":{}", server.port("admin"))).replace("/var/lib/securanet", "data");
    assert_eq!(bash(&server, &script, "").replace('\r', ""), all("text"));
}

#[test]
fn listings_print_only_json() {
    let server = start();
    let id = prepare_daily_tasks(&server);
    server.command("forward set bob@example.org --to bob@remote.example").unwrap();
    server.command("dkim add example.org --algorithm ed25519").unwrap();
    server.command("ban add 192.0.2.1").unwrap();
    let nouns =
        "account alias ban contact domain enrolment forward held list node policy quarantine queue relay source";
    let others = ["dkim list example.org", "send-as list bob@example.org", "password app-list bob@example.org"];
    let report = format!("tls-report list --day {}", jiff::Timestamp::now().strftime("%Y-%m-%d"));
    for words in nouns.split(' ').map(|noun| format!("{noun} list")).chain(others.map(str::to_owned)).chain([report]) {
        assert!(json(&server, &words).is_array(), "{words}");
    }
    assert!(json(&server, "ban list")[0]["until_unix_millis"].is_u64(), "times are not formatted");
    assert_eq!(json(&server, "forward show bob@example.org")["to"], json!(["bob@remote.example"]));
    assert_eq!(json(&server, &format!("quarantine show {id}"))["subject"], "Minutes");
}

#[test]
fn members_that_are_changed_at_the_same_time_are_all_changed() {
    let server = start();
    server.command("list set team@example.org old0@remote.example old1@remote.example").unwrap();
    let expected: Vec<String> = (0..8).map(|number| format!("new{number}@remote.example")).collect();
    let added = expected.iter().map(|member| format!("list add-member team@example.org {member}"));
    let removed = (0..2).map(|number| format!("list remove-member team@example.org old{number}@remote.example"));
    std::thread::scope(|scope| {
        for words in added.chain(removed) {
            let server = &server;
            scope.spawn(move || server.command(&words).unwrap());
        }
    });
    let members = json(&server, "list show team@example.org")["members"].take();
    let mut members: Vec<String> = serde_json::from_value(members).unwrap();
    members.sort();
    assert_eq!(members, expected);
}
