//! The access task of one group. While this node is active, it turns subscribers' control frames into replies and Raft
//! proposals.
//!
//! A *group* is the unit of failover, and its *owner* is its active node. The *fence* is the gate in the kernel that
//! lets the owner forward, and is open while a quorum confirms the owner. The *epoch* rises with each change of
//! ownership. A proposal carries its epoch, so the Raft log refuses those of a former owner. The *engine* holds the
//! PPP, L2TP, DHCP and IPv6 state machines and does no I/O. To *announce* the group is to send frames from its virtual
//! MAC address, so that switches and routers learn where it is.

mod admission;
mod arp;
mod carrier;
mod dhcp;
mod engine;
mod engine_settings;
mod events;
mod exhausted;
mod fair_queue;
mod first_packet;
mod gateway_watch;
mod in_flight;
mod intake;
mod ipv6;
mod kernel_wait;
mod l2tp;
mod login;
mod policing;
mod ppp;
mod pppoe;
mod probe_requests;
mod prober;
mod refused;
mod rehearsal;
mod renewal_requests;
mod share;
mod shortage;
mod socket;
mod statics;
mod tags;
mod tunnel_port;

pub(crate) use admission::start_accounting;
pub use engine::{Engine, Output, PacketsSent, Pending, Shared, TunnelOutput};
pub use events::EventCounters;
pub(crate) use ipv6::{announcement as ipv6_announcement, is_served as serves_ipv6};
pub use l2tp::endpoint as lns_endpoint;
pub use login::{Grant, LoginId, LoginOutcome, LoginRequest};
pub use policing::LimitedLines;
pub use probe_requests::ProbeRequests;
pub use refused::{Refused, RefusedList};
pub use rehearsal::rehearse;
pub use shortage::Shortage;
pub use socket::{FrameSocket, TunnelSocket};
pub use tags::LearnedTpids;
pub use tags::follow as follow_tags;

pub(crate) use prober::PROBES_PER_S_MAX;

use crate::announce::{Announcer, Frames, TaggedVlans, adopted_gateways, adoption_frames};
use crate::pending_hosts::PendingHosts;
use crate::proposer::Proposer;
use crate::radius::{Radius, nas_group, nas_source};
use context::lease::LeaseStatus;
use context::peer::request::ProbeSession;
use context::{NodeContext, clock};
use dataplane::UnknownSource;
use engine::ClientState;
use engine_settings::EngineSettings;
use in_flight::{InFlight, Outcome};
use intake::{AcceptedQueues, Fence, Intake, ReceivedFrame};
use kernel_wait::KernelWait;
use model::{Epoch, Group, GroupId, MacAddr, PortId, Tick, VlanSet};
use raft_store::{ChangeBatch, State};
use status::trace::Direction;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tracing::{debug, info, warn};
use tunnel_port::{Datagram, TunnelPort};

/// Proposal queue level, in percent, at which new subscribers are ignored because the Raft log cannot keep up.
const BUSY_PERCENT: usize = 50;
/// VLANs announced per millisecond after a failover.
const VLANS_PER_MS: usize = 64;
/// Start times of the VLAN announcement rounds.
const VLAN_ANNOUNCE_ROUNDS: [Duration; 3] =
    [Duration::ZERO, Duration::from_millis(100), Duration::from_secs(2)];
/// The pause after each batch of [`announce_adopted`]. A sweep of all VLANs then takes about a second.
const ADOPTION_PAUSE: Duration = Duration::from_millis(15);
/// Default MTU if the ports' MTU is unknown.
const ETHERNET_MTU: u16 = 1500;
/// How long in-flight proposals and logins may delay new settings.
const SETTLE_TIMEOUT: Duration = Duration::from_millis(500);
/// How often the kernel is polled for unknown sources. This is the detection delay for a static subscriber that sends
/// traffic but no ARP.
const UNKNOWN_POLL: Duration = Duration::from_millis(200);

