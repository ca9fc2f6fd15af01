//! How a node stops or leaves: permits to stop, removed stores and short-lived gateways.

pub(crate) mod expulsion;
pub(crate) mod quorum;
pub(crate) mod short_lived;
pub(crate) mod stop_permit;
