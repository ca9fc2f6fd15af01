//! One mail transaction: MAIL, RCPT, the content, the final dot, and a result for each recipient.
//!
//! A reply that arrived before the connection was lost counts. If the connection is lost after the final dot, the
//! result is reported as uncertain (RFC 1047).
//!
//! The caller must allow the final dot for every accepted recipient. If it does not, the client closes the connection,
//! which is the only way to abort a transaction at this point.

use std::time::Duration;

use securanet_gateway::model::outbound::Outcome;

use super::{
    ByteStream, Envelope, RecipientOutcome, Session,
    connection::ConnectionError,
    content::{Dots, Encoder},
    failure::{Ending, LOCAL_ERROR_PAUSE_SECONDS},
    reply::Reply,
    session::State,
};

const DATA: &str = "DATA\r\n";
/// Bytes to collect before they are written.
const BLOCK_BYTES: usize = 64 * 1024;
/// Bytes of one BDAT chunk.
const CHUNK_BYTES: usize = 1024 * 1024;
/// Time to receive the last reply of a server that has closed the connection.
const LAST_REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// Retry interval for recipients whose message was aborted because of another recipient.
const HELD_BACK_PAUSE_SECONDS: u32 = 1;

/// The result of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sent {
    /// One for each recipient of the envelope, in the same order.
    pub verdicts: Vec<Verdict>,
    /// The server had already closed the reused connection when this transaction began: repeat it on a new one. The
    /// content was not read.
    pub stale: bool,
}

/// The result for a recipient.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// A final result of this attempt.
    Settled(RecipientOutcome),
    /// The server accepts only fewer recipients at a time: send to this one in another transaction. At least one
    /// recipient of this transaction got a different reply.
    Again,
    /// The caller did not allow the final dot for it; there is no result.
    Forbidden,
    /// There was no valid reply to the final dot, because the connection was lost or the reply was invalid. With the
    /// cause.
    Uncertain(String),
}

/// The verdicts collected so far.
struct Verdicts {
    verdicts: Vec<Option<Verdict>>,
}

impl Verdicts {
    fn open(&self) -> Vec<usize> {
        (0..self.verdicts.len()).filter(|at| self.verdicts[*at].is_none()).collect()
    }

    fn set(&mut self, at: usize, verdict: Verdict) {
        self.verdicts[at].get_or_insert(verdict);
    }

    /// Sets the verdict of all recipients without one.
    fn rest(&mut self, verdict: &Verdict) {
        self.verdicts.iter_mut().for_each(|slot| {
            slot.get_or_insert_with(|| verdict.clone());
        });
    }
}

/// Ends the transaction. The verdict applies to all recipients without one.
struct Stop(Verdict);

impl Session {
    /// Sends a message to the recipients of an envelope and returns a verdict for each.
    ///
    /// `content` is read only after the server has accepted a recipient. Before the final dot, `before_final_dot` gets
    /// the positions of the accepted recipients and returns for each whether the message may be delivered. If one of
    /// them is not allowed, the client closes the connection, and the others get [`Outcome::NotTried`].
    pub async fn send<H, F>(
        &mut self,
        envelope: &Envelope<'_>,
        content: &mut dyn ByteStream,
        before_final_dot: H,
    ) -> Sent
    where
        H: FnOnce(Vec<usize>) -> F + Send,
        F: Future<Output = Vec<bool>> + Send,
    {
        let mut verdicts = Verdicts { verdicts: vec![None; envelope.recipients.len()] };
        if let Some(refusal) = self.refuses(envelope) {
            verdicts.rest(&Verdict::Settled(refusal));
            return Sent { verdicts: verdicts.verdicts.into_iter().flatten().collect(), stale: false };
        }
        let used = self.used;
        let mut answered = false;
        let ended = async {
            let begun = self.envelope(envelope, &mut verdicts, &mut answered).await?;
            if verdicts.open().is_empty() {
                return Ok(());
            }
            if self.chunked() {
                self.chunks(content, before_final_dot, &mut verdicts).await
            } else {
                self.data(begun, content, before_final_dot, &mut verdicts).await
            }
        }
        .await;
        if let Err(Stop(verdict)) = ended {
            verdicts.rest(&verdict);
        }
        let stale = used > 0 && !answered && !self.reusable();
        Sent { verdicts: verdicts.verdicts.into_iter().flatten().collect(), stale }
    }

    /// Whether to send the content with BDAT instead of DATA.
    fn chunked(&self) -> bool {
        self.capabilities().chunking && self.chunking
    }

