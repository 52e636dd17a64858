//! Addresses that are set aside for one DHCP client each.
//!
//! A holder of the time before keeps such an address until it next asks for it: its renewal is refused, it
//! asks anew and gets another one. Until then the client of the reservation has any free address, and
//! is sent to its own in the same way.

use super::State;
use super::apply::Effects;
use super::config::{check_text, invalid};
use super::policy::check_mac;
use super::pool::admits;
use super::session::OPTION_MAX;
use crate::change::Change;
use crate::command::Refusal;
use imbl::OrdMap;
use model::{ClientMark, DhcpClient, GroupId, GroupService, Pool, Reservation, Session};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Most reservations of one pool.
const RESERVATIONS_MAX: usize = 4096;

/// What can be said of a pool's reservations without looking at anything else.
pub(super) fn check(pool: &Pool) -> Result<(), Refusal> {
    let all = &pool.reservations;
    check_count(pool, all.len())?;
    let mut clients = BTreeSet::new();
    for (address, reservation) in all {
        check_one(pool, *address, reservation)?;
        if !clients.insert(&reservation.client) {
            return has_another(*address);
        }
    }
    Ok(())
}

fn check_count(pool: &Pool, count: usize) -> Result<(), Refusal> {
    if count > RESERVATIONS_MAX || (count > 0 && pool.service != GroupService::Dhcp) {
        return invalid(format!("only DHCP pools have reservations, at most {RESERVATIONS_MAX}"));
    }
    Ok(())
}

fn check_one(pool: &Pool, address: Ipv4Addr, reservation: &Reservation) -> Result<(), Refusal> {
    let Reservation { client, hostname, description } = reservation;
    if address == pool.gateway || !admits(pool, address) {
        return invalid(format!("{address} is no host address of the pool's network"));
    }
    match client {
        ClientMark::Mac(mac) => check_mac(*mac)?,
        ClientMark::ClientId(id) | ClientMark::CircuitId(id) => {
            if id.is_empty() || id.len() > OPTION_MAX {
                return invalid(format!("an identifier has 1 to {OPTION_MAX} octets"));
            }
        }
    }
    check_text(hostname, "the host name")?;
    check_text(description, "the description")
}

fn has_another<T>(address: Ipv4Addr) -> Result<T, Refusal> {
    invalid(format!("the client of {address} has another reservation, too"))
}

impl State {
    /// Enters the reservations of a pool that is being put in.
    pub(super) fn keep_aside(&mut self, pool: &Pool) -> Result<(), Refusal> {
        pool.reservations.keys().try_for_each(|address| self.keep_one_aside(*address, &pool.name))
    }

    fn keep_one_aside(&mut self, address: Ipv4Addr, pool: &str) -> Result<(), Refusal> {
        if self.gateways.contains_key(&address)
            || self.reserved.contains_key(&address)
            || self.static_by_address(address).is_some()
            || self.set_aside.insert(address, pool.to_owned()).is_some()
        {
            return Err(Refusal::InUse(format!("{address} is a gateway, or somebody's for good")));
        }
        Ok(())
    }

    /// Changes a pool that is there; its reservations stay, but for those that `edit` has and those that go.
    pub(super) fn edit_pool(
        &mut self,
        edit: &Pool,
        gone: &[Ipv4Addr],
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let known = self.pools.get(&edit.name).ok_or(Refusal::UnknownPool)?;
        let mut old = Pool::clone(&known.pool);
        let mut reservations = std::mem::take(&mut old.reservations);
        let settings = Pool { reservations: OrdMap::new(), ..edit.clone() };
        let has_other_settings = settings != old;
        let changed: BTreeSet<_> = gone.iter().chain(edit.reservations.keys()).copied().collect();
        let before: Vec<_> =
            changed.iter().filter_map(|address| reservations.remove_with_key(address)).collect();
        reservations.extend(edit.reservations.clone());
        let pool = Pool { reservations, ..settings };
        if has_other_settings {
            return self.put_pool(&pool, effects);
        }
        let mut trial = self.clone();
        trial.exchange(pool, &before, &edit.reservations)?;
        *self = trial;
        effects.touch(edit.group);
        effects.push(Change::PoolChanged(edit.name.clone()));
        Ok(())
    }

