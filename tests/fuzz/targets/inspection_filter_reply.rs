//! A reply of clamd, rspamd or a milter.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| securanet_inspection::fuzz::fuzz_filter_reply(data));