    /// The result if the server lacks an extension that this message needs; another host of the destination may have
    /// it.
    #[must_use]
    pub fn refuses(&self, envelope: &Envelope<'_>) -> Option<RecipientOutcome> {
        let offered = self.capabilities();
        let too_large = offered.size_limit().is_some_and(|limit| envelope.size_bytes > limit);
        let by = envelope.options.deliver_by.as_ref();
        let impossible = if too_large {
            ((5, 3, 4), "the message exceeds the server's size limit")
        } else if envelope.needs_utf8() && !offered.smtp_utf8 {
            ((5, 6, 7), "the message has a non-ASCII address or header, but the server does not offer SMTPUTF8")
        } else if envelope.demands_tls() && !(self.authenticated && offered.require_tls) {
            ((5, 7, 30), "the message requires TLS, but the server does not offer REQUIRETLS")
        } else if by.is_some_and(|by| by.or_return) && offered.deliver_by.is_none() {
            ((5, 3, 3), "the message has a delivery deadline, but the server does not offer DELIVERBY")
        } else {
            return None;
        };
        Some(self.outcome(Ending::impossible(impossible.0, impossible.1)))
    }

    fn outcome(&self, ending: Ending) -> RecipientOutcome {
        RecipientOutcome {
            outcome: ending.outcome,
            status: ending.status,
            host: Some(self.host().to_owned()),
            tls: Some(self.tls().to_owned()),
            answer: ending.answer,
            answer_is_remote: ending.is_remote,
        }
    }

    fn settled(&self, ending: Ending) -> Verdict {
        Verdict::Settled(self.outcome(ending))
    }

    fn lost(&mut self, during: &str, error: &ConnectionError) -> Stop {
        self.state = State::Broken;
        Stop(self.settled(Ending::lost(during, error)))
    }

    /// Reads a reply; 421 ends the connection after any command.
    async fn answer(&mut self, during: &str, within: Duration) -> Result<Reply, Stop> {
        let reply = self.connection.reply(within).await.map_err(|error| self.lost(during, &error))?;
        if reply.code() == 421 {
            self.state = State::Broken;
            return Err(Stop(self.settled(Ending::of_reply(&reply, (4, 2)))));
        }
        Ok(reply)
    }

    /// Sends RSET if needed, MAIL and RCPT, and sets the verdicts of rejected recipients. With pipelining, DATA is the
    /// last command of the same group (RFC 2920 3.1), which saves a round trip; the reply to it is returned.
    async fn envelope(
        &mut self,
        envelope: &Envelope<'_>,
        verdicts: &mut Verdicts,
        answered: &mut bool,
    ) -> Result<Option<Reply>, Stop> {
        let timeouts = self.timeouts.clone();
        if self.state == State::MustReset {
            let sent = self.connection.write(b"RSET\r\n", timeouts.block).await;
            sent.map_err(|error| self.lost("after RSET", &error))?;
            let reply = self.answer("after RSET", timeouts.reset).await?;
            if !reply.is_positive() {
                self.state = State::Broken;
                return Err(Stop(self.settled(Ending::temporary(&reply, Outcome::TemporaryAnswer, (5, 0)))));
            }
        }
        self.used += 1;
        self.state = State::MustReset;
        let mut commands = vec![envelope.mail(self.capabilities(), self.authenticated)];
        commands.extend(envelope.recipients.iter().map(|to| envelope.rcpt(to, self.capabilities())));
        let recipients = 1..commands.len();
        let mut exchange = Commands { session: self, pipelined: false, time_limit: None };
        if exchange.session.capabilities().pipelining {
            if !exchange.session.chunked() {
                commands.push(DATA.to_owned());
            }
            exchange.send_all(&commands).await;
        }
        let mail = exchange.send(&commands[0], "after MAIL", timeouts.mail).await?;
        *answered = true;
        if !mail.is_positive() {
            verdicts.rest(&exchange.session.settled(Ending::of_reply(&mail, (1, 0))));
            if !exchange.pipelined {
                return Ok(None);
            }
        }
        let mut accepted = 0;
        let mut too_many = Vec::new();
        for (at, command) in commands[recipients.clone()].iter().enumerate() {
            let reply = exchange.send(command, "after RCPT", timeouts.recipient).await?;
            if reply.is_positive() {
                accepted += 1;
            } else if is_too_many(&reply, accepted) {
                too_many.push((at, reply));
            } else {
                let rejected = exchange.session.settled(Ending::of_reply(&reply, (1, 0)));
                verdicts.set(at, rejected);
            }
        }
        for (at, reply) in too_many {
            let alone = Ending::temporary(&reply, Outcome::TemporaryAnswer, (5, 3));
            let verdict = if accepted > 0 { Verdict::Again } else { exchange.session.settled(alone) };
            verdicts.set(at, verdict);
        }
        let Some(data) = commands.get(recipients.end) else { return Ok(None) };
        let reply = exchange.send(data, "after DATA", timeouts.data).await?;
        if reply.code() == 354 && verdicts.open().is_empty() {
            self.end_without_content(accepted).await?;
        }
        Ok(Some(reply))
    }

