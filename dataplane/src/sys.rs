//! Operating system access: system calls, netlink, packet sockets, clocks and external tools.

pub(crate) mod clock;
pub(crate) mod cpus;
pub(crate) mod ethtool;
#[expect(unsafe_code, reason = "loads and runs a program that has no object file")]
pub(crate) mod inject;
pub(crate) mod memory;
pub(crate) mod monitor;
pub(crate) mod mutex;
pub(crate) mod netlink;
#[expect(unsafe_code, reason = "one system call that no dependency wraps")]
pub(crate) mod ntp;
pub(crate) mod packet;
#[expect(unsafe_code, reason = "one system call that no dependency wraps")]
pub(crate) mod priority;
pub(crate) mod rtnl;
#[expect(unsafe_code, reason = "system calls that no dependency wraps")]
pub(crate) mod syscall;
pub(crate) mod tool;
