//! User-space side of the eBPF programs in `bpf/`: map layouts, loading, attaching and map access.

#[expect(unsafe_code, reason = "declares the map layouts as plain data for the loader")]
pub(crate) mod abi;
#[expect(unsafe_code, reason = "one system call that no dependency wraps")]
pub(crate) mod batch;
pub(crate) mod capture;
#[expect(unsafe_code, reason = "memory shared with the eBPF programs")]
pub(crate) mod counters;
pub(crate) mod fence_view;
pub(crate) mod flow_cache;
#[expect(unsafe_code, reason = "one system call that no dependency wraps")]
mod link;
pub(crate) mod loader;
pub(crate) mod map;
pub(crate) mod nat_networks;
pub(crate) mod objects;
pub(crate) mod policing;
pub(crate) mod prefixes;
pub(crate) mod rate;
pub(crate) mod route_cache;
pub(crate) mod sampling;
#[expect(unsafe_code, reason = "memory shared with the eBPF programs")]
pub(crate) mod shared_array;
#[expect(unsafe_code, reason = "memory shared with the eBPF programs")]
pub(crate) mod shared_limits;
#[cfg(test)]
mod stack;
pub(crate) mod steering;
pub(crate) mod trace;
pub(crate) mod xdp;
