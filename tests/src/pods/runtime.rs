//! Runs the container of a pod, with podman or as a process, always with a read-only root and without capabilities.
//!
//! An image here is a folder with a binary and its libraries. `SECURANET_PODS_IMAGE` names an archive of `make image` to use
//! for the current release instead.

use std::{
    collections::BTreeMap,
    env,
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread::sleep,
};

use anyhow::{bail, ensure};

use super::{
    Pod, TICK,
    manifests::{IMAGE, text},
    volumes::Mount,
};
use crate::{
    container::{Image, RESTRICTED, podman_options},
    real_ports::{program, succeeds},
    server::{binary, must},
};

/// The defaults of the image.
const COMMAND: [&str; 2] = ["/usr/bin/securanet", "run"];
const WORKING_DIRECTORY: &str = "/etc/securanet";

/// How containers are run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Engine {
    /// With podman and runc, where they work.
    Podman,
    /// As processes in a chroot: faster, but without memory limit and seccomp.
    Processes,
}

pub(super) struct Runtime {
    pub(super) engine: Engine,
    folder: PathBuf,
}

pub(super) struct Container {
    child: Child,
    /// None if it ended at once.
    pub(super) process: Option<u32>,
}

impl Container {
    pub(super) fn runs(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }
}

impl Runtime {
    pub(super) fn new(folder: &Path, engine: Engine) -> anyhow::Result<Self> {
        let engine = match env::var("SECURANET_PODS_ENGINE").as_deref() {
            Ok("podman") => Engine::Podman,
            Ok("processes") => Engine::Processes,
            Ok(other) => bail!("SECURANET_PODS_ENGINE is {other}, not podman or processes"),
            Err(_) => engine,
        };
        let mut runtime = Self { engine, folder: folder.to_owned() };
        match env::var_os("SECURANET_PODS_IMAGE") {
            Some(archive) => fs::rename(Image::unpack(Path::new(&archive), folder)?.root, runtime.root(IMAGE))?,
            None => runtime.add_image(IMAGE, &binary())?,
        }
        let mut trial = runtime.podman();
        trial.args([
            "--network=host",
            "--memory=1g",
            "--rootfs",
            &format!("{}:O", runtime.root(IMAGE).display()),
            COMMAND[0],
            "--version",
        ]);
        if engine == Engine::Podman && !succeeds(trial) {
            crate::skip::report("podman does not work here; the pods run as processes in a chroot");
            runtime.engine = Engine::Processes;
        }
        Ok(runtime)
    }

    pub(super) fn add_image(&self, name: &str, binary: &Path) -> anyhow::Result<()> {
        let script = r#"mkdir -p "$0/usr/bin" "$0/etc" && { ln "$1" "$0$2" || cp "$1" "$0$2"; } &&
            cp --parents -L $(ldd "$1" | grep -o '/[^ ]*') /etc/ssl/certs/ca-certificates.crt "$0""#;
        must(
            program("sh", &["-c", script, &self.root(name).to_string_lossy(), &binary.to_string_lossy(), COMMAND[0]]),
            "",
        )
        .map(drop)
    }

    fn root(&self, image: &str) -> PathBuf {
        self.folder.join(image.replace(['/', ':'], "-"))
    }

    fn podman(&self) -> Command {
        let mut command = Command::new("podman");
        command.args(podman_options(&self.folder)).args(["run", "--rm", "--ulimit=host"]);
        command
    }

