//! A response of an LDAP server, and the entry in it.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| securanet_ldap::fuzz::fuzz_response(data));
