//! Mail through a real server: reception, submission, forwarding, and delivery to test servers on loopback.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod delayed_delivery;
mod end_to_end;
mod forwarding;
mod names;
mod outbound;
mod sent_copy;
mod smtp;
mod smuggling;
mod stalled_senders;
mod submission;
