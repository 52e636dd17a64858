//! Entry point of the `ether_udp6` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("ether_udp6", data));
