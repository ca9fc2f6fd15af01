//! Short error texts for failed calls to other nodes.

use std::error::Error;

use tonic::Status;

/// The error of a failed call: the peer's address and the [`cause`].
pub(crate) fn call_error(address: &str, status: &Status) -> anyhow::Error {
    anyhow::anyhow!("call to {address} failed: {}", cause(status))
}

/// The innermost cause of a failed call, such as "connection refused", without the layers of tonic and h2 around it.
pub(super) fn cause(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = status.source();
    while let Some(error) = source {
        (text, source) = (error.to_string(), error.source());
    }
    if text.is_empty() { status.code().to_string() } else { text }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("h2 protocol error: error reading a body from connection")]
    struct Transport(#[source] io::Error);

    #[test]
    fn failed_call_names_peer_and_innermost_cause() {
        let reset = io::Error::new(io::ErrorKind::ConnectionReset, "connection reset by peer");
        let status = Status::from_error(Box::new(Transport(reset)));
        let error = call_error("192.0.2.1:2600", &status).to_string();
        assert_eq!(error, "call to 192.0.2.1:2600 failed: connection reset by peer");
    }

    #[test]
    fn refused_call_contains_the_peers_message() {
        let status = Status::permission_denied("node b was removed from the cluster");
        let error = call_error("192.0.2.1:2600", &status).to_string();
        assert_eq!(error, "call to 192.0.2.1:2600 failed: node b was removed from the cluster");
        assert_eq!(cause(&Status::unavailable("")), "The service is currently unavailable");
    }
}
