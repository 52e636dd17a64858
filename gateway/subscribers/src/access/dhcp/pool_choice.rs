//! DHCP pool selection.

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

/// Returns whether the server's new answer puts a client into another pool than that of its session.
pub(super) fn needs_other_pool(session: &Session, grant: &Grant, state: &State) -> bool {
    let Some(old) = session.authorisation.as_ref().map(|given| &given.terms) else { return false };
    let (new, user) = (&grant.authorisation.terms, state.subscriber_by_login(&session.username));
    // Otherwise a client whose relay agent does not fit the pool would lose its address at every renewal.
    let has_changed = (old.result, &old.pool, &old.plan) != (new.result, &new.pool, &new.plan);
    let is_fixed = grant.address.or(user.and_then(|user| user.address)).is_some()
        || state.reserved_for(session.address).is_some();
    if !has_changed || is_fixed || new.result != LoginResult::Accepted {
        return false;
    }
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
    let is_assigned = grant.is_some_and(|grant| grant.address.is_some() || grant.pool.is_some())
        || state
            .pool(&previous.pool)
            .is_none_or(|own| own.is_routed() || own.reservations.contains_key(&previous.address));
    if is_assigned {
        return false;
    }
    if let Some(address) = user.address {
        let is_free = |pool: &Pool| {
            pool.group == previous.group
                && !pool.is_routed()
                && state.fixed_address(pool, user).is_some()
        };
        return address != previous.address && state.ipoe_pool_of(address).is_some_and(is_free);
    }
    let authorisation = grant.map(|grant| &grant.authorisation);
    let client =
        ClientContext { host: previous.attachment, grant, session: None, user: Some(user) };
    let pools = candidates(state, previous.group, client);
    state.named_pool((previous.group, GroupService::Dhcp), authorisation, Some(user)).is_some()
        && pools.iter().all(|pool| pool.name != previous.pool)
        && pools.iter().any(|pool| !pool.is_routed() && state.has_room(pool))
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
    let kept = state.kept_lease_of(group, host).and_then(|lease| state.pool(&lease.session.pool));
    let own = own.or_else(|| kept.filter(|kept| pools().iter().any(|pool| pool.name == kept.name)));
    let named = || {
        let pools =
            grant?.pool.as_ref().filter(|name| state.pool(name).is_some()).map(|_| pools())?;
        own.filter(|own| pools.iter().any(|pool| pool.name == own.name))
            .or_else(|| choose(state, &pools, payload))
    };
    let of_address = |address: Option<Ipv4Addr>| state.ipoe_pool_of(address?);
    let preferred = of_address(grant.and_then(|grant| grant.address))
        .or_else(named)
        .or_else(|| reserved(state, group, host, payload))
        .or_else(|| of_address(user?.address))
        .or(own);
    // The named pools may not fit the relay agent through which the client asks.
    preferred.filter(fits).or_else(|| choose(state, &pools(), payload)).or_else(|| {
        let defaults = candidates(state, group, ClientContext { grant: None, user: None, ..known });
        choose(state, &defaults.into_iter().filter(fits).collect::<Vec<_>>(), payload)
    })
}

/// Returns the pool with whose gateway a client renews, if it is to use another one. Only that pool's server can send the NAK.
pub(super) fn former<'a>(
    new: &Pool,
    origin: &Origin,
    to: Ipv4Addr,
    state: &'a State,
) -> Option<&'a Pool> {
    let is_former = |pool: &&Pool| pool.group == new.group && pool.own_gateway() == Some(to);
    state.ipoe_pool_of(origin.ciaddr).filter(is_former).filter(|_| new.own_gateway() != Some(to))
}

/// Chooses among `pools`: by server identifier, then by requested address, then the first with
/// room for a session.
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
    let has_free = |pool: &Pool| state.has_room(pool);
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