    /// Ends the message after a 354 reply although all recipients were rejected (RFC 2920 3.1).
    async fn end_without_content(&mut self, accepted: usize) -> Result<(), Stop> {
        if accepted > 0 {
            // The server rejected the sender but accepted recipients: a final dot could deliver an empty message to
            // them.
            self.state = State::Broken;
            return Ok(());
        }
        let block = self.timeouts.block;
        let time_limit = self.timeouts.reset;
        let during = "after DATA without recipients";
        let sent = self.connection.write(b".\r\n", block).await;
        sent.map_err(|error| self.lost(during, &error))?;
        self.answer(during, time_limit).await?;
        Ok(())
    }

    /// RFC 5321 4.1.1.4. `begun` is the reply if DATA was already sent.
    async fn data<H, F>(
        &mut self,
        begun: Option<Reply>,
        content: &mut dyn ByteStream,
        may_end: H,
        verdicts: &mut Verdicts,
    ) -> Result<(), Stop>
    where
        H: FnOnce(Vec<usize>) -> F + Send,
        F: Future<Output = Vec<bool>> + Send,
    {
        let timeouts = self.timeouts.clone();
        let reply = match begun {
            Some(reply) => reply,
            None => {
                let sent = self.connection.write(DATA.as_bytes(), timeouts.block).await;
                sent.map_err(|error| self.lost("after DATA", &error))?;
                self.answer("after DATA", timeouts.data).await?
            }
        };
        if reply.code() != 354 {
            return Err(Stop(self.settled(Ending::of_reply(&reply, (3, 0)))));
        }
        let mut encoder = Encoder::new(Dots::Doubled);
        let mut block = Vec::with_capacity(BLOCK_BYTES * 2);
        while let Some(bytes) = self.read(content).await? {
            encoder.encode(&bytes, &mut block);
            if block.len() >= BLOCK_BYTES {
                self.write_content(&block).await?;
                block.clear();
            }
        }
        encoder.finish(&mut block);
        self.write_content(&block).await?;
        self.confirm_final_dot(may_end, verdicts).await?;
        self.end(b".\r\n").await
    }

    /// RFC 3030 2. The caller is asked before the last chunk, because its end is the end of the message.
    async fn chunks<H, F>(
        &mut self,
        content: &mut dyn ByteStream,
        may_end: H,
        verdicts: &mut Verdicts,
    ) -> Result<(), Stop>
    where
        H: FnOnce(Vec<usize>) -> F + Send,
        F: Future<Output = Vec<bool>> + Send,
    {
        let mut encoder = Encoder::new(Dots::Kept);
        let mut chunk = Vec::new();
        while let Some(bytes) = self.read(content).await? {
            if chunk.len() >= CHUNK_BYTES {
                self.chunk(&chunk).await?;
                chunk.clear();
            }
            encoder.encode(&bytes, &mut chunk);
        }
        encoder.finish(&mut chunk);
        self.confirm_final_dot(may_end, verdicts).await?;
        // The last byte is written separately: if the connection is lost before it, the message was certainly not
        // delivered.
        let mut last = format!("BDAT {} LAST\r\n", chunk.len()).into_bytes();
        last.append(&mut chunk);
        let end = last.split_off(last.len() - 1);
        self.write_content(&last).await?;
        self.end(&end).await
    }

    /// Sends a chunk other than the last one.
    async fn chunk(&mut self, chunk: &[u8]) -> Result<(), Stop> {
        let timeouts = self.timeouts.clone();
        let command = format!("BDAT {}\r\n", chunk.len());
        let mut written = self.connection.write(command.as_bytes(), timeouts.block).await;
        if written.is_ok() {
            written = self.connection.write(chunk, timeouts.block).await;
        }
        let time_limit = if written.is_ok() { timeouts.final_dot } else { LAST_REPLY_TIMEOUT };
        let reply = self.answer("while sending the message", time_limit).await?;
        if reply.is_positive() {
            return Ok(());
        }
        Err(Stop(self.settled(Ending::of_reply(&reply, (3, 0)))))
    }

    async fn read(&mut self, content: &mut dyn ByteStream) -> Result<Option<bytes::Bytes>, Stop> {
        content.next().await.map_err(|error| {
            self.state = State::Broken;
            tracing::error!(%error, "message unreadable, delivery postponed; run `securanet scrub` to check the store");
            Stop(self.settled(Ending::local_error(format!("message unreadable: {error}"), LOCAL_ERROR_PAUSE_SECONDS)))
        })
    }

