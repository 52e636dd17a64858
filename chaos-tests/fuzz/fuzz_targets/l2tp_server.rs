//! Entry point of the `l2tp_server` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("l2tp_server", data));
