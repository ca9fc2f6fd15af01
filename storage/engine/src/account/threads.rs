//! Assignment of messages to threads (RFC 8474 THREADID).
//!
//! A message has thread keys: keyed hashes of its own Message-ID, its parent's and those of its References. It joins
//! the thread of the first key that another message of the account has used before. Otherwise it starts a new thread,
//! whose id is the email id of this message (which is unique in the account). The thread of a message never changes, as
//! RFC 8474 requires, so two threads are never merged.
//!
//! The row of a key counts the messages that refer to it and is deleted with the last one. A message is counted in at
//! most [`THREAD_KEYS_MAX`] keys, because References grow with the thread and each key is a row to write. These eight
//! are its own id, its parent, the root of the thread and the next five. To find a thread, up to [`LOOKUPS_MAX`] keys
//! are looked up.

use securanet_model::{EmailId, KeyedHash, ThreadId};

use super::{change::Change, records::ThreadKey, tables::AccountKeys};
use crate::{EngineError, tx::Tx};

/// Maximum number of keys that count a message.
const THREAD_KEYS_MAX: usize = 8;
/// Maximum number of keys looked up to find a thread. A longer list is a very long thread or an attack.
const LOOKUPS_MAX: usize = 64;

/// Finds or creates the thread of a new message. Returns it with the keys that now count the message.
pub(super) fn join(
    change: &mut Change<'_, '_>,
    founder: EmailId,
    named: &[KeyedHash],
) -> Result<(ThreadId, Vec<KeyedHash>), EngineError> {
    let mut distinct: Vec<KeyedHash> = Vec::with_capacity(named.len().min(LOOKUPS_MAX));
    for key in named.iter().take(LOOKUPS_MAX) {
        if !distinct.contains(key) {
            distinct.push(*key);
        }
    }
    let thread = known(change, &distinct)?.unwrap_or(ThreadId::new(founder.get()));
    distinct.truncate(THREAD_KEYS_MAX);
    for key in &distinct {
        let row_key = change.keys.thread_key(key);
        let mut row = change.tx.get_record(&row_key)?.unwrap_or(ThreadKey { thread, messages: 0 });
        row.messages += 1;
        change.tx.put_record(row_key, &row);
    }
    Ok((thread, distinct))
}

/// The thread of the first known key.
fn known(change: &Change<'_, '_>, keys: &[KeyedHash]) -> Result<Option<ThreadId>, EngineError> {
    for key in keys {
        if let Some(row) = change.tx.get_record::<ThreadKey>(&change.keys.thread_key(key))? {
            return Ok(Some(row.thread));
        }
    }
    Ok(None)
}

/// Removes a deleted message from the counts of these keys.
pub(super) fn leave(tx: &mut Tx<'_>, account: AccountKeys, keys: &[KeyedHash]) -> Result<(), EngineError> {
    for key in keys {
        let row_key = account.thread_key(key);
        match tx.get_record::<ThreadKey>(&row_key)? {
            Some(row) if row.messages > 1 => {
                tx.put_record(row_key, &ThreadKey { messages: row.messages - 1, ..row });
            }
            Some(_) => tx.delete(row_key),
            None => {
                return Err(EngineError::Inconsistent(format!(
                    "account {}: a message's thread key has no row",
                    account.account()
                )));
            }
        }
    }
    Ok(())
}
