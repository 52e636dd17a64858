//! Entry point of the `port_probe` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("port_probe", data));