/// The sockets of one group.
#[derive(Clone, Default)]
pub struct Ports {
    /// Access ports.
    pub access: BTreeMap<PortId, Arc<dyn FrameSocket>>,
    /// The access ports' sockets for probes.
    pub probes: BTreeMap<PortId, Arc<dyn context::probe_socket::ProbeSocket>>,
    /// Whether the outer tag is an S-tag, for ports with a configured TPID.
    pub service_tags: BTreeMap<PortId, bool>,
    /// The outer TPIDs learned on the other ports.
    pub learned_tpids: LearnedTpids,
    /// The outer VLANs of ports that share their interface with those of other groups.
    pub vlans: BTreeMap<PortId, VlanSet>,
    /// The core port.
    pub core: Option<Arc<dyn FrameSocket>>,
    /// Replaces the UDP socket of the L2TP endpoint, in the simulation.
    pub tunnels: Option<Arc<dyn TunnelSocket>>,
    /// Notified when the group must be announced to the switches again.
    pub moved: watch::Sender<()>,
}

impl Ports {
    /// Rebinds the sockets to the current devices with their interface names.
    pub fn rebind(&self) {
        for socket in self.access.values().chain(&self.core) {
            if let Err(error) = socket.rebind() {
                warn!(%error, "cannot rebind a port's socket");
            }
        }
        self.moved.send_replace(());
    }

    fn announce(&self, frames: &Frames) {
        for port in self.access.keys() {
            // If a port does not own the untagged VLAN, that VLAN belongs to another group on the interface.
            // `announce_tagged` covers such a port.
            let owns_untagged_vlan = self.vlans.get(port).is_none_or(|vlans| vlans.contains(0));
            if owns_untagged_vlan {
                self.send(*port, frames.access.clone());
            }
        }
        for frame in &frames.core {
            if let Some(core) = &self.core
                && let Err(error) = core.send_batch(&[frame])
            {
                warn!(%error, "announcement not sent to the core");
            }
        }
    }

    /// Sends frames on their access ports, batched per port.
    fn send_all(&self, frames: impl Iterator<Item = (PortId, Vec<u8>)>) {
        let mut by_port: BTreeMap<PortId, Vec<Vec<u8>>> = BTreeMap::new();
        for (port, frame) in frames {
            by_port.entry(port).or_default().push(frame);
        }
        for (port, frames) in by_port {
            self.send(port, frames);
        }
    }

    /// Sends frames on an access port, using its configured or learned outer TPID.
    fn send(&self, port: PortId, mut frames: Vec<Vec<u8>>) {
        let Some(socket) = self.access.get(&port) else { return };
        if frames.is_empty() {
            return;
        }

        let configured = self.service_tags.get(&port).copied();
        let learned = self.learned_tpids.of(port);
        for frame in &mut frames {
            if let Some(is_service) = configured {
                ether::set_outer_tag(frame, is_service);
            } else if let Some(is_service) = learned
                && ether::has_two_tags(frame)
            {
                // The TPID was learned from QinQ frames, and says nothing about frames with a single tag.
                ether::set_outer_tag(frame, is_service);
            }
        }

        let frames: Vec<&[u8]> = frames.iter().map(Vec::as_slice).collect();
        match socket.send_batch(&frames) {
            Ok(sent) if sent == frames.len() => {}
            Ok(sent) => debug!(unsent = frames.len() - sent, "the port's queue is full"),
            Err(error) => debug!(%error, "frames not sent to the access side"),
        }
    }
}

/// Announces the group in each VLAN that has sessions. Paced, because there may be one VLAN per subscriber.
async fn announce_tagged(ports: Ports, tagged: TaggedVlans) {
    let started = clock::now();
    for after in VLAN_ANNOUNCE_ROUNDS {
        clock::until(Some(started + after)).await;
        let mut frames = tagged.frames().peekable();
        while frames.peek().is_some() {
            ports.send_all(frames.by_ref().take(VLANS_PER_MS));
            // This rate stays below a broadcast storm.
            clock::until(Some(clock::now() + Duration::from_millis(1))).await;
        }
    }
}

