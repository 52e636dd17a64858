//! The facts that a PPP link collects during its login, and the session that follows from it.

use crate::access::carrier::{Carrier, LinkId};
use crate::access::login::Grant;
use model::{AgentIds, Authorisation, GroupId, GroupService};
use ppp::LinkParameters;
use raft_store::{PppUp, SessionLimits, SessionOp, State};
use std::sync::Arc;

/// Smallest MTU that RADIUS can set, in bytes. Every host accepts this size (RFC 791 §3.1).
const MTU_MIN: u16 = 576;

/// Returns the limits for a link's session.
pub(super) fn limits_of(link: LinkId, limits: SessionLimits) -> SessionLimits {
    match link {
        LinkId::Pppoe { .. } => limits,
        // Each call is a host and a line of its own, so it has one session and needs no limit per line (0 is unlimited).
        LinkId::L2tp(_) => SessionLimits { per_host: 1, per_line: 0, ..limits },
    }
}

/// The login of a link that is not up yet.
#[derive(Default)]
pub(in crate::access) struct Login {
    /// The PPPoE service name that the host asked for.
    pub(super) service_name: String,
    /// The name that the peer has sent.
    pub(super) username: Option<String>,
    pub(super) grant: Option<Arc<Grant>>,
    /// Whether a refusal has been recorded, which says more than the end of the link would.
    pub(super) is_refused: bool,
}

impl Login {
    /// Returns a login that has been admitted.
    pub(in crate::access) fn admitted(service_name: String, grant: Arc<Grant>) -> Self {
        Self { service_name, grant: Some(grant), ..Self::default() }
    }

    /// Builds the operation that creates the session.
    pub(in crate::access) fn session(
        &self,
        group: GroupId,
        carrier: Carrier,
        link: LinkParameters,
        agent: AgentIds,
        limits: SessionLimits,
        state: &State,
    ) -> SessionOp {
        let granted = self.grant.as_deref().cloned().unwrap_or_default();
        // A local login without accounting or CoA has no authorisation to store.
        let stores_authorisation = granted.authorisation != Authorisation::default();
        let limits = granted.limits(limits_of(carrier.link(), limits));
        let is_rejected = granted.is_rejected();
        // A rejected subscriber must not get the name that it claims. A subscriber without a name may be known to the
        // server by its line alone.
        let username = if is_rejected || link.username.is_empty() {
            granted.authorisation.identity.username.clone()
        } else {
            link.username
        };
        // The service name only serves to select a pool. So it is stored only if a pool has it, and in that pool's
        // spelling.
        let service_name = state
            .pools_of(group, GroupService::Pppoe)
            .flat_map(|pool| &pool.options.service_names)
            .find(|name| name.eq_ignore_ascii_case(&self.service_name))
            .cloned()
            .unwrap_or_default();
        // RADIUS can only lower the negotiated MTU, because the peer accepts nothing larger.
        let mtu = match granted.mtu {
            Some(mtu) => mtu.max(MTU_MIN).min(link.mtu),
            None => link.mtu,
        };

        SessionOp::PppUp(PppUp {
            attachment: carrier.attachment(),
            transport: carrier.link(),
            service_name,
            username,
            local_magic: link.local_magic,
            peer_magic: link.peer_magic,
            mtu,
            mru: link.mru,
            rate: granted.own_rate,
            address: granted.address,
            pool: granted.pool,
            agent,
            limits,
            authorisation: if stores_authorisation {
                Some(Box::new(granted.authorisation))
            } else {
                None
            },
            ipv6: granted.ipv6.map(Box::new),
        })
    }
}
