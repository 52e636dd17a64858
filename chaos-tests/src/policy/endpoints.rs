//! Traffic endpoints of the policy test. Every host sends continuously on every channel, the core sends to every host,
//! and arrivals are counted. Traffic passes if its count grows, and is blocked if it stays constant while another
//! host's grows.

use super::dhcp_host::DhcpHost;
use crate::lab::netns;
use crate::lab::probe::{Probe, SUBSCRIBER_PORT, TARGET_PORT};
use crate::lab::topology::TARGET;
use anyhow::Result;
use dataplane::PacketSocket;
use ether::{Arp, ArpOperation, Frame, Ipv4, Udp4, checksum, ethertype, ip_protocol};
use model::{MacAddr, Vlans};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::net::UdpSocket;

/// Another address behind the core router.
pub(super) const TARGET_2: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 2);
/// The gateway of the lab's IPoE network.
const GATEWAY: Ipv4Addr = Ipv4Addr::new(100, 65, 0, 1);
/// Send interval of each host and channel.
const TICK: Duration = Duration::from_millis(20);
/// Ticks between two ARP requests of a host.
const ARP_TICKS: u64 = 25;
/// UDP payload size and packets per tick of the overloading host.
const LARGE_BYTES: usize = 1000;
const LARGE_PER_TICK: u64 = 4;
/// IPv4 size of such a packet in bytes.
pub(super) const LARGE_PACKET_BYTES: u64 = 1028;

/// ICMP types, RFC 792.
const ECHO_REQUEST: u8 = 8;
const ECHO_REPLY: u8 = 0;

/// A kind of traffic that is counted per host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Channel {
    /// UDP from the host to the target.
    Up,
    /// UDP from the host to the second target.
    Up2,
    /// UDP from the target to the host.
    Down,
    /// Echo replies from the target.
    Ping,
    /// Echo replies from the gateway.
    Gateway,
    /// UDP from the host that reached the target with a translated source.
    Translated,
}

const CHANNELS: usize = 6;

impl Channel {
    fn index(self) -> usize {
        match self {
            Self::Up => 0,
            Self::Up2 => 1,
            Self::Down => 2,
            Self::Ping => 3,
            Self::Gateway => 4,
            Self::Translated => 5,
        }
    }
}

/// A simulated IPoE host.
#[derive(Clone, Copy, Debug)]
pub(super) struct Host {
    pub(super) name: &'static str,
    pub(super) address: Ipv4Addr,
    pub(super) mac: MacAddr,
    /// Whether the core sends to it. Of two hosts with the same address, only one receives.
    pub(super) is_called: bool,
    /// Whether it uses DHCP; exactly one host does.
    pub(super) has_dhcp: bool,
}

pub(super) struct Shared {
    pub(super) hosts: Vec<Host>,
    counts: Vec<[AtomicU64; CHANNELS]>,
    /// Index of the host that sends and receives large packets.
    large: AtomicU64,
    /// Index of the muted host.
    mute: AtomicU64,
    /// Set to make the DHCP host request a new lease.
    request_new_lease: AtomicBool,
    stop: AtomicBool,
}

/// Host index that matches no host.
const NO_HOST: u64 = u64::MAX;

impl Shared {
    pub(super) fn count(&self, host: usize, channel: Channel) -> u64 {
        self.counts[host][channel.index()].load(Ordering::Relaxed)
    }

