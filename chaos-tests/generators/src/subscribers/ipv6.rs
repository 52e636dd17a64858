//! IPv6 stack of a simulated subscriber: router discovery, SLAAC, and DHCPv6 for an address and a delegated prefix.

use crate::probe::Track;
use dhcp::nd::wire::{ALL_ROUTERS, Message, Packet};
use dhcp::v6::client::{Action, Client, Config, Event};
use dhcp::v6::wire::{ALL_SERVERS, CLIENT_PORT, SERVER_PORT};
use ether::Udp6;
use model::{Ipv6Net, MacAddr, Tick};
use std::net::Ipv6Addr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Time between two probes from one address.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// Router solicitation interval; RFC 4861 §6.3.7 specifies 4 s, three times.
const SOLICIT: Duration = Duration::from_secs(1);
/// Host part of the simulated host in the delegated prefix.
const BEHIND: u128 = 0x7_0001;

/// Origins of a subscriber's addresses; all per-address arrays use this order.
pub const SOURCES: [&str; 3] = ["the link's prefix", "DHCPv6", "the delegated prefix"];
/// An address of each source.
pub type Addresses = [Option<Ipv6Addr>; SOURCES.len()];

/// IPv6 state and statistics of a subscriber, shared between threads.
#[derive(Debug, Default)]
pub struct Ipv6State {
    addresses: Mutex<Addresses>,
    /// Probes from each address that reached the core.
    pub up: [Track; SOURCES.len()],
    /// Probes to each address that arrived.
    pub down: [Track; SOURCES.len()],
    /// Number of DHCPv6 bindings and renewals.
    pub bound: AtomicU64,
}

impl Ipv6State {
    /// The addresses that it has now.
    #[must_use]
    pub fn addresses(&self) -> Addresses {
        *self.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note(&self, host: &Ipv6Host) {
        *self.addresses.lock().unwrap_or_else(PoisonError::into_inner) = host.addresses;
        self.bound.store(host.bound, Ordering::Release);
    }

    /// Returns the index of `address` in [`SOURCES`].
    pub(super) fn source_of(&self, address: Ipv6Addr) -> Option<usize> {
        self.addresses().iter().position(|own| *own == Some(address))
    }

    /// The longest outage of any of its addresses; see [`Track::silence`].
    #[must_use]
    pub fn silence(&self, now: Tick) -> Duration {
        self.up.iter().chain(&self.down).map(|track| track.silence(now)).max().unwrap_or_default()
    }

    pub(super) fn arm(&self) {
        self.up.iter().chain(&self.down).for_each(Track::arm);
    }
}

/// IPv6 protocol clients and the addresses that they obtained.
pub(super) struct Ipv6Host {
    mac: MacAddr,
    /// Link-local address; `None` while IPv6 is down on the link.
    local: Option<Ipv6Addr>,
    client: Client,
    solicit_at: Option<Tick>,
    /// Its addresses.
    pub(super) addresses: Addresses,
    bound: u64,
    /// The router's MAC address from its advertisement; `None` on a PPP link.
    pub(super) router: Option<MacAddr>,
    /// Packets to send.
    pub(super) out: Vec<Vec<u8>>,
}

impl Ipv6Host {
    pub(super) fn new(mac: MacAddr) -> Self {
        // DUID-LL, RFC 8415 §11.4.
        let duid = [&[0, 3, 0, 1], &mac.0[..]].concat();
        let cfg = Config { renew_retry_min: Duration::from_secs(1), ..Config::new(duid) };
        Self {
            mac,
            local: None,
            client: Client::new(cfg, mac.interface_id()),
            solicit_at: None,
            addresses: Addresses::default(),
            bound: 0,
            router: None,
            out: Vec::new(),
        }
    }

    /// Handles a link change; `None` means that the link or its IPv6 is down.
    pub(super) fn on_link(&mut self, local: Option<Ipv6Addr>, now: Tick) {
        if self.local == local {
            return;
        }
        *self = Self { local, bound: self.bound, ..Self::new(self.mac) };
        if local.is_some() {
            self.solicit(now);
            let actions = self.client.step(Event::Start, now);
            self.act(actions);
        }
    }

    fn solicit(&mut self, now: Tick) {
        let Some(src) = self.local else { return };
        let message = Message::RouterSolicitation { mac: Some(self.mac) };
        self.out.push(Packet { src, dst: ALL_ROUTERS, message }.encode());
        self.solicit_at = Some(now + SOLICIT);
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        [self.solicit_at, self.client.deadline()].into_iter().flatten().min()
    }

    pub(super) fn on_time(&mut self, now: Tick) {
        if self.solicit_at.is_some_and(|at| at <= now) {
            self.solicit(now);
        }
        let actions = self.client.step(Event::Deadline, now);
        self.act(actions);
    }

    /// Handles a packet other than a probe.
    pub(super) fn on_packet(&mut self, packet: &[u8], now: Tick) {
        let Some(local) = self.local else { return };
        if let Ok(Some(udp)) = Udp6::parse(packet) {
            if udp.dst == local && udp.dst_port == CLIENT_PORT {
                let actions = self.client.step(Event::Message(udp.payload), now);
                self.act(actions);
            }
            return;
        }
        let Ok(Some(Packet { message: Message::RouterAdvertisement(router), .. })) =
            Packet::decode(packet)
        else {
            return;
        };
        self.router = router.mac;
        self.solicit_at = None;
        let link = router.prefixes.iter().find(|prefix| prefix.autonomous && prefix.valid_s > 0);
        self.addresses[0] = link.map(|link| inside(link.net, self.mac.interface_id().into()));
    }

    fn act(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Send(payload) => {
                    let Some(src) = self.local else { continue };
                    let (src_port, dst_port) = (CLIENT_PORT, SERVER_PORT);
                    let (dst, payload) = (ALL_SERVERS, payload.as_slice());
                    let packet = Udp6 { src, dst, src_port, dst_port, hop_limit: 1, payload };
                    self.out.push(packet.emit());
                }
                Action::Bound { address, prefix, .. } => {
                    self.bound += 1;
                    self.addresses[1] = address;
                    self.addresses[2] = prefix.map(|prefix| inside(prefix, BEHIND));
                }
                Action::Lost => [self.addresses[1], self.addresses[2]] = [None, None],
            }
        }
    }
}

fn inside(net: Ipv6Net, host: u128) -> Ipv6Addr {
    Ipv6Addr::from(u128::from(net.address()) | host)
}

/// The MAC address of a multicast group. RFC 2464 §7.
pub(super) fn group_mac(group: Ipv6Addr) -> MacAddr {
    let [.., a, b, c, d] = group.octets();
    MacAddr([0x33, 0x33, a, b, c, d])
}
