//! The protocol implementation that listeners use for SMTP, LMTP and submission.

use std::sync::Arc;

use securanet_gateway::{
    contacts::collect::Collector,
    listener::connection::{Connection, Protocol, Refusal},
    login::Authenticator,
    mail::inspection::{Filters, Inspector},
    protection::Protection,
    source::Sources,
    store::{BoxFuture, client::StoreClient},
};

use crate::{
    coexistence::Coexistence,
    member_limit::MemberLimit,
    recipients::Recipients,
    session::conversation::Conversation,
    settings::{Service, SmtpSettings},
    source_nat::SourceNatCheck,
    submission::{Submission, local::LocalUser},
};

/// State shared by all sessions of a listener.
pub struct Smtp {
    pub(crate) settings: SmtpSettings,
    pub(crate) store: StoreClient,
    pub(crate) recipients: Recipients,
    pub(crate) member_limit: Arc<MemberLimit>,
    pub(crate) source_nat: SourceNatCheck,
    /// `Some` on submission listeners, the only ones that relay.
    pub(crate) submission: Option<Submission>,
    pub(crate) collector: Option<Collector>,
    pub(crate) inspector: Option<Arc<dyn Inspector>>,
    pub(crate) filters: Option<Arc<dyn Filters>>,
    pub(crate) protection: Option<Arc<Protection>>,
}

impl Smtp {
    /// An SMTP or LMTP server that delivers into this store.
    #[must_use]
    pub fn new(store: StoreClient, settings: SmtpSettings) -> Self {
        let recipients = Recipients::new(store.clone());
        let source_nat = SourceNatCheck::default();
        Self {
            recipients,
            source_nat,
            member_limit: Arc::default(),
            store,
            settings,
            submission: None,
            collector: None,
            inspector: None,
            filters: None,
            protection: None,
        }
    }

    /// A submission server.
    #[must_use]
    pub fn submission(store: StoreClient, authenticator: Arc<Authenticator>, settings: SmtpSettings) -> Self {
        let smtp = Self::new(store.clone(), SmtpSettings { service: Service::Submission, ..settings });
        let submission = Some(Submission::new(store, smtp.recipients.cache.clone(), authenticator));
        Self { submission, ..smtp }
    }

    /// Applies the rules for lists and addresses that sources manage, and for mail from and to Exchange.
    #[must_use]
    pub fn with_sources(mut self, sources: Sources) -> Self {
        self.recipients.exchange = Some(Coexistence::new(self.store.clone(), sources));
        self
    }

    /// Passes the external recipients of submitted mail to a collector.
    #[must_use]
    pub fn with_collector(self, collector: Collector) -> Self {
        Self { collector: Some(collector), ..self }
    }

    /// Checks each message with this inspector.
    #[must_use]
    pub fn with_inspector(self, inspector: Option<Arc<dyn Inspector>>) -> Self {
        Self { inspector, ..self }
    }

    /// Acts on findings by policy, passes mail to these filters, and applies the limits of all gateways together.
    #[must_use]
    pub fn with_protection(self, protection: Arc<Protection>, filters: Option<Arc<dyn Filters>>) -> Self {
        Self { protection: Some(protection), filters, ..self }
    }

    /// Serves a user of this machine, who submits without logging in. The connection must not come from the network.
    pub async fn serve_local_user(self: Arc<Self>, connection: Connection, user: LocalUser) {
        self.recipients.start();
        Conversation::new(self, connection).of_local_user(user).run().await;
    }

    pub(crate) const fn protocol(&self) -> &'static str {
        match self.settings.service {
            Service::Exchange => "smtp",
            Service::Lmtp => "lmtp",
            Service::Submission => "submission",
        }
    }
}

impl Protocol for Smtp {
    fn name(&self) -> &'static str {
        self.protocol()
    }

    fn serve(self: Arc<Self>, connection: Connection) -> BoxFuture<'static, ()> {
        self.recipients.start();
        Box::pin(Conversation::new(self, connection).run())
    }

    /// RFC 5321 3.1: 421 instead of the 220 greeting.
    fn refusal(&self, why: Refusal) -> &'static str {
        match why {
            Refusal::TooManyConnections => "421 4.3.2 Error: too many connections, try again later\r\n",
            Refusal::TooManyFromAddress => "421 4.7.0 Error: too many connections from your address\r\n",
            Refusal::Banned => "421 4.7.0 Error: your address is banned, try again later\r\n",
            Refusal::Draining => "421 4.3.2 Service shutting down, closing connection\r\n",
        }
    }
}
