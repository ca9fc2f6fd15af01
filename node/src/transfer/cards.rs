//! Reads files of contacts, and sends their cards to an address book.

use std::{fs::File, io::Read, path::Path};

use anyhow::{Context, ensure};
use hyper::Method;
use securanet_gateway::{contacts::files, model::contacts::CARD_BYTES_MAX};
use serde_json::Value;

use crate::{
    api::{AdminApi, escape},
    terminal::{say, text},
};

/// A file is read as a whole.
const FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Bytes of cards in one request.
const BATCH_BYTES: usize = 512 * 1024;

/// Notes and refusals that are printed.
const LINES_MAX: usize = 20;

/// The path of a personal book in the API.
pub(crate) fn book_path(account: &str, book: &str) -> String {
    format!("/v1/accounts/{}/address-books/{}", escape(account), escape(book))
}

/// The cards of a file; prints what is left out.
pub(crate) fn read(file: &Path) -> anyhow::Result<Vec<String>> {
    let place = || file.display().to_string();
    let mut bytes = Vec::new();
    let open = File::open(file).with_context(place)?;
    let too_large = || format!("{}: larger than 256 MiB; split it", place());
    ensure!(open.metadata()?.len() <= FILE_BYTES_MAX, too_large());
    open.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).with_context(place)?;
    ensure!(bytes.len() as u64 <= FILE_BYTES_MAX, too_large());
    let files::Cards { cards, notes } = files::read(&bytes).with_context(place)?;
    print_some(&notes, "note: ");
    Ok(cards)
}

fn print_some(lines: &[String], mark: &str) {
    lines.iter().take(LINES_MAX).for_each(|line| say!("{mark}{line}"));
    if lines.len() > LINES_MAX {
        println!("{mark}and {} more", lines.len() - LINES_MAX);
    }
}

/// Sends cards in batches, each with the other fields of the request, and prints the result.
pub(crate) async fn store(api: &AdminApi, path: &str, mut request: Value, cards: Vec<String>) -> anyhow::Result<()> {
    // The node removes the photo of a large external contact.
    let (cards, large): (Vec<_>, Vec<_>) = cards.into_iter().partition(|card| card.len() <= 2 * CARD_BYTES_MAX);
    let mut refused: Vec<_> =
        large.iter().map(|card| format!("a card has {} bytes, and may have 1 MiB", card.len())).collect();
    let mut rest = cards.into_iter().peekable();
    let mut counts = [0; 3];
    loop {
        let mut size_bytes = 0;
        let batch =
            std::iter::from_fn(|| rest.next_if(|_| size_bytes < BATCH_BYTES).inspect(|card| size_bytes += card.len()));
        request["cards"] = batch.collect();
        let stored = api.json(Method::POST, path, Some(request.clone())).await?;
        for (count, field) in counts.iter_mut().zip(["added", "changed", "present"]) {
            *count += stored[field].as_u64().unwrap_or(0);
        }
        refused.extend(stored["refused"].as_array().into_iter().flatten().map(text));
        if rest.peek().is_none() {
            break;
        }
    }
    println!("contacts: {} added, {} changed, {} there before", counts[0], counts[1], counts[2]);
    print_some(&refused, "!! ");
    ensure!(refused.is_empty(), "{} contacts were refused", refused.len());
    Ok(())
}
