//! Receives message data after DATA and BDAT, and replies.
//!
//! Whatever a client sends as message data is never read as commands. A refused message is skipped to its true end, up
//! to a limit. If client and server may disagree about where the message ends, the server replies at once, discards
//! further input for a while so that the client can read the reply, and closes the connection.

use std::{net::IpAddr, sync::Arc, time::Duration};

use securanet_gateway::{
    clock,
    listener::{line::StreamError, progress::Progress},
    mail::{
        inspection::{Arrival, Inspection, Stage},
        local_delivery::logged_addresses,
    },
};
use tokio::time::Instant;

use super::{
    conversation::{Conversation, End, revoked},
    edits::Editor,
    state::{Chunk, Chunking, Greeted, State, Transaction},
};
use crate::{
    coexistence::Coexistence,
    commit::{Commit, Committed},
    envelope::Envelope,
    exchange_fields::ExchangeFields,
    grammar::{ContentScanner, DataFault, Reply, Scan},
    incoming::{IncomingMessage, IncomingOptions, ReceivedMessage},
    metric,
    plan::MessageInfo,
    screening::Screening,
    store_error,
    submission::completion::Completion,
    trace::ReceivedField,
};

/// After a refusal that ends the session, the connection is closed once the client has been silent for this long.
const LINGER: Duration = Duration::from_secs(10);

/// Result of receiving message data.
enum DataResult {
    /// All data was received.
    All,
    /// The message is refused, and the session ends.
    Fault(DataFault),
    /// The message is refused, and its data exceeds the limit for skipping.
    TooLong,
}

impl Conversation {
    /// Handles DATA: sends 354, receives the message, replies.
    pub(super) async fn receive_data(&mut self, mut transaction: Transaction) -> Result<State, End> {
        let mut incoming = self.open(&mut transaction, ContentScanner::dotted(self.bare_newline)).await;
        if let Some(reply) = incoming.refused().cloned() {
            self.refuse_data(&reply).await?;
            return Ok(Greeted::idle(transaction.client));
        }
        self.reply_with(&Reply::plain(354, "End data with <CR><LF>.<CR><LF>")).await?;
        match self.take(&mut incoming, u64::MAX).await? {
            DataResult::All if incoming.scanner.is_end_doubtful() => {
                let deadline = incoming.deadline;
                self.finish_message(transaction, incoming).await?;
                Err(self.close_after_doubtful_end(deadline).await)
            }
            DataResult::All => self.finish_message(transaction, incoming).await,
            DataResult::Fault(fault) => Err(self.reject_line_endings(&transaction, incoming, fault).await),
            DataResult::TooLong => Err(self.reject_endless(transaction, incoming).await),
        }
    }

    /// Refuses DATA. A client must wait for the reply before it sends the message. If it did not, its data must not be
    /// read as commands, so the session ends.
    pub(super) async fn refuse_data(&mut self, reply: &Reply) -> Result<(), End> {
        self.reply_with(reply).await?;
        if self.io.buffered().is_empty() && reply.code() != 421 { Ok(()) } else { Err(End::Done) }
    }

    /// Begins a message that is sent with BDAT.
    pub(super) async fn begin_chunks(&mut self, mut transaction: Transaction) -> Chunking {
        let incoming = self.open(&mut transaction, ContentScanner::counted(self.bare_newline)).await;
        Chunking { transaction, incoming }
    }

    /// Receives a chunk and replies to it (RFC 3030 2).
    pub(super) async fn receive_chunk(&mut self, mut chunking: Chunking, chunk: Chunk) -> Result<State, End> {
        let incoming = &mut chunking.incoming;
        incoming.announce(chunk.size_bytes);
        let ending = match self.take(incoming, chunk.size_bytes).await? {
            DataResult::All if chunk.last && incoming.refused().is_none() => match incoming.scanner.finish() {
                Ok([]) => None,
                Ok(rest) => {
                    incoming.write(rest).await;
                    None
                }
                Err(fault) => Some(fault),
            },
            DataResult::All => None,
            DataResult::Fault(fault) => Some(fault),
            DataResult::TooLong => return Err(self.reject_endless(chunking.transaction, chunking.incoming).await),
        };
        if let Some(fault) = ending {
            return Err(self.reject_line_endings(&chunking.transaction, chunking.incoming, fault).await);
        }
        if chunk.last {
            return self.finish_message(chunking.transaction, chunking.incoming).await;
        }
        let reply = match chunking.incoming.refused() {
            Some(reply) => reply.clone(),
            None => Reply::new(250, (0, 0), format!("Ok: {} bytes", chunk.size_bytes)),
        };
        self.reply_with(&reply).await?;
        if reply.code() == 421 {
            return Err(End::Done);
        }
        self.count(&reply).await?;
        Ok(State::Chunking(Box::new(chunking)))
    }

