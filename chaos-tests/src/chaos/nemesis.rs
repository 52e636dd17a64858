//! Fault injector (a Jepsen-style nemesis): injects and heals faults, and verifies that each had an effect.

use super::clock_offset_s;
use crate::lab::cluster::{NodeName, eventually, pause};
use crate::lab::disk::{self, Stalled};
use crate::lab::faults::{self, Fault};
use crate::lab::loss::{Direction, Loss};
use crate::lab::quorum_faults::QuorumFault;
use crate::lab::wall_clock;
use crate::scenario::Lab;
use anyhow::{Result, ensure};
use clap::ValueEnum;
use model::NodeId;
use nix::sys::signal::Signal;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_pcg::Pcg64;
use std::fmt;
use std::time::Duration;

/// Timeout for a signal to take effect.
const SIGNAL_MAX: Duration = Duration::from_secs(1);
/// Timeout for a daemon to notice a clock step; it checks once a second.
const CLOCK_MAX: Duration = Duration::from_secs(5);
/// Tolerance for the reported clock offset, covering rounding and a slow response.
const CLOCK_ERROR_S: u64 = 60;
/// Timeout for a graceful stop, including the handover.
const STOP_MAX: Duration = Duration::from_secs(4);
/// Timeout for removing a member.
const REMOVAL_MAX: Duration = Duration::from_secs(5);
/// The longest that a node waits before it reopens a store that has failed repeatedly.
const REOPEN_MAX: Duration = Duration::from_secs(8);
/// Wall clock offsets in seconds; 0 restores real time.
const STEPS_S: [i64; 5] = [-3 * 3600, 3 * 3600, 86_400, -600, 0];

/// A kind of fault, as flags and reports name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum FaultKind {
    /// SIGKILL of the daemon.
    Kill,
    /// SIGSTOP of the daemon.
    Pause,
    /// All links of a data node go down at once.
    Power,
    /// A node is cut off from the others on every path.
    Partition,
    /// Planned failover by an operator.
    Planned,
    /// The access, core or management link of a data node goes down.
    Cable,
    /// Graceful restart of one daemon.
    Restart,
    /// Graceful restart of every daemon in turn, as in an upgrade.
    Rolling,
    /// Packets are lost on one link: some of them, or all in one direction.
    Loss,
    /// The file system of a node's data has no room left.
    DiskFull,
    /// All writes to a node's data directory block.
    DiskStall,
    /// The wall clock of a node steps; it stays wrong until the next step.
    Clock,
    /// The witness is removed and a fresh one joins.
    Churn,
    /// The management links of all nodes go down.
    ManagementSwitch,
    /// The witness is drained and stopped, then the standby is killed.
    WitnessThenStandby,
    /// The file systems of all nodes have no room left.
    DisksFull,
    /// The access switch passes no frames of a data node, although the link is up.
    SilentPort,
    /// A second access switch loses power.
    AccessSwitch,
    /// As witness-then-standby, and then the active node's core link flaps.
    FlapOnHold,
    /// Standby and witness are killed together, with `without_quorum = "continue"`.
    StandbyAndWitness,
}

impl FaultKind {
    /// Checks that the host supports this kind of fault.
    pub(super) fn available(self) -> Result<()> {
        match self {
            Self::DiskFull | Self::DiskStall | Self::DisksFull => disk::available(),
            Self::Clock => wall_clock::library().map(|_| ()),
            Self::Kill
            | Self::Pause
            | Self::Power
            | Self::Partition
            | Self::Planned
            | Self::Cable
            | Self::Restart
            | Self::Rolling
            | Self::Loss
            | Self::Churn
            | Self::ManagementSwitch
            | Self::WitnessThenStandby
            | Self::SilentPort
            | Self::AccessSwitch
            | Self::FlapOnHold
            | Self::StandbyAndWitness => Ok(()),
        }
    }

    /// Returns how much longer than usual the cluster may take to be healthy after this fault.
    pub(super) fn extra_recovery(self) -> Duration {
        if matches!(self, Self::DiskFull | Self::DisksFull) { REOPEN_MAX } else { Duration::ZERO }
    }

    /// Returns the fault of this name that takes the majority away, if there is one.
    pub(super) fn quorum_fault(self) -> Option<QuorumFault> {
        QuorumFault::ALL.into_iter().find(|fault| fault.name() == self.to_string())
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value();
        f.write_str(value.as_ref().map_or("", |v| v.get_name()))
    }
}

