//! The details of a local account in the company address list and in its published contact.

use axum::{extract::State, http::StatusCode};
use securanet_gateway::{
    contacts::{BookOwner, CompanyCard, Field},
    model::{
        Freshness,
        contacts::{BookCommand, Condition, DETAILS_BOOK, account_card_name},
    },
};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Problem, accounts,
    input::{self, PathParams},
    sources::links,
};

/// Changes of details. A missing field stays, and an empty one is removed.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Details {
    /// Given name.
    given_name: Option<String>,
    /// Surname.
    surname: Option<String>,
    /// Business telephone number.
    phone: Option<String>,
    /// Mobile telephone number.
    mobile: Option<String>,
    /// Company.
    company: Option<String>,
    /// Department.
    department: Option<String>,
    /// Job title.
    title: Option<String>,
    /// Office.
    office: Option<String>,
    /// The names that the person had on Exchange (`legacyExchangeDN`).
    x500: Option<Vec<String>>,
    /// Whether the account is left out of the company address list and is not published.
    hidden: Option<bool>,
}

impl Details {
    fn into_fields(self) -> impl Iterator<Item = (Field, Vec<String>)> {
        let without_type = |name: String| {
            name.split_once(':')
                .filter(|(kind, _)| kind.eq_ignore_ascii_case("x500"))
                .map_or(name.clone(), |(_, name)| name.to_owned())
        };
        let single = [
            (Field::GivenName, self.given_name),
            (Field::Surname, self.surname),
            (Field::Phone, self.phone),
            (Field::Mobile, self.mobile),
            (Field::Company, self.company),
            (Field::Department, self.department),
            (Field::Title, self.title),
            (Field::Office, self.office),
            (Field::Hidden, self.hidden.map(|is_hidden| if is_hidden { "true" } else { "" }.to_owned())),
        ];
        let legacy_names = self.x500.map(|names| (Field::LegacyName, names.into_iter().map(without_type).collect()));
        single.into_iter().filter_map(|(field, value)| Some((field, vec![value?]))).chain(legacy_names)
    }
}

/// Changes the details of an account that is not linked to a source.
#[utoipa::path(patch, path = "/v1/accounts/{address}/contact", params(("address" = String, Path)), request_body = Details,
    responses((status = 204), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn update(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
    input::Json(details): input::Json<Details>,
) -> Result<StatusCode, ApiError> {
    let account = accounts::find(&api, &address).await?;
    if let Some(link) = links::of(&api, &account).await? {
        return Err(ApiError::unprocessable(format!(
            "the details of {} come from source {}",
            account.address, link.source
        ))
        .remedy("change them there"));
    }
    let name = account_card_name(account.id);
    let before = api.books.open(BookOwner::Company, DETAILS_BOOK, Freshness::Now).await?.get(&name).cloned();
    let mut contact = before.as_ref().map(|entry| entry.contact()).unwrap_or_default();
    contact.remove(Field::Name);
    for (field, values) in details.into_fields() {
        contact.remove(field);
        values.iter().for_each(|value| contact.add(field, value));
    }
    let mut command = CompanyCard::new(&name, &contact, None).put();
    if let BookCommand::PutCard(_, _, condition) = &mut command {
        *condition = before.map_or(Condition::Absent, |entry| Condition::Tagged(vec![entry.card.tag]));
    }
    api.books.change(BookOwner::Company, DETAILS_BOOK, command).await?;
    Ok(StatusCode::NO_CONTENT)
}
