//! Reverse and forward paths (RFC 5321 4.1.2), with the UTF-8 of RFC 6531 3.3.
//!
//! ```text
//! Path         = "<" [ A-d-l ":" ] Mailbox ">"
//! Mailbox      = Local-part "@" ( Domain / address-literal )
//! Local-part   = Dot-string / Quoted-string
//! ```
//!
//! A source route (A-d-l) is accepted and ignored, as RFC 5321 C requires. Dots may appear anywhere in an unquoted
//! local part, because phones in some countries send `a..b@example.org`. Printers and scripts leave out the angle
//! brackets, or write blanks inside them and around the `@`; this has only one meaning and is accepted. The session
//! decides whether non-ASCII is allowed; the parser only reports it.

use securanet_gateway::model::{
    Address, AddressError, DomainName, HostLiteral, LiteralAddress, RecipientAddress, ReversePath,
};

/// Longest path in bytes, without a source route (RFC 5321 4.5.3.1.3).
const PATH_BYTES_MAX: usize = 256;

/// Error in a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// The angle bracket is not closed.
    #[error("missing angle bracket")]
    Brackets,
    /// Invalid source route.
    #[error("invalid source route")]
    Route,
    /// The part before the `@`.
    #[error("invalid local part")]
    LocalPart,
    /// There is no `@`.
    #[error("missing domain")]
    NoDomain,
    /// The domain.
    #[error("invalid domain")]
    Domain,
    /// `[...]` without a valid IPv4 or IPv6 address (RFC 5321 4.1.3).
    #[error("invalid address literal")]
    Literal,
    /// Longer than 256 bytes.
    #[error("address too long")]
    TooLong,
}

/// The recipient of RCPT.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ForwardPath {
    /// `<local@domain>`
    Address(Address),
    /// `<local@[192.0.2.1]>`
    Literal(LiteralAddress),
    /// `<Postmaster>` (RFC 5321 4.5.1)
    Postmaster,
}

impl ForwardPath {
    /// The address, if it has one.
    #[must_use]
    pub fn address(&self) -> Option<RecipientAddress> {
        match self {
            Self::Address(address) => Some(address.clone().into()),
            Self::Literal(address) => Some(address.clone().into()),
            Self::Postmaster => None,
        }
    }
}

impl std::fmt::Display for ForwardPath {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Literal(address) => address.fmt(f),
            Self::Postmaster => f.write_str("postmaster"),
        }
    }
}

/// Parses the reverse path at the beginning of `text`; returns it and the text after it.
///
/// # Errors
/// [`PathError`].
pub fn reverse(text: &str) -> Result<(ReversePath, &str), PathError> {
    let (inside, rest) = split(text)?;
    if inside.is_empty() && text.starts_with('<') {
        return Ok((ReversePath::Null, rest));
    }
    let path = match mailbox(skip_route(inside)?)? {
        Mailbox::Named(address) => ReversePath::Address(address),
        Mailbox::Literal(address) => ReversePath::Literal(address),
    };
    Ok((path, rest))
}

/// Parses the forward path at the beginning of `text`; returns it and the text after it.
///
/// # Errors
/// [`PathError`].
pub fn forward(text: &str) -> Result<(ForwardPath, &str), PathError> {
    let (inside, rest) = split(text)?;
    if inside.eq_ignore_ascii_case("postmaster") {
        return Ok((ForwardPath::Postmaster, rest));
    }
    let path = match mailbox(skip_route(inside)?)? {
        Mailbox::Named(address) => ForwardPath::Address(address),
        Mailbox::Literal(address) => ForwardPath::Literal(address),
    };
    Ok((path, rest))
}

/// Spaces and tabs, which clients use alike.
pub(super) const fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t')
}

