//! The checks of a case with traffic.

use super::cases::{JUMBO_MTU_BYTES, Ports};
use super::flow::{Direction, Flow, bind_udp, target_for};
use super::ledger::{Ledger, Reading, Totals};
use super::machine::ACCESS_NIC;
use super::site::{GUEST, Nodes, PARTNER, PPPOE, SLOW, Site};
use super::wire::{Wire, with_core_router};
use super::{PATIENCE, tunnel};
use crate::access::checks::{Checks, until};
use crate::lab::cluster::{Cluster, NodeName, eventually};
use anyhow::{Context as _, Result, ensure};
use std::net::SocketAddr;

/// Datagrams of a burst: several batches of a CPUMAP thread, and fewer than any queue holds.
const BURST: usize = 32;
/// UDP payload of the bursts of small datagrams.
const SMALL_BYTES: usize = 10;
/// Bytes of each TCP connection and direction.
const TCP_BYTES: usize = 64 << 10;
/// Datagrams in each direction that overload the slow subscriber, and their payload. They exceed CAKE's memory limit.
const OVERLOAD: (usize, usize) = (2500, 200);
/// Datagrams of each flow and direction in the flood, and their payload.
const FLOOD: (usize, usize) = (250, 100);
/// UDP payload of a jumbo frame.
const JUMBO_BYTES: usize = JUMBO_MTU_BYTES - HEADER_BYTES;
/// An IPv6 and a UDP header.
const HEADER_BYTES: usize = 48;
/// Datagrams that the firewall must block.
const BLOCKED: u64 = 16;
/// Attempts of a load whose counts were disturbed.
const ATTEMPTS: u32 = 16;

/// Traffic whose frames are accounted for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Load {
    /// Each flow in turn sends a burst and waits for it.
    Bursts,
    Tcp,
    /// The core sends IPv4 packets of its full MTU, which the node fragments.
    Jumbo,
    /// The LAC sends full-size packets in outer fragments.
    Fragments,
    /// A subscriber is offered far more than its rate.
    Overload,
    /// All other subscribers are offered more than the node can forward.
    Flood,
    /// The core sends datagrams of flows that no subscriber has opened.
    Unsolicited,
}

impl Load {
    /// Returns its section in the report, and the name of its own check.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Bursts => ("bursts", "all datagrams arrive"),
            Self::Tcp => ("tcp", "all data arrives"),
            Self::Jumbo => ("jumbo", "all IPv4 datagrams arrive"),
            Self::Fragments => ("fragments", "all datagrams arrive"),
            Self::Overload => ("overload", "the excess is dropped"),
            Self::Flood => ("flood", "all flows go on afterwards"),
            Self::Unsolicited => ("rule", "new inbound flows are blocked"),
        }
    }

    /// Returns the size of the largest IP packet that leaves the node.
    fn packet_bytes_max(self) -> usize {
        match self {
            Self::Overload => OVERLOAD.1 + HEADER_BYTES,
            Self::Flood => FLOOD.1 + HEADER_BYTES,
            Self::Bursts | Self::Tcp | Self::Jumbo | Self::Fragments | Self::Unsolicited => 1500,
        }
    }

    /// Checks that the node has dropped what it must.
    fn check(self, period: &Reading) -> Result<()> {
        let least = match self {
            Self::Bursts | Self::Tcp | Self::Jumbo | Self::Fragments | Self::Flood => 0,
            Self::Overload => 1,
            Self::Unsolicited => BLOCKED,
        };
        ensure!(period.missing() >= least, "too few frames were dropped: {period}");
        Ok(())
    }
}

/// Logged-in subscribers with open flows through one node.
struct Traffic {
    flows: Vec<Flow>,
    /// The flow of the subscriber with the low rate.
    slow: Flow,
    ledger: Ledger,
    wire: Wire,
}

impl Traffic {
    async fn start(site: &Site, ports: &Ports, checks: &mut Checks) -> Result<Self> {
        let cluster = site.cluster()?;
        let node = cluster.client(active(cluster).await?);
        let mode = check_mode(cluster.client(GUEST), ports).await;
        checks.note("xdp", &format!("all ports are {}", ports.mode), mode);
        let wire = Wire::start(ports)?;
        let addresses = wire.addresses().await?;
        let mut ledger = Ledger::open(node.clone(), &wire).await?;
        let mut flows = Vec::new();
        for (i, both) in addresses.iter().enumerate().filter(|(i, _)| *i != SLOW.0) {
            for address in both {
                let opened = Flow::open(i, *address).await;
                flows.push(opened.with_context(|| format!("subscriber {i} at {address}"))?);
            }
        }
        let slow = Flow::open(SLOW.0, addresses[SLOW.0][0]).await?;
        // Packets may wait or be dropped until the node has programmed the sessions and resolved its gateway.
        ledger.close(&wire, Load::Tcp.packet_bytes_max()).await?;
        checks.note(
            "login",
            "PPP and DHCP subscribers open flows",
            Ok(format!("{} subscribers", addresses.len())),
        );
        Ok(Self { flows, slow, ledger, wire })
    }

