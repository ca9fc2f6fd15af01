//! The folder that `configure` writes: it renders from a git clone, and takes a new release without losing changes.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use securanet_tests::{
    kubernetes::manifests::{SHIPPED, configure, render, text},
    real_ports::program,
    server::must,
};
use tempfile::TempDir;

use super::installation::object;

const GATEWAY_FILE: &str = "base/shared/gateway.toml";

fn edit(file: &Path, old: &str, new: &str) {
    let text = fs::read_to_string(file).unwrap();
    assert!(text.contains(old), "{} has no {old}", file.display());
    fs::write(file, text.replace(old, new)).unwrap();
}

/// Commits a folder, and clones it to another place.
fn clone(folder: &Path, target: &Path) -> anyhow::Result<()> {
    let script = "git init --quiet && git add --all && git -c user.name=Ann -c user.email=ann@test.example commit --quiet \
                  --message mail && git clone --quiet . \"$0\"";
    let mut git = program("sh", &["-c", script]);
    git.arg(target).current_dir(folder);
    must(git, "").map(drop)
}

/// A folder of this release, and a copy of `deploy` that a test turns into the next release.
struct Upgrade {
    work: TempDir,
    folder: PathBuf,
}

impl Upgrade {
    fn new(options: &[&str]) -> Self {
        let work = tempfile::tempdir().unwrap();
        let folder = work.path().join("my mail");
        configure(&folder, options).unwrap();
        let mut copy = program("cp", &["-r", &format!("{SHIPPED}/..")]);
        copy.arg(work.path().join("deploy"));
        must(copy, "").unwrap();
        Self { work, folder }
    }

    fn yours(&self, file: &str) -> PathBuf {
        self.folder.join("manifests").join(file)
    }

    fn of_release(&self, file: &str) -> PathBuf {
        self.work.path().join("deploy/kubernetes").join(file)
    }

    fn update(&self, options: &[&str]) -> Output {
        Command::new(self.of_release("configure")).arg(&self.folder).arg("--update").args(options).output().unwrap()
    }

    /// The message of an update that must fail.
    fn refusal(&self, options: &[&str]) -> String {
        let output = self.update(options);
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    }
}

#[test]
fn folder_with_existing_secrets_renders_from_a_git_clone() {
    let work = tempfile::tempdir().unwrap();
    let folder = work.path().join("mail");
    configure(&folder, &["--existing-secrets", "--component", "dashboards", "--component", "monitoring"]).unwrap();
    let cloned = work.path().join("clone");
    clone(&folder, &cloned).unwrap();
    let objects = render(&cloned).unwrap();
    assert_eq!(objects, render(&folder).unwrap());
    assert!(objects.iter().all(|object| object["kind"] != "Secret"));
    assert!(cloned.join(".shipped").join(GATEWAY_FILE).exists(), "a clone cannot be updated");
}

#[test]
fn update_keeps_the_changes_of_both_operator_and_release() {
    let upgrade = Upgrade::new(&["--overlay", "stretched", "--zones", "a", "b", "c", "--component", "monitoring"]);
    edit(&upgrade.yours(GATEWAY_FILE), "delay_seconds = 10", "delay_seconds = 25");
    edit(&upgrade.yours(GATEWAY_FILE), "\n", "\r\n");
    edit(&upgrade.yours("components/smarthost/gateway.toml"), "provider", "ours");
    fs::write(upgrade.yours("own.yaml"), "").unwrap();
    edit(&upgrade.of_release(GATEWAY_FILE), "connections_max = 6000", "connections_max = 7000");
    edit(&upgrade.of_release("overlays/stretched/kustomization.yaml"), "# One", "# A single");
    fs::write(upgrade.of_release("../prometheus/new.rules.yaml"), "groups: []\n").unwrap();
    fs::write(upgrade.of_release("base/new.yaml"), "").unwrap();
    fs::remove_dir_all(upgrade.of_release("components/smarthost")).unwrap();
    let secret = || fs::read(upgrade.folder.join("settings/secrets/store")).unwrap();
    let before = secret();

    let output = upgrade.update(&["--image", "registry.example.org:5000/securanet:2"]);
    assert!(output.status.success(), "{output:?}");
    let mut objects = render(&upgrade.folder).unwrap();
    let node_file = text(&object(&mut objects, "ConfigMap", "gateway")["data"]["node.toml"]).to_owned();
    assert!(node_file.contains("delay_seconds = 25\n") && node_file.contains("max = 7000\n"), "{node_file}");
    let pod = &object(&mut objects, "StatefulSet", "store-west")["spec"]["template"]["spec"];
    assert_eq!(pod["containers"][0]["image"], "registry.example.org:5000/securanet:2");
    assert_eq!(pod["nodeSelector"]["topology.kubernetes.io/zone"], "c");
    assert!(objects.iter().any(|object| object["metadata"]["name"] == "securanet-new"), "no new alerts");
    let files =
        ["own.yaml", "base/new.yaml", "components/smarthost/gateway.toml", "components/smarthost/kustomization.yaml"];
    assert_eq!(files.map(|file| upgrade.yours(file).exists()), [true, true, true, false]);
    assert!(String::from_utf8_lossy(&output.stdout).contains("smarthost/gateway.toml: this release no longer has it"));
    assert_eq!(secret(), before);
}

#[test]
fn update_with_a_conflict_fails_until_it_is_resolved() {
    let upgrade = Upgrade::new(&[]);
    let file = upgrade.yours(GATEWAY_FILE);
    edit(&file, "delay_seconds = 10", "delay_seconds = 25");
    let yours = fs::read_to_string(&file).unwrap();
    edit(&upgrade.of_release(GATEWAY_FILE), "delay_seconds = 10", "delay_seconds = 15");
    for _ in 0..2 {
        assert!(upgrade.refusal(&[]).contains(GATEWAY_FILE));
        let marked = "<<<<<<< yours\ndelay_seconds = 25\n=======\ndelay_seconds = 15\n>>>>>>> this release\n";
        assert!(fs::read_to_string(&file).unwrap().contains(marked));
    }
    fs::write(&file, &yours).unwrap();
    assert!(upgrade.update(&[]).status.success());
    assert_eq!(fs::read_to_string(&file).unwrap(), yours);
}

#[test]
fn update_that_cannot_be_complete_changes_nothing() {
    let upgrade = Upgrade::new(&[]);
    let before = fs::read(upgrade.yours(GATEWAY_FILE)).unwrap();
    edit(&upgrade.of_release(GATEWAY_FILE), "delay_seconds = 10", "delay_seconds = 15");
    assert!(upgrade.refusal(&["--component", "clamd"]).contains("--component is for a new folder"));
    edit(&upgrade.folder.join("settings/kustomization.yaml"), "name: securanet,", "name: \"securanet\",");
    assert!(upgrade.refusal(&["--image", "securanet:2"]).contains("the image has another form"));
    fs::remove_dir_all(upgrade.folder.join(".shipped")).unwrap();
    assert!(upgrade.refusal(&[]).contains(".shipped is missing"));
    assert_eq!(fs::read(upgrade.yours(GATEWAY_FILE)).unwrap(), before);
}
