//! The parts of a message.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| securanet_inspection::fuzz::fuzz_attachments(data));
