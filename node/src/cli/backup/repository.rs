//! Opens the destination for the commands that read it, and chooses a cluster in it.

use std::{path::Path, sync::Arc};

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use securanet_backup::read::{Cluster, Moment, Repository};
use securanet_gateway::{clock, mail::visible::visible, model::UnixMillis};

use crate::{config::backup::Backup, moment};

/// Which backups of the destination a command uses.
#[derive(Clone, Debug, Args)]
pub(crate) struct Selection {
    /// The cluster's id, or its beginning; required if the destination has backups of several clusters.
    #[arg(long, value_name = "CLUSTER")]
    pub(super) from: Option<String>,
    /// Use only this chain, or only the chains of this store.
    #[arg(long)]
    pub(super) chain: Option<String>,
    /// Ignore all objects that were stored at or after this time, such as that of a break-in.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(super) written_before: Option<UnixMillis>,
}

impl Selection {
    /// The destination without the objects that were stored too late. Bytes that are read advance the bar.
    pub(super) fn repository(&self, settings: &Backup, bar: &ProgressBar) -> anyhow::Result<Repository> {
        Ok(open(settings, bar)?.written_before(self.written_before))
    }

    /// The chosen chains. Warns of those that are damaged, since a restore then uses older data.
    pub(super) fn cluster(&self, settings: &Backup, bar: &ProgressBar) -> anyhow::Result<Cluster> {
        let mut cluster = self.repository(settings, bar)?.cluster(self.from.as_deref())?;
        if let Some(chain) = &self.chain {
            cluster = cluster.only(chain)?;
        }
        let skipped = cluster.chains.iter().filter_map(|chain| chain.skipped().first());
        for error in skipped.chain(cluster.unreadable.iter().filter_map(|chain| chain.error.as_ref())) {
            bar.suspend(|| eprintln!("warning: not used: {}", visible(&error.to_string())));
        }
        Ok(cluster)
    }
}

/// The destination. Bytes that are read advance the bar.
pub(super) fn open(settings: &Backup, bar: &ProgressBar) -> anyhow::Result<Repository> {
    let bar = bar.clone();
    let repository = Repository::new(settings.destination()?, settings.key()?);
    Ok(repository.with_progress(Arc::new(move |bytes| bar.inc(bytes))))
}

/// A bar for bytes on standard error, if that is a terminal. The caller sets its length when it knows one.
pub(super) fn progress(what: &str) -> anyhow::Result<ProgressBar> {
    let style = ProgressStyle::with_template("{msg} {bar:30} {bytes} {bytes_per_sec} {elapsed}")?;
    Ok(ProgressBar::no_length().with_style(style).with_message(what.to_owned()))
}

/// A time on the command line.
pub(super) fn parse_time(text: &str) -> Result<UnixMillis, String> {
    moment::parse(text, clock::now())
}

/// The value of `--at`.
pub(super) fn parse_moment(text: &str) -> Result<Moment, String> {
    if text.trim().eq_ignore_ascii_case("latest") { Ok(Moment::Latest) } else { parse_time(text).map(Moment::At) }
}

/// Runs a command on a thread that may block, as all access to a destination does.
pub(super) async fn blocking<T: Send + 'static>(
    node_file: &Path,
    work: impl FnOnce(&Path) -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    let node_file = node_file.to_owned();
    tokio::task::spawn_blocking(move || work(&node_file)).await?
}
