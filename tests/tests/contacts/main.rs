//! Address books by CardDAV and LDAP, the company address list, and the automatic set-up of mail programs.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod carddav;
mod cluster;
mod company;
mod imports;
mod ldap;
mod setup;
