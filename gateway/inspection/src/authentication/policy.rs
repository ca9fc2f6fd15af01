//! DMARC policy records (RFC 9989 4.7), and the tree walk that finds them (4.10).

use std::sync::{Arc, LazyLock};

use percent_encoding::{percent_decode_str, percent_encode_byte};
use securanet_gateway::model::{Address, dmarc_report::Disposition};

use super::{records::Parser, tags};
use crate::{Resolver, Temporary};

/// After the domain itself, a tree walk continues with at most so many labels.
const WALK_LABELS_MAX: usize = 7;
/// Addresses that get a report.
const REPORT_ADDRESSES_MAX: usize = 3;

static PARSER: LazyLock<Parser<Arc<Record>>> = LazyLock::new(|| Parser::new(only_record));

/// A policy record. A tag with an invalid value has its default (4.8).
#[derive(Default)]
pub(super) struct Record {
    /// `p`, `sp` and `np`.
    own: Option<Disposition>,
    subdomains: Option<Disposition>,
    missing_subdomains: Option<Disposition>,
    pub(super) is_dkim_strict: bool,
    pub(super) is_spf_strict: bool,
    /// `t=y`, or `pct=0` of RFC 7489.
    is_testing: bool,
    /// `psd`; a record that has it ends the tree walk.
    is_public_suffix: Option<bool>,
    /// The tags that a report needs, if the record requests reports.
    pub(super) report_tags: Option<Arc<str>>,
}

/// How the author's domain is related to the owner of a record.
#[derive(Clone, Copy)]
pub(super) enum Relation {
    Owner,
    Subdomain,
    MissingSubdomain,
}

impl Record {
    /// `None` if the text does not begin with `v=DMARC1`.
    fn parse(text: &[u8]) -> Option<Self> {
        tags::parts(text).next()?.filter(|tag| tag.is("v") && tag.word() == "dmarc1")?;
        let mut record = Self::default();
        let mut addresses = Vec::new();
        for tag in tags::tags(text) {
            match (tag.name().as_str(), tag.word().as_str()) {
                ("p", value) => record.own = disposition(value).or(record.own),
                ("sp", value) => record.subdomains = disposition(value).or(record.subdomains),
                ("np", value) => record.missing_subdomains = disposition(value).or(record.missing_subdomains),
                ("adkim", value @ ("r" | "s")) => record.is_dkim_strict = value == "s",
                ("aspf", value @ ("r" | "s")) => record.is_spf_strict = value == "s",
                ("psd", value @ ("y" | "n")) => record.is_public_suffix = Some(value == "y"),
                ("t", "y") | ("pct", "0" | "00" | "000") => record.is_testing = true,
                ("rua", uris) => addresses = uris.split(',').filter_map(report_address).collect(),
                _ => {}
            }
        }
        addresses.truncate(REPORT_ADDRESSES_MAX);
        record.report_tags = (!addresses.is_empty()).then(|| record.write(&addresses).into());
        Some(record)
    }

    /// Whether DMARC applies: without a policy, it does so only for reports (4.10.1).
    pub(super) const fn is_usable(&self) -> bool {
        self.own.is_some() || self.report_tags.is_some()
    }

    /// What is requested for mail that fails; one level less while the domain is testing (4.7).
    pub(super) fn requested(&self, relation: Relation) -> Disposition {
        match self.published(relation) {
            published if !self.is_testing => published,
            Disposition::Reject => Disposition::Quarantine,
            Disposition::Quarantine | Disposition::None => Disposition::None,
        }
    }

    fn published(&self, relation: Relation) -> Disposition {
        let Some(own) = self.own else { return Disposition::None };
        match relation {
            Relation::Owner => own,
            Relation::Subdomain => self.subdomains.unwrap_or(own),
            Relation::MissingSubdomain => self.missing_subdomains.or(self.subdomains).unwrap_or(own),
        }
    }

    fn write(&self, addresses: &[Address]) -> String {
        let [p, sp, np] = [Relation::Owner, Relation::Subdomain, Relation::MissingSubdomain]
            .map(|relation| ["none", "quarantine", "reject"][self.published(relation) as usize]);
        let [adkim, aspf] = [self.is_dkim_strict, self.is_spf_strict].map(|strict| if strict { 's' } else { 'r' });
        let escaped = |address: &Address| {
            // Not `utf8_percent_encode`, which would also encode an internationalised address.
            let escape = |c: char| match u8::try_from(c) {
                Ok(byte @ (b'%' | b';' | b',' | b'!')) => percent_encode_byte(byte).to_owned(),
                _ => c.to_string(),
            };
            format!("mailto:{}", address.to_string().chars().map(escape).collect::<String>())
        };
        let rua = addresses.iter().map(escaped).collect::<Vec<_>>().join(",");
        let t = if self.is_testing { 'y' } else { 'n' };
        format!("v=DMARC1; p={p}; sp={sp}; np={np}; adkim={adkim}; aspf={aspf}; t={t}; rua={rua}")
    }
}

fn disposition(value: &str) -> Option<Disposition> {
    match value {
        "none" => Some(Disposition::None),
        "quarantine" => Some(Disposition::Quarantine),
        "reject" => Some(Disposition::Reject),
        _ => None,
    }
}

