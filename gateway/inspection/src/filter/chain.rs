//! Passes a message through the milters in their order, so that each sees the changes of those before it.
//!
//! The first milter gets the message while it arrives. The body is held only for further milters, or for recipients that
//! the first may add. Changes that cannot be made keep the message from its recipients.

use bytes::Bytes;
use securanet_gateway::{
    mail::inspection::{Edits, EnvelopeChange},
    model::content::{HEADER_CHANGES_BYTES_MAX, HeaderChange},
};
use securanet_text::mime::field;
use tokio::time::Instant;

use super::{
    Transaction,
    held::Held,
    link::Failure,
    run::{Piece, Run},
};
use crate::milter::{header::Header, requests::Requests};

const HEADER_BYTES_MAX: usize = 256 * 1024;

/// The message for the milters of a transaction.
pub(super) enum Chain {
    /// The header so far.
    InHeader(Vec<u8>),
    InBody(Box<Message>),
    /// No milter needs the message.
    Ended,
}

pub(super) struct Message {
    header: Header,
    /// The body after the changes so far, or the reason why it is not held.
    body: Result<Held, Failure>,
    /// The position of the milter that gets the message while it arrives.
    first: usize,
    header_changes_bytes: usize,
    edits: Edits,
}

impl Chain {
    /// Passes the next bytes on; `is_last`: also waits for all milters.
    pub(super) async fn write(
        &mut self,
        milters: &mut [&mut Run],
        transaction: &Transaction,
        bytes: &[u8],
        is_last: bool,
        until: Instant,
    ) {
        let mut body = bytes;
        if let Self::InHeader(start) = self {
            let Some(first) = milters.iter().position(|run| run.is_open()) else { return *self = Self::Ended };
            start.extend_from_slice(bytes);
            let size = field::header_size(start).or(is_last.then_some(start.len()));
            if size.unwrap_or(start.len()) > HEADER_BYTES_MAX {
                let failure = Failure::Limit("the header is too large".to_owned());
                milters.iter_mut().for_each(|run| run.fail(&failure));
                return *self = Self::Ended;
            }
            let Some(size) = size else { return };
            body = &bytes[bytes.len() - (start.len() - size)..];
            let header = Header::new(start[..size].to_vec());
            milters[first].write(transaction, Piece::Header(&header), until).await;
            let is_needed = milters[first].may_add_recipients() || milters[first + 1..].iter().any(|run| run.is_open());
            let held = if is_needed { Ok(Held::new(transaction)) } else { Err(Failure::Message("no body".to_owned())) };
            let edits = Edits::default();
            *self = Self::InBody(Box::new(Message { header, body: held, first, header_changes_bytes: 0, edits }));
        }
        let Self::InBody(message) = self else { return };
        if let Ok(Err(failure)) = message.body.as_mut().map(|held| held.push(body)) {
            message.body = Err(failure);
        }
        milters[message.first].write(transaction, Piece::Bytes { bytes: body, is_last }, until).await;
        if is_last {
            message.finish(milters, transaction, until).await;
        }
    }

    /// What the milters have changed.
    pub(super) fn into_changes(self) -> (Vec<HeaderChange>, Edits) {
        let Self::InBody(message) = self else { return Default::default() };
        let Message { header, body, header_changes_bytes, mut edits, .. } = *message;
        let adds = edits.envelope.iter().any(|(_, change)| matches!(change, EnvelopeChange::AddRecipient(_)));
        if let (Ok(body), true) = (body, adds || edits.is_body_replaced) {
            edits.content = Some([Bytes::from(header.received())].into_iter().chain(body.into_pieces()).collect());
        }
        (if header_changes_bytes == 0 { Vec::new() } else { header.changes() }, edits)
    }
}

impl Message {
    async fn finish(&mut self, milters: &mut [&mut Run], transaction: &Transaction, until: Instant) {
        let mut is_refused = false;
        for run in milters {
            if is_refused {
                run.omit();
                continue;
            }
            if run.is_open() {
                self.replay(run, transaction, until).await;
            }
            is_refused = run.refusal().is_some();
            let requests = run.take_requests();
            if !is_refused && let Err(obstacle) = self.apply(run.name(), requests) {
                run.withhold(&obstacle);
            }
        }
    }

    async fn replay(&self, run: &mut Run, transaction: &Transaction, until: Instant) {
        let body = match &self.body {
            Ok(body) => body,
            Err(failure) => return run.fail(failure),
        };
        run.write(transaction, Piece::Header(&self.header), until).await;
        for bytes in body.blocks() {
            run.write(transaction, Piece::Bytes { bytes, is_last: false }, until).await;
        }
        run.write(transaction, Piece::Bytes { bytes: &[], is_last: true }, until).await;
    }

    /// Makes all changes of a milter, or none.
    fn apply(&mut self, filter: &str, requests: Requests) -> Result<(), Failure> {
        requests.obstacle.map_or(Ok(()), Err)?;
        if self.header_changes_bytes + requests.header_bytes > HEADER_CHANGES_BYTES_MAX {
            return Err(Requests::header_too_large());
        }
        if let Some(body) = requests.body {
            body.check_size(self.header.received().len())?;
            self.body = Ok(body);
            self.edits.is_body_replaced = true;
        }
        self.header_changes_bytes += requests.header_bytes;
        requests.header.into_iter().for_each(|change| self.header.apply(change));
        self.edits.envelope.extend(requests.envelope.into_iter().map(|change| (filter.to_owned(), change)));
        Ok(())
    }
}
