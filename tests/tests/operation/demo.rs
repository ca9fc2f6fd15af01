//! Runs the demo and the commands that it prints, as a new user copies them into a shell.

use std::{
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, Command, Stdio},
    sync::{Arc, Mutex},
    thread::{self, sleep},
    time::{Duration, Instant},
};

use securanet_tests::server::{binary, must, run};
use tempfile::TempDir;

/// Longer than any step takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(90);

/// The demo process and its output.
struct Demo {
    folder: TempDir,
    child: Child,
    printed: Arc<Mutex<String>>,
}

impl Demo {
    fn start() -> Self {
        // Between the ports of the demo itself and those of other tests, and different for two demos that run at the
        // same time.
        let ports_up = 9_000 + 40 * (std::process::id() % 60);
        let folder = tempfile::Builder::new().prefix("securanet demo-").tempdir().unwrap();
        let mut command = Command::new(binary());
        command.arg("demo").arg("--directory").arg(folder.path()).args(["--port-offset", &ports_up.to_string()]);
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let (output, printed) = (child.stdout.take().unwrap(), Arc::<Mutex<String>>::default());
        let said = printed.clone();
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                *said.lock().unwrap() += &(line + "\n");
            }
        });
        let mut demo = Self { folder, child, printed };
        demo.await_output("queue list");
        demo
    }

    fn printed(&self) -> String {
        self.printed.lock().unwrap().clone()
    }

    fn await_output(&mut self, part: &str) {
        let start = Instant::now();
        while !self.printed().contains(part) {
            assert!(self.child.try_wait().unwrap().is_none(), "the demo has ended:\n{}", self.printed());
            assert!(start.elapsed() < PATIENCE, "{part:?} was not printed:\n{}", self.printed());
            sleep(Duration::from_millis(20));
        }
    }

    /// The printed commands that contain this text: indented, with empty lines around them.
    fn commands(&self, part: &str) -> Vec<String> {
        let printed = self.printed();
        let commands = printed.split("\n\n").filter(|text| text.starts_with("  ") && text.contains(part));
        commands.map(|command| command.trim().to_owned()).collect()
    }

    fn command(&self, part: &str) -> String {
        self.commands(part).into_iter().next().unwrap_or_else(|| panic!("no {part:?} in:\n{}", self.printed()))
    }

    /// The output of the status command that the demo recommends to watch.
    fn status(&self) -> String {
        shell(self.command(" status ").strip_prefix("watch ").unwrap())
    }

    fn await_status(&self, what: &str, holds: impl Fn(&str) -> bool) {
        await_true(what, || {
            let status = self.status();
            let holds = holds(&status);
            if !holds {
                println!("{status}");
            }
            holds
        });
    }

    /// A node's line in the table of ports: process, smtp, submissions, imaps, pop3s, admin.
    fn row(&self, node: &str) -> Vec<u32> {
        let printed = self.printed();
        let mut rows = printed.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let row = rows.find(|row| row.len() == 7 && row[0] == node).unwrap();
        row[1..].iter().map(|number| number.parse().unwrap()).collect()
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
        for process in processes(self.folder.path()) {
            Command::new("kill").args(["-KILL", &process.to_string()]).status().ok();
        }
    }
}

fn await_true(what: &str, holds: impl Fn() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < PATIENCE, "timeout: {what}");
        sleep(Duration::from_millis(200));
    }
}

fn shell(script: &str) -> String {
    let mut command = Command::new("sh");
    command.args(["-c", script]);
    must(command, "").unwrap()
}

/// The command line of a process.
fn words(process: u32) -> Vec<String> {
    let line = fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
    line.split(|octet| *octet == 0).map(|word| String::from_utf8_lossy(word).into_owned()).collect()
}

/// The processes that have a path in this folder in their command line.
fn processes(folder: &Path) -> Vec<u32> {
    let folder = folder.to_str().unwrap();
    let all = fs::read_dir("/proc").unwrap().flatten();
    let ids = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.filter(|id| words(*id).iter().any(|word| word.starts_with(folder))).collect()
}

