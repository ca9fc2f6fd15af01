//! How far counters jump when a group is rebuilt from one replica.
//!
//! The lost tail of the log may have issued numbers that are still in use elsewhere. A counter that jumps further than
//! any log can have counted does not issue them again.

/// The jump of 64-bit counters: more than any retained log can count, as logs are retained for a day.
pub(crate) const JUMP: u64 = 1 << 32;
/// The jump of 32-bit counters, whose numbers are only issued by manual actions.
pub(crate) const JUMP_SMALL: u32 = 1 << 16;