    fn add(&self, host: usize, channel: Channel) {
        if let Some(counts) = self.counts.get(host) {
            counts[channel.index()].fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Selects the host that sends and receives overload traffic.
    pub(super) fn enlarge(&self, host: Option<usize>) {
        let host = host.and_then(|h| u64::try_from(h).ok()).unwrap_or(NO_HOST);
        self.large.store(host, Ordering::Relaxed);
    }

    /// Mutes a host permanently.
    pub(super) fn mute(&self, host: usize) {
        self.mute.store(u64::try_from(host).unwrap_or(NO_HOST), Ordering::Relaxed);
    }

    /// Makes the DHCP host release its lease and request a new one.
    pub(super) fn request_new_lease(&self) {
        self.request_new_lease.store(true, Ordering::Relaxed);
    }

    /// Returns a host's payloads for one tick.
    fn payloads(&self, host: usize, tick: u64) -> Vec<Vec<u8>> {
        let probe = Probe { session: u32::try_from(host).unwrap_or(u32::MAX), seq: tick };
        let mut payload = probe.emit().to_vec();
        if u64::try_from(host).ok() == Some(self.large.load(Ordering::Relaxed)) {
            payload.resize(LARGE_BYTES, 0);
            return (0..LARGE_PER_TICK).map(|_| payload.clone()).collect();
        }
        vec![payload]
    }
}

/// The running endpoints. Dropping them stops the threads.
pub(super) struct Endpoints {
    pub(super) shared: Arc<Shared>,
    threads: Vec<std::thread::JoinHandle<Result<()>>>,
}

impl Endpoints {
    pub(super) fn start(hosts: Vec<Host>) -> Result<Self> {
        netns::ip_batch(Some("tdm-core"), &format!("addr add {TARGET_2}/32 dev lo\n"))?;
        let shared = Arc::new(Shared {
            counts: hosts.iter().map(|_| Default::default()).collect(),
            hosts,
            large: AtomicU64::new(NO_HOST),
            mute: AtomicU64::new(NO_HOST),
            request_new_lease: AtomicBool::new(false),
            stop: AtomicBool::new(false),
        });
        let (near, far) = (shared.clone(), shared.clone());
        let threads = vec![
            netns::thread_in("tdm-sub", "hosts", move || access(near))?,
            netns::thread_in("tdm-core", "far-end", move || core(far))?,
        ];
        Ok(Self { shared, threads })
    }

    pub(super) fn check(&self) -> Result<()> {
        anyhow::ensure!(!self.threads.iter().any(|t| t.is_finished()), "a thread exited");
        Ok(())
    }
}

impl Drop for Endpoints {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Release);
        for thread in self.threads.drain(..) {
            match thread.join() {
                Ok(Ok(())) => {}
                Ok(Err(error)) => eprintln!("lab: policy: {error:#}"),
                Err(_) => eprintln!("lab: policy: a thread panicked"),
            }
        }
    }
}

fn ticks() -> tokio::time::Interval {
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    ticks
}

/// Access side: runs all hosts on one link.
async fn access(shared: Arc<Shared>) -> Result<()> {
    let socket = PacketSocket::open_all("acc")?;
    let mut gateways: Vec<Option<MacAddr>> = vec![None; shared.hosts.len()];
    let with_dhcp = shared.hosts.iter().find(|host| host.has_dhcp);
    let mut dhcp_host = DhcpHost::new(with_dhcp.map(|host| host.mac).unwrap_or_default());
    let (mut buf, mut ticks, mut tick) = (vec![0; 2048], ticks(), 0);
    while !shared.stop.load(Ordering::Acquire) {
        tokio::select! {
            got = socket.recv(&mut buf) => {
                let len = got?.len.min(buf.len());
                let Ok(frame) = Frame::parse(&buf[..len]) else { continue };
                on_frame(&shared, &frame, &mut gateways);
                for frame in dhcp_host.on_frame(&frame) {
                    socket.send_async(&frame).await?;
                }
            }
            _ = ticks.tick() => {
                let mut out = dhcp_host.on_time();
                if shared.request_new_lease.swap(false, Ordering::Relaxed) {
                    out.extend(dhcp_host.request_new_lease());
                }
                out.extend(frames(&shared, tick, &gateways, dhcp_host.has_lease()));
                for frame in out {
                    socket.send_async(&frame).await?;
                }
                tick += 1;
            }
        }
    }
    Ok(())
}

fn on_frame(shared: &Shared, frame: &Frame<'_>, gateways: &mut [Option<MacAddr>]) {
    let Some(host) = shared.hosts.iter().position(|h| h.mac == frame.dst) else { return };
    if frame.ethertype == ethertype::ARP {
        if let Ok(arp) = Arp::parse(frame.payload)
            && (arp.operation, arp.sender_ip) == (ArpOperation::Reply, GATEWAY)
        {
            gateways[host] = Some(arp.sender_mac);
        }
    } else if let Some(from) = echo_reply(frame.payload) {
        let channel = if from == GATEWAY { Channel::Gateway } else { Channel::Ping };
        shared.add(host, channel);
    } else if let Ok(Some(udp)) = Udp4::parse(frame.payload)
        && Probe::parse(udp.payload).is_some_and(|p| usize::try_from(p.session) == Ok(host))
    {
        shared.add(host, Channel::Down);
    }
}