/// Node roles at the time a fault is chosen.
#[derive(Clone, Copy, Debug)]
pub(super) struct Roles {
    pub(super) owner: Option<NodeName>,
    pub(super) leader: Option<NodeName>,
    pub(super) nodes: usize,
}

impl Roles {
    /// Picks a target, favouring the active node and the leader.
    fn draw(self, rng: &mut Pcg64, data_only: bool) -> NodeName {
        let count = if data_only { self.nodes - 1 } else { self.nodes };
        let mut targets: Vec<NodeName> = (0..count).map(NodeName).collect();
        targets.extend(self.owner);
        targets.extend(self.leader.filter(|n| n.0 < count));
        targets.choose(rng).copied().unwrap_or(NodeName(0))
    }
}

/// A fault and its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Nemesis {
    Node(Fault, NodeName),
    Cable(NodeName, &'static str),
    Restart(NodeName),
    Loss(Loss),
    DiskFull(NodeName),
    DiskStall(NodeName),
    Clock(NodeName, i64),
    Churn(NodeName),
}

/// An injected fault that has not been healed yet.
pub(super) struct Injected {
    pub(super) nemesis: Nemesis,
    /// Whether an effect was observed.
    pub(super) acted: bool,
    stalled: Option<Stalled>,
    removed: Option<NodeId>,
}

impl Nemesis {
    /// Picks a random fault of `kind`; `None` for a kind that has a round of its own.
    pub(super) fn draw(kind: FaultKind, roles: Roles, rng: &mut Pcg64) -> Option<Self> {
        Some(match kind {
            FaultKind::Kill => Self::Node(Fault::Kill, roles.draw(rng, false)),
            FaultKind::Pause => Self::Node(Fault::Pause, roles.draw(rng, false)),
            FaultKind::Power => Self::Node(Fault::Power, roles.draw(rng, true)),
            FaultKind::Partition => Self::Node(Fault::Partition, roles.draw(rng, false)),
            FaultKind::Planned => Self::Node(Fault::Planned, NodeName(0)),
            FaultKind::Cable => {
                let cable = *["acc", "core", "mgmt"].choose(rng).unwrap_or(&"acc");
                Self::Cable(roles.draw(rng, true), cable)
            }
            FaultKind::Restart => Self::Restart(roles.draw(rng, false)),
            FaultKind::Rolling
            | FaultKind::ManagementSwitch
            | FaultKind::WitnessThenStandby
            | FaultKind::AccessSwitch
            | FaultKind::FlapOnHold
            | FaultKind::StandbyAndWitness
            | FaultKind::DisksFull => return None,
            FaultKind::SilentPort => Self::Node(Fault::SilentPort, roles.draw(rng, true)),
            FaultKind::Loss => Self::Loss(draw_loss(roles, rng)),
            FaultKind::DiskFull => Self::DiskFull(roles.draw(rng, false)),
            FaultKind::DiskStall => Self::DiskStall(roles.draw(rng, false)),
            FaultKind::Clock => {
                Self::Clock(roles.draw(rng, false), *STEPS_S.choose(rng).unwrap_or(&0))
            }
            FaultKind::Churn => Self::Churn(NodeName(roles.nodes - 1)),
        })
    }

    pub(super) fn kind(self) -> FaultKind {
        match self {
            Self::Node(Fault::Kill, _) => FaultKind::Kill,
            Self::Node(Fault::Pause, _) => FaultKind::Pause,
            Self::Node(Fault::Power, _) => FaultKind::Power,
            Self::Node(Fault::Partition, _) => FaultKind::Partition,
            Self::Node(Fault::Planned, _) => FaultKind::Planned,
            Self::Node(Fault::SilentPort, _) => FaultKind::SilentPort,
            Self::Cable(..) => FaultKind::Cable,
            Self::Restart(_) => FaultKind::Restart,
            Self::Loss(_) => FaultKind::Loss,
            Self::DiskFull(_) => FaultKind::DiskFull,
            Self::DiskStall(_) => FaultKind::DiskStall,
            Self::Clock(..) => FaultKind::Clock,
            Self::Churn(_) => FaultKind::Churn,
        }
    }

    /// The target node; `None` for a planned failover.
    fn node(self) -> Option<NodeName> {
        match self {
            Self::Node(Fault::Planned, _) => None,
            Self::Node(_, node)
            | Self::Cable(node, _)
            | Self::Restart(node)
            | Self::DiskFull(node)
            | Self::DiskStall(node)
            | Self::Clock(node, _)
            | Self::Churn(node) => Some(node),
            Self::Loss(loss) => Some(loss.node),
        }
    }

