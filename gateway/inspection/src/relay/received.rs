//! Reads one `Received` field (RFC 5321 4.4) in the forms that servers write:
//!
//! | server | after `from` |
//! |---|---|
//! | Postfix, Sendmail | `HELO (NAME [ADDRESS])` |
//! | Exchange | `HELO (ADDRESS)` |
//! | Exim | `NAME ([ADDRESS] helo=HELO)`, `[ADDRESS] (helo=HELO)` or `[ADDRESS]` |
//! | qmail | `NAME (HELO HELO) (ADDRESS)` |
//!
//! The client chooses HELO, and a server may copy it unchecked. Exim writes it after the address, all others before.
//! If a field can be read in two ways, the position decides on the address, and the client gets no privilege.

use std::net::IpAddr;

use securanet_gateway::model::DomainName;

use super::{Host, is_public};

/// Characters of HELO and of a user's name.
const NAME_LENGTH_MAX: usize = 255;
/// Words and comments of a field; a real one has about thirty.
const TOKENS_MAX: usize = 1000;

/// One transfer of a message.
pub(super) struct Hop {
    /// `None` for a program on the server itself.
    pub(super) client: Option<Host>,
    pub(super) is_authenticated: bool,
    /// Exchange has taken the message from a mailbox.
    pub(super) is_from_mailbox: bool,
    /// One service of Exchange has passed the message to another one.
    pub(super) is_between_services: bool,
    server: Server,
}

/// The server that wrote a field.
#[derive(Default)]
struct Server {
    name: String,
    address: Option<IpAddr>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Token<'a> {
    Word(&'a str),
    /// Without its outer parentheses.
    Comment(&'a str),
}

use Token::{Comment, Word};

fn has_bracket(token: &Token<'_>) -> bool {
    let (Word(text) | Comment(text)) = token;
    text.contains('[')
}

impl Hop {
    /// `None` if the field is not understood.
    pub(super) fn parse(value: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(value).to_ascii_lowercase();
        let tokens = tokens(&text);
        let is_exim = text.contains("(exim ");
        // The word after `from` is the client's, even if it is `by`.
        let (first, rest) = match tokens.as_slice() {
            [Word("from"), Word(first), rest @ ..] => (Some(*first), rest),
            rest => (None, rest),
        };
        let by = |token: &Token<'_>| *token == Word("by");
        let position = if is_exim { rest.iter().position(by) } else { rest.iter().rposition(by) };
        let (from, after) = rest.split_at(position.unwrap_or(rest.len()));
        let server = Server::parse(after);
        let Some(mut host) = first.and_then(|first| host(first, from, is_exim)) else {
            // The administrator may have given Postfix another name.
            let names_postfix = |text: &str| text.starts_with("postfix") || text.contains(", from userid ");
            let is_postfix = from.is_empty() && matches!(after, [_, _, Comment(text), ..] if names_postfix(text));
            let is_local =
                if first.is_some() { is_exim && !from.iter().chain(&tokens[..2]).any(has_bracket) } else { is_postfix };
            return (is_local && position.is_some()).then(|| Self::plain(None, server));
        };
        let addresses = from.iter().filter(|token| matches!(token, Comment(text) if address_in(text).is_some()));
        if rest.iter().filter(|token| by(token)).count() != 1 || addresses.count() > 1 {
            return is_public(host.address).then(|| Self::plain(Some(host), server));
        }
        let protocol = word_after(after, "with").unwrap_or_default();
        host.login = from.iter().filter(|_| !is_exim).find_map(|token| match token {
            Comment(text) => text.strip_prefix("authenticated sender:").map(printable),
            Word(_) => None,
        });
        // Sendmail writes this comment, and in older versions no protocol of RFC 3848.
        let is_login = |token: &Token<'_>| matches!(token, Comment(text) if text.starts_with("authenticated bits="));
        let has_login = host.login.is_some() || !is_exim && from.iter().any(is_login);
        let is_own = server.address == Some(host.address) || word_after(after, "via") == Some("mailbox");
        Some(Self {
            is_authenticated: has_login || protocol.ends_with("mtpa") || protocol.ends_with("mtpsa"),
            is_from_mailbox: protocol == "mapi" && !is_exim,
            is_between_services: protocol == "microsoft" && is_own,
            client: Some(host),
            server,
        })
    }

    const fn plain(client: Option<Host>, server: Server) -> Self {
        Self { client, is_authenticated: false, is_from_mailbox: false, is_between_services: false, server }
    }

    /// Whether the client of this hop is the server that wrote an earlier field.
    pub(super) fn follows(&self, earlier: &Self) -> bool {
        // A server may use its short name in one place, and its full name in the other.
        let is_named = |name: &str| name.split('.').next() == earlier.server.name.split('.').next();
        let Some(host) = &self.client else { return is_named(&self.server.name) };
        host.address.is_loopback()
            || self.is_between_services
            || earlier.server.address == Some(host.address)
            || host.name.iter().chain([&host.helo]).any(|name| is_named(name))
    }
}

impl Server {
    /// `tokens` begin with `by`.
    fn parse(tokens: &[Token<'_>]) -> Self {
        match tokens {
            [_, Word(name), Comment(text), ..] => Self { name: (*name).to_owned(), address: address_in(text) },
            [_, Word(name), ..] => Self { name: (*name).to_owned(), address: None },
            _ => Self::default(),
        }
    }
}

/// The client, from the word after `from` and what follows up to `by`.
fn host(first: &str, from: &[Token<'_>], is_exim: bool) -> Option<Host> {
    let comments = from.iter().filter_map(|token| if let Comment(text) = token { Some(*text) } else { None });
    let opening = comments.clone().next().unwrap_or_default();
    let value = |key| opening.split_whitespace().find_map(|word| word.strip_prefix(key));
    let has_keys = ["helo=", "port=", "ident="].into_iter().any(|key| value(key).is_some());
    let has_one_address = comments.clone().skip(1).all(|text| address_in(text).is_none());
    let (address, name, helo) = if let Some(address) = address_in(opening).filter(|_| is_exim || has_one_address) {
        let before = opening.split_whitespace().next().filter(|word| literal(word).is_none());
        let name = before.or((is_exim || has_keys).then_some(first));
        (address, name, value("helo=").unwrap_or(first))
    } else if is_exim || has_one_address {
        let is_exim_form = first.starts_with('[') && (has_keys || from.is_empty());
        (literal(first).filter(|_| is_exim_form)?, None, value("helo=").unwrap_or(first))
    } else {
        let last = comments.rev().find_map(address_in)?;
        (last, None, opening.strip_prefix("helo ").unwrap_or(first))
    };
    let name = name.filter(|name| *name != "unknown").and_then(|name| DomainName::parse(name).ok());
    Some(Host { address, name: name.map(|name| name.to_string()), helo: printable(helo), login: None })
}

/// The address in a comment of the forms `NAME [ADDRESS] ...`, `[ADDRESS] ...` and `ADDRESS`.
fn address_in(comment: &str) -> Option<IpAddr> {
    let mut words = comment.split_whitespace();
    let first = words.next()?;
    let second = words.next();
    match second {
        _ if first.starts_with('[') => literal(first),
        Some(second) if second.starts_with('[') && first != "helo" && !first.contains('=') => literal(second),
        Some(_) => None,
        None => literal(first),
    }
}

/// An address, with or without brackets, port and zone.
fn literal(word: &str) -> Option<IpAddr> {
    let inside = match word.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?.0,
        None => word,
    };
    let address: IpAddr = inside.trim_start_matches("ipv6:").split('%').next()?.parse().ok()?;
    Some(address.to_canonical())
}

fn printable(text: &str) -> String {
    text.trim().chars().take(NAME_LENGTH_MAX).map(|c| if c.is_ascii_graphic() { c } else { '?' }).collect()
}

fn word_after<'a>(tokens: &[Token<'a>], keyword: &str) -> Option<&'a str> {
    tokens.windows(2).find_map(|pair| match pair {
        [Word(word), Word(next)] if *word == keyword => Some(*next),
        _ => None,
    })
}

