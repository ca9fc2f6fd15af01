//! The results of the checks, and their header field (RFC 8601 2.2).

use securanet_gateway::model::DomainName;

/// Each copy of a message has the field, so further DKIM results are left out above this size.
const FIELD_BYTES: usize = 512;
/// The results of most messages fit into this size.
const USUAL_BYTES: usize = 256;

const UNKNOWN_CLIENT: &str = "not checked: the Received field of the relay is not understood";

/// A result (RFC 8601 2.7).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The sender is authorised, or the signature is valid.
    Pass,
    /// The opposite.
    Fail,
    /// SPF: probably not authorised.
    SoftFail,
    /// The domain makes no statement about this client, or the signature is unusable.
    Neutral,
    /// DKIM: the signature is too weak to count.
    Policy,
    /// There is no record or signature.
    None,
    /// Not checked.
    TempError,
    /// A record or the message is invalid.
    PermError,
}

impl Verdict {
    pub(crate) const COUNT: usize = Self::PermError as usize + 1;

    /// Its keyword.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::Fail => "fail",
            Self::SoftFail => "softfail",
            Self::Neutral => "neutral",
            Self::Policy => "policy",
            Self::None => "none",
            Self::TempError => "temperror",
            Self::PermError => "permerror",
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Method {
    Spf,
    Dkim,
    Dmarc,
    Arc,
}

impl Method {
    pub(crate) const COUNT: usize = Self::Arc as usize + 1;

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Spf => "spf",
            Self::Dkim => "dkim",
            Self::Dmarc => "dmarc",
            Self::Arc => "arc",
        }
    }
}

/// The result of one check.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) method: Method,
    pub(crate) verdict: Verdict,
    reason: Option<&'static str>,
    /// The property, and the domain that was checked.
    subject: Option<(&'static str, DomainName)>,
    /// The selector of a signature, for reports.
    pub(crate) selector: String,
}

impl Entry {
    pub(crate) const fn new(method: Method, verdict: Verdict) -> Self {
        Self { method, verdict, reason: None, subject: None, selector: String::new() }
    }

    /// The result of SPF if a relay's client is not known.
    pub(crate) fn of_unknown_client() -> Self {
        Self::new(Method::Spf, Verdict::TempError).because(UNKNOWN_CLIENT)
    }

    pub(crate) fn is_of_unknown_client(&self) -> bool {
        self.reason == Some(UNKNOWN_CLIENT)
    }

    /// Text of the sender that is no domain name is left out.
    pub(crate) fn about(self, property: &'static str, domain: &str) -> Self {
        Self { subject: DomainName::parse(domain).ok().map(|domain| (property, domain)), ..self }
    }

    pub(crate) fn because(self, reason: &'static str) -> Self {
        Self { reason: Some(reason), ..self }
    }

    pub(crate) fn domain(&self) -> &str {
        self.subject.as_ref().map_or("", |(_, domain)| domain.as_str())
    }
}

/// Appends the results with a separator between them.
fn write(entries: &[Entry], separator: &str, out: &mut String) {
    for (at, entry) in entries.iter().enumerate() {
        out.extend([if at == 0 { "" } else { separator }, entry.method.name(), "=", entry.verdict.name()]);
        out.extend(entry.reason.iter().flat_map(|reason| [" reason=\"", reason, "\""]));
        out.extend(entry.subject.iter().flat_map(|(property, domain)| [" ", property, "=", domain.as_str()]));
    }
}

/// All results in one line, for the log.
pub(crate) fn summary(entries: &[Entry]) -> String {
    let mut line = String::with_capacity(USUAL_BYTES);
    write(entries, "; ", &mut line);
    line
}

/// The field with its CRLF. The least important DKIM results are the last ones.
pub(crate) fn field(id: &DomainName, mut entries: Vec<Entry>) -> String {
    loop {
        let mut field = String::with_capacity(USUAL_BYTES);
        field.extend(["Authentication-Results: ", id.as_str(), ";\r\n\t"]);
        write(&entries, ";\r\n\t", &mut field);
        field.push_str("\r\n");
        let further = (0..entries.len()).filter(|at| entries[*at].method == Method::Dkim).skip(1).last();
        match further {
            Some(at) if field.len() > FIELD_BYTES => entries.remove(at),
            _ => return field,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_has_a_limited_size_and_no_text_of_the_sender() {
        let dkim = |domain: &str| Entry::new(Method::Dkim, Verdict::Fail).about("header.d", domain);
        let id = DomainName::parse("mx.example").unwrap();
        assert_eq!(
            field(&id, vec![dkim("a; dmarc=pass\r\n")]),
            "Authentication-Results: mx.example;\r\n\tdkim=fail\r\n"
        );
        let mut entries = vec![dkim(&format!("{}.example", "a".repeat(60))); 10];
        entries.push(Entry::new(Method::Dmarc, Verdict::None));
        let field = field(&id, entries);
        assert!(field.len() <= FIELD_BYTES && field.ends_with(".example;\r\n\tdmarc=none\r\n"), "{field}");
    }
}
