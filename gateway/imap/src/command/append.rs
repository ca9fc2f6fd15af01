//! APPEND (RFC 9051 6.3.12) with MULTIAPPEND (RFC 3502), APPENDUID (RFC 4315), APPENDLIMIT (RFC 7889) and
//! `UTF8 (...)` (RFC 9755).
//!
//! Messages are streamed from the connection to the store and never held in memory as a whole. All messages of a
//! command are committed together: all or none. When a command is refused, its rest is read and discarded, unless the
//! client waits for a continuation request.
//!
//! Messages are stored with CRLF line ends and without NUL, like those received by SMTP and the import (see
//! [`LineEndings`]). Only a literal8 with a NUL is refused: it may have binary parts, which would be damaged.

use securanet_gateway::{
    clock,
    mail::line_endings::LineEndings,
    model::{
        MailboxId, UnixMillis,
        account::{AccountCommand, AccountRefusal, AccountReply, AppendMessage, QuotaUsage},
    },
    store::{ContentSink, origin::Origin},
};

use super::copy::try_create;
use crate::{
    grammar::{
        append::{self, Head, Next, Options},
        framing::{Limits, LiteralHeader, literal_header},
    },
    mailbox::{Account, unexpected_reply},
    metric,
    response::{Code, CommandError, Tagged},
    session::Session,
};

/// Messages per MULTIAPPEND: their recipes and summaries are part of one log entry.
const MESSAGES_MAX: usize = 200;
/// Bytes of recipes and summaries per MULTIAPPEND, for the same reason.
const INLINE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Bytes counted for a reference to a blob, which is a row of its own.
const BLOB_BYTES: usize = 256;
/// Bytes passed to the store at a time.
const CHUNK_BYTES: u64 = 64 * 1024;

/// Executes an APPEND whose first message literal follows.
pub(crate) async fn run(
    session: &mut Session,
    account: &Account,
    head: Head,
    header: LiteralHeader,
) -> Result<Tagged, CommandError> {
    let (target, usage) = match target(session, account, &head).await {
        Ok((mailbox, usage)) => (Ok(mailbox), Some(usage)),
        Err(CommandError::Refused(tagged)) => (Err(tagged), None),
        Err(fatal) => return Err(fatal),
    };
    let refused = target.as_ref().err().cloned();
    let mut appending = Appending::new(account, refused, usage);
    if !appending.take_all(session, head.first, header).await? {
        // The client waits for a continuation request and gets the tagged response instead.
        return Err(appending.refusal().into());
    }
    if appending.lease_until < clock::now() {
        appending.refuse(Tagged::no("Upload took too long, try again").code(Code::UNAVAILABLE));
    }
    match (target, appending.refused) {
        (Ok(mailbox), None) => {
            let messages = appending.messages.len();
            let bytes = appending.bytes;
            let tagged = commit(account, mailbox, appending.messages).await?;
            metric::appended(messages, bytes);
            Ok(tagged)
        }
        (Err(tagged), _) | (Ok(_), Some(tagged)) => Err(tagged.into()),
    }
}

/// The mailbox, and the usage of the account, which is queried in the same round trip.
async fn target(
    session: &mut Session,
    account: &Account,
    head: &Head,
) -> Result<(MailboxId, QuotaUsage), CommandError> {
    let name = head.mailbox.name(session.out.enabled.utf8)?;
    account.store.store().accepting()?;
    // Idle sessions must stay small.
    let (info, usage) = Box::pin(async { tokio::join!(account.mailbox(&name), account.quota()) }).await;
    let Some(info) = info? else { return Err(try_create().into()) };
    Ok((info.id, usage?))
}

async fn commit(account: &Account, mailbox: MailboxId, messages: Vec<AppendMessage>) -> Result<Tagged, CommandError> {
    match account.change(AccountCommand::Append { mailbox, messages }).await {
        Ok(AccountReply::Uids(map)) => {
            let code = map.uid_validity.filter(|_| !map.to.is_empty());
            let code = code.map(|validity| Code::append_uid(validity, &map.to));
            Ok(Tagged { code, ..Tagged::ok("Append completed") })
        }
        Ok(_) => Err(unexpected_reply()),
        Err(CommandError::Refused(tagged)) if tagged == Tagged::from(AccountRefusal::NoMailbox) => {
            Err(try_create().into())
        }
        Err(stop) => Err(stop),
    }
}

struct Appending<'a> {
    account: &'a Account,
    messages: Vec<AppendMessage>,
    /// Bytes of messages received so far.
    bytes: u64,
    inline_bytes: usize,
    /// The store keeps the blobs of all messages until then.
    lease_until: UnixMillis,
    /// First reason why nothing will be appended.
    refused: Option<Tagged>,
    /// The usage for the check of the first message.
    usage: Option<QuotaUsage>,
}

impl<'a> Appending<'a> {
    fn new(account: &'a Account, refused: Option<Tagged>, usage: Option<QuotaUsage>) -> Self {
        let lease_until = UnixMillis::new(u64::MAX);
        Self { account, messages: Vec::new(), bytes: 0, inline_bytes: 0, lease_until, refused, usage }
    }

    fn refuse(&mut self, tagged: impl Into<Tagged>) {
        self.refused.get_or_insert(tagged.into());
    }

    fn refusal(self) -> Tagged {
        self.refused.unwrap_or_else(|| Tagged::no("Append failed"))
    }