/// Tells the clients of a former gateway, in whatever VLAN they are, that the group now has its address.
async fn announce_adopted(ports: Ports, vmac: MacAddr, gateways: Vec<(Ipv4Addr, VlanSet)>) {
    for (gateway, vlans) in gateways {
        for port in ports.access.keys() {
            // On an interface that several groups share, a port has only some of the VLANs.
            let own = match ports.vlans.get(port) {
                Some(own) if vlans.is_empty() => own.clone(),
                Some(own) if own.common(&vlans).is_empty() => continue,
                Some(own) => own.common(&vlans),
                None => vlans.clone(),
            };
            let mut frames = adoption_frames(vmac, gateway, &own).peekable();
            while frames.peek().is_some() {
                ports.send(*port, frames.by_ref().take(VLANS_PER_MS).collect());
                clock::until(Some(clock::now() + ADOPTION_PAUSE)).await;
            }
        }
    }
}

/// Returns the addresses for which the group answers ARP on the core. The kernel answers for the node's own.
fn core_addresses(context: &NodeContext, group: &Group, state: &State) -> Vec<Ipv4Addr> {
    let nas = nas_source(&context::settings::running(state).config.radius)
        .filter(|nas| *nas != group.core_address)
        .filter(|nas| nas_group(*nas, state).is_some_and(|holder| holder.id == group.id));
    let all = [Some(group.core_address), nas, l2tp::address_of(group.id, state)];
    all.into_iter().flatten().filter(|address| !context.has_core_address(*address)).collect()
}

/// Announces the group as soon as its fence opens. Until then, switches and routers send all traffic to the previous
/// owner.
async fn announce_on_takeover(context: NodeContext, id: GroupId, ports: Ports) {
    let mut lease = context.lease.status();
    let mut announced = None;
    loop {
        let changed = lease.wait_for(|s| s.open.get(&id).copied() != announced).await;
        let Ok(open) = changed.map(|s| s.open.get(&id).copied()) else { return };
        announced = open;
        let state = context.store.state();
        if open.is_some()
            && let Some(group) = state.group(id)
        {
            let addresses = core_addresses(&context, group, &state);
            ports.announce(&Announcer::new(group, &state, &addresses).start(clock::now()));
        }
    }
}

/// Serves one group for the life of the daemon.
pub struct Access {
    context: NodeContext,
    group: GroupId,
    ports: Ports,
    proposer: Proposer,
    counters: Arc<EventCounters>,
    pending_hosts: Arc<PendingHosts>,
    probe_requests: Arc<ProbeRequests>,
    radius: Arc<Radius>,
    kernel_wait: KernelWait,
    intake: Intake,
    core_intake: Intake,
    tunnel_port: TunnelPort,
    announcing: AbortHandle,
    policing: AbortHandle,
    /// The epoch and virtual MAC last announced in the VLANs.
    announced: Option<(Epoch, MacAddr)>,
    announcing_tagged: JoinSet<()>,
    /// The epoch in which subscribers are being served.
    served: Option<Epoch>,
    /// The previous engine's epoch and in-flight work.
    leftover: (Epoch, InFlight),
    /// DHCP client state, carried over when new settings recreate the engine.
    clients: ClientState,
}

impl Drop for Access {
    fn drop(&mut self) {
        // The group's ID may be reused.
        self.announcing.abort();
        self.policing.abort();
    }
}

/// Drops an engine after the failover has settled, because freeing its per-session state takes CPU time.
async fn retire(engine: Engine) {
    clock::until(Some(clock::now() + clock::AFTER_MOVE)).await;
    platform::spawn_blocking(move || drop(engine));
}

