//! One probed port: its socket, its prober and the hosts that it asks.

use super::doubts::Doubts;
use super::questions::{self, Rotation};
use super::{running_peers, sought};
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

/// The settings of an access port.
pub(super) struct Access {
    pub(super) group: String,
    pub(super) port: PortId,
    sockets: Ports,
    rotation: Rotation,
    pub(super) doubts: Doubts,
}

/// The core router that is asked.
#[derive(Clone, Copy)]
pub(super) struct Router {
    pub(super) address: Ipv4Addr,
    /// When it last answered, or when it was first asked.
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
        (self.answered_at, self.silent_since) = (Some(now), now);
    }

    /// Returns whether it has answered for a while, or has not for a while.
    fn is_present(&self, now: Tick) -> Option<bool> {
        let is_steady = self
            .answered_at
            .is_some_and(|at| now <= at + ROUTER_GAP && at >= self.present_since + ROUTER_SETTLES);
        (now >= self.silent_since + ROUTER_SETTLES).then_some(false).or(is_steady.then_some(true))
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
    /// When the evidence last changed.
    pub(super) changed_at: Tick,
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
            changed_at: clock::now(),
        }
    }

    pub(super) fn access(
        config: &AccessConfig,
        sockets: &Ports,
        socket: Arc<dyn ProbeSocket>,
    ) -> Self {
        let port = PortId(config.port);
        let (group, sockets) = (config.group.clone(), sockets.clone());
        let access = Access {
            group,
            port,
            sockets,
            rotation: Rotation::new(port),
            doubts: Doubts::default(),
        };
        Self { access: Some(access), ..Self::core(&config.interface, socket) }
    }

    pub(super) fn is_core(&self) -> bool {
        self.access.is_none()
    }

    pub(super) fn group<'a>(&self, state: &'a State) -> Option<&'a Group> {
        state.groups().find(|group| self.access.as_ref().is_some_and(|a| a.group == group.name))
    }

    pub(super) fn evidence(&self) -> Option<Evidence> {
        self.prober.as_ref().filter(|_| self.is_probing).map(|(_, prober)| prober.evidence())
    }

    /// Returns whether the core router has answered for a while, or has not for a while.
    pub(super) fn has_router(&self) -> Option<bool> {
        self.evidence().and(self.router)?.is_present(clock::now())
    }

    /// Returns the port of another number to which this one is connected. The active node's subscribers define which is right.
    pub(super) fn miswired_to(&self) -> Option<Endpoint> {
        self.prober.as_ref().filter(|_| !self.is_active)?.1.miswired_to()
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
        self.prober.as_ref()?.1.was_confirmed().then_some(self.access.as_ref()?.port)
    }

    /// Starts or stops probing, as the cluster and the interface now are.
    pub(super) fn prepare(&mut self, context: &NodeContext, state: &State, is_probing: bool) {
        let access = self.group(state).zip(self.access.as_ref()).map(|(g, a)| (g.id, a.port));
        let endpoint = Endpoint { node: context.me, access };
        let is_wanted = self.is_core() || access.is_some();
        let Some((mac, key)) = self.socket.mac().zip(state.cookie_key()).filter(|_| is_wanted)
        else {
            self.prober = None;
            return;
        };
        if self.prober.as_ref().is_none_or(|(known, _)| *known != endpoint)
            || is_probing != self.is_probing
        {
            // A cluster that is restored from a backup has the same secret.
            let key = [&key[..], state.cluster_id().map_or(&[][..], |id| id.0.as_bytes())].concat();
            self.is_probing = is_probing;
            let config = Config { endpoint, key, nonce: rand::random() };
            self.prober = Some((endpoint, Prober::new(config, clock::now())));
            self.changed_at = clock::now();
        }
        self.mac = mac;
        let lease = context.lease.status();
        let open = &lease.borrow().open;
        self.is_active = access.map_or(!open.is_empty(), |(group, _)| open.contains_key(&group));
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

    /// Reads the frames that have arrived, and answers the requests. Returns the senders of the replies.
    pub(super) fn receive(
        &mut self,
        own: impl Fn(NodeId) -> Standing,
        counters: &EventCounters,
    ) -> Vec<(NodeId, Standing)> {
        let (mut replies, mut buf) = (Vec::new(), [0; BUFFER_BYTES]);
        for _ in 0..FRAMES_MAX {
            let len = match self.socket.try_recv(&mut buf) {
                Ok(len) => len,
                Err(error) if error.kind() == ErrorKind::NetworkDown => continue,
                Err(_) => break,
            };
            let Ok(frame) = Frame::parse(&buf[..len]) else { continue };
            let vlans = self.access.as_ref().and_then(|a| a.sockets.vlans.get(&a.port));
            let is_own = vlans.is_none_or(|vlans| vlans.contains(frame.vlans.outer));
            let Some((_, prober)) = self.prober.as_mut().filter(|_| is_own) else { continue };
            let now = clock::now();
            if frame.ethertype == ethertype::ARP {
                let sender = Arp::parse(frame.payload).ok().map(|arp| arp.sender_ip);
                if let Some(router) = self.router.as_mut().filter(|r| Some(r.address) == sender) {
                    router.on_answer(now);
                }
                continue;
            }
            match prober.on_frame(&frame, self.mac, &own, now) {
                Ok(Received::Request(reply)) => self.socket.send(&reply),
                Ok(Received::Reply(node, standing)) => replies.push((node, standing)),
                Ok(Received::Own) => {}
                Err(error) => counters.add("access_drop", error.label()),
            }
        }
        replies
    }

    /// Sends a request to each known peer, between two rounds.
    pub(super) fn request(&self, standing: Standing) {
        let Some((_, prober)) = &self.prober else { return };
        prober.requests(self.mac, standing, clock::now()).iter().for_each(|f| self.socket.send(f));
    }

    /// Sends an ARP request for the router, if this is the core port.
    pub(super) fn ask_router(&self, context: &NodeContext) {
        let hop = context.eligibility.findings().borrow().routes.next_hop;
        if let Some((mac, hop)) = self.socket.mac().zip(hop).filter(|_| self.is_core()) {
            self.socket.send(&questions::to_router(mac, hop));
        }
    }

    /// Judges the port, and sends the next probes and questions.
    pub(super) fn round(&mut self, context: &NodeContext, state: &State, standing: Standing) {
        let Some(before) = self.evidence() else { return };
        let peer_count = sought(state, context.me);
        let mut round = Round { mac: self.mac, standing, peers: peer_count, ..Round::default() };
        let questions = match self.group(state) {
            Some(group) => self.access_round(context, state, group, &mut round),
            None => self.core_round(context, &mut round),
        };
        let group = self.group(state).map(|group| group.id);
        let Some((_, prober)) = &mut self.prober else { return };
        let is_in_use = |outer| {
            let on = group.zip(self.access.as_ref());
            on.is_some_and(|(group, access)| {
                questions::in_vlan(state, group, access.port, outer).next().is_some()
            })
        };
        prober.retain(|node| state.node(node).is_some(), is_in_use);
        if !self.has_carrier {
            prober.on_carrier_loss();
        }
        round.expects_answer &= self.has_carrier;
        let actions = prober.round(&round, clock::now());
        let questions = questions.iter().filter(|_| actions.asks);
        actions.frames.iter().chain(questions).for_each(|frame| self.socket.send(frame));
        let (after, interface) = (prober.evidence(), &self.interface);
        if after != before || !self.has_carrier {
            self.changed_at = clock::now();
        }
        if after == Evidence::Silent && before != after {
            warn!(
                event = "TANDEM-PORT-SILENT",
                interface, "the link is up, but nothing answers on it"
            );
        } else if before == Evidence::Silent && before != after && self.has_carrier {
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
        let (Some(access), Some((_, prober))) = (&mut self.access, &self.prober) else {
            return Vec::new();
        };
        let (port, sockets) = (access.port, &access.sockets);
        let is_required = |node: &NodeId| {
            if self.is_active { prober.knows(*node) } else { group.owner == Some(*node) }
        };
        round.required = running_peers(context, state).into_iter().filter(is_required).collect();
        let learned = sockets.learned_tpids.of(port).or(prober.s_tag());
        let configured = sockets.service_tags.get(&port).copied();
        let (firsts, further) = access.rotation.next(state, group.id);
        round.vlans = firsts.iter().map(|session| session.attachment.vlans).collect();
        if round.vlans.is_empty() {
            let outer = sockets.vlans.get(&port).and_then(|vlans| vlans.iter().next());
            round.vlans.push(Vlans { outer: outer.unwrap_or(0), inner: 0 });
        }
        round.s_tag = configured;
        let heard_at = |outer| context.dataplane.as_ref()?.heard_at(port, outer);
        round.heard_at = heard_at(None);
        let own_mac = (!self.is_active).then_some(self.mac);
        let ask = |session: &&Arc<model::Session>| {
            let is_qinq = session.attachment.vlans.has_service_tag();
            let s_tag = configured.unwrap_or(is_qinq && learned.unwrap_or(true));
            questions::to_subscriber(state, group, session, own_mac, s_tag)
        };
        let questions: Vec<_> = firsts.iter().chain(&further).filter_map(ask).collect();
        // Not every host answers a stranger, which a standby is.
        round.expects_answer = self.is_active && !questions.is_empty();
        let missing = prober.missing_vlans().map(|vlan| (vlan, heard_at(Some(vlan))));
        for vlan in access.doubts.vlans_to_ask(missing, clock::now()) {
            let sessions = questions::in_vlan(state, group.id, port, vlan).take(QUESTIONS_PER_VLAN);
            sessions.filter_map(|session| ask(&session)).for_each(|frame| self.socket.send(&frame));
        }
        let is_confirmed = self.is_active && prober.evidence() == Evidence::Confirmed;
        let subscribers = if is_confirmed { questions.len() } else { 0 };
        if access.doubts.asks_port(subscribers, round.heard_at, clock::now()) {
            questions.iter().for_each(|frame| self.socket.send(frame));
        }
        questions
    }

    /// Completes the round of the core port, and returns the question to the router.
    fn core_round(&mut self, context: &NodeContext, round: &mut Round) -> Vec<Vec<u8>> {
        let hop = context.eligibility.findings().borrow().routes.next_hop;
        let known = self
            .router
            .filter(|router| self.has_carrier && Some(router.address) == hop.map(|hop| hop.router));
        self.router = known.or_else(|| Some(Router::new(hop?.router, clock::now())));
        round.vlans = vec![Vlans::NONE];
        round.heard_at = self.router.and_then(|router| router.answered_at);
        round.expects_answer = hop.is_some();
        hop.iter().map(|hop| questions::to_router(self.mac, *hop)).collect()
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
}
