//! The leader's admission check: whether a request may be proposed, and how many rows it costs.
//!
//! Every replica applies an entry, and applies it again after a restart. So the cost of an entry is limited before it
//! is written to the log. The refusals are ones that `apply` also returns, so replicas and gateways of all releases
//! know them.

use securanet_kv::Read;
use securanet_model::{
    AccountId, GroupId, Reply,
    account::{AccountRefusal, AccountReply},
    content::NewMessage,
    deleted::STEP_ROWS,
    level::Level,
    limits::{MESSAGE_INSTANCES_MAX, MESSAGES_PER_REQUEST_MAX, REQUEST_ROWS_MAX},
    properties::CostKind,
    request::Execute,
};

use crate::{
    EngineError,
    account::{self, Cost},
    keys::Space,
    level, requests,
    tx::ReadView,
};

/// Estimated rows of a command whose work is bounded by its size.
const OTHER_ROWS: u64 = 16;

/// Changes of an account that touch more rows than this are large. Applying this many rows takes about 10 ms.
const LARGE_ROWS: u64 = 4_000;
/// Above this, copies of an account are proposed one after another.
const MANY_INSTANCES: u64 = MESSAGE_INSTANCES_MAX / 2;

/// Result of the admission check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Admission {
    /// The request may be proposed.
    Admitted {
        /// Estimated maximum number of rows that it writes and removes.
        rows: u64,
        /// Whether it must wait until other large requests are applied: together they would block the group for too
        /// long or exceed a limit.
        in_turn: bool,
    },
    /// The request must not be proposed; these are its replies.
    Refused(Vec<Reply>),
}

/// Rows that a delivered message takes in each recipient's account.
#[must_use]
pub fn delivery_rows(message: &NewMessage) -> u64 {
    account::new_message_rows(message)
}

/// Checks a request against the leader's latest state, which `view` shows.
///
/// # Errors
/// [`EngineError`].
pub fn admit(view: &dyn Read, space: Space, request: &Execute) -> Result<Admission, EngineError> {
    let view = ReadView::new(view, space);
    let mut own = 0_u64;
    let mut others = 0_u64;
    let mut copied = Copied::Few;
    for command in &request.commands {
        match command.properties().cost {
            CostKind::Account(account, command) if space.group != GroupId::DIRECTORY => {
                let cost = account::cost(&view, account, command)?;
                copied = copied.max(Copied::of(&view, account, &cost)?);
                own = own.saturating_add(cost.rows);
            }
            CostKind::Delivery(deliver) => others += deliver.to.len() as u64 * delivery_rows(&deliver.message),
            CostKind::Step => own = own.saturating_add(STEP_ROWS),
            // The directory group refuses the command of an account without reading a row.
            CostKind::Bounded | CostKind::Account(..) => others += OTHER_ROWS,
        }
    }
    let limit = match copied {
        Copied::TooMany => Some(MESSAGE_INSTANCES_MAX),
        _ if own > REQUEST_ROWS_MAX => Some(MESSAGES_PER_REQUEST_MAX),
        _ => None,
    };
    // A retry gets the first reply, whatever the state is now.
    if let Some(limit) = limit
        && !requests::is_remembered(&view, request)?
    {
        let refusal = Reply::Account(AccountReply::Refused(AccountRefusal::TooMany(limit)));
        return Ok(Admission::Refused(vec![refusal; request.commands.len()]));
    }
    let in_turn = copied == Copied::Many || own > LARGE_ROWS;
    Ok(Admission::Admitted { rows: own.saturating_add(others), in_turn })
}

/// The number of message instances that an account would have after a COPY.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Copied {
    /// Far from the limit, or not for the leader to check.
    Few,
    /// Near the limit: no other COPY may be proposed at the same time.
    Many,
    /// More than allowed.
    TooMany,
}

impl Copied {
    /// From [`Level::COPY_STEPS`] on the limit is checked when COPY is applied.
    fn of(view: &ReadView<'_>, account: AccountId, cost: &Cost) -> Result<Self, EngineError> {
        if cost.copied == 0 || level::level(view)? >= Level::COPY_STEPS {
            return Ok(Self::Few);
        }
        let instances = account::instances(view, account)?.saturating_add(cost.copied);
        Ok(if instances > MESSAGE_INSTANCES_MAX {
            Self::TooMany
        } else if instances > MANY_INSTANCES {
            Self::Many
        } else {
            Self::Few
        })
    }
}
