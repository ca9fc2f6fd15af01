//! DKIM, DMARC and ARC with the crate mail-auth, which gets its DNS records from us and never queries by itself.

mod arc;
mod dkim;
mod dmarc;
mod records;

use mail_auth::{
    AuthenticatedMessage, MessageAuthenticator, Parameters,
    hickory_resolver::config::{ResolveHosts, ResolverConfig, ResolverOpts},
};
use securanet_gateway::model::DomainName;

pub(crate) use self::dmarc::has_record as has_dmarc_record;
use crate::{
    Resolver,
    message::Message,
    results::{Entry, Method, Verdict},
};

/// The results for a message.
#[derive(Default)]
pub(crate) struct Checked {
    pub(crate) entries: Vec<Entry>,
    /// The domain in From.
    pub(crate) author: Option<DomainName>,
    pub(crate) dmarc: Option<dmarc::Evaluation>,
    /// The last ARC sealer, if the chain is valid and it has recorded that DMARC passed.
    pub(crate) sealer: Option<DomainName>,
    pub(crate) has_list_id: bool,
    pub(crate) is_too_large: bool,
}

/// Verifies messages.
pub(crate) struct Verifier(MessageAuthenticator);

impl Verifier {
    pub(crate) fn new() -> Result<Self, String> {
        let mut options = ResolverOpts::default();
        (options.use_hosts_file, options.cache_size) = (ResolveHosts::Never, 0);
        let without_servers = ResolverConfig::from_name_servers(Vec::new());
        MessageAuthenticator::new(without_servers, options).map(Self).map_err(|error| error.to_string())
    }

    /// Checks SPF, unless `spf` has no result, and DKIM, DMARC and ARC. `dns`: for the keys, and for DMARC.
    pub(crate) async fn check(
        &self,
        message: &Message,
        spf: impl Future<Output = Option<Entry>>,
        dns: (&impl Resolver, &impl Resolver),
    ) -> Checked {
        if message.is_too_large {
            let unchecked = |method| Entry::new(method, Verdict::TempError).because("header too large");
            let entries = spf.await.into_iter().chain([Method::Dkim, Method::Dmarc].map(unchecked)).collect();
            return Checked { entries, is_too_large: true, ..Checked::default() };
        }
        let mut parsed = AuthenticatedMessage::parse_with_opts(&message.header, None, false).unwrap_or_default();
        let author = author(&parsed);
        let ignored = dkim::prepare(&mut parsed, message, author.as_ref());
        let chain = arc::prepare(&mut parsed, message);
        let (spf, keys) = futures::join!(spf, dkim::keys(dns.0, &parsed, matches!(chain, Ok(true))));
        let outputs = self.0.verify_dkim(Parameters::new(&parsed).with_txt_cache(&keys)).await;
        let (arc, sealer) = match chain {
            Ok(true) => {
                let (arc, sealer) = arc::check(&self.0, &parsed, &keys).await;
                (Some(arc), sealer)
            }
            other => (other.err(), None),
        };
        let (dmarc, entry) = match &author {
            Some(author) => {
                let dmarc = dmarc::check(&self.0, dns.1, (&parsed, author), spf.as_ref(), &outputs).await;
                let entry = dmarc.as_ref().map(|dmarc| dmarc.entry.clone());
                (dmarc, entry)
            }
            None => {
                (None, Some(Entry::new(Method::Dmarc, Verdict::PermError).because("From must have exactly one domain")))
            }
        };
        let entries = spf.into_iter().chain(dkim::entries(&outputs, ignored)).chain(entry).chain(arc).collect();
        let has_list_id = parsed.headers.iter().any(|(name, _)| name.trim_ascii().eq_ignore_ascii_case(b"list-id"));
        Checked { entries, author, dmarc, sealer, has_list_id, is_too_large: false }
    }
}

/// The domain in From. With several fields, a program may show another one than was checked.
fn author(parsed: &AuthenticatedMessage<'_>) -> Option<DomainName> {
    let fields = parsed.headers.iter().filter(|(name, _)| name.trim_ascii().eq_ignore_ascii_case(b"from")).count();
    let mut domains = parsed.from.iter().map(|address| DomainName::parse(address.rsplit_once('@')?.1).ok());
    let first = domains.next()??;
    (fields == 1 && domains.all(|other| other.as_ref() == Some(&first))).then_some(first)
}
