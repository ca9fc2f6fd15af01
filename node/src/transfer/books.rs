//! The address books of an account in its export: a vCard file for each, and a JSON file with their names.

use std::{fs, io::Write, path::Path};

use anyhow::Context;
use hyper::StatusCode;
use serde_json::{Value, json};

use super::cards;
use crate::api::{AdminApi, Refusal, escape};

/// It has no `cur`, so no program takes it for a mailbox.
const FOLDER: &str = "securanet-address-books";
const LIST: &str = "books.json";

/// Writes all books anew.
pub(super) async fn export(api: &AdminApi, account: &str, maildir: &Path) -> anyhow::Result<()> {
    let mut books = match api.rows(&format!("/v1/accounts/{}/address-books", escape(account))).await {
        // A node of the previous release.
        Err(error)
            if error.downcast_ref::<Refusal>().is_some_and(|refusal| refusal.status == StatusCode::NOT_FOUND) =>
        {
            return Ok(());
        }
        books => books?,
    };
    books.retain(|book| book["cards"] != 0 || book["title"] != "");
    let folder = maildir.join(FOLDER);
    let new = maildir.join(format!("{FOLDER}.new"));
    fs::remove_dir_all(&new).ok();
    if books.is_empty() && !folder.exists() {
        return Ok(());
    }
    fs::create_dir(&new).with_context(|| new.display().to_string())?;
    let mut cards = 0;
    for (number, book) in books.iter().enumerate() {
        let path = cards::book_path(account, book["name"].as_str().unwrap_or_default());
        cards += write_book(api, &path, fs::File::create(new.join(file_name(number)))?).await?;
    }
    fs::write(new.join(LIST), serde_json::to_string_pretty(&books)?)?;
    fs::remove_dir_all(&folder).ok();
    fs::rename(new, &folder)?;
    println!("{cards} contacts in {} address books exported to {}", books.len(), folder.display());
    Ok(())
}

/// The name of a book may not be possible for a file.
fn file_name(number: usize) -> String {
    format!("{}.vcf", number + 1)
}

/// Returns the number of cards.
async fn write_book(api: &AdminApi, path: &str, mut file: fs::File) -> anyhow::Result<usize> {
    let mut after = String::new();
    let mut count = 0;
    loop {
        let page = api.rows(&format!("{path}?after={}", escape(&after))).await?;
        let Some(last) = page.last() else { return Ok(file.sync_all().map(|()| count)?) };
        last["name"].as_str().unwrap_or_default().clone_into(&mut after);
        for card in page.iter().filter_map(|card| card["vcard"].as_str()) {
            write!(file, "{card}{}", if card.ends_with('\n') { "" } else { "\r\n" })?;
        }
        count += page.len();
    }
}

/// Adds the books and cards of an export that the account lacks; nothing for another Maildir.
pub(super) async fn import(api: &AdminApi, account: &str, maildir: &Path) -> anyhow::Result<()> {
    let folder = maildir.join(FOLDER);
    let list = maildir.join(FOLDER).join(LIST);
    if !list.exists() {
        return Ok(());
    }
    let books: Vec<Value> = serde_json::from_slice(&fs::read(&list)?).with_context(|| list.display().to_string())?;
    for (number, book) in books.iter().enumerate() {
        let file = folder.join(file_name(number));
        let is_empty = fs::metadata(&file).is_ok_and(|metadata| metadata.len() == 0);
        let cards = if is_empty { Vec::new() } else { cards::read(&file)? };
        let path = cards::book_path(account, book["name"].as_str().unwrap_or_default());
        cards::store(api, &path, json!({ "title": book["title"], "description": book["description"] }), cards).await?;
    }
    Ok(())
}
