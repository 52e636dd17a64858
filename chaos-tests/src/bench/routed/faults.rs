//! The faults of a routed core, and their measurement.

use super::routers::{ROUTERS, link};
use super::{CUSTOMER_NETWORKS, GROUP_NETWORKS, Protocol, RoutedArgs, Site, TIMEOUT};
use crate::access::checks::until;
use crate::lab::cluster::{DATA_NODES, NodeName, eventually};
use crate::lab::netns::{ip_batch, run};
use crate::lab::probe::Percentiles;
use crate::lab::topology::node_ns;
use anyhow::{Context as _, Result, ensure};
use dataplane::boottime_now;
use generators::connections::Connections;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// The OSPF metric of a standby. The active node's is lower by the epoch.
const STANDBY_METRIC: u64 = 16_777_214;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RoutedFault {
    Planned,
    /// The daemon dies. Its FRR runs on and withdraws nothing.
    Kill,
    /// All ports of the active node go dark, and its FRR halts. The routers keep their carrier, so only BFD tells them.
    Power,
    /// One link of the active node loses its carrier at both ends.
    Link,
    /// All ports of a router go dark. The nodes keep their carrier.
    Router,
}

impl RoutedFault {
    /// Returns the faults to inject with a protocol. A quick run of both protocols divides them.
    pub(super) fn of(protocol: Protocol, args: RoutedArgs) -> &'static [Self] {
        if !args.quick || args.only.is_some() {
            &[Self::Planned, Self::Kill, Self::Power, Self::Link, Self::Router]
        } else if protocol == Protocol::Bgp {
            &[Self::Planned, Self::Kill, Self::Router]
        } else {
            &[Self::Power, Self::Link]
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Planned => "planned",
            Self::Kill => "kill",
            Self::Power => "power",
            Self::Link => "link",
            Self::Router => "router",
        }
    }

    pub(super) fn hits_a_router(self) -> bool {
        matches!(self, Self::Link | Self::Router)
    }

    /// Returns the switch ports that go down.
    fn ports(self, node: NodeName, router: usize) -> Vec<String> {
        let ends = |name: String| ["a", "b"].map(|end| format!("{name}-{end}"));
        match self {
            Self::Planned | Self::Kill => Vec::new(),
            Self::Power => {
                let core = (0..ROUTERS).map(|router| format!("{}-a", link(node.0, router)));
                [format!("mgmt-{node}")]
                    .into_iter()
                    .chain(core)
                    .chain([format!("acc-{node}"), format!("acc2-{}", node.0)])
                    .collect()
            }
            Self::Link => ends(link(node.0, router)).to_vec(),
            Self::Router => {
                let nodes = (0..DATA_NODES).map(|node| format!("{}-b", link(node, router)));
                nodes.chain(ends(format!("up{}", router + 1))).chain(ends("r1r2".into())).collect()
            }
        }
    }
}

pub(super) fn set_ports(ports: &[String], state: &str) -> Result<()> {
    ip_batch(
        Some("tdm-sw"),
        &ports.iter().map(|port| format!("link set {port} {state}\n")).collect::<String>(),
    )
}

/// Signals a node's FRR. Without power it would not use the CPUs and kernel locks that the lab's routers share with it.
fn signal_frr(node: NodeName, signal: Signal) -> Result<()> {
    for pid in run("ip", &["netns", "pids", &node_ns(node.0)])?.lines() {
        let program = std::fs::read_link(format!("/proc/{pid}/exe"));
        if program.is_ok_and(|program| program.starts_with("/usr/lib/frr")) {
            kill(Pid::from_raw(pid.parse()?), signal)?;
        }
    }
    Ok(())
}

impl Site {
    /// Waits until the first group is served by another node than `from`.
    pub(super) async fn moved_from(&self, from: NodeName) -> Result<()> {
        eventually("another node is active", TIMEOUT, || async {
            let group = self.lab.cluster.status().await?.groups.remove(0);
            ensure!(
                group.fence == Some(model::Fence::Open) && group.owner != Some(from.to_string()),
                "{group:?}"
            );
            Ok(())
        })
        .await
    }

