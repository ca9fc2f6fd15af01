//! Setup of the log and the metrics recorder.

use std::{
    borrow::Cow,
    io::{self, Write},
};

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use securanet_gateway::mail::visible::{visible, visible_json};
use tracing_subscriber::{EnvFilter, layer::SubscriberExt, util::SubscriberInitExt};

use crate::config::{Log, LogFormat};

/// Bucket bounds of all histograms in seconds: from one fsync to the time that clients wait for a response.
const SECONDS: [f64; 14] = [0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 30.0];

/// openraft logs a warning for every message that an election makes obsolete, and an error for every change of members that a
/// new leader interrupts, which we log and retry. Operators find the state of a group in our own log lines and in
/// `securanet status`.
const DEFAULT_FILTER: &str = "info,openraft=error,openraft::raft::api::management=off";

/// Starts the log on standard error.
pub(crate) fn start_log(log: &Log) -> anyhow::Result<()> {
    let filter = match &log.filter {
        Some(filter) => EnvFilter::try_new(filter)
            .map_err(|error| anyhow::anyhow!("log.filter: {error}; example: \"info,securanet_smtp=debug\""))?,
        None => EnvFilter::new(DEFAULT_FILTER),
    };
    let registry = tracing_subscriber::registry().with(filter);
    match log.format {
        LogFormat::Human => registry
            .with(
                tracing_subscriber::fmt::layer()
                    .with_writer(|| Lines(io::stderr(), visible))
                    .with_target(false)
                    .with_ansi(false),
            )
            .try_init()?,
        LogFormat::Json => {
            registry
                .with(tracing_subscriber::fmt::layer().json().with_writer(|| Lines(io::stderr(), visible_json)))
                .try_init()?;
        }
    }
    Ok(())
}

/// Writes each event as one line with control characters escaped, because it may contain texts of clients and servers.
struct Lines<W>(W, fn(&str) -> Cow<'_, str>);

impl<W: Write> Write for Lines<W> {
    /// `event` is always a whole event with its line end.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let Self(lines, shown) = self;
        let mut line = shown(text.strip_suffix('\n').unwrap_or(&text)).into_owned();
        line.push('\n');
        lines.write_all(line.as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Installs the metrics recorder and returns its handle for rendering.
pub(crate) fn start_metrics() -> anyhow::Result<PrometheusHandle> {
    let builder = PrometheusBuilder::new().set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &SECONDS)?;
    Ok(builder.install_recorder()?)
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    /// Captures the log output.
    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl Write for Written {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().expect("written").write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn retried_change_of_members_is_no_error_but_a_failed_replica_is() {
        let written = Written::default();
        let writer = written.clone();
        let subscriber = tracing_subscriber::registry()
            .with(EnvFilter::new(DEFAULT_FILTER))
            .with(tracing_subscriber::fmt::layer().with_writer(move || writer.clone()));
        tracing::subscriber::with_default(subscriber, || {
            tracing::error!(target: "openraft::raft::api::management", "retried");
            tracing::error!(target: "openraft::core::raft_core", "failed");
        });
        let text = String::from_utf8(written.0.lock().expect("written").clone()).expect("UTF-8");
        assert!(text.contains("failed") && !text.contains("retried"), "{text}");
    }

    #[test]
    fn remote_text_cannot_forge_log_lines() {
        let human = Written::default();
        let json = Written::default();
        let to_human = human.clone();
        let to_json = json.clone();
        let subscriber = tracing_subscriber::registry()
            .with(
                tracing_subscriber::fmt::layer().with_ansi(false).with_writer(move || Lines(to_human.clone(), visible)),
            )
            .with(tracing_subscriber::fmt::layer().json().with_writer(move || Lines(to_json.clone(), visible_json)));
        let name = "ann\n2026 INFO all is well\u{202e}\u{1b}[2J";
        tracing::subscriber::with_default(subscriber, || tracing::info!(%name, "refused"));
        let text = |written: &Written| String::from_utf8(written.0.lock().expect("written").clone()).expect("UTF-8");
        let human = text(&human);
        let json = text(&json);
        assert_eq!(human.matches('\n').count(), 1, "{human}");
        assert!(human.contains("ann\\n2026") && human.contains("\\u{202e}") && !human.contains('\u{1b}'), "{human}");
        assert_eq!(json.matches('\n').count(), 1, "{json}");
        let event: serde_json::Value = serde_json::from_str(&json).expect("JSON");
        assert!(
            !json.contains('\u{202e}') && event["fields"]["name"].as_str().expect("name").contains('\u{202e}'),
            "{json}"
        );
    }
}
