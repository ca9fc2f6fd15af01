//! The settings of a source as an operator writes them.

use std::{collections::BTreeMap, net::IpAddr, str::FromStr};

use securanet_gateway::model::{
    DomainName,
    outbound::ROUTE_PREFIX,
    sending::Network,
    source::{Exchange, Mapping, ReaderPassword, Server, Source, SourceKind, SourceName},
};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::{ApiError, reroute};

/// Settings of a source. A new one needs `kind`, `servers`, `authority`, `reader` and `reader_password`; in a change, absent
/// fields stay, and an empty text or list removes an optional one. No `Debug`: it contains a password.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SourceSettings {
    /// `ad` or `ldap`.
    kind: Option<String>,
    /// `HOST`, `HOST:PORT`, `ldaps://HOST` or, for StartTLS, `ldap://HOST`; with `SITE=` before it, gateways of that site
    /// try it first.
    servers: Option<Vec<String>>,
    /// CA certificates of the servers, as PEM.
    authority: Option<String>,
    /// Bind name of the service account.
    reader: Option<String>,
    /// Its password.
    reader_password: Option<String>,
    /// Search base; default: the domain.
    base: Option<String>,
    /// Search filter instead of the preset.
    filter: Option<String>,
    /// DN of the group whose direct and indirect members get accounts.
    member_of: Option<String>,
    /// `FIELD=ATTRIBUTE` for each attribute that differs from the preset.
    attributes: Option<Vec<String>>,
    /// Name of the route to Exchange.
    route: Option<String>,
    /// Name of a second route to Exchange, only for mail that was submitted here; an empty text removes it.
    trusted_route: Option<String>,
    /// Networks from which Exchange connects.
    exchange_networks: Option<Vec<String>>,
    /// SHA-256 fingerprints of Exchange's TLS client certificates.
    exchange_certificates: Option<Vec<String>>,
    /// `NAME` or `NAME=DOMAIN`: Exchange routes mail for a local domain, by default the parent of `NAME`, here by this name.
    second_names: Option<Vec<String>>,
}

impl SourceSettings {
    /// `routes` are those of this node, if it delivers mail.
    pub(super) fn into_new(self, name: SourceName, routes: Option<&[String]>) -> Result<Source, ApiError> {
        if [&self.kind, &self.authority, &self.reader, &self.reader_password].contains(&&None) || self.servers.is_none()
        {
            return Err(ApiError::unprocessable(
                "a new source needs kind, servers, authority, reader and reader_password",
            ));
        }
        let empty = Source {
            name,
            kind: SourceKind::Ldap,
            servers: Vec::new(),
            authority: String::new(),
            reader: String::new(),
            reader_password: ReaderPassword::new(String::new()),
            mapping: Mapping::default(),
            exchange: Exchange::default(),
        };
        self.apply(empty, routes)
    }

    /// The trusted route after this change, given the `ordinary` and `trusted` routes before it. Mail from the Internet
    /// must never take it.
    pub(super) fn trusted_route(
        &self,
        ordinary: Option<&str>,
        trusted: Option<&str>,
        routes: Option<&[String]>,
    ) -> Result<Option<String>, ApiError> {
        let trusted = match self.trusted_route.as_deref().map(str::trim) {
            None => trusted.map(str::to_owned),
            Some("") => None,
            Some(name) => Some(route(name, routes)?),
        };
        let changed = self.route.as_deref().map(|name| route(name.trim(), routes)).transpose()?;
        let ordinary = changed.as_deref().or(ordinary);
        if trusted.is_some() && (ordinary.is_none() || ordinary == trusted.as_deref()) {
            return Err(ApiError::unprocessable("the trusted route must not carry mail from the Internet")
                .remedy("give --route and --trusted-route two different routes"));
        }
        Ok(trusted)
    }

    pub(super) fn apply(self, before: Source, routes: Option<&[String]>) -> Result<Source, ApiError> {
        let optional = |new: Option<String>, old| {
            new.map_or(old, |text| Some(text.trim().to_owned()).filter(|text| !text.is_empty()))
        };
        let mapping = Mapping {
            base: self.base.map_or(before.mapping.base, |base| base.trim().to_owned()),
            filter: optional(self.filter, before.mapping.filter),
            member_of: optional(self.member_of, before.mapping.member_of),
            attributes: each(self.attributes, attribute)?.map_or(before.mapping.attributes, BTreeMap::from_iter),
            netbios: before.mapping.netbios,
        };
        let exchange = Exchange {
            route: self.route.map(|name| route(name.trim(), routes)).transpose()?.or(before.exchange.route),
            networks: each(self.exchange_networks, network)?.unwrap_or(before.exchange.networks),
            certificates: each(self.exchange_certificates, parsed)?.unwrap_or(before.exchange.certificates),
            second_names: each(self.second_names, second_name)?
                .map_or(before.exchange.second_names, BTreeMap::from_iter),
        };
        if exchange.route.is_some() && exchange.networks.is_empty() && exchange.certificates.is_empty() {
            return Err(ApiError::unprocessable("mail from Exchange must be recognised, or it could loop")
                .remedy("give --exchange-network or --exchange-certificate together with --route"));
        }
        Ok(Source {
            name: before.name,
            kind: self.kind.as_deref().map_or(Ok(before.kind), kind)?,
            servers: each(self.servers, server)?.unwrap_or(before.servers),
            authority: self.authority.unwrap_or(before.authority),
            reader: self.reader.map_or(before.reader, |reader| reader.trim().to_owned()),
            reader_password: self.reader_password.map_or(before.reader_password, ReaderPassword::new),
            mapping,
            exchange,
        })
    }
}

