//! The real filters and milters in the network of a test; `rivals/filter` has the ports of the filters.

use std::{fs, net::Ipv4Addr, path::Path, process::Command};

use crate::test_network::{DNS, Running};

/// The only signature of clamd.
pub const MALWARE: &str = "TEST-MALWARE-4f1c";

/// The spam test text; `X` makes rspamd reject, `Y` add a header field, and `Z` rewrite the subject.
#[must_use]
pub fn gtube(first: char) -> String {
    format!("{first}JS*C4JDBQADN1.NSBN3*2IDNEN*GTUBE-STANDARD-ANTI-UBE-TEST-EMAIL*C.34X")
}

/// A running program.
pub struct Filter(Running);

impl Filter {
    /// Starts a program; opendkim signs with the key.
    #[must_use]
    pub fn start(program: &str, key: Option<&Path>) -> Self {
        let key = key.map(|key| fs::read_to_string(key).expect("key"));
        Self::start_with(program, key.as_deref().map(|key| ("key", key)).as_slice())
    }

    /// Starts a program with further files in its folder, each a path and its text.
    #[must_use]
    pub fn start_with(program: &str, files: &[(&str, &str)]) -> Self {
        let folder = tempfile::Builder::new().prefix("securanet-filter-").tempdir().expect("folder");
        for (path, text) in files {
            let path = folder.path().join(path);
            fs::create_dir_all(path.parent().expect("parent")).and_then(|()| fs::write(&path, text)).expect("file");
        }
        let mut running = Running::start("filter", folder, &[program, &DNS.to_string()]);
        let port = [("clamd", 3310), ("redis", 6379), ("rspamd", 11333), ("opendkim", 8891)];
        running.await_port(Ipv4Addr::LOCALHOST, port.iter().find(|(name, _)| *name == program).expect(program).1);
        Self(running)
    }

    /// Sends `-STOP` or `-CONT` to the program and its workers.
    pub fn signal(&self, signal: &str) {
        let id = self.0.child.id();
        let workers = fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap_or_default();
        Command::new("kill").args([signal, &id.to_string()]).args(workers.split_whitespace()).status().expect("kill");
    }
}

impl Drop for Filter {
    fn drop(&mut self) {
        // rspamd takes seconds to end by itself, and a stopped program never does.
        self.signal("-KILL");
    }
}

/// Running milters of `rivals/milter`.
pub struct Milters {
    _running: Running,
}

impl Milters {
    /// Starts a set with these files, each an absolute path below `/etc` and its text, and waits for its ports.
    #[must_use]
    pub fn start(set: &str, files: &[(&str, &str)], ports: &[u16]) -> Self {
        let folder = tempfile::Builder::new().prefix("securanet-milter-").tempdir().expect("folder");
        for (path, text) in files {
            let path = folder.path().join(path.trim_start_matches('/'));
            fs::create_dir_all(path.parent().expect("parent")).and_then(|()| fs::write(&path, text)).expect("file");
        }
        let mut running = Running::start("milter", folder, &[set, &DNS.to_string()]);
        ports.iter().for_each(|port| running.await_port(Ipv4Addr::LOCALHOST, *port));
        Self { _running: running }
    }
}
