//! Commands that set up and run nodes on this machine.

pub(crate) mod demo;
pub(crate) mod init;
pub(crate) mod owner;
pub(crate) mod package;
pub(crate) mod run;
