//! One probed port: its socket, its prober and the hosts that it asks.
//!
//! A *probe* is an authenticated Ethernet frame between data nodes, and carries the sender's *standing*, its takeover
//! state. Lost probes do not show which end is at fault, so the port then sends *questions*: ARP or LCP echo requests
//! to subscribers or to the core router. The `Prober` turns replies and answers into *evidence* about the port, once in
//! each *round*. That evidence can move a *group*, the unit of failover, to another node.

use super::liveness::{Liveness, SUBSCRIBERS_MIN};
use super::questions::{self, Rotation};
use super::{possible_peers, running_peers};
use context::eligibility::Fault;
use context::node_config::AccessConfig;
use context::probe_socket::ProbeSocket;
use context::{NodeContext, clock};
use ether::{Arp, Frame, ethertype};
use model::{Group, MacAddr, NodeId, PortId, Tick, Vlans};
use port_probe::{Config, Endpoint, Evidence, Prober, Received, Round, Standing};
use raft_store::State;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use subscribers::access::{EventCounters, Ports};
use tracing::{info, warn};

/// Frames read from a socket at a time, so that a flood does not hold up the lease thread.
const FRAMES_MAX: usize = 256;
/// Holds a probe with two tags.
const BUFFER_BYTES: usize = 128;
/// The subscribers that are asked in a VLAN in which no node replies.
const QUESTIONS_PER_VLAN: usize = 3;
/// The core router counts as lost or present after this long. Nodes notice its restart up to a second apart.
const ROUTER_SETTLES: Duration = Duration::from_secs(4);
/// A longer silence interrupts its presence. It is asked every second.
const ROUTER_GAP: Duration = Duration::from_millis(2_500);
/// How long another node's word holds that its port is impaired. A congested node's replies are far apart.
const PEER_IMPAIRED_FOR: Duration = Duration::from_secs(5);

/// The settings of an access port.
pub(super) struct Access {
    pub(super) group: String,
    pub(super) port: PortId,
    sockets: Ports,
    rotation: Rotation,
    pub(super) liveness: Liveness,
    /// Whether this node is active, and its subscribers' silence shows that the missing VLANs are missing at this end.
    pub(super) is_vlan_fault_local: bool,
}

/// The core router that is asked.
#[derive(Clone, Copy)]
pub(super) struct Router {
    pub(super) address: Ipv4Addr,
    /// When it last answered, when it was first asked, or when congestion last explained its silence.
    silent_since: Tick,
    answered_at: Option<Tick>,
    /// Since when it has answered without a gap.
    present_since: Tick,
}

impl Router {
    fn new(address: Ipv4Addr, now: Tick) -> Self {
        Self { address, silent_since: now, answered_at: None, present_since: now }
    }

    fn on_answer(&mut self, now: Tick) {
        if self.answered_at.is_none_or(|at| now > at + ROUTER_GAP) {
            self.present_since = now;
        }
        self.answered_at = Some(now);
        self.silent_since = now;
    }

    /// Discounts the silence so far, because congestion explains it. A router that has never answered is not excused:
    /// the route may be wrong.
    fn on_congestion(&mut self, now: Tick) {
        if self.answered_at.is_some() {
            self.silent_since = now;
        }
    }

    /// Returns `true` if the router has answered for a while, `false` if it has not for a while, and `None` in between.
    fn is_present(&self, now: Tick) -> Option<bool> {
        if now >= self.silent_since + ROUTER_SETTLES {
            return Some(false);
        }
        let answered_at = self.answered_at?;
        let is_recent = now <= answered_at + ROUTER_GAP;
        let has_lasted = answered_at >= self.present_since + ROUTER_SETTLES;
        if is_recent && has_lasted { Some(true) } else { None }
    }
}

pub(super) struct Port {
    pub(super) interface: String,
    socket: Arc<dyn ProbeSocket>,
    /// `None` for the core port.
    pub(super) access: Option<Access>,
    pub(super) router: Option<Router>,
    /// Present while the port answers requests.
    pub(super) prober: Option<(Endpoint, Prober)>,
    /// Whether it also sends them.
    is_probing: bool,
    mac: MacAddr,
    /// Whether its group is active on this node; for the core port, whether any is.
    pub(super) is_active: bool,
    pub(super) has_carrier: bool,
    /// Until when another node has said that its own port is impaired.
    peer_impaired_until: Tick,
}

