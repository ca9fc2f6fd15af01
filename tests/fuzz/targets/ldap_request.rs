//! A request of an LDAP client.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| securanet_ldap::fuzz::fuzz_request(data));