    /// Whether both faults may be active at once. A process blocked on a frozen disk cannot be killed, and a node being
    /// replaced cannot take another fault.
    pub(super) fn goes_with(self, other: Self) -> bool {
        let exclusive = |n: Self| {
            matches!(n.kind(), FaultKind::DiskFull | FaultKind::DiskStall | FaultKind::Churn)
        };
        let same_node = self.node().is_some() && self.node() == other.node();
        self.kind() != other.kind() && !(same_node && (exclusive(self) || exclusive(other)))
    }

    /// Whether to heal this fault last: a join needs the other nodes.
    pub(super) fn heals_last(self) -> bool {
        matches!(self, Self::Churn(_))
    }

    /// Injects the fault.
    pub(super) async fn inject(self, lab: &mut Lab) -> Result<Injected> {
        let mut injected = Injected { nemesis: self, acted: false, stalled: None, removed: None };
        match self {
            // A degraded cluster rejects it, which is not a failure.
            Self::Node(Fault::Planned, _) => injected.acted = lab.cluster.planned().await.is_ok(),
            Self::Node(fault, node) => injected.acted = inject_node_fault(lab, fault, node).await?,
            Self::Cable(node, cable) => {
                faults::links(node, &[cable], false)?;
                injected.acted = !faults::is_up(cable, node)?;
            }
            Self::Restart(node) => {
                let _ = lab.cluster.signal(node, Signal::SIGTERM);
            }
            Self::Loss(loss) => loss.begin()?,
            Self::DiskFull(node) => {
                disk::fill(&lab.cluster.data(node))?;
                injected.acted = true;
            }
            Self::DiskStall(node) => {
                injected.stalled = Some(Stalled::begin(&lab.cluster.data(node))?)
            }
            Self::Clock(node, offset_s) => injected.acted = step(lab, node, offset_s).await?,
            Self::Churn(node) => {
                // Refused without a majority.
                injected.removed = lab.cluster.retire(node, REMOVAL_MAX).await.ok();
            }
        }
        Ok(injected)
    }
}

impl Injected {
    /// Heals the fault; returns whether it had an effect.
    ///
    /// # Errors
    /// Fails if the fault cannot be healed.
    pub(super) async fn heal(self, lab: &mut Lab) -> Result<bool> {
        match self.nemesis {
            Nemesis::Node(Fault::Planned, _) | Nemesis::Clock(..) => Ok(self.acted),
            Nemesis::Node(Fault::Kill, node) => {
                lab.cluster.ensure_running(node)?;
                Ok(self.acted)
            }
            Nemesis::Node(fault, node) => {
                // A daemon that was killed meanwhile needs no SIGCONT.
                let healed = fault.heal(&mut lab.cluster, node);
                ensure!(healed.is_ok() || fault == Fault::Pause, "{healed:?}");
                Ok(self.acted)
            }
            Nemesis::Cable(node, cable) => {
                faults::links(node, &[cable], true)?;
                Ok(self.acted)
            }
            Nemesis::Restart(node) => {
                let ended = wait_for_exit(lab, node).await;
                lab.cluster.ensure_running(node)?;
                Ok(ended)
            }
            Nemesis::Loss(loss) => Ok(loss.end()? > 0),
            Nemesis::DiskFull(node) => {
                let still_full = disk::is_full(&lab.cluster.data(node))?;
                disk::free(&lab.cluster.data(node))?;
                Ok(self.acted && still_full)
            }
            Nemesis::DiskStall(_) => self.stalled.map_or(Ok(false), Stalled::end),
            Nemesis::Churn(node) => match self.removed {
                Some(old) => Ok(lab.cluster.join(node).await? != old),
                None => {
                    lab.cluster.ensure_running(node)?;
                    Ok(false)
                }
            },
        }
    }
}

fn draw_loss(roles: Roles, rng: &mut Pcg64) -> Loss {
    let cable = *["mgmt", "acc", "core"].choose(rng).unwrap_or(&"mgmt");
    let node = roles.draw(rng, cable != "mgmt");
    // Either total loss in one direction, or partial loss in both.
    if cable == "mgmt" && rng.random_bool(0.4) {
        let direction = if rng.random_bool(0.5) { Direction::From } else { Direction::To };
        return Loss { node, cable, direction, percent: 100 };
    }
    Loss { node, cable, direction: Direction::Both, percent: rng.random_range(5..=30) }
}

