//! Passes IPv6 events to the engine's parts. DHCP creates and extends the sessions of IPv6-only hosts.

use super::{Engine, Ingress, NO_QUORUM};
use crate::access::ipv6::RouterFrame;
use ether::Frame;
use model::{Attachment, Tick};
use raft_store::{Change, State};

impl Engine {
    /// Handles a frame if it is for a routed pool's DHCPv6, and returns whether it was.
    pub(super) fn on_router_frame(
        &mut self,
        from: Attachment,
        frame: &Frame<'_>,
        state: &State,
        now: Tick,
    ) -> bool {
        let Some(ipv6) = &mut self.ipv6 else { return false };
        let Some(dhcp) = &mut self.dhcp else { return false };
        match ipv6.on_router_frame(&mut self.wire, from, frame, state, now) {
            RouterFrame::Other => return false,
            RouterFrame::Handled => {}
            RouterFrame::NoSession(_) if self.wire.quorum.is_lost() => {
                self.counters.add("dhcpv6_drop", NO_QUORUM)
            }
            RouterFrame::NoSession(relayed) => {
                dhcp.on_relayed(
                    &mut self.wire,
                    Ingress { from, s_tag: frame.s_tag },
                    &relayed,
                    state,
                    now,
                );
            }
        }
        true
    }

    /// Has DHCP extend the sessions of the IPv6-only hosts that were found to be in use.
    pub(super) fn extend_ipv6_hosts(&mut self, state: &State, now: Tick) {
        let Some(ipv6) = &mut self.ipv6 else { return };
        let Some(dhcp) = &mut self.dhcp else { return };
        for session in ipv6.to_extend.drain(..).filter_map(|id| state.session(id)) {
            dhcp.renew_host(&mut self.wire, session, state, now);
        }
    }

    pub(super) fn on_ipv6_change(&mut self, change: &Change, state: &State, now: Tick) {
        let Some(ipv6) = &mut self.ipv6 else { return };
        if let Change::SessionUp(session) | Change::SessionChanged(session) = change
            && session.group == self.wire.group
        {
            ipv6.on_session(&mut self.wire, session, state, now);
        }
        if let Change::SessionDown { session, reason } = change
            && session.group == self.wire.group
        {
            ipv6.on_down(&mut self.wire, session, *reason, state, now);
        }
    }
}
