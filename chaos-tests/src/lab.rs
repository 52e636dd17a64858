//! The lab: network namespaces on this machine, real `bngd` processes, simulated subscribers.
//!
//! ```text
//!              tdm-sub                                   tdm-core
//!           subscribers (acc)                   core router, probe target (core)
//!                 |                                          |
//!   tdm-sw:    [bridge acc]                             [bridge core]      [bridge mgmt]
//!               |        |                               |        |         |   |   |   |
//!             acc       acc                            core      core     mgmt mgmt mgmt mgmt
//!            tdm-n1    tdm-n2                         tdm-n1    tdm-n2     n1   n2   n3  tdm-ops
//! ```
//!
//! The lab process runs in `tdm-ops`, so it never touches the host's network. All namespaces have
//! the prefix `tdm-` and are removed at the end of a run or by `lab clean`.

pub mod churn;
pub mod cluster;
pub mod disk;
pub(crate) mod distant_link;
pub mod faults;
pub mod freeradius;
pub mod frr;
pub mod keepalived;
pub mod loss;
pub mod machine;
pub(crate) mod narrow_port;
pub mod netns;
pub mod outcome;
pub(crate) mod qemu;
pub mod quorum_faults;
pub mod silence;
pub mod stalls;
pub mod topology;
pub(crate) mod two_groups;
pub(crate) mod vpn;
pub mod wall_clock;
pub(crate) mod wholesale;
pub mod wire;

pub use cluster::{Cluster, NodeName};
pub use generators::{probe, subscribers};
pub use topology::Topology;
