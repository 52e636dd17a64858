//! Entry point of the `raft_reply` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("raft_reply", data));
