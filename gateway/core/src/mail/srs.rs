//! Sender Rewriting Scheme (SRS): rewrites the envelope sender of forwarded mail.
//!
//! Forwarded mail leaves from this server's hosts, which the sender's SPF record does not list. So the envelope sender
//! is replaced by an address of the forwarding domain. A bounce to that address must reach the original sender, and
//! nobody may use it to send mail through this server. So the address contains the original sender and a signature:
//!
//! ```text
//! ann@remote.example              SRS0=hhhhh=tt=remote.example=ann@ours.example
//! SRS0=xyz=ab=a.example=ann@b.example   SRS1=hhhhh=b.example==xyz=ab=a.example=ann@ours.example
//! SRS1=xyz=b.example==...@c.example     SRS1=hhhhh=b.example==...@ours.example
//! ```
//!
//! `hhhhh` is a keyed hash of everything after it, `tt` the day of creation (modulo 1,024), both in base 32.
//! Comparisons ignore letter case, since servers on the way back may change it. An SRS0 address is valid for 21 days,
//! longer than any server retries. An SRS1 address only proves that this server forwarded mail with an SRS0 address of
//! another forwarder, which checks its own date.
//!
//! A local part has at most 64 bytes (RFC 5321 4.5.3.1.1). Servers reject longer ones, and then the recipient loses the
//! mail. If the SRS address would be too long (for automatic senders that encode the recipient in their address), the
//! sender is replaced by the postmaster of the forwarding domain: an address that must accept mail (RFC 5321 4.5.1),
//! belongs to an operator who can fix failed forwarding, and never forwards back to the failed target. The same applies
//! to a sender with an address literal.
//!
//! Pure functions, except for a metric that counts replaced senders: key and time are arguments.

use securanet_model::{Address, DomainName, ReversePath, UnixMillis, directory::ForwardingTarget};

use crate::metric;

/// Key derivation context. Addresses created with it are valid for 21 days.
const KEY_CONTEXT: &str = "securanet-mail 1 sender rewriting";
/// RFC 5321 4.5.3.1.1.
const LOCAL_BYTES_MAX: usize = 64;
/// 25 bits: forging one takes about sixteen million attempts, each a RCPT, of which a session has few.
const HASH_DIGITS: usize = 5;
const DAY_DIGITS: usize = 2;
/// Number of days that `tt` can distinguish.
const DAYS: u64 = 1024;
/// Servers retry for four to five days; the rest is for slow bounces.
const VALID_DAYS: u64 = 21;
const DAY_MILLIS: u64 = 24 * 3600 * 1000;
const BASE32: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const POSTMASTER: &str = "postmaster";

/// Why an SRS address is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SrsError {
    /// It does not have the format of an SRS address.
    #[error("not an SRS address")]
    Form,
    /// Its signature is invalid.
    #[error("invalid SRS signature")]
    Forged,
    /// It is too old.
    #[error("SRS address expired")]
    Expired,
}

/// Rewrites and restores senders. No `Debug`: it holds a key.
#[derive(Clone)]
pub struct Srs {
    key: [u8; 32],
}

impl Srs {
    /// Derives the key from the cluster's secret, so that it is the same on each gateway.
    #[must_use]
    pub fn new(login_key: &[u8; 32]) -> Self {
        Self { key: blake3::derive_key(KEY_CONTEXT, login_key) }
    }

    /// The envelope sender of mail forwarded by a local domain. The null sender is kept, so that a bounce never causes
    /// another one.
    #[must_use]
    pub fn rewrite(&self, sender: &ReversePath, by: &DomainName, now: UnixMillis) -> ReversePath {
        match sender {
            ReversePath::Null => ReversePath::Null,
            ReversePath::Address(sender) => {
                self.address(sender, by, now).map_or_else(|| replaced(by), ReversePath::Address)
            }
            ReversePath::Literal(_) => replaced(by),
        }
    }

    /// The envelope sender of mail forwarded for a local address: the owner of the mailing list (RFC 5321 3.9.2), if
    /// there is one; the original sender if it is local; else an SRS address.
    #[must_use]
    pub fn forwarding_sender(
        &self,
        onward: &ForwardingTarget,
        sender: &ReversePath,
        is_ours: bool,
        now: UnixMillis,
    ) -> ReversePath {
        match (&onward.list_owner, sender) {
            (_, ReversePath::Null) => ReversePath::Null,
            (Some(owner), _) => ReversePath::Address(owner.clone()),
            (None, sender) if is_ours => sender.clone(),
            (None, sender) => self.rewrite(sender, onward.by.domain(), now),
        }
    }

