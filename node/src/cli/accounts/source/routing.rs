//! The commands for the Exchange Management Shell that make Exchange share domains with this server.
//!
//! Exchange trusts all mail of an externally secured receive connector, and none of an anonymous one. The gateways send
//! both kinds, so there are two connectors, on different ports.

/// The port of the trusted connector. Exchange itself uses 25, 465, 475, 587, 717 and 2525.
const TRUSTED_PORT: u16 = 2526;

/// `second_names`: each name with the domain that it stands for.
pub(super) fn commands(hostname: &str, second_names: &[(&str, &str)]) -> Vec<String> {
    let quoted = |text: &str| format!("'{}'", text.replace('\'', "''"));
    let mut domains: Vec<&str> = second_names.iter().map(|(_, domain)| *domain).collect();
    domains.sort_unstable();
    domains.dedup();
    let names = second_names.iter().map(|(name, _)| *name);
    let spaces: Vec<String> = domains.iter().copied().chain(names.clone()).map(quoted).collect();
    let mut lines = vec!["# Exchange passes on mail for addresses that it does not have.".to_owned()];
    for domain in domains.iter().map(|domain| quoted(domain)) {
        lines.push(format!(
            "Get-AcceptedDomain | Where-Object DomainName -eq {domain} | Set-AcceptedDomain -DomainType InternalRelay"
        ));
    }
    lines.push("# Users whose mailbox is on this server are internal recipients.".to_owned());
    for name in names.map(quoted) {
        lines.push(format!("New-AcceptedDomain -Name {name} -DomainName {name} -DomainType InternalRelay"));
        lines.push(format!("New-RemoteDomain -Name {name} -DomainName {name}"));
        lines.push(format!(
            "Set-RemoteDomain -Identity {name} -IsInternal $true -TNEFEnabled $false -AllowedOOFType InternalLegacy \
             -AutoReplyEnabled $true -AutoForwardEnabled $true"
        ));
    }
    let host = quoted(hostname);
    lines.extend([
        "# Mail to this server.".to_owned(),
        format!(
            "New-SendConnector -Name 'To SecuraNET Mail' -Usage Custom -AddressSpaces {} -DNSRoutingEnabled $false -SmartHosts {host} \
             -RequireTLS $true -TlsAuthLevel DomainValidation -TlsDomain {host}",
            spaces.join(",")
        ),
        "# Mail from this server, on each Exchange server of the routes. List the addresses of all gateways.".to_owned(),
        format!("$gateways = (Resolve-DnsName {host}).IPAddress"),
        "# The route of --route carries mail from the Internet, which must stay anonymous.".to_owned(),
        "New-ReceiveConnector -Name 'From SecuraNET Mail' -TransportRole FrontendTransport -Usage Custom -Bindings '0.0.0.0:25' \
         -RemoteIPRanges $gateways -AuthMechanism Tls -RequireTLS $true -PermissionGroups AnonymousUsers"
            .to_owned(),
        format!(
            "# The route of --trusted-route carries only submitted mail, to port {TRUSTED_PORT}. Exchange takes its senders \
             for its own users, so open that port for the gateways only."
        ),
        format!(
            "New-ReceiveConnector -Name 'From SecuraNET Mail users' -TransportRole FrontendTransport -Usage Custom \
             -Bindings '0.0.0.0:{TRUSTED_PORT}' -RemoteIPRanges $gateways -AuthMechanism Tls,ExternalAuthoritative \
             -RequireTLS $true -PermissionGroups ExchangeServers"
        ),
    ]);
    lines
}
