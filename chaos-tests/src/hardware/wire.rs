//! Both ends of the nodes' links: logs subscribers in, relays packets between the nodes and real sockets, and counts
//! them.
//!
//! The subscribers' addresses are on the veth device `cpe`. The wire encapsulates what the kernel sends there, so the
//! host needs neither PPPoE nor VLAN devices. With a tunnel, the PPP subscribers' frames go to a simulated LAC instead of
//! the access link.

use super::cases::{Layout, Ports};
use super::flow::FIRST_PORT;
use super::machine::PORT_VLAN;
use super::site::{PPPOE, SUBSCRIBERS};
use super::{PATIENCE, tunnel};
use crate::access::checks::until;
use crate::lab::netns::{self, ip_batch, run};
use crate::lab::subscribers::{Host, HostEvent, SimulatedLac, Tagging, index_of};
use crate::lab::topology::{TARGET, TARGET6};
use anyhow::{Context as _, Result, ensure};
use dataplane::{PacketSocket, boottime_now};
use ether::{Frame, ethertype};
use model::{MacAddr, Vlans};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Namespace of the wire and of the subscribers' sockets.
pub(super) const NAMESPACE: &str = "tdm-sub";
const CPE_MAC: MacAddr = MacAddr([0x02, 0x68, 0, 0, 0, 1]);
const FRAME_BYTES: usize = 9216;
const BATCH: usize = 64;
/// Resolution of the subscribers' protocol timers.
const TICK: Duration = Duration::from_millis(100);
/// Offset of the first VLAN tag in a frame.
const TAG_AT: usize = 12;

/// Traffic between the subscribers and the target. A fragmented packet counts as one frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    /// Frames sent to the nodes.
    pub(super) offered: u64,
    /// Frames that came out at the other side.
    pub(super) delivered: u64,
    /// Their IP bytes by subscriber, upstream and downstream.
    pub(super) bytes: [[u64; 2]; SUBSCRIBERS],
}

#[derive(Default)]
struct Shared {
    tally: Tally,
    /// The IPv4 and IPv6 address of each subscriber that has both, and knows its gateway.
    addresses: [Option<[IpAddr; 2]>; SUBSCRIBERS],
    sessions_lost: usize,
    error: Option<String>,
}

/// The running wire. Dropping it silences the subscribers.
pub(super) struct Wire {
    shared: Arc<Mutex<Shared>>,
    task: tokio::task::JoinHandle<()>,
    /// All subscribers send within this MTU, but DHCP subscribers receive up to 1,500 bytes.
    pub(super) mtu_bytes: usize,
}

fn lock(shared: &Mutex<Shared>) -> MutexGuard<'_, Shared> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Wire {
    /// Starts relaying, and begins the logins.
    ///
    /// # Errors
    /// Fails on a kernel error.
    pub(super) fn start(ports: &Ports) -> Result<Self> {
        let mtu_bytes = ports.ppp_mtu_bytes();
        let veth = format!(
            "link add cpe address {CPE_MAC} type veth peer name hosts\n\
             link set hosts up\nlink set cpe arp off up\nroute add default dev cpe mtu {mtu_bytes}\n"
        );
        ip_batch(Some(NAMESPACE), &veth)?;
        let shared = Arc::<Mutex<Shared>>::default();
        let lac = ports.has_tunnel.then(tunnel::open_lac).transpose()?;
        let mut relay = netns::within(NAMESPACE, || {
            run("ethtool", &["-K", "cpe", "tx", "off"])?;
            std::fs::write("/proc/sys/net/ipv6/conf/cpe/disable_ipv6", "0")?;
            Relay::open(ports.layout, lac, shared.clone())
        })?;
        let task = tokio::spawn(async move {
            if let Err(error) = relay.run().await {
                lock(&relay.shared).error = Some(format!("{error:#}"));
            }
        });
        Ok(Self { shared, task, mtu_bytes })
    }

    /// Waits until all subscribers have logged in, and returns their addresses, which sockets can then use.
    ///
    /// # Errors
    /// Fails on timeout.
    pub(super) async fn addresses(&self) -> Result<Vec<[IpAddr; 2]>> {
        until("all subscribers have IPv4 and IPv6", PATIENCE, || {
            let shared = lock(&self.shared);
            let down: Vec<_> =
                (0..SUBSCRIBERS).filter(|i| shared.addresses[*i].is_none()).collect();
            ensure!(down.is_empty(), "these have not: {down:?}");
            Ok(())
        })
        .await?;
        let mut shared = lock(&self.shared);
        shared.sessions_lost = 0;
        let addresses: Vec<[IpAddr; 2]> = shared.addresses.into_iter().flatten().collect();
        let add = |[v4, v6]: &[IpAddr; 2]| {
            format!("addr add {v4} dev cpe\naddr add {v6} dev cpe nodad\n")
        };
        let mtu_bytes = self.mtu_bytes;
        let lines: String = addresses.iter().map(add).collect();
        ip_batch(Some(NAMESPACE), &format!("{lines}route add ::/0 dev cpe mtu {mtu_bytes}\n"))?;
        Ok(addresses)
    }

    /// Returns the counts so far.
    ///
    /// # Errors
    /// Fails if the wire has failed, or a session has ended since [`Wire::addresses`].
    pub(super) fn tally(&self) -> Result<Tally> {
        let shared = lock(&self.shared);
        ensure!(shared.error.is_none(), "the lab's wire failed: {:?}", shared.error);
        ensure!(shared.sessions_lost == 0, "{} sessions have ended", shared.sessions_lost);
        Ok(shared.tally)
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.task.abort();
        if let Err(error) = ip_batch(Some(NAMESPACE), "link del cpe\n") {
            eprintln!("lab: {error:#}");
        }
    }
}

