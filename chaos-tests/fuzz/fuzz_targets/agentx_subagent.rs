//! Entry point of the `agentx_subagent` fuzz target.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::run("agentx_subagent", data));