    /// Returns the UDP payload that fills a PPP subscriber's IPv6 packet.
    fn full_bytes(&self) -> usize {
        self.wire.mtu_bytes - HEADER_BYTES
    }

    async fn send(&mut self, load: Load) -> Result<()> {
        match load {
            Load::Bursts => {
                for (flow, direction) in each_way(&self.flows) {
                    for bytes in [SMALL_BYTES, self.full_bytes()] {
                        flow.burst(direction, BURST, bytes).await?;
                    }
                }
            }
            Load::Tcp => transfer_each(&mut self.flows).await?,
            Load::Jumbo => {
                for flow in self.flows.iter().filter(|flow| flow.address.is_ipv4()) {
                    flow.burst(Direction::Down, 4, JUMBO_BYTES).await?;
                }
            }
            Load::Fragments => {
                for flow in self.flows.iter().filter(|flow| flow.subscriber < PPPOE) {
                    flow.burst(Direction::Up, BURST, self.full_bytes()).await?;
                }
            }
            Load::Overload => {
                for direction in Direction::BOTH {
                    self.slow.send(direction, OVERLOAD.0, OVERLOAD.1).await?;
                }
            }
            Load::Flood => {
                for (flow, direction) in each_way(&self.flows) {
                    flow.send(direction, FLOOD.0, FLOOD.1).await?;
                }
                self.deliver_each().await?;
            }
            Load::Unsolicited => {
                // The first subscriber's addresses are both public.
                for flow in &self.flows[..2] {
                    let socket =
                        bind_udp("tdm-core", SocketAddr::new(target_for(flow.address), 0))?;
                    for _ in 0..BLOCKED / 2 {
                        socket.send_to(b"unsolicited", (flow.address, 7)).await?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Waits until each UDP flow passes a datagram in both directions.
    async fn deliver_each(&self) -> Result<()> {
        for (flow, direction) in each_way(&self.flows) {
            flow.deliver(direction, 2).await?;
        }
        Ok(())
    }

    /// Sends a load and checks its frames and bytes. Repeats it if the host stalled the node, or the node also dropped
    /// other frames, but never if a frame is not counted.
    async fn account(
        &mut self,
        load: Load,
        checks: &mut Checks,
        totals: &mut Totals,
    ) -> Result<()> {
        let (section, name) = load.names();
        for attempt in 1..=ATTEMPTS {
            let sent = self.send(load).await;
            let period = self.ledger.close(&self.wire, load.packet_bytes_max()).await?;
            period.add_to(totals);
            let is_stalled = sent.is_err() && period.was_stalled();
            if attempt < ATTEMPTS && (is_stalled || period.has_other_drops()) {
                eprintln!("{section}: repeating after {period}");
                continue;
            }
            let sent = sent.and_then(|()| load.check(&period));
            checks.note(section, name, sent.map(|()| String::new()));
            checks.note(
                section,
                "each frame is delivered or counted as dropped",
                period.check_frames(),
            );
            let billed = period.check_bytes(load.packet_bytes_max());
            checks.note(section, "the delivered bytes are billed", billed);
            break;
        }
        Ok(())
    }

    /// Runs `fault` on the active node while all flows carry traffic. They must go on through `standby`.
    async fn survive(
        &mut self,
        name: &'static str,
        fault: impl FnOnce() -> Result<()>,
        standby: client::Client,
        checks: &mut Checks,
    ) -> Result<()> {
        for (flow, direction) in each_way(&self.flows) {
            flow.send(direction, BURST, self.full_bytes()).await?;
        }
        let Self { flows, wire, .. } = self;
        let before = wire.tally()?.delivered;
        let inject = async {
            until("traffic flows", PATIENCE, || {
                ensure!(wire.tally()?.delivered > before, "nothing is delivered");
                Ok(())
            })
            .await?;
            fault()
        };
        let (transferred, injected) = tokio::join!(transfer_each(flows), inject);
        injected?;
        checks.note(name, "all TCP connections go on", transferred.map(|()| String::new()));
        checks.note(name, "all UDP flows go on", self.deliver_each().await.map(|()| String::new()));
        checks.note(name, "all sessions are kept", self.wire.tally().map(|_| String::new()));
        self.ledger = Ledger::open_when_idle(standby, &self.wire).await?;
        Ok(())
    }
}

fn each_way(flows: &[Flow]) -> impl Iterator<Item = (&Flow, Direction)> {
    flows.iter().flat_map(|flow| Direction::BOTH.map(|direction| (flow, direction)))
}

async fn transfer_each(flows: &mut [Flow]) -> Result<()> {
    for flow in flows {
        flow.transfer(TCP_BYTES).await?;
    }
    Ok(())
}

async fn active(cluster: &Cluster) -> Result<NodeName> {
    eventually("a node is active", PATIENCE, || cluster.owner()).await
}

async fn check_mode(node: &client::Client, ports: &Ports) -> Result<String> {
    let list = eventually("the node's ports", PATIENCE, || async {
        Ok(node.interface_details(None).await?)
    });
    let interfaces = list.await?.data.interfaces;
    let attached: Vec<_> =
        interfaces.iter().filter_map(|i| Some((&i.interface.name, i.xdp.as_ref()?))).collect();
    let text: Vec<String> = attached
        .iter()
        .map(|(name, xdp)| format!("{name} is {} ({})", xdp.mode, xdp.reason))
        .collect();
    let text = text.join(", ");
    ensure!(
        attached.len() >= 2 && attached.iter().all(|(_, xdp)| xdp.mode == ports.mode),
        "{text}"
    );
    Ok(text)
}

/// Turns on VLAN stripping, which hides tags from XDP, and waits until the daemon has turned it off.
async fn change_offload(site: &mut Site) -> Result<String> {
    let script = format!(
        "ethtool -K {ACCESS_NIC} rxvlan on\n\
         for second in $(seq 120); do ethtool -k {ACCESS_NIC} | grep -q 'rx-vlan-offload: off' && exit; sleep 1; done\n\
         echo it is still on; exit 1"
    );
    site.guest.run(&script).await.map(|_| String::new())
}

/// Checks one node with every load.
///
/// # Errors
/// Fails if the node or a subscriber does not come up, or the node stops responding.
pub(super) async fn run(
    site: &mut Site,
    ports: &Ports,
    checks: &mut Checks,
    totals: &mut Totals,
) -> Result<()> {
    site.start(ports, Nodes::Single).await?;
    let mut traffic = Traffic::start(site, ports, checks).await?;
    if ports.changes_offload {
        checks.note("offload", "VLAN stripping is turned off again", change_offload(site).await);
    }
    let is_jumbo = ports.core_mtu_bytes == JUMBO_MTU_BYTES;
    for load in
        [Load::Bursts, Load::Tcp, Load::Jumbo, Load::Unsolicited, Load::Overload, Load::Flood]
    {
        if is_jumbo || load != Load::Jumbo {
            traffic.account(load, checks, totals).await?;
        }
    }
    if is_jumbo {
        let ipv6 = traffic.flows.iter().find(|flow| flow.address.is_ipv6()).context("no IPv6")?;
        let arrived = ipv6.deliver(Direction::Down, JUMBO_BYTES).await.map(|()| String::new());
        checks.note("jumbo", "an IPv6 datagram arrives after Packet Too Big", arrived);
    }
    if ports.has_tunnel {
        checks.note(
            "tunnel",
            "its sessions are steered",
            tunnel::check_steering(&mut site.guest).await,
        );
        let node = site.cluster()?.client(GUEST);
        checks.note("tunnel", "XDP decapsulates it", tunnel::check_daemon(node, false).await);
        tunnel::with_fragments(traffic.account(Load::Fragments, checks, totals)).await?;
        checks.note("fragments", "they are reassembled", tunnel::check_daemon(node, true).await);
    }
    Ok(())
}

/// Fails over to the guest and back, under traffic. Each new active node must account for its frames.
///
/// # Errors
/// As [`run`].
pub(super) async fn fail_over(
    site: &mut Site,
    ports: &Ports,
    checks: &mut Checks,
    totals: &mut Totals,
) -> Result<()> {
    with_core_router(ports.layout, site.start(ports, Nodes::Pair)).await?;
    let mut traffic = Traffic::start(site, ports, checks).await?;
    traffic.send(Load::Tcp).await?;
    for (name, failing, standby) in [("takeover", PARTNER, GUEST), ("power cut", GUEST, PARTNER)] {
        site.wait_ready().await?;
        let active = active(site.cluster()?).await?;
        ensure!(active == failing, "{active} is active before the {name}");
        let client = site.cluster()?.client(standby).clone();
        let fault = || {
            if failing == GUEST {
                site.guest.cut_power();
                return Ok(());
            }
            site.cluster_mut()?.kill(PARTNER)
        };
        traffic.survive(name, fault, client, checks).await?;
        for load in [Load::Bursts, Load::Tcp] {
            traffic.account(load, checks, totals).await?;
        }
        if failing == PARTNER {
            site.cluster_mut()?.spawn(PARTNER)?;
        }
    }
    Ok(())
}
