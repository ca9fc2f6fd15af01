//! DKIM and DMARC with the crate mail-auth, which gets its DNS records from us and never queries by itself.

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

/// Verifies messages.
pub(crate) struct Verifier(MessageAuthenticator);

impl Verifier {
    pub(crate) fn new() -> Result<Self, String> {
        let mut options = ResolverOpts::default();
        (options.use_hosts_file, options.cache_size) = (ResolveHosts::Never, 0);
        let without_servers = ResolverConfig::from_name_servers(Vec::new());
        MessageAuthenticator::new(without_servers, options).map(Self).map_err(|error| error.to_string())
    }

    /// The results of SPF, if it is checked, and of DKIM and DMARC. `dns`: for the keys, and for DMARC.
    pub(crate) async fn check(
        &self,
        message: &Message,
        spf: impl Future<Output = Option<Entry>>,
        dns: (&impl Resolver, &impl Resolver),
    ) -> Vec<Entry> {
        if message.is_too_large {
            let unchecked = |method| Entry::new(method, Verdict::TempError).because("header too large");
            return spf.await.into_iter().chain([Method::Dkim, Method::Dmarc].map(unchecked)).collect();
        }
        let mut parsed = AuthenticatedMessage::parse_with_opts(&message.header, None, false).unwrap_or_default();
        let author = author(&parsed);
        let ignored = dkim::prepare(&mut parsed, message, author.as_ref());
        let (spf, keys) = futures::join!(spf, dkim::keys(dns.0, &parsed));
        let outputs = self.0.verify_dkim(Parameters::new(&parsed).with_txt_cache(&keys)).await;
        let dmarc = match &author {
            Some(author) => dmarc::check(&self.0, dns.1, (&parsed, author), spf.as_ref(), &outputs).await,
            None => Some(Entry::new(Method::Dmarc, Verdict::PermError).because("From must have exactly one domain")),
        };
        spf.into_iter().chain(dkim::entries(&outputs, ignored)).chain(dmarc).collect()
    }
}

/// The domain in From. With several fields, a program may show another one than was checked.
fn author(parsed: &AuthenticatedMessage<'_>) -> Option<DomainName> {
    let fields = parsed.headers.iter().filter(|(name, _)| name.trim_ascii().eq_ignore_ascii_case(b"from")).count();
    let mut domains = parsed.from.iter().map(|address| DomainName::parse(address.rsplit_once('@')?.1).ok());
    let first = domains.next()??;
    (fields == 1 && domains.all(|other| other.as_ref() == Some(&first))).then_some(first)
}