    /// Writes content. If the server replies before the end or stops reading, the transaction is over, and its reply
    /// may have the cause.
    async fn write_content(&mut self, bytes: &[u8]) -> Result<(), Stop> {
        let written = self.connection.write(bytes, self.timeouts.block).await;
        if written.is_ok() && !self.connection.has_input() {
            return Ok(());
        }
        self.state = State::Broken;
        let during = "while sending the message";
        Err(match (self.connection.reply(LAST_REPLY_TIMEOUT).await, written) {
            (Ok(reply), _) => Stop(self.settled(Ending::of_reply(&reply, (3, 0)))),
            (Err(_), Err(error)) | (Err(error), Ok(())) => self.lost(during, &error),
        })
    }

    async fn confirm_final_dot<H, F>(&mut self, may_end: H, verdicts: &mut Verdicts) -> Result<(), Stop>
    where
        H: FnOnce(Vec<usize>) -> F + Send,
        F: Future<Output = Vec<bool>> + Send,
    {
        let accepted = verdicts.open();
        let allowed = may_end(accepted.clone()).await;
        let allows = |nth: usize| allowed.get(nth).copied().unwrap_or(false);
        if (0..accepted.len()).all(allows) {
            return Ok(());
        }
        self.state = State::Broken;
        for (nth, at) in accepted.into_iter().enumerate().filter(|(nth, _)| !allows(*nth)) {
            tracing::debug!(nth, at, "final dot forbidden");
            verdicts.set(at, Verdict::Forbidden);
        }
        let why = "transaction aborted because of another recipient";
        Err(Stop(self.settled(Ending::local_error(why.to_owned(), HELD_BACK_PAUSE_SECONDS))))
    }

    /// Writes the end of the message and reads the final reply.
    async fn end(&mut self, bytes: &[u8]) -> Result<(), Stop> {
        let timeouts = self.timeouts.clone();
        let written = self.connection.write(bytes, timeouts.block).await;
        let time_limit = if written.is_ok() { timeouts.final_dot } else { LAST_REPLY_TIMEOUT };
        let received = self.connection.reply(time_limit).await;
        if !matches!(&received, Ok(reply) if reply.code() != 421) || written.is_err() {
            self.state = State::Broken;
        }
        let verdict = match (received, written) {
            // A positive reply although the end could not be written completely: the result is uncertain.
            (Ok(reply), Err(error)) if reply.is_positive() => Verdict::Uncertain(error.to_string()),
            (Ok(reply), _) if reply.is_positive() => {
                self.state = State::Ready;
                self.settled(Ending::delivered(&reply, self.capabilities().dsn))
            }
            (Ok(reply), _) => self.settled(Ending::of_reply(&reply, (3, 0))),
            // After an invalid reply too, the server may have accepted the message.
            (Err(error), _) => Verdict::Uncertain(format!("after the final dot: {error}")),
        };
        Err(Stop(verdict))
    }
}

/// Sends commands and reads their replies, one by one or pipelined.
struct Commands<'a> {
    session: &'a mut Session,
    pipelined: bool,
    /// Set if the server did not read all commands: its replies are already there or will never arrive.
    time_limit: Option<Duration>,
}

impl Commands<'_> {
    async fn send_all(&mut self, commands: &[String]) {
        self.pipelined = true;
        let all = commands.concat();
        let within = self.session.timeouts.block;
        if self.session.connection.write(all.as_bytes(), within).await.is_err() {
            self.time_limit = Some(LAST_REPLY_TIMEOUT);
        }
    }

    async fn send(&mut self, command: &str, during: &str, within: Duration) -> Result<Reply, Stop> {
        if !self.pipelined {
            let block = self.session.timeouts.block;
            let sent = self.session.connection.write(command.as_bytes(), block).await;
            if sent.is_err() {
                self.time_limit = Some(LAST_REPLY_TIMEOUT);
            }
        }
        self.session.answer(during, self.time_limit.unwrap_or(within)).await
    }
}

/// RFC 5321 4.5.3.1.10: 452 for too many recipients, or 552 from servers that follow RFC 821. Both codes have other
/// meanings, such as a full mailbox. So either the enhanced code must confirm it, or there is none and the server has
/// accepted earlier recipients.
fn is_too_many(reply: &Reply, accepted_before: usize) -> bool {
    match (reply.code(), reply.detail()) {
        (452 | 552, Some(detail)) => detail == (5, 3),
        (452 | 552, None) => accepted_before > 0,
        _ => false,
    }
}
