//! Collects the changes that a milter requests at the end of a message, within their limits. No I/O.

use securanet_gateway::{
    mail::inspection::EnvelopeChange,
    model::content::{HEADER_CHANGES_BYTES_MAX, HeaderChange},
};

use crate::filter::{Transaction, held::Held, link::Failure};

/// Enough to replace each recipient of a large transaction.
const ENVELOPE_CHANGES_MAX: usize = 2000;

/// The requests of one milter. They are honoured together or not at all.
#[derive(Default)]
pub(crate) struct Requests {
    pub(crate) header: Vec<HeaderChange>,
    /// What the changes to the header take in the request to the store.
    pub(crate) header_bytes: usize,
    pub(crate) envelope: Vec<EnvelopeChange>,
    pub(crate) body: Option<Held>,
    /// Why they cannot be honoured. The milter's verdict is still read, and further requests are discarded.
    pub(crate) obstacle: Option<Failure>,
    /// The last byte of the body, as the milter sent it.
    last_byte: Option<u8>,
}

impl Requests {
    pub(super) fn change_header(&mut self, change: HeaderChange) {
        self.header_bytes += match &change {
            HeaderChange::Insert(_, field) => field.len() + 16,
            HeaderChange::Replace(name, _, field) => name.len() + field.len() + 16,
        };
        if self.header_bytes > HEADER_CHANGES_BYTES_MAX {
            self.obstacle.get_or_insert_with(Self::header_too_large);
        } else {
            self.header.push(change);
        }
    }

    pub(crate) fn header_too_large() -> Failure {
        Failure::Limit("the changes to the header are too large".to_owned())
    }

    pub(super) fn change_envelope(&mut self, change: EnvelopeChange) {
        if self.envelope.len() == ENVELOPE_CHANGES_MAX {
            self.obstacle.get_or_insert_with(|| Failure::Limit("too many changes to the envelope".to_owned()));
        } else {
            self.envelope.push(change);
        }
    }

    /// Adds the next piece of a new body. It is repaired like a client's: lines end with CRLF, and there is no NUL.
    pub(super) fn extend_body(&mut self, transaction: &Transaction, piece: &[u8]) {
        if self.obstacle.is_some() {
            return;
        }
        let mut repaired = Vec::with_capacity(piece.len());
        for &byte in piece {
            match (self.last_byte.replace(byte), byte) {
                (Some(b'\r'), b'\n') => {}
                (_, b'\r' | b'\n') => repaired.extend_from_slice(b"\r\n"),
                (_, 0) => repaired.push(b'?'),
                _ => repaired.push(byte),
            }
        }
        if let Err(failure) = self.body.get_or_insert_with(|| Held::new(transaction)).push(&repaired) {
            self.body = None;
            self.obstacle = Some(failure);
        }
    }

    /// Ends the last line of a new body.
    pub(super) fn end_body(&mut self, transaction: &Transaction) {
        if !matches!(self.last_byte, None | Some(b'\r' | b'\n')) {
            self.extend_body(transaction, b"\n");
        }
    }
}
