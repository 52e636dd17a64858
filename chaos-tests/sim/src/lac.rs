//! The LAC, its path to the active node, and the checks of its tunnels.

use crate::cluster::Cluster;
use crate::lock;
use crate::site::{LAC, Link};
use anyhow::{Context as _, Result, bail, ensure};
use chaos_tests::lab::subscribers::Relay;
use l2tp::wire::{Control, Packet};
use model::{GroupId, Tick};
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;
use serde_json::{Value, json};
use std::time::Duration;

/// The group that has the endpoint.
pub(crate) const GROUP: GroupId = GroupId(1);
pub(crate) const TUNNELS: u16 = 3;
/// A node may acknowledge messages without a commit after 4 s on its clock, of which some may precede the fault.
const STALL_MIN: Duration = Duration::from_millis(3_800);

/// Returns whether a seed has L2TP. The remainders leave out the regression seeds, whose timing further packets would change.
pub(crate) fn is_in(seed: u64) -> bool {
    matches!(seed % 7, 0 | 1 | 3)
}

/// Returns the section `l2tp`. Both ends send Hellos during a run.
pub(crate) fn configuration() -> Value {
    let lac = json!({"address": LAC.ip(), "secret": Relay::SECRET});
    json!({"address": "192.0.2.50", "hello_interval": 5, "lacs": {"lac": lac}})
}

#[derive(Clone, Copy, Debug)]
enum Direction {
    ToCluster,
    ToLac,
}

pub(crate) struct Lac {
    pub(crate) relay: Relay,
    /// The source of all random values for L2TP, apart from that of the faults.
    pub(crate) rng: Pcg64,
    /// Whether a node has acknowledged a message that was not committed. A failover may then have lost it.
    has_uncommitted_ack: bool,
    /// Whether the network has lost a control message of the LAC.
    has_lost_control: bool,
    first_fault_at: Option<Duration>,
    /// Datagrams with their times of arrival.
    in_flight: Vec<(Duration, Direction, Vec<u8>)>,
}

impl Lac {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            relay: Relay::new(TUNNELS, true),
            rng: Pcg64::seed_from_u64(!seed),
            has_uncommitted_ack: false,
            has_lost_control: false,
            first_fault_at: None,
            in_flight: Vec::new(),
        }
    }

    pub(crate) fn on_fault(&mut self, now: Duration) {
        self.first_fault_at.get_or_insert(now);
    }

    /// Returns whether the cluster has acknowledged a message that it may never handle. ADR 0018 has the two ways.
    pub(crate) fn may_have_lost_message(&self, cluster: &Cluster) -> bool {
        let has_skipped = cluster.members().any(|(_, member)| {
            member.counters.all().iter().any(|(_, label, _)| *label == "resynchronised")
        });
        self.has_uncommitted_ack || (self.has_lost_control && has_skipped)
    }

    /// Exchanges datagrams with the node whose fence is open. Returns the frames for subscribers.
    pub(crate) fn step(&mut self, cluster: &Cluster) -> Result<Vec<Vec<u8>>> {
        let (now, mut active) = (Tick::ZERO + cluster.now, None);
        for machine in &cluster.machines {
            let Some(process) = machine.process() else { continue };
            let sent = std::mem::take(&mut *lock(&process.tunnels.sent));
            if machine.forwarding(GROUP, cluster.now).is_some()
                && cluster.passes_frames(machine.node, Link::Core)
            {
                sent.iter().try_for_each(|bytes| self.send(Direction::ToLac, bytes, cluster))?;
                active = Some(process);
            }
        }
        for (_, direction, bytes) in self.in_flight.extract_if(.., |(at, ..)| *at <= cluster.now) {
            match (direction, &active) {
                (Direction::ToLac, _) => self.relay.receive(&bytes, now),
                (Direction::ToCluster, Some(process)) => {
                    lock(&process.tunnels.received).push(bytes)
                }
                (Direction::ToCluster, None) => {}
            }
        }
        let frames = self.relay.poll(now);
        for bytes in std::mem::take(&mut self.relay.datagrams) {
            self.send(Direction::ToCluster, &bytes, cluster)?;
        }
        if let Some(end) = self.relay.tunnels().values().find_map(|tunnel| tunnel.end()) {
            bail!("the LAC lost a tunnel: {end:?}");
        }
        Ok(frames)
    }

    /// Applies the network's faults to a datagram. PPP needs its frames in order, so those are only lost.
    fn send(&mut self, direction: Direction, bytes: &[u8], cluster: &Cluster) -> Result<()> {
        let (loss, jitter_ms) = cluster.network.with_faults(|f| (f.loss_percent, f.jitter_ms));
        let packet = Packet::parse(bytes)?;
        let is_control_of_lac =
            matches!((&packet, direction), (Packet::Control(_), Direction::ToCluster));
        let (copies, jitter_ms) = match packet {
            Packet::Data { .. } => (1, 0),
            Packet::Control(control @ Control { tunnel, session, ns, nr, body }) => {
                tracing::debug!(?direction, tunnel, session, ns, nr, kind = body.get(7), "L2TP");
                if let Direction::ToLac = direction {
                    self.check_committed(&control, cluster)?;
                }
                (1 + u8::from(self.rng.random_ratio(loss, 100)), jitter_ms)
            }
        };
        for _ in 0..copies {
            let at = cluster.now + Duration::from_millis(self.rng.random_range(0..=jitter_ms));
            if !self.rng.random_ratio(loss, 100) {
                self.in_flight.push((at, direction, bytes.to_vec()));
            } else if is_control_of_lac {
                self.has_lost_control = true;
            }
        }
        Ok(())
    }

    /// Checks that a node's message is committed, and those that it acknowledges. Sequence numbers do not wrap in a run.
    fn check_committed(&mut self, control: &Control<'_>, cluster: &Cluster) -> Result<()> {
        let Control { tunnel, ns, nr, body, .. } = *control;
        if body.is_empty() && nr == 0 {
            // The answer to an early duplicate of the SCCRQ acknowledges nothing.
            return Ok(());
        }
        // A duplicate of the SCCRQ leaves a second tunnel, which never opens.
        let stored = cluster.state.tunnels().map(|stored| &stored.saved);
        let stored = stored.filter(|s| s.head.peer_id == tunnel).max_by_key(|s| s.received);
        let stored = stored.with_context(|| format!("tunnel {tunnel} is not committed"))?;
        ensure!(
            body.is_empty() || u64::from(ns) < stored.acknowledged + stored.messages.len() as u64,
            "message {ns} of tunnel {tunnel} was sent before it was committed"
        );
        if u64::from(nr) > stored.received {
            ensure!(
                self.first_fault_at.is_some_and(|at| cluster.now >= at + STALL_MIN),
                "Nr {nr} of tunnel {tunnel} was sent before it was committed"
            );
            self.has_uncommitted_ack = true;
        }
        Ok(())
    }
}