/// Connects the nodes to the core router during `work`, before a [`Wire`] does. A standby that hears neither the router nor its
/// partner is not eligible.
///
/// # Errors
/// Fails on a kernel error, or if `work` does.
pub(super) async fn with_core_router(
    layout: Layout,
    work: impl Future<Output = Result<()>>,
) -> Result<()> {
    let (mut uplink, mut router) = netns::within(NAMESPACE, || {
        Ok((Link::open("uplink", layout == Layout::CoreVlan)?, Link::open("router", false)?))
    })?;
    let mut relay = tokio::task::JoinSet::<Result<()>>::new();
    relay.spawn(async move {
        loop {
            tokio::select! {
                frames = uplink.receive() => router.out = frames?,
                frames = router.receive() => uplink.out = frames?,
            }
            uplink.flush()?;
            router.flush()?;
        }
    });
    tokio::select! {
        done = work => done,
        Some(ended) = relay.join_next() => ended?,
    }
}

/// A link, on which all frames may have one more VLAN tag.
struct Link {
    socket: PacketSocket,
    tag: Option<[u8; 4]>,
    buffers: Vec<Vec<u8>>,
    out: Vec<Vec<u8>>,
}

impl Link {
    fn open(name: &str, is_tagged: bool) -> Result<Self> {
        let tag = (u32::from(ethertype::VLAN) << 16 | u32::from(PORT_VLAN)).to_be_bytes();
        Ok(Self {
            socket: PacketSocket::open_all(name).with_context(|| format!("cannot open {name}"))?,
            tag: is_tagged.then_some(tag),
            buffers: vec![vec![0; FRAME_BYTES]; BATCH],
            out: Vec::new(),
        })
    }

    async fn receive(&mut self) -> Result<Vec<Vec<u8>>> {
        let mut received = Vec::new();
        self.socket.recv_batch(&mut self.buffers, &mut received).await?;
        let frames = self.buffers.iter().zip(received).map(|(buffer, frame)| &buffer[..frame.len]);
        let untagged = frames.filter_map(|frame| match &self.tag {
            None => Some(frame.to_vec()),
            Some(tag) => {
                let (macs, rest) = frame.split_at_checked(TAG_AT)?;
                Some([macs, rest.strip_prefix(tag)?].concat())
            }
        });
        Ok(untagged.collect())
    }

    fn flush(&mut self) -> Result<()> {
        if let Some(tag) = self.tag {
            self.out.iter_mut().for_each(|frame| drop(frame.splice(TAG_AT..TAG_AT, tag)));
        }
        let frames: Vec<&[u8]> = self.out.iter().map(Vec::as_slice).collect();
        ensure!(self.socket.send_batch(&frames)? == frames.len(), "a send buffer is full");
        self.out.clear();
        Ok(())
    }
}

