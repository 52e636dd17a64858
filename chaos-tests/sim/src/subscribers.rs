//! The subscribers: the lab's PPPoE and DHCP clients, behind two access switches and a LAC.

mod tunnelled;

use crate::cluster::Cluster;
use crate::lac::{self, Lac};
use crate::lock;
use crate::site::{Link, SUBSCRIBERS, Site, Switch};
use anyhow::{Context as _, Result, ensure};
use chaos_tests::lab::subscribers::{Host, HostEvent, index_of};
use context::probe_socket::ProbeSocket as _;
use ether::Frame;
use model::l2tp::CallId;
use model::{GroupId, Session, Tick};
use raft_store::State;
use rand::RngExt as _;
use rand_pcg::Pcg64;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

/// This many subscribers connect only once the faults have ended. That covers each group and protocol.
const LATE: usize = 6;

struct Subscriber {
    host: Host,
    group: GroupId,
    /// `None` behind the LAC.
    switch: Option<Switch>,
    /// The L2TP call in which it got its address.
    call: Option<CallId>,
    /// Whether an operator has requested the end of its session.
    is_disconnected: bool,
    deadline: Option<Tick>,
}

impl Subscriber {
    fn new(host: Host, group: GroupId, switch: Option<Switch>) -> Self {
        Self { host, group, switch, call: None, is_disconnected: false, deadline: None }
    }

    /// Returns the address that the cluster must keep for it.
    fn address(&self) -> Option<Ipv4Addr> {
        self.host.address.filter(|_| !self.is_disconnected)
    }

    /// Returns its session, if it is online.
    fn session<'a>(&self, state: &'a State) -> Option<&'a Arc<Session>> {
        let session = state.session_by_address(self.host.address?);
        let mac = self.call.map_or(self.host.mac, |call| call.attachment().mac);
        session.filter(|session| session.attachment.mac == mac)
    }
}

pub(crate) struct Subscribers {
    all: Vec<Subscriber>,
    pub(crate) lac: Lac,
}

fn tick(now: Duration) -> Tick {
    Tick::ZERO + now
}

/// Logs the beginning of a frame, from its EtherType on.
fn trace_frame(i: usize, direction: &str, frame: &[u8]) {
    tracing::debug!("subscriber {i} {direction} {:02x?}", &frame[12..frame.len().min(24)]);
}

impl Subscribers {
    /// Behind the switches, half use PPPoE and half DHCP. Every fifth is dual stack.
    pub(crate) fn new(site: &Site, seed: u64) -> Self {
        let subscriber = |(i, group): (usize, GroupId)| {
            let host = if i % 2 == 0 || i >= SUBSCRIBERS { Host::pppoe(i) } else { Host::dhcp(i) };
            let host = if i % 5 == 0 { host.with_ipv6() } else { host };
            match i / (2 * usize::from(site.groups)) % 3 {
                _ if i >= SUBSCRIBERS => Subscriber::new(host, lac::GROUP, None),
                1 => Subscriber::new(host, group, Some(Switch::Small)),
                _ => Subscriber::new(host, group, Some(Switch::Large)),
            }
        };
        let groups: Vec<GroupId> = site.group_ids().flat_map(|group| [group; 2]).collect();
        let all = (0..site.subscribers()).zip(groups.into_iter().cycle()).map(subscriber).collect();
        Self { all, lac: Lac::new(seed) }
    }

    /// Connects the subscribers that are online from the start, or the `late` ones. Those that are still logging in start
    /// again, as a router does after a timeout.
    pub(crate) fn connect(&mut self, cluster: &Cluster, late: bool) -> Result<()> {
        (if late { 0..LATE } else { LATE..SUBSCRIBERS }).try_for_each(|i| {
            let host = &mut self.all[i].host;
            if host.address.is_none() {
                host.vanish();
                host.connect(tick(cluster.now));
            }
            self.settle(i, cluster)
        })
    }

    /// Returns whether the subscribers of [`Self::connect`] are online.
    pub(crate) fn are_online(&self, late: bool) -> bool {
        let meant = if late { &self.all[..LATE] } else { &self.all[LATE..SUBSCRIBERS] };
        meant.iter().all(|subscriber| subscriber.host.address.is_some())
    }

    /// Lets all DHCP clients renew their leases.
    pub(crate) fn renew(&mut self, cluster: &Cluster) -> Result<()> {
        (0..SUBSCRIBERS).try_for_each(|i| self.renew_one(i, cluster))
    }

    fn renew_one(&mut self, i: usize, cluster: &Cluster) -> Result<()> {
        self.all[i].host.renew(tick(cluster.now));
        self.settle(i, cluster)
    }

    /// Returns whether every lease in use has been extended since then.
    pub(crate) fn have_renewed(&self, since: Duration) -> bool {
        let online = self.all.iter().filter(|s| s.host.address.is_some());
        online.filter_map(|s| s.host.leased_at).all(|at| at >= tick(since))
    }

