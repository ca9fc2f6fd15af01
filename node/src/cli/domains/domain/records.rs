//! `securanet domain dns`: the DNS records of a domain as lines of a zone file.

use anyhow::ensure;
use ipnet::IpNet;
use securanet_admin::{GatewayProfile, PublicService};
use serde_json::Value;

use crate::{
    api::{AdminApi, escape},
    status::domain_check::Egress,
    terminal::text,
};

/// The services with implicit TLS and with STARTTLS (RFC 6186, RFC 8314 5.1), and their priority.
const SERVICES: [(&str, [&str; 2], u8); 3] =
    [("submission", ["submissions", "submission"], 0), ("imap", ["imaps", "imap"], 0), ("pop3", ["pop3s", "pop3"], 20)];
/// RFC 1035 3.3: the length of one string of a TXT record.
const STRING_BYTES_MAX: usize = 255;

pub(crate) async fn print(api: &AdminApi, gateway: &GatewayProfile, name: &str) -> anyhow::Result<()> {
    ensure!(!gateway.services.is_empty(), "the gateway has no listener for other servers or for mail programs");
    let domain = text(&api.get(&format!("/v1/domains/{}", escape(name))).await?["name"]);
    let keys = api.rows(&format!("/v1/domains/{}/dkim", escape(&domain))).await?;
    let sources = api.rows("/v1/sources").await?;
    let pairs = sources
        .iter()
        .flat_map(|source| source["second_names"].as_array().into_iter().flatten().filter_map(Value::as_str));
    let second_names: Vec<_> =
        pairs.filter_map(|pair| pair.split_once('=')).filter(|(_, of)| *of == domain).map(|(name, _)| name).collect();
    let lines = [mail(gateway, &domain, &keys)?, clients(gateway, &domain, &second_names)].concat();
    lines.iter().for_each(|line| println!("{line}"));
    Ok(())
}

fn services_of<'a>(gateway: &'a GatewayProfile, protocol: &'a str) -> impl Iterator<Item = &'a PublicService> {
    gateway.services.iter().filter(move |service| service.protocol == protocol)
}

fn mail(gateway: &GatewayProfile, domain: &str, keys: &[Value]) -> anyhow::Result<Vec<String>> {
    let host = services_of(gateway, "smtp").next().map_or(&gateway.hostname, |smtp| &smtp.host);
    let mut lines = vec![
        "; Mail. Add an MX record for each further site, and all other senders of the domain to the SPF record."
            .to_owned(),
        format!("{domain}. IN MX 10 {host}."),
    ];
    lines.extend(spf(gateway, domain)?);
    lines.push(format!("_dmarc.{domain}. IN TXT \"v=DMARC1; p=none\""));
    lines.extend(keys.iter().filter_map(|key| key["zone_line"].as_str()).map(str::to_owned));
    lines.extend(keys.is_empty().then(|| format!("; There is no DKIM key yet: securanet dkim add {domain}")));
    Ok(lines)
}

/// The SPF record, after a comment if it rests on an assumption.
fn spf(gateway: &GatewayProfile, domain: &str) -> anyhow::Result<Vec<String>> {
    let egress = Egress::configured(gateway)?;
    let mut lines = Vec::from_iter(egress.private_warning().map(|warning| format!("; {warning}.")));
    let Egress { mut networks, includes, unknown_route, .. } = egress;
    let mut terms = vec!["v=spf1".to_owned()];
    if let Some(route) = unknown_route {
        lines.push(format!(
            "; This SPF record lacks the smarthost of the route {route}: set delivery.egress_spf_includes or \
             delivery.egress_addresses."
        ));
    } else if networks.is_empty() && gateway.smarthost_route.is_none() {
        lines.push(
            "; If mail leaves from other addresses than those of the MX hosts, as behind NAT, set \
             delivery.egress_addresses."
                .to_owned(),
        );
    }
    if networks.is_empty() {
        terms.push("mx".to_owned());
        networks.extend(gateway.source_addresses.iter().copied().map(IpNet::from));
    }
    terms.extend(networks.iter().map(mechanism));
    terms.extend(includes.iter().map(|name| format!("include:{name}")));
    terms.push("-all".to_owned());
    // Receivers join the strings without a space (RFC 7208 3.3).
    let record = terms.join(" ");
    let strings: Vec<_> = record.as_bytes().chunks(STRING_BYTES_MAX).map(String::from_utf8_lossy).collect();
    lines.push(format!("{domain}. IN TXT \"{}\"", strings.join("\" \"")));
    Ok(lines)
}

