//! Entry point of the `ether_arp` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("ether_arp", data));
