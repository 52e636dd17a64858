//! Entry point of the `customer_file` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("customer_file", data));