/// Other schemes are ignored, and so is the size limit of RFC 7489 after `!`.
fn report_address(uri: &str) -> Option<Address> {
    let encoded = uri.strip_prefix("mailto:")?.split('!').next()?;
    Address::parse(percent_decode_str(encoded).decode_utf8().ok()?.trim()).ok()
}

/// Several records at one name are all ignored (4.10).
fn only_record(texts: &[Vec<u8>]) -> Option<Arc<Record>> {
    let mut records = texts.iter().filter_map(|text| Record::parse(text));
    records.next().filter(|_| records.next().is_none()).map(Arc::new)
}

/// A record and the domain that publishes it.
#[derive(Clone)]
pub(super) struct Published<'a> {
    pub(super) owner: &'a str,
    pub(super) record: Arc<Record>,
}

async fn record_at<'a>(dns: &impl Resolver, owner: &'a str) -> Result<Option<Published<'a>>, Temporary> {
    let name = ["_dmarc.", owner].concat();
    let texts = dns.text_records(&name).await?;
    Ok(PARSER.record(&name, texts).map(|record| Published { owner, record }))
}

/// The records of a domain and of the names above it, the longest name first.
async fn walk<'a>(dns: &impl Resolver, domain: &'a str) -> Result<Vec<Published<'a>>, Temporary> {
    let parents = domain.rmatch_indices('.').take(WALK_LABELS_MAX).map(|(dot, _)| &domain[dot + 1..]);
    let lookups = parents.chain([domain]).map(|owner| record_at(dns, owner));
    let mut found = Vec::new();
    for answer in futures::future::join_all(lookups).await.into_iter().rev() {
        found.extend(answer?);
        if found.last().is_some_and(|last| last.record.is_public_suffix.is_some()) {
            break;
        }
    }
    Ok(found)
}

/// Section 4.10.2.
fn organisation_in<'a>(walk: &[Published<'a>], domain: &'a str) -> &'a str {
    match walk.last() {
        Some(last) if last.record.is_public_suffix == Some(true) && last.owner != domain => {
            let below = &domain[..domain.len() - last.owner.len() - 1];
            &domain[below.rfind('.').map_or(0, |dot| dot + 1)..]
        }
        Some(last) => last.owner,
        None => domain,
    }
}

/// The organisational domain of a name.
pub(super) async fn organisation<'a>(dns: &impl Resolver, domain: &'a str) -> Result<&'a str, Temporary> {
    Ok(organisation_in(&walk(dns, domain).await?, domain))
}

/// The record that applies to a domain: its own, that of its organisation, or that of its public suffix (4.10.1).
pub(super) async fn find<'a>(dns: &impl Resolver, domain: &'a str) -> Result<Option<Published<'a>>, Temporary> {
    if !domain.contains('.') {
        return Ok(None);
    }
    let found = match record_at(dns, domain).await? {
        Some(own) => Some(own),
        None => {
            let walk = walk(dns, domain).await?;
            let organisation = organisation_in(&walk, domain);
            walk.iter().find(|one| one.owner == organisation).or(walk.last()).cloned()
        }
    };
    Ok(found.filter(|found| found.record.is_usable()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The requests for the domain, a subdomain and a missing one.
    fn requests(tags: &str) -> String {
        let record = Record::parse(format!("v=DMARC1; {tags}").as_bytes()).unwrap();
        let relations = [Relation::Owner, Relation::Subdomain, Relation::MissingSubdomain];
        relations.map(|relation| ["n", "q", "r"][record.requested(relation) as usize]).concat()
    }

    #[test]
    fn rfc_9989_4_8_bad_tag_is_ignored_and_the_rest_holds() {
        for bad in ["fo=", "fo=1,d", "adkim=strict", "aspf=", "rf:afrf", "x", "=", "np=no", "ruf=mailto:%z!x", "pct=%"]
        {
            for tags in [format!("{bad}; p=reject; sp=none"), format!("P = Reject;{bad};sp=none;")] {
                assert_eq!(requests(&tags), "rnn", "{tags}");
            }
        }
        assert_eq!(requests("p=reject; sp=maybe"), "rrr");
        assert_eq!(requests("p=maybe; sp=reject; rua=mailto:a@a.example"), "nnn");
        assert!(
            ["p=reject; v=DMARC1", "v=DMARC12; p=none", "v=spf1"]
                .iter()
                .all(|text| Record::parse(text.as_bytes()).is_none())
        );
    }

    #[test]
    fn rfc_9989_4_7_testing_lowers_the_policy() {
        for (tag, expected) in [("t=y", "qnq"), ("pct=0", "qnq"), ("pct=0; t=n", "qnq"), ("pct=10", "rqr")] {
            assert_eq!(requests(&format!("p=reject; sp=quarantine; np=reject; {tag}")), expected, "{tag}");
        }
    }

    #[test]
    fn bad_report_address_leaves_the_others() {
        let text = b"v=DMARC1; p=none; rua=b@a.example, mailto:%zz, MAILTO:a%2Cb@a.example!x, mailto:c@a.example!10m";
        let tags = Record::parse(text).unwrap().report_tags.unwrap();
        assert!(tags.ends_with("mailto:c@a.example") && !tags.contains("mailto:b@"), "{tags}");
    }
}
