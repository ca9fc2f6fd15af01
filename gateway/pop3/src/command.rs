//! Parses POP3 commands.
//!
//! Keywords are case-insensitive. Arguments are separated by one space; USER and PASS take the rest of the line,
//! because passwords may contain spaces (RFC 1939 7). A command has at most 255 bytes (RFC 2449 4).

use std::fmt;

/// Longest command line in bytes, CRLF included.
pub const COMMAND_BYTES_MAX: usize = 255;
/// Longest response to a challenge in bytes (the limit of RFC 4954 4 for SMTP).
pub const RESPONSE_BYTES_MAX: usize = 12_288;

/// Message number within a session, starting at 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct MessageNumber(u32);

impl MessageNumber {
    /// A number; `None` for 0.
    #[must_use]
    pub const fn new(number: u32) -> Option<Self> {
        if number == 0 { None } else { Some(Self(number)) }
    }

    /// The number.
    #[must_use]
    pub const fn get(self) -> u32 {
        self.0
    }
}

impl fmt::Display for MessageNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Credentials; `Debug` does not show them.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub Vec<u8>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// One command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// RFC 1939 7: `USER name`.
    User(String),
    /// RFC 1939 7: `PASS string`.
    Pass(Secret),
    /// RFC 5034 4: `AUTH mechanism [initial-response]`.
    Auth {
        /// The mechanism's name.
        mechanism: String,
        /// The initial response in base64.
        initial: Option<Secret>,
    },
    /// `AUTH` without arguments: old clients list the mechanisms with it.
    AuthList,
    /// RFC 2595 4.
    Stls,
    /// RFC 2449 5.
    Capa,
    /// RFC 6856 2.1.
    Utf8,
    /// RFC 1939 5 and 6.
    Quit,
    /// RFC 1939 5.
    Stat,
    /// RFC 1939 5: `LIST [msg]`.
    List(Option<MessageNumber>),
    /// RFC 1939 5: `RETR msg`.
    Retr(MessageNumber),
    /// RFC 1939 5: `DELE msg`.
    Dele(MessageNumber),
    /// RFC 1939 5.
    Noop,
    /// RFC 1939 5.
    Rset,
    /// RFC 1939 7: `TOP msg n`.
    Top(MessageNumber, u32),
    /// RFC 1939 7: `UIDL [msg]`.
    Uidl(Option<MessageNumber>),
}

/// Error in a command line. The text is sent to the client.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CommandError {
    /// Unknown command.
    #[error("Unknown command.")]
    Unknown,
    /// Invalid arguments.
    #[error("{0}")]
    Arguments(&'static str),
}

impl Command {
    /// Parses a line without its line ending.
    ///
    /// # Errors
    /// [`CommandError`]
    pub fn parse(line: &[u8]) -> Result<Self, CommandError> {
        let (keyword, rest) = match line.iter().position(|&byte| byte == b' ') {
            Some(space) => (&line[..space], Some(&line[space + 1..])),
            None => (line, None),
        };
        let keyword = keyword.to_ascii_uppercase();
        match keyword.as_slice() {
            b"USER" => user(rest),
            b"PASS" => Ok(Self::Pass(Secret(rest.ok_or(CommandError::Arguments("No password specified."))?.to_vec()))),
            b"AUTH" => auth(rest),
            b"LIST" => optional_number(rest).map(Self::List),
            b"UIDL" => optional_number(rest).map(Self::Uidl),
            b"RETR" => one_number(rest).map(Self::Retr),
            b"DELE" => one_number(rest).map(Self::Dele),
            b"TOP" => top(rest),
            _ => {
                let command = Self::without_arguments(&keyword).ok_or(CommandError::Unknown)?;
                if arguments(rest)?.is_empty() {
                    Ok(command)
                } else {
                    Err(CommandError::Arguments("Command takes no arguments."))
                }
            }
        }
    }

    fn without_arguments(keyword: &[u8]) -> Option<Self> {
        Some(match keyword {
            b"QUIT" => Self::Quit,
            b"STAT" => Self::Stat,
            b"NOOP" => Self::Noop,
            b"RSET" => Self::Rset,
            b"CAPA" => Self::Capa,
            b"STLS" => Self::Stls,
            b"UTF8" => Self::Utf8,
            _ => return None,
        })
    }
}

fn user(rest: Option<&[u8]>) -> Result<Command, CommandError> {
    let name = securanet_gateway::login::encoding::text(rest.unwrap_or_default());
    let name = name.trim();
    if name.is_empty() {
        Err(CommandError::Arguments("No username specified."))
    } else {
        Ok(Command::User(name.to_owned()))
    }
}

