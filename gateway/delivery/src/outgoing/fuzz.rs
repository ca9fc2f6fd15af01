//! Fuzz target for scanning and converting messages.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use securanet_gateway::{
    model::StoreError,
    store::{BoxFuture, Content},
};

use super::{Outgoing, Path, Plan, Scan, Scanner, plan::coding};

/// A message in memory that is read in pieces.
struct InMemory {
    bytes: Bytes,
    piece: usize,
}

impl Content for InMemory {
    fn size_bytes(&self) -> u64 {
        self.bytes.len() as u64
    }

    fn read(&self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes, StoreError>> {
        let at = |offset: u64| usize::try_from(offset).unwrap_or(usize::MAX).min(self.bytes.len());
        let start = at(range.start);
        let end = at(range.end).min(start + self.piece);
        Box::pin(async move { Ok(self.bytes.slice(start..end)) })
    }
}

/// In-memory content for the other fuzz targets of this crate.
pub(crate) fn in_memory(bytes: &[u8], piece: usize) -> Arc<dyn Content> {
    Arc::new(InMemory { bytes: Bytes::copy_from_slice(bytes), piece: piece.max(1) })
}

fn scanned(bytes: &[u8], step: usize) -> Scan {
    let mut scanner = Scanner::new();
    bytes.chunks(step).for_each(|piece| scanner.push(piece));
    scanner.finish()
}

/// Reads the converted message completely.
pub(crate) fn written(bytes: &[u8], plan: &Plan, piece: usize) -> Vec<u8> {
    let mut outgoing = Outgoing::new(in_memory(bytes, piece), Arc::new(plan.clone()), Vec::new());
    let mut out = Vec::new();
    while let Some(piece) = futures::executor::block_on(outgoing.next()).unwrap_or_default() {
        assert!(!piece.is_empty(), "empty piece");
        out.extend_from_slice(&piece);
    }
    out
}

/// The first byte selects the extensions of the next host, the second the size of the pieces. The result must not
/// depend on the pieces, must have complete lines, must be ASCII for a host without extensions, and must equal the
/// input if no change is needed.
///
/// # Panics
/// When an invariant does not hold.
pub(crate) fn check(data: &[u8]) {
    let [mode, step, message @ ..] = data else { return };
    let path = Path { eight_bit_mime: mode & 1 == 0, smtp_utf8: mode & 2 == 0 };
    let step = usize::from(*step).max(1);
    let scan = scanned(message, message.len().max(1));
    let plan = scan.plan(path);
    assert_eq!(scanned(message, step).plan(path), plan, "the scan depends on the pieces");
    let Ok(plan) = plan else { return };
    let out = written(message, &plan, message.len());
    assert_eq!(written(message, &plan, step), out, "the output depends on the pieces");
    check_lines(&out, lines_are_short(&scan) && !scan.keeps_signed(path));
    assert!(plan.is_eight_bit() || out.is_ascii(), "non-ASCII output for a host without 8BITMIME");
    let converted = scan.needs_utf8() && !path.smtp_utf8;
    assert!(!converted || !scanned(&out, out.len()).needs_utf8(), "UTF-8 header for a host without SMTPUTF8");
    if plan.is_untouched() {
        assert!(
            out.starts_with(message) && out.len() <= message.len() + 2,
            "a plan without changes has changed the message"
        );
    }
}

/// Whether all long lines could be changed.
fn lines_are_short(scan: &Scan) -> bool {
    let fits = |long: bool, protected: bool| !long || !protected;
    scan.leaves.iter().all(|leaf| fits(leaf.long_lines, leaf.protected || coding(leaf).is_none()))
        && scan.unshown.iter().all(|unshown| fits(unshown.long_lines, unshown.protected))
        && !scan.has_protected_long_header
        && !scan.overflow
}

/// Every line must end with CRLF and, if `short`, respect the length limit.
fn check_lines(out: &[u8], short: bool) {
    assert!(out.ends_with(b"\r\n"), "the output does not end with CRLF");
    for line in out.split_inclusive(|&byte| byte == b'\n') {
        let text = line.strip_suffix(b"\r\n");
        assert!(text.is_some_and(|text| memchr::memchr(b'\r', text).is_none()), "bare CR or LF in the output");
        assert!(!short || line.len() <= 1000, "a line of {} bytes in the output", line.len());
    }
}