/// The text inside the angle brackets, or without brackets up to the next blank, and what follows.
fn split(text: &str) -> Result<(&str, &str), PathError> {
    let inside = text.strip_prefix('<');
    let mut in_quotes = false;
    let mut is_escaped = false;
    let path = inside.unwrap_or(text);
    for (at, c) in path.char_indices() {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = in_quotes,
            '"' => in_quotes = !in_quotes,
            '>' if !in_quotes && inside.is_some() => return Ok((path[..at].trim_matches(is_blank), &path[at + 1..])),
            c if !in_quotes && inside.is_none() && is_blank(c) => return Ok(path.split_at(at)),
            _ => {}
        }
    }
    match inside {
        _ if in_quotes => Err(PathError::LocalPart),
        None => Ok((path, "")),
        Some(_) => Err(PathError::Brackets),
    }
}

enum Mailbox {
    Named(Address),
    Literal(LiteralAddress),
}

/// `A-d-l = At-domain *( "," At-domain )`, then `:`.
fn skip_route(text: &str) -> Result<&str, PathError> {
    if !text.starts_with('@') {
        return Ok(text);
    }
    let colon = text.find(':').ok_or(PathError::Route)?;
    let hosts = text[..colon].split(',').map(|host| host.strip_prefix('@').ok_or(PathError::Route));
    for host in hosts {
        DomainName::parse(host?).map_err(|_| PathError::Route)?;
    }
    Ok(text[colon + 1..].trim_start_matches(is_blank))
}

fn mailbox(text: &str) -> Result<Mailbox, PathError> {
    let (local, after) = if let Some(quoted) = text.strip_prefix('"') { quoted_string(quoted)? } else { atoms(text)? };
    let host = after.trim_start_matches(is_blank).strip_prefix('@').ok_or(PathError::NoDomain)?;
    if text.len() + "<>".len() > PATH_BYTES_MAX {
        return Err(PathError::TooLong);
    }
    let host = host.trim_start_matches(is_blank);
    let bad_local = |_: AddressError| PathError::LocalPart;
    Ok(if host.starts_with('[') {
        let host = HostLiteral::parse(host).map_err(|_| PathError::Literal)?;
        Mailbox::Literal(LiteralAddress::new(&local, host.ip()).map_err(bad_local)?)
    } else {
        let domain = DomainName::parse(host).map_err(|_| PathError::Domain)?;
        Mailbox::Named(Address::new(&local, domain).map_err(bad_local)?)
    })
}

/// An unquoted local part: atext and dots.
fn atoms(text: &str) -> Result<(std::borrow::Cow<'_, str>, &str), PathError> {
    let atext = |c: char| !c.is_ascii() || c.is_ascii_alphanumeric() || "!#$%&'*+-/=?^_`{|}~.".contains(c);
    let end = text.find(|c| !atext(c)).unwrap_or(text.len());
    let (local, rest) = text.split_at(end);
    match rest.trim_start_matches(is_blank).chars().next() {
        _ if local.is_empty() => Err(PathError::LocalPart),
        Some('@') => Ok((local.into(), rest)),
        Some(_) => Err(PathError::LocalPart),
        None => Err(PathError::NoDomain),
    }
}

