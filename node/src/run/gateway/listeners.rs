//! Opens the listeners of a gateway, each with its protocol.

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

use securanet_dav::Dav;
use securanet_gateway::{
    contacts::{AddressBooks, collect::Collector},
    listener::{
        self, ConnectionLimit, Listener, ListenerSettings,
        connection::{Protocol, Shutdown},
        tls::{self, CertificateFiles, ClientCertificates, TlsSettings},
    },
    login::{Authenticator, LoginSettings},
    model::protection::Service as Login,
    source::Sources,
};
use securanet_imap::{Imap, ImapSettings};
use securanet_ldap::server::LdapServer;
use securanet_pop3::Pop3;
use securanet_smtp::{Service, Smtp, SmtpSettings};
use securanet_web::{Web, setup::ClientSetup, unsubscribe::Unsubscribe};
use tokio::task::JoinSet;

use super::{inspection::Defence, local_submission::LocalSubmission};
use crate::{
    config::{self, BareNewline, Config, ListenerProtocol, Tls, endpoints},
    run::open_files,
};

/// Starts to serve all listeners; returns their names and addresses.
pub(crate) fn open(
    config: &Config,
    books: &Arc<AddressBooks>,
    sources: &Sources,
    defence: &Defence,
    shutdown: &Shutdown,
    tasks: &mut JoinSet<()>,
) -> anyhow::Result<Vec<(String, SocketAddr)>> {
    let client = books.store();
    let authenticator = Authenticator::with_sources(client.clone(), LoginSettings::default(), Some(sources.clone()))?;
    let logins = |service| authenticator.protected(defence.protection.clone(), service);
    let smtp = |service| {
        let smtp = Smtp::new(client.clone(), smtp_settings(config, service));
        Arc::new(defence.protect(smtp.with_sources(sources.clone())))
    };
    let mx = smtp(Service::Exchange);
    let lmtp = smtp(Service::Lmtp);
    let submission = defence.protect(Smtp::submission(
        client.clone(),
        logins(Login::Smtp),
        smtp_settings(config, Service::Submission),
    ));
    let submission =
        Arc::new(submission.with_sources(sources.clone()).with_collector(collector(books, shutdown, tasks)));
    if let Some(path) = &config.sendmail_socket {
        let client = client.clone();
        let hostname = config.hostname.clone();
        let shutdown = shutdown.clone();
        let local = LocalSubmission { smtp: submission.clone(), client, hostname, shutdown };
        tasks.spawn(local.serve(path.clone()));
    }
    let imap = Arc::new(Imap::new(client.clone(), logins(Login::Imap), imap_settings(config)));
    let pop3 = Pop3::new(client.clone(), logins(Login::Pop3));
    let advertised = Arc::new(OnceLock::new());
    let setup = ClientSetup::new(client.clone(), advertised.clone());
    let web = Arc::new(Web::new(
        logins(Login::Carddav),
        vec![Arc::new(Dav::new(books.clone())), Arc::new(setup), Arc::new(Unsubscribe(client.clone()))],
    ));
    let ldap = Arc::new(LdapServer::new(books.clone(), logins(Login::Ldap)));
    let limit = ConnectionLimit::new(open_files::connections_max());
    let mut bound = Vec::new();
    let mut certificates = Vec::new();
    for listener in &config.listener {
        let protocol: Arc<dyn Protocol> = match listener.protocol {
            ListenerProtocol::Smtp => mx.clone(),
            ListenerProtocol::Lmtp => lmtp.clone(),
            ListenerProtocol::Submission => submission.clone(),
            ListenerProtocol::Imap => imap.clone(),
            ListenerProtocol::Pop3 => pop3.clone(),
            ListenerProtocol::Https => web.clone(),
            ListenerProtocol::Ldap => ldap.clone(),
        };
        let tls = tls_of(config, listener)?;
        certificates.extend(tls.clone());
        let open = Listener::bind(listener_settings(listener), tls, protocol, shutdown.clone())?
            .within(&limit)
            .with_bans(defence.protection.clone());
        bound.push((listener.name.clone(), open.local_address()));
        tasks.spawn(open.serve());
    }
    advertised.get_or_init(|| endpoints::for_setup(config, &bound));
    tasks.spawn(tls::watch(certificates, shutdown.clone()));
    Ok(bound)
}

fn smtp_settings(config: &Config, service: Service) -> SmtpSettings {
    SmtpSettings {
        service,
        message_size_bytes_max: config.store.message_size_bytes_max,
        ..SmtpSettings::new(config.hostname.clone())
    }
}

fn imap_settings(config: &Config) -> ImapSettings {
    ImapSettings {
        message_size_bytes_max: config.store.message_size_bytes_max,
        message_list_cache_bytes: config.imap.message_list_cache_bytes,
        ..ImapSettings::default()
    }
}

fn collector(books: &Arc<AddressBooks>, shutdown: &Shutdown, tasks: &mut JoinSet<()>) -> Collector {
    let (collector, work) = Collector::new(books.clone());
    let draining = shutdown.draining();
    tasks.spawn(async move {
        tokio::select! {
            () = draining => {}
            () = work => {}
        }
    });
    collector
}

/// The certificates of a listener.
pub(crate) fn tls_of(config: &Config, listener: &config::Listener) -> anyhow::Result<Option<Arc<TlsSettings>>> {
    if listener.tls == Tls::None {
        return Ok(None);
    }
    let chosen = |name: &String| listener.certificates.is_empty() || listener.certificates.contains(name);
    let files = config.certificate.iter().filter(|certificate| chosen(&certificate.name));
    let files = files.map(|certificate| CertificateFiles {
        certificate: certificate.certificate_file.clone(),
        key: certificate.key_file.clone(),
        names: Vec::new(),
    });
    let clients =
        if listener.client_certificates { ClientCertificates::Requested } else { ClientCertificates::Ignored };
    Ok(Some(TlsSettings::load(&listener.name, files.collect(), clients)?))
}

fn listener_settings(listener: &config::Listener) -> ListenerSettings {
    let meaning = |bare: BareNewline| match bare {
        BareNewline::Normalise => listener::BareNewline::Normalise,
        BareNewline::Reject => listener::BareNewline::Reject,
    };
    let other = match listener.bare_newline {
        BareNewline::Normalise => BareNewline::Reject,
        BareNewline::Reject => BareNewline::Normalise,
    };
    ListenerSettings {
        implicit_tls: listener.tls == Tls::Implicit,
        proxy_networks: listener.proxy_networks.clone(),
        trusted_networks: listener.trusted_networks.clone(),
        connections_max: listener.connections_max,
        connections_per_address_max: listener.per_address_max(),
        unauthenticated_per_address_max: listener.unauthenticated_max(),
        bare_newline: meaning(listener.bare_newline),
        bare_newline_networks: listener
            .bare_newline_exceptions
            .iter()
            .map(|network| (*network, meaning(other)))
            .collect(),
        ..ListenerSettings::new(&listener.name, listener.address)
    }
}
