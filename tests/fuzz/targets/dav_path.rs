//! The path of a CardDAV request.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| securanet_dav::fuzz::fuzz_path(data));
