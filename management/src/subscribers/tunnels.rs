//! L2TP tunnels and calls as API types.

use api::types::l2tp::{L2tpCall, L2tpTunnel, L2tpTunnelState};
use context::settings::running;
use model::l2tp::{CallId, Phase, TunnelEnd};
use model::{PppTransport, Session, octets_text};
use raft_store::{State, Tunnel};
use std::net::IpAddr;

/// Returns a tunnel's state. An operator's request counts before the active node has carried it out.
pub fn tunnel_state(tunnel: &Tunnel) -> L2tpTunnelState {
    match (tunnel.saved.head.phase, tunnel.end) {
        (Phase::Closed, _) | (_, Some(TunnelEnd::Close)) => L2tpTunnelState::Closing,
        (Phase::Draining, _) | (_, Some(TunnelEnd::Drain)) => L2tpTunnelState::Draining,
        (Phase::Established, None) => L2tpTunnelState::Established,
        (Phase::Connecting { .. }, None) => L2tpTunnelState::Connecting,
    }
}

/// Returns the tunnels that can carry sessions.
pub(crate) fn open_tunnels(state: &State) -> impl Iterator<Item = &Tunnel> {
    state.tunnels().filter(|tunnel| {
        matches!(tunnel_state(tunnel), L2tpTunnelState::Established | L2tpTunnelState::Draining)
    })
}

pub(crate) fn session_count(state: &State, tunnel: &Tunnel) -> u64 {
    // No call has the session ID 0.
    let start = PppTransport::L2tp(CallId { tunnel: tunnel.id, session: 0 });
    let calls = state
        .links_after(tunnel.group, Some(start))
        .map_while(|session| session.attachment.l2tp_call());
    calls.take_while(|call| call.tunnel == tunnel.id).count() as u64
}

fn lac_name(state: &State, address: IpAddr) -> Option<String> {
    running(state).config.l2tp.lac(address).map(|(name, _)| name.clone())
}

/// Returns the details of a tunnel.
pub fn tunnel(state: &State, tunnel: &Tunnel) -> L2tpTunnel {
    let head = &tunnel.saved.head;
    L2tpTunnel {
        id: tunnel.id,
        peer_id: head.peer_id,
        lac: lac_name(state, head.peer.ip()),
        peer_address: head.peer.ip(),
        peer_port: head.peer.port(),
        host_name: octets_text(&head.peer_name),
        local_address: tunnel.address,
        group: state
            .group(tunnel.group)
            .map_or_else(|| tunnel.group.to_string(), |group| group.name.clone()),
        state: tunnel_state(tunnel),
        sessions: session_count(state, tunnel),
        calls: tunnel.saved.calls.len() as u64,
        since: tunnel.since.as_secs(),
    }
}

pub(crate) fn call(state: &State, session: &Session) -> Option<L2tpCall> {
    let id = session.attachment.l2tp_call()?;
    let line = session.agent_ids().tunnel?;
    let peer_address = IpAddr::V4(*line.lac.ip());
    let (calling, called) = line.info.numbers();
    let speed = |bps: u32| (bps > 0).then_some(u64::from(bps));
    Some(L2tpCall {
        tunnel_id: id.tunnel,
        session_id: id.session,
        peer_tunnel_id: line.peer_tunnel,
        peer_session_id: line.peer_session,
        lac: lac_name(state, peer_address),
        peer_address,
        host_name: octets_text(&line.lac_name),
        serial_number: line.info.serial_number,
        calling_number: Some(calling).filter(|number| !number.is_empty()),
        called_number: Some(called).filter(|number| !number.is_empty()),
        speed_down_bps: speed(line.info.down_bps),
        speed_up_bps: speed(line.info.up_bps),
    })
}
