//! An object of a backup, its chunks and their records.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| securanet_backup::fuzz::fuzz_object(data));