fn mechanism(network: &IpNet) -> String {
    let name = if network.addr().is_ipv4() { "ip4" } else { "ip6" };
    if network.prefix_len() == network.max_prefix_len() {
        format!("{name}:{}", network.addr())
    } else {
        format!("{name}:{network}")
    }
}

fn clients(gateway: &GatewayProfile, domain: &str, second_names: &[&str]) -> Vec<String> {
    let service = |name: &str, domain: &str, priority: u8, PublicService { host, port, .. }: &PublicService| {
        format!("_{name}._tcp.{domain}. IN SRV {priority} 1 {port} {host}.")
    };
    let mut lines = vec!["; Mail programs.".to_owned()];
    for (protocol, [implicit, starttls], priority) in SERVICES {
        lines.extend(services_of(gateway, protocol).map(|offered| match offered.implicit_tls {
            true => service(implicit, domain, priority, offered),
            false => service(starttls, domain, priority + 10, offered),
        }));
    }
    let Some(https) = services_of(gateway, "https").next() else {
        lines.push("; Contacts and automatic set-up need a listener with protocol = \"https\".".to_owned());
        return lines;
    };
    lines.extend([service("carddavs", domain, 0, https), format!("_carddavs._tcp.{domain}. IN TXT \"path=/dav/\"")]);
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
            service("autodiscover", name, 0, https),
        ]);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{config::Config, status::gateway_profile};

    const SMARTHOST: &str = "[[delivery.routing.routes]]\nname = 'relay'\nhosts = ['smtp.relay.example']\n";

    /// The lines for SPF of a node with these settings in `[delivery]`.
    fn spf_of(settings: &str) -> Vec<String> {
        let folder = tempfile::tempdir().expect("folder");
        let path = folder.path().join("node.toml");
        std::fs::write(&path, format!("data_directory = 'data'\n[delivery]\n{settings}")).expect("file");
        spf(&gateway_profile::of(&Config::load(&path).expect(settings)), "a.example").expect("valid")
    }

    #[test]
    fn spf_record_has_the_addresses_from_which_mail_leaves() {
        let includes = format!("egress_spf_includes = ['_spf.relay.example']\n{SMARTHOST}");
        for (settings, comment, terms) in [
            ("", Some("behind NAT"), "mx"),
            ("client.source_addresses = ['192.0.2.9', 'fd00::9']", Some("behind NAT"), "mx ip4:192.0.2.9"),
            ("egress_addresses = ['2001:db8::1', '198.51.100.0/29']", None, "ip4:198.51.100.0/29 ip6:2001:db8::1"),
            ("egress_addresses = ['10.0.0.5']", Some("10.0.0.5 is a private address"), "ip4:10.0.0.5"),
            ("client.source_addresses = ['100.64.0.9']", Some("behind NAT"), "mx"),
            (SMARTHOST, Some("lacks the smarthost of the route relay"), "mx"),
            (&includes, None, "mx include:_spf.relay.example"),
        ] {
            let mut lines = spf_of(settings);
            assert_eq!(lines.pop(), Some(format!("a.example. IN TXT \"v=spf1 {terms} -all\"")));
            assert_eq!(lines.len(), usize::from(comment.is_some()), "{lines:?}");
            assert!(comment.is_none_or(|comment| lines[0].contains(comment)), "{lines:?}");
        }
    }

    #[test]
    fn rfc_7208_3_3_long_record_is_split_into_strings() {
        let addresses: Vec<_> = (100..130).map(|last| format!("192.0.2.{last}")).collect();
        let line = spf_of(&format!("egress_addresses = {addresses:?}")).remove(0);
        let strings: Vec<_> = line.split('"').skip(1).step_by(2).collect();
        assert!(strings.iter().all(|string| string.len() <= STRING_BYTES_MAX), "{line}");
        assert_eq!(strings.concat(), format!("v=spf1 ip4:{} -all", addresses.join(" ip4:")));
    }
}