impl Port {
    pub(super) fn core(interface: &str, socket: Arc<dyn ProbeSocket>) -> Self {
        Self {
            interface: interface.to_owned(),
            socket,
            access: None,
            router: None,
            prober: None,
            is_probing: false,
            mac: MacAddr::default(),
            is_active: false,
            has_carrier: true,
            peer_impaired_until: Tick::ZERO,
        }
    }

    pub(super) fn access(
        config: &AccessConfig,
        sockets: &Ports,
        socket: Arc<dyn ProbeSocket>,
    ) -> Self {
        let port = PortId(config.port);
        let access = Access {
            group: config.group.clone(),
            port,
            sockets: sockets.clone(),
            rotation: Rotation::new(port),
            liveness: Liveness::default(),
            is_vlan_fault_local: false,
        };
        Self { access: Some(access), ..Self::core(&config.interface, socket) }
    }

    pub(super) fn is_core(&self) -> bool {
        self.access.is_none()
    }

    pub(super) fn group<'a>(&self, state: &'a State) -> Option<&'a Group> {
        let access = self.access.as_ref()?;
        state.groups().find(|group| group.name == access.group)
    }

    pub(super) fn evidence(&self) -> Option<Evidence> {
        if !self.is_probing {
            return None;
        }
        let (_, prober) = self.prober.as_ref()?;
        Some(prober.evidence())
    }

    /// Returns whether the core router has answered for a while, or has not for a while.
    pub(super) fn has_router(&self) -> Option<bool> {
        self.evidence().and(self.router)?.is_present(clock::now())
    }

    /// Returns whether the port receives traffic but loses frames, or did so a few seconds ago.
    pub(super) fn is_congested(&self) -> bool {
        self.prober.as_ref().is_some_and(|(_, prober)| prober.is_congested())
    }

    /// Returns whether this is a standby whose lost probes another node has put down to its own port. The active node
    /// takes nobody's word, since it can ask all subscribers itself.
    pub(super) fn is_peer_impaired(&self) -> bool {
        !self.is_active && clock::now() < self.peer_impaired_until
    }

    /// Returns whether another data node has ever replied.
    pub(super) fn was_confirmed(&self) -> bool {
        self.prober.as_ref().is_some_and(|(_, prober)| prober.was_confirmed())
    }

    /// Returns the other node's port to which this port is connected, if that has another number. Only a standby counts
    /// as miswired, because the active node's subscribers define which port is right.
    pub(super) fn miswired_to(&self) -> Option<Endpoint> {
        if self.is_active {
            return None;
        }
        let (_, prober) = self.prober.as_ref()?;
        prober.miswired_to()
    }

    /// Returns an access port's number and evidence.
    pub(super) fn finding(&self) -> Option<(PortId, Evidence)> {
        let evidence = self.evidence()?;
        let is_miswired = self.miswired_to().is_some() && evidence != Evidence::Silent;
        let evidence = if is_miswired { Evidence::Lost } else { evidence };
        Some((self.access.as_ref()?.port, evidence))
    }

    /// Returns an access port's number if another data node has ever replied on it.
    pub(super) fn once_confirmed(&self) -> Option<PortId> {
        let access = self.access.as_ref()?;
        self.was_confirmed().then_some(access.port)
    }

    /// Starts or stops probing, as the cluster and the interface now are. Without `is_probing`, no other data node
    /// exists, and the port only answers requests.
    pub(super) fn prepare(&mut self, context: &NodeContext, state: &State, is_probing: bool) {
        let access = self.group(state).zip(self.access.as_ref()).map(|(g, a)| (g.id, a.port));
        let endpoint = Endpoint { node: context.me, access };
        // Probes need the port's interface and the cluster's secret.
        let Some((mac, key)) = self.socket.mac().zip(state.cookie_key()) else {
            self.prober = None;
            return;
        };
        // An access port is probed only once its group exists.
        if !self.is_core() && access.is_none() {
            self.prober = None;
            return;
        }

        // Evidence from another group, or from before the other nodes came or went, no longer applies.
        let has_new_endpoint = self.prober.as_ref().is_none_or(|(known, _)| *known != endpoint);
        if has_new_endpoint || is_probing != self.is_probing {
            // The key includes the cluster's ID, because a cluster that is restored from a backup has the same secret,
            // and its probes must not pass for this cluster's.
            let key = [&key[..], state.cluster_id().map_or(&[][..], |id| id.0.as_bytes())].concat();
            self.is_probing = is_probing;
            let config = Config { endpoint, key, nonce: rand::random() };
            self.prober = Some((endpoint, Prober::new(config, clock::now())));
        }

        self.mac = mac;
        let lease = context.lease.status();
        // The groups for which this node forwards now.
        let open = &lease.borrow().open;
        self.is_active = match access {
            Some((group, _)) => open.contains_key(&group),
            None => !open.is_empty(),
        };
        // An access link whose state is not known yet counts as up. The core port uses the node's carrier fault, which
        // is also raised when no access interface has carrier.
        self.has_carrier = match self.access {
            Some(_) => context
                .eligibility
                .links()
                .borrow()
                .get(&self.interface)
                .is_none_or(|link| link.is_up),
            None => !context.eligibility.has(Fault::Carrier),
        };
    }

    /// Reads the frames that have arrived, and answers the requests. `own` returns the standing to report to a node.
    /// Returns the sender and standing of each reply.
    pub(super) fn receive(
        &mut self,
        own: impl Fn(NodeId) -> Standing,
        counters: &EventCounters,
    ) -> Vec<(NodeId, Standing)> {
        let lacks_vlans = self.access.as_ref().is_some_and(|access| access.is_vlan_fault_local);
        let is_port_impaired = lacks_vlans || self.is_congested();
        let mut replies = Vec::new();
        let mut buf = [0; BUFFER_BYTES];
        for _ in 0..FRAMES_MAX {
            let len = match self.socket.try_recv(&mut buf) {
                Ok(len) => len,
                // A packet socket reports once that its interface went down, and frames may wait behind that error.
                Err(error) if error.kind() == ErrorKind::NetworkDown => continue,
                Err(_) => break,
            };
            let Ok(frame) = Frame::parse(&buf[..len]) else { continue };

            // Ports of other groups may share the interface, each with its own outer VLANs.
            if let Some(access) = &self.access
                && let Some(vlans) = access.sockets.vlans.get(&access.port)
                && !vlans.contains(frame.vlans.outer)
            {
                continue;
            }
            // Without a prober the frames are still read, and discarded.
            let Some((_, prober)) = &mut self.prober else { continue };

            let now = clock::now();
            if frame.ethertype == ethertype::ARP {
                // Any ARP packet from the core router shows that it is present.
                if let Ok(arp) = Arp::parse(frame.payload)
                    && let Some(router) = &mut self.router
                    && router.address == arp.sender_ip
                {
                    router.on_answer(now);
                }
                continue;
            }
            let towards = |node| Standing { is_port_impaired, ..own(node) };
            match prober.on_frame(&frame, self.mac, towards, now) {
                Ok(Received::Request(reply)) => self.socket.send(&reply),
                Ok(Received::Reply(node, standing)) => {
                    if standing.is_port_impaired {
                        self.peer_impaired_until = now + PEER_IMPAIRED_FOR;
                    }
                    replies.push((node, standing));
                }
                // A probe of this node itself says nothing about another node.
                Ok(Received::Own) => {}
                Err(error) => counters.add("access_drop", error.label()),
            }
        }
        replies
    }

    /// Sends a request to each known peer, between two rounds.
    pub(super) fn request(&self, standing: Standing) {
        let Some((_, prober)) = &self.prober else { return };
        for frame in prober.requests(self.mac, standing, clock::now()) {
            self.socket.send(&frame);
        }
    }

    /// Sends an ARP request for the router, if this is the core port.
    pub(super) fn ask_router(&self, context: &NodeContext) {
        let hop = context.eligibility.probe_results().borrow().routes.next_hop;
        if let Some(mac) = self.socket.mac()
            && let Some(hop) = hop
            && self.is_core()
        {
            self.socket.send(&questions::to_router(mac, hop));
        }
    }

    /// Judges the port, and sends the next probes and questions.
    pub(super) fn round(&mut self, context: &NodeContext, state: &State, standing: Standing) {
        // A node that is alone only watches its core port for congestion, which the check of the routes must know of.
        if !self.is_probing && !self.is_core() {
            return;
        }
        let before = self.evidence();
        let peer_count = possible_peers(state, context.me);
        let mut round = Round { mac: self.mac, standing, peers: peer_count, ..Round::default() };
        // `prepare` leaves an access port without a group no prober, so `None` means the core port here.
        let questions = match self.group(state) {
            Some(group) => self.access_round(context, state, group, &mut round),
            None => self.core_round(context, &mut round),
        };

        // The prober forgets the nodes that have left the cluster, and the VLANs that have no session any more.
        let group = self.group(state).map(|group| group.id);
        let Some((_, prober)) = &mut self.prober else { return };
        prober.retain(
            |node| state.node(node).is_some(),
            |outer| {
                let (Some(group), Some(access)) = (group, &self.access) else { return false };
                questions::in_vlan(state, group, access.port, outer).next().is_some()
            },
        );
        // Missing answers say nothing about a port without carrier.
        if !self.has_carrier {
            prober.on_carrier_loss();
        }
        round.expects_answer &= self.has_carrier;

        let actions = prober.round(&round, clock::now());
        for frame in &actions.frames {
            self.socket.send(frame);
        }
        // The prober decides when missing replies are a reason to ask the hosts.
        if actions.asks {
            for frame in &questions {
                self.socket.send(frame);
            }
        }

        // If the queue is upstream of both nodes, a standby loses the router's answers without seeing any traffic.
        let is_silence_explained = prober.is_silence_explained() || self.is_peer_impaired();
        if is_silence_explained && let Some(router) = &mut self.router {
            router.on_congestion(clock::now());
        }
        self.log_change(before);
    }

    /// Logs that the port has become silent, or has recovered.
    fn log_change(&self, before: Option<Evidence>) {
        let interface = &self.interface;
        let was_silent = before == Some(Evidence::Silent);
        let is_silent = self.evidence() == Some(Evidence::Silent);
        if is_silent && !was_silent {
            warn!(
                event = "TANDEM-PORT-SILENT",
                interface, "the link is up, but nothing answers on it"
            );
        } else if was_silent && !is_silent && self.has_carrier {
            // Losing the carrier also ends `Silent`, but is no recovery.
            info!(event = "TANDEM-PORT-ANSWERS", interface, "the port carries frames again");
        }
    }

    /// Completes the round of an access port, and returns the questions to its subscribers.
    fn access_round(
        &mut self,
        context: &NodeContext,
        state: &State,
        group: &Group,
        round: &mut Round,
    ) -> Vec<Vec<u8>> {
        // Probes that are lost for a known reason say nothing about this port's VLANs.
        let judges_vlans = !self.is_congested() && !self.is_peer_impaired();
        let (Some(access), Some((_, prober))) = (&mut self.access, &self.prober) else {
            return Vec::new();
        };
        let port = access.port;
        let sockets = &access.sockets;

        // Two nodes that are cut off together still hear each other, so one reply is not enough. A standby must hear
        // the active node, and the active node must hear every running node that has ever replied here.
        round.required = running_peers(context, state);
        if self.is_active {
            round.required.retain(|node| prober.knows(*node));
        } else {
            round.required.retain(|node| group.owner == Some(*node));
        }

        // Whether the outer VLAN tag is an S-tag (802.1ad), as subscribers' frames or else a probe reply have shown,
        // and as the operator has configured it. `None` means not known.
        let learned = sockets.learned_tpids.of(port).or(prober.s_tag());
        let configured = sockets.service_tags.get(&port).copied();
        // A port may have thousands of VLANs, so each round takes the next few. `firsts` has one session of each, and
        // `further` a few more sessions to ask.
        let (firsts, further) = access.rotation.next(state, group.id);
        round.vlans = firsts.iter().map(|session| session.attachment.vlans).collect();
        // A port without sessions is probed in its first configured VLAN, or untagged.
        if round.vlans.is_empty() {
            let outer = sockets.vlans.get(&port).and_then(|vlans| vlans.iter().next());
            round.vlans.push(Vlans { outer: outer.unwrap_or(0), inner: 0 });
        }
        round.s_tag = configured;
        // When the kernel last heard a subscriber in an outer VLAN, or with `None` anywhere on the port.
        let heard_at = |outer| context.dataplane.as_ref()?.heard_at(port, outer);
        round.heard_at = heard_at(None);
        if let Some(dataplane) = &context.dataplane {
            round.arrivals = dataplane.take_access_arrivals(port);
        }

        // A standby must not send from the group's virtual MAC address, or the switches would send it the group's
        // traffic. `None` selects that address.
        let own_mac = if self.is_active { None } else { Some(self.mac) };
        let ask = |session: &&Arc<model::Session>| {
            let is_qinq = session.attachment.vlans.has_service_tag();
            // A configured TPID applies. Otherwise QinQ gets an S-tag, unless the port has learned that it uses none.
            let s_tag = configured.unwrap_or(is_qinq && learned.unwrap_or(true));
            questions::to_subscriber(state, group, session, own_mac, s_tag)
        };
        let questions: Vec<_> = firsts.iter().chain(&further).filter_map(ask).collect();
        // A standby asks from its own MAC address, which not every host answers. So only the active node can conclude
        // anything from missing answers.
        round.expects_answer = self.is_active && !questions.is_empty();

        // If no node replies in a VLAN, either end may lack it. An answer from a subscriber shows that this end has it.
        // `vlans_to_ask` also counts the rounds without one, for the health check.
        let missing: Vec<u16> =
            if judges_vlans { prober.missing_vlans().collect() } else { Vec::new() };
        let missing = missing.into_iter().map(|vlan| (vlan, heard_at(Some(vlan))));
        let mut has_asked = false;
        for vlan in access.liveness.vlans_to_ask(missing, clock::now()) {
            let sessions = questions::in_vlan(state, group.id, port, vlan).take(QUESTIONS_PER_VLAN);
            for frame in sessions.filter_map(|session| ask(&session)) {
                self.socket.send(&frame);
                has_asked = true;
            }
        }
        // A standby cannot ask PPPoE subscribers, so it relies on the active node to say which end is at fault.
        access.is_vlan_fault_local =
            self.is_active && has_asked && access.liveness.explains_missing_vlans();

        // Probes do not show a failure of the access network behind the nodes' switch. So the active node asks its
        // subscribers if they have all been quiet. `asks_port` counts such rounds, and a count of 0 subscribers resets it.
        let subscribers = if !self.is_active || prober.is_busy() {
            0
        } else if access.liveness.is_port_quiet() {
            // The last round of a rotation has fewer questions, which must not reset the count.
            questions::count_sessions(state, group.id, port, SUBSCRIBERS_MIN)
        } else {
            questions.len()
        };
        if access.liveness.asks_port(subscribers, round.heard_at, clock::now()) {
            for frame in &questions {
                self.socket.send(frame);
            }
        }
        questions
    }

    /// Completes the round of the core port, and returns the question to the router.
    fn core_round(&mut self, context: &NodeContext, round: &mut Round) -> Vec<Vec<u8>> {
        let hop = context.eligibility.probe_results().borrow().routes.next_hop;
        self.router = match (hop, self.router) {
            (None, _) => None,
            (Some(hop), Some(known)) if self.has_carrier && known.address == hop.router => {
                Some(known)
            }
            // Another router starts afresh, and a time without carrier does not count as the router's silence.
            (Some(hop), _) => Some(Router::new(hop.router, clock::now())),
        };
        round.vlans = vec![Vlans::NONE];
        round.heard_at = self.router.and_then(|router| router.answered_at);
        if let Some(dataplane) = &context.dataplane {
            round.arrivals = dataplane.take_core_arrivals();
        }
        let Some(hop) = hop else { return Vec::new() };
        // A node that is alone has nothing to learn from the router while its port is idle.
        let is_busy = self.prober.as_ref().is_some_and(|(_, prober)| prober.is_busy());
        if !self.is_probing && !is_busy {
            return Vec::new();
        }
        round.expects_answer = true;
        vec![questions::to_router(self.mac, hop)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_router_that_restarts_is_not_present_for_one_node_while_it_is_lost_for_another() {
        // Two nodes ask every second, 900 ms apart. The router is off from 10 s to 20 s.
        let mut routers = [Router::new(Ipv4Addr::LOCALHOST, Tick::ZERO); 2];
        let mut seen = Vec::new();
        for ms in (0..30_000).step_by(100) {
            let (now, is_on) = (Tick::from_ms(ms), !(10_000..20_000).contains(&ms));
            for (router, phase) in routers.iter_mut().zip([0, 900]) {
                if is_on && ms % 1_000 == phase {
                    router.on_answer(now);
                }
            }
            let [a, b] = routers.map(|router| router.is_present(now));
            assert!(a.zip(b).is_none_or(|(a, b)| a == b), "at {ms} ms");
            seen.push(a);
        }
        seen.dedup();
        assert_eq!(seen, [None, Some(true), None, Some(false), None, Some(true)]);
    }

    #[test]
    fn congestion_excuses_only_a_router_that_has_answered_before() {
        let mut known = Router::new(Ipv4Addr::LOCALHOST, Tick::ZERO);
        let mut wrong = known;
        known.on_answer(Tick::from_ms(1_000));
        let now = Tick::from_ms(20_000);
        known.on_congestion(now);
        wrong.on_congestion(now);
        assert_eq!(known.is_present(now), None);
        assert_eq!(wrong.is_present(now), Some(false));
        assert_eq!(known.is_present(now + ROUTER_SETTLES), Some(false));
    }
}
