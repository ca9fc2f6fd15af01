//! Settings of SMTP, LMTP and submission servers. Settings of a listener (bare newlines, TLS, networks, connection
//! limits) are in [`securanet_gateway::listener::ListenerSettings`].

use std::time::Duration;

use securanet_gateway::model::{DomainName, limits};

/// RFC 5321 4.5.3.1.8: a server must accept at least this many recipients.
const RECIPIENTS_MIN: usize = 100;

/// Role of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Service {
    /// Receives mail for local mailboxes from other mail servers (MX).
    Exchange,
    /// LMTP (RFC 2033) instead of SMTP. Never on port 25.
    Lmtp,
    /// Submission (RFC 6409): outgoing mail from users and devices.
    Submission,
}

/// Settings of one server.
#[derive(Clone, Debug)]
pub struct SmtpSettings {
    /// The server's name in greetings and Received fields.
    pub hostname: DomainName,
    /// Its role.
    pub service: Service,
    /// Maximum message size in bytes, announced by SIZE, without the trace fields that the server adds. Default 50 MiB.
    pub message_size_bytes_max: u64,
    /// Recipients per message, 100 to 1,000; other values are clamped. Default 1,000.
    pub recipients_max: usize,
    /// Timeout for the next command (RFC 5321 4.5.3.2.7 recommends 5 minutes, the default).
    pub command_timeout: Duration,
    /// Maximum timeout for more message data (default 5 minutes). A client that makes no progress is disconnected
    /// sooner: [`securanet_gateway::listener::progress`].
    pub data_timeout: Duration,
    /// Timeout for a whole message. Default 2 hours, enough for 50 MiB at 60 kbit/s.
    pub message_timeout: Duration,
    /// Invalid commands before the client is disconnected with 421. Default 20.
    pub errors_max: u32,
    /// Rejected recipients before the client is disconnected with 421, because it is probing for addresses. Default
    /// 200.
    pub refused_recipients_max: u32,
    /// Commands between two messages, without RCPT, before the client is disconnected with 421. Default 1,000.
    pub commands_max: u32,
}

impl SmtpSettings {
    /// SMTP with the defaults.
    #[must_use]
    pub const fn new(hostname: DomainName) -> Self {
        Self {
            hostname,
            service: Service::Exchange,
            message_size_bytes_max: limits::MESSAGE_SIZE_BYTES_MAX,
            recipients_max: limits::RECIPIENTS_MAX,
            command_timeout: Duration::from_secs(5 * 60),
            data_timeout: Duration::from_secs(5 * 60),
            message_timeout: Duration::from_secs(2 * 3600),
            errors_max: 20,
            refused_recipients_max: 200,
            commands_max: 1000,
        }
    }

    /// LMTP with the defaults.
    #[must_use]
    pub fn lmtp(hostname: DomainName) -> Self {
        Self { service: Service::Lmtp, ..Self::new(hostname) }
    }

    /// Submission with the defaults.
    #[must_use]
    pub fn submission(hostname: DomainName) -> Self {
        Self { service: Service::Submission, ..Self::new(hostname) }
    }

    /// Whether it speaks LMTP.
    #[must_use]
    pub(crate) fn is_lmtp(&self) -> bool {
        self.service == Service::Lmtp
    }

    /// [`Self::recipients_max`] within its range.
    #[must_use]
    pub(crate) fn recipients_allowed(&self) -> usize {
        self.recipients_max.clamp(RECIPIENTS_MIN, limits::RECIPIENTS_MAX)
    }
}