    pub(super) fn start(
        &self,
        pod: &Pod,
        network: &str,
        mounts: &[Mount],
        environment: &BTreeMap<String, String>,
    ) -> anyhow::Result<Container> {
        let (root, pid_file) = (self.root(text(&pod.container()["image"])), pod.folder.join("pid"));
        ensure!(root.exists(), "no image {}", pod.container()["image"]);
        let variables = environment.iter().map(|(name, value)| format!("{name}={value}"));
        let mut command = if self.engine == Engine::Podman {
            fs::write(&pid_file, "")?;
            let mut command = self.podman_for(pod, network, mounts)?;
            command.args(variables.map(|variable| format!("--env={variable}"))).arg("--pidfile").arg(&pid_file);
            command.arg("--rootfs").arg(format!("{}:O", root.display()));
            command
        } else {
            let mut command = process_for(pod, network, mounts, &root)?;
            command.env_clear().envs(environment);
            command
        };
        let log = File::options().create(true).append(true).open(pod.folder.join("log"))?;
        let child = command.args(COMMAND).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        let mut container = Container { process: (self.engine == Engine::Processes).then(|| child.id()), child };
        while container.process.is_none() && container.runs() {
            sleep(TICK);
            container.process = fs::read_to_string(&pid_file)?.trim().parse().ok();
        }
        Ok(container)
    }

    fn podman_for(&self, pod: &Pod, network: &str, mounts: &[Mount]) -> anyhow::Result<Command> {
        let (mut command, [user, group]) = (self.podman(), user(pod)?);
        command.args(RESTRICTED).args([format!("--network=ns:{network}"), format!("--user={user}:{group}")]);
        command.args(["--hostname", &pod.name, "--workdir", WORKING_DIRECTORY, "--http-proxy=false", "--no-hosts"]);
        let memory = pod.container()["resources"]["limits"]["memory"].as_str();
        command.args(memory.map(|limit| format!("--memory={}", limit.trim_end_matches('i'))));
        command.args(
            mounts
                .iter()
                .map(|Mount { source, target, mode }| format!("--volume={}:{target}:{mode}", source.display())),
        );
        Ok(command)
    }
}

/// Each program of the chain replaces itself by the next one, so the process keeps its id.
fn process_for(pod: &Pod, network: &str, mounts: &[Mount], root: &Path) -> anyhow::Result<Command> {
    let mut script = "cd \"$0\"; mkdir -p proc; mount --bind . .; cd \"$0\"; mount -t proc proc proc\n".to_owned();
    for Mount { source, target, mode } in mounts {
        let create = if source.is_dir() { "mkdir -p" } else { "touch" };
        script += &format!("{create} '.{target}'; mount --bind -o {mode} '{}' '.{target}'\n", source.display());
    }
    script += "mount -o remount,bind,ro \"$0\"; exec setpriv --no-new-privs unshare --root \"$0\" \"$@\"";
    let [user, group] = user(pod)?;
    let mut command = program("nsenter", &[&format!("--net={network}"), "unshare", "--mount", "sh", "-ec", &script]);
    command.arg(root).args(["--wd", WORKING_DIRECTORY, "--setuid", &user, "--setgid", &group]);
    Ok(command)
}

fn user(pod: &Pod) -> anyhow::Result<[String; 2]> {
    let context = &pod.spec()["securityContext"];
    ensure!(context["runAsUser"].as_u64() > Some(0), "the pod must have a user other than root");
    ensure!(context["runAsGroup"] == context["fsGroup"], "the pod runner supports no supplementary groups");
    Ok(["runAsUser", "runAsGroup"].map(|field| context[field].to_string()))
}

/// Runs a program with the namespaces, user and environment of a container's process.
pub(super) fn enter(pod: &Pod, process: u32) -> anyhow::Result<Command> {
    let [user, group] = user(pod)?;
    let mut command = program("env", &["--ignore-environment"]);
    command.args(fs::read_to_string(format!("/proc/{process}/environ"))?.split_terminator('\0'));
    command.args(["nsenter", "--target", &process.to_string(), "--mount", "--net", "--pid", "--root", "--wd"]);
    command.args(["--setuid", &user, "--setgid", &group]);
    Ok(command)
}

/// It fails only if the process has just ended.
pub(super) fn signal(process: u32, name: &str) {
    let _ = succeeds(program("kill", &["-s", name, &process.to_string()]));
}
