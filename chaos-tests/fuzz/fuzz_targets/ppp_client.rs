//! Entry point of the `ppp_client` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("ppp_client", data));
