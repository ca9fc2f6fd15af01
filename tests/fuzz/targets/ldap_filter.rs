//! The text of an LDAP search filter.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| securanet_ldap::fuzz::fuzz_filter(data));
