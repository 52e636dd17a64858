//! Calls of PPPoE hosts: who may call, and when the answer leaves.

use super::engine::Wire;
use super::ipv6;
use api::types::config::{Beyond, PadoDelay, PppAuth, PppoeConfig, mac_prefix};
use ether::{Frame, ethertype};
use model::{AgentIds, Attachment, Group, Tick, UnixMs};
use ppp::AuthProtocol;
use pppoe::{Action, HostFilter, Packet, Padr, ServerConfig};
use raft_store::{SessionLimits, State};
use std::collections::BTreeMap;
use std::time::Duration;

/// PADOs that wait for their time. Beyond it a call is dropped, and the host calls again.
const LATE_MAX: usize = 8192;

/// A PADO that leaves later.
struct Late {
    to: Attachment,
    s_tag: bool,
    payload: Vec<u8>,
}

/// The discovery side of one group.
pub(super) struct Calls {
    server: pppoe::Server,
    pub(super) cfg: ServerConfig,
    delays: Vec<PadoDelay>,
    sessions_max: Option<usize>,
    late: BTreeMap<(Tick, u64), Late>,
    /// Keeps PADOs of one instant apart.
    count: u64,
}

/// What a discovery packet came to.
pub(super) enum Answer {
    /// A PADO leaves, now or later.
    Offered,
    /// The host was told why it gets no session.
    Refused,
    /// The host wants a session.
    Open(Padr),
    /// The host ends this session, if it is its own.
    Close(u16),
    /// Silence, for this reason.
    Dropped(&'static str),
}

impl Calls {
    pub(super) fn new(group: &Group, state: &State, mtu: u16, set: &PppoeConfig) -> Self {
        let prefixes = |list: &[String]| list.iter().filter_map(|host| mac_prefix(host)).collect();
        let key = state.cookie_key().copied().unwrap_or_default();
        let cfg = ServerConfig {
            services: set.services.clone(),
            accept_blank: !set.refuse_blank_service,
            hosts: HostFilter {
                allow: prefixes(&set.hosts.allow),
                deny: prefixes(&set.hosts.deny),
            },
            mtu,
            padi_per_s: set.calls.per_port,
            padi_burst: set.calls.per_port.saturating_mul(2),
            padi_per_vlan_per_s: set.calls.per_vlan,
            padi_per_mac_per_s: set.calls.per_host,
            max_payload: set.max_payload,
            ..ServerConfig::new(group.ac_name.clone(), key)
        };
        Self {
            server: pppoe::Server::new(),
            cfg,
            delays: set.pado_delay.clone(),
            sessions_max: set.sessions.per_group.and_then(|n| usize::try_from(n).ok()),
            late: BTreeMap::new(),
            count: 0,
        }
    }

    /// Consumes a discovery packet; `sessions` is how many PPPoE sessions the group has.
    pub(super) fn on_packet(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        (frame, packet): (&Frame<'_>, &Packet<'_>),
        sessions: usize,
        (now, wall): (Tick, UnixMs),
    ) -> Answer {
        let is_call = packet.code == pppoe::Code::Padi;
        if is_call && self.sessions_max.is_some_and(|max| sessions >= max) {
            return Answer::Dropped("group_full");
        }
        let actions = self.server.on_frame(from, frame.dst, packet, now, wall, &self.cfg);
        match actions.into_iter().next() {
            Some(Action::Reply { to, payload }) => {
                let reply = Late { to, s_tag: frame.s_tag, payload };
                if is_call {
                    return self.offer(wire, reply, sessions, now);
                }
                send(wire, &reply);
                Answer::Refused
            }
            Some(Action::Open { request, .. }) => Answer::Open(request),
            Some(Action::Close { sid, .. }) => Answer::Close(sid),
            Some(Action::Drop(reason)) => Answer::Dropped(reason.label()),
            None => Answer::Refused,
        }
    }

    fn offer(&mut self, wire: &mut Wire, pado: Late, sessions: usize, now: Tick) -> Answer {
        let reached =
            |step: &&PadoDelay| usize::try_from(step.sessions).is_ok_and(|n| n <= sessions);
        match self.delays.iter().rev().find(reached).map_or(0, |step| step.delay_ms) {
            0 => send(wire, &pado),
            _ if self.late.len() >= LATE_MAX => return Answer::Dropped("too_many_late"),
            ms => {
                self.count += 1;
                self.late.insert((now + Duration::from_millis(ms.into()), self.count), pado);
            }
        }
        Answer::Offered
    }

    /// Sends what is due.
    pub(super) fn on_time(&mut self, wire: &mut Wire, now: Tick) {
        while let Some(first) = self.late.first_entry().filter(|first| first.key().0 <= now) {
            send(wire, &first.remove());
        }
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        self.late.first_key_value().map(|((at, _), _)| *at)
    }
}

fn send(wire: &mut Wire, pado: &Late) {
    let Late { to, s_tag, payload } = pado;
    wire.send(*to, *s_tag, to.mac, ethertype::PPPOE_DISCOVERY, payload);
}

/// What PPP offers and expects.
pub(super) fn ppp_config(set: &PppoeConfig, group: &Group, state: &State) -> ppp::ServerConfig {
    let protocol = |way: &PppAuth| match way {
        PppAuth::ChapMd5 => AuthProtocol::ChapMd5,
        PppAuth::MsChapV2 => AuthProtocol::MsChapV2,
        PppAuth::Pap => AuthProtocol::Pap,
    };
    ppp::ServerConfig {
        name: group.ac_name.clone(),
        auth: set.auth.iter().map(protocol).collect(),
        echo_interval: Duration::from_secs(set.lcp_echo_interval.into()),
        echo_unanswered_max: set.lcp_echo_failure,
        ipv6: ipv6::is_served(group, state),
        ..ppp::ServerConfig::default()
    }
}

/// The limits of sessions as the log takes them.
pub(super) fn session_limits(set: &PppoeConfig) -> SessionLimits {
    SessionLimits {
        per_host: set.sessions.per_host,
        per_line: set.sessions.per_vlan.unwrap_or(0),
        per_user: set.sessions.per_user.unwrap_or(0),
        deny: set.sessions.beyond == Beyond::Deny,
    }
}

/// The names of a host's line.
pub(super) fn agent_of(request: &Padr) -> AgentIds {
    let [circuit_id, remote_id] =
        [&request.circuit_id, &request.remote_id].map(|id| id.as_deref().unwrap_or_default());
    AgentIds::new(circuit_id, remote_id)
}
