//! `securanet contact`: the company address list, through the admin API. Files are read here, not by the node.

use std::{collections::HashMap, path::PathBuf};

use clap::{Args, Subcommand, ValueEnum};
use hyper::Method;
use securanet_gateway::{
    contacts::{self, Field, files},
    mail::name,
    model::contacts::DEFAULT_BOOK,
};
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    api::{AdminApi, escape},
    terminal::{print_table, say, text},
    transfer::cards::{self, Encoding, Totals},
};

/// Actions on the company address list.
#[derive(Debug, Subcommand)]
pub(crate) enum Contact {
    /// Add an external contact, or replace the one with this address.
    Add {
        /// Its address.
        address: String,
        /// Its display name. Default: given name and surname, or the address.
        #[arg(long)]
        name: Option<String>,
        /// The local domain that it belongs to. Default: none, so all accounts see it.
        #[arg(long)]
        domain: Option<String>,
        /// Its details.
        #[command(flatten)]
        details: ContactDetails,
    },
    /// Add external contacts from a vCard, CSV or LDIF file of Outlook, Google, Thunderbird or a directory.
    ///
    /// Prints each row and value that is left out, with its line. Fails if a contact is left out.
    Import {
        /// The file.
        file: PathBuf,
        /// The local domain that they belong to. Default: none, so all accounts see them.
        #[arg(long)]
        domain: Option<String>,
        /// Add them to the personal contacts of this account instead.
        #[arg(long, value_name = "ADDRESS", conflicts_with = "domain")]
        account: Option<String>,
        /// The encoding of the file, such as windows-1250. Default: UTF-8, UTF-16, or else windows-1252.
        #[arg(long, value_name = "NAME", value_parser = Encoding::parse)]
        encoding: Option<Encoding>,
    },
    /// List or export the company address list.
    List {
        /// Only contacts with this text in any field.
        search: Option<String>,
        /// Format of the output.
        #[arg(long, default_value = "table", ignore_case = true)]
        format: ContactFormat,
        /// Print JSON.
        #[arg(long, conflicts_with = "format")]
        json: bool,
    },
    /// Remove an external contact.
    Remove {
        /// Its address. If it has none or shares it, the id that `contact list` shows.
        contact: String,
    },
    /// Change the details of an account that is not linked to a source. An empty value removes a detail.
    Set {
        /// Address of the account.
        address: String,
        /// Its details.
        #[command(flatten)]
        details: ContactDetails,
        /// A name that the person had on Exchange (legacyExchangeDN), for the published contact. Repeat for several.
        #[arg(long, value_name = "NAME")]
        x500: Option<Vec<String>>,
        /// Whether the account is left out of the list, and is not published.
        #[arg(long, value_name = "true|false", ignore_case = true)]
        hidden: Option<bool>,
    },
}

/// Details of a contact.
#[derive(Debug, Args, Serialize)]
pub(crate) struct ContactDetails {
    /// Given name.
    #[arg(long)]
    pub(crate) given_name: Option<String>,
    /// Surname.
    #[arg(long)]
    pub(crate) surname: Option<String>,
    /// Business telephone number.
    #[arg(long)]
    pub(crate) phone: Option<String>,
    /// Mobile telephone number.
    #[arg(long)]
    pub(crate) mobile: Option<String>,
    /// Company.
    #[arg(long)]
    pub(crate) company: Option<String>,
    /// Department.
    #[arg(long)]
    pub(crate) department: Option<String>,
    /// Job title.
    #[arg(long)]
    pub(crate) title: Option<String>,
    /// Office.
    #[arg(long)]
    pub(crate) office: Option<String>,
}

/// Format of a list of contacts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum ContactFormat {
    /// For reading.
    Table,
    /// For spreadsheets and Outlook.
    Csv,
    /// vCard 3.
    Vcard,
    /// LDIF.
    Ldif,
}

const COMPANY: &str = "/v1/contacts";

pub(crate) async fn run(api: &AdminApi, action: Contact) -> anyhow::Result<()> {
    match action {
        Contact::Add { address, name, domain, details } => {
            let card = new_card(&address, name, details)?;
            let mut totals = Totals::default();
            totals.add(&api.json(Method::POST, COMPANY, Some(json!({ "domain": domain, "cards": [card] }))).await?);
            totals.finish()
        }
        Contact::Import { file, domain, account, encoding } => {
            let import = encoding.map_or_else(|| cards::read(&file), |encoding| cards::read_in(&file, encoding))?;
            match account {
                Some(account) => cards::store(api, &cards::book_path(&account, DEFAULT_BOOK), json!({}), import).await,
                None => cards::store(api, COMPANY, json!({ "domain": domain }), import).await,
            }
        }
        Contact::List { search, format, json } => {
            let rows = find(api, &search.unwrap_or_default()).await?;
            if json {
                println!("{}", serde_json::to_string_pretty(&rows)?);
            } else {
                print_list(rows, format);
            }
            Ok(())
        }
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

async fn find(api: &AdminApi, search: &str) -> anyhow::Result<Vec<Value>> {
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
    Ok(rows)
}

fn print_list(mut rows: Vec<Value>, format: ContactFormat) {
    let cards = rows.iter().filter_map(|row| row["vcard"].as_str());
    match format {
        ContactFormat::Csv => print!("{}", files::csv::write_cards(cards)),
        ContactFormat::Ldif => print!("{}", files::ldif::write_cards(cards)),
        ContactFormat::Vcard => print!("{}", cards.collect::<String>()),
        ContactFormat::Table => {
            add_ids(&mut rows);
            print_table(
                &[("name", "name"), ("address or id", "address"), ("phone", "phone"), ("from", "origin")],
                &rows,
            );
        }
    }
}

/// Shows the id of each contact that cannot be removed by its address, because it has none or shares it.
fn add_ids(rows: &mut [Value]) {
    let address = |row: &Value| row["address"].as_str().unwrap_or_default().to_owned();
    let mut counts = HashMap::<_, usize>::new();
    for row in rows.iter().filter(|row| row["origin"] == "external") {
        *counts.entry(contacts::fold(&address(row))).or_default() += 1;
    }
    for row in rows {
        let address = address(row);
        if address.is_empty() {
            row["address"] = row["id"].clone();
        } else if row["origin"] == "external" && counts.get(&contacts::fold(&address)) > Some(&1) {
            row["address"] = json!(format!("{address} ({})", text(&row["id"])));
        }
    }
}
