//! Reads the text of messages, for searches, previews and everything else that needs words instead of bytes.
//!
//! Mail programs, scripts and archives often write text that the standards do not permit but whose meaning is clear.
//! This crate reads such text as its author meant it: transfer encodings with errors, wrong or missing charsets, encoded
//! words that were split anywhere, old forms of dates. Invalid input never causes an error; at worst it gives U+FFFD.
//!
//! All functions are pure. Bodies are read in pieces ([`part::PartText`]), with the same result for pieces of any size
//! and with a few kilobytes of memory. Headers are limited by the caller.
//!
//! | to read | use |
//! |---|---|
//! | the body of a text part | [`part::PartText`] |
//! | where fields and parts begin and end; addresses | [`mime`] |
//! | the text of fields | [`header`] |
//! | a Date field | [`date::DateTime`] |
//! | text to compare, without case and spelling | [`fold::Folder`], [`search`] |

pub mod charset;
pub mod date;
pub mod encoded_word;
mod flowed;
pub mod fold;
pub mod fuzz;
pub mod header;
pub mod html;
pub mod mime;
pub mod part;
pub mod search;
pub mod transfer;
