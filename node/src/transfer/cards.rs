//! Reads files of contacts, sends their cards to an address book, and prints all that is left out.

use std::{fs::File, io::Read, path::Path};

use anyhow::{Context, ensure};
use hyper::Method;
use securanet_gateway::contacts::files::{self, Import, ImportedCard, TextEncoding};
use securanet_text::charset::Charset;
use serde_json::{Value, json};

use crate::{
    api::{AdminApi, escape},
    terminal::{items, say, text},
};

/// A file is read as a whole.
const FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Bytes of cards in one request.
pub(super) const BATCH_BYTES: usize = 512 * 1024;

/// The encoding of a file.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Encoding {
    Standard(TextEncoding),
    /// A code page of DOS, or another spelling of a name.
    OfMail(Charset),
}

impl Encoding {
    pub(crate) fn parse(name: &str) -> Result<Self, &'static str> {
        let of_mail = Some(Charset::from_label(name.as_bytes())).filter(|charset| *charset != Charset::UNLABELLED);
        let known = TextEncoding::named(name).map(Self::Standard).or(of_mail.map(Self::OfMail));
        known.ok_or("unknown encoding; examples are utf-8, utf-16le, windows-1250, iso-8859-15, macintosh and cp850")
    }
}

/// The path of a personal book in the API.
pub(crate) fn book_path(account: &str, book: &str) -> String {
    format!("/v1/accounts/{}/address-books/{}", escape(account), escape(book))
}

/// The cards of a file.
pub(crate) fn read(file: &Path) -> anyhow::Result<Import> {
    parse(&file.display().to_string(), &bytes_of(file)?)
}

/// The cards of a file in a known encoding.
pub(crate) fn read_in(file: &Path, encoding: Encoding) -> anyhow::Result<Import> {
    let bytes = bytes_of(file)?;
    let import = match encoding {
        Encoding::Standard(encoding) => files::import(&bytes, Some(encoding)),
        Encoding::OfMail(charset) => files::import(charset.decode(&bytes).as_bytes(), Some(TextEncoding::UTF_8)),
    };
    import.with_context(|| file.display().to_string())
}

/// The cards in the bytes of a file with this name.
pub(crate) fn parse(name: &str, bytes: &[u8]) -> anyhow::Result<Import> {
    files::import(bytes, None).with_context(|| name.to_owned())
}

fn bytes_of(file: &Path) -> anyhow::Result<Vec<u8>> {
    let place = || file.display().to_string();
    let mut bytes = Vec::new();
    let open = File::open(file).with_context(place)?;
    let too_large = || format!("{}: larger than 256 MiB; split it", place());
    ensure!(open.metadata()?.len() <= FILE_BYTES_MAX, too_large());
    open.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).with_context(place)?;
    ensure!(bytes.len() as u64 <= FILE_BYTES_MAX, too_large());
    Ok(bytes)
}

/// Sends cards in batches, each with the other fields of the request. Fails at the end if a contact was left out.
pub(crate) async fn store(api: &AdminApi, path: &str, mut request: Value, import: Import) -> anyhow::Result<()> {
    let mut totals = Totals::default();
    for remark in import.remarks {
        totals.left_out += u64::from(remark.is_lost_contact);
        say!("{} {remark}", if remark.is_lost_contact { "!!" } else { "note:" });
    }
    let mut rest = import.cards.into_iter().peekable();
    loop {
        let mut size_bytes = 0;
        let batch = std::iter::from_fn(|| {
            rest.next_if(|_| size_bytes < BATCH_BYTES).inspect(|card| size_bytes += card.text.len())
        });
        let offer =
            |ImportedCard { line, namesakes, text }| json!({ "vcard": text, "line": line, "namesakes": namesakes });
        request["imported"] = batch.map(offer).collect();
        totals.add(&api.json(Method::POST, path, Some(request.clone())).await?);
        if rest.peek().is_none() {
            return totals.finish();
        }
    }
}

/// The sum of the node's responses to cards.
#[derive(Default)]
pub(crate) struct Totals {
    added: u64,
    changed: u64,
    present: u64,
    left_out: u64,
}

impl Totals {
    /// Counts a response, and prints its notes and refusals.
    pub(crate) fn add(&mut self, stored: &Value) {
        let count = |field: &str| stored[field].as_u64().unwrap_or(0);
        self.added += count("added");
        self.changed += count("changed");
        self.present += count("present");
        items(&stored["notes"]).iter().for_each(|note| println!("note: {}", text(note)));
        for refusal in items(&stored["refused"]) {
            self.left_out += 1;
            println!("!! {}", text(refusal));
        }
    }

    /// Prints the sums; fails if a contact was left out.
    pub(crate) fn finish(self) -> anyhow::Result<()> {
        let Self { added, changed, present, left_out } = self;
        println!("contacts: {added} added, {changed} changed, {present} there before");
        ensure!(left_out == 0, "contacts left out: {left_out}; the lines that begin with !! say which and why");
        Ok(())
    }
}
