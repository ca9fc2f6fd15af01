//! A store with three gateways, and clients with any address.

use std::time::Duration;

use securanet_tests::{
    dialogue::Dialogue,
    server::{Options, Server, address},
};

pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// An IMAP listener behind a load balancer.
const PROXIED: &str = "[[listener]]\nname = 'proxied'\nprotocol = 'imap'\naddress = '127.0.0.1:0'\ntls = 'none'\n\
                       proxy_networks = ['127.0.0.1/32']\ntrusted_networks = ['0.0.0.0/0', '::/0']\n";

pub(crate) fn options(config: &str) -> Options {
    Options { config: format!("{config}{PROXIED}"), ..Options::default() }
}

pub(crate) fn gateways(store: &Server, options: &Options) -> Vec<Server> {
    ["a", "b", "c"].map(|name| store.start_gateway(name, options.clone()).unwrap()).into()
}

/// `None` if the client is turned away.
pub(crate) fn connect(gateway: &Server, client: &str) -> Option<Dialogue> {
    let mut imap = Dialogue::connect_within(gateway.address("proxied"), PATIENCE).unwrap();
    let (family, server) = if client.contains(':') { (6, "::1") } else { (4, "127.0.0.1") };
    imap.send(format!("PROXY TCP{family} {client} {server} 1024 143\r\n").as_bytes()).unwrap();
    imap.line().is_ok_and(|greeting| greeting.starts_with("* OK")).then_some(imap)
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Login {
    Accepted,
    /// The password was checked.
    Wrong,
    Refused,
    Banned,
}

pub(crate) fn login(gateway: &Server, client: &str, local: &str, password: &str) -> Login {
    let Some(mut imap) = connect(gateway, client) else { return Login::Banned };
    match imap.imap_say(&format!("LOGIN {} {password:?}", address(local))).unwrap().1 {
        reply if reply.starts_with("OK") => Login::Accepted,
        reply if reply.contains("AUTHENTICATIONFAILED") => Login::Wrong,
        _ => Login::Refused,
    }
}
