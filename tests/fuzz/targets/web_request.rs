//! A login and an Autodiscover request.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| securanet_web::fuzz::fuzz_request(data));
