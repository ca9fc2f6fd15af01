//! Route lookup: the hosts that receive the mail of a destination, and their order.
//!
//! Without a configured route, DNS decides: MX records by preference, hosts of equal preference in random order, or the
//! domain itself if there is no MX record. DNS must not direct mail back to this server or into its private networks.
//! Configured routes override DNS; the first match applies, and hosts that a route names by address may be anywhere.
//!
//! An address literal (RFC 5321 4.1.3) needs no DNS and has no TLS policy: it is one host with one address, under the
//! same address rules. If these forbid the address, the mail is returned at once.

mod address;
mod hop;
mod pattern;
mod selection;
mod settings;
#[cfg(test)]
mod tests;
mod times;

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use securanet_gateway::model::{DomainName, HostLiteral, RecipientAddress, ReversePath, outbound::Outcome};

pub use hop::{Hop, Login, TlsDemand};
use pattern::{DomainPattern, SenderPattern};
pub use securanet_gateway::model::outbound::ROUTE_PREFIX;
use selection::Selection;
use settings::Smarthost;
pub use settings::{Families, LoginSettings, RouteSettings, RouterSettings, TlsSetting};
pub use times::{Times, TimesSettings};

use crate::{
    dns::{Dns, DnsFailure, HostAddresses},
    settings::SettingsError,
    tls::policy::{Policies, PolicyQuery},
};

/// Maximum number of hosts that are tried in one attempt.
pub const HOPS_MAX: usize = 10;

/// Finds the hosts of destinations.
pub struct Router {
    dns: Dns,
    selection: Arc<Selection>,
    port: u16,
    routes: Vec<Route>,
    policies: Policies,
}

struct Route {
    settings: RouteSettings,
    recipient_domains: Vec<DomainPattern>,
    senders: Vec<SenderPattern>,
    hosts: Vec<Smarthost>,
    login: Option<Arc<Login>>,
    times: Times,
}

/// The reason for which a destination has no usable host.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RouteFailure {
    /// The DNS lookup failed or found no host.
    #[error(transparent)]
    Dns(#[from] DnsFailure),
    /// The best MX host is this server, which does not host the domain (RFC 5321 5.1).
    #[error("mail for {0} loops back to myself: the best MX host is this server")]
    LoopsBack(String),
    /// All addresses of its hosts are forbidden.
    #[error("the mail hosts of {0} have no allowed address")]
    NoUsableAddress(String),
    /// An address literal that is forbidden.
    #[error("mail to {host} is not allowed: {why}")]
    ForbiddenAddress {
        /// The address literal.
        host: String,
        /// The cause.
        why: String,
    },
    /// No host meets the requirements of DANE, MTA-STS or a route.
    #[error("no usable mail host for {destination}: {why}")]
    Tls {
        /// The destination.
        destination: String,
        /// The cause.
        why: String,
    },
    /// The route does not exist on this node or has no address, or the destination is invalid: a local error.
    #[error("{0}")]
    NoRoute(String),
}

/// Retry interval after a local error.
const LOCAL_ERROR_PAUSE_SECONDS: u32 = 60;

impl RouteFailure {
    /// The outcome for the recipients.
    #[must_use]
    pub const fn outcome(&self) -> Outcome {
        match self {
            // A domain without a mail host is as useless as a missing one, and as rarely repaired within days.
            Self::Dns(DnsFailure::NoSuchDomain(_) | DnsFailure::NoMailHost(_)) => Outcome::NoSuchDomain,
            Self::Dns(DnsFailure::NullMx(_)) | Self::LoopsBack(_) | Self::ForbiddenAddress { .. } => Outcome::Permanent,
            Self::Dns(DnsFailure::Temporary { .. }) | Self::NoUsableAddress(_) => Outcome::TemporaryDns,
            Self::Tls { .. } => Outcome::TemporaryTls,
            Self::Dns(DnsFailure::ResolverUnavailable(_)) | Self::NoRoute(_) => {
                Outcome::NotTried { again_after: LOCAL_ERROR_PAUSE_SECONDS }
            }
        }
    }

    /// The status code (RFC 3463, RFC 7505 4.2).
    #[must_use]
    pub const fn status(&self) -> (u8, u16, u16) {
        match self {
            Self::Dns(DnsFailure::NoSuchDomain(_)) => (4, 1, 2),
            Self::Dns(DnsFailure::NullMx(_)) => (5, 1, 10),
            Self::LoopsBack(_) => (5, 4, 6),
            Self::ForbiddenAddress { .. } => (5, 1, 2),
            Self::Dns(DnsFailure::NoMailHost(_)) | Self::NoUsableAddress(_) | Self::NoRoute(_) => (4, 4, 4),
            Self::Dns(DnsFailure::Temporary { .. } | DnsFailure::ResolverUnavailable(_)) => (4, 4, 3),
            Self::Tls { .. } => (4, 7, 5),
        }
    }
}

