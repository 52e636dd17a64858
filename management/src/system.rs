//! This node's process and host.

pub mod build_info;
pub mod host;
pub mod interfaces;
pub mod machine;
pub mod phase;
pub mod process;
pub mod wall_clock;
