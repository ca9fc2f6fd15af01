//! Identity of a message and of its conversation, as keyed hashes for the engine.

use securanet_model::{Address, KeyedHash, TenantId};
use securanet_text::mime::{
    cursor::unfold,
    header::{Header, Name},
    message_id::message_ids,
};

use crate::keys::{ContentKeys, keyed_hash};

/// Message ids that connect a message with threads. Most messages have fewer than ten; each takes 16 bytes in the log.
const THREAD_KEYS_MAX: usize = 32;
/// Ids of In-Reply-To that are used; the RFC allows several only for a reply to several messages.
const IN_REPLY_TO_MAX: usize = 4;
/// Bytes of the Message-ID in traces and logs.
const MESSAGE_ID_SIZE_BYTES_MAX: usize = 255;

/// Delivered-To fields that are used, from the newest: more of them mean a mail loop, which the Received fields stop.
const DELIVERED_TO_MAX: usize = 100;
/// Bytes of one of them: more than a path (RFC 5321 4.5.3.1.3).
const DELIVERED_TO_SIZE_BYTES_MAX: usize = 400;

/// Data that identifies a message.
pub(crate) struct Identity {
    /// Recognises a duplicate submission.
    pub(crate) duplicate_key: KeyedHash,
    /// The message's own id, then the ids that it refers to; distinct.
    pub(crate) thread_keys: Vec<KeyedHash>,
    /// The Message-ID as written.
    pub(crate) message_id: Option<String>,
    /// Addresses to which it was delivered before, in canonical form.
    pub(crate) delivered_to: Vec<String>,
}

/// Reads the identity of a message; `received` is its content without our own trace field.
pub(crate) fn identify(keys: &ContentKeys, tenant: TenantId, header: &Header<'_>, received: &[u8]) -> Identity {
    let written = header.first(Name::MessageId);
    let mut repeat = keys.repeat_hasher(tenant);
    let message_id = written.unwrap_or_default();
    repeat.update(&(message_id.len() as u64).to_be_bytes()).update(message_id).update(received);
    let duplicate_key = keyed_hash(&repeat);
    Identity {
        duplicate_key,
        thread_keys: thread_keys(keys, tenant, header, duplicate_key),
        message_id: written.map(displayed).filter(|id| !id.is_empty()),
        delivered_to: delivered_to(header),
    }
}

/// Each server adds its field above the existing ones.
fn delivered_to(header: &Header<'_>) -> Vec<String> {
    let fields = header.all(Name::DeliveredTo).take(DELIVERED_TO_MAX);
    let fields = fields.filter(|value| value.len() <= DELIVERED_TO_SIZE_BYTES_MAX);
    let texts = fields.filter_map(|value| String::from_utf8(unfold(value)).ok());
    texts.filter_map(|text| Address::parse(text.trim()).ok()).map(|address| address.canonical()).collect()
}

/// A message without a Message-ID has the hash of its content as its own key, so no other message can refer to it.
fn thread_keys(keys: &ContentKeys, tenant: TenantId, header: &Header<'_>, content: KeyedHash) -> Vec<KeyedHash> {
    let ids = |name| header.first(name).into_iter().flat_map(message_ids);
    let hasher = keys.thread_hasher(tenant);
    let key = |id: Vec<u8>| keyed_hash(hasher.clone().update(&id));
    let own = ids(Name::MessageId).next().map_or(content, key);
    let mut distinct = vec![own];
    let mut add = |id| {
        let key = key(id);
        if !distinct.contains(&key) {
            distinct.push(key);
        }
    };
    ids(Name::InReplyTo).take(IN_REPLY_TO_MAX).for_each(&mut add);
    // If there are too many, the root of the thread and the closest ancestors are used.
    let mut references = ids(Name::References);
    references.next().into_iter().for_each(&mut add);
    let mut rest: std::collections::VecDeque<Vec<u8>> = std::collections::VecDeque::new();
    for id in references {
        if rest.len() == THREAD_KEYS_MAX - IN_REPLY_TO_MAX - 2 {
            rest.pop_front();
        }
        rest.push_back(id);
    }
    rest.into_iter().for_each(&mut add);
    distinct
}

