//! Finds markers in all data of a stopped node: in rows and files, in zstd frames within them, and in base64.

use std::{collections::BTreeSet, fs, io::Read as _, ops::ControlFlow, path::Path};

use anyhow::ensure;
use base64::{Engine, prelude::BASE64_STANDARD};
use memchr::memmem;
use securanet_kv::{
    Direction, KeyRange, Read as _,
    rocks::{Profile, RocksStore},
};
use securanet_tests::cluster::node::Node;

/// Both lengths are multiples of three, so that a repeated marker always has the same base64.
const PREFIX: &str = "marker-of";
const MARKER_BYTES: usize = 24;
/// The first bytes of a zstd frame (RFC 8878 3.1.1).
const MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// The text that identifies a message.
pub(super) fn marker(name: &str) -> String {
    format!("{:-<MARKER_BYTES$}", format!("{PREFIX}-{name}"))
}

/// The markers in the rows of each of a store's databases.
pub(super) fn in_databases(store: &Node) -> anyhow::Result<Vec<(&'static str, BTreeSet<String>)>> {
    let mut all = Vec::new();
    for (name, profile) in [("log", Profile::log()), ("state", Profile::state()), ("blob", Profile::blob())] {
        let (path, mut found) = (store.data().join(name), BTreeSet::new());
        ensure!(path.is_dir(), "{} has no database {name}", store.name);
        let everything = KeyRange { start: Vec::new(), end: None };
        RocksStore::open(path, profile)?.visit(&everything, Direction::Forward, &mut |key, value| {
            search(key, &mut found);
            search(value, &mut found);
            ControlFlow::Continue(())
        })?;
        all.push((name, found));
    }
    Ok(all)
}

/// The markers in all files below a folder. Write-ahead logs also have rows that were deleted again.
pub(super) fn in_files(folder: &Path) -> anyhow::Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(in_files(&path)?);
        } else if path.is_file() {
            search(&fs::read(path)?, &mut found);
        }
    }
    Ok(found)
}

fn search(bytes: &[u8], found: &mut BTreeSet<String>) {
    let plain = memmem::find_iter(bytes, PREFIX).filter_map(|at| bytes.get(at..at + MARKER_BYTES));
    found.extend(plain.map(|marker| String::from_utf8_lossy(marker).into_owned()));
    let prefix = BASE64_STANDARD.encode(PREFIX);
    let encoded = memmem::find_iter(bytes, &prefix).filter_map(|at| bytes.get(at..at + MARKER_BYTES / 3 * 4));
    found.extend(encoded.filter_map(|marker| String::from_utf8(BASE64_STANDARD.decode(marker).ok()?).ok()));
    for at in memmem::find_iter(bytes, &MAGIC) {
        let mut content = Vec::new();
        // A frame in a file may be cut short; the part before the error is searched too.
        zstd::stream::read::Decoder::new(&bytes[at..]).unwrap().single_frame().read_to_end(&mut content).ok();
        search(&content, found);
    }
}
