//! Messages in memory. There are no blobs: the recipe of a message is its plain text.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    ops::Range,
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use securanet_gateway::store::{BoxFuture, Content, ContentSink};
use securanet_model::{
    KeyedHash, StoreError, UnixMillis,
    content::{Ingested, NewMessage, Sealed},
};
use tokio::sync::watch;

use super::{Call, Put, Reads, Records, TestStore, hooks::Hooks};

impl TestStore {
    /// A message with this text, for commands that a test applies itself.
    #[must_use]
    pub fn message(&self, text: &[u8]) -> NewMessage {
        new_message(text.to_vec(), self.setup.summarise)
    }

    pub(super) fn sink(&self, put: Put) -> Box<dyn ContentSink> {
        Box::new(Sink {
            put,
            summarise: self.setup.summarise,
            hooks: self.hooks.clone(),
            records: self.records.clone(),
        })
    }

    pub(super) fn reader(&self, text: Vec<u8>) -> Box<dyn Content> {
        self.reads.send_modify(|reads| {
            reads.open += 1;
            reads.opened += 1;
        });
        Box::new(Reader {
            text: text.into(),
            read_size_bytes_max: self.setup.read_size_bytes_max,
            hooks: self.hooks.clone(),
            reads: self.reads.clone(),
        })
    }
}

fn new_message(text: Vec<u8>, summarise: fn(&[u8]) -> Sealed) -> NewMessage {
    NewMessage {
        size_bytes: text.len() as u64,
        summary: summarise(&text),
        recipe: Sealed::plain(1, text),
        blobs: Vec::new(),
        thread_keys: Vec::new(),
        internal_date: None,
    }
}

struct Sink {
    put: Put,
    summarise: fn(&[u8]) -> Sealed,
    hooks: Arc<Hooks>,
    records: Arc<Mutex<Records>>,
}

impl ContentSink for Sink {
    fn write<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            self.put.content.extend_from_slice(bytes);
            self.hooks.pass(Call::Write { put: &self.put, piece: bytes }).await
        })
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<Ingested, StoreError>> {
        Box::pin(async move {
            self.hooks.pass(Call::Finish).await?;
            let Put { trace, content, .. } = &self.put;
            let text = String::from_utf8_lossy(content);
            let ingested = Ingested {
                message: new_message([trace.as_bytes(), content].concat(), self.summarise),
                received_count: u32::try_from(values(&text, "Received:").count()).unwrap(),
                duplicate_key: duplicate_key(content),
                message_id: values(&text, "Message-ID:").next(),
                delivered_to: values(&text, "Delivered-To:").collect(),
                lease_until: UnixMillis::new(u64::MAX),
            };
            self.records.lock().puts.push(self.put.clone());
            Ok(ingested)
        })
    }
}

/// The first line of each header field that begins with `name`, without it.
fn values<'a>(text: &'a str, name: &'a str) -> impl Iterator<Item = String> + 'a {
    let header = text.lines().take_while(|line| !line.is_empty());
    header.filter_map(move |line| line.strip_prefix(name)).map(|value| value.trim().to_owned())
}

/// Equal for equal content, whatever its trace is.
fn duplicate_key(content: &[u8]) -> KeyedHash {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    KeyedHash(u128::from(hasher.finish()).to_le_bytes())
}

struct Reader {
    text: Bytes,
    read_size_bytes_max: usize,
    hooks: Arc<Hooks>,
    reads: watch::Sender<Reads>,
}

impl Content for Reader {
    fn size_bytes(&self) -> u64 {
        self.text.len() as u64
    }

    fn read(&self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes, StoreError>> {
        Box::pin(async move {
            self.hooks.pass(Call::Read(&range)).await?;
            let start = usize::try_from(range.start).unwrap().min(self.text.len());
            let end = usize::try_from(range.end).unwrap().min(self.text.len()).min(start + self.read_size_bytes_max);
            self.reads.send_modify(|reads| reads.bytes += (end - start) as u64);
            Ok(self.text.slice(start..end))
        })
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.reads.send_modify(|reads| reads.open -= 1);
    }
}
