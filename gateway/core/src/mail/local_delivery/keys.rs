//! Keys by which stores recognise a second delivery of a message.

use securanet_model::{AccountId, GroupId, KeyedHash, ReversePath, content::Ingested, outbound::RecipientId};

/// Key derivation context of [`duplicate_key`]. Frozen: stores keep its results for three days.
const REPEAT_CONTEXT: &str = "securanet-mail 1 repeat of a message for one account";
/// Key derivation context of [`once_key`]; frozen too.
const ONCE_CONTEXT: &str = "securanet-mail 1 delivery of a message without a Message-ID that was taken in once";
/// Key derivation context of [`forwarding_key`]; frozen too.
const ONWARD_CONTEXT: &str = "securanet-mail 1 mail of a recipient of the queue that is sent on";
/// Key derivation context of [`queued_delivery_key`]; frozen too.
const WAITING_CONTEXT: &str = "securanet-mail 1 delivery of a recipient of the queue to one account";

/// Identifies a duplicate submission for an account: if the 250 was lost, the client sends the message again. Messages
/// without a Message-ID have no key, since a duplicate cannot be told from a second message with the same text.
#[must_use]
pub fn duplicate_key(message: &Ingested, sender: &ReversePath, account: AccountId) -> Option<KeyedHash> {
    message.message_id.as_ref()?;
    // The first part is a keyed hash, so only holders of its key can create this one.
    let mut hasher = blake3::Hasher::new_derive_key(REPEAT_CONTEXT);
    hasher.update(&message.duplicate_key.0).update(&account.get().to_be_bytes()).update(sender.to_string().as_bytes());
    Some(first_half(&hasher))
}

/// Identifies a message without a Message-ID by its queue ID, to detect a duplicate request of this server.
#[must_use]
pub fn once_key(id: &str, account: AccountId) -> KeyedHash {
    let mut hasher = blake3::Hasher::new_derive_key(ONCE_CONTEXT);
    hasher.update(&account.get().to_be_bytes()).update(id.as_bytes());
    first_half(&hasher)
}

/// Identifies a duplicate delivery of a recipient in the queue of this group, independent of the message.
#[must_use]
pub fn queued_delivery_key(queue: GroupId, place: RecipientId, account: AccountId) -> KeyedHash {
    let mut hasher = blake3::Hasher::new_derive_key(WAITING_CONTEXT);
    hasher.update(&queue.get().to_be_bytes()).update(&place.item.to_be_bytes());
    hasher.update(&place.position.to_be_bytes()).update(&account.get().to_be_bytes());
    first_half(&hasher)
}

/// Identifies duplicate forwarding for such a recipient; `texts` are the forwarding address and its targets.
pub fn forwarding_key<'a>(queue: GroupId, place: RecipientId, texts: impl Iterator<Item = &'a str>) -> KeyedHash {
    let mut hasher = blake3::Hasher::new_derive_key(ONWARD_CONTEXT);
    hasher.update(&queue.get().to_be_bytes()).update(&place.item.to_be_bytes()).update(&place.position.to_be_bytes());
    for text in texts {
        // Addresses never contain a NUL byte.
        hasher.update(text.as_bytes()).update(&[0]);
    }
    first_half(&hasher)
}

fn first_half(hasher: &blake3::Hasher) -> KeyedHash {
    let mut key = [0; 16];
    key.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
    KeyedHash(key)
}

#[cfg(test)]
mod tests {
    use securanet_model::Address;

    use super::*;
    use crate::store::test_shards::ingested;

    fn hex(key: KeyedHash) -> String {
        key.0.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn repeat_key_depends_on_message_sender_and_account() {
        let sender = |text: &str| ReversePath::Address(Address::parse(text).unwrap());
        let key = |message: &Ingested, from: &str, account: u64| {
            duplicate_key(message, &sender(from), AccountId::new(account))
        };
        let message = ingested(Some("<a@b>"));
        let first = key(&message, "s@example.net", 1);
        assert!(first.is_some());
        assert_eq!(first, key(&message, "s@example.net", 1));
        assert_ne!(first, key(&message, "s@example.net", 2));
        assert_ne!(first, key(&message, "t@example.net", 1));
        assert_eq!(key(&ingested(None), "s@example.net", 1), None);
    }

    #[test]
    fn keys_are_frozen() {
        // Stores keep them for three days: a release that changes one delivers a duplicate.
        let key = duplicate_key(&ingested(Some("<a@b>")), &ReversePath::Null, AccountId::new(1)).unwrap();
        assert_eq!(hex(key), "087c17f1a4bfbbc33eb1bb197f221ae3");
        let place = RecipientId { item: 2, position: 3 };
        assert_eq!(
            hex(queued_delivery_key(GroupId::new(1), place, AccountId::new(4))),
            "e01b3c33b69d37b0af380b093182e920"
        );
        assert_eq!(hex(once_key("m1", AccountId::new(4))), "9779635c6c5b3b4247241af14380caca");
        let texts = ["by@a.example", "x@b.example"];
        assert_eq!(hex(forwarding_key(GroupId::new(1), place, texts.into_iter())), "f41e39663e526d4976be9fa670c6905a");
    }

    #[test]
    fn queue_delivery_key_depends_on_group_item_position_and_account() {
        let key = |group, item, position, account| {
            queued_delivery_key(GroupId::new(group), RecipientId { item, position }, AccountId::new(account))
        };
        let first = key(1, 2, 3, 4);
        for other in [key(2, 2, 3, 4), key(1, 3, 3, 4), key(1, 2, 4, 4), key(1, 2, 3, 5)] {
            assert_ne!(first, other);
        }
    }

    #[test]
    fn forwarding_key_depends_on_queue_position_and_addresses() {
        let key = |group, item, position, texts: &[&str]| {
            forwarding_key(GroupId::new(group), RecipientId { item, position }, texts.iter().copied())
        };
        let first = key(1, 2, 3, &["by@a.example", "x@b.example"]);
        assert_eq!(first, key(1, 2, 3, &["by@a.example", "x@b.example"]));
        for other in [
            key(2, 2, 3, &["by@a.example", "x@b.example"]),
            key(1, 3, 3, &["by@a.example", "x@b.example"]),
            key(1, 2, 4, &["by@a.example", "x@b.example"]),
            key(1, 2, 3, &["other@a.example", "x@b.example"]),
            key(1, 2, 3, &["by@a.example", "y@b.example"]),
            key(1, 2, 3, &["by@a.example", "x@b.example", "y@b.example"]),
            key(1, 2, 3, &["by@a.examplex@b.example"]),
            key(1, 2, 3, &["by@a.examplex", "@b.example"]),
        ] {
            assert_ne!(first, other);
        }
        // Delivery and forwarding of the same recipient have different keys.
        assert_ne!(
            key(1, 2, 3, &[]),
            queued_delivery_key(GroupId::new(1), RecipientId { item: 2, position: 3 }, AccountId::new(0))
        );
    }
}