    /// Skips a chunk in the wrong state.
    pub(super) async fn skip_chunk(&mut self, chunk: Chunk, reply: &Reply) -> Result<(), End> {
        let settings = &self.smtp.settings;
        if chunk.size_bytes > settings.message_size_bytes_max {
            return Err(self.close_with(reply).await);
        }
        let deadline = Instant::now() + settings.message_timeout;
        let mut left = chunk.size_bytes;
        let mut progress = Progress::default();
        while left > 0 {
            self.wait_for_data(deadline, &mut progress).await?;
            let bytes = usize::try_from(left).unwrap_or(usize::MAX).min(self.io.buffered().len());
            self.io.consume(bytes);
            left -= bytes as u64;
        }
        Ok(())
    }

    async fn open(&mut self, transaction: &mut Transaction, scanner: ContentScanner) -> IncomingMessage {
        let id = securanet_gateway::store::client::request_id().to_string();
        let refusal = self.pass(&mut transaction.envelope, Stage::Data(id.clone())).await;
        let inspection = self.inspection(transaction, &id).await;
        let filtering = transaction.envelope.filtering.take();
        let settings = &self.smtp.settings;
        let envelope = &transaction.envelope;
        let only = if let [only] = envelope.recipients.as_slice() { Some(&only.rcpt.recipient) } else { None };
        let at = clock::now();
        let submitter = envelope.submitter.as_ref();
        let hides_client = submitter.is_some_and(|submitter| submitter.policies.hide_client);
        let trace = ReceivedField {
            client: &transaction.client.name,
            peer: (!hides_client).then_some(self.peer),
            hostname: &settings.hostname,
            hello: transaction.client.hello,
            utf8: envelope.mail.utf8,
            authenticated: submitter.is_some_and(|submitter| submitter.is_authenticated()),
            tls: self.io.tls().map(AsRef::as_ref),
            id: &id,
            recipient: only,
            hold: envelope.mail.hold,
            at,
        }
        .field();
        let trace = match &self.local_user {
            Some(user) => user.received(&settings.hostname, &id, envelope.mail.hold, only, at),
            None => trace,
        };
        let completion = submitter.map(|submitter| Completion::new(Arc::clone(submitter), id.clone(), at));
        let reaches_exchange = self.smtp.recipients.exchange.as_ref().is_some_and(Coexistence::has_route);
        let options = IncomingOptions {
            exchange_fields: (reaches_exchange && !self.is_exchange()).then(ExchangeFields::default),
            inspection,
            filtering,
            origin: self.origin(),
            group: envelope.content_group(),
            tenants: if refusal.is_some() { &[] } else { &envelope.tenants },
            trace,
            size_bytes: envelope.mail.size_bytes,
            bytes_max: settings.message_size_bytes_max,
            scanner,
            deadline: Instant::now() + settings.message_timeout,
            id,
            completion,
        };
        let mut incoming = IncomingMessage::open(&self.smtp.store, options).await;
        refusal.into_iter().for_each(|reply| incoming.refuse(reply));
        incoming
    }

    async fn inspection(&mut self, transaction: &Transaction, id: &str) -> Option<Box<dyn Inspection>> {
        let inspector = self.smtp.inspector.as_ref()?;
        let (settings, gateways) = match &self.smtp.protection {
            Some(protection) => (protection.settings().await, protection.gateway_names()),
            None => Default::default(),
        };
        let is_submitted = transaction.envelope.submitter.is_some();
        let is_relayed = self.is_relay();
        if let Some(protection) = self.smtp.protection.as_ref().filter(|_| !is_submitted) {
            let sender = &transaction.envelope.mail.sender;
            if is_relayed {
                protection.note_relayed_arrival(self.peer, transaction.client.name.as_str(), sender);
            } else {
                protection.note_arrival(self.peer, sender);
            }
        }
        Some(inspector.begin(Arrival {
            settings,
            gateways,
            is_submitted,
            id: id.to_owned(),
            peer: self.peer,
            helo: transaction.client.name.as_str().to_owned(),
            sender: transaction.envelope.mail.sender.clone(),
            is_relayed,
        }))
    }

    /// Whether the peer is a server of this organisation. Checks and filters then take the client from its Received field.
    pub(super) fn is_relay(&self) -> bool {
        self.trusted || self.peer.is_loopback() || self.smtp.settings.is_lmtp() || self.is_exchange()
    }

