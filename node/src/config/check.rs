//! Checks the values of `[delivery]` before the node starts. An error names the key, the problem and the remedy.
//!
//! [`Delivery::check`] checks what needs files or other settings: certificates, trust anchors, the system's resolvers and the
//! combination of routes. The limits of the worker are checked by the worker.

use std::{
    net::{IpAddr, SocketAddr},
    ops::RangeInclusive,
    time::Duration,
};

use securanet_delivery::{
    client::ClientSettings,
    dns::DnsSettings,
    route::{RouteSettings, RouterSettings},
    tls::policy::PolicySettings,
};
use securanet_gateway::model::DomainName;

use super::delivery::Delivery;

/// More repeats of a DNS query would only make each failure slower.
const DNS_REPEATS: RangeInclusive<usize> = 0..=10;
/// An entry has about 500 bytes, so the maximum is half a gibibyte.
const CACHE_ENTRIES: RangeInclusive<usize> = 1..=1_000_000;
/// A delivery must not wait longer for a DNS response.
const DNS_TIMEOUT_MAX: Duration = Duration::from_secs(60);
const MESSAGES_PER_CONNECTION: RangeInclusive<u32> = 1..=1_000_000;

/// An invalid value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct InvalidValue {
    /// The path of the key.
    pub(crate) key: String,
    /// The problem.
    pub(crate) problem: String,
    /// The remedy.
    pub(crate) remedy: String,
}

fn wrong(key: impl Into<String>, problem: impl Into<String>, remedy: &str) -> InvalidValue {
    InvalidValue { key: key.into(), problem: problem.into(), remedy: remedy.to_owned() }
}

type Checked = Result<(), InvalidValue>;

/// Returns the first invalid value.
pub(crate) fn delivery(settings: &Delivery) -> Option<InvalidValue> {
    let parts = || {
        super::egress::check(settings)?;
        dns(&settings.dns)?;
        client(&settings.client)?;
        tls(&settings.tls)?;
        routing(&settings.routing)
    };
    let of_worker = |(key, problem, remedy): (&str, String, &str)| wrong(format!("worker.{key}"), problem, remedy);
    parts().err().or_else(|| settings.worker.wrong().map(of_worker))
}

fn dns(settings: &DnsSettings) -> Checked {
    for (at, server) in settings.servers.iter().enumerate() {
        let key = format!("dns.servers[{at}]");
        target(&key, *server, "write a resolver as \"192.0.2.53:53\"")?;
    }
    within("dns.repeats", settings.repeats, &DNS_REPEATS, "give 0 to 10 (default 1)")?;
    let remedy = "give 1 to 1000000 (default 20000)";
    within("dns.cache_entries_max", settings.cache_entries_max, &CACHE_ENTRIES, remedy)?;
    if settings.timeout > DNS_TIMEOUT_MAX {
        let problem = format!("{} is out of range", settings.timeout.as_secs_f64());
        return Err(wrong("dns.timeout_seconds", problem, "give at most 60 (default 5)"));
    }
    if settings.control_names.is_empty() {
        let remedy = "give a name that always resolves, or remove the key (default the root, \".\")";
        let problem = "without one, a resolver failure would look like failures of all destinations";
        return Err(wrong("dns.control_names", problem, remedy));
    }
    Ok(())
}

fn client(settings: &ClientSettings) -> Checked {
    name("client.helo_name", &settings.helo_name)?;
    sources("client.source_addresses", &settings.source_addresses)?;
    let count = settings.messages_per_connection_max;
    let remedy = "give 1 to 1000000 (default 100)";
    within("client.messages_per_connection_max", count, &MESSAGES_PER_CONNECTION, remedy)
}

fn tls(settings: &PolicySettings) -> Checked {
    let remedy = "give 1 to 1000000 (default 10000), or set mta_sts = false";
    within("tls.mta_sts_domains_max", settings.mta_sts_domains_max, &CACHE_ENTRIES, remedy)
}

