//! The host's memory.

/// Returns the host's total RAM.
pub(crate) fn total_bytes() -> u64 {
    nix::sys::sysinfo::sysinfo().map_or(0, |machine| machine.ram_total())
}