/// Starts a node with the printed command, in the foreground as in another terminal.
fn start_node(command: &str) -> Child {
    let mut child = Command::new("sh");
    child.args(["-c", &format!("exec {command}")]).stdout(Stdio::null()).stderr(Stdio::null());
    child.spawn().unwrap()
}

fn interrupt(child: &mut Child) {
    Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap();
    let start = Instant::now();
    while child.try_wait().unwrap().is_none() {
        assert!(start.elapsed() < PATIENCE, "the node does not stop");
        sleep(Duration::from_millis(20));
    }
}

#[test]
fn printed_commands_of_the_demo_work() {
    let mut demo = Demo::start();
    let children = shell(&format!("pgrep -P {}", demo.child.id()));
    assert_eq!(children.lines().count(), 4, "{children}");
    shell(&demo.command("curl -sS smtp:"));
    assert!(shell(&demo.command("imaps:")).contains("It works."));
    assert!(shell(&demo.command("pop3s:")).contains("It works."));
    assert!(shell(&demo.command("queue list")).contains("last response"));
    demo.await_status("no problems", |status| {
        status.starts_with("no problems\nsurvives the loss of any node: yes, of any site: yes")
    });

    let metrics = format!("curl -sS http://127.0.0.1:{}/metrics", demo.row("west")[5]);
    let has_metric = |part: &str| shell(&metrics).contains(part);
    await_true("the metric of surviving the loss of a site", || has_metric("securanet_survives{loss=\"site\"} 1\n"));
    assert!(has_metric("securanet_group_voters{group=\"1\"} 3\n"));

    // A site is killed, mail is still accepted, and the site is started with the printed command.
    let north = demo.row("north")[0];
    let started_with = words(north);
    assert!(started_with.contains(&"--sink".to_owned()), "mail would be sent to external addresses: {started_with:?}");
    shell(&demo.command(&format!("kill -9 {north}")));
    demo.await_output("north stopped");
    demo.await_status("the status names the stopped node", |status| {
        status.starts_with("!! node north at site north does not respond\n")
    });
    await_true("the metric of surviving the loss of a node", || has_metric("securanet_survives{loss=\"node\"} 0\n"));
    let south = demo.row("south")[1];
    let sent = shell(&format!("swaks --server 127.0.0.1:{south} --from s@remote.example --to bob@demo.example"));
    assert!(sent.contains("<-  250 2.0.0"), "{sent}");
    let again =
        demo.commands("north/node.toml").into_iter().filter(|command| command.contains(" run ")).collect::<Vec<_>>();
    assert_eq!((again.len(), &again[0]), (2, &again[1]), "the command is printed before and after");
    let mut back = start_node(&again[1]);
    demo.await_status("the site is back", |status| status.starts_with("no problems\n"));
    assert_eq!(words(back.id()), started_with);

    // The same with the gateway.
    shell(&demo.command(&format!("kill -9 {}", demo.row("gateway")[0])));
    demo.await_status("the gateway is gone", |status| {
        status.starts_with("!! node gateway at site north does not respond")
    });
    demo.await_output("gateway stopped");
    let mut gateway = start_node(&demo.command("gateway/node.toml"));
    demo.await_status("the gateway is back", |status| status.starts_with("no problems\n"));

    interrupt(&mut demo.child);
    let printed = demo.printed();
    assert!(printed.contains("north was started by hand"), "{printed}");
    interrupt(&mut back);
    interrupt(&mut gateway);
    assert_eq!(processes(demo.folder.path()), Vec::<u32>::new(), "processes are still running");
}

#[test]
fn port_in_use_is_reported_with_a_remedy() {
    let folder = tempfile::tempdir().unwrap();
    // It may be in use already.
    let _taken = std::net::TcpListener::bind("127.0.0.1:9525");
    let mut command = Command::new(binary());
    command.arg("demo").arg("--directory").arg(folder.path()).args(["--port-offset", "7000"]);
    let output = run(command, "").unwrap();
    let why = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && why.contains("gateway cannot listen on 127.0.0.1:9525"), "{why}");
    assert!(why.contains("--port-offset 10000"), "{why}");
}