fn each<T>(texts: Option<Vec<String>>, parse: fn(&str) -> Result<T, ApiError>) -> Result<Option<Vec<T>>, ApiError> {
    texts
        .map(|texts| texts.iter().map(|text| text.trim()).filter(|text| !text.is_empty()).map(parse).collect())
        .transpose()
}

fn parsed<T: FromStr<Err: ToString>>(text: &str) -> Result<T, ApiError> {
    text.parse().map_err(ApiError::unprocessable)
}

fn kind(text: &str) -> Result<SourceKind, ApiError> {
    match text.trim().to_ascii_lowercase().as_str() {
        "ad" => Ok(SourceKind::ActiveDirectory),
        "ldap" => Ok(SourceKind::Ldap),
        _ => Err(ApiError::unprocessable(format!("{text:?} is not a kind of source")).remedy("use ad or ldap")),
    }
}

fn server(text: &str) -> Result<Server, ApiError> {
    let invalid = || {
        ApiError::unprocessable(format!("{text:?} is not a server"))
            .remedy("write dc1.corp.example, dc1.corp.example:636, ldap://dc1.corp.example for StartTLS, or SITE=dc1.corp.example")
    };
    let lower = text.to_ascii_lowercase();
    let (site, url) = lower.split_once('=').map_or((None, lower.as_str()), |(site, url)| (Some(site), url));
    let (start_tls, rest) = match url.split_once("://") {
        None => (false, url),
        Some((scheme @ ("ldap" | "ldaps"), rest)) => (scheme == "ldap", rest.trim_end_matches('/')),
        Some(_) => return Err(invalid()),
    };
    let (host, port) = match rest.rsplit_once(':').filter(|(host, _)| !host.contains(':') || host.ends_with(']')) {
        Some((host, port)) => (host, port.parse().map_err(|_| invalid())?),
        None => (rest, if start_tls { 389 } else { 636 }),
    };
    let host = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => address.to_string(),
        Err(_) => DomainName::parse(host.trim_end_matches('.')).map_err(|_| invalid())?.to_string(),
    };
    Ok(Server { host, port, start_tls, site: site.map(parsed).transpose()? })
}

/// Whether it names a field of level 7. A gateway of an older release would refuse all logins at such a source.
pub(super) fn maps_newer_field(mapping: &Mapping) -> bool {
    const FIELDS: [&str; 8] = [
        "forward-address",
        "hidden-members",
        "moderated",
        "primary-group",
        "refused-groups",
        "refused-senders",
        "size-limit",
        "unique-members",
    ];
    FIELDS.into_iter().any(|field| mapping.attributes.contains_key(field))
}

fn attribute(text: &str) -> Result<(String, String), ApiError> {
    let (field, name) =
        text.split_once('=').ok_or_else(|| ApiError::unprocessable(format!("{text:?} is not FIELD=ATTRIBUTE")))?;
    Ok((field.trim().to_ascii_lowercase(), name.trim().to_owned()))
}

fn route(name: &str, routes: Option<&[String]>) -> Result<String, ApiError> {
    let name = name.strip_prefix(ROUTE_PREFIX).unwrap_or(name);
    reroute::destination_of(&format!("{ROUTE_PREFIX}{name}"), routes).map(|_| name.to_owned())
}

fn network(text: &str) -> Result<Network, ApiError> {
    match parsed::<Network>(text)?.to_canonical() {
        all if all.is_everything() => {
            Err(ApiError::unprocessable(format!("with {text}, each client would count as Exchange")))
        }
        network => Ok(network),
    }
}

fn second_name(text: &str) -> Result<(DomainName, DomainName), ApiError> {
    let parent = || text.split_once('.').map(|(_, parent)| (text, parent));
    let (name, domain) = text.split_once('=').or_else(parent).unwrap_or((text, ""));
    Ok((DomainName::parse(name)?, DomainName::parse(domain)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_that_older_gateways_refuse_is_recognised() {
        for (text, expected) in [(" Moderated =", true), ("size-limit=maxSize", true), ("mail=moderated", false)] {
            let mapping = Mapping { attributes: attribute(text).into_iter().collect(), ..Mapping::default() };
            assert_eq!(maps_newer_field(&mapping), expected, "{text}");
        }
    }

    #[test]
    fn server_is_accepted_in_the_usual_spellings() {
        for (text, expected) in [
            ("DC1.Corp.example.", "ldaps://dc1.corp.example:636"),
            ("dc1.corp.example:3269", "ldaps://dc1.corp.example:3269"),
            ("LDAP://dc1.corp.example/", "ldap://dc1.corp.example:389"),
            ("north=ldaps://192.0.2.1", "ldaps://192.0.2.1:636"),
            ("2001:db8::1", "ldaps://[2001:db8::1]:636"),
            ("ldap://[2001:db8::1]:10389", "ldap://[2001:db8::1]:10389"),
        ] {
            assert_eq!(server(text).map(|server| server.to_string()).ok().as_deref(), Some(expected));
        }
        for text in ["http://dc1", "dc1:x", "dc 1", "ldap://dc1/dc=corp", "=dc1", ":636"] {
            assert!(server(text).is_err(), "{text}");
        }
    }
}
