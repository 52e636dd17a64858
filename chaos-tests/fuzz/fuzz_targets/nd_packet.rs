//! Entry point of the `nd_packet` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("nd_packet", data));
