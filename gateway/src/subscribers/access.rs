//! The subscriber side of one group: frames in, frames and log proposals out, while this node owns it.

mod calls;
mod dhcp;
mod dialling;
mod engine;
mod exhausted;
mod host_logins;
mod in_flight;
mod in_kernel;
mod intake;
mod ipv6;
mod login;
mod pppoe;
mod pppoe_session;
mod refused;
mod renewal_requests;
mod statics;
mod tags;

pub use engine::{Engine, EventCounters, Output, Outside, Pending};
pub(crate) use ipv6::{announcement as ipv6_announcement, is_served as serves_ipv6};
pub use login::{Grant, LoginId, LoginOutcome, LoginRequest};
pub use refused::{Refused, RefusedList};
pub use tags::HeardTags;
pub(crate) use tags::follow as follow_tags;

use crate::clock;
use crate::lease::LeaseStatus;
use crate::peer::NodeContext;
use crate::settings::{RUNNING, settings};
use crate::subscribers::announce::{Announcer, Frames, Tagged};
use crate::subscribers::pending_hosts::WaitingList;
use crate::subscribers::proposer::Proposer;
use crate::subscribers::radius::Radius;
use api::types::config::{Configuration, DhcpConfig, PppoeConfig, RadiusConfig};
use dataplane::{PacketSocket, UnknownSource};
use engine::Clients;
use in_flight::{InFlight, Outcome};
use in_kernel::InKernel;
use intake::{Fence, HeardFrame, Intake, Wanted};
use model::{Collection, Epoch, Group, GroupId, MacAddr, Pool, PortId, VlanSet};
use raft_store::{Change, ChangeBatch, State};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tracing::{debug, info, warn};

/// Proposal queue fill, in percent, at which nobody new is answered: the log cannot keep up.
const BUSY_PERCENT: usize = 50;
/// VLANs that are told of a new owner within a millisecond, and when they are told again.
const TAGGED_PART: usize = 64;
const TAGGED_AGAIN: [Duration; 3] =
    [Duration::ZERO, Duration::from_millis(100), Duration::from_secs(2)];
/// What a port carries where none can be asked.
const ETHERNET_MTU: u16 = 1500;
/// How long changes and logins that are under way may keep new settings waiting.
const SETTLED_IN: Duration = Duration::from_millis(500);
/// How often the kernel is asked for sources that it knows no session of: what a static subscriber that
/// only sends, and never asks for its gateway, waits until it is known.
const UNKNOWN_POLL: Duration = Duration::from_millis(200);

/// The sockets of one group.
#[derive(Clone, Default)]
pub struct Ports {
    /// Access ports.
    pub access: BTreeMap<PortId, Arc<PacketSocket>>,
    /// Ports whose outer tag is set: whether it is a service tag.
    pub service_tags: BTreeMap<PortId, bool>,
    /// What the other ports have heard.
    pub heard_tags: HeardTags,
    /// The outer VLANs of ports that share their interface with those of other groups.
    pub vlans: BTreeMap<PortId, VlanSet>,
    /// The core port.
    pub core: Option<Arc<PacketSocket>>,
    /// Told when switches have to learn the group's place anew.
    pub moved: watch::Sender<()>,
}

impl Ports {
    /// Goes on with the interfaces that have the names now.
    pub(crate) fn follow(&self) {
        for socket in self.access.values().chain(&self.core) {
            if let Err(error) = socket.follow() {
                warn!(%error, "a port cannot be heard");
            }
        }
        self.moved.send_replace(());
    }

    fn announce(&self, frames: &Frames) {
        // Untagged as they are, they are for other groups' subscribers on the other ports; `announce_tagged` reaches those there.
        let has_untagged = |port: &&PortId| self.vlans.get(port).is_none_or(|v| v.contains(0));
        for port in self.access.keys().filter(has_untagged) {
            self.send(*port, frames.access.clone());
        }
        for frame in &frames.core {
            if let Some(core) = &self.core
                && let Err(error) = core.send(frame)
            {
                warn!(%error, "announcement not sent to the core");
            }
        }
    }