    /// Receives message data up to its end, or `left` bytes of it.
    async fn take(&mut self, incoming: &mut IncomingMessage, mut left: u64) -> Result<DataResult, End> {
        let mut passed_over = 0;
        while left > 0 {
            if let Err(end) = self.wait_for_data(incoming.deadline, &mut incoming.progress).await {
                if matches!(end, End::Stream(StreamError::ReadTimeout)) {
                    metric::stalled(self.smtp.protocol());
                    tracing::info!(
                        mail = incoming.id,
                        size_bytes = incoming.size_bytes(),
                        "client stopped sending message data"
                    );
                }
                return Err(end);
            }
            let buffered = self.io.buffered();
            let piece = &buffered[..usize::try_from(left).unwrap_or(usize::MAX).min(buffered.len())];
            let mut input = piece;
            let taken = loop {
                match incoming.scanner.next(&mut input) {
                    Scan::Content(bytes) => incoming.write(bytes).await,
                    Scan::More => break None,
                    Scan::End => break Some(DataResult::All),
                    Scan::Fault(fault) => {
                        metric::data_fault(self.smtp.protocol(), fault);
                        incoming.refuse(fault.reply());
                        break Some(DataResult::Fault(fault));
                    }
                }
            };
            let bytes = piece.len() - input.len();
            self.io.consume(bytes);
            left -= bytes as u64;
            if let Some(taken) = taken {
                return Ok(taken);
            }
            if incoming.refused().is_some() {
                passed_over += bytes as u64;
                if passed_over > self.smtp.settings.message_size_bytes_max {
                    return Ok(DataResult::TooLong);
                }
            }
        }
        Ok(DataResult::All)
    }

    /// Waits for input. The timeout depends on the client's time credit and on the deadline of the message.
    async fn wait_for_data(&mut self, deadline: Instant, progress: &mut Progress) -> Result<(), End> {
        if self.io.buffered().is_empty() {
            self.io.flush().await?;
            let begun = Instant::now();
            let left = deadline.saturating_duration_since(begun);
            self.io.fill_some(self.smtp.settings.data_timeout.min(progress.patience()).min(left)).await?;
            progress.waited(begun.elapsed(), self.io.buffered().len());
        }
        Ok(())
    }

    /// Commits a complete message, unless it is refused, and replies.
    async fn finish_message(&mut self, transaction: Transaction, incoming: IncomingMessage) -> Result<State, End> {
        let Transaction { client, envelope, .. } = transaction;
        let size_bytes = incoming.size_bytes();
        let id = incoming.id.clone();
        let smtp = Arc::clone(&self.smtp);
        let mut received = incoming.finish().await;
        let commit = Commit::new(&smtp, &id);
        let results = received.as_mut().ok().and_then(|received| received.report.results.take());
        let committed = match received {
            Ok(_) if self.is_revoked() => {
                Committed { replies: commit.to_all(&envelope, revoked(self.login.as_ref())), message_id: None }
            }
            Ok(received) if received.edits.envelope.is_empty() && !received.edits.is_body_replaced => {
                commit_message(&commit, self.peer, &envelope, received).await
            }
            Ok(received) => {
                let editor = Editor { commit: &commit, origin: self.origin(), is_exchange: self.is_exchange() };
                // Idle sessions must stay small.
                Box::pin(commit_edited(editor, self.peer, &envelope, received)).await
            }
            Err(reply) => Committed { replies: commit.to_all(&envelope, reply), message_id: None },
        };
        self.reply_to_message(&envelope, &committed, &id, size_bytes, results).await?;
        Ok(Greeted::idle(client))
    }

    /// Refuses a message with invalid line endings and ends the session.
    async fn reject_line_endings(
        &mut self,
        transaction: &Transaction,
        incoming: IncomingMessage,
        fault: DataFault,
    ) -> End {
        let replies = Commit::new(&self.smtp, &incoming.id).to_all(&transaction.envelope, fault.reply());
        let committed = Committed { replies, message_id: None };
        self.reject_and_close(&transaction.envelope, &committed, incoming).await
    }

    /// Ends the session, because a refused message exceeds the limit for skipping.
    async fn reject_endless(&mut self, transaction: Transaction, incoming: IncomingMessage) -> End {
        let reply = incoming.refused().cloned().unwrap_or_else(store_error::no_commit);
        let replies = Commit::new(&self.smtp, &incoming.id).to_all(&transaction.envelope, reply);
        let committed = Committed { replies, message_id: None };
        self.reject_and_close(&transaction.envelope, &committed, incoming).await
    }

    /// Replies, discards input for a while, and ends the session.
    async fn reject_and_close(
        &mut self,
        envelope: &Envelope,
        committed: &Committed,
        mut incoming: IncomingMessage,
    ) -> End {
        let id = std::mem::take(&mut incoming.id);
        if let Err(end) = self.reply_to_message(envelope, committed, &id, incoming.size_bytes(), None).await {
            return end;
        }
        self.linger(&mut incoming.scanner, incoming.deadline).await
    }

