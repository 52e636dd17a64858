//! Entry point of the `vrrp_frame` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("vrrp_frame", data));