impl Access {
    /// Starts the readers of all ports, and the group's tasks that also run on a standby.
    #[must_use]
    pub fn new(
        context: NodeContext,
        group: GroupId,
        ports: Ports,
        counters: Arc<EventCounters>,
        pending_hosts: Arc<PendingHosts>,
        probe_requests: Arc<ProbeRequests>,
        radius: Arc<Radius>,
    ) -> Self {
        let tags = &ports.learned_tpids;
        // The readers mark each frame with the epoch in which it arrived. Otherwise a node that had stalled could act
        // on an old frame, and end a session that the subscriber has since opened with another owner.
        let fence = Fence { lease: context.lease.status(), group };
        let intake =
            Intake::start(&ports.access, &ports.vlans, fence.clone(), tags, counters.clone());

        // The core port has receive queues of its own, in which it is the only port, so its number is arbitrary. It has
        // no VLANs to filter or tags to learn.
        let core = ports.core.iter().map(|core| (PortId(0), core.clone())).collect();
        let no_tags = LearnedTpids::default();
        let core_intake = Intake::start(&core, &BTreeMap::new(), fence, &no_tags, counters.clone());

        let proposer = Proposer::start(context.store.clone(), context.me, group);
        // The first announcement after a takeover runs on the lease thread, so that it waits for no other work.
        let announcing =
            context.lease.spawn(announce_on_takeover(context.clone(), group, ports.clone()));
        // This task passes the rate limits for control frames to the kernel. A vital task aborts the process if it
        // panics.
        let policing = context::supervisor::spawn_vital(policing::run(
            context.clone(),
            group,
            counters.clone(),
        ));
        Self {
            kernel_wait: KernelWait::new(&context, counters.clone()),
            tunnel_port: TunnelPort::new(
                context.clone(),
                group,
                counters.clone(),
                ports.tunnels.clone(),
            ),
            context,
            group,
            ports,
            proposer,
            counters,
            pending_hosts,
            probe_requests,
            radius,
            intake,
            core_intake,
            announcing,
            policing,
            announced: None,
            announcing_tagged: JoinSet::new(),
            served: None,
            leftover: Default::default(),
            clients: Default::default(),
        }
    }

    /// Serves subscribers whenever the fence is open.
    pub async fn run(mut self) {
        let mut lease = self.context.lease.status();
        loop {
            let open = tokio::select! {
                biased;
                open = lease.wait_for(|s| s.open.contains_key(&self.group)) => open,
                never = self.tunnel_port.check() => match never {},
            };
            let Ok(epoch) = open.map(|s| s.open.get(&self.group).copied()) else { return };
            if let Some(epoch) = epoch
                && self.settle_leftover(epoch, &mut lease).await
            {
                self.serve(epoch).await;
            }
            // A standby keeps no received frames, and its L2TP port is closed.
            if !lease.borrow().open.contains_key(&self.group) {
                self.intake.clear();
                self.core_intake.clear();
                self.tunnel_port.close();
            }
        }
    }

    /// Waits for the previous engine's proposals of the same epoch. Returns false if the epoch ends first. The new
    /// engine does not know those proposals, so it could renew a DHCP lease that an earlier release then ends.
    async fn settle_leftover(
        &mut self,
        epoch: Epoch,
        lease: &mut watch::Receiver<LeaseStatus>,
    ) -> bool {
        let (proposed, leftover) = &mut self.leftover;
        // A proposal of an earlier epoch is refused when it is applied, so there is no need to wait for it.
        if *proposed != epoch {
            *leftover = InFlight::default();
        }
        let group = self.group;
        tokio::select! {
            biased;
            () = leftover.settle() => true,
            _ = lease.wait_for(|s| s.open.get(&group) != Some(&epoch)) => false,
        }
    }

