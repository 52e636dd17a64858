//! The management and core networks between the machines.
//!
//! turmoil's own network does not fit: it gives a host one address, and its TCP never retransmits.

mod tcp;
mod udp;

use crate::accounting::Server;
use crate::lock;
use crate::site::{Link, Node};
use rand::RngExt as _;
use rand_pcg::Pcg64;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// One of the two networks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Segment {
    Management = 1,
    Core = 2,
}

impl Segment {
    pub(crate) const ALL: [Self; 2] = [Self::Management, Self::Core];

    pub(crate) fn address(self, node: Node) -> IpAddr {
        Ipv4Addr::new(10, self as u8, 0, node.0 + 1).into()
    }
}

/// A queue with one reader.
#[derive(Debug)]
pub(crate) struct Inbox<T> {
    items: VecDeque<T>,
    reader: Option<Waker>,
}

impl<T> Default for Inbox<T> {
    fn default() -> Self {
        Self { items: VecDeque::new(), reader: None }
    }
}

impl<T> Inbox<T> {
    pub(crate) fn push(&mut self, item: T) {
        self.items.push_back(item);
        self.reader.take().into_iter().for_each(Waker::wake);
    }

    pub(crate) fn poll_pop(&mut self, cx: &Context<'_>) -> Poll<T> {
        let item = self.items.pop_front();
        if item.is_none() {
            self.reader = Some(cx.waker().clone());
        }
        item.map_or(Poll::Pending, Poll::Ready)
    }
}

/// The faults of the network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Faults {
    /// The directions in which nothing arrives.
    pub(crate) cuts: BTreeSet<(IpAddr, IpAddr)>,
    /// The cables without carrier, each with the time of its repair.
    pub(crate) no_carrier: BTreeMap<(Node, Link), Duration>,
    /// The access ports that pass no frames, although they have carrier.
    pub(crate) silent: BTreeSet<(Node, Link)>,
    /// The nodes whose TCP packets a filter drops.
    pub(crate) no_tcp: BTreeSet<Node>,
    /// Percentage of packets that are lost. As many datagrams arrive twice.
    pub(crate) loss_percent: u32,
    /// Each packet is delayed by up to this many milliseconds, which reorders them.
    pub(crate) jitter_ms: u64,
}

impl Faults {
    pub(crate) fn has_carrier(&self, node: Node, link: Link) -> bool {
        !self.no_carrier.contains_key(&(node, link))
    }

    pub(crate) fn passes_frames(&self, node: Node, link: Link) -> bool {
        self.has_carrier(node, link) && !self.silent.contains(&(node, link))
    }

    /// Returns whether no packet gets from one address to another.
    pub(crate) fn is_cut(&self, from: IpAddr, to: IpAddr) -> bool {
        let is_end = |&(node, link): &(Node, Link)| {
            link == Link::Core && [from, to].contains(&Segment::Core.address(node))
        };
        self.cuts.contains(&(from, to)) || self.no_carrier.keys().any(is_end)
    }

    fn drops_tcp(&self, from: IpAddr, to: IpAddr) -> bool {
        let mut addresses =
            self.no_tcp.iter().flat_map(|node| Segment::ALL.map(|on| on.address(*node)));
        addresses.any(|address| address == from || address == to)
    }
}

#[derive(Debug)]
struct State {
    now: Duration,
    faults: Faults,
    /// The addresses of the machines that have power, and a number that differs after each boot.
    boots: BTreeMap<IpAddr, u64>,
    tcp: tcp::Tcp,
    udp: udp::Udp,
    accounting: Server,
    /// Covers the time, addresses and size of every packet.
    digest: DefaultHasher,
    next_id: u64,
    rng: Pcg64,
}

impl State {
    fn new_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    fn is_lossy(&mut self) -> bool {
        self.faults.loss_percent > 0 && self.rng.random_ratio(self.faults.loss_percent, 100)
    }

    /// Decides whether a packet that is due now arrives.
    fn passes(&mut self, from: IpAddr, to: IpAddr) -> bool {
        self.boots.contains_key(&to) && !self.faults.is_cut(from, to) && !self.is_lossy()
    }

    fn passes_tcp(&mut self, from: IpAddr, to: IpAddr) -> bool {
        !self.faults.drops_tcp(from, to) && self.passes(from, to)
    }

    /// Records a packet, and returns when it is due.
    fn send(&mut self, from: SocketAddr, to: SocketAddr, bytes: usize) -> Duration {
        (self.now, from, to, bytes).hash(&mut self.digest);
        self.now + Duration::from_millis(1 + self.rng.random_range(0..=self.faults.jitter_ms))
    }
}

/// Both networks. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Network(Arc<Mutex<State>>);

impl Network {
    pub(crate) fn new(rng: Pcg64) -> Self {
        Self(Arc::new(Mutex::new(State {
            now: Duration::ZERO,
            faults: Faults::default(),
            boots: BTreeMap::new(),
            tcp: tcp::Tcp::default(),
            udp: udp::Udp::default(),
            accounting: Server::default(),
            digest: DefaultHasher::new(),
            next_id: 0,
            rng,
        })))
    }

    /// Returns the true time since the start of the simulation.
    pub(crate) fn now(&self) -> Duration {
        lock(&self.0).now
    }

    pub(crate) fn with_faults<T>(&self, access: impl FnOnce(&mut Faults) -> T) -> T {
        access(&mut lock(&self.0).faults)
    }

    /// Connects a machine that has booted, or disconnects one that has lost power.
    pub(crate) fn set_power(&self, node: Node, is_on: bool) {
        let mut state = lock(&self.0);
        let boot = state.new_id();
        for address in Segment::ALL.map(|segment| segment.address(node)) {
            if is_on {
                state.boots.insert(address, boot)
            } else {
                state.boots.remove(&address)
            };
        }
    }

    /// Advances the time, and delivers the packets that are due.
    pub(crate) fn advance(&self, now: Duration) {
        let mut state = lock(&self.0);
        state.now = now;
        state.faults.no_carrier.retain(|_, until| now < *until);
        state.deliver_datagrams();
        state.deliver_segments();
    }

    /// Passes a request to the RADIUS server, which a node reaches like any other machine on the management network.
    pub(crate) fn send_radius(&self, from: Node, request: &[u8]) -> Option<Vec<u8>> {
        let (mut state, own) = (lock(&self.0), Segment::Management.address(from));
        let others = (0..3).map(Node).filter(|node| *node != from);
        let others: Vec<_> = others.map(|node| Segment::Management.address(node)).collect();
        if others.iter().all(|other| state.faults.is_cut(own, *other)) || state.is_lossy() {
            return None;
        }
        let response = state.accounting.receive(request)?;
        let is_cut = others.iter().all(|other| state.faults.is_cut(*other, own));
        (!is_cut && !state.is_lossy()).then_some(response)
    }

    pub(crate) fn accounting(&self) -> Server {
        lock(&self.0).accounting.clone()
    }

    /// Returns a hash of all traffic so far. Two runs of one seed must agree on it.
    pub(crate) fn digest(&self) -> u64 {
        lock(&self.0).digest.finish()
    }
}
