//! The address books of an account in its export: vCard files for each, and a JSON file with their names.

use std::{fs, io::Write, path::Path};

use anyhow::Context;
use serde_json::{Value, json};

use super::{account::is_missing, cards, target::Target};
use crate::api::{AdminApi, escape};

/// It has no `cur`, so no program takes it for a mailbox.
pub(super) const FOLDER: &str = "securanet-address-books";
pub(super) const LIST: &str = "books.json";

/// The books that have cards or a title; none for a node of the previous release.
pub(super) async fn list(api: &AdminApi, account: &str) -> anyhow::Result<Option<Vec<Value>>> {
    let mut books = match api.rows(&format!("/v1/accounts/{}/address-books", escape(account))).await {
        Err(error) if is_missing(&error) => return Ok(None),
        books => books?,
    };
    books.retain(|book| book["cards"] != 0 || book["title"] != "");
    Ok(Some(books))
}

/// Writes all books anew.
pub(super) async fn export(api: &AdminApi, account: &str, maildir: &Path) -> anyhow::Result<()> {
    let Some(books) = list(api, account).await? else { return Ok(()) };
    let folder = maildir.join(FOLDER);
    let new = maildir.join(format!("{FOLDER}.new"));
    fs::remove_dir_all(&new).ok();
    if books.is_empty() && !folder.exists() {
        return Ok(());
    }
    fs::create_dir(&new).with_context(|| new.display().to_string())?;
    let mut cards = 0;
    for (number, book) in books.iter().enumerate() {
        let mut file = fs::File::create(new.join(file_name(number, 0)))?;
        let mut pages = Pages::of(account, book);
        while let Some(page) = pages.next(api).await? {
            file.write_all(page.as_bytes())?;
        }
        file.sync_all()?;
        cards += pages.cards;
    }
    fs::write(new.join(LIST), serde_json::to_string_pretty(&books)?)?;
    fs::remove_dir_all(&folder).ok();
    fs::rename(new, &folder)?;
    println!("{cards} contacts in {} address books exported to {}", books.len(), folder.display());
    Ok(())
}

/// The file of the book at this position in the list: its name may not be possible for a file. An archive has a large
/// book in parts: `1.vcf`, `1.2.vcf` and so on.
pub(super) fn file_name(number: usize, part: usize) -> String {
    if part == 0 { format!("{}.vcf", number + 1) } else { format!("{}.{}.vcf", number + 1, part + 1) }
}

/// The position in the list for a [`file_name`].
pub(super) fn number_of(file: &str) -> Option<usize> {
    file.strip_suffix(".vcf")?.split('.').next()?.parse::<usize>().ok()?.checked_sub(1)
}

/// Reads the cards of a book page by page.
pub(super) struct Pages {
    path: String,
    after: String,
    /// Number of cards so far.
    pub(super) cards: usize,
}

impl Pages {
    /// Begins with a book of [`list`].
    pub(super) fn of(account: &str, book: &Value) -> Self {
        let path = cards::book_path(account, book["name"].as_str().unwrap_or_default());
        Self { path, after: String::new(), cards: 0 }
    }

    /// The text of the next cards; none at the end.
    pub(super) async fn next(&mut self, api: &AdminApi) -> anyhow::Result<Option<String>> {
        let page = api.rows(&format!("{}?after={}", self.path, escape(&self.after))).await?;
        let Some(last) = page.last() else { return Ok(None) };
        last["name"].as_str().unwrap_or_default().clone_into(&mut self.after);
        self.cards += page.len();
        let cards = page.iter().filter_map(|card| card["vcard"].as_str());
        Ok(Some(cards.flat_map(|card| [card, if card.ends_with('\n') { "" } else { "\r\n" }]).collect()))
    }
}

/// Adds the books and cards of an export that the account lacks; nothing for another Maildir.
pub(super) async fn import(target: &Target, maildir: &Path) -> anyhow::Result<()> {
    let folder = maildir.join(FOLDER);
    let list = folder.join(LIST);
    if !list.exists() {
        return Ok(());
    }
    let books: Vec<Value> = serde_json::from_slice(&fs::read(&list)?).with_context(|| list.display().to_string())?;
    for (number, book) in books.iter().enumerate() {
        let path = |part| folder.join(file_name(number, part));
        for file in [path(0)].into_iter().chain((1..).map(path).take_while(|file| file.exists())) {
            let is_empty = fs::metadata(&file).is_ok_and(|metadata| metadata.len() == 0);
            let cards = if is_empty { Default::default() } else { cards::read(&file)? };
            let (path, request) = destination(target, book);
            cards::store(target.account().api(), &path, request, cards).await?;
        }
    }
    Ok(())
}

/// Adds the cards of a file in an archive to a book of the list.
pub(super) async fn store(target: &Target, book: &Value, file: &str, bytes: &[u8]) -> anyhow::Result<()> {
    let cards = if bytes.is_empty() { Default::default() } else { cards::parse(file, bytes)? };
    let (path, request) = destination(target, book);
    cards::store(target.account().api(), &path, request, cards).await
}

/// The path in the API for an imported book, and the request that creates it.
fn destination(target: &Target, book: &Value) -> (String, Value) {
    let [name, title] = ["name", "title"].map(|field| book[field].as_str().unwrap_or_default());
    let (name, title) = match target.prefix() {
        Some(prefix) => (prefix.book_name(name), json!(prefix.book_title(name, title))),
        None => (name.to_owned(), book["title"].clone()),
    };
    (cards::book_path(target.account().address(), &name), json!({ "title": title, "description": book["description"] }))
}
