//! The XML responses of S3.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| securanet_backup::fuzz::fuzz_bucket_responses(data));
