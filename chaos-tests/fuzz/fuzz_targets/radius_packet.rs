//! Entry point of the `radius_packet` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("radius_packet", data));
