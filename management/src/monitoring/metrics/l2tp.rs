//! Metrics of L2TP tunnels.

use super::{Rows, Text, label};
use crate::subscribers::tunnels;
use api::types::l2tp::L2tpTunnelState;
use context::settings::running;
use raft_store::State;

pub(super) fn write(text: &mut Text, state: &State) {
    let all = Vec::from_iter(state.tunnels().map(|tunnel| tunnels::tunnel(state, tunnel)));
    let mut tunnels = Rows::new();
    let mut sessions = Rows::new();
    for name in running(state).config.l2tp.lacs.keys() {
        let own = Vec::from_iter(all.iter().filter(|tunnel| tunnel.lac.as_ref() == Some(name)));
        tunnels.extend(L2tpTunnelState::ALL.map(|wanted| {
            let count = own.iter().filter(|tunnel| tunnel.state == wanted).count();
            (label("lac", name).and("state", wanted.label()), count as u64)
        }));
        sessions.push((label("lac", name), own.iter().map(|tunnel| tunnel.sessions).sum()));
    }
    text.gauge("tandem_l2tp_tunnels", "L2TP tunnels, by configured LAC and state.", tunnels);
    text.gauge("tandem_l2tp_sessions", "L2TP sessions, by configured LAC.", sessions);
}
