//! The error type of the data plane.

use model::{GroupId, MacAddr, SessionId};
use std::io;
use std::path::PathBuf;

/// A failure to program the kernel. Messages include a remedy where there is one.
#[derive(Debug, thiserror::Error)]
pub enum DataplaneError {
    /// The process lacks a required capability.
    #[error("the data plane needs root, or CAP_NET_ADMIN, CAP_NET_RAW and CAP_BPF: {action}")]
    Privilege {
        /// The denied operation.
        action: String,
    },
    /// A configured interface does not exist.
    #[error(
        "interface {name} does not exist in this network namespace; create it or correct the configuration"
    )]
    InterfaceMissing {
        /// Interface name.
        name: String,
    },
    /// An interface name that is invalid for the kernel or unsafe in a tc or nft script.
    #[error("{name:?} is not an interface name: use 1 to 15 letters, digits, '.', '_', '-', '@'")]
    InterfaceName {
        /// The rejected name.
        name: String,
    },
    /// The kernel rejected an interface setting.
    #[error("cannot {action} on interface {name}")]
    Interface {
        /// Interface name.
        name: String,
        /// The failed operation.
        action: &'static str,
        /// The kernel's error.
        source: io::Error,
    },
    /// Two roles share one interface.
    #[error(
        "interface {name} is configured twice; the core needs its own interface, and access ports that share one need distinct VLANs"
    )]
    InterfaceTwice {
        /// Interface name.
        name: String,
    },
    /// An interface cannot serve subscribers in its current setup.
    #[error("interface {name} {why}; {remedy}")]
    InterfaceUnsuitable {
        /// Interface name.
        name: String,
        /// The problem.
        why: String,
        /// The suggested fix.
        remedy: String,
    },
    /// An interface was recreated and the programs are not attached to it yet.
    #[error("interface {name} was recreated and is being prepared")]
    InterfaceRecreated {
        /// Interface name.
        name: String,
    },
    /// The virtual MAC equals the interface's own, so frames of the daemon and the kernel are indistinguishable.
    #[error(
        "interface {name} has the virtual MAC {vmac} as its own address; change the interface's MAC address"
    )]
    VirtualMacInUse {
        /// Interface.
        name: String,
        /// The address.
        vmac: MacAddr,
    },
    /// Pins need a BPF file system.
    #[error(
        "cannot use {path} for pinned BPF objects; mount one with `mount -t bpf bpf /sys/fs/bpf`"
    )]
    BpfFs {
        /// The directory.
        path: PathBuf,
        /// The kernel's error.
        source: io::Error,
    },
    /// The kernel rejected the eBPF object.
    #[error(
        "the kernel rejected the eBPF object; Linux 6.1 or newer with CONFIG_BPF_SYSCALL is needed: {detail}"
    )]
    Load {
        /// Loader or verifier message.
        detail: String,
    },
    /// The tracepoint programs could not be attached.
    #[error(
        "cannot attach to the kernel's tracepoints; CONFIG_DEBUG_INFO_BTF and CONFIG_BPF_EVENTS are needed: {detail}"
    )]
    Tracepoints {
        /// Loader or verifier message.
        detail: String,
    },
    /// XDP could not be attached.
    #[error("XDP in {mode} mode is not supported on {interface}: {detail}; use xdp = generic")]
    Xdp {
        /// Interface.
        interface: String,
        /// The mode tried.
        mode: &'static str,
        /// The kernel's error.
        detail: String,
    },
    /// A tc program could not be attached.
    #[error(
        "cannot attach {program} to {interface}; the kernel needs clsact and cls_bpf: {detail}"
    )]
    Attach {
        /// Interface.
        interface: String,
        /// Program.
        program: &'static str,
        /// The kernel's error.
        detail: String,
    },
    /// A map operation failed.
    #[error("eBPF map {map}: {detail}")]
    Map {
        /// Map name.
        map: &'static str,
        /// The kernel's error.
        detail: String,
    },
    /// The group has not been added.
    #[error("group {0} is not known to the data plane; add it first")]
    UnknownGroup(GroupId),
    /// A pool or session names a port that this node does not have.
    #[error("access port {0} is not configured on this node")]
    UnknownPort(u16),
    /// More groups than slots.
    #[error("no room for group {group}: at most {max} groups per node")]
    TooManyGroups {
        /// The rejected group.
        group: GroupId,
        /// The limit.
        max: usize,
    },
    /// More sessions than slots.
    #[error("no room for session {session}: at most {max} sessions per node")]
    TooManySessions {
        /// The rejected session.
        session: SessionId,
        /// The limit.
        max: u32,
    },
    /// The shared limits are no tree that the kernel can hold.
    #[error("the shared limit {name} {why}")]
    SharedLimit {
        /// The first limit at fault.
        name: String,
        /// The problem.
        why: &'static str,
    },
    /// A tool is not installed.
    #[error("{program} could not be started; install the Debian package {package}")]
    ToolMissing {
        /// The tool.
        program: &'static str,
        /// The package.
        package: &'static str,
        /// The OS error.
        source: io::Error,
    },
    /// A tool failed.
    #[error("{program} failed: {detail}")]
    Tool {
        /// The tool.
        program: &'static str,
        /// Its error output.
        detail: String,
    },
    /// A tool timed out.
    #[error("{program} did not finish within {bound_s} s; {}", slow_tool_advice(program))]
    ToolSlow {
        /// The tool.
        program: &'static str,
        /// The timeout, in seconds.
        bound_s: u64,
    },
    /// A netlink request failed.
    #[error("cannot {action}: {detail}")]
    Netlink {
        /// The failed operation.
        action: String,
        /// The kernel's error.
        detail: String,
    },
    /// Conntrack entries could not be listed or deleted.
    #[error("cannot {action}; the kernel needs CONFIG_NF_CT_NETLINK: {detail}")]
    Conntrack {
        /// The failed operation.
        action: &'static str,
        /// The kernel's error.
        detail: String,
    },
    /// A sysctl could not be set.
    #[error("cannot set {path} to {value}")]
    Sysctl {
        /// File below `/proc/sys`.
        path: String,
        /// Desired value.
        value: &'static str,
        /// The OS error.
        source: io::Error,
    },
}