/// Decides whether an address may be contacted.
pub(crate) type Reach = Arc<dyn Fn(IpAddr) -> bool + Send + Sync>;

impl Router {
    /// Parses the routes.
    ///
    /// # Errors
    /// [`SettingsError`] with the route and the correction.
    pub fn new(settings: RouterSettings, dns: Dns, policies: Policies) -> Result<Self, SettingsError> {
        let selection = Arc::new(Selection::new(&settings)?);
        let routes: Vec<Route> = settings
            .routes
            .into_iter()
            .enumerate()
            .map(|(at, route)| Route::new(at, route))
            .collect::<Result<_, _>>()?;
        for (at, route) in routes.iter().enumerate() {
            if routes[..at].iter().any(|before| before.settings.name == route.settings.name) {
                return Err(route.wrong("two routes have this name"));
            }
        }
        Ok(Self { dns, selection, port: settings.port, routes, policies })
    }

    /// Decides whether this server may connect to an address that comes from DNS.
    pub(crate) fn reach(&self) -> Reach {
        let selection = self.selection.clone();
        Arc::new(move |address| selection.may_reach(address))
    }

    /// The destination under which mail for a recipient waits: `route:NAME` if the matching route has hosts, otherwise
    /// the recipient's domain or address literal.
    #[must_use]
    pub fn destination_of(&self, sender: &ReversePath, recipient: &RecipientAddress) -> String {
        let host = recipient.host();
        match self.routes.iter().find(|route| route.fits(&host, Some(sender))) {
            Some(route) if !route.hosts.is_empty() => format!("{ROUTE_PREFIX}{}", route.settings.name),
            _ => host,
        }
    }

    /// The hosts of a destination in the order in which they are tried, between one and [`HOPS_MAX`]. Routes by sender
    /// are found only by [`Self::destination_of`]. `fresh`: ignore cached negative DNS answers.
    ///
    /// # Errors
    /// [`RouteFailure`].
    pub async fn route(&self, destination: &str, fresh: bool) -> Result<Vec<Hop>, RouteFailure> {
        self.find(destination, fresh, true).await
    }

    /// The same for mail that ignores the destination's own TLS requirements: TLS reports (RFC 8460 3), and messages
    /// with `TLS-Required: No` (RFC 8689 3). Otherwise the destination would never learn that nobody can meet them. TLS
    /// settings of configured routes apply. The sessions are not counted.
    ///
    /// # Errors
    /// [`RouteFailure`].
    pub async fn route_without_policy(&self, destination: &str, fresh: bool) -> Result<Vec<Hop>, RouteFailure> {
        self.find(destination, fresh, false).await
    }

    async fn find(&self, destination: &str, fresh: bool, applies_policy: bool) -> Result<Vec<Hop>, RouteFailure> {
        let named = destination.strip_prefix(ROUTE_PREFIX);
        let route = self.route_of(destination);
        let no_route = || {
            RouteFailure::NoRoute(match named {
                Some(name) => format!("route {name:?} is not configured on this node"),
                None => format!("{destination:?} is not a domain, address literal or route"),
            })
        };
        match route {
            Some(route) if !route.hosts.is_empty() => self.smarthosts(destination, route, applies_policy).await,
            _ if named.is_some() => Err(no_route()),
            _ if destination.starts_with('[') => {
                let host = HostLiteral::parse(destination).map_err(|_| no_route())?;
                self.literal(host.canonical(), route).map(|hop| vec![hop])
            }
            _ => {
                let domain = DomainName::parse(destination).map_err(|_| no_route())?;
                self.mail_hosts(&domain, route, fresh, applies_policy).await
            }
        }
    }

    fn route_of(&self, destination: &str) -> Option<&Route> {
        match destination.strip_prefix(ROUTE_PREFIX) {
            Some(name) => self.routes.iter().find(|route| route.settings.name == name),
            None => self.routes.iter().find(|route| route.fits(destination, None)),
        }
    }

    /// The retry times of a destination's route, if the route has any.
    #[must_use]
    pub fn times(&self, destination: &str) -> Option<Times> {
        self.route_of(destination).map(|route| &route.times).filter(|times| !times.are_none()).cloned()
    }

