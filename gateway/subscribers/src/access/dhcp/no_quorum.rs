//! DHCPv4 without a quorum: a client that has a lease is given the rest of it, and no client gets a NAK.
//!
//! Silence would do for a renewal, but a router that restarts needs an answer to get online again.

use dhcp::wire::{Message, MessageType};
use dhcp::{Action, Commit, Outcome, PoolConfig, Server};
use model::{Session, Tick, UnixMs};

/// The shortest rest of a lease that is acknowledged, in seconds. Clients renew after half of it.
const REST_S_MIN: u32 = 60;

/// Limits the lease time to the committed rest of the client's lease. `time` is the cluster time if the quorum is lost,
/// and `None` changes nothing. Returns `None` if the client must get no answer.
pub(super) fn limit_lease(
    cfg: PoolConfig,
    session: Option<&Session>,
    time: Option<UnixMs>,
) -> Option<PoolConfig> {
    let Some(time) = time else { return Some(cfg) };
    let rest_s = session?.ends_at()?.0.saturating_sub(time.0) / 1000;
    let rest_s = u32::try_from(rest_s).unwrap_or(u32::MAX);
    if rest_s < REST_S_MIN {
        return None;
    }
    Some(PoolConfig { lease_s: cfg.lease_s.min(rest_s), ..cfg })
}

/// Completes the server's `actions` without a commit. `cfg` comes from [`limit_lease`] for `session`.
pub(super) fn answer(
    server: &mut Server,
    actions: Vec<Action>,
    session: Option<&Session>,
    now: Tick,
    cfg: &PoolConfig,
) -> Vec<Action> {
    let mut completed = Vec::new();
    for action in actions {
        match action {
            // The ACK promises no more than the committed rest of the lease, so the renewal needs no commit.
            Action::Commit { token, request: Commit::Renew { session: renewed, .. } }
                if session.is_some_and(|session| session.id == renewed) =>
            {
                completed.extend(server.on_committed(token, Outcome::Renewed, now, cfg));
            }
            Action::Commit { token, .. } => {
                completed.extend(server.on_committed(token, Outcome::Unknown, now, cfg));
            }
            // After a NAK the client would give up its address, and could not get another.
            Action::Reply { payload, .. } if is_nak(&payload) => {}
            Action::Reply { .. } | Action::Drop(_) => completed.push(action),
        }
    }
    completed
}

fn is_nak(payload: &[u8]) -> bool {
    Message::decode(payload).is_ok_and(|message| message.kind == MessageType::Nak)
}
