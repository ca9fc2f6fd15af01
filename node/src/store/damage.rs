//! Tells an operator what to do when the node refuses to start because its data is damaged.
//!
//! A member of a cluster is replaced: the other stores have its data, and with a log that lacks votes or acknowledged
//! entries it could make them lose mail. A node that runs alone can only continue without the lost part, or from a backup.

use std::path::Path;

use anyhow::Context;
use securanet_kv::KvError;
use securanet_raft::{RaftError, Stores};

use crate::{config::Config, terminal::time};

/// Opens the databases of the node that starts.
pub(crate) fn open_stores(data: &Path, config: &Config) -> anyhow::Result<Stores> {
    match Stores::open(data, config.store.cache_bytes) {
        Err(error @ RaftError::Kv(KvError::Io { .. })) => Err(error)
            .with_context(|| format!("{}: cannot open it; is another securanet process using it?", data.display())),
        opened => opened.map_err(|error| explain(error, config)),
    }
}

/// Adds to an error what the operator can do, if the data is damaged.
pub(crate) fn explain(error: RaftError, config: &Config) -> anyhow::Error {
    let member = config.cluster.as_ref().map(|cluster| cluster.node.as_str());
    let (last, remedy) = match &error {
        RaftError::LostWrites(lost) => {
            (format!(", the last one of {}", time(Some(lost.last.get()))), after_loss(member))
        }
        RaftError::Kv(KvError::Damaged { .. }) | RaftError::Row { .. } | RaftError::Log { .. } => {
            (String::new(), member.map_or_else(|| "Restore a backup of the data directory".to_owned(), replacement))
        }
        _ => return error.into(),
    };
    anyhow::anyhow!("the data of this node is damaged: {error}{last}. Check its disk and memory. {remedy}")
}

/// The error of a store that was started on an old copy of its data.
pub(crate) fn old_copy(node: &str, evidence: &str) -> anyhow::Error {
    anyhow::anyhow!(
        "this store runs on an old copy of its data, and the other stores refuse it: {evidence}. Start it on its current \
         data if that still exists. {}",
        replacement(node)
    )
}

/// What to do after the log has lost its end.
fn after_loss(member: Option<&str>) -> String {
    match member {
        Some(node) => format!(
            "It may have forgotten votes and mail that it acknowledged, and must not run with this data again. {}. If no other \
             store has the data, run `securanet group recover` here",
            replacement(node)
        ),
        None => "Mail that was acknowledged may be lost. `securanet group recover` shows what is missing, and continues without \
                 it if you agree; or restore a backup"
            .to_owned(),
    }
}

/// How to replace the data of a store by that of the others.
pub(crate) fn replacement(node: &str) -> String {
    format!(
        "Replace this store's data: `securanet node replace {node}` on another store prints a token; then run `securanet join \
         --token TOKEN` here, with an empty data_directory (with [enrolment], an empty data_directory is enough)"
    )
}

#[cfg(test)]
mod tests {
    use std::fs;

    use securanet_gateway::model::{GroupId, UnixMillis};
    use securanet_raft::LostWrites;

    use super::*;

    fn explained(error: RaftError, cluster: &str) -> String {
        let folder = tempfile::tempdir().expect("folder");
        let file = folder.path().join("node.toml");
        fs::write(&file, format!("data_directory = \"data\"\n{cluster}")).expect("file");
        explain(error, &Config::load(&file).expect("a valid file")).to_string()
    }

    const MEMBER: &str = "[cluster]\nnode = \"b\"\naddress = \"127.0.0.1:2600\"\n";

    #[test]
    fn refusal_names_the_command_that_helps() {
        let lost = || RaftError::LostWrites(LostWrites { count: 12, last: UnixMillis::new(1_700_000_000_000) });
        let other = || RaftError::Log { group: GroupId::new(3), message: "a gap".to_owned() };
        for (error, cluster, expected) in [
            (lost(), MEMBER, ["missing at the end of the log: 12, ", "2023-11-1", "securanet node replace b"]),
            (lost(), "", ["missing at the end of the log: 12, ", "2023-11-1", "securanet group recover"]),
            (other(), MEMBER, ["group 3", "a gap", "securanet node replace b"]),
            (other(), "", ["group 3", "a gap", "Restore a backup"]),
        ] {
            let text = explained(error, cluster);
            assert!(expected.iter().all(|part| text.contains(part)), "{text}");
        }
        let wrong = explained(RaftError::Settings("too few".to_owned()), MEMBER);
        assert_eq!(wrong, "settings: too few");
    }
}