    /// Reads all messages of the command. Returns `false` if the command ended early: it was refused while the client
    /// waits for a continuation request.
    async fn take_all(
        &mut self,
        session: &mut Session,
        mut options: Options,
        mut header: LiteralHeader,
    ) -> Result<bool, CommandError> {
        loop {
            self.check(session, &options, &header).await?;
            if !header.non_synchronizing {
                if self.refused.is_some() {
                    return Ok(false);
                }
                session.out.continuation("OK");
            }
            self.take_one(session, &options, &header).await?;
            let Some((next, its_header)) = self.next(session, options.utf8).await? else { return Ok(true) };
            (options, header) = (next, its_header);
        }
    }

    /// Checks limits and quota before the message arrives.
    async fn check(
        &mut self,
        session: &mut Session,
        options: &Options,
        header: &LiteralHeader,
    ) -> Result<(), CommandError> {
        let limit = session.service.settings.message_size_bytes_max;
        if options.utf8 && !session.out.enabled.utf8 {
            self.refuse(Tagged::bad("UTF8=ACCEPT not enabled"));
        } else if header.bytes == 0 {
            // RFC 3502 6.3.11: an empty literal aborts the whole command.
            self.refuse(Tagged::no("Can't save a zero byte message"));
        } else if header.bytes > limit {
            self.refuse(Tagged::no(format!("Message size exceeds the limit of {limit} bytes")).code(Code::TOO_BIG));
        } else if self.messages.len() >= MESSAGES_MAX || self.inline_bytes > INLINE_BYTES_MAX {
            self.refuse(Tagged::no("Too many messages in one command").code(Code::LIMIT));
        } else if self.refused.is_none() {
            let usage = match self.usage.take() {
                Some(usage) => Ok(usage),
                None => self.account.quota().await,
            };
            match usage {
                Err(CommandError::Refused(tagged)) => self.refuse(tagged),
                Err(fatal) => return Err(fatal),
                Ok(usage) => {
                    let bytes = usage.bytes.saturating_add(self.bytes).saturating_add(header.bytes);
                    let messages = usage.messages.saturating_add(self.messages.len() as u64 + 1);
                    let over = usage.quota.bytes_max.is_some_and(|max| bytes > max)
                        || usage.quota.messages_max.is_some_and(|max| messages > max);
                    if over {
                        self.refuse(AccountRefusal::OverQuota);
                    }
                }
            }
        }
        Ok(())
    }

    /// Reads one literal into the store, or discards it if the command is refused.
    async fn take_one(
        &mut self,
        session: &mut Session,
        options: &Options,
        header: &LiteralHeader,
    ) -> Result<(), CommandError> {
        let mut left = header.bytes;
        if self.refused.is_none()
            && let Err(stop) = self.store_one(session, options, &mut left, header).await
        {
            match stop {
                CommandError::Refused(tagged) => self.refuse(tagged),
                fatal @ CommandError::Fatal(_) => return Err(fatal),
            }
        }
        let limit = session.service.settings.message_size_bytes_max.saturating_mul(2);
        if left > limit {
            return Err(crate::error::ImapError::UnwantedLiteral { bytes: left }.into());
        }
        while left > 0 {
            left -= session.literal(left).await?.len() as u64;
        }
        Ok(())
    }

    async fn store_one(
        &mut self,
        session: &mut Session,
        options: &Options,
        left: &mut u64,
        header: &LiteralHeader,
    ) -> Result<(), CommandError> {
        let bytes = header.bytes;
        let store = self.account.store.store();
        let origin = Origin::account(&self.account.login.account.address);
        let mut sink: Box<dyn ContentSink> = store
            .put_in(self.account.login.place.group, Some(&origin), self.account.tenant(), Vec::new(), Some(bytes), true)
            .await?;
        let mut line_endings = LineEndings::default();
        while *left > 0 {
            let chunk = session.literal((*left).min(CHUNK_BYTES)).await?;
            *left -= chunk.len() as u64;
            if header.binary && memchr::memchr(0, &chunk).is_some() {
                return Err(Tagged::no("Binary content is not supported").code(Code::UNKNOWN_CTE).into());
            }
            sink.write(&line_endings.convert(chunk)).await?;
        }
        let ingested = sink.finish().await?;
        tracing::info!(message_id = ingested.message_id.as_deref().unwrap_or_default(), bytes, "message accepted");
        self.lease_until = self.lease_until.min(ingested.lease_until);
        let mut message = ingested.message;
        message.internal_date = options.internal_date;
        self.bytes += bytes;
        self.inline_bytes +=
            message.recipe.bytes.len() + message.summary.bytes.len() + message.blobs.len() * BLOB_BYTES;
        self.messages.push(AppendMessage { message, flags: options.flags.clone() });
        Ok(())
    }

    /// Reads the text after a literal: options and literal header of the next message, or the end of the command.
    async fn next(
        &mut self,
        session: &mut Session,
        utf8: bool,
    ) -> Result<Option<(Options, LiteralHeader)>, CommandError> {
        let deadline = session.service.settings.literal_timeout;
        let Some(line) = session.wire.line(Limits::AFTER_LOGIN.line_bytes_max, deadline).await? else {
            self.refuse(Tagged::bad("IMAP command line too large"));
            return Ok(None);
        };
        let header = literal_header(&line);
        let before = header.map_or(&line[..], |(_, begin)| &line[..begin]);
        match (append::parse_next(before, utf8, header.is_none()), header) {
            (Ok(Next::Message(options)), Some((header, _))) => Ok(Some((options, header))),
            (Ok(_), _) => Ok(None),
            (Err(error), None) => {
                self.refuse(error);
                Ok(None)
            }
            (Err(error), Some((header, _))) => {
                self.refuse(error);
                if header.non_synchronizing {
                    session.discard(header.bytes, true).await?;
                }
                Ok(None)
            }
        }
    }
}
