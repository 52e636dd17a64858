//! Entry point of the `ether_ipv4` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("ether_ipv4", data));