    /// The SRS address for a sender; `None` if it would be too long.
    #[must_use]
    pub fn address(&self, sender: &Address, by: &DomainName, now: UnixMillis) -> Option<Address> {
        let local = match Form::of(sender.local()) {
            Some(Form::First(rest)) => self.second(sender.domain().as_str(), rest),
            Some(Form::Second { first, rest, .. }) => self.second(first, rest),
            None => {
                let signed = format!("{}={}={}", digits(day(now), DAY_DIGITS), sender.domain(), sender.local());
                format!("SRS0={}={signed}", self.hash("0", &signed))
            }
        };
        let rewritten = Address::new(&local, by.clone()).ok()?;
        // Length in the protocol: quotes and backslashes count.
        let written = rewritten.to_string().len() - "@".len() - by.as_str().len();
        (written <= LOCAL_BYTES_MAX).then_some(rewritten)
    }

    fn second(&self, first: &str, rest: &str) -> String {
        let signed = format!("{first}={rest}");
        format!("SRS1={}={signed}", self.hash("1", &signed))
    }

    /// Whether an address has the format of an SRS address. Such names are reserved.
    #[must_use]
    pub fn is_rewritten(address: &Address) -> bool {
        let prefix = address.local().as_bytes().get(..5).unwrap_or_default();
        prefix.eq_ignore_ascii_case(b"SRS0=") || prefix.eq_ignore_ascii_case(b"SRS1=")
    }

    /// Restores the original sender from an SRS address of this cluster. If the mail was forwarded here, elsewhere and
    /// here again, both rewrites are undone.
    ///
    /// # Errors
    /// [`SrsError`]
    pub fn restore(&self, address: &Address, now: UnixMillis) -> Result<Address, SrsError> {
        let sender = self.unwrap_once(address, now)?;
        match self.unwrap_once(&sender, now) {
            Ok(first) => Ok(first),
            Err(SrsError::Expired) => Err(SrsError::Expired),
            // Created by another server, or not an SRS address.
            Err(SrsError::Form | SrsError::Forged) => Ok(sender),
        }
    }

    fn unwrap_once(&self, address: &Address, now: UnixMillis) -> Result<Address, SrsError> {
        if !Self::is_rewritten(address) {
            return Err(SrsError::Form);
        }
        match Form::of(address.local()).ok_or(SrsError::Form)? {
            Form::First(rest) => self.restore_first(rest, now),
            Form::Second { hash, first, rest } => {
                self.check(hash, "1", &format!("{first}={rest}"))?;
                let domain = DomainName::parse(first).map_err(|_| SrsError::Form)?;
                Address::new(&format!("SRS0{rest}"), domain).map_err(|_| SrsError::Form)
            }
        }
    }

    fn restore_first(&self, rest: &str, now: UnixMillis) -> Result<Address, SrsError> {
        let mut fields = rest[1..].splitn(4, '=');
        let mut next = || fields.next().ok_or(SrsError::Form);
        let hash = next()?;
        let made = next()?;
        let domain = next()?;
        let local = next()?;
        self.check(hash, "0", &format!("{made}={domain}={local}"))?;
        let made = number(made).ok_or(SrsError::Form)?;
        // Another gateway's clock may be a day ahead at midnight.
        let age = (day(now) + 1 + DAYS).checked_sub(made).ok_or(SrsError::Form)? % DAYS;
        if age > VALID_DAYS + 1 {
            return Err(SrsError::Expired);
        }
        let domain = DomainName::parse(domain).map_err(|_| SrsError::Form)?;
        Address::new(local, domain).map_err(|_| SrsError::Form)
    }

    fn check(&self, hash: &str, form: &str, signed: &str) -> Result<(), SrsError> {
        let ours = self.hash(form, signed);
        let theirs = hash.to_ascii_uppercase();
        let differs = ours.bytes().zip(theirs.bytes()).fold(0, |differs, (one, other)| differs | (one ^ other));
        if ours.len() == theirs.len() && differs == 0 { Ok(()) } else { Err(SrsError::Forged) }
    }

    fn hash(&self, form: &str, signed: &str) -> String {
        let mut hasher = blake3::Hasher::new_keyed(&self.key);
        hasher.update(form.as_bytes()).update(signed.to_lowercase().as_bytes());
        let mut first = [0; 8];
        first.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
        digits(u64::from_be_bytes(first), HASH_DIGITS)
    }
}

