//! `securanet contact`

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;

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
    /// Add external contacts from a vCard, CSV or LDIF file of Outlook, Google or Thunderbird.
    Import {
        /// The file.
        file: PathBuf,
        /// The local domain that they belong to. Default: none, so all accounts see them.
        #[arg(long)]
        domain: Option<String>,
        /// Add them to the personal contacts of this account instead.
        #[arg(long, value_name = "ADDRESS", conflicts_with = "domain")]
        account: Option<String>,
    },
    /// List or export the company address list.
    List {
        /// Only contacts with this text in any field.
        search: Option<String>,
        /// Format of the output.
        #[arg(long, default_value = "table", ignore_case = true)]
        format: ContactFormat,
    },
    /// Remove an external contact.
    Remove {
        /// Its address, or its id.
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
