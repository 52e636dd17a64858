//! The source files that each slow step tests, as path prefixes.
//!
//! Nearly every change alters `bngd`, and so would end the passes of all steps that run it. A step with a subject keeps its
//! pass until one of these files changes. The unit tests and most short labs have none, and catch faults elsewhere.

/// The files that a step tests, and its own code.
pub(super) type Subject = &'static [&'static str];

pub(super) const KERNEL: Subject = &["dataplane/", "chaos-tests/src/uml"];
pub(super) const HARDWARE: Subject =
    &["dataplane/", "gateway/src/kernel", "chaos-tests/src/hardware", "xtask/src/hardware.rs"];
pub(super) const POWER_CUTS: Subject = &[
    "raft-store/",
    "management/src/subscribers/assignments",
    "chaos-tests/src/powercut",
    "chaos-tests/src/uml",
];
pub(super) const SIMULATION: Subject =
    &["raft-store/", "gateway/", "protocols/", "model/src/", "model/platform/", "chaos-tests/sim/"];
pub(super) const REFERENCE_MODEL: Subject = &[
    "raft-store/src/state",
    "gateway/subscribers/",
    "protocols/radius/",
    "model/src/",
    "chaos-tests/reference/",
];
pub(super) const FAILOVER: Subject = &[
    "raft-store/",
    "gateway/failover/",
    "gateway/src/",
    "protocols/quorum-lease/",
    "protocols/vrrp/",
    "chaos-tests/src/chaos",
    "chaos-tests/src/n_plus_one.rs",
];
pub(super) const LOGINS: Subject = &[
    "gateway/subscribers/",
    "protocols/dhcp/",
    "protocols/ppp/",
    "protocols/pppoe/",
    "protocols/radius/",
    "chaos-tests/src/bench/setup",
    "chaos-tests/src/storm",
    "chaos-tests/src/vm",
];
pub(super) const SOAK: Subject =
    &["raft-store/", "gateway/", "management/src/monitoring", "chaos-tests/src/soak"];
pub(super) const L2TP: Subject = &[
    "dataplane/",
    "gateway/subscribers/src/access/l2tp",
    "gateway/subscribers/src/access/tunnel_port.rs",
    "protocols/l2tp/",
    "protocols/ppp/",
    "chaos-tests/src/bench/lns",
];
pub(super) const ROUTED_CORE: Subject = &[
    "dataplane/src/routing",
    "gateway/failover/",
    "gateway/services/",
    "gateway/src/kernel",
    "chaos-tests/src/bench/routed",
];
pub(super) const SHARED_LIMITS: Subject =
    &["dataplane/", "gateway/subscribers/src/limit_loads", "chaos-tests/src/bench/limits"];
pub(super) const LINE_QUALITY: Subject = &[
    "gateway/subscribers/src/access/prober.rs",
    "gateway/subscribers/src/line_history",
    "gateway/subscribers/src/quality",
    "chaos-tests/src/access/quality.rs",
];
pub(super) const MIGRATION: Subject = &[
    "management/import/",
    "gateway/subscribers/src/access/rehearsal",
    "gateway/subscribers/src/access/share.rs",
    "chaos-tests/src/access/migrate",
    "chaos-tests/src/access/services/billing",
];
pub(super) const DOCTOR: Subject = &[
    "gateway/src/probes",
    "management/src/monitoring/health",
    "model/status/",
    "chaos-tests/src/site",
];
pub(super) const CONSOLE: Subject = &["management/console/", "chaos-tests/src/console"];
pub(super) const INSTALLATION: Subject = &[
    "cli/src/setup",
    "dataplane/src/host",
    "gateway/services/",
    "management/src/system",
    "chaos-tests/src/install",
];
/// The cleanup after a lab that was killed.
pub(super) const LAB: Subject = &["chaos-tests/src/interrupted.rs", "chaos-tests/src/lab"];