async fn inject_node_fault(lab: &mut Lab, fault: Fault, node: NodeName) -> Result<bool> {
    if !lab.cluster.is_running(node) && matches!(fault, Fault::Kill | Fault::Pause) {
        return Ok(false);
    }
    match fault.inject(&mut lab.cluster, node).await {
        // The daemon has just exited by itself; the caller checks why.
        Err(_) if !lab.cluster.is_running(node) => return Ok(false),
        other => other?,
    }
    match fault {
        Fault::Kill => Ok(lab.cluster.process_state(node).is_none()),
        Fault::Pause => Ok(eventually("the daemon is stopped", SIGNAL_MAX, || async {
            ensure!(lab.cluster.process_state(node) == Some('T'), "not yet");
            Ok(())
        })
        .await
        .is_ok()),
        Fault::Power | Fault::Partition => Ok(!faults::is_up("mgmt", node)?),
        Fault::Planned | Fault::SilentPort => Ok(true),
    }
}

/// Waits for a daemon to exit after SIGTERM; returns whether it did.
async fn wait_for_exit(lab: &mut Lab, node: NodeName) -> bool {
    let deadline = tokio::time::Instant::now() + STOP_MAX;
    while lab.cluster.is_running(node) && tokio::time::Instant::now() < deadline {
        pause(Duration::from_millis(25)).await;
    }
    lab.cluster.ended(node).is_some()
}

/// Steps one node's wall clock and resets all others, so only one clock is wrong at a time.
async fn step(lab: &mut Lab, node: NodeName, offset_s: i64) -> Result<bool> {
    for other in (0..lab.cluster.nodes()).map(NodeName) {
        lab.cluster.set_clock(other, if other == node { offset_s } else { 0 })?;
    }
    let client = lab.cluster.client(node).clone();
    let shown = eventually("the daemon sees the clock step", CLOCK_MAX, || async {
        let shown = clock_offset_s(&client.metrics().await?)?;
        ensure!(shown.abs_diff(offset_s) <= CLOCK_ERROR_S, "offset is {shown} s");
        Ok(())
    });
    // No response proves nothing: the node may be down.
    Ok(shown.await.is_ok())
}

impl fmt::Display for Nemesis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(Fault::Planned, _) => f.write_str("planned failover"),
            Self::Node(fault, node) => write!(f, "{fault} {node}"),
            Self::Cable(node, cable) => write!(f, "cable {cable} of {node}"),
            Self::Restart(node) => write!(f, "restart {node}"),
            Self::Loss(loss) => write!(f, "{loss}"),
            Self::DiskFull(node) => write!(f, "full disk of {node}"),
            Self::DiskStall(node) => write!(f, "stalled disk of {node}"),
            Self::Clock(node, offset_s) => write!(f, "wall clock of {node} to {offset_s:+} s"),
            Self::Churn(node) => write!(f, "replacement of {node}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_and_replacement_faults_exclude_others_on_the_same_node() {
        let (n1, n2, n3) = (NodeName(0), NodeName(1), NodeName(2));
        let kill = |n| Nemesis::Node(Fault::Kill, n);
        let rows = [
            (Nemesis::DiskStall(n1), kill(n1), false),
            (kill(n1), Nemesis::DiskStall(n1), false),
            (Nemesis::DiskStall(n1), kill(n2), true),
            (Nemesis::Churn(n3), Nemesis::Node(Fault::Partition, n3), false),
            (Nemesis::Churn(n3), Nemesis::DiskFull(n2), true),
            (kill(n1), Nemesis::Node(Fault::Partition, n1), true),
            (kill(n1), kill(n2), false),
        ];
        for (a, b, want) in rows {
            assert_eq!(a.goes_with(b), want, "{a} with {b}");
        }
    }

    #[test]
    fn every_kind_is_drawn_as_itself() {
        use rand::SeedableRng as _;
        let roles = Roles { owner: Some(NodeName(0)), leader: Some(NodeName(2)), nodes: 3 };
        let mut rng = Pcg64::seed_from_u64(1);
        for kind in FaultKind::value_variants() {
            for _ in 0..50 {
                let Some(drawn) = Nemesis::draw(*kind, roles, &mut rng) else {
                    assert!(*kind == FaultKind::Rolling || kind.quorum_fault().is_some(), "{kind}");
                    continue;
                };
                assert_eq!(drawn.kind(), *kind);
                if matches!(kind, FaultKind::Power | FaultKind::Cable) {
                    assert!(
                        drawn.node().is_some_and(|n| n.0 < 2),
                        "{drawn}: a witness has no access"
                    );
                }
            }
        }
    }
}