fn routing(settings: &RouterSettings) -> Checked {
    port("routing.port", Some(settings.port))?;
    for (at, own) in settings.self_names.iter().enumerate() {
        name(&format!("routing.self_names[{at}]"), own)?;
    }
    for (at, address) in settings.self_addresses.iter().enumerate() {
        if address.is_unspecified() || address.is_multicast() {
            let problem = format!("{address} is not the address of a host");
            let remedy = "give the public addresses of the gateways";
            return Err(wrong(format!("routing.self_addresses[{at}]"), problem, remedy));
        }
    }
    settings.routes.iter().enumerate().try_for_each(|(at, of)| route(&format!("routing.routes[{at}]"), of))
}

fn route(path: &str, settings: &RouteSettings) -> Checked {
    port(&format!("{path}.port"), settings.port)?;
    for (at, sender) in settings.senders.iter().enumerate() {
        // A word without a dot is more likely an incomplete address than a domain with one label.
        if !sender.contains(['@', '.']) && sender != "<>" {
            let remedy = "write ann@example.org, example.org, .example.org (all subdomains) or <> (bounces)";
            return Err(wrong(
                format!("{path}.senders[{at}]"),
                format!("{sender:?} is neither an address nor a domain"),
                remedy,
            ));
        }
    }
    for (key, texts) in [
        ("recipient_domains", &settings.recipient_domains),
        ("senders", &settings.senders),
        ("hosts", &settings.hosts),
        ("certificate_names", &settings.certificate_names),
    ] {
        if let Some(at) = texts.iter().position(|text| text.trim().is_empty()) {
            return Err(wrong(format!("{path}.{key}[{at}]"), "it is empty", "remove it, or add a value"));
        }
    }
    for (at, host) in settings.certificate_names.iter().enumerate() {
        name(&format!("{path}.certificate_names[{at}]"), host)?;
    }
    sources(&format!("{path}.source_addresses"), &settings.source_addresses)?;
    match &settings.login {
        Some(login) if login.user.is_empty() => {
            Err(wrong(format!("{path}.login.user"), "it is empty", "give the user name at the smarthost, or no login"))
        }
        Some(login) if login.password.is_empty() => {
            let remedy = "give the password at the smarthost, a password_file, or no login";
            Err(wrong(format!("{path}.login.password"), "it is empty", remedy))
        }
        _ => Ok(()),
    }
}

fn within<T: PartialOrd + std::fmt::Display>(key: &str, value: T, range: &RangeInclusive<T>, remedy: &str) -> Checked {
    if range.contains(&value) { Ok(()) } else { Err(wrong(key, format!("{value} is out of range"), remedy)) }
}

fn port(key: &str, port: Option<u16>) -> Checked {
    match port {
        Some(0) => Err(wrong(key, "port 0 cannot be connected to", "give 1 to 65535 (default 25)")),
        _ => Ok(()),
    }
}

fn name(key: &str, text: &str) -> Checked {
    let remedy = "use a host name such as mail.example.org";
    DomainName::parse(text).map(drop).map_err(|_| wrong(key, format!("{text:?} is not a host name"), remedy))
}

fn target(key: &str, server: SocketAddr, remedy: &str) -> Checked {
    let is_invalid = server.port() == 0 || server.ip().is_unspecified() || server.ip().is_multicast();
    if is_invalid { Err(wrong(key, format!("{server} is not the address of a server"), remedy)) } else { Ok(()) }
}

