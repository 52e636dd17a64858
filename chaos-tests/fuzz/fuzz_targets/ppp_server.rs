//! Entry point of the `ppp_server` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("ppp_server", data));
