//! Values and errors that the settings of all gateway crates share.

pub mod error;
pub mod seconds;
pub mod setting;