/// Returns the frames of all hosts for one tick. The DHCP host sends only while it has a lease.
fn frames(
    shared: &Shared,
    tick: u64,
    gateways: &[Option<MacAddr>],
    has_lease: bool,
) -> Vec<Vec<u8>> {
    let mut out = Vec::new();
    let mute = shared.mute.load(Ordering::Relaxed);
    for (i, (host, gateway)) in shared.hosts.iter().zip(gateways).enumerate() {
        if u64::try_from(i).ok() == Some(mute) || (host.has_dhcp && !has_lease) {
            continue;
        }
        let frame = |dst, ethertype, payload: &[u8]| {
            Frame { dst, src: host.mac, vlans: Vlans::NONE, s_tag: false, ethertype, payload }
                .emit()
        };
        if gateway.is_none() || tick.is_multiple_of(ARP_TICKS) {
            let arp = Arp {
                operation: ArpOperation::Request,
                sender_mac: host.mac,
                sender_ip: host.address,
                target_mac: MacAddr::default(),
                target_ip: GATEWAY,
            };
            out.push(frame(MacAddr::BROADCAST, ethertype::ARP, &arp.emit()));
        }
        let Some(gateway) = *gateway else { continue };
        for payload in shared.payloads(i, tick) {
            let (src, src_port, dst_port) = (host.address, SUBSCRIBER_PORT, TARGET_PORT);
            for dst in [TARGET, TARGET_2] {
                let packet = Udp4 { src, dst, src_port, dst_port, ttl: 64, payload: &payload };
                out.push(frame(gateway, ethertype::IPV4, &packet.emit()));
            }
        }
        for dst in [TARGET, GATEWAY] {
            out.push(frame(gateway, ethertype::IPV4, &echo_request(host.address, dst)));
        }
    }
    out
}

/// An ICMP echo request (RFC 792) without data.
fn echo_request(src: Ipv4Addr, dst: Ipv4Addr) -> Vec<u8> {
    let mut echo = vec![ECHO_REQUEST, 0, 0, 0, 0x74, 0x64, 0, 1];
    let sum = checksum(&[&echo]);
    echo[2..4].copy_from_slice(&sum.to_be_bytes());
    Ipv4 { src, dst, protocol: ip_protocol::ICMP, ttl: 64, payload: &echo }.emit()
}

/// Returns the source address if `packet` is an echo reply.
fn echo_reply(packet: &[u8]) -> Option<Ipv4Addr> {
    let packet = Ipv4::parse(packet).ok().filter(|p| p.protocol == ip_protocol::ICMP)?;
    (packet.payload.first() == Some(&ECHO_REPLY)).then_some(packet.src)
}

/// Core side: counts arrivals and sends to the hosts.
async fn core(shared: Arc<Shared>) -> Result<()> {
    let target = UdpSocket::bind(SocketAddrV4::new(TARGET, TARGET_PORT)).await?;
    let second = UdpSocket::bind(SocketAddrV4::new(TARGET_2, TARGET_PORT)).await?;
    let (mut buf, mut buf_2) = ([0; 2048], [0; 2048]);
    let (mut ticks, mut tick) = (ticks(), 0);
    let record = |payload: &[u8], from: SocketAddr, channel| {
        if let Some(probe) = Probe::parse(payload)
            && let Ok(host) = usize::try_from(probe.session)
        {
            let is_own = shared.hosts.get(host).is_some_and(|h| from.ip() == h.address);
            shared.add(host, if is_own { channel } else { Channel::Translated });
        }
    };
    while !shared.stop.load(Ordering::Acquire) {
        tokio::select! {
            Ok((len, from)) = target.recv_from(&mut buf) => record(&buf[..len], from, Channel::Up),
            Ok((len, from)) = second.recv_from(&mut buf_2) => record(&buf_2[..len], from, Channel::Up2),
            _ = ticks.tick() => {
                let called = shared.hosts.iter().enumerate().filter(|(_, h)| h.is_called);
                for (i, host) in called {
                    let to = SocketAddrV4::new(host.address, SUBSCRIBER_PORT);
                    for payload in shared.payloads(i, tick) {
                        // A failed send just lowers the count.
                        let _ = target.send_to(&payload, to).await;
                    }
                }
                tick += 1;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn echo_requests_are_valid_and_replies_are_recognised() {
        let mut packet = echo_request(TARGET, GATEWAY);
        assert_eq!(checksum(&[&packet[20..]]), 0);
        assert_eq!(echo_reply(&packet), None);
        packet[20] = ECHO_REPLY;
        assert_eq!(echo_reply(&packet), Some(TARGET));
    }
}
