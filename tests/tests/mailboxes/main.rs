//! Access to mailboxes on a real server: logins, IMAP, POP3, real clients, imports, and very large requests.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod archives;
mod channel_binding;
mod clients;
mod corpus;
mod deleted_mail;
mod heavy_mail;
mod imap_capabilities;
mod imap_input;
mod imap_mailboxes;
mod imap_messages;
mod imap_resync;
mod imap_search;
mod imap_sessions;
mod import_files;
mod large_copies;
mod limits;
mod login;
mod many_reads;
mod message_lists;
mod pop3;