/// The value of `*QcontentSMTP DQUOTE`, and what follows.
fn quoted_string(text: &str) -> Result<(std::borrow::Cow<'_, str>, &str), PathError> {
    let mut value = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        let c = match c {
            '"' => return Ok((value.into(), &text[at + 1..])),
            '\\' => chars.next().ok_or(PathError::LocalPart)?.1,
            plain => plain,
        };
        if c.is_control() {
            return Err(PathError::LocalPart);
        }
        value.push(c);
    }
    Err(PathError::LocalPart)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expect: Result<&str, PathError>) {
        let got = forward(text).map(|(path, rest)| {
            assert_eq!(rest, "", "{text}");
            path.to_string()
        });
        assert_eq!(got, expect.map(str::to_owned), "{text}");
    }

    #[test]
    fn rfc_5321_4_1_2_paths() {
        check("<ann@example.org>", Ok("ann@example.org"));
        check("<Ann.Lee+tag@EXAMPLE.org>", Ok("Ann.Lee+tag@example.org"));
        check(r#"<"ann lee"@example.org>"#, Ok(r#""ann lee"@example.org"#));
        check(r#"<"a>b"@example.org>"#, Ok(r#""a>b"@example.org"#));
        check(r#"<"a\"\\@b"@example.org>"#, Ok(r#""a\"\\@b"@example.org"#));
        check(r#"<"ann"@example.org>"#, Ok("ann@example.org"));
        check("<a..b.@example.org>", Ok(r#""a..b."@example.org"#));
        check("<PostMaster>", Ok("postmaster"));
        check("<postmaster@example.org>", Ok("postmaster@example.org"));
    }

    #[test]
    fn rfc_5321_4_1_3_address_literals() {
        check("<ann@[192.0.2.1]>", Ok("ann@[192.0.2.1]"));
        check("<ann@[ipv6:2001:db8::1]>", Ok("ann@[IPv6:2001:db8::1]"));
        check("<ann@[2001:db8::1]>", Err(PathError::Literal));
        check("<ann@[192.0.2.999]>", Err(PathError::Literal));
        check("<ann@[192.0.2.1>", Err(PathError::Literal));
        check("<ann@[x400:something]>", Err(PathError::Literal));
    }

    #[test]
    fn rfc_5321_c_a_source_route_is_ignored() {
        check("<@a.example,@b.example:ann@example.org>", Ok("ann@example.org"));
        check("<@a.example,b.example:ann@example.org>", Err(PathError::Route));
        check("<@a.example ann@example.org>", Err(PathError::Route));
        check("<@:ann@example.org>", Err(PathError::Route));
    }

    #[test]
    fn rfc_6531_3_3_utf8_and_idn() {
        check("<jürgen@bücher.example>", Ok("jürgen@xn--bcher-kva.example"));
        check("<ann@XN--BCHER-KVA.example>", Ok("ann@xn--bcher-kva.example"));
    }

    #[test]
    fn invalid_path_error_names_invalid_part() {
        check("ann", Err(PathError::NoDomain));
        check("ann@example.org>", Err(PathError::Domain));
        check("", Err(PathError::LocalPart));
        check("<ann@example.org", Err(PathError::Brackets));
        check("<ann", Err(PathError::Brackets));
        check("<>", Err(PathError::LocalPart));
        check("<ann>", Err(PathError::NoDomain));
        check("<@example.org>", Err(PathError::Route));
        check("<ann lee@example.org>", Err(PathError::LocalPart));
        check("<ann@exa mple.org>", Err(PathError::Domain));
        check("<ann@>", Err(PathError::Domain));
        check("<ann@a@b>", Err(PathError::Domain));
        check(r#"<"ann@example.org>"#, Err(PathError::LocalPart));
        check(r#"<""@example.org>"#, Err(PathError::LocalPart));
        check(&format!("<{}@example.org>", "a".repeat(245)), Err(PathError::TooLong));
        check(&format!("<{}@example.org>", "a".repeat(65)), Ok(&format!("{}@example.org", "a".repeat(65))));
    }

    #[test]
    fn path_without_brackets_or_with_blanks_is_accepted() {
        check("ann@example.org", Ok("ann@example.org"));
        check("ann@[192.0.2.1]", Ok("ann@[192.0.2.1]"));
        check("@a.example:ann@example.org", Ok("ann@example.org"));
        check(r#""ann lee"@example.org"#, Ok(r#""ann lee"@example.org"#));
        check("Postmaster", Ok("postmaster"));
        check("< ann@example.org\t>", Ok("ann@example.org"));
        check("<ann @ example.org>", Ok("ann@example.org"));
        check("< postmaster >", Ok("postmaster"));
        assert_eq!(reverse("< > SIZE=1"), Ok((ReversePath::Null, " SIZE=1")));
        let (path, rest) = forward("ann@example.org NOTIFY=NEVER").unwrap();
        assert_eq!((path.to_string().as_str(), rest), ("ann@example.org", " NOTIFY=NEVER"));
    }

    #[test]
    fn null_path_is_valid_for_sender_only() {
        assert_eq!(reverse("<> SIZE=1"), Ok((ReversePath::Null, " SIZE=1")));
        assert_eq!(reverse("<postmaster>"), Err(PathError::NoDomain));
        assert_eq!(reverse(""), Err(PathError::LocalPart), "a missing sender is not the null sender");
    }
}
