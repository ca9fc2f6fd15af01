//! The cluster harness: real processes in several sites, with a [link](crate::link) between each two sites, a load
//! whose acknowledged messages are recorded, and a nemesis that injects faults from a seed.
//!
//! - [`sites`]: nodes, their files and the links between them; [`node`] is one process, [`clocks`] are the nodes' wall
//!   clocks.
//! - [`console`]: the same from a command line (`src/bin/sites.rs`).
//! - [`load`]: clients that send, submit and use IMAP; [`sent_messages`] and [`mailbox`] record the responses, [`times`] when
//!   they came. [`refusals`] tells temporary from permanent refusals.
//! - [`outbound`]: outbound mail to a test server, and takeover by another gateway.
//! - [`placements`]: commands for placements and moves; [`move_steps`] holds moves, [`inbox`] reads what has arrived.
//! - [`registers`]: registers that clients at all gateways read and write; [`history`] checks whether that was
//!   linearizable.
//! - [`nemesis`]: faults; each proves that it took effect.
//! - [`check`]: the checks after a run, `sink_check` those of outbound mail; [`replicas`] compares the data on the
//!   stores' disks.
//! - [`rare_events`]: counts events that each long run must reach.

pub mod check;
pub mod clocks;
pub mod console;
pub mod form;
pub mod history;
pub mod http;
pub mod idle_client;
pub mod inbox;
pub mod load;
pub mod mail_user;
pub mod mailbox;
pub mod move_steps;
pub mod nemesis;
pub mod node;
pub mod outbound;
pub mod placements;
pub mod ports;
pub mod prometheus;
pub mod rare_events;
pub mod refusals;
pub mod registers;
pub mod replicas;
pub mod resync;
pub mod sent_messages;
mod sink_check;
pub mod sites;
pub mod small_disk;
pub mod times;