    /// Sends frames on their access ports, those of one port together.
    fn send_all(&self, frames: impl Iterator<Item = (PortId, Vec<u8>)>) {
        let mut by_port: BTreeMap<PortId, Vec<Vec<u8>>> = BTreeMap::new();
        frames.for_each(|(port, frame)| by_port.entry(port).or_default().push(frame));
        by_port.into_iter().for_each(|(port, frames)| self.send(port, frames));
    }

    /// Sends frames on an access port, with the outer tag that it is set to.
    fn send(&self, port: PortId, mut frames: Vec<Vec<u8>>) {
        let Some(socket) = self.access.get(&port).filter(|_| !frames.is_empty()) else { return };
        let (set, heard) = (self.service_tags.get(&port), self.heard_tags.of(port));
        for frame in &mut frames {
            let heard = heard.filter(|_| ether::has_two_tags(frame));
            if let Some(is_service) = set.copied().or(heard) {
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

/// Tells the switches of the group's new place in each VLAN with sessions, in small parts: there may be one for each subscriber.
async fn announce_tagged(ports: Ports, tagged: Tagged) {
    let begun = clock::now();
    for after in TAGGED_AGAIN {
        clock::until(Some(begun + after)).await;
        let mut frames = tagged.frames().peekable();
        while frames.peek().is_some() {
            ports.send_all(frames.by_ref().take(TAGGED_PART));
            // So many broadcasts a millisecond are no storm yet.
            clock::until(Some(clock::now() + Duration::from_millis(1))).await;
        }
    }
}

/// Announces the group whenever its fence opens. Until switches and routers have heard of the new owner, they send
/// everything to the former one.
async fn announce_at_once(local: NodeContext, id: GroupId, ports: Ports) {
    let mut lease = local.lease.status();
    let mut announced = None;
    loop {
        let news = lease.wait_for(|s| s.open.get(&id).copied() != announced).await;
        let Ok(open) = news.map(|s| s.open.get(&id).copied()) else { return };
        announced = open;
        let state = local.store.state();
        if let (Some(_), Some(group)) = (open, state.group(id)) {
            ports.announce(&Announcer::new(group, &state).start(clock::now()));
        }
    }
}

/// Serves one group for the life of the daemon.
pub struct Access {
    local: NodeContext,
    group: GroupId,
    ports: Ports,
    proposer: Proposer,
    counters: Arc<EventCounters>,
    waiting: Arc<WaitingList>,
    radius: Arc<Radius>,
    in_kernel: InKernel,
    intake: Intake,
    core_intake: Intake,
    announcing: AbortHandle,
    /// Epoch and virtual MAC that VLANs were told of last, and what still tells them.
    announced: Option<(Epoch, MacAddr)>,
    announcing_tagged: JoinSet<()>,
    /// The ownership under which subscribers are served.
    served: Option<Epoch>,
    /// What the last engine had under way when it ended, and under which ownership.
    left: (Epoch, InFlight),
    /// What is known of DHCP clients, while new settings make another engine.
    clients: Clients,
}

impl Drop for Access {
    fn drop(&mut self) {
        // Another group may come under this number.
        self.announcing.abort();
    }
}

/// Frees an engine, which has a link for each session, when nobody waits for the processor.
async fn retire(engine: Engine) {
    clock::until(Some(clock::now() + clock::AFTER_MOVE)).await;
    tokio::task::spawn_blocking(move || drop(engine));
}

impl Access {
    /// Starts the readers of all ports.
    #[must_use]
    pub fn new(
        local: NodeContext,
        group: GroupId,
        ports: Ports,
        counters: Arc<EventCounters>,
        waiting: Arc<WaitingList>,
        radius: Arc<Radius>,
    ) -> Self {
        let tags = &ports.heard_tags;
        let fence = Fence { lease: local.lease.status(), group };
        let intake =
            Intake::start(&ports.access, &ports.vlans, fence.clone(), tags, counters.clone());
        let core = ports.core.iter().map(|core| (PortId(0), core.clone())).collect();
        let no_tags = HeardTags::default();
        let core_intake = Intake::start(&core, &BTreeMap::new(), fence, &no_tags, counters.clone());
        let proposer = Proposer::start(local.store.clone(), local.me, group);
        let announcing =
            local.lease.run_beside(announce_at_once(local.clone(), group, ports.clone()));
        Self {
            in_kernel: InKernel::new(&local, counters.clone()),
            local,
            group,
            ports,
            proposer,
            counters,
            waiting,
            radius,
            intake,
            core_intake,
            announcing,
            announced: None,
            announcing_tagged: JoinSet::new(),
            served: None,
            left: Default::default(),
            clients: Default::default(),
        }
    }

    /// Waits for the fence to open, serves until it falls, and again.
    pub async fn run(mut self) {
        let mut lease = self.local.lease.status();
        loop {
            let open = lease.wait_for(|s| s.open.contains_key(&self.group)).await;
            let Ok(epoch) = open.map(|s| s.open.get(&self.group).copied()) else { return };
            if let Some(epoch) = epoch
                && self.settle_left(epoch, &mut lease).await
            {
                self.serve(epoch).await;
            }
            if !lease.borrow().open.contains_key(&self.group) {
                self.intake.forget();
                self.core_intake.forget();
            }
        }
    }

    /// Waits for what the last engine has proposed under the same ownership; false when that ends first. The next engine does not
    /// know of it: a client that comes back would get its DHCP lease renewed, and then the end that it had asked for before.
    async fn settle_left(
        &mut self,
        epoch: Epoch,
        lease: &mut watch::Receiver<LeaseStatus>,
    ) -> bool {
        let (proposed, left) = &mut self.left;
        if *proposed != epoch {
            *left = InFlight::default();
        }
        let group = self.group;
        tokio::select! {
            biased;
            () = left.settle() => true,
            _ = lease.wait_for(|s| s.open.get(&group) != Some(&epoch)) => false,
        }
    }

    async fn serve(&mut self, mut epoch: Epoch) {
        let state = self.local.store.state();
        let Some(group) = state.group(self.group).cloned() else { return };
        let Ok(mut feed) = self.local.store.changes(state.applied()) else { return };
        let mut announcer = Announcer::new(&group, &state);
        let mut moved = self.ports.moved.subscribe();
        self.ports.announce(&announcer.start(clock::now()));
        self.tell_vlans(epoch, &group, &state);
        let (terms, mtu) = (Terms::of(self.group, &state), self.mtu());
        let mut engine = self.engine(&group, &state);
        // It would keep every session as it was then.
        drop(state);
        // What was noted while this node owned the group before is old news.
        let _ = self.take_unknown();
        let mut look_at = clock::now() + UNKNOWN_POLL;
        self.begin(epoch, &group.name, engine.pppoe_sessions());
        let mut lease = self.local.lease.status();
        let mut in_flight = InFlight::default();
        let (mut heard, mut heard_from_core) = (Vec::new(), Vec::new());
        // What was begun under the old settings ends before the new ones count: its outcome would be nobody's.
        let mut ends_at = None;
        loop {
            let dhcp = self.proposer.load_percent() < BUSY_PERCENT;
            let calls = Wanted { dhcp, pppoe: dhcp && engine.admits(clock::now()) };
            let wake = [engine.deadline(), announcer.deadline(), Some(look_at), ends_at];
            let wake = wake.into_iter().flatten().min();
            let mut is_outdated = false;
            tokio::select! {
                // What is under way goes before what is new.
                biased;
                r = lease.changed() => {
                    let open = r.ok().and_then(|()| lease.borrow_and_update().open.get(&self.group).copied());
                    match open {
                        Some(e) => epoch = e,
                        None => break,
                    }
                }
                Some(outcome) = in_flight.next(), if !in_flight.is_empty() => self.settle(&mut engine, outcome, &mut in_flight),
                batch = feed.next() => match batch {
                    Ok(batch) => {
                        let state = self.local.store.state();
                        is_outdated = terms.are_outdated(&batch, self.group, &state);
                        engine.on_changes(&batch, &state, clock::now());
                    }
                    Err(_) => break,
                },
                Ok(()) = moved.changed() => self.announce_anew(&mut announcer, epoch, &group),
                () = self.core_intake.next(Wanted::default(), epoch, &mut heard_from_core) => {
                    heard_from_core.drain(..).for_each(|h| self.on_core_frame(&group, &h.frame));
                }
                () = self.intake.next(calls, epoch, &mut heard), if ends_at.is_none() => {
                    self.listen(&mut engine, &mut heard);
                }
                () = clock::until(wake) => {}
            }
            let (state, now) = (self.local.store.state(), clock::now());
            if now >= look_at {
                look_at = now + UNKNOWN_POLL;
                engine.on_unknown(&self.take_unknown(), &state, now, clock::wall());
                is_outdated |= self.mtu() != mtu;
            }
            ends_at = ends_at.or(is_outdated.then_some(now + SETTLED_IN));
            engine.on_time(&state, now);
            self.ports.announce(&announcer.step(now));
            self.carry_out(engine.take_output(), epoch, &mut in_flight);
            if ends_at.is_some_and(|at| in_flight.is_empty() || now >= at) {
                engine.end_begun();
                self.carry_out(engine.take_output(), epoch, &mut in_flight);
                self.clients = engine.take_clients();
                break;
            }
        }
        self.end(epoch, &group.name, in_flight, engine);
    }

    fn engine(&mut self, group: &Group, state: &State) -> Engine {
        let mut engine = Engine::new(group, state, self.outside(), clock::now());
        engine.set_clients(std::mem::take(&mut self.clients), state, clock::now());
        engine
    }

    /// Says that subscribers are served. Other settings make another engine, and change nothing for them.
    fn begin(&mut self, epoch: Epoch, group: &str, sessions: usize) {
        if self.served.replace(epoch) != Some(epoch) {
            info!(group, %epoch, sessions, "serving subscribers");
        }
    }

    /// Says that they are not any more, unless only the settings are others.
    fn end(&mut self, epoch: Epoch, group: &str, in_flight: InFlight, engine: Engine) {
        tokio::spawn(retire(engine));
        self.left = (epoch, in_flight);
        if !self.local.lease.status().borrow().open.contains_key(&self.group) {
            self.served = None;
            info!(group, %epoch, "no longer serving");
        }
    }

    /// Tells the switches that the group is behind another link than before.
    fn announce_anew(&mut self, announcer: &mut Announcer, epoch: Epoch, group: &Group) {
        self.announced = None;
        self.ports.announce(&announcer.start(clock::now()));
        self.tell_vlans(epoch, group, &self.local.store.state());
    }

    /// Subscribers in VLANs hear of another virtual MAC in no other way.
    fn tell_vlans(&mut self, epoch: Epoch, group: &Group, state: &State) {
        let news = Some((epoch, group.virtual_mac()));
        if self.announced != news {
            self.announced = news;
            let tagged = announce_tagged(self.ports.clone(), Tagged::of(group, state));
            self.announcing_tagged.abort_all();
            self.announcing_tagged.spawn(tagged);
        }
    }

    /// What the access ports carry.
    fn mtu(&self) -> u16 {
        let dataplane = self.local.dataplane.as_ref();
        dataplane.and_then(|dataplane| dataplane.access_mtu()).unwrap_or(ETHERNET_MTU)
    }

    fn outside(&self) -> Outside {
        let dataplane = self.local.dataplane.clone();
        Outside {
            counters: self.counters.clone(),
            waiting: self.waiting.clone(),
            mtu: self.mtu(),
            sent: Arc::new(move |session| Some(dataplane.as_ref()?.counters(session)?.packets_up)),
        }
    }

    /// Tells the engine what came of something, and of all else that is done by now.
    fn settle(&self, engine: &mut Engine, first: Outcome, in_flight: &mut InFlight) {
        let state = self.local.store.state();
        let mut next = Some(first);
        while let Some(outcome) = next {
            let now = clock::now();
            match outcome {
                Outcome::Change(pending, outcome) => {
                    engine.on_outcome(pending, &outcome, &state, now)
                }
                Outcome::Login(id, outcome) => engine.on_login(id, outcome, &state, now),
                Outcome::Forgotten => {}
            }
            next = in_flight.next_now();
        }
    }

    fn listen(&self, engine: &mut Engine, heard: &mut Vec<HeardFrame>) {
        let (state, now, wall) = (self.local.store.state(), clock::now(), self.local.store.now());
        for HeardFrame { port, frame, .. } in heard.drain(..) {
            engine.on_frame(port, &frame, &state, now, wall);
        }
    }

    fn take_unknown(&self) -> Vec<UnknownSource> {
        let Some(dataplane) = &self.local.dataplane else { return Vec::new() };
        dataplane.take_unknown(self.group).unwrap_or_else(|error| {
            warn!(%error, "the kernel did not tell unknown sources");
            Vec::new()
        })
    }

    fn carry_out(&self, outputs: Vec<Output>, epoch: Epoch, in_flight: &mut InFlight) {
        let mut frames = Vec::new();
        for output in outputs {
            match output {
                Output::Send { port, frame } => frames.push((port, frame)),
                Output::Propose { pending, op } => {
                    in_flight.change(
                        pending,
                        self.proposer.propose(epoch, op),
                        self.in_kernel.clone(),
                    );
                }
                Output::Login { id, request } => in_flight.login(id, *request, self.radius.clone()),
                Output::ForgetLogin(id) => in_flight.forget_login(id),
            }
        }
        self.ports.send_all(frames.into_iter());
    }

    /// Answers for the addresses that the core routes the pools to: by ARP, and by neighbour discovery.
    fn on_core_frame(&self, group: &Group, octets: &[u8]) {
        let Some(core) = &self.ports.core else { return };
        let reply = engine::arp_reply(group, &[group.core_address], octets)
            .or_else(|| ipv6::core_reply(group, octets, clock::now()));
        if let Some(reply) = reply
            && let Err(error) = core.send(&reply)
        {
            debug!(%error, "the core's question for the group's address is not answered");
        }
    }
}

/// What an engine reads once, when it is made.
#[derive(PartialEq)]
struct Terms {
    pools: Vec<Pool>,
    pppoe: PppoeConfig,
    dhcp: DhcpConfig,
    radius: RadiusConfig,
}

impl Terms {
    fn of(group: GroupId, state: &State) -> Self {
        let Configuration { pppoe, dhcp, radius, .. } = settings(state);
        let pools = state.pools().filter(|pool| pool.group == group).cloned().collect();
        Self { pools, pppoe, dhcp, radius }
    }

    /// Whether the engine must be made anew. Nothing is lost with it but dial-ins that are half done, whose clients try again.
    fn are_outdated(&self, batch: &ChangeBatch, group: GroupId, state: &State) -> bool {
        let mut changes = batch.changes.iter();
        changes.clone().any(|c| matches!(c, Change::GroupChanged(id) if *id == group))
            || changes.any(may_be_about_terms) && *self != Self::of(group, state)
    }
}

fn may_be_about_terms(change: &Change) -> bool {
    match change {
        Change::PoolChanged(_) => true,
        Change::DocumentPut { collection, key } | Change::DocumentDeleted { collection, key } => {
            *collection == Collection::Config && **key == *RUNNING
        }
        Change::GroupChanged(_)
        | Change::SessionUp(_)
        | Change::SessionChanged(_)
        | Change::SessionDown { .. }
        | Change::OwnerChanged { .. }
        | Change::NodeChanged(_)
        | Change::SubscriberChanged(_)
        | Change::ApiUserChanged(_)
        | Change::ClusterChanged
        | Change::BanChanged(_) => false,
    }
}
