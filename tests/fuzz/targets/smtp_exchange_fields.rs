//! A message from which Exchange's header fields are removed.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| securanet_smtp::fuzz::fuzz_exchange_fields(data));
