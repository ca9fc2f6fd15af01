//! The metrics of the HTTPS listener.
//!
//! | metric | kind, labels | meaning |
//! |---|---|---|
//! | `securanet_http_requests_total` | counter: service, status | requests to `carddav`, `setup` or `none` |

use hyper::StatusCode;
use metrics::{counter, describe_counter};

const REQUESTS: &str = "securanet_http_requests_total";

/// Registers the descriptions; call once, after the recorder is installed.
pub fn describe() {
    describe_counter!(REQUESTS, "requests to the HTTPS listener");
}

pub(crate) fn request(service: &'static str, status: StatusCode) {
    counter!(REQUESTS, "service" => service, "status" => status.as_str().to_owned()).increment(1);
}
