//! Writes the FETCH response of one message.
//!
//! Values from the summary are formatted before the response begins. So a damaged summary causes a tagged NO, and no
//! decoded structure is held while a slow client reads.

use std::ops::Range;

use securanet_gateway::{model::StoreError, store::Content};

use super::{
    Plan, Progress,
    content::{self, Decoded},
    decode::Decoder,
    header_fields::Fields,
    opens_content,
    section::{Layout, Located, window},
};
use crate::{
    error::ImapError,
    grammar::{
        date::date_time,
        fetch::{FetchItem, Section, SectionText},
    },
    mailbox::{
        row::{Need, Row},
        unexpected_reply,
    },
    response::{CommandError, ResponseBuffer, email_object_id, thread_object_id},
    session::{Session, state::Selected},
};

/// Enough for a usual envelope or structure.
const VALUE_SIZE_BYTES: usize = 512;

/// Prepared value of an item.
enum Prepared {
    /// The value is in the row or in the message itself.
    Plain,
    /// The formatted value.
    Text(Vec<u8>),
    /// Location of the value in the message.
    At(Located),
    /// Range and encoding of a part to decode; no range if the part does not exist.
    Encoded(Option<Range<u64>>, Vec<u8>),
}

/// Writes `* n FETCH (...)`. A message that was expunged in the meantime is omitted.
pub(super) async fn respond(
    session: &mut Session,
    selected: &mut Selected,
    plan: &Plan,
    row: &Row,
    progress: &mut Progress,
) -> Result<(), CommandError> {
    let Some(sequence) = selected.view.sequence(row.state.uid) else { return Ok(()) };
    let newly_seen = progress.newly_seen.contains(row.state.uid);
    let content = if plan.opens {
        let account = &selected.authenticated.account;
        let place = account.login.place;
        match account.store.store().open(place.group, place.account, row.state.email).await {
            Ok(content) => Some(content),
            Err(StoreError::NotFound) => {
                progress.expunged = true;
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        }
    } else {
        None
    };
    let prepared = prepare(plan, row, &session.out)?;
    if newly_seen || plan.reports_flags() {
        selected.view.announce_keywords(&mut session.out, &row.state.flags);
    }
    let content = content.as_deref();
    let mut response =
        Response { session, selected, row, content, progress, empty: true, header: None, decoded: Decoded::default() };
    response.session.out.text(&format!("* {sequence} FETCH ("));
    match response.items(plan, prepared, newly_seen).await {
        Ok(()) => {}
        // The client would read a tagged NO within a response as part of it.
        Err(CommandError::Refused(tagged)) => {
            return Err(ImapError::ContentLost(StoreError::Internal(tagged.text.into_owned())).into());
        }
        Err(fatal) => return Err(fatal),
    }
    progress.answered += 1;
    Ok(())
}

/// Prepares the values of all items.
fn prepare(plan: &Plan, row: &Row, out: &ResponseBuffer) -> Result<Vec<Prepared>, CommandError> {
    if plan.need < Need::Envelope && !plan.opens {
        return Ok(plan.items.iter().map(|_| Prepared::Plain).collect());
    }
    let detail = row.detail.as_ref().ok_or_else(unexpected_reply)?;
    let written = |write: &dyn Fn(&mut ResponseBuffer)| {
        let mut text = ResponseBuffer {
            bytes: Vec::with_capacity(VALUE_SIZE_BYTES),
            enabled: out.enabled,
            ..ResponseBuffer::default()
        };
        write(&mut text);
        Prepared::Text(text.bytes)
    };
    if plan.need == Need::Envelope && !plan.opens {
        let envelope = detail.summary.as_ref().ok_or_else(unexpected_reply)?.envelope()?;
        let of = |item: &FetchItem| match item {
            FetchItem::Envelope => written(&|out| out.envelope(&envelope)),
            _ => Prepared::Plain,
        };
        return Ok(plan.items.iter().map(of).collect());
    }
    let summary = detail.summary.as_ref().map(|record| record.open()).transpose()?.unwrap_or_default();
    let layout =
        Layout { summary: &summary, prefix_size_bytes: detail.prefix_size_bytes, size_bytes: detail.size_bytes };
    let whole = |text| Prepared::At(layout.locate(&Section { path: Vec::new(), text }));
    let of = |item: &FetchItem| match item {
        FetchItem::Envelope => written(&|out| out.envelope(&summary.envelope)),
        FetchItem::Body => written(&|out| out.structure(&summary.structure, false)),
        FetchItem::BodyStructure => written(&|out| out.structure(&summary.structure, true)),
        FetchItem::Preview => written(&|out| out.string(summary.preview.as_bytes())),
        FetchItem::Rfc822 => whole(SectionText::Whole),
        FetchItem::Rfc822Header => whole(SectionText::Header),
        FetchItem::Rfc822Text => whole(SectionText::Text),
        FetchItem::Section { section, .. } => Prepared::At(layout.locate(section)),
        FetchItem::Binary { path, .. } | FetchItem::BinarySize { path } => {
            let (range, encoding) = layout.encoded(path);
            Prepared::Encoded(range, encoding)
        }
        _ => Prepared::Plain,
    };
    Ok(plan.items.iter().map(of).collect())
}

struct Response<'a> {
    session: &'a mut Session,
    selected: &'a mut Selected,
    row: &'a Row,
    content: Option<&'a dyn Content>,
    progress: &'a mut Progress,
    /// No item was written yet.
    empty: bool,
    /// The header that was read last, for HEADER.FIELDS.
    header: Option<(Range<u64>, Fields)>,
    /// The part that was decoded last, for BINARY.
    decoded: Decoded,
}

