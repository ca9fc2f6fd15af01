//! The public modules of the previous release keep their paths.

#![allow(unused_imports, reason = "the imports are what is tested")]

use securanet_gateway::{
    body_hash, client, clock, connection, contacts, deposit, error, fuzz, handshake, inspection, keyed_semaphore, line,
    line_endings, link, listener, local_delivery, login, message_list, metric, model, name, notice, origin, progress,
    protection, proxy, quarantine, remote, seconds, setting, signing, source, srs, steps, store, tls, unsubscribe,
    visible,
};

#[test]
fn earlier_path_names_the_same_type() {
    let origin: securanet_gateway::store::origin::Origin = origin::Origin::named("a");
    assert_eq!(origin.as_str(), "a");
}
