//! An incoming message that is authenticated.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| securanet_inspection::fuzz::fuzz_message(data));
