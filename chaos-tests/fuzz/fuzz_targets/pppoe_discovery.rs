//! Entry point of the `pppoe_discovery` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("pppoe_discovery", data));
