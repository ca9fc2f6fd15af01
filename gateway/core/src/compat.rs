//! The paths of earlier releases, for programs that were written against them. Our own code uses the current ones.

#[doc(hidden)]
pub use crate::{
    config::error, config::seconds, config::setting, listener::connection, listener::handshake, listener::line,
    listener::progress, listener::proxy, listener::tls, mail::body_hash, mail::inspection, mail::line_endings,
    mail::local_delivery, mail::local_delivery as deposit, mail::name, mail::notice, mail::quarantine, mail::signing,
    mail::srs, mail::unsubscribe, mail::visible, store::client, store::message_list, store::origin, store::remote,
    store::steps,
};
