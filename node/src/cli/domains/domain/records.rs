//! `securanet domain dns`: the DNS records of a domain as lines of a zone file.

use anyhow::ensure;
use securanet_web::setup::Endpoint;
use serde_json::Value;

use crate::{
    api::{AdminApi, escape},
    config::{Config, Listener, ListenerProtocol, endpoints},
    terminal::text,
};

/// The services with implicit TLS and with STARTTLS (RFC 6186, RFC 8314 5.1), and their priority.
const SERVICES: [(ListenerProtocol, [&str; 2], u8); 3] = [
    (ListenerProtocol::Submission, ["submissions", "submission"], 0),
    (ListenerProtocol::Imap, ["imaps", "imap"], 0),
    (ListenerProtocol::Pop3, ["pop3s", "pop3"], 20),
];

pub(crate) async fn print(api: &AdminApi, config: &Config, name: &str) -> anyhow::Result<()> {
    ensure!(!config.listener.is_empty(), "this node has no listeners: run the command on a gateway");
    let domain = text(&api.get(&format!("/v1/domains/{}", escape(name))).await?["name"]);
    let keys = api.rows(&format!("/v1/domains/{}/dkim", escape(&domain))).await?;
    let sources = api.rows("/v1/sources").await?;
    let pairs = sources
        .iter()
        .flat_map(|source| source["second_names"].as_array().into_iter().flatten().filter_map(Value::as_str));
    let second_names: Vec<_> =
        pairs.filter_map(|pair| pair.split_once('=')).filter(|(_, of)| *of == domain).map(|(name, _)| name).collect();
    let lines = [mail(config, &domain, &keys), clients(config, &domain, &second_names)].concat();
    lines.iter().for_each(|line| println!("{line}"));
    Ok(())
}

fn endpoints_of(config: &Config, protocol: ListenerProtocol) -> Vec<Endpoint> {
    let configured = |listener: &Listener| listener.address.port();
    endpoints::offered(config, protocol)
        .into_iter()
        .map(|listener| endpoints::endpoint(config, listener, configured))
        .collect()
}

fn mail(config: &Config, domain: &str, keys: &[Value]) -> Vec<String> {
    let host = endpoints_of(config, ListenerProtocol::Smtp)
        .first()
        .map_or_else(|| config.hostname.clone(), |smtp| smtp.host.clone());
    let mut lines = vec![
        "; Mail. Add an MX record for each further site, and all other senders of the domain to the SPF record."
            .to_owned(),
        format!("{domain}. IN MX 10 {host}."),
        format!("{domain}. IN TXT \"v=spf1 mx -all\""),
        format!("_dmarc.{domain}. IN TXT \"v=DMARC1; p=none\""),
    ];
    lines.extend(keys.iter().filter_map(|key| key["zone_line"].as_str()).map(str::to_owned));
    lines.extend(keys.is_empty().then(|| format!("; There is no DKIM key yet: securanet dkim add {domain}")));
    lines
}

fn clients(config: &Config, domain: &str, second_names: &[&str]) -> Vec<String> {
    let service = |name: &str, domain: &str, priority: u8, Endpoint { host, port, .. }: &Endpoint| {
        format!("_{name}._tcp.{domain}. IN SRV {priority} 1 {port} {host}.")
    };
    let mut lines = vec!["; Mail programs.".to_owned()];
    for (protocol, [implicit, starttls], priority) in SERVICES {
        lines.extend(endpoints_of(config, protocol).iter().map(|endpoint| match endpoint.is_implicit_tls {
            true => service(implicit, domain, priority, endpoint),
            false => service(starttls, domain, priority + 10, endpoint),
        }));
    }
    let Some(https) = endpoints_of(config, ListenerProtocol::Https).into_iter().next() else {
        lines.push("; Contacts and automatic set-up need a listener with protocol = \"https\".".to_owned());
        return lines;
    };
    lines.extend([service("carddavs", domain, 0, &https), format!("_carddavs._tcp.{domain}. IN TXT \"path=/dav/\"")]);
    lines.push(
        "; Automatic set-up. The certificate must have the names of the CNAME records too, and the port must be 443."
            .to_owned(),
    );
    lines.push(format!("autoconfig.{domain}. IN CNAME {}.", https.host));
    lines.extend(
        (!second_names.is_empty())
            .then(|| format!("; Autodiscover for {domain} stays with Exchange, which refers moved users to these.")),
    );
    for name in if second_names.is_empty() { std::slice::from_ref(&domain) } else { second_names } {
        lines.extend([
            format!("autodiscover.{name}. IN CNAME {}.", https.host),
            service("autodiscover", name, 0, &https),
        ]);
    }
    lines
}
