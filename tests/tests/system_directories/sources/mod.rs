//! Coexistence with Active Directory, OpenLDAP and Exchange, against real servers; Postfix plays Exchange.

mod contacts;
mod exchange;
mod faulty_server;
mod gateway;
mod login;
mod outage;
mod postfix;
mod sync;
mod withdrawal;