impl DataplaneError {
    /// The stable name, for counters and logs.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Privilege { .. } => "privilege",
            Self::InterfaceMissing { .. } => "interface_missing",
            Self::InterfaceName { .. } => "interface_name",
            Self::Interface { .. } => "interface",
            Self::InterfaceTwice { .. } => "interface_twice",
            Self::InterfaceUnsuitable { .. } => "interface_unfit",
            Self::InterfaceRecreated { .. } => "interface_anew",
            Self::VirtualMacInUse { .. } => "virtual_mac_in_use",
            Self::BpfFs { .. } => "bpffs",
            Self::Load { .. } => "load",
            Self::Tracepoints { .. } => "tracepoints",
            Self::Xdp { .. } => "xdp",
            Self::Attach { .. } => "attach",
            Self::Map { .. } => "map",
            Self::UnknownGroup(_) => "unknown_group",
            Self::UnknownPort(_) => "unknown_port",
            Self::TooManyGroups { .. } => "too_many_groups",
            Self::TooManySessions { .. } => "too_many_sessions",
            Self::SharedLimit { .. } => "shared_limit",
            Self::ToolMissing { .. } => "tool_missing",
            Self::Tool { .. } => "tool",
            Self::ToolSlow { .. } => "tool_slow",
            Self::Netlink { .. } => "netlink",
            Self::Conntrack { .. } => "conntrack",
            Self::Sysctl { .. } => "sysctl",
        }
    }
}

fn slow_tool_advice(program: &str) -> &'static str {
    if program == crate::sys::tool::TC.program {
        "the kernel is overloaded, or has too many classes: use shaper = policer"
    } else {
        "check the host's load and its system log"
    }
}

/// Joins an error and its causes, for errors whose `Display` leaves the cause out.
pub(crate) fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !text.ends_with(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        next = cause.source();
    }
    text
}
