//! Entry point of the `raft_command` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("raft_command", data));