    /// Runs one engine until the fence closes, the change feed fails, or new settings need another engine. The caller
    /// starts another for as long as the fence is open.
    async fn serve(&mut self, mut epoch: Epoch) {
        let state = self.context.store.state();
        let Some(group) = state.group(self.group).cloned() else { return };
        // The feed fails if the changes since `state` have been compacted. The next call starts from a newer state.
        let Ok(mut feed) = self.context.store.changes(state.applied()) else { return };

        // If the group's address on the core is also this node's own, the kernel answers ARP for it and it is not
        // announced. The announcer must be recreated when that changes.
        let owned_core_address = self.context.has_core_address(group.core_address);
        let mut announcer =
            Announcer::new(&group, &state, &core_addresses(&self.context, &group, &state));
        let mut moved = self.ports.moved.subscribe();
        self.ports.announce(&announcer.start(clock::now()));
        self.announce_vlans(epoch, &group, &state);
        // The task ends with this engine, when the set is dropped.
        let mut adoption = JoinSet::new();
        adoption.spawn(announce_adopted(
            self.ports.clone(),
            group.virtual_mac(),
            adopted_gateways(&group, &state),
        ));

        let engine_settings = EngineSettings::of(self.group, &state);
        let mtus = self.mtus();
        let mut engine = self.engine(&group, &state);
        // Holding the snapshot would keep old versions of all sessions in memory.
        drop(state);
        // The kernel records the senders of packets that belong to no session. Discard those of an earlier epoch.
        let _ = self.take_unknown();
        let mut poll_at = clock::now() + UNKNOWN_POLL;
        self.begin(epoch, &group.name, engine.pppoe_sessions());

        let mut lease = self.context.lease.status();
        let mut in_flight = InFlight::default();
        let mut received = Vec::new();
        let mut received_from_core = Vec::new();
        // Set once the settings are outdated. Work started under the old settings must finish first, or no engine would
        // handle its outcome, so no further frames of subscribers are read meanwhile.
        let mut restart_at = None;
        loop {
            // New subscribers wait in their queues while the Raft log or RADIUS cannot keep up.
            let log_has_room = self.proposer.load_percent() < BUSY_PERCENT;
            engine.set_radius_capacity(self.radius.login_capacity());
            let accepted = AcceptedQueues {
                dhcp: log_has_room && engine.admits_ipoe(),
                pppoe: log_has_room && engine.admits_pppoe(clock::now()),
            };
            let wake = [engine.deadline(), announcer.deadline(), Some(poll_at), restart_at];
            let wake = wake.into_iter().flatten().min();
            let mut is_outdated = false;
            tokio::select! {
                // Finish in-flight work before accepting new work.
                biased;
                changed = lease.changed() => {
                    if changed.is_err() {
                        break;
                    }
                    let open = lease.borrow_and_update().open.get(&self.group).copied();
                    let Some(open_epoch) = open else { break };
                    // The same node can get a new epoch. The engine continues, and its proposals carry that epoch.
                    epoch = open_epoch;
                }
                Some(outcome) = in_flight.next(), if !in_flight.is_empty() => self.settle(&mut engine, outcome, &mut in_flight),
                batch = feed.next() => match batch {
                    Ok(batch) => is_outdated = self.on_changes(&mut engine, &engine_settings, &batch),
                    Err(_) => break,
                },
                Ok(()) = moved.changed() => self.reannounce(&mut announcer, epoch, &group),
                // The core has no new subscribers, so no queue of theirs is read.
                () = self.core_intake.next(AcceptedQueues::default(), epoch, &mut received_from_core) => {
                    for ReceivedFrame { frame, .. } in received_from_core.drain(..) {
                        self.on_core_frame(&group, &frame);
                    }
                }
                () = self.intake.next(accepted, epoch, &mut received), if restart_at.is_none() => {
                    self.on_frames(&mut engine, &mut received);
                }
                datagrams = self.tunnel_port.next(), if restart_at.is_none() => self.on_datagrams(&mut engine, datagrams),
                () = clock::until(wake) => {}
            }

            let state = self.context.store.state();
            let now = clock::now();
            if now >= poll_at {
                poll_at = now + UNKNOWN_POLL;
                self.poll(&mut engine, &state, now);
                // These two settings belong to the node, so the change feed does not report them.
                let mtus_changed = self.mtus() != mtus;
                let address_changed =
                    self.context.has_core_address(group.core_address) != owned_core_address;
                is_outdated |= mtus_changed || address_changed;
            }
            if is_outdated && restart_at.is_none() {
                restart_at = Some(now + SETTLE_TIMEOUT);
            }

            engine.on_time(&state, clock::now());
            self.ports.announce(&announcer.step(now));
            self.execute(engine.take_output(), epoch, &mut in_flight);

            // The next engine will not know the links that are still in setup. They are terminated, so that their hosts
            // reconnect immediately.
            if let Some(at) = restart_at
                && (in_flight.is_empty() || now >= at)
            {
                engine.abort_setups(&state);
                self.execute(engine.take_output(), epoch, &mut in_flight);
                self.clients = engine.take_clients();
                break;
            }
        }
        self.end(epoch, &group.name, in_flight, engine);
    }

    /// Creates an engine that continues with the client state of the previous engine.
    fn engine(&mut self, group: &Group, state: &State) -> Engine {
        self.tunnel_port.follow(state);
        let mut engine = Engine::new(group, state, self.shared(), clock::now());
        engine.set_clients(std::mem::take(&mut self.clients), state, clock::now());
        engine
    }

