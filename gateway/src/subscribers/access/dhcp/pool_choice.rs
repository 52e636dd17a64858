//! DHCP pool selection.

use crate::subscribers::access::login::Grant;
use dhcp::wire::{Message, MessageType, code};
use model::{
    Attachment, DhcpClient, GroupId, GroupService, Pool, PoolSelection, Session, Subscriber,
};
use raft_store::State;

/// A client's line, RADIUS reply, session and customer record, which together select its pool.
#[derive(Clone, Copy)]
pub(super) struct ClientContext<'a> {
    pub(super) host: Attachment,
    pub(super) grant: Option<&'a Grant>,
    pub(super) session: Option<&'a Session>,
    pub(super) user: Option<&'a Subscriber>,
}

/// Returns the pools for a client without a lease or an assigned address: those that RADIUS, its record or its plan
/// names, or else those that select it, or else the defaults.
pub(super) fn candidates<'a>(
    state: &'a State,
    group: GroupId,
    ClientContext { host, grant, user, .. }: ClientContext<'_>,
) -> Vec<&'a Pool> {
    let (scope, authorisation) =
        ((group, GroupService::Dhcp), grant.map(|grant| &grant.authorisation));
    let selection = PoolSelection {
        vlan: host.vlans.outer,
        username: authorisation.map_or("", |given| &given.username),
        service_name: "",
    };
    let named = [
        grant.and_then(|grant| grant.pool.as_deref()),
        state.named_pool(scope, authorisation, user),
    ];
    let lists = named
        .into_iter()
        .flatten()
        .map(Some)
        .chain([None])
        .map(|name| state.pools_for(scope, name, selection));
    lists.into_iter().find(|pools| !pools.is_empty()).unwrap_or_default()
}

/// Returns the pool that handles a client's message, among those that `fits` accepts.
pub(super) fn for_client<'a>(
    state: &'a State,
    group: GroupId,
    known: ClientContext<'_>,
    payload: &[u8],
    fits: impl Fn(&&'a Pool) -> bool,
) -> Option<&'a Pool> {
    let ClientContext { host, grant, session, user } = known;
    let fits =
        |pool: &&'a Pool| (pool.group, pool.service) == (group, GroupService::Dhcp) && fits(pool);
    let pools = || candidates(state, group, known).into_iter().filter(fits).collect::<Vec<_>>();
    let own = session.and_then(|session| state.pool(&session.pool));
    let named = || {
        let pools =
            grant?.pool.as_ref().filter(|name| state.pool(name).is_some()).map(|_| pools())?;
        own.filter(|own| pools.iter().any(|pool| pool.name == own.name))
            .or_else(|| choose(state, &pools, payload))
    };
    let of_address = |address: Option<std::net::Ipv4Addr>| state.ipoe_pool_of(address?);
    let preferred = of_address(grant.and_then(|grant| grant.address))
        .or_else(named)
        .or_else(|| reserved(state, group, host, payload))
        .or(own)
        .or_else(|| of_address(user?.address));
    // The named pools may not fit the relay agent through which the client asks.
    preferred.filter(fits).or_else(|| choose(state, &pools(), payload)).or_else(|| {
        let defaults = candidates(state, group, ClientContext { grant: None, user: None, ..known });
        choose(state, &defaults.into_iter().filter(fits).collect::<Vec<_>>(), payload)
    })
}

/// Chooses among `pools`: by server identifier, then by requested address, then the first with a
/// free address.
fn choose<'a>(state: &State, pools: &[&'a Pool], payload: &[u8]) -> Option<&'a Pool> {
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
        |pool: &Pool| pool.contains(requested) || pool.reservations.contains_key(&requested);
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
fn reserved<'a>(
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