fn sources(key: &str, addresses: &[IpAddr]) -> Checked {
    match addresses.iter().position(|address| address.is_unspecified() || address.is_multicast()) {
        Some(at) => {
            let problem = format!("{} cannot be a source address", addresses[at]);
            Err(wrong(
                format!("{key}[{at}]"),
                problem,
                "give an address of this machine, or none to let the system choose",
            ))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str) -> Option<InvalidValue> {
        delivery(&toml::from_str(text).unwrap_or_else(|error| panic!("{text}: {error}")))
    }

    #[test]
    fn valid_values_are_accepted() {
        for text in [
            "",
            "[routing]\nport = 2525\nself_addresses = [\"192.0.2.1\"]",
            "[dns]\nservers = [\"192.0.2.53:53\"]\nrepeats = 0",
            "[[routing.routes]]\nname = \"a\"\nhosts = [\"mx.test\"]\nsenders = [\"<>\", \"a@b.test\", \".b.test\", \"b.test\"]\n\
             login = { user = \"u\", password = \"p\" }",
        ] {
            assert_eq!(found(text), None, "{text}");
        }
    }

    #[test]
    fn invalid_value_is_refused_with_key_and_remedy() {
        let route = |line: &str| format!("[[routing.routes]]\nname = \"a\"\nhosts = [\"mx.test\"]\n{line}");
        let cases = [
            ("[routing]\nport = 0".to_owned(), "routing.port", "give 1 to 65535"),
            ("[routing]\nself_names = [\"a b\"]".to_owned(), "routing.self_names[0]", "mail.example.org"),
            (
                "[routing]\nself_addresses = [\"0.0.0.0\"]".to_owned(),
                "routing.self_addresses[0]",
                "give the public addresses",
            ),
            (route("port = 0"), "routing.routes[0].port", "give 1 to 65535"),
            (route("senders = [\"a.test\", \"foo\"]"), "routing.routes[0].senders[1]", "write ann@example.org"),
            (route("recipient_domains = [\"\"]"), "routing.routes[0].recipient_domains[0]", "add a value"),
            (route("certificate_names = [\"a b\"]"), "routing.routes[0].certificate_names[0]", "mail.example.org"),
            (route("source_addresses = [\"::\"]"), "routing.routes[0].source_addresses[0]", "of this machine"),
            (route("login = { user = \"\", password = \"p\" }"), "routing.routes[0].login.user", "or no login"),
            (route("login = { user = \"u\", password = \"\" }"), "routing.routes[0].login.password", "or no login"),
            ("[dns]\nservers = [\"192.0.2.53:0\"]".to_owned(), "dns.servers[0]", "192.0.2.53:53"),
            ("[dns]\nservers = [\"0.0.0.0:53\"]".to_owned(), "dns.servers[0]", "192.0.2.53:53"),
            ("[dns]\nrepeats = 11".to_owned(), "dns.repeats", "give 0 to 10"),
            ("[dns]\ncache_entries_max = 0".to_owned(), "dns.cache_entries_max", "default 20000"),
            ("[dns]\ncache_entries_max = 1000001".to_owned(), "dns.cache_entries_max", "default 20000"),
            ("[dns]\ntimeout_seconds = 61".to_owned(), "dns.timeout_seconds", "at most 60"),
            ("[dns]\ncontrol_names = []".to_owned(), "dns.control_names", "default the root"),
            ("[client]\nhelo_name = \"\"".to_owned(), "client.helo_name", "mail.example.org"),
            (
                "[client]\nsource_addresses = [\"224.0.0.1\"]".to_owned(),
                "client.source_addresses[0]",
                "of this machine",
            ),
            (
                "[client]\nmessages_per_connection_max = 0".to_owned(),
                "client.messages_per_connection_max",
                "default 100",
            ),
            ("[tls]\nmta_sts_domains_max = 0".to_owned(), "tls.mta_sts_domains_max", "mta_sts = false"),
            ("[worker]\nconnections_max = 10001".to_owned(), "worker.connections_max", "give 1 to 10000"),
        ];
        for (text, key, remedy) in cases {
            let wrong = found(&text).unwrap_or_else(|| panic!("{text} is accepted"));
            assert_eq!(wrong.key, key, "{text}");
            assert!(wrong.remedy.contains(remedy), "{text}: {wrong:?}");
        }
    }

    #[test]
    fn values_of_wrong_type_or_range_are_not_deserialized() {
        for text in [
            "[client.timeouts]\nconnect_seconds = 0",
            "[client.timeouts]\nfinal_dot_seconds = -1",
            "[client.timeouts]\nmail_seconds = 86401",
            "[dns]\ntimeout_seconds = 0.0",
            "[routing]\nport = 65536",
            "[routing]\nfamilies = \"ipv5\"",
            "[[routing.routes]]\nname = \"a\"\ntls = \"always\"",
            "[worker]\nconnections_max = -1",
        ] {
            assert!(toml::from_str::<Delivery>(text).is_err(), "{text}");
        }
    }
}