    /// Logs the start of service, unless only the engine was recreated.
    fn begin(&mut self, epoch: Epoch, group: &str, sessions: usize) {
        if self.served.replace(epoch) != Some(epoch) {
            info!(group, %epoch, sessions, "serving subscribers");
        }
    }

    /// Retires the engine, and logs the end of service if the fence has closed.
    fn end(&mut self, epoch: Epoch, group: &str, in_flight: InFlight, mut engine: Engine) {
        engine.leave_logins(&mut self.clients);
        tokio::spawn(retire(engine));
        self.leftover = (epoch, in_flight);
        if !self.context.lease.status().borrow().open.contains_key(&self.group) {
            self.served = None;
            info!(group, %epoch, "no longer serving");
        }
    }

    /// Announces the group again after its interface was recreated.
    fn reannounce(&mut self, announcer: &mut Announcer, epoch: Epoch, group: &Group) {
        self.announced = None;
        self.ports.announce(&announcer.start(clock::now()));
        self.announce_vlans(epoch, group, &self.context.store.state());
    }

    /// Starts the per-VLAN announcements, the only way for tagged subscribers to learn a new virtual MAC.
    fn announce_vlans(&mut self, epoch: Epoch, group: &Group, state: &State) {
        let current = Some((epoch, group.virtual_mac()));
        if self.announced != current {
            self.announced = current;
            let tagged = announce_tagged(self.ports.clone(), TaggedVlans::of(group, state));
            self.announcing_tagged.abort_all();
            self.announcing_tagged.spawn(tagged);
        }
    }

    /// Returns the MTUs of the access ports and, for L2TP, of the core ports.
    fn mtus(&self) -> [u16; 2] {
        let mtus =
            self.context.dataplane.as_ref().map(|plane| [plane.access_mtu(), plane.core_mtu()]);
        let [access, core] = mtus.unwrap_or_default();
        let has_lns = l2tp::address_of(self.group, &self.context.store.state()).is_some();
        // Only L2TP depends on the core's MTU, so without L2TP a change of that MTU must not recreate the engine.
        let core = if has_lns { core } else { None };
        [access.unwrap_or(ETHERNET_MTU), core.unwrap_or(ETHERNET_MTU)]
    }

    fn shared(&self) -> Shared {
        let dataplane = self.context.dataplane.clone();
        let [mtu, core_mtu] = self.mtus();
        Shared {
            counters: self.counters.clone(),
            pending_hosts: self.pending_hosts.clone(),
            mtu,
            core_mtu,
            packets_sent: Arc::new(move |session| {
                Some(dataplane.as_ref()?.counters(session)?.packets_up)
            }),
        }
    }

    /// Passes `first` and all other completed outcomes to the engine.
    fn settle(&self, engine: &mut Engine, first: Outcome, in_flight: &mut InFlight) {
        let state = self.context.store.state();
        let mut next = Some(first);
        while let Some(outcome) = next {
            let now = clock::now();
            match outcome {
                Outcome::Change(pending, outcome) => {
                    engine.on_outcome(pending, &outcome, &state, now)
                }
                Outcome::Login(id, outcome) => engine.on_login(id, outcome, &state, now),
                Outcome::Unreachable(session) => engine.on_unreachable(session, &state, now),
                Outcome::Nothing => {}
            }
            next = in_flight.next_now();
        }
    }

    /// Passes committed changes to the engine. Returns whether its settings are outdated.
    fn on_changes(
        &self,
        engine: &mut Engine,
        settings: &EngineSettings,
        batch: &ChangeBatch,
    ) -> bool {
        let state = self.context.store.state();
        self.counters.tracer.on_changes(&batch.changes, self.group);
        engine.on_changes(batch, &state, clock::now());
        settings.are_outdated(batch, self.group, &state)
    }

