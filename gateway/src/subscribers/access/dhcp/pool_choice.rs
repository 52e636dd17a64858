//! Which of a group's pools a client without a lease is served from.

use dhcp::wire::{Message, MessageType, code};
use model::{Attachment, DhcpClient, GroupId, GroupService, Pool};
use raft_store::State;

/// Chooses among the pools that fit: the one whose server the client answers, or that has the address that it wants; else the first with a
/// free address.
pub(super) fn choose<'a>(
    state: &'a State,
    group: GroupId,
    payload: &[u8],
    fits: impl Fn(&&'a Pool) -> bool,
) -> Option<&'a Pool> {
    let pools: Vec<&Pool> = state.pools_of(group, GroupService::Dhcp).filter(fits).collect();
    let first = *pools.first()?;
    // What cannot be read is for the server of a pool to count.
    let Some(message) = Message::decode(payload).ok().filter(|_| pools.len() > 1) else {
        return Some(first);
    };
    let find = |is_it: &dyn Fn(&Pool) -> bool| pools.iter().copied().find(|pool| is_it(pool));
    let options = &message.options;
    let requested = options.ipv4(code::REQUESTED_ADDRESS).ok().flatten().unwrap_or(message.ciaddr);
    // Two pools may share a network and its gateway.
    let holds =
        |pool: &Pool| pool.range.contains(requested) || pool.reservations.contains_key(&requested);
    let server = options.ipv4(code::SERVER_ID).ok().flatten();
    let is_server = |pool: &Pool| server.is_some() && pool.own_gateway() == server;
    let answered = || find(&|pool| is_server(pool) && holds(pool)).or_else(|| find(&is_server));
    let has_free = |pool: &Pool| state.free_address(&pool.name, None, &|_| false).is_some();
    let wanted = || {
        let is_near = |pool: &Pool| pool.network().is_some_and(|net| net.contains(requested));
        let pool = find(&holds).or_else(|| find(&is_near))?;
        // To any other message, the address being another's is an answer, too.
        (message.kind != MessageType::Discover || has_free(pool)).then_some(pool)
    };
    answered().or_else(wanted).or_else(|| find(&has_free)).or(Some(first))
}

/// The pool that has a reservation for a client, in a group with several.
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
