//! Sources in the node: the command line, and the connection of their crates at the start.

mod authority;
pub(crate) mod command;
mod publish;
mod routing;
pub(crate) mod start;