fn auth(rest: Option<&[u8]>) -> Result<Command, CommandError> {
    let wrong = CommandError::Arguments("Usage: AUTH mechanism [initial-response]");
    match arguments(rest)?.as_slice() {
        [] => Ok(Command::AuthList),
        [mechanism] => Ok(Command::Auth { mechanism: (*mechanism).to_owned(), initial: None }),
        [mechanism, initial] => {
            let initial = Some(Secret(initial.as_bytes().to_vec()));
            Ok(Command::Auth { mechanism: (*mechanism).to_owned(), initial })
        }
        _ => Err(wrong),
    }
}

fn top(rest: Option<&[u8]>) -> Result<Command, CommandError> {
    let wrong = CommandError::Arguments("Usage: TOP msg n");
    match arguments(rest)?.as_slice() {
        [message, lines] => Ok(Command::Top(number(message)?, digits(lines).ok_or(wrong)?)),
        _ => Err(wrong),
    }
}

fn optional_number(rest: Option<&[u8]>) -> Result<Option<MessageNumber>, CommandError> {
    match arguments(rest)?.as_slice() {
        [] => Ok(None),
        [message] => number(message).map(Some),
        _ => Err(CommandError::Arguments("At most one message number expected.")),
    }
}

fn one_number(rest: Option<&[u8]>) -> Result<MessageNumber, CommandError> {
    match arguments(rest)?.as_slice() {
        [message] => number(message),
        _ => Err(CommandError::Arguments("One message number expected.")),
    }
}

fn number(text: &str) -> Result<MessageNumber, CommandError> {
    digits(text).and_then(MessageNumber::new).ok_or(CommandError::Arguments("Invalid message number."))
}

fn digits(text: &str) -> Option<u32> {
    // `parse` would accept a sign.
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}

/// The arguments. Additional spaces are tolerated.
fn arguments(rest: Option<&[u8]>) -> Result<Vec<&str>, CommandError> {
    let text = std::str::from_utf8(rest.unwrap_or_default())
        .map_err(|_| CommandError::Arguments("Arguments must be UTF-8."))?;
    Ok(text.split(' ').filter(|argument| !argument.is_empty()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Command, CommandError> {
        Command::parse(line.as_bytes())
    }

    fn message(number: u32) -> MessageNumber {
        MessageNumber::new(number).unwrap()
    }

    #[test]
    fn rfc_1939_section_3_keywords_are_case_insensitive() {
        for (line, command) in [
            ("stat", Command::Stat),
            ("Quit ", Command::Quit),
            ("LIST", Command::List(None)),
            ("list 2", Command::List(Some(message(2)))),
            ("UIDL 4294967295", Command::Uidl(Some(message(u32::MAX)))),
            ("retr 1", Command::Retr(message(1))),
            ("DELE 01", Command::Dele(message(1))),
            ("TOP 1 0", Command::Top(message(1), 0)),
            ("capa", Command::Capa),
            ("AUTH", Command::AuthList),
        ] {
            assert_eq!(parse(line), Ok(command), "{line}");
        }
    }

    #[test]
    fn rfc_1939_section_7_pass_takes_the_rest_of_the_line() {
        assert_eq!(parse("PASS two  words "), Ok(Command::Pass(Secret(b"two  words ".to_vec()))));
        assert_eq!(parse("PASS "), Ok(Command::Pass(Secret(Vec::new()))));
        assert_eq!(parse("USER  ann@example.org "), Ok(Command::User("ann@example.org".to_owned())));
        assert_eq!(format!("{:?}", parse("PASS secret").unwrap()), "Pass(Secret(..))");
    }

    #[test]
    fn rfc_5034_section_4_auth_has_mechanism_and_optional_initial_response() {
        let auth = |initial: Option<&str>| Command::Auth {
            mechanism: "PLAIN".to_owned(),
            initial: initial.map(|text| Secret(text.as_bytes().to_vec())),
        };
        assert_eq!(parse("AUTH PLAIN"), Ok(auth(None)));
        assert_eq!(parse("AUTH PLAIN ="), Ok(auth(Some("="))));
        assert!(matches!(parse("AUTH PLAIN a b"), Err(CommandError::Arguments(_))));
    }

    #[test]
    fn invalid_command_returns_error() {
        assert_eq!(parse("APOP a b"), Err(CommandError::Unknown));
        assert_eq!(parse(""), Err(CommandError::Unknown));
        assert_eq!(Command::parse(b"\xff"), Err(CommandError::Unknown));
        for line in [
            "RETR",
            "RETR 0",
            "RETR -1",
            "RETR +1",
            "RETR 1 2",
            "RETR x",
            "TOP 1",
            "TOP 1 x",
            "LIST 4294967296",
            "STAT 1",
            "USER",
            "USER ",
            "PASS",
            "DELE 1,2",
        ] {
            assert!(matches!(parse(line), Err(CommandError::Arguments(_))), "{line}");
        }
        assert!(matches!(Command::parse(b"RETR \xff"), Err(CommandError::Arguments(_))));
    }
}