    /// Puts a pool in the place of itself, that differs in those reservations only. May leave a half-changed state when it
    /// refuses.
    fn exchange(
        &mut self,
        pool: Pool,
        before: &[(Ipv4Addr, Reservation)],
        after: &OrdMap<Ipv4Addr, Reservation>,
    ) -> Result<(), Refusal> {
        check_count(&pool, pool.reservations.len())?;
        let name = pool.name.clone();
        let Some(state) = self.pools.get_mut(&name) else { return Err(Refusal::UnknownPool) };
        for (address, reservation) in before {
            state.forget_client(&reservation.client);
            self.set_aside.remove(address);
        }
        for (address, reservation) in after {
            check_one(&pool, *address, reservation)?;
            if !state.expect_client(&reservation.client, *address) {
                return has_another(*address);
            }
        }
        state.pool = Arc::new(pool);
        for address in after.keys() {
            if let Some(other) = self.pool_around(*address).filter(|other| other.pool.name != name)
            {
                let other = &other.pool.name;
                return invalid(format!("a reserved address lies in the range of pool {other:?}"));
            }
            self.keep_one_aside(*address, &name)?;
        }
        for address in before.iter().map(|(address, _)| address).chain(after.keys()) {
            self.refresh_address(*address);
        }
        Ok(())
    }

    /// Whether an address is set aside for a DHCP client, and not for this one.
    #[must_use]
    pub fn is_for_another(&self, address: Ipv4Addr, client: Option<&DhcpClient<'_>>) -> bool {
        let pool = self.set_aside.get(&address).and_then(|name| self.pools.get(name));
        pool.is_some_and(|state| {
            let known = client.map(|client| self.recognise(state.pool.group, client));
            known.and_then(|client| state.reserved_for(&client)) != Some(address)
        })
    }

    /// The client with what its lease tells of it: a renewal goes past the relay agent, which puts no option
    /// 82 in.
    fn recognise<'a>(&'a self, group: GroupId, client: &DhcpClient<'a>) -> DhcpClient<'a> {
        let lease = self.lease_by_client(group, client.client_id, &client.attachment);
        match lease.and_then(|session| DhcpClient::of(session)) {
            Some(known) if client.relay_info.is_empty() => {
                DhcpClient { relay_info: known.relay_info, ..*client }
            }
            Some(_) | None => *client,
        }
    }

    /// The address that a DHCP client has to get, from the named pool or any of the group's; `None`
    /// without a reservation, and while another holds the address or it rests after a decline.
    #[must_use]
    pub fn reserved_address(
        &self,
        group: GroupId,
        pool: Option<&str>,
        client: &DhcpClient<'_>,
    ) -> Option<Ipv4Addr> {
        let client = &self.recognise(group, client);
        let address = self
            .pool_states_of(group, GroupService::Dhcp)
            .filter(|state| pool.is_none_or(|name| state.pool.name == name))
            .find_map(|state| state.reserved_for(client))?;
        let holder = self.session_by_address(address);
        let can = holder.is_none_or(|holder| self.gives_way(holder, group, client))
            && !self.declined.contains_key(&address);
        can.then_some(address)
    }

    /// Whether a session goes down when this client gets a lease.
    fn gives_way(&self, holder: &Session, group: GroupId, client: &DhcpClient<'_>) -> bool {
        let known = self.lease_by_client(group, client.client_id, &client.attachment);
        known.is_some_and(|lease| lease.id == holder.id)
            || (DhcpClient::of(holder).is_some()
                && (holder.group, holder.attachment) == (group, client.attachment))
            || self.former_of_line(holder.address, client).is_some()
    }

    /// The address that a new lease must be on: the client's own, else what it asks for.
    pub(super) fn lease_address(
        &self,
        group: GroupId,
        pool: Option<&str>,
        client: &DhcpClient<'_>,
        wish: Option<Ipv4Addr>,
    ) -> Result<Option<Ipv4Addr>, Refusal> {
        match (self.reserved_address(group, pool, client), wish) {
            (Some(own), Some(wish)) if own != wish => Err(Refusal::AddressTaken),
            (own, wish) => Ok(own.or(wish)),
        }
    }

    /// Refuses to go on with a lease when its address is set aside for another, or another one for its
    /// client.
    pub(super) fn check_goes_on(&self, session: &Session) -> Result<(), Refusal> {
        let Some(client) = DhcpClient::of(session) else { return Ok(()) };
        if self.is_for_another(session.address, Some(&client)) {
            return Err(Refusal::AddressTaken);
        }
        let wish = Some(session.address);
        self.lease_address(session.group, Some(&session.pool), &client, wish).map(drop)
    }
}
