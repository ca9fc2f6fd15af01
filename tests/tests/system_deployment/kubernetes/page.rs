//! The commands of the manual's pages on Kubernetes, so that the tests run what a reader would type.

use anyhow::{Context, ensure};

pub(crate) const PAGE: &str = include_str!("../../../../node/src/manual/kubernetes.md");
const BACKUP_PAGE: &str = include_str!("../../../../node/src/manual/kubernetes_backup.md");
const TITLE: &str = "Kubernetes";

/// Each block of commands of both pages, with the heading above it.
pub(crate) fn blocks() -> Vec<(&'static str, &'static str)> {
    [PAGE, BACKUP_PAGE].into_iter().flat_map(blocks_of).collect()
}

fn blocks_of(page: &'static str) -> Vec<(&'static str, &'static str)> {
    let mut found = Vec::new();
    let mut heading = "";
    for (at, part) in page.split("\n```").enumerate() {
        if at % 2 == 0 {
            let last = part.lines().rfind(|line| line.starts_with('#'));
            heading = last.map_or(heading, |line| line.trim_start_matches(['#', ' ']));
        } else if let Some(commands) = part.strip_prefix("sh\n") {
            found.push((heading, commands));
        }
    }
    found
}

/// The blocks under a heading as scripts, each after the block with which [`PAGE`] begins. There must be exactly `N`, so a
/// new block cannot stay untested.
pub(crate) fn scripts<const N: usize>(heading: &str) -> anyhow::Result<[String; N]> {
    let under = |wanted| blocks().into_iter().filter(move |(heading, _)| *heading == wanted).map(|(_, block)| block);
    let first = under(TITLE).next().context("the page begins without commands")?;
    let scripts: Vec<String> = under(heading).map(|block| format!("{first}\n{block}\n")).collect();
    ensure!(scripts.len() == N, "{heading:?} has {} blocks of commands, not {N}", scripts.len());
    Ok(std::array::from_fn(|at| scripts[at].clone()))
}
