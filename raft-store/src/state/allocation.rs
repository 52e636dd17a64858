//! IPv4 address allocation for new sessions.

use super::State;
use super::pool::PoolState;
use crate::command::Refusal;
use model::{DhcpClient, GroupId, GroupService, Pool, Session, Subscriber};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The constraints on a new session's address.
pub(super) struct AddressRequest<'a> {
    pub(super) group: GroupId,
    pub(super) service: GroupService,
    pub(super) username: &'a str,
    /// The DHCP client; `None` for other kinds of session.
    pub(super) client: Option<DhcpClient<'a>>,
    /// Required address.
    pub(super) address: Option<Ipv4Addr>,
    /// Required pool.
    pub(super) pool: Option<&'a str>,
    /// Sessions that the new one replaces. Their resources count as free.
    pub(super) replaced: &'a [Arc<Session>],
    /// The replaced session whose address is reused if possible.
    pub(super) predecessor: Option<&'a Session>,
}

impl State {
    pub(super) fn pool_states_of(
        &self,
        group: GroupId,
        service: GroupService,
    ) -> impl Iterator<Item = &PoolState> + '_ {
        self.pools_by_use
            .range((group, service, String::new())..)
            .take_while(move |(g, s, _)| (*g, *s) == (group, service))
            .filter_map(|(_, _, name)| self.pools.get(name))
    }

    /// Selects the pool and address for a session without changing the state.
    pub(super) fn select_address(
        &self,
        request: &AddressRequest<'_>,
    ) -> Result<(Arc<model::Pool>, Ipv4Addr), Refusal> {
        let mut pools: Vec<&PoolState> =
            self.pool_states_of(request.group, request.service).collect();
        if let Some(name) = request.pool {
            pools.retain(|pool| pool.pool.name == name);
        }
        let Some(first) = pools.first() else { return Err(Refusal::UnknownPool) };
        if let Some(address) = request.address {
            let pool = self.pool_for(&pools, address).ok_or(Refusal::AddressOutsidePool)?;
            return if self.is_assignable(request, address) {
                Ok((Arc::clone(&pool.pool), address))
            } else {
                Err(Refusal::AddressTaken)
            };
        }
        let reuse_address = |session: &Session| {
            let pool = pools.iter().find(|pool| pool.pool.name == session.pool)?;
            let fits = pool.admits(session.address) && self.is_assignable(request, session.address);
            fits.then(|| (Arc::clone(&pool.pool), session.address))
        };
        let next = |pool: &&PoolState| Some((Arc::clone(&pool.pool), pool.next_free(&|_| false)?));
        request
            .predecessor
            .and_then(reuse_address)
            .or_else(|| pools.iter().find_map(next))
            .or_else(|| request.replaced.iter().find_map(|session| reuse_address(session)))
            .ok_or_else(|| Refusal::PoolExhausted { pool: first.pool.name.clone() })
    }

    /// Returns a subscriber's fixed address if a DHCP client with that name could get it from `pool` now.
    #[must_use]
    pub fn fixed_address(&self, pool: &Pool, user: &Subscriber) -> Option<Ipv4Addr> {
        let request = AddressRequest {
            group: pool.group,
            service: pool.service,
            username: &user.username,
            client: None,
            address: Some(user.address?),
            pool: Some(&pool.name),
            replaced: &[],
            predecessor: None,
        };
        self.select_address(&request).ok().map(|(_, address)| address)
    }

    /// Returns the pool of a fixed address, matching by range first and then by subnet.
    fn pool_for<'a>(&self, pools: &[&'a PoolState], address: Ipv4Addr) -> Option<&'a PoolState> {
        if self.gateways.contains_key(&address) {
            return None;
        }
        if let Some(containing) = self.pool_containing(address) {
            return pools.iter().find(|pool| pool.pool.name == containing.pool.name).copied();
        }
        pools.iter().find(|pool| pool.admits(address)).copied()
    }

    /// Returns whether the request can have `address` once the replaced sessions have ended.
    fn is_assignable(&self, request: &AddressRequest<'_>, address: Ipv4Addr) -> bool {
        let held = self
            .by_address
            .get(&address)
            .is_some_and(|holder| !request.replaced.iter().any(|session| session.id == *holder));
        let is_fixed =
            self.fixed_addresses.get(&address).is_some_and(|user| user != request.username);
        !held
            && !is_fixed
            && !self.is_reserved_for_other(address, request.client.as_ref())
            && !self.declined.contains_key(&address)
            && !self.gateways.contains_key(&address)
    }

    /// Refuses if no CGNAT port block would be free for a session in this pool.
    pub(super) fn check_blocks(
        &self,
        pool: &model::Pool,
        replaced: &[Arc<Session>],
    ) -> Result<(), Refusal> {
        let Some(space) = self.nat_space(&pool.name) else { return Ok(()) };
        let frees_a_block =
            |session: &Arc<Session>| session.nat.is_some_and(|b| space.is_allocated(b));
        if space.has_free() || replaced.iter().any(frees_a_block) {
            return Ok(());
        }
        Err(Refusal::NatExhausted { pool: pool.name.clone() })
    }
}