/// A parsed SRS local part. Other servers may use `+` or `-` as the first separator.
enum Form<'a> {
    /// The text after `SRS0`, with its separator.
    First(&'a str),
    Second {
        hash: &'a str,
        /// The domain of the first forwarder.
        first: &'a str,
        /// The text after `SRS0` there, with its separator.
        rest: &'a str,
    },
}

impl<'a> Form<'a> {
    fn of(local: &'a str) -> Option<Self> {
        let (name, rest) = local.split_at_checked(4)?;
        let is_separated = |text: &str| text.starts_with(['=', '+', '-']);
        if !is_separated(rest) {
            return None;
        }
        if name.eq_ignore_ascii_case("SRS0") {
            return Some(Self::First(rest));
        }
        if !name.eq_ignore_ascii_case("SRS1") {
            return None;
        }
        let (hash, signed) = rest[1..].split_once('=')?;
        let (first, rest) = signed.split_once('=')?;
        (is_separated(rest) && DomainName::parse(first).is_ok()).then_some(Self::Second { hash, first, rest })
    }
}

/// The postmaster as replacement for a sender.
fn replaced(domain: &DomainName) -> ReversePath {
    metric::sender_replaced();
    Address::new(POSTMASTER, domain.clone()).map_or(ReversePath::Null, ReversePath::Address)
}

const fn day(now: UnixMillis) -> u64 {
    now.get() / DAY_MILLIS % DAYS
}

/// The lowest bits of a number in base 32, five per digit.
fn digits(number: u64, count: usize) -> String {
    (0..count).rev().map(|at| char::from(BASE32[(number >> (5 * at)) as usize % 32])).collect()
}