    async fn mail_hosts(
        &self,
        domain: &DomainName,
        route: Option<&Route>,
        fresh: bool,
        applies_policy: bool,
    ) -> Result<Vec<Hop>, RouteFailure> {
        let found = match self.dns.mail_hosts(domain, fresh).await {
            Err(failure @ DnsFailure::Temporary { is_bogus: true, .. }) if applies_policy => {
                self.policies.bogus(domain, "", &failure.to_string());
                return Err(failure.into());
            }
            found => found?,
        };
        for host in found.hosts.iter().filter(|host| applies_policy && host.addresses.are_bogus) {
            self.policies.bogus(domain, &host.name, "its addresses are bogus");
        }
        let mx_secure = found.secure;
        let port = route.and_then(|route| route.settings.port).unwrap_or(self.port);
        let mut hops = Vec::new();
        for host in self.selection.select(domain.as_str(), found.hosts)? {
            let addresses = host.addresses.addresses.iter().map(|address| SocketAddr::new(*address, port));
            let mut hop = Hop::new(host.name.clone(), addresses.collect());
            hop.is_name_confirmed = found.implicit || mx_secure;
            let named = route.is_some_and(|route| route.condition(&mut hop));
            hops.push((hop, host.addresses, named));
        }
        let query = PolicyQuery { domain, mx_secure, applies_policy, reach: self.reach() };
        self.policies.apply(&self.dns, &query, hops).await
    }

    /// The host of an address literal. A route for this literal allows any address.
    fn literal(&self, host: HostLiteral, route: Option<&Route>) -> Result<Hop, RouteFailure> {
        let name = host.to_string();
        self.selection.admit(host, route.is_some_and(|route| route.names(&name)))?;
        let port = route.and_then(|route| route.settings.port).unwrap_or(self.port);
        let mut hop = Hop::new(name, vec![SocketAddr::new(host.ip(), port)]);
        if let Some(route) = route {
            route.condition(&mut hop);
        }
        match hop.tls {
            TlsDemand::Dane { .. } => Err(RouteFailure::Tls {
                destination: hop.name,
                why: "DANE is required, but an address literal has no TLSA records".to_owned(),
            }),
            _ => Ok(hop),
        }
    }

    async fn smarthosts(
        &self,
        destination: &str,
        route: &Route,
        applies_policy: bool,
    ) -> Result<Vec<Hop>, RouteFailure> {
        let mut smarthosts = Vec::new();
        let mut failure = RouteFailure::NoUsableAddress(destination.to_owned());
        for host in route.hosts.iter().take(HOPS_MAX) {
            let (name, addresses, port) = match host {
                Smarthost::Address(address, port) => {
                    let name = format!("[{address}]");
                    let addresses = vec![*address];
                    let found = HostAddresses { addresses, secure: false, are_bogus: false, canonical: name.clone() };
                    (name, Ok(found), *port)
                }
                Smarthost::Name(name, port) => (name.clone(), self.dns.host_addresses(name, false).await, *port),
            };
            let port = port.or(route.settings.port).unwrap_or(self.port);
            match addresses {
                Ok(mut found) => {
                    found.addresses.retain(|address| self.selection.families.has(*address));
                    if found.addresses.is_empty() {
                        continue;
                    }
                    let addresses = found.addresses.iter().map(|address| SocketAddr::new(*address, port));
                    let mut hop = Hop::new(name, addresses.collect());
                    let by_route = route.condition(&mut hop);
                    smarthosts.push((hop, found, by_route));
                }
                Err(dead @ DnsFailure::ResolverUnavailable(_)) => return Err(dead.into()),
                // A smarthost that does not exist is a configuration error, not an invalid recipient.
                Err(DnsFailure::NoSuchDomain(name) | DnsFailure::NoMailHost(name) | DnsFailure::NullMx(name)) => {
                    failure = RouteFailure::NoRoute(format!("{destination}: smarthost {name} has no address"));
                }
                Err(temporary) => failure = temporary.into(),
            }
        }
        match self.policies.apply_to_route(&self.dns, smarthosts, applies_policy, self.reach()).await {
            Ok(hops) if hops.is_empty() => Err(failure),
            hops => hops,
        }
    }
}

impl Hop {
    /// A host without special requirements.
    #[must_use]
    pub const fn new(name: String, addresses: Vec<SocketAddr>) -> Self {
        Self {
            name,
            is_name_confirmed: true,
            addresses,
            tls: TlsDemand::Opportunistic,
            implicit_tls: false,
            auth: None,
            route: None,
            source_addresses: Vec::new(),
            helo_name: None,
            tls_reason: None,
            tls_subject: None,
        }
    }
}

