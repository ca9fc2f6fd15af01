//! `List-Unsubscribe` for the external members of distribution lists: a link for one click (RFC 8058), or else the address of
//! the list's owner.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use securanet_gateway::{
    mail::unsubscribe::{PATH, Tokens},
    model::{
        Address, Freshness, StoreError,
        outbound::{Origin, ROUTE_PREFIX, Taken},
        queries,
    },
};

use super::Core;

/// What is percent-encoded in a `mailto:` URI (RFC 6068 2).
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'@');

/// How the members of one list leave it.
pub(crate) enum Unsubscribe {
    /// Each has its own link, and so its own transaction.
    Link { list: Address, origin: String, tokens: Box<Tokens> },
    /// The field for all of them.
    Mail(String),
}

impl Unsubscribe {
    /// `None` unless a list forwards the message.
    pub(super) async fn of(core: &Core, origin: &Origin) -> Result<Option<Self>, StoreError> {
        let (Origin::Forward(list), true) = (origin, core.client.supports_protection()) else { return Ok(None) };
        let found = core.client.read_as(queries::list_without_members(list.clone()), Freshness::Any).await?;
        let Some((owner, is_managed)) = found else { return Ok(None) };
        if let Some(origin) = core.web_origin.clone().filter(|_| !is_managed) {
            return Ok(Some(Self::Link {
                list: list.clone(),
                origin,
                tokens: Box::new(Tokens::of(&core.client).await?),
            }));
        }
        let to = owner.map_or_else(|| format!("postmaster@{}", list.domain()), |owner| owner.to_string());
        let to = escape(&to);
        let list = escape(&list.to_string());
        Ok(Some(Self::Mail(format!("List-Unsubscribe: <mailto:{to}?subject=unsubscribe%20{list}>\r\n"))))
    }

    /// Whether a recipient needs a message of its own.
    pub(super) fn is_personal(&self, to: &Taken) -> bool {
        matches!(self, Self::Link { .. }) && is_external(to)
    }

    /// The header fields for a recipient.
    pub(super) fn fields(&self, to: &Taken) -> String {
        match (self, to.recipient.address.named()) {
            (Self::Mail(field), _) if is_external(to) => field.clone(),
            (Self::Link { list, origin, tokens }, Some(member)) if is_external(to) => format!(
                "List-Unsubscribe: <{origin}{PATH}{}>\r\nList-Unsubscribe-Post: List-Unsubscribe=One-Click\r\n",
                tokens.make(list, member)
            ),
            _ => String::new(),
        }
    }
}

/// Mail for colleagues on Exchange has a route as its destination.
fn is_external(to: &Taken) -> bool {
    !to.recipient.destination.starts_with(ROUTE_PREFIX)
}

fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc_6068_2_only_unreserved_characters_and_the_at_sign_stay() {
        assert_eq!(escape("Az09-._~@far.example"), "Az09-._~@far.example");
        assert_eq!(escape("\"a+b c\"&?=%/,>\r\nü"), "%22a%2Bb%20c%22%26%3F%3D%25%2F%2C%3E%0D%0A%C3%BC");
    }
}
