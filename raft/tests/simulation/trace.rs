//! Records a run: a hash of all events, and counts of rare ones.
//!
//! Events are those that the code logs with [`tracing`]: data sent and delivered on each simulated connection (from
//! turmoil, byte by byte), the logs of our crates from debug level, and those of the simulation. Each is hashed with
//! its time.

use std::{
    collections::BTreeMap,
    fmt::{self, Write},
    sync::{Arc, Mutex},
    time::Instant,
};

use tracing::{
    Event, Level, Metadata, Subscriber,
    field::{Field, Visit},
    span,
};

/// Which events are recorded.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Recording {
    /// Those of our crates: only counted.
    Ours,
    /// All of them, hashed.
    All,
    /// All of them, as text.
    Kept,
    /// Those of our crates, printed.
    Printed,
}

/// Records the events on a thread. Clones share the record.
#[derive(Clone)]
pub(crate) struct Trace(Arc<Inner>);

struct Inner {
    recording: Recording,
    begun: Instant,
    record: Mutex<Record>,
}

#[derive(Default)]
struct Record {
    hasher: blake3::Hasher,
    events: u64,
    counts: BTreeMap<&'static str, u64>,
    text: String,
    kept: Vec<String>,
    cues: Vec<Cue>,
}

/// An event at which faults and requests are aimed: the fields of a log line.
#[derive(Default)]
pub(crate) struct Cue(BTreeMap<&'static str, String>);

impl Cue {
    /// The step of an account move; none for a deleted replica.
    pub(crate) fn step(&self) -> Option<&str> {
        self.0.get("step").map(|step| step.trim_matches('"'))
    }

    pub(crate) fn number(&self, field: &str) -> u64 {
        self.0[field].parse().unwrap()
    }
}

impl Visit for Cue {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.insert(field.name(), format!("{value:?}"));
    }
}

/// Log texts of the events that are cues.
const CUE_LOGS: [&str; 2] = ["message=account move step committed", "message=replica deleted"];

/// Log texts of rare events, and their names in the counts.
const RARE_LOGS: [(&str, &str); 12] = [
    ("snapshot installed", "snapshot installed"),
    ("append waits for blobs", "blob fetched at the gate"),
    ("message content reached a majority", "content sent ahead"),
    ("snapshot transfer started", "snapshot begun"),
    ("message=account moved", "account moved"),
    ("message=replica created", "replica created"),
    ("message=replica deleted", "replica deleted"),
    ("blob not available on any reachable node", "blob not available"),
    ("copy of an account differs", "copy differed"),
    ("unexpected reply to a step of an account move", "step got an unexpected reply"),
    ("report this bug", "bug logged"),
    ("replica does not match the layout", "replica did not match the layout"),
];

impl Trace {
    pub(crate) fn new(recording: Recording) -> Self {
        Self(Arc::new(Inner { recording, begun: Instant::now(), record: Mutex::default() }))
    }

    pub(crate) fn count(&self, what: &'static str, times: u64) {
        *self.0.record.lock().unwrap().counts.entry(what).or_default() += times;
    }

    pub(crate) fn counts(&self) -> BTreeMap<String, u64> {
        self.0.record.lock().unwrap().counts.iter().map(|(what, times)| ((*what).to_owned(), *times)).collect()
    }

    /// The events as text.
    pub(crate) fn kept(&self) -> Vec<String> {
        std::mem::take(&mut self.0.record.lock().unwrap().kept)
    }

    /// The cues since the last call.
    pub(crate) fn cues(&self) -> Vec<Cue> {
        std::mem::take(&mut self.0.record.lock().unwrap().cues)
    }

    /// The hash, and the number of events.
    pub(crate) fn hash(&self) -> (String, u64) {
        let record = self.0.record.lock().unwrap();
        (record.hasher.finalize().to_hex().to_string(), record.events)
    }
}

impl Subscriber for Trace {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let target = metadata.target();
        let ours = target.starts_with("securanet") || target == "simulation";
        let wires = matches!(self.0.recording, Recording::All | Recording::Kept) && target.starts_with("turmoil");
        let openraft = self.0.recording == Recording::Printed && target.starts_with("openraft");
        metadata.is_event()
            && (wires || (ours && *metadata.level() <= Level::DEBUG) || (openraft && *metadata.level() <= Level::INFO))
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut record = self.0.record.lock().unwrap();
        let mut text = std::mem::take(&mut record.text);
        text.clear();
        let at = self.0.begun.elapsed().as_millis();
        let _ = write!(text, "{at} {}", event.metadata().target());
        let from = text.len();
        event.record(&mut Fields { text: &mut text, all: self.0.recording != Recording::Ours });
        if let Some((_, name)) = RARE_LOGS.iter().find(|(result, _)| text[from..].contains(result)) {
            *record.counts.entry(name).or_default() += 1;
        }
        if CUE_LOGS.iter().any(|message| text[from..].contains(message)) {
            let mut cue = Cue::default();
            event.record(&mut cue);
            record.cues.push(cue);
        }
        record.events += 1;
        match self.0.recording {
            Recording::Ours => {}
            Recording::All => {
                record.hasher.update(text.as_bytes());
            }
            Recording::Kept => record.kept.push(text.clone()),
            Recording::Printed => println!("event: {text}"),
        }
        record.text = text;
    }

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

/// An event as text: its message, and with `all` also its fields.
struct Fields<'a> {
    text: &'a mut String,
    all: bool,
}

impl Visit for Fields<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if self.all || field.name() == "message" {
            let _ = write!(self.text, " {}={value:?}", field.name());
        }
    }
}