/// Splits at white space, semicolons and comments. A quoted local part in angle brackets stays in its word.
fn tokens(mut text: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    loop {
        text = text.trim_start_matches(|c: char| c.is_ascii_whitespace() || c == ';' || c == ')');
        if text.is_empty() || tokens.len() == TOKENS_MAX {
            return tokens;
        }
        let (token, rest) = match text.strip_prefix('(') {
            Some(inside) => {
                let (comment, rest) = inside.split_at(comment_length(inside));
                (Comment(comment), rest)
            }
            None => {
                let (word, rest) = text.split_at(word_length(text));
                (Word(word), rest)
            }
        };
        tokens.push(token);
        text = rest;
    }
}

fn comment_length(inside: &str) -> usize {
    let mut depth = 1_usize;
    let closes = |byte| {
        depth = depth + usize::from(byte == b'(') - usize::from(byte == b')');
        depth == 0
    };
    inside.bytes().position(closes).unwrap_or(inside.len())
}

fn word_length(text: &str) -> usize {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let ends = |byte: u8| {
        match byte {
            _ if std::mem::take(&mut is_escaped) => {}
            b'\\' if is_quoted => is_escaped = true,
            b'"' if text.starts_with('<') => is_quoted = !is_quoted,
            _ => return !is_quoted && (byte.is_ascii_whitespace() || b"();".contains(&byte)),
        }
        false
    };
    text.bytes().position(ends).unwrap_or(text.len())
}