/// The header fields of an IP packet to or from the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Packet {
    src: IpAddr,
    bytes: usize,
    /// The destination port; `None` in a later fragment.
    port: Option<u16>,
}

impl Packet {
    fn parse(packet: &[u8]) -> Option<Self> {
        const FRAGMENT_OFFSET: u16 = 0x1fff;
        let word = |at: usize| Some(u16::from_be_bytes(*packet.get(at..)?.first_chunk()?));
        let v4 = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<4>()?));
        let v6 = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<16>()?));
        let (src, dst, bytes, port) = match packet.first()? >> 4 {
            4 => {
                let is_first = word(6)? & FRAGMENT_OFFSET == 0;
                (v4(12)?, v4(16)?, usize::from(word(2)?), word(22).filter(|_| is_first))
            }
            6 => (v6(8)?, v6(24)?, usize::from(word(4)?) + 40, word(42)),
            _ => return None,
        };
        let is_target = |address| address == TARGET || address == TARGET6;
        let is_traffic = is_target(src) || is_target(dst);
        (is_traffic && bytes <= packet.len()).then_some(Self { src, bytes, port })
    }

    fn in_frame(frame: &[u8]) -> Option<Self> {
        let frame = Frame::parse(frame).ok()?;
        [ethertype::IPV4, ethertype::IPV6].contains(&frame.ethertype).then_some(())?;
        Self::parse(frame.payload)
    }

    fn frames(self) -> u64 {
        self.port.is_some().into()
    }
}

struct Relay {
    shared: Arc<Mutex<Shared>>,
    hosts: Vec<Host>,
    lac: Option<SimulatedLac>,
    /// To the subscribers' sockets, and to the nodes' access ports.
    cpe: Link,
    access: Link,
    /// To the nodes' core ports, and to the core router.
    uplink: Link,
    router: Link,
}

impl Relay {
    fn open(layout: Layout, lac: Option<SimulatedLac>, shared: Arc<Mutex<Shared>>) -> Result<Self> {
        let host = |i| if i < PPPOE { Host::pppoe(i) } else { Host::dhcp(i) };
        let vlans = |i| if i < PPPOE && lac.is_some() { Vlans::NONE } else { Tagging::Mixed.of(i) };
        Ok(Self {
            shared,
            hosts: (0..SUBSCRIBERS).map(|i| host(i).tagged(vlans(i)).with_ipv6()).collect(),
            lac,
            cpe: Link::open("hosts", false)?,
            access: Link::open("acc", layout == Layout::AccessVlan)?,
            uplink: Link::open("uplink", layout == Layout::CoreVlan)?,
            router: Link::open("router", false)?,
        })
    }

    async fn run(&mut self) -> Result<()> {
        let mut tick = tokio::time::interval(TICK);
        self.hosts.iter_mut().for_each(|host| host.connect(boottime_now()));
        loop {
            // What comes from the nodes is read first, so that no receive buffer overflows in a flood.
            tokio::select! {
                biased;
                frames = self.access.receive() => frames?.iter().for_each(|frame| self.on_access(frame)),
                frames = self.uplink.receive() => frames?.into_iter().for_each(|frame| self.on_uplink(frame)),
                () = SimulatedLac::readable(self.lac.as_ref()) => {}
                frames = self.cpe.receive() => frames?.iter().for_each(|frame| self.on_cpe(frame)),
                frames = self.router.receive() => frames?.into_iter().for_each(|frame| self.on_router(frame)),
                _ = tick.tick() => {}
            }
            self.serve_hosts();
            self.serve_lac();
            for link in [&mut self.cpe, &mut self.access, &mut self.uplink, &mut self.router] {
                link.flush()?;
            }
        }
    }

    /// Runs the subscribers' timers, and collects their frames and events.
    fn serve_hosts(&mut self) {
        let (now, mut shared) = (boottime_now(), lock(&self.shared));
        for (i, host) in self.hosts.iter_mut().enumerate() {
            if host.deadline().is_some_and(|at| at <= now) {
                host.on_time(now);
            }
            self.access.out.append(&mut host.out);
            shared.sessions_lost += host.events.drain(..).filter(|e| *e == HostEvent::Lost).count();
            let both = host.gateway.and(host.address).zip(host.slaac_address());
            shared.addresses[i] = both.map(|(v4, v6)| [v4.into(), v6.into()]);
        }
    }

