//! The commands of the manual's page on backup on Kubernetes, as steps of the test in `procedures.rs`.

use std::{fs, os::unix::fs::symlink};

use anyhow::ensure;
use securanet_tests::{
    kubernetes::HOST,
    s3::{KEY_ID, S3, SECRET},
    server::binary,
};

use super::{installation::Installation, page::scripts};

const SET_UP: &str = "Set up";
const CREATE_SECRET: &str = "Create the Secret";
const CHECK_AND_PRUNE: &str = "Check and prune";
const RESTORE: &str = "Restore the cluster";
pub(super) const HEADINGS: [&str; 4] = [SET_UP, CREATE_SECRET, CHECK_AND_PRUNE, RESTORE];

const SECTION: &str = "manifests/components/backup/store.toml";
const BUCKET: &str = "mail-backup";

/// Runs a script on a machine that has the program.
fn run(mail: &Installation, script: &str) -> anyhow::Result<String> {
    mail.kubernetes.shell(&format!("PATH=$HOME/bin:$PATH\n{script}"))
}

/// Starts the S3 server, names it in the folder and creates the key.
pub(super) fn set_up(mail: &Installation) -> anyhow::Result<S3> {
    let s3 = S3::start_with_tls(HOST.parse()?)?;
    s3.create_bucket(BUCKET, Some(90))?;
    mail.edit(SECTION, "https://s3.example.org", &s3.endpoint())?;
    // With the default, steps would wait up to a minute for the first backup of a store.
    mail.edit(SECTION, "#ca_file", "interval = \"5s\"\nca_file")?;
    let (programs, folder) = (mail.kubernetes.folder.join("bin"), mail.kubernetes.folder.join("backup"));
    fs::create_dir_all(&programs)?;
    symlink(binary(), programs.join("securanet"))?;
    fs::create_dir(&folder)?;
    fs::copy(s3.ca_file(), folder.join("ca.pem"))?;
    for file in ["credentials", "store-credentials"] {
        fs::write(folder.join(file), format!("{KEY_ID}:{SECRET}\n"))?;
    }
    let [init] = scripts(SET_UP)?;
    run(mail, &init)?;
    Ok(s3)
}

pub(super) fn create_secret(mail: &Installation) -> anyhow::Result<()> {
    let [create] = scripts(CREATE_SECRET)?;
    run(mail, &create).map(drop)
}

pub(super) fn check_and_prune(mail: &Installation) -> anyhow::Result<()> {
    let [back_up, check] = scripts(CHECK_AND_PRUNE)?;
    run(mail, &back_up)?;
    run(mail, &check).map(drop)
}

/// In an empty namespace. The folder's bootstrap period is still open, so the page's commands must end it.
pub(super) fn restore(mail: &Installation) -> anyhow::Result<()> {
    ensure!(mail.namespace.kubectl(&["get", "pod,pvc", "--output", "name"])?.is_empty(), "the namespace is not empty");
    let [restore, resume] = scripts(RESTORE)?;
    run(mail, &restore)?;
    // The page waits for an hour, which is too long for a test that fails.
    mail.namespace.rollout()?;
    run(mail, &resume)?;
    mail.await_voters(3)?;
    mail.send()?;
    mail.check_mail()
}