impl Route {
    fn new(at: usize, settings: RouteSettings) -> Result<Self, SettingsError> {
        let name = settings.name.clone();
        let named = (1..=64).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        if !named {
            let why = "the name must have 1 to 64 letters, digits, - _ .".to_owned();
            return Err(SettingsError::Route { route: format!("number {}", at + 1), why });
        }
        let wrong = |why: String| SettingsError::Route { route: name.clone(), why };
        let route = Self {
            recipient_domains: parse(&settings.recipient_domains, DomainPattern::parse).map_err(wrong)?,
            senders: parse(&settings.senders, SenderPattern::parse).map_err(wrong)?,
            hosts: parse(&settings.hosts, Smarthost::parse).map_err(wrong)?,
            login: settings.login.as_ref().map(|login| {
                let password = login.password.clone().into();
                Arc::new(Login { user: login.user.clone(), password })
            }),
            times: Times::parse(&settings.queue).map_err(wrong)?,
            settings,
        };
        route.check()
    }

    fn check(self) -> Result<Self, SettingsError> {
        let settings = &self.settings;
        let plain = matches!(settings.tls, Some(TlsSetting::Never));
        if self.hosts.is_empty() && !self.senders.is_empty() {
            return Err(self.wrong("a route by sender needs hosts"));
        }
        if self.hosts.is_empty() && self.login.is_some() {
            return Err(self.wrong("a login needs smarthosts: set hosts"));
        }
        if settings.implicit_tls && plain {
            return Err(self.wrong("implicit_tls and tls = \"never\" exclude each other"));
        }
        if !settings.certificate_names.is_empty() && !matches!(settings.tls, None | Some(TlsSetting::Verified)) {
            return Err(self.wrong("certificate_names need tls = \"verified\""));
        }
        if settings.helo_name.as_ref().is_some_and(|name| DomainName::parse(name).is_err()) {
            return Err(self.wrong("helo_name is not a valid host name"));
        }
        Ok(self)
    }

    fn wrong(&self, why: &str) -> SettingsError {
        SettingsError::Route { route: self.settings.name.clone(), why: why.to_owned() }
    }

    /// Whether the route applies to this domain or address literal and to the sender. Without a sender: whether it
    /// applies to all senders.
    fn fits(&self, domain: &str, sender: Option<&ReversePath>) -> bool {
        let domain_fits =
            self.recipient_domains.is_empty() || self.recipient_domains.iter().any(|pattern| pattern.fits(domain));
        let sender_fits = self.senders.is_empty()
            || sender.is_some_and(|sender| self.senders.iter().any(|pattern| pattern.fits(sender)));
        domain_fits && sender_fits
    }

    /// Whether the route lists this destination itself, not only a pattern that includes it.
    fn names(&self, destination: &str) -> bool {
        self.recipient_domains.iter().any(|pattern| pattern.is(destination))
    }

    /// Applies the route's settings to a host. Returns whether they include TLS requirements.
    fn condition(&self, hop: &mut Hop) -> bool {
        let settings = &self.settings;
        hop.auth.clone_from(&self.login);
        hop.route = Some(settings.name.clone());
        hop.source_addresses.clone_from(&settings.source_addresses);
        hop.helo_name.clone_from(&settings.helo_name);
        hop.implicit_tls = settings.implicit_tls;
        let names = if settings.certificate_names.is_empty() {
            vec![hop.name.clone()]
        } else {
            hop.is_name_confirmed = true;
            settings.certificate_names.clone()
        };
        // A password must be sent only to a verified server.
        let default = if self.login.is_some() || !settings.certificate_names.is_empty() {
            Some(TlsSetting::Verified)
        } else {
            settings.implicit_tls.then_some(TlsSetting::Encrypted)
        };
        let Some(tls) = settings.tls.or(default) else { return false };
        hop.tls = match tls {
            TlsSetting::Never => TlsDemand::Never,
            TlsSetting::Opportunistic if !settings.implicit_tls => TlsDemand::Opportunistic,
            TlsSetting::Opportunistic | TlsSetting::Encrypted => TlsDemand::Encrypted,
            TlsSetting::Verified => TlsDemand::Verified(names),
            TlsSetting::Dane => TlsDemand::Dane { records: Arc::new([]), names },
        };
        hop.tls_reason = Some(format!("route {}", settings.name));
        true
    }
}

fn parse<T>(texts: &[String], read: impl Fn(&str) -> Result<T, String>) -> Result<Vec<T>, String> {
    texts.iter().map(|text| read(text)).collect()
}