fn number(text: &str) -> Option<u64> {
    if text.len() != DAY_DIGITS {
        return None;
    }
    text.bytes().try_fold(0, |number, digit| {
        let value = BASE32.iter().position(|known| known.eq_ignore_ascii_case(&digit))?;
        Some(number * 32 + value as u64)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMillis = UnixMillis::new(1_790_000_000_000);

    fn srs() -> Srs {
        Srs::new(&[3; 32])
    }

    fn address(text: &str) -> Address {
        Address::parse(text).unwrap()
    }

    fn ours() -> DomainName {
        DomainName::parse("ours.example").unwrap()
    }

    fn rewritten(text: &str) -> Address {
        srs().address(&address(text), &ours(), NOW).unwrap()
    }

    fn days(count: u64) -> UnixMillis {
        NOW.plus_millis(count * DAY_MILLIS)
    }

    #[test]
    fn sender_is_restored_in_any_letter_case() {
        let sent = rewritten("Ann.Lee@Remote.example");
        assert!(
            sent.to_string().starts_with("SRS0=") && sent.to_string().ends_with("=remote.example=Ann.Lee@ours.example")
        );
        assert_eq!(srs().restore(&sent, NOW).unwrap().to_string(), "Ann.Lee@remote.example");
        for text in [sent.to_string().to_lowercase(), sent.to_string().to_uppercase()] {
            assert_eq!(srs().restore(&address(&text), NOW), Ok(address("ann.lee@remote.example")), "{text}");
        }
        for text in ["a=b=c@r.example", "\"a b\"@r.example", "jörg@r.example", "a+b-c@r.example"] {
            assert_eq!(srs().restore(&rewritten(text), NOW).unwrap().to_string(), text);
        }
    }

    #[test]
    fn address_format_is_frozen() {
        // Bounces arrive for three weeks: a release that changes the format loses them.
        assert_eq!(rewritten("ann@remote.example").to_string(), "SRS0=RJ2ZN=HN=remote.example=ann@ours.example");
        assert_eq!(rewritten("SRS0=x=y=a.example=z@b.example").local(), "SRS1=5BBCO=b.example==x=y=a.example=z");
    }

    #[test]
    fn address_is_valid_for_21_days() {
        let sent = rewritten("ann@remote.example");
        for day in 0..=21 {
            assert!(srs().restore(&sent, days(day)).is_ok(), "{day}");
        }
        for day in [22, 23, 500, 1000, 1022] {
            assert_eq!(srs().restore(&sent, days(day)), Err(SrsError::Expired), "{day}");
        }
        let tomorrow = srs().address(&address("ann@remote.example"), &ours(), days(1)).unwrap();
        assert!(srs().restore(&tomorrow, NOW).is_ok(), "another gateway's clock is ahead");
    }

    #[test]
    fn forged_address_is_refused() {
        let sent = rewritten("ann@remote.example").to_string();
        let with = |from: &str, to: &str| address(&sent.replacen(from, to, 1));
        assert_eq!(srs().restore(&with("ann", "bob"), NOW), Err(SrsError::Forged));
        assert_eq!(srs().restore(&with("remote", "other"), NOW), Err(SrsError::Forged));
        assert_eq!(Srs::new(&[4; 32]).restore(&address(&sent), NOW), Err(SrsError::Forged));
        let made = sent.split('=').nth(2).unwrap();
        let other = if made == "AA" { "AB" } else { "AA" };
        assert_eq!(srs().restore(&with(&format!("={made}="), &format!("={other}=")), NOW), Err(SrsError::Forged));
        for text in [
            "SRS0=@o.example",
            "SRS0=a=b=c@o.example",
            "SRS1=a@o.example",
            "SRS1=a=b.example=@o.example",
            "x@o.example",
        ] {
            assert_eq!(srs().restore(&address(text), NOW), Err(SrsError::Form), "{text}");
        }
        assert_eq!(srs().restore(&address("SRS0=AAAAA=AA=b.example=@o.example"), NOW), Err(SrsError::Forged));
        assert_eq!(srs().restore(&address("SRS1=AAAAA=b.example==x@o.example"), NOW), Err(SrsError::Forged));
    }

    #[test]
    fn mail_forwarded_here_twice_is_restored_to_original_sender() {
        let ours_first = rewritten("ann@remote.example").to_string();
        let theirs = format!(
            "SRS1=hash=ours.example={}@c.example",
            ours_first.strip_prefix("SRS0").unwrap().split('@').next().unwrap()
        );
        let again = rewritten(&theirs);
        assert!(again.local().starts_with("SRS1="), "{again}");
        assert_eq!(srs().restore(&again, NOW), Ok(address("ann@remote.example")));
        assert_eq!(srs().restore(&again, days(30)), Err(SrsError::Expired));
    }

    #[test]
    fn srs_address_of_other_server_is_restored_to_first_forwarder() {
        for separator in ['=', '+', '-'] {
            let first = format!("SRS0{separator}xyz=ab=a.example=ann@b.example");
            let sent = rewritten(&first);
            assert!(sent.local().starts_with("SRS1=") && sent.local().contains("=b.example"), "{sent}");
            assert_eq!(srs().restore(&sent, NOW), Ok(address(&first)));
            let theirs = format!("srs1{separator}hash=b.example={separator}xyz=ab=a.example=ann@c.example");
            assert_eq!(rewritten(&theirs), sent, "the forwarder in the middle is omitted");
        }
        // Addresses that only resemble SRS are treated like any other sender.
        for text in ["srs@r.example", "SRS0@r.example", "SRS1=x@r.example", "srs0x=a@r.example"] {
            assert_eq!(srs().restore(&rewritten(text), NOW), Ok(address(text)), "{text}");
        }
    }

    #[test]
    fn rfc_5321_4_5_3_1_1_local_part_is_limited_to_64_bytes() {
        let of = |bytes: usize| ReversePath::Address(address(&format!("{}@remote.example", "a".repeat(bytes))));
        let sent = |sender: &ReversePath| srs().rewrite(sender, &ours(), NOW).to_string();
        let longest = LOCAL_BYTES_MAX - "SRS0=hhhhh=tt=remote.example=".len();
        assert!(sent(&of(longest)).starts_with("<SRS0="));
        assert_eq!(sent(&of(longest + 1)), "<postmaster@ours.example>");
        // Quoting counts: two quotes, and a backslash before each quote inside.
        let quoted = |bytes: usize| {
            let local = format!("a \"b{}", "c".repeat(bytes - 4));
            ReversePath::Address(Address::new(&local, DomainName::parse("remote.example").unwrap()).unwrap())
        };
        let written = sent(&quoted(longest - 3));
        assert_eq!(written.split('@').next().unwrap().len(), "<".len() + LOCAL_BYTES_MAX, "{written}");
        assert_eq!(sent(&quoted(longest - 2)), "<postmaster@ours.example>");
        let literal = securanet_model::LiteralAddress::new("ann", [192, 0, 2, 1].into()).unwrap();
        assert_eq!(sent(&ReversePath::Literal(literal)), "<postmaster@ours.example>");
        assert_eq!(sent(&ReversePath::Null), "<>", "a bounce never causes another one");
    }
}