    /// Injects a fault and heals it. Returns the longest outage of any session until routing had converged, in
    /// milliseconds, for IPv4 and for IPv6.
    pub(super) async fn measure(
        &mut self,
        fault: RoutedFault,
        router: usize,
        connections: &Connections,
    ) -> Result<[f64; 2]> {
        self.settled().await?;
        if self.protocol != Protocol::Bgp && !self.args.quick {
            self.routers.quiet().await?;
        }
        let node = self.lab.cluster.owner().await?;
        let ports = fault.ports(node, router);
        let mark = self.lab.subscribers.mark();
        connections.mark();
        let mut services = Vec::new();
        match fault {
            RoutedFault::Planned => self.lab.cluster.planned().await.map(drop)?,
            RoutedFault::Kill => services = self.lab.cluster.kill_without_services(node)?,
            RoutedFault::Power | RoutedFault::Link | RoutedFault::Router => {
                set_ports(&ports, "down")?
            }
        }
        if fault == RoutedFault::Power {
            signal_frr(node, Signal::SIGSTOP)?;
        }
        if matches!(fault, RoutedFault::Planned | RoutedFault::Kill | RoutedFault::Power) {
            self.moved_from(node).await?;
            self.routers
                .send_to(&[&GROUP_NETWORKS[..], &CUSTOMER_NETWORKS].concat(), &self.lab.cluster)
                .await?;
        }
        self.flowing().await?;
        let (up, down) = self.lab.subscribers.gaps(&mark);
        let ipv6 = self.ipv6_gap_ms();
        let survival = connections.judge().await.survival().context("no connections")?;
        if fault == RoutedFault::Power {
            signal_frr(node, Signal::SIGCONT)?;
        }
        set_ports(&ports, "up")?;
        if fault == RoutedFault::Kill {
            drop(services);
            until("its FRR has stopped", TIMEOUT, || {
                let left = run("ip", &["netns", "pids", &node_ns(node.0)])?;
                ensure!(left.is_empty(), "processes {left}");
                Ok(())
            })
            .await?;
            self.lab.cluster.spawn(node)?;
        }
        let kept = self.lab.subscribers.kept(&mark);
        self.lost += kept.sessions - kept.kept + survival.before - survival.after;
        Ok([Percentiles::of_gaps(&[&up, &down]).max, ipv6])
    }

    /// Returns the longest time between two IPv6 probes since the mark. They are sent only every 100 ms.
    fn ipv6_gap_ms(&self) -> f64 {
        let (now, seen) = (boottime_now(), &self.lab.subscribers.shared().seen);
        let tracks = seen.iter().flat_map(|seen| seen.ipv6.up.iter().chain(&seen.ipv6.down));
        Percentiles::of(&mut Vec::from_iter(tracks.map(|track| track.silence(now)))).max
    }

    /// Checks that the active node's OSPF metric falls when it loses a link, and returns while the link stays down.
    pub(super) async fn announces_link_loss(&self) -> Result<String> {
        self.settled().await?;
        let group = self.lab.cluster.status().await?.groups.remove(0);
        let ports = RoutedFault::Link.ports(self.lab.cluster.owner().await?, 0);
        let usual = STANDBY_METRIC - group.epoch.0;
        let has = |want: u64| {
            let metric = self.routers.ospf_metric(GROUP_NETWORKS[0])?;
            ensure!(metric == Some(want), "it is {metric:?}, not {want}");
            Ok(())
        };
        self.routers.quiet().await?;
        set_ports(&ports, "down")?;
        let found = async {
            until("the metric falls", TIMEOUT, || has(usual - 1)).await?;
            until("the metric returns", TIMEOUT, || has(usual)).await
        };
        // The later checks need the link in any case.
        found.await.and(set_ports(&ports, "up")).map(|()| String::new())
    }
}
