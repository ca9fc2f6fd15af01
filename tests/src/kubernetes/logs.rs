//! The logs of all pods that ever ran. A kubelet deletes them with their pod, so each file gets a second link.

use std::{
    env, fs,
    path::{Path, PathBuf},
    thread::{self, sleep},
    time::Duration,
};

use super::{FILES, NODES, kubectl};

/// Shorter than the life of any pod.
const LINK_INTERVAL: Duration = Duration::from_millis(300);
const LINES_PRINTED: usize = 15;

/// It has a folder `NAMESPACE_POD_UID` for each pod, with a file for each start of a container.
fn archive() -> PathBuf {
    Path::new(FILES).join("pod-logs")
}

/// None if the folder has just been deleted.
fn entries(folder: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

fn name(path: &Path) -> String {
    path.file_name().expect("an entry of a folder").to_string_lossy().into_owned()
}

fn link_new_files() {
    for pod in NODES.iter().flat_map(|node| entries(&Path::new(FILES).join(node).join("logs"))) {
        let folder = archive().join(name(&pod));
        fs::create_dir_all(&folder).expect("a folder for logs");
        for container in entries(&pod) {
            for file in entries(&container) {
                // It fails if the link exists.
                fs::hard_link(&file, folder.join(format!("{}-{}", name(&container), name(&file)))).ok();
            }
        }
    }
}

/// Preserves logs from now on, until this process ends.
pub(super) fn preserve() {
    thread::spawn(|| {
        loop {
            link_new_files();
            sleep(LINK_INTERVAL);
        }
    });
}

fn text(pod: &Path) -> String {
    entries(pod).iter().map(|file| String::from_utf8_lossy(&fs::read(file).expect("a log")).into_owned()).collect()
}

/// The log of each pod whose `NAMESPACE_POD_UID` begins with this.
pub(super) fn read(prefix: &str) -> Vec<String> {
    link_new_files();
    entries(&archive()).iter().filter(|pod| name(pod).starts_with(prefix)).map(|pod| text(pod)).collect()
}

fn print_end(title: &str, text: &str) {
    let lines: Vec<_> = text.lines().collect();
    eprintln!("--- {title}:\n{}", lines[lines.len().saturating_sub(LINES_PRINTED)..].join("\n"));
}

/// Prints what explains a failure. `SECURANET_LOGS_OF_FAILED` names a folder for the complete logs.
pub(super) fn print() {
    for pod in entries(&archive()) {
        print_end(&name(&pod), &text(&pod));
        if let Some(folder) = env::var_os("SECURANET_LOGS_OF_FAILED") {
            fs::write(Path::new(&folder).join(format!("{}.log", name(&pod))), text(&pod)).expect("a folder for logs");
        }
    }
    let get =
        |kind, option| kubectl(&["get", kind, "--all-namespaces", option]).unwrap_or_else(|error| error.to_string());
    print_end("events", &get("events", "--sort-by=.metadata.creationTimestamp"));
    eprintln!("--- pods:\n{}", get("pods", "--output=wide"));
}
