//! DKIM, DMARC and ARC. The crate mail-auth verifies signatures; it gets fields and keys from us, and neither reads a
//! header nor queries DNS by itself.

mod arc;
mod dkim;
mod dmarc;
mod policy;
mod records;
pub(crate) mod signed;
mod tags;

use futures::future::OptionFuture;
use mail_auth::{
    MessageAuthenticator,
    hickory_resolver::config::{ResolveHosts, ResolverConfig, ResolverOpts},
};
use securanet_gateway::model::DomainName;

pub(crate) use self::dmarc::{has_record as has_dmarc_record, is_same_organisation};
use self::{dmarc::Author, signed::Repairs};
use crate::{
    Resolver, author,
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
        options.use_hosts_file = ResolveHosts::Never;
        options.cache_size = 0;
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
        let author = author::domain(message);
        let repairs = Repairs::of(message);
        let mut parsed = signed::parse(message.received_header());
        let ignored = dkim::prepare(&mut parsed, message, author.as_ref(), &repairs);
        let chain = arc::prepare(&mut parsed, message, &repairs);
        let arc = async {
            match chain {
                Ok(true) => {
                    let (arc, sealer) = arc::check(&self.0, dns.0, &parsed).await;
                    (Some(arc), sealer)
                }
                other => (other.err(), None),
            }
        };
        // None waits for another: the sender chooses most names, and may choose ones that use up the time.
        let (policy, verified, spf, (arc, sealer)) = futures::join!(
            OptionFuture::from(author.as_ref().map(|author| Author::find(dns.1, author))),
            dkim::verify(&self.0, dns.0, &parsed, message.is_repaired()),
            spf,
            arc,
        );
        let signatures = dkim::entries(verified, ignored);
        let (dmarc, entry) = match policy {
            Some(policy) => {
                let dmarc = policy.check(dns.1, spf.as_ref(), &signatures).await;
                let entry = dmarc.as_ref().map(|dmarc| dmarc.entry.clone());
                (dmarc, entry)
            }
            None => {
                (None, Some(Entry::new(Method::Dmarc, Verdict::PermError).because("From must have exactly one domain")))
            }
        };
        let entries = spf.into_iter().chain(signatures).chain(entry).chain(arc).collect();
        let has_list_id = parsed.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(b"list-id"));
        Checked { entries, author, dmarc, sealer, has_list_id, is_too_large: false }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use securanet_dns::{Kind, Value};
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::{Temporary, message::collected, resolver::Limited};

    /// The name servers of `lame.example` never respond, and the others take a moment.
    struct Zone;

    impl Resolver for Zone {
        async fn lookup(&self, name: &str, _: Kind) -> Result<Vec<Value>, Temporary> {
            sleep(Duration::from_secs(if name.ends_with("lame.example") { 3600 } else { 1 })).await;
            Ok(Vec::from_iter((name == "_dmarc.bank.example").then(|| Value::Text("v=DMARC1; p=reject".into()))))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_keys_of_an_arc_chain_do_not_hide_a_failure() {
        let tags = "a=ed25519-sha256; h=from; bh=frcCV1k9oG9oKj3dpUqdJg1PxRT2RSN/XKdLCPjaYaY=; b=AAAA";
        let set = |i| {
            format!(
                "ARC-Seal: i={i}; a=ed25519-sha256; cv=pass; d=lame.example; s=a{i}; b=AAAA\r\n\
                 ARC-Message-Signature: i={i}; d=lame.example; s=a{i}; {tags}\r\nARC-Authentication-Results: i={i}; a\r\n"
            )
        };
        let sets: String = (1..=20).map(set).collect();
        let text = format!("{sets}DKIM-Signature: v=1; d=bank.example; s=z; {tags}\r\nFrom: a@bank.example\r\n\r\n");
        let message = collected(text.as_bytes(), 100);
        let dns = Limited::new(&Zone, Instant::now() + Duration::from_secs(13));
        let spf = async { Some(Entry::new(Method::Spf, Verdict::Fail)) };
        let checked = Verifier::new().unwrap().check(&message, spf, (&dns, &dns)).await;
        let verdicts: Vec<_> = checked.entries.iter().map(|entry| entry.verdict.name()).collect();
        assert_eq!(verdicts, ["fail", "permerror", "fail", "fail"]);
    }
}
