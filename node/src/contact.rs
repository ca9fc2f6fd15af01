//! `securanet contact`: the company address list, through the admin API. Files are read here, not by the node.

use std::{fs::File, io::Read, path::Path};

use anyhow::{Context, ensure};
use hyper::Method;
use securanet_gateway::{
    contacts::{self, Field, files, vcard::VCard},
    mail::name,
    model::contacts::{CARD_BYTES_MAX, DEFAULT_BOOK},
};
use serde_json::{Value, json};

use crate::{
    api::{AdminApi, escape},
    cli::{Contact, ContactDetails, ContactFormat},
    commands::{print_table, text},
    terminal::say,
};

/// A file is read as a whole.
const FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// Bytes of cards in one request.
const BATCH_BYTES: usize = 512 * 1024;
/// Notes and refusals that are printed.
const LINES_MAX: usize = 20;
const COMPANY: &str = "/v1/contacts";

pub(crate) async fn run(api: &AdminApi, action: Contact) -> anyhow::Result<()> {
    match action {
        Contact::Add { address, name, domain, details } => {
            let card = new_card(&address, name, details)?;
            store(api, COMPANY, json!({ "domain": domain }), vec![card]).await
        }
        Contact::Import { file, domain, account: None } => {
            store(api, COMPANY, json!({ "domain": domain }), read(&file)?).await
        }
        Contact::Import { file, account: Some(account), .. } => {
            store(api, &book_path(&account, DEFAULT_BOOK), json!({}), read(&file)?).await
        }
        Contact::List { search, format } => list(api, &search.unwrap_or_default(), format).await,
        Contact::Remove { contact } => {
            api.json(Method::DELETE, &format!("{COMPANY}/{}", escape(&contact)), None).await?;
            say!("contact {contact} removed");
            Ok(())
        }
        Contact::Set { address, details, x500, hidden } => {
            let mut change = serde_json::to_value(details)?;
            (change["x500"], change["hidden"]) = (json!(x500), json!(hidden));
            api.json(Method::PATCH, &format!("/v1/accounts/{}/contact", escape(&address)), Some(change)).await?;
            say!("details of {address} changed");
            Ok(())
        }
    }
}

/// The path of a personal book in the API.
pub(crate) fn book_path(account: &str, book: &str) -> String {
    format!("/v1/accounts/{}/address-books/{}", escape(account), escape(book))
}

fn new_card(address: &str, name: Option<String>, details: ContactDetails) -> anyhow::Result<String> {
    let address = name::new_address(address.trim())?;
    let mut contact = contacts::Contact::default();
    for (field, value) in [
        (Field::Name, name),
        (Field::Email, Some(address.to_string())),
        (Field::GivenName, details.given_name),
        (Field::Surname, details.surname),
        (Field::Phone, details.phone),
        (Field::Mobile, details.mobile),
        (Field::Company, details.company),
        (Field::Department, details.department),
        (Field::Title, details.title),
        (Field::Office, details.office),
    ] {
        contact.add(field, &value.unwrap_or_default());
    }
    Ok(contact.named().to_vcard("new"))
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

async fn list(api: &AdminApi, search: &str, format: ContactFormat) -> anyhow::Result<()> {
    let mut rows: Vec<Value> = Vec::new();
    loop {
        let after = rows.last().map(|row| format!("&after={}", escape(&text(&row["id"])))).unwrap_or_default();
        let page = api.rows(&format!("{COMPANY}?search={}{after}", escape(search))).await?;
        if page.is_empty() {
            break;
        }
        rows.extend(page);
    }
    rows.sort_by_cached_key(|row| contacts::fold(row["name"].as_str().unwrap_or_default()));
    let cards = rows.iter().filter_map(|row| row["vcard"].as_str());
    let fields = cards.clone().filter_map(|card| Some(VCard::parse(card).ok()?.contact()));
    match format {
        ContactFormat::Csv => print!("{}", files::csv::write(fields)),
        ContactFormat::Ldif => print!("{}", files::ldif::write(fields)),
        ContactFormat::Vcard => print!("{}", cards.collect::<String>()),
        ContactFormat::Table => {
            // Without an address, a contact can be removed only by its id.
            rows.iter_mut().filter(|row| row["address"] == "").for_each(|row| row["address"] = row["id"].clone());
            print_table(
                &[("name", "name"), ("address or id", "address"), ("phone", "phone"), ("from", "origin")],
                &rows,
            );
        }
    }
    Ok(())
}
