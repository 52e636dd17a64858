//! Entry point of the `quorum_lease` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("quorum_lease", data));
