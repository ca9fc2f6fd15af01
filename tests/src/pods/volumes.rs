//! The volumes of a pod: ConfigMaps and Secrets, which follow their objects, emptyDirs and claims.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::ensure;

use super::{
    HOST, Pod, Runner,
    manifests::{list, text},
};
use crate::{real_ports::program, server::must};

/// A file or folder of the host in a container.
pub(super) struct Mount {
    pub(super) source: PathBuf,
    pub(super) target: String,
    /// `ro` or `rw`.
    pub(super) mode: &'static str,
}

/// Creates the volumes.
pub(super) fn mount(runner: &Runner, pod: &Pod) -> anyhow::Result<Vec<Mount>> {
    project(runner, pod)?;
    let source = pod.folder.join("resolv.conf");
    fs::write(&source, format!("nameserver {HOST}\nsearch {}\noptions ndots:5\n", pod.owner.domain()))?;
    let mut mounts = vec![Mount { source, target: "/etc/resolv.conf".to_owned(), mode: "ro" }];
    for mount in list(&pod.container()["volumeMounts"]) {
        let name = text(&mount["name"]);
        let is_claim = list(&pod.owner.spec()["volumeClaimTemplates"]).any(|claim| claim["metadata"]["name"] == name);
        let volume = list(&pod.spec()["volumes"]).find(|volume| volume["name"] == name);
        ensure!(is_claim || volume.is_some(), "no volume {name}");
        let source = if is_claim { runner.volume(name, &pod.name) } else { pod.folder.join(name) };
        fs::create_dir_all(&source)?;
        if let Some(group) = pod.spec()["securityContext"]["fsGroup"].as_u64() {
            give_to_group(&source, group)?;
        }
        let is_writable = mount["readOnly"] != true && volume.is_none_or(|volume| volume["emptyDir"].is_object());
        mounts.push(Mount {
            source,
            target: text(&mount["mountPath"]).to_owned(),
            mode: if is_writable { "rw" } else { "ro" },
        });
    }
    Ok(mounts)
}

/// `fsGroup` with the policy OnRootMismatch.
fn give_to_group(volume: &Path, group: u64) -> anyhow::Result<()> {
    if u64::from(fs::metadata(volume)?.gid()) == group {
        return Ok(());
    }
    let script = r#"chgrp -R "$0" "$1" && chmod -R g+rwX "$1" && chmod g+s "$1""#;
    must(program("sh", &["-c", script, &group.to_string(), &volume.to_string_lossy()]), "").map(drop)
}

/// Writes the files of ConfigMaps and Secrets that have changed.
pub(super) fn project(runner: &Runner, pod: &Pod) -> anyhow::Result<()> {
    for volume in list(&pod.spec()["volumes"]) {
        let sources = [("ConfigMap", &volume["configMap"]["name"]), ("Secret", &volume["secret"]["secretName"])];
        let Some((kind, name)) = sources.into_iter().find(|(_, name)| name.is_string()) else { continue };
        let folder = pod.folder.join(text(&volume["name"]));
        fs::create_dir_all(&folder)?;
        for (key, value) in runner.data(&pod.owner.cluster, kind, name)? {
            if fs::read(folder.join(&key)).ok().as_ref() != Some(&value) {
                fs::write(folder.join("..new"), value)?;
                fs::rename(folder.join("..new"), folder.join(key))?;
            }
        }
    }
    Ok(())
}