fn displayed(value: &[u8]) -> String {
    let raw = unfold(&value[..value.len().min(4 * MESSAGE_ID_SIZE_BYTES_MAX)]);
    let mut text: String = String::from_utf8_lossy(&raw).chars().filter(|character| !character.is_control()).collect();
    text.truncate(text.floor_char_boundary(MESSAGE_ID_SIZE_BYTES_MAX));
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use securanet_text::mime::boundary::Boundaries;

    fn identity(header: &str) -> Identity {
        let header = Header::read(header.as_bytes(), 0, &Boundaries::new());
        identify(&ContentKeys::new([1; 32]), TenantId::new(1), &header, b"body")
    }

    #[test]
    fn reply_shares_thread_key_with_its_parent_in_any_spelling() {
        let first = identity("Message-ID: <A@Host.example>\r\n");
        let reply = identity("In-Reply-To: Your message\r\n <A@host.EXAMPLE>\r\nMessage-Id: <b@c>\r\n");
        assert_eq!(first.thread_keys, reply.thread_keys[1..]);
        assert_ne!(first.thread_keys[0], reply.thread_keys[0]);
        assert_eq!(first.message_id.as_deref(), Some("<A@Host.example>"));
    }

    #[test]
    fn keys_are_stable_across_releases() {
        let Identity { duplicate_key, thread_keys, .. } = identity("Message-ID: <a@b>\r\n");
        let hex = |key: KeyedHash| key.0.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        assert_eq!(hex(thread_keys[0]), "9640438f99e1346950234cf9bec9a0fa");
        assert_eq!(hex(duplicate_key), "5ffa89da553d48d8057975f740fe6968");
    }

    #[test]
    fn thread_keys_are_distinct_limited_and_include_the_root() {
        let many: String = (0..500).map(|n| format!(" <{n}@x>")).collect();
        let reply = identity(&format!("Message-ID: <n@x>\r\nIn-Reply-To: <499@x>\r\nReferences:{many}\r\n"));
        let root = identity("Message-ID: <0@x>\r\n").thread_keys[0];
        let parent = identity("Message-ID: <499@x>\r\n").thread_keys[0];
        assert!(reply.thread_keys.len() <= THREAD_KEYS_MAX);
        assert!(reply.thread_keys.contains(&root) && reply.thread_keys.contains(&parent));
        let distinct: std::collections::BTreeSet<_> = reply.thread_keys.iter().collect();
        assert_eq!(distinct.len(), reply.thread_keys.len());
    }

    #[test]
    fn delivered_to_has_the_newest_hundred_addresses() {
        let here = identity("Delivered-To: Ann@Example.ORG\r\nTo: x@y\r\ndelivered-to:\r\n bob@b.example \r\n");
        assert_eq!(here.delivered_to, ["ann@example.org", "bob@b.example"]);
        assert_eq!(identity("Delivered-To: nobody\r\nDelivered-To: \u{7f}@x\r\n").delivered_to, [""; 0]);
        let many: String = (0..200).map(|n| format!("Delivered-To: {n}@x\r\n")).collect();
        let many = identity(&many).delivered_to;
        assert_eq!((many.len(), many[99].as_str()), (100, "99@x"));
        assert_eq!(identity(&format!("Delivered-To: {}@x\r\n", "a".repeat(500))).delivered_to, [""; 0]);
    }

    #[test]
    fn message_without_id_uses_its_content_as_key() {
        let nameless = identity("In-Reply-To: <a@b>\r\n");
        assert_eq!(nameless.thread_keys[0], nameless.duplicate_key);
        assert_eq!((nameless.thread_keys.len(), nameless.message_id), (2, None));
        assert_eq!(identity(&format!("Message-ID: {}\r\n", "é".repeat(300))).message_id.unwrap().len(), 254);
    }
}