    /// Ends the session after a message that was replied to, because the client may consider what follows as part of it
    /// ([`ContentScanner::is_end_doubtful`]).
    async fn close_after_doubtful_end(&mut self, deadline: Instant) -> End {
        let reply = Reply::new(421, (7, 0), "Message ended after a bare <CR>, connect again to send more");
        match self.reply_with(&reply).await {
            Ok(()) => self.linger(&mut ContentScanner::dotted(self.bare_newline), deadline).await,
            Err(end) => end,
        }
    }

    /// Discards what the client still sends. If the connection were closed at once, the client might not see the reply
    /// and would send the message again.
    async fn linger(&mut self, scanner: &mut ContentScanner, deadline: Instant) -> End {
        match self.discard_message(scanner, deadline).await {
            Ok(()) | Err(End::Stream(StreamError::ReadTimeout)) => End::Done,
            Err(end) => end,
        }
    }

    async fn discard_message(&mut self, scanner: &mut ContentScanner, deadline: Instant) -> Result<(), End> {
        let mut left = self.smtp.settings.message_size_bytes_max;
        self.io.flush().await?;
        loop {
            let bytes = self.io.buffered().len();
            let mut input = self.io.buffered();
            let ended = loop {
                match scanner.next(&mut input) {
                    Scan::More => break false,
                    Scan::End => break true,
                    Scan::Content(_) | Scan::Fault(_) => {}
                }
            };
            self.io.consume(bytes);
            left = left.saturating_sub(bytes as u64);
            if ended || left == 0 || deadline <= Instant::now() {
                return Ok(());
            }
            self.io.fill_some(LINGER).await?;
        }
    }

    async fn reply_to_message(
        &mut self,
        envelope: &Envelope,
        committed: &Committed,
        id: &str,
        size_bytes: u64,
        results: Option<String>,
    ) -> Result<(), End> {
        let Committed { replies, message_id } = committed;
        let Some(best) = replies.iter().min_by_key(|reply| reply.code()) else { return Err(End::Done) };
        let outcome = metric::outcome(best);
        metric::message(self.smtp.protocol(), outcome);
        // In LMTP, some recipients can succeed while others fail.
        let failed_recipients = replies.iter().filter(|reply| !reply.is_positive()).count();
        let failed =
            envelope.recipients.iter().zip(replies).filter(|(_, reply)| best.is_positive() && !reply.is_positive());
        tracing::info!(
            mail = id, message_id, by = envelope.submitter.as_ref().map(|submitter| submitter.to_string()),
            from = %envelope.mail.sender, recipients = envelope.recipients.len(), size_bytes, outcome,
            failed_recipients, code = best.code(), status = best.status(), text = best.text(), results,
            to = envelope.logged_recipients(), accounts = envelope.logged_accounts(),
            failed_to = logged_addresses(failed.map(|(recipient, _)| &recipient.rcpt.recipient)), "message"
        );
        for reply in replies {
            self.reply_with(reply).await?;
        }
        // A draining node sends 421 and reads no further commands.
        let last = store_error::draining().code();
        if replies.iter().any(|reply| reply.code() == last) { Err(End::Done) } else { Ok(()) }
    }
}

/// Commits a message whose envelope or body milters change.
async fn commit_edited(editor: Editor<'_>, peer: IpAddr, envelope: &Envelope, received: ReceivedMessage) -> Committed {
    let commit = editor.commit;
    match editor.follow(envelope, received).await {
        Ok((received, None)) => commit_message(commit, peer, envelope, received).await,
        Ok((received, Some(edited))) => {
            let mut committed = commit_message(commit, peer, &edited.envelope, received).await;
            if commit.separate() {
                committed.replies = edited.replies_for(envelope, &committed.replies, &commit.queued());
            }
            committed
        }
        Err(reply) => Committed { replies: commit.to_all(envelope, reply), message_id: None },
    }
}

async fn commit_message(
    commit: &Commit<'_>,
    peer: IpAddr,
    envelope: &Envelope,
    received: ReceivedMessage,
) -> Committed {
    let ReceivedMessage { stored, eight_bit, eight_bit_header, is_redirected, report, edits, .. } = received;
    let id = commit.id;
    let fields = &report.fields;
    let info = MessageInfo { id, eight_bit, eight_bit_header, is_redirected, fields, ..MessageInfo::default() };
    match commit.smtp.protection.as_deref() {
        Some(protection) => {
            let screening =
                Screening { commit, protection, envelope, peer, report: &report, refusals: &edits.refusals };
            // Idle sessions must stay small.
            Box::pin(screening.run(stored, info)).await
        }
        None => commit.run(envelope, stored, info).await,
    }
}
