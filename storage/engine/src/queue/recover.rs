//! Recovery of a queue that was rebuilt from one replica: no number assigned in the lost tail of the log is reused.
//!
//! A target group may have applied deliveries with sequences that this queue does not know. A new delivery with such a
//! sequence would be reported as already applied, and lost. A delivery that is pending here but was settled there is
//! refused as a key below the target's watermark, which the worker handles.

use securanet_model::{GroupId, UnixMillis};

use super::{Target, counters, outbound, store_counters};
use crate::{EngineError, counter_jump::Jump, keys::Table, tx::Tx};

pub(crate) fn recover(tx: &mut Tx<'_>, clock: UnixMillis, jump: Jump, shards: u32) -> Result<(), EngineError> {
    let mut counters = counters(&tx.view())?;
    counters.next_item = jump.large(counters.next_item);
    store_counters(tx, &counters);
    // Includes groups without a row here: deliveries to them may have been in the lost tail.
    for group in (1..=shards).map(GroupId::new) {
        let key = tx.key(Table::QueueTarget).u32(group.get());
        let Target { next, settled_below } = tx.get_record(&key)?.unwrap_or(Target { next: 1, settled_below: 1 });
        let jumped = jump.large(next);
        // Without pending deliveries, the watermark is the next sequence.
        let settled_below = if settled_below == next { jumped } else { settled_below };
        tx.put_record(key, &Target { next: jumped, settled_below });
    }
    outbound::recover(tx, clock, jump)
}
