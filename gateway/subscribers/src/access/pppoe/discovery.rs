//! PPPoE discovery (RFC 2516 §5): host filters, rate limits and delayed PADOs.

use crate::access::engine::{Timestamps, Wire};
use config::{PadoDelay, PppoeConfig, mac_prefix};
use ether::{Frame, ethertype};
use model::{AgentIds, Attachment, Group, Tick};
use pppoe::{Action, HostFilter, Packet, Padr, ServerConfig};
use raft_store::State;
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum number of delayed PADOs. Further PADIs are dropped, and the hosts retry.
const DELAYED_MAX: usize = 8192;

/// A discovery reply that is ready to send.
struct PendingReply {
    to: Attachment,
    s_tag: bool,
    payload: Vec<u8>,
}

/// The PPPoE discovery server of one group.
pub(super) struct Discovery {
    server: pppoe::Server,
    pub(super) cfg: ServerConfig,
    delays: Vec<PadoDelay>,
    sessions_max: Option<usize>,
    mtu_max: u16,
    delayed: BTreeMap<(Tick, u64), PendingReply>,
    /// Sequence number that distinguishes PADOs due at the same time.
    sequence: u64,
}

/// The result of handling a discovery packet.
pub(super) enum DiscoveryResult {
    /// A PADO was sent or scheduled.
    Offered,
    /// The host was sent an error.
    Refused,
    /// The host requests a session.
    Open(Padr),
    /// The host terminates this session ID. The caller must check that it owns it.
    Close(u16),
    /// The packet was dropped, with this counter label.
    Dropped(&'static str),
}

impl Discovery {
    pub(super) fn new(group: &Group, state: &State, mtu: u16, config: &PppoeConfig) -> Self {
        let key = state.cookie_key().copied().unwrap_or_default();
        let cfg = ServerConfig {
            services: config.services.clone(),
            accept_blank: !config.refuse_blank_service,
            hosts: HostFilter {
                allow: config.hosts.allow.iter().filter_map(|host| mac_prefix(host)).collect(),
                deny: config.hosts.deny.iter().filter_map(|host| mac_prefix(host)).collect(),
            },
            mtu,
            padi_per_s: config.calls.per_port,
            padi_burst: config.calls.per_port.saturating_mul(2),
            padi_per_vlan_per_s: config.calls.per_vlan,
            padi_per_mac_per_s: config.calls.per_host,
            max_payload: config.max_payload,
            ..ServerConfig::new(group.ac_name.clone(), key)
        };
        Self {
            server: pppoe::Server::new(),
            cfg,
            delays: config.pado_delay.clone(),
            sessions_max: config.sessions.per_group.and_then(|n| usize::try_from(n).ok()),
            mtu_max: config.mtu.unwrap_or(u16::MAX),
            delayed: BTreeMap::new(),
            sequence: 0,
        }
    }

    /// Handles a discovery packet. `sessions` is the group's PPPoE session count.
    pub(super) fn on_packet(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        frame: &Frame<'_>,
        packet: &Packet<'_>,
        sessions: usize,
        Timestamps { now, wall }: Timestamps,
    ) -> DiscoveryResult {
        let is_padi = packet.code == pppoe::Code::Padi;
        if is_padi && self.sessions_max.is_some_and(|max| sessions >= max) {
            return DiscoveryResult::Dropped("group_full");
        }
        let actions = self.server.on_frame(from, frame.dst, packet, now, wall, &self.cfg);
        match actions.into_iter().next() {
            Some(Action::Reply { to, payload }) => {
                let reply = PendingReply { to, s_tag: frame.s_tag, payload };
                if is_padi {
                    return self.offer(wire, reply, sessions, now);
                }
                // The server's only other reply is an error. The caller sends the PADS of an accepted PADR.
                send(wire, &reply);
                DiscoveryResult::Refused
            }
            Some(Action::Open { request, .. }) => DiscoveryResult::Open(request),
            Some(Action::Close { sid, .. }) => DiscoveryResult::Close(sid),
            Some(Action::Drop(reason)) => DiscoveryResult::Dropped(reason.label()),
            None => DiscoveryResult::Refused,
        }
    }

    /// Sends a PADO, or schedules it with the delay that is configured for the group's session count.
    fn offer(
        &mut self,
        wire: &mut Wire,
        pado: PendingReply,
        sessions: usize,
        now: Tick,
    ) -> DiscoveryResult {
        let step = self
            .delays
            .iter()
            .rev()
            .find(|step| usize::try_from(step.sessions).is_ok_and(|n| n <= sessions));
        let delay_ms = step.map_or(0, |step| step.delay_ms);
        if delay_ms == 0 {
            send(wire, &pado);
            return DiscoveryResult::Offered;
        }
        if self.delayed.len() >= DELAYED_MAX {
            return DiscoveryResult::Dropped("too_many_late");
        }
        self.sequence += 1;
        self.delayed.insert((now + Duration::from_millis(delay_ms.into()), self.sequence), pado);
        DiscoveryResult::Offered
    }

    /// Sends the delayed PADOs that are due.
    pub(super) fn on_time(&mut self, wire: &mut Wire, now: Tick) {
        while let Some(first) = self.delayed.first_entry().filter(|first| first.key().0 <= now) {
            send(wire, &first.remove());
        }
    }

    /// Returns the largest MRU for the link of a PADR, unless the ports' MTU is too small for any.
    pub(super) fn mru(&self, request: &Padr) -> Option<u16> {
        Some(pppoe::mru_max(self.cfg.mtu, request.max_payload).ok()?.min(self.mtu_max))
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        self.delayed.first_key_value().map(|((at, _), _)| *at)
    }
}

fn send(wire: &mut Wire, pado: &PendingReply) {
    let PendingReply { to, s_tag, payload } = pado;
    wire.send(*to, *s_tag, to.mac, ethertype::PPPOE_DISCOVERY, payload);
}

/// Returns what a PADR says about the access line.
pub(super) fn agent_of(request: &Padr) -> AgentIds {
    let circuit_id = request.circuit_id.as_deref().unwrap_or_default();
    let remote_id = request.remote_id.as_deref().unwrap_or_default();
    AgentIds::new(circuit_id, remote_id).with_characteristics(&request.characteristics)
}
