//! The one reader of header fields, addresses and MIME structure, so that checks, filters, delivery and IMAP see the
//! same message.
//!
//! | to read | use |
//! |---|---|
//! | the fields of a header | [`field`] |
//! | addresses, as ENVELOPE shows them | [`address`], [`envelope`] |
//! | the parts of a message in memory | [`structure`] |
//! | the parts of a message that arrives in pieces | [`stream`] |
//!
//! There are three reasons for an own parser instead of a mail library: it works with offsets and copies no bodies, so
//! a message of 50 MiB needs no further 50 MiB; it never refuses a message, because malformed mail must be stored
//! unchanged too; and its time is linear in the size of the message, whatever the sender does.
//!
//! Limits, so that a hostile message cannot have an oversized summary: [`structure::DEPTH_MAX`] levels,
//! [`structure::PARTS_MAX`] parts, [`header::FIELD_SIZE_BYTES_MAX`] bytes of one field are read, and
//! [`allowance::Allowance`] limits the bytes that a summary copies from a message.
//!
//! The parser does not decode transfer encodings, charsets or RFC 2047 words.

pub mod address;
pub mod allowance;
pub mod boundary;
pub mod cursor;
pub mod envelope;
pub mod field;
pub mod format;
pub mod header;
pub mod message_id;
pub mod parameters;
pub mod stream;
pub mod structure;
