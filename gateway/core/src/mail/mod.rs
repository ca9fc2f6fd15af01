//! What the protocols share about mail: names, local delivery, forwarding, signatures, the interface to checks, and the
//! messages that the server writes itself.

pub mod body_hash;
pub mod inspection;
pub mod line_endings;
pub mod local_delivery;
pub mod name;
pub mod notice;
pub mod quarantine;
pub mod residency;
pub mod signing;
pub mod srs;
pub mod unsubscribe;
pub mod visible;