    /// Diverts the PPP subscribers' frames from the access link to the LAC, and delivers those from its tunnel.
    fn serve_lac(&mut self) {
        let Some(lac) = &mut self.lac else { return };
        self.access.out.retain(|frame| {
            let Ok(frame) = Frame::parse(frame) else { return true };
            let Some(i) = index_of(frame.src).filter(|i| *i < PPPOE) else { return true };
            lac.on_frame(i, &frame);
            false
        });
        lac.receive(&mut [0; FRAME_BYTES], boottime_now());
        lac.poll(boottime_now()).iter().for_each(|frame| self.on_access(frame));
    }

    fn on_cpe(&mut self, frame: &[u8]) {
        let (Ok(frame), Some(packet)) = (Frame::parse(frame), Packet::in_frame(frame)) else {
            return;
        };
        let mut shared = lock(&self.shared);
        let owns = |own: &Option<[IpAddr; 2]>| own.is_some_and(|own| own.contains(&packet.src));
        let Some(host) = shared.addresses.iter().position(owns).map(|i| &self.hosts[i]) else {
            return;
        };
        let wrap = if packet.src.is_ipv4() { Host::wrap } else { Host::wrap_ipv6 };
        if let Some(frame) = wrap(host, frame.payload) {
            shared.tally.offered += packet.frames();
            self.access.out.push(frame);
        }
    }

    fn on_uplink(&mut self, frame: Vec<u8>) {
        if let Some(packet) = Packet::in_frame(&frame)
            && let Some(i) =
                packet.port.and_then(|port| port.checked_sub(FIRST_PORT)).map(usize::from)
            && i < SUBSCRIBERS
        {
            self.count_delivered(i, 0, packet);
        }
        self.router.out.push(frame);
    }

    fn on_router(&mut self, frame: Vec<u8>) {
        lock(&self.shared).tally.offered += Packet::in_frame(&frame).map_or(0, Packet::frames);
        self.uplink.out.push(frame);
    }

    fn on_access(&mut self, frame: &[u8]) {
        let Ok(frame) = Frame::parse(frame) else { return };
        let Some(i) = index_of(frame.dst).filter(|i| *i < SUBSCRIBERS) else { return };
        let host = &mut self.hosts[i];
        if !host.has_tags_of(&frame) {
            return;
        }
        let ipv6 = host.ipv6_in(&frame);
        let data =
            ipv6.or_else(|| host.ipv4_in(&frame)).and_then(|ip| Some((ip, Packet::parse(ip)?)));
        match (data, ipv6) {
            (Some((ip, packet)), _) => {
                let ethertype = if ipv6.is_some() { ethertype::IPV6 } else { ethertype::IPV4 };
                let (dst, vlans, payload) = (CPE_MAC, Vlans::NONE, &ip[..packet.bytes]);
                self.cpe
                    .out
                    .push(Frame { dst, vlans, s_tag: false, ethertype, payload, ..frame }.emit());
                self.count_delivered(i, 1, packet);
            }
            (None, Some(ip)) => host.on_ipv6(ip, boottime_now()),
            (None, None) => drop(host.on_frame(&frame, boottime_now())),
        }
    }

    fn count_delivered(&self, subscriber: usize, direction: usize, packet: Packet) {
        let tally = &mut lock(&self.shared).tally;
        tally.delivered += packet.frames();
        tally.bytes[subscriber][direction] += packet.bytes as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ether::Udp4;

    #[test]
    fn only_the_targets_packets_count_and_a_later_fragment_is_no_frame() {
        let subscriber = std::net::Ipv4Addr::new(100, 64, 0, 2);
        let from = |src| {
            Udp4 { src, dst: subscriber, src_port: 1, dst_port: 2, ttl: 9, payload: b"x" }.emit()
        };
        let mut packet = from(TARGET);
        packet.resize(46, 0);
        assert_eq!(
            Packet::parse(&packet),
            Some(Packet { src: TARGET.into(), bytes: 29, port: Some(2) })
        );
        packet[7] = 1;
        assert_eq!(Packet::parse(&packet).map(Packet::frames), Some(0));
        assert_eq!(Packet::parse(&from(subscriber)), None);
    }
}
