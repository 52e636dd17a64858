//! DHCP pool selection.
//!
//! A *grant* is the answer from RADIUS. A *kept lease* is a lease that is still valid although its session has ended. A
//! *routed* pool serves subscribers behind a DHCP relay, and has no gateway address on the cluster. `Bug::is_planted`
//! is true only in tests that inject a fault to prove that they detect it.

use crate::access::login::Grant;
use dhcp::Origin;
use dhcp::wire::{Message, MessageType, code};
use model::{
    Attachment, DhcpClient, GroupId, GroupService, LoginResult, Pool, PoolSelection, Session,
    Subscriber,
};
use platform::Bug;
use raft_store::State;
use std::net::Ipv4Addr;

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
    let scope = (group, GroupService::Dhcp);
    let authorisation = grant.map(|grant| &grant.authorisation);
    let selection = PoolSelection {
        vlan: host.vlans.outer,
        username: authorisation.map_or("", |given| &given.identity.username),
        service_name: "",
    };
    let named = [
        grant.and_then(|grant| grant.pool.as_deref()),
        state.named_pool(scope, authorisation, user),
    ];
    for name in named.into_iter().flatten() {
        let pools = state.pools_for(scope, Some(name), selection);
        if !pools.is_empty() {
            return pools;
        }
    }
    state.pools_for(scope, None, selection)
}

/// Returns whether the server's new answer puts a client into another pool than that of its session.
pub(super) fn needs_other_pool(session: &Session, grant: &Grant, state: &State) -> bool {
    let Some(old) = session.authorisation.as_ref().map(|given| &given.answer.terms) else {
        return false;
    };
    let new = &grant.authorisation.answer.terms;
    let user = state.subscriber_by_login(&session.username);

    // Only a changed answer moves a client. Otherwise a client whose relay agent does not fit the named pool would lose
    // its address at every renewal.
    let has_changed = (old.result, &old.pool, &old.plan, &old.unusable)
        != (new.result, &new.pool, &new.plan, &new.unusable);
    // A fixed address decides the pool by itself.
    let is_fixed = grant.address.or(user.and_then(|user| user.address)).is_some()
        || state.reserved_for(session.address).is_some();
    if !has_changed || is_fixed || new.result != LoginResult::Accepted {
        return false;
    }

    // A client moves only if a pool is named for it, or if its present pool takes only those for whom it is named.
    let own = state.pool(&session.pool).map(|pool| &pool.options);
    let is_named = grant.pool.is_some()
        || state
            .named_pool((session.group, GroupService::Dhcp), Some(&grant.authorisation), user)
            .is_some()
        || own.is_some_and(|own| own.is_on_request || own.is_restricted);
    let client =
        ClientContext { host: session.attachment, grant: Some(grant), session: None, user };
    let pools = candidates(state, session.group, client);
    let is_elsewhere = !pools.is_empty() && pools.iter().all(|pool| pool.name != session.pool);
    is_named && is_elsewhere && !Bug::PoolNeverChanges.is_planted()
}

/// Returns whether the customer of an ended session now has another address or pool that the client can get.
pub(super) fn is_moved_by_record(previous: &Session, grant: Option<&Grant>, state: &State) -> bool {
    let Some(user) = state.subscriber_by_login(&previous.username) else { return false };
    // The record does not override RADIUS or a reservation, and cannot move a client that is behind a router.
    let is_assigned = grant.is_some_and(|grant| grant.address.is_some() || grant.pool.is_some())
        || state
            .pool(&previous.pool)
            .is_none_or(|own| own.is_routed() || own.reservations.contains_key(&previous.address));
    if is_assigned {
        return false;
    }

    if let Some(address) = user.address {
        if address == previous.address {
            return false;
        }
        let Some(pool) = state.ipoe_pool_of(address) else { return false };
        return pool.group == previous.group
            && !pool.is_routed()
            && state.fixed_address(pool, user).is_some();
    }

    let authorisation = grant.map(|grant| &grant.authorisation);
    let client =
        ClientContext { host: previous.attachment, grant, session: None, user: Some(user) };
    let pools = candidates(state, previous.group, client);
    let names_pool =
        state.named_pool((previous.group, GroupService::Dhcp), authorisation, Some(user)).is_some();
    let is_elsewhere = pools.iter().all(|pool| pool.name != previous.pool);
    names_pool && is_elsewhere && pools.iter().any(|pool| !pool.is_routed() && state.has_room(pool))
}