impl Response<'_> {
    fn begin(&mut self, name: &str) {
        if !std::mem::take(&mut self.empty) {
            self.session.out.text(" ");
        }
        self.session.out.text(name);
    }

    async fn items(&mut self, plan: &Plan, prepared: Vec<Prepared>, newly_seen: bool) -> Result<(), CommandError> {
        for (item, prepared) in plan.items.iter().zip(prepared) {
            self.item(item, prepared).await?;
            self.session.write_if_large().await?;
        }
        // RFC 9051 6.4.5: flags that the FETCH itself changed are reported.
        if newly_seen && !plan.reports_flags() {
            self.row_item(&FetchItem::Flags)?;
        }
        // RFC 7162 3.1: a change of flags is reported with its MODSEQ, also if this response is the first to show it.
        let is_change = newly_seen || plan.reports_flags() && self.row.state.modseq > self.selected.view.modseq();
        if is_change && self.session.out.enabled.condstore && !plan.items.contains(&FetchItem::ModSeq) {
            self.row_item(&FetchItem::ModSeq)?;
        }
        self.session.out.text(")");
        self.session.out.line_end();
        Ok(())
    }

    async fn item(&mut self, item: &FetchItem, prepared: Prepared) -> Result<(), CommandError> {
        match prepared {
            Prepared::Plain => self.row_item(item),
            Prepared::Text(text) => {
                self.begin(match item {
                    FetchItem::Envelope => "ENVELOPE ",
                    FetchItem::Body => "BODY ",
                    FetchItem::BodyStructure => "BODYSTRUCTURE ",
                    _ => "PREVIEW ",
                });
                self.session.out.bytes.extend_from_slice(&text);
                Ok(())
            }
            Prepared::At(located) => self.section(item, located).await,
            Prepared::Encoded(range, encoding) => self.binary(item, range, &encoding).await,
        }
    }

    /// Writes an item from the row.
    fn row_item(&mut self, item: &FetchItem) -> Result<(), CommandError> {
        debug_assert!(!opens_content(item), "{item:?} is not in the row");
        self.begin("");
        let row = self.row;
        let state = &self.row.state;
        let detail = || row.detail.as_ref().ok_or_else(unexpected_reply);
        let account = self.selected.authenticated.account.id();
        let out = &mut self.session.out;
        match item {
            FetchItem::Flags => {
                out.message_flags(&state.flags, self.selected.view.is_recent(state.uid));
                self.selected.view.mark_reported(state);
            }
            FetchItem::Uid => out.text(&format!("UID {}", state.uid)),
            FetchItem::ModSeq => out.modseq(state),
            FetchItem::EmailId => out.text(&format!("EMAILID ({})", email_object_id(account, state.email))),
            FetchItem::InternalDate => out.text(&format!("INTERNALDATE {}", date_time(detail()?.internal_date))),
            FetchItem::SaveDate => out.text(&format!("SAVEDATE {}", date_time(detail()?.saved_date))),
            FetchItem::Size => out.text(&format!("RFC822.SIZE {}", detail()?.size_bytes)),
            FetchItem::ThreadId => {
                out.text(&format!("THREADID ({})", thread_object_id(account, detail()?.thread)));
            }
            _ => return Err(unexpected_reply()),
        }
        Ok(())
    }

    /// Writes a section, under an RFC822 name or its own.
    async fn section(&mut self, item: &FetchItem, located: Located) -> Result<(), CommandError> {
        let mut partial = None;
        let mut fields = None;
        match item {
            FetchItem::Rfc822 => self.begin("RFC822"),
            FetchItem::Rfc822Header => self.begin("RFC822.HEADER"),
            FetchItem::Rfc822Text => self.begin("RFC822.TEXT"),
            FetchItem::Section { section, partial: wanted, .. } => {
                partial = *wanted;
                if let SectionText::HeaderFields { names, not } = &section.text {
                    fields = Some((names, *not));
                }
                self.begin("");
                self.session.out.section_name(section, partial.map(|(first, _)| first));
            }
            _ => return Err(unexpected_reply()),
        }
        self.session.out.text(" ");
        let content = self.content.ok_or_else(unexpected_reply)?;
        match (located, fields) {
            (Located::Range(range), _) => content::send_range(self.session, content, window(&range, partial)).await,
            (Located::Fields(range), Some((names, not))) => {
                let picked = self.fields(content, range).await?.pick(names, not);
                content::send_bytes(self.session, &picked, partial).await
            }
            _ => {
                self.session.out.text("NIL");
                Ok(())
            }
        }
    }

    /// The fields of a header, which is read once for consecutive items.
    async fn fields(&mut self, content: &dyn Content, range: Range<u64>) -> Result<&Fields, CommandError> {
        let fields = match self.header.take() {
            Some((read, fields)) if read == range => fields,
            _ => Fields::parse(content::header(content, range.clone()).await?),
        };
        Ok(&self.header.insert((range, fields)).1)
    }

    /// Writes a decoded part or only its size.
    async fn binary(
        &mut self,
        item: &FetchItem,
        range: Option<Range<u64>>,
        encoding: &[u8],
    ) -> Result<(), CommandError> {
        if Decoder::of(encoding).is_none() {
            // RFC 3516 4.3: the item is omitted and the command ends with NO.
            self.progress.unknown_encoding = true;
            return Ok(());
        }
        let content = self.content.ok_or_else(unexpected_reply)?;
        self.begin("");
        match (item, range) {
            (FetchItem::BinarySize { path }, range) => {
                let size = match range {
                    Some(range) => self.decoded.read(content, range, encoding).await?,
                    None => 0,
                };
                self.session.out.binary_name("BINARY.SIZE", path, None);
                self.session.out.text(&format!(" {size}"));
                Ok(())
            }
            (FetchItem::Binary { path, partial, .. }, range) => {
                self.session.out.binary_name("BINARY", path, partial.map(|(first, _)| first));
                self.session.out.text(" ");
                let Some(range) = range else {
                    self.session.out.text("NIL");
                    return Ok(());
                };
                self.decoded.read(content, range, encoding).await?;
                self.decoded.write(self.session, content, encoding, *partial).await
            }
            _ => Err(unexpected_reply()),
        }
    }
}
