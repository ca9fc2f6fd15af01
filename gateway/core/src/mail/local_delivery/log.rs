//! Names the recipients of a message in a field of a log line, whose length has a limit.

use std::fmt::{Display, Write};

/// Addresses in one field. Two such fields of the longest addresses still fit into journald's line of 48 KiB.
const NAMED_MAX: usize = 50;

/// The first addresses, separated by commas, and the number of the others; `None` if there are none.
pub fn logged_addresses(addresses: impl IntoIterator<Item = impl Display>) -> Option<String> {
    let mut addresses = addresses.into_iter();
    let mut text = addresses.next()?.to_string();
    // Writing to a String cannot fail.
    for address in addresses.by_ref().take(NAMED_MAX - 1) {
        let _ = write!(text, ", {address}");
    }
    let more = addresses.count();
    if more > 0 {
        let _ = write!(text, " and {more} more");
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_beyond_the_limit_are_counted() {
        assert_eq!(logged_addresses(0..0), None);
        assert_eq!(logged_addresses(["a@x", "b@x"]).as_deref(), Some("a@x, b@x"));
        assert!(logged_addresses(1..=50).unwrap().ends_with(", 49, 50"));
        assert!(logged_addresses(1..=10_000).unwrap().ends_with(", 49, 50 and 9950 more"));
    }
}
