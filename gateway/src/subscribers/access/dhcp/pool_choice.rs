//! DHCP pool selection for a client without a lease.

use dhcp::wire::{Message, MessageType, code};
use model::{Attachment, DhcpClient, GroupId, GroupService, Pool};
use raft_store::State;

/// Chooses among the pools that `fits` accepts: by server identifier, then by requested address, then the first with a
/// free address.
pub(super) fn choose<'a>(
    state: &'a State,
    group: GroupId,
    payload: &[u8],
    fits: impl Fn(&&'a Pool) -> bool,
) -> Option<&'a Pool> {
    let pools: Vec<&Pool> = state.pools_of(group, GroupService::Dhcp).filter(fits).collect();
    let first = *pools.first()?;
    // Leave malformed messages to the pool's server, which counts them.
    let Some(message) = Message::decode(payload).ok().filter(|_| pools.len() > 1) else {
        return Some(first);
    };
    let find =
        |predicate: &dyn Fn(&Pool) -> bool| pools.iter().copied().find(|pool| predicate(pool));
    let options = &message.options;
    let requested = options.ipv4(code::REQUESTED_ADDRESS).ok().flatten().unwrap_or(message.ciaddr);
    // Two pools may share a network and gateway.
    let holds =
        |pool: &Pool| pool.range.contains(requested) || pool.reservations.contains_key(&requested);
    let server = options.ipv4(code::SERVER_ID).ok().flatten();
    let is_server = |pool: &Pool| server.is_some() && pool.own_gateway() == server;
    let by_server_id = || find(&|pool| is_server(pool) && holds(pool)).or_else(|| find(&is_server));
    let has_free = |pool: &Pool| state.free_address(&pool.name, None, &|_| false).is_some();
    let by_address = || {
        let is_in_subnet = |pool: &Pool| pool.network().is_some_and(|net| net.contains(requested));
        let pool = find(&holds).or_else(|| find(&is_in_subnet))?;
        // Other messages need this pool even when it is full, so that it can NAK them.
        (message.kind != MessageType::Discover || has_free(pool)).then_some(pool)
    };
    by_server_id().or_else(by_address).or_else(|| find(&has_free)).or(Some(first))
}

/// Returns the pool with a reservation for the client, if the group has several pools.
pub(super) fn reserved<'a>(
    state: &'a State,
    group: GroupId,
    host: Attachment,
    payload: &[u8],
) -> Option<&'a Pool> {
    let pools = || state.pools_of(group, GroupService::Dhcp);
    if pools().nth(1).is_none() || pools().all(|pool| pool.reservations.is_empty()) {
        return None;
    }
    let message = Message::decode(payload).ok()?;
    let client_id = message.options.get(code::CLIENT_ID).unwrap_or_default();
    let relay_info = message.options.get(code::RELAY_INFO).unwrap_or_default();
    let client = DhcpClient { attachment: host, client_id, relay_info };
    let address = state.reserved_address(group, None, &client)?;
    pools().find(|pool| pool.reservations.contains_key(&address))
}
