//! A destination of backups with its key, and restores of whole clusters from it.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

use crate::{
    s3::S3,
    server::{DOMAIN, Options, Server, binary, must},
};

/// A prepared destination.
pub struct Backups {
    folder: TempDir,
    /// The lines of `[backup]` that name the destination.
    destination: String,
}

impl Backups {
    /// In the directory `destination` of its folder.
    pub fn in_directory() -> anyhow::Result<Self> {
        let backups = Self::unprepared()?;
        fs::create_dir(backups.directory())?;
        backups.command("backup init --yes")?;
        Ok(backups)
    }

    /// In a new bucket.
    pub fn in_bucket(s3: &S3, bucket: &str) -> anyhow::Result<Self> {
        let mut backups = Self::unprepared()?;
        s3.create_bucket(bucket, None)?;
        backups.destination = s3.node_file_lines(bucket, backups.folder());
        backups.command("backup init --yes")?;
        Ok(backups)
    }

    /// From a gzipped tar of the folder.
    pub fn unpack(archive: &Path) -> anyhow::Result<Self> {
        let backups = Self::unprepared()?;
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xzf"]).arg(archive).arg("-C").arg(backups.folder());
        must(tar, "")?;
        Ok(backups)
    }

    fn unprepared() -> anyhow::Result<Self> {
        let folder = tempfile::Builder::new().prefix("securanet-backups-").tempdir()?;
        let destination = format!("url = {:?}\n", folder.path().join("destination"));
        Ok(Self { folder, destination })
    }

    /// The folder with `backup.key`.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The destination, if it is a directory.
    pub fn directory(&self) -> PathBuf {
        self.folder().join("destination")
    }

    /// `[backup]` for a node file; this store uploads its log every second.
    pub fn section(&self, store: &str) -> String {
        let key = self.folder().join("backup.key");
        format!("[backup]\nstores = [\"{store}\"]\n{}key_file = {key:?}\ninterval = \"1s\"\n", self.destination)
    }

    /// Runs a command that needs only `[backup]`; its words have no spaces.
    pub fn command(&self, words: &str) -> anyhow::Result<String> {
        must(self.command_with("", words)?, "")
    }

    /// The command that restores a time into the data directory of a server that runs alone.
    pub fn restore_command(&self, server: &Server, at: &str) -> anyhow::Result<Command> {
        let head = format!("hostname = \"mail.{DOMAIN}\"\ndata_directory = {:?}\n", server.folder().join("data"));
        self.command_with(&head, &format!("backup restore-cluster --at {at} --yes"))
    }

    /// Starts a new server that runs alone, on the data of a time.
    pub fn restore(&self, at: &str, options: Options) -> anyhow::Result<Server> {
        let mut server = Server::prepare(options)?;
        must(self.restore_command(&server, at)?, "")?;
        server.restart()?;
        Ok(server)
    }

    fn command_with(&self, head: &str, words: &str) -> anyhow::Result<Command> {
        let file = self.folder().join("node.toml");
        fs::write(&file, format!("{head}{}", self.section("a")))?;
        let mut command = Command::new(binary());
        command.args(words.split(' ')).arg("--config").arg(file).env("XDG_STATE_HOME", self.folder());
        Ok(command)
    }
}
