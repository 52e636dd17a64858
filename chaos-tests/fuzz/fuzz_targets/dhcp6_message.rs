//! Entry point of the `dhcp6_message` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("dhcp6_message", data));
