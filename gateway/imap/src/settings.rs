//! Settings of the IMAP service. Their defaults respect the minimum values of the RFCs.

use std::time::Duration;

use securanet_gateway::model::limits;

/// Default of [`ImapSettings::message_list_cache_bytes`]: enough for 3.3 million messages.
pub const MESSAGE_LIST_CACHE_BYTES: usize = 64 << 20;

/// Settings of the IMAP service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ImapSettings {
    /// Maximum size of an appended message in bytes (RFC 7889 APPENDLIMIT). The store has a limit of its own.
    pub message_size_bytes_max: u64,
    /// Inactivity timeout after login (RFC 9051 5.4: at least 30 minutes).
    pub inactivity_timeout: Duration,
    /// Maximum time from the connection to the login.
    pub login_timeout: Duration,
    /// Timeout for the next bytes of an announced literal. The session of a client that appends a message without
    /// making progress ends sooner: [`securanet_gateway::listener::progress`].
    pub literal_timeout: Duration,
    /// Interval of untagged OK responses during IDLE. They keep middleboxes from closing the connection and detect
    /// clients that are gone.
    pub idle_keepalive_interval: Duration,
    /// Consecutive invalid commands after which the connection is closed.
    pub bad_commands_max: u32,
    /// Failed login attempts after which the connection is closed.
    pub failed_logins_max: u32,
    /// Concurrent searches in message content per account; further ones wait.
    pub searches_per_account_max: usize,
    /// Memory for the message lists of open and recently opened mailboxes.
    pub message_list_cache_bytes: usize,
}

impl Default for ImapSettings {
    fn default() -> Self {
        Self {
            message_size_bytes_max: limits::MESSAGE_SIZE_BYTES_MAX,
            inactivity_timeout: Duration::from_secs(30 * 60),
            login_timeout: Duration::from_secs(3 * 60),
            literal_timeout: Duration::from_secs(5 * 60),
            // Half of the idle timeout of Azure's load balancers; AWS has 350 seconds. Each response wakes a phone's radio.
            idle_keepalive_interval: Duration::from_secs(2 * 60),
            bad_commands_max: 20,
            failed_logins_max: 5,
            searches_per_account_max: 4,
            message_list_cache_bytes: MESSAGE_LIST_CACHE_BYTES,
        }
    }
}