/// Returns the pool that handles a client's message, or `None` if no pool fits. `fits` tells whether a pool's network
/// matches the way on which the message came: directly, or through a relay agent. `known.user` is set only for a client
/// without a session, so a changed customer record does not move a running session.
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
    let fitting_candidates =
        |client| candidates(state, group, client).into_iter().filter(fits).collect::<Vec<_>>();

    // The client's own pool is that of its session, or that of its kept lease if it may still use that pool.
    let mut own = session.and_then(|session| state.pool(&session.pool));
    if own.is_none()
        && let Some(lease) = state.kept_lease_of(group, host)
        && let Some(kept) = state.pool(&lease.session.pool)
        && fitting_candidates(known).iter().any(|pool| pool.name == kept.name)
    {
        own = Some(kept);
    }

    // RADIUS comes first, with an address or else with a pool. The client keeps its own pool, and so its address, if
    // that is the named pool or one that takes the named pool's overflow. An unknown pool name is ignored.
    let mut preferred = grant.and_then(|grant| state.ipoe_pool_of(grant.address?));
    if preferred.is_none()
        && let Some(name) = grant.and_then(|grant| grant.pool.as_ref())
        && state.pool(name).is_some()
    {
        let pools = fitting_candidates(known);
        let stays = own.is_some_and(|own| pools.iter().any(|pool| pool.name == own.name));
        preferred = if stays { own } else { choose(state, &pools, payload) };
    }
    // Then come a reservation, the address in the customer record, and the client's own pool.
    let preferred = preferred
        .or_else(|| reserved(state, group, host, payload))
        .or_else(|| state.ipoe_pool_of(user?.address?))
        .or(own);
    if let Some(pool) = preferred
        && fits(&pool)
    {
        return Some(pool);
    }

    if let Some(pool) = choose(state, &fitting_candidates(known), payload) {
        return Some(pool);
    }
    // The named pools may not fit the relay agent through which the client asks, so fall back to the defaults.
    let defaults = fitting_candidates(ClientContext { grant: None, user: None, ..known });
    choose(state, &defaults, payload)
}

/// Returns the pool with whose gateway a client renews, if the client is to use the pool `new` with another gateway.
/// Only the former pool's server can send the NAK.
pub(super) fn former<'a>(
    new: &Pool,
    origin: &Origin,
    to: Ipv4Addr,
    state: &'a State,
) -> Option<&'a Pool> {
    if new.own_gateway() == Some(to) {
        return None;
    }
    state
        .ipoe_pool_of(origin.ciaddr)
        .filter(|pool| pool.group == new.group && pool.own_gateway() == Some(to))
}

/// Chooses among `pools`: by server identifier, then by requested address, then the first with room for a session. If
/// all are full, returns the first, whose server reports the exhaustion.
fn choose<'a>(state: &State, pools: &[&'a Pool], payload: &[u8]) -> Option<&'a Pool> {
    let first = *pools.first()?;
    if pools.len() == 1 {
        return Some(first);
    }
    // Leave malformed messages to the pool's server, which counts them.
    let Ok(message) = Message::decode(payload) else { return Some(first) };
    let find =
        |predicate: &dyn Fn(&Pool) -> bool| pools.iter().copied().find(|pool| predicate(pool));
    let options = &message.options;
    // A client that renews or releases its lease names its address in `ciaddr` instead of in option 50.
    let requested = options.ipv4(code::REQUESTED_ADDRESS).ok().flatten().unwrap_or(message.ciaddr);

    // Each pool has its own DHCP server, whose identifier is the pool's gateway address. Two pools may share a network
    // and gateway, so prefer the pool that has the requested address.
    if let Ok(Some(server)) = options.ipv4(code::SERVER_ID) {
        let by_server_id =
            find(&|pool| pool.own_gateway() == Some(server) && has_address(pool, requested))
                .or_else(|| find(&|pool| pool.own_gateway() == Some(server)));
        if let Some(pool) = by_server_id {
            return Some(pool);
        }
    }

    let by_address = find(&|pool| has_address(pool, requested))
        .or_else(|| find(&|pool| pool.network().is_some_and(|net| net.contains(requested))));
    // Only a DISCOVER moves on from a full pool. Any other message needs that pool's server for its NAK.
    if let Some(pool) = by_address
        && (message.kind != MessageType::Discover || state.has_room(pool))
    {
        return Some(pool);
    }

    find(&|pool| state.has_room(pool)).or(Some(first))
}

/// Returns whether an address is in a pool's ranges or among its reservations.
fn has_address(pool: &Pool, address: Ipv4Addr) -> bool {
    pool.contains(address) || pool.reservations.contains_key(&address)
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
