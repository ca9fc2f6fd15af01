//! The first packets of a connection, in which a milter names its version and what it wants. No I/O.

use crate::filter::link::Failure;

/// The versions that are offered, each after the milter has closed the connection for the one before: an old libmilter does
/// that instead of naming its own. Version 5 was never released.
pub(super) const VERSIONS: [u32; 4] = [6, 4, 3, 2];

/// The options "send recipients that the server has refused" and "values of fields keep their leading space".
pub(super) const REFUSED_RECIPIENTS: u32 = 0x800;
pub(super) const LEADING_SPACE: u32 = 0x10_0000;
/// The actions that add a recipient, without and with parameters.
const ADDS_RECIPIENTS: u32 = 0x04 | 0x80;

/// A command to a milter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Command {
    Connect,
    Helo,
    Mail,
    Rcpt,
    Data,
    Header,
    EndOfHeader,
    Body,
    End,
}

impl Command {
    pub(super) const fn code(self) -> u8 {
        b"CHMRTLNBE"[self as usize]
    }

    /// The option "do not send it".
    const fn unwanted(self) -> u32 {
        [0x01, 0x02, 0x04, 0x08, 0x200, 0x20, 0x40, 0x10, 0][self as usize]
    }

    /// The option "it gets no reply".
    const fn silent(self) -> u32 {
        [0x1000, 0x2000, 0x4000, 0x8000, 0x1_0000, 0x80, 0x4_0000, 0x8_0000, 0][self as usize]
    }

    /// The commands that have macros, by their number in a milter's request.
    const WITH_MACROS: [Self; 7] =
        [Self::Connect, Self::Helo, Self::Mail, Self::Rcpt, Self::Data, Self::End, Self::EndOfHeader];

    /// Postfix's defaults, and at the connection also those that describe the client.
    const fn usual_macros(self) -> &'static str {
        match self {
            Self::Connect => {
                "j {daemon_name} {daemon_addr} v _ {client_addr} {client_port} {client_name} {client_resolve}"
            }
            Self::Helo => "{tls_version} {cipher} {cipher_bits}",
            Self::Mail => "i {auth_type} {auth_authen} {mail_addr} {mail_host} {mail_mailer}",
            Self::Rcpt => "i {rcpt_addr} {rcpt_host} {rcpt_mailer}",
            Self::Data | Self::EndOfHeader | Self::End => "i",
            Self::Header | Self::Body => "",
        }
    }
}

/// All actions and options of a version: libmilter closes the connection if its program could use one that is missing.
pub(super) fn offer(version: u32) -> Vec<u8> {
    let (actions, options) = match version {
        ..=2 => (0x3f, 0x7f),
        3 => (0x3f, 0x17f),
        4 | 5 => (0x3f, 0x37f),
        6.. => (0x1ff, 0x1f_ffff),
    };
    [version, actions, options].map(u32::to_be_bytes).concat()
}

/// What a milter has asked for.
#[derive(Debug, Default)]
pub(super) struct Terms {
    version: u32,
    actions: u32,
    options: u32,
    /// Lists of names that replace the usual macros of a command.
    macros: [Option<String>; Command::WITH_MACROS.len()],
}

impl Terms {
    /// Reads the reply to an offer.
    pub(super) fn parse(packet: &[u8]) -> Result<Self, Failure> {
        let invalid = || Failure::invalid("negotiation");
        let mut rest = packet.strip_prefix(b"O").ok_or_else(invalid)?;
        let mut next = || number(&mut rest).ok_or_else(invalid);
        let mut terms = Self { version: next()?, actions: next()?, options: next()?, ..Self::default() };
        if !(2..=VERSIONS[0]).contains(&terms.version) {
            return Err(Failure::invalid(&format!("protocol version {}", terms.version)));
        }
        while !rest.is_empty() {
            let list = number(&mut rest).and_then(|at| terms.macros.get_mut(at as usize)).ok_or_else(invalid)?;
            let end = memchr::memchr(0, rest).ok_or_else(invalid)?;
            *list = Some(String::from_utf8_lossy(&rest[..end]).into_owned());
            rest = &rest[end + 1..];
        }
        Ok(terms)
    }

    pub(super) const fn has(&self, option: u32) -> bool {
        self.options & option != 0
    }

    pub(super) const fn may_add_recipients(&self) -> bool {
        self.actions & ADDS_RECIPIENTS != 0
    }

    pub(super) fn wants(&self, command: Command) -> bool {
        !self.has(command.unwanted()) && (command != Command::Data || self.version >= 4)
    }

    pub(super) fn replies_to(&self, command: Command) -> bool {
        self.wants(command) && !self.has(command.silent())
    }

    /// No further command of this kind is sent.
    pub(super) const fn skip(&mut self, command: Command) {
        self.options |= command.unwanted();
    }

    /// The names of the macros that precede a command, also one that the milter does not want.
    pub(super) fn macros(&self, command: Command) -> impl Iterator<Item = &str> {
        let at = Command::WITH_MACROS.iter().position(|one| *one == command);
        let list = match (command, self.version) {
            (Command::Data, ..4) | (Command::EndOfHeader, ..6) => "",
            _ => at.and_then(|at| self.macros[at].as_deref()).unwrap_or(command.usual_macros()),
        };
        list.split([' ', ',', '\t', '\r', '\n']).filter(|name| !name.is_empty())
    }
}

fn number(rest: &mut &[u8]) -> Option<u32> {
    let (number, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(u32::from_be_bytes(*number))
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLY: &[u8] = b"O\0\0\0\x06\0\0\x01\x04\0\0\0\x82\0\0\0\x05{a}, b\0\0\0\0\0\0";

    #[test]
    fn requested_macros_replace_the_usual_ones() {
        let terms = Terms::parse(REPLY).unwrap();
        let names = |command| terms.macros(command).collect::<Vec<_>>().join("+");
        assert_eq!([Command::End, Command::Connect, Command::Data].map(names), ["{a}+b", "", "i"]);
        assert!(terms.may_add_recipients() && !terms.wants(Command::Helo));
        assert!(terms.wants(Command::Header) && !terms.replies_to(Command::Header));
    }

    #[test]
    fn incomplete_or_changed_reply_is_invalid_or_has_a_known_version() {
        let valid: Vec<_> = (0..=REPLY.len()).filter(|end| Terms::parse(&REPLY[..*end]).is_ok()).collect();
        assert_eq!(valid, [13, 24, 29]);
        for (at, byte) in (0..REPLY.len()).flat_map(|at| [0, 1, 7, 0xff].map(|byte| (at, byte))) {
            let changed = [&REPLY[..at], &[byte], &REPLY[at + 1..]].concat();
            assert!(Terms::parse(&changed).iter().all(|terms| terms.version == 6));
        }
    }
}
