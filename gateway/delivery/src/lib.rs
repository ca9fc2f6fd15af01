//! Outbound mail delivery: takes due recipients from the outbound queue, looks up the hosts of their destination, sends
//! the message over SMTP and records the result of each recipient.
//!
//! The queue is a state table in the store. It alone knows which recipients are due and which have no retry left. This
//! crate holds no state that a restart would lose.

pub mod client;
pub mod dkim;
pub mod fuzz;
pub mod metric;
pub mod outgoing;
pub mod report;
pub mod route;
pub mod settings;
#[cfg(test)]
mod test_dns;
pub mod tls;
pub mod tls_report;
pub mod verify;
pub mod worker;

pub use securanet_dns as dns;