    fn on_frames(&self, engine: &mut Engine, received: &mut Vec<ReceivedFrame>) {
        let state = self.context.store.state();
        let now = clock::now();
        let wall = self.context.store.now();
        for ReceivedFrame { port, frame, arrived_at, .. } in received.drain(..) {
            engine.set_arrival(Some(arrived_at));
            // Recorded first, because the engine may record a decision.
            self.counters.tracer.on_frame(Direction::In, port, &frame);
            let dropped =
                EventCounters::drop_reason(|| engine.on_frame(port, &frame, &state, now, wall));
            if let Some(reason) = dropped {
                self.counters.tracer.on_drop(port, &frame, reason);
            }
        }
        engine.set_arrival(None);
        // Busy access ports must not starve the tunnels.
        self.on_datagrams(engine, self.tunnel_port.take());
    }

    fn on_datagrams(&self, engine: &mut Engine, datagrams: Vec<Datagram>) {
        let state = self.context.store.state();
        let now = clock::now();
        for (from, datagram) in datagrams {
            engine.on_datagram(from, &datagram, &state, now);
        }
    }

    /// Passes the kernel's unknown sources and other groups' probe requests to the engine, and whether its proposals can commit.
    fn poll(&mut self, engine: &mut Engine, state: &State, now: Tick) {
        self.tunnel_port.follow(state);
        let store = &self.context.store;
        engine.on_quorum(store.has_leader(), now, store.now());
        engine.on_unknown(&self.take_unknown(), state, now, clock::wall());
        for (session, reason) in self.probe_requests.take(self.group) {
            engine.on_probe_request(session, reason, now);
        }
    }

    fn take_unknown(&self) -> Vec<UnknownSource> {
        let Some(dataplane) = &self.context.dataplane else { return Vec::new() };
        dataplane.take_unknown(self.group).unwrap_or_else(|error| {
            warn!(%error, "cannot read unknown sources from the kernel");
            Vec::new()
        })
    }

    /// Carries out the engine's outputs. Frames are collected and sent last, in one batch for each port.
    fn execute(&self, outputs: Vec<Output>, epoch: Epoch, in_flight: &mut InFlight) {
        let mut frames = Vec::new();
        for output in outputs {
            match output {
                Output::Send { port, frame } => {
                    self.counters.tracer.on_frame(Direction::Out, port, &frame);
                    frames.push((port, frame));
                }
                Output::Tunnel(TunnelOutput::Datagram(to, datagram)) => {
                    self.tunnel_port.send(&datagram, to)
                }
                Output::Tunnel(TunnelOutput::Inject(frame)) => {
                    // This is an L2TP subscriber's IP packet that has reached the daemon, and is handed back to the
                    // kernel to be forwarded. Any access port will do, so stop at the first that takes the frame.
                    let is_sent = self
                        .ports
                        .access
                        .values()
                        .any(|port| port.send_batch(&[&frame]).is_ok_and(|sent| sent == 1));
                    if !is_sent {
                        self.counters.add("l2tp_drop", "not_forwarded");
                    }
                }
                Output::Propose { pending, mut op } => {
                    // A new answer from RADIUS may end a service, whose accounting needs the session's counters. The
                    // engine does not have those.
                    self.radius.add_usage(&mut op);
                    // `kernel_wait` holds back the outcome until the session is in the kernel, because the subscriber's
                    // traffic follows the reply immediately.
                    in_flight.change(
                        pending,
                        self.proposer.propose(epoch, op),
                        self.kernel_wait.clone(),
                    );
                }
                Output::Login { id, request } => in_flight.login(id, *request, self.radius.clone()),
                Output::CancelLogin(id) => in_flight.cancel_login(id),
                Output::ProbeElsewhere { session, reason } => {
                    let request = ProbeSession { session, reason };
                    let is_taken = self.probe_requests.clone().send(self.context.clone(), request);
                    in_flight.probe(session, is_taken);
                }
            }
        }
        self.ports.send_all(frames.into_iter());
    }

    /// Answers ARP and neighbour discovery from the core for the group's next-hop addresses.
    fn on_core_frame(&self, group: &Group, frame: &[u8]) {
        let Some(core) = &self.ports.core else { return };
        let addresses = core_addresses(&self.context, group, &self.context.store.state());
        let reply = arp::arp_reply(group, &addresses, frame)
            .or_else(|| ipv6::core_reply(group, frame, clock::now()));
        if let Some(reply) = reply
            && let Err(error) = core.send_batch(&[&reply])
        {
            debug!(%error, "cannot send an ARP or ND reply to the core");
        }
    }
}