    /// Lets the next subscriber renew its lease, and a random one disconnect or connect again.
    pub(crate) fn churn(&mut self, cluster: &Cluster, rng: &mut Pcg64) -> Result<()> {
        self.renew_one(usize::try_from(cluster.now.as_millis() / 100)? % SUBSCRIBERS, cluster)?;
        let i = rng.random_range(LATE..LATE + 12);
        let (host, now) = (&mut self.all[i].host, tick(cluster.now));
        match (host.address, rng.random_ratio(1, 4)) {
            (Some(_), true) => host.vanish(),
            (Some(_), false) => host.disconnect(now),
            (None, _) => host.connect(now),
        }
        self.settle(i, cluster)
    }

    /// Delivers the daemons' frames and runs the clients' timers.
    pub(crate) fn step(&mut self, cluster: &Cluster) -> Result<()> {
        let now = tick(cluster.now);
        for machine in &cluster.machines {
            for (&(group, switch), port) in
                machine.process().iter().flat_map(|process| &process.ports)
            {
                let sent = [&port.sent, &port.probes_sent]
                    .map(|frames| std::mem::take(&mut *lock(frames)));
                let link = Link::Access(switch);
                for bytes in
                    sent.iter().flatten().filter(|_| cluster.passes_frames(machine.node, link))
                {
                    let frame = Frame::parse(bytes)?;
                    if frame.ethertype == port_probe::ETHERTYPE {
                        cluster.deliver_probe(machine.node, (group, switch), frame.dst, bytes);
                    } else if Some(frame.src) == port.mac()
                        || machine.forwarding(group, cluster.now).is_some()
                    {
                        // The kernel drops what a daemon sends as the gateway while the fence is closed.
                        self.receive(bytes, cluster)?;
                    }
                }
            }
        }
        if cluster.site.has_lac {
            self.lac.step(cluster)?.iter().try_for_each(|frame| self.receive(frame, cluster))?;
        }
        for i in 0..self.all.len() {
            if self.all[i].deadline.is_some_and(|at| at <= now) {
                self.all[i].host.on_time(now);
                self.settle(i, cluster)?;
            }
        }
        Ok(())
    }

    fn receive(&mut self, bytes: &[u8], cluster: &Cluster) -> Result<()> {
        let frame = Frame::parse(bytes)?;
        let Some(i) = index_of(frame.dst) else { return Ok(()) };
        trace_frame(i, "receives", bytes);
        let (host, now) = (&mut self.all[i].host, tick(cluster.now));
        match host.ipv6_in(&frame) {
            Some(packet) => host.on_ipv6(packet, now),
            None => drop(host.on_frame(&frame, now)),
        }
        self.settle(i, cluster)
    }

    /// Sends a subscriber's frames to all daemons or to the LAC, and checks its events.
    fn settle(&mut self, i: usize, cluster: &Cluster) -> Result<()> {
        let subscriber = &mut self.all[i];
        subscriber.deadline = subscriber.host.deadline();
        for frame in subscriber.host.out.drain(..) {
            trace_frame(i, "sends", &frame);
            let Some(switch) = subscriber.switch else {
                self.lac.relay.on_frame(i, &Frame::parse(&frame)?);
                continue;
            };
            let link = Link::Access(switch);
            let reached = cluster.machines.iter().filter(|m| cluster.passes_frames(m.node, link));
            for machine in reached {
                machine.hear(switch.port(subscriber.group), cluster.now);
                let Some(process) = machine.process() else { continue };
                if let Some(port) = process.ports.get(&(subscriber.group, switch)) {
                    lock(&port.received).push(frame.clone());
                }
            }
        }
        for event in std::mem::take(&mut subscriber.host.events) {
            let HostEvent::Up(address) = event else {
                ensure!(self.all[i].is_disconnected, "subscriber {i} lost its session");
                continue;
            };
            (self.all[i].call, self.all[i].is_disconnected) = (self.lac.relay.call_of(i), false);
            let holders = self.all.iter().filter(|other| other.address() == Some(address));
            ensure!(holders.count() == 1, "two subscribers have {address}");
            ensure!(
                self.all[i].session(&cluster.state).is_some(),
                "subscriber {i} got {address} before it was committed"
            );
        }
        Ok(())
    }

    /// Returns how many subscribers of a group are online behind a switch.
    pub(crate) fn online_behind(&self, group: GroupId, switch: Switch) -> usize {
        let is_behind = |s: &&Subscriber| (s.group, s.switch) == (group, Some(switch));
        self.all.iter().filter(is_behind).filter(|s| s.host.address.is_some()).count()
    }

    /// Returns the sessions of the subscribers that are online.
    pub(crate) fn sessions<'a>(
        &'a self,
        state: &'a State,
    ) -> impl Iterator<Item = &'a Arc<Session>> {
        self.all.iter().filter_map(|subscriber| subscriber.session(state))
    }

    /// Checks that every subscriber that is online has its session, in the state and in the kernel of each data node.
    pub(crate) fn check(&self, cluster: &Cluster) -> Result<()> {
        for (i, subscriber) in self.all.iter().enumerate().filter(|(_, s)| s.host.address.is_some())
        {
            let session = subscriber.session(&cluster.state);
            let session =
                session.with_context(|| format!("subscriber {i} is online without a session"))?;
            for (node, member) in cluster.members() {
                let is_programmed =
                    member.context.dataplane.as_ref().is_none_or(|p| p.is_open(session));
                ensure!(is_programmed, "the kernel of {node} lacks the session of subscriber {i}");
            }
        }
        Ok(())
    }
}
