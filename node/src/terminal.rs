//! Output and arguments of commands, safe for the terminal: control characters in names and remote texts are escaped.

use std::ffi::OsString;

use securanet_gateway::mail::visible;

/// Prints one line with control characters escaped.
macro_rules! say {
    ($($argument:tt)*) => {
        println!("{}", ::securanet_gateway::mail::visible::visible(&format!($($argument)*)))
    };
}
pub(crate) use say;

/// The command line arguments, with escapes as listings print them (`\u{301}`) decoded: names that cannot be typed can be
/// copied from a listing.
pub(crate) fn arguments() -> impl Iterator<Item = OsString> {
    std::env::args_os()
        .map(|argument| argument.to_str().map(|text| visible::read(text).into_owned().into()).unwrap_or(argument))
}
