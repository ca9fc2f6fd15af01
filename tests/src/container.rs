//! Containers of an image archive, without a registry: with podman and runc where they work, otherwise as processes in the
//! unpacked image, with the user, folder and command that the image names.
//!
//! Both have a read-only root, no capabilities and the network of the caller, who is root in a mount namespace of its own.

use std::{
    fs,
    os::unix::fs::chown,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Context;
use serde_json::Value;

use crate::{
    real_ports::{program, succeeds},
    server::must,
};

/// The first words of podman. The caller may have no permission to raise the limits of processes.
const RUN: [&str; 4] = ["run", "--rm", "--network=host", "--ulimit=host"];
/// As Kubernetes runs containers at the pod security level "restricted", with a read-only root.
const RESTRICTED: [&str; 4] =
    ["--read-only", "--read-only-tmpfs=false", "--cap-drop=all", "--security-opt=no-new-privileges"];

/// An archive in the OCI image layout, and its unpacked content.
pub struct Image {
    /// The name with which container engines store it.
    pub name: String,
    /// The defaults of its containers.
    pub config: Value,
    /// The folder with its files.
    pub root: PathBuf,
    archive: PathBuf,
}

impl Image {
    /// Unpacks an archive into a directory.
    ///
    /// # Errors
    /// When it is not a valid archive with one image.
    pub fn unpack(archive: &Path, directory: &Path) -> anyhow::Result<Self> {
        let (layout, root) = (directory.join("layout"), directory.join("root"));
        unpack(archive, &layout)?;
        let read = |path: &Path| anyhow::Ok(serde_json::from_slice::<Value>(&fs::read(path)?)?);
        let blob = |descriptor: &Value| {
            let digest = descriptor["digest"].as_str().context("digest")?;
            anyhow::Ok(layout.join("blobs").join(digest.replace(':', "/")))
        };
        let index = read(&layout.join("index.json"))?;
        let manifest = read(&blob(&index["manifests"][0])?)?;
        for layer in manifest["layers"].as_array().context("layers")? {
            unpack(&blob(layer)?, &root)?;
        }
        let name = &index["manifests"][0]["annotations"]["org.opencontainers.image.ref.name"];
        Ok(Self {
            name: name.as_str().context("the image has no name")?.to_owned(),
            config: read(&blob(&manifest["config"])?)?["config"].take(),
            root,
            archive: archive.to_owned(),
        })
    }

    /// A list among its containers' defaults.
    fn words(&self, setting: &str) -> Vec<&str> {
        self.config[setting].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
    }

    /// The user and the group of its containers.
    fn user(&self) -> anyhow::Result<(u32, u32)> {
        let user = self.config["User"].as_str().context("User")?;
        let (user, group) = user.split_once(':').with_context(|| format!("no group: {user}"))?;
        Ok((user.parse()?, group.parse()?))
    }
}

/// Runs containers of one image that share their volumes.
pub struct Containers {
    image: Image,
    /// Folders of the host by their place in the containers.
    volumes: Vec<(PathBuf, &'static str)>,
    /// Options of podman, or nothing where it does not work.
    podman: Option<Vec<String>>,
}

impl Containers {
    /// Prepares containers that can write to these folders, and nowhere else.
    ///
    /// # Errors
    /// When the image cannot be loaded or its folders cannot be mounted.
    pub fn new(image: Image, directory: &Path, folders: &[&'static str]) -> anyhow::Result<Self> {
        let (user, group) = image.user()?;
        let mut volumes = Vec::new();
        for folder in folders {
            let volume = directory.join("volumes").join(folder.replace('/', "-"));
            fs::create_dir_all(&volume)?;
            chown(&volume, Some(user), Some(group))?;
            volumes.push((volume, *folder));
        }
        let mut containers = Self { image, volumes, podman: Some(podman_options(directory)) };
        if containers.podman_works()? {
            must(containers.podman(&["load", "--input", &containers.image.archive.display().to_string()]), "")?;
        } else {
            crate::skip::report("podman does not work here; the image runs in a chroot");
            containers.podman = None;
            containers.mount()?;
        }
        Ok(containers)
    }

    /// How the containers are run.
    #[must_use]
    pub fn way(&self) -> &'static str {
        if self.podman.is_some() { "podman and runc" } else { "chroot, since podman and runc do not work here" }
    }

    fn podman(&self, words: &[&str]) -> Command {
        let mut command = Command::new("podman");
        command.args(self.podman.iter().flatten()).args(words);
        command
    }

    /// Whether podman runs a program from the unpacked files. It must not depend on the archive: an image that podman refuses
    /// is a failure.
    fn podman_works(&self) -> anyhow::Result<bool> {
        // Its locks are in shared memory, which other tests use too.
        mount(&["-t", "tmpfs", "tmpfs"], Path::new("/dev/shm"))?;
        let root = format!("{}:O", self.image.root.display());
        let mut container = self.podman(&RUN);
        container.args(["--rootfs", &root]).args(self.image.words("Entrypoint")).arg("--version");
        Ok(succeeds(container))
    }

    /// Mounts what the containers without podman see.
    fn mount(&self) -> anyhow::Result<()> {
        let root = &self.image.root;
        fs::create_dir_all(root.join("proc"))?;
        fs::copy("/etc/resolv.conf", root.join("etc/resolv.conf"))?;
        mount(&["--bind", &root.display().to_string()], root)?;
        mount(&["-t", "proc", "proc"], &root.join("proc"))?;
        for (volume, folder) in &self.volumes {
            mount(&["--bind", &volume.display().to_string()], &root.join(folder.trim_start_matches('/')))?;
        }
        mount(&["-o", "remount,bind,ro"], root)
    }

    /// A process in the unpacked image.
    fn process(&self, words: &[&str]) -> anyhow::Result<Command> {
        let (user, group) = self.image.user()?;
        let mut command = program("unshare", &["--setuid", &user.to_string(), "--setgid", &group.to_string()]);
        command.arg("--root").arg(&self.image.root);
        command.arg("--wd").arg(self.image.config["WorkingDir"].as_str().context("WorkingDir")?);
        command.args(self.image.words("Entrypoint")).args(words).env_clear();
        command.envs(self.image.words("Env").into_iter().filter_map(|variable| variable.split_once('=')));
        Ok(command)
    }

    /// Runs a container with this name and these arguments; without arguments those of the image.
    ///
    /// # Errors
    /// When the image does not name its user or folder.
    pub fn run(&self, name: &str, words: &[&str]) -> anyhow::Result<Command> {
        if self.podman.is_none() {
            let default = self.image.words("Cmd");
            return self.process(if words.is_empty() { &default } else { words });
        }
        let mut command = self.podman(&RUN);
        command.args(RESTRICTED).args(["--name", name]);
        for (volume, folder) in &self.volumes {
            command.arg("--volume").arg(format!("{}:{folder}", volume.display()));
        }
        command.arg(&self.image.name).args(words);
        Ok(command)
    }

    /// Runs the image's program in the running container with this name.
    ///
    /// # Errors
    /// As [`Self::run`].
    pub fn execute(&self, name: &str, words: &[&str]) -> anyhow::Result<Command> {
        if self.podman.is_none() {
            return self.process(words);
        }
        let mut command = self.podman(&["exec", "--interactive", name]);
        command.args(self.image.words("Entrypoint")).args(words);
        Ok(command)
    }
}

fn unpack(archive: &Path, target: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(target)?;
    let mut tar = program("tar", &["--extract", "--preserve-permissions"]);
    tar.arg("--file").arg(archive).arg("--directory").arg(target);
    must(tar, "").map(drop)
}

fn mount(options: &[&str], at: &Path) -> anyhow::Result<()> {
    let mut mount = program("mount", options);
    mount.arg(at);
    must(mount, "").map(drop)
}

/// Podman with everything that it stores in this directory.
fn podman_options(directory: &Path) -> Vec<String> {
    let folders = ["root", "runroot", "tmpdir"];
    let folders = folders.map(|option| format!("--{option}={}", directory.join("podman").join(option).display()));
    // crun refuses cgroups that runc accepts, and there is neither systemd nor a journal.
    let others = ["--runtime=runc", "--cgroup-manager=cgroupfs", "--events-backend=none"];
    folders.into_iter().chain(others.map(str::to_owned)).collect()
}
