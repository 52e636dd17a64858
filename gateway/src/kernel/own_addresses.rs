//! The host's own addresses on a shared core, including those that it has lost for now.
//!
//! A group answers ARP for its core address, unless the address is the host's own. If the group began to answer
//! when the host's lease lapses, the DHCP client would take that for a conflict and decline the address for good
//! (RFC 2131 §3.1, RFC 5227).

use context::NodeContext;
use dataplane::host;
use dataplane::host_record::{AddressOrigin, HostRecord, leased_addresses};
use raft_store::State;
use status::problem::{Affected, CheckResult, HealthCheck};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use tracing::warn;

type Addresses = BTreeMap<Ipv4Addr, AddressOrigin>;

/// The host's own addresses on the core port.
#[derive(Clone)]
pub(super) struct OwnAddresses {
    /// Those that the port has now.
    present: Addresses,
    /// Those that are the host's, present or not.
    own: Addresses,
}

/// Returns the core port's addresses. A DHCP client falls back to a link-local one, which replaces no address.
fn on_core(context: &NodeContext) -> BTreeSet<Ipv4Addr> {
    let all = context.config.core().shared().map(host::ipv4_addresses).unwrap_or_default();
    all.into_iter().filter(|address| !address.is_link_local()).collect()
}

/// Returns the origin of an address that the kernel has not been asked about. An unknown address counts as leased,
/// because a new static one would give a lost lease to the group.
fn presumed_origin(known: &Addresses, address: Ipv4Addr) -> AddressOrigin {
    known.get(&address).copied().unwrap_or(AddressOrigin::Leased)
}

/// Returns whether the operator has replaced DHCP by a static address. One that was there beside the lease says nothing.
fn has_left_dhcp(before: &Addresses, present: &Addresses) -> bool {
    let has_lease = present.values().any(|origin| *origin == AddressOrigin::Leased);
    let has_new = present.iter().any(|(address, origin)| before.get(address) != Some(origin));
    has_new && !has_lease
}

/// Returns the addresses that are the host's now. `groups` are the groups' core addresses.
fn still_own(before: &Addresses, present: &Addresses, groups: &BTreeSet<Ipv4Addr>) -> Addresses {
    let mut own = present.clone();
    if has_left_dhcp(before, present) {
        return own;
    }
    for (address, origin) in before {
        // A port without any address is down, or waits for its lease.
        let is_interrupted = present.is_empty();
        // An operator who replaces a static address may leave it to the group. A leased one returns to the DHCP
        // server, which may give it to another host. There are no groups until the Raft log has been applied.
        let is_dhcp_servers =
            *origin == AddressOrigin::Leased && (groups.contains(address) || groups.is_empty());
        if is_interrupted || is_dhcp_servers {
            own.entry(*address).or_insert(*origin);
        }
    }
    own
}

fn group_addresses(context: &NodeContext) -> BTreeSet<Ipv4Addr> {
    context.store.state().groups().map(|group| group.core_address).collect()
}

impl OwnAddresses {
    /// Reads the host record and the core port. [`Self::follow`] finds out the origin of new addresses.
    pub(super) fn load(context: &NodeContext) -> Self {
        let recorded = HostRecord::load(&context.config.data_dir).core_addresses;
        let on_port = on_core(context)
            .into_iter()
            .map(|address| (address, presumed_origin(&recorded, address)));
        let own = still_own(&recorded, &on_port.collect(), &group_addresses(context));
        Self { present: Addresses::new(), own }
    }

    /// Follows the core port, and keeps the host record current.
    pub(super) async fn follow(&mut self, context: &NodeContext) {
        let Some(core) = context.config.core().shared() else { return };
        let on_port = on_core(context);
        let is_changed = !self.present.keys().eq(&on_port);
        if is_changed {
            let leased = leased_addresses(core).await;
            self.present.clear();
            for address in on_port {
                let origin = match &leased {
                    Ok(leased) if leased.contains(&address.into()) => AddressOrigin::Leased,
                    Ok(_) => AddressOrigin::Static,
                    Err(_) => presumed_origin(&self.own, address),
                };
                self.present.insert(address, origin);
            }
        }
        let own = still_own(&self.own, &self.present, &group_addresses(context));
        if !is_changed && own == self.own {
            return;
        }
        self.own = own.clone();
        let data_dir = context.config.data_dir.clone();
        let save = move || HostRecord::change(&data_dir, |record| record.core_addresses = own);
        if let Ok(Err(error)) = platform::spawn_blocking(save).await {
            warn!(%error, "cannot record the host's addresses");
        }
    }

    pub(super) fn all(&self) -> Vec<Ipv4Addr> {
        self.own.keys().copied().collect()
    }

    /// Reports the groups whose core address the host has lost. Nobody answers ARP for it.
    pub(super) fn lost(&self, context: &NodeContext, state: &State) -> Vec<CheckResult> {
        let node = &context.config.name;
        let mut results = Vec::new();
        for group in state.groups() {
            let address = group.core_address;
            if !self.own.contains_key(&address) || self.present.contains_key(&address) {
                continue;
            }
            let name = &group.name;
            let cause = format!("{node} has lost its address {address}, which group {name} shares");
            let next_step = format!(
                "Give the host its address back, and reserve it if it comes from a DHCP server. Or give the group a spare one with `bngctl group set-address {name} ADDRESS`. To leave {address} to the group, give the host a new static address; if it has one already, give the group a spare one until this problem ends, and then {address} again."
            );
            let problem = HealthCheck::Forwarding.warning(cause, next_step).critical_if(true);
            let affected = Affected::Group { group: name.clone() };
            results.push(CheckResult::Bad(problem.affecting(affected)));
        }
        results
    }
}

#[cfg(test)]
mod tests {
    use super::AddressOrigin::{Leased, Static};
    use super::*;

    #[test]
    fn a_lost_address_stays_the_hosts_unless_the_operator_has_replaced_it() {
        let old = Ipv4Addr::new(192, 0, 2, 11);
        let new = Ipv4Addr::new(192, 0, 2, 12);
        for (origin, replacement, group, stays, what) in [
            (Leased, None, old, true, "the lease lapses"),
            (Static, None, old, true, "the port is down"),
            (Leased, Some(new), old, true, "the server leases another address"),
            (Leased, Some(new), Ipv4Addr::new(192, 0, 2, 1), false, "the group has moved on"),
            (Static, Some(new), old, false, "the operator leaves the address to the group"),
        ] {
            let present = replacement.into_iter().map(|address| (address, origin)).collect();
            let own = still_own(&[(old, origin)].into(), &present, &[group].into());
            assert_eq!(own.contains_key(&old), stays, "{what}");
        }
    }

    #[test]
    fn only_a_new_static_address_leaves_a_leased_one_to_the_group() {
        let leased = Ipv4Addr::new(192, 0, 2, 11);
        let other = Ipv4Addr::new(192, 0, 2, 12);
        let present = Addresses::from([(other, Static)]);
        let groups = BTreeSet::from([leased]);

        let only_lease = Addresses::from([(leased, Leased)]);
        assert_eq!(still_own(&only_lease, &present, &groups), present);

        let both = Addresses::from([(leased, Leased), (other, Static)]);
        assert_eq!(still_own(&both, &present, &groups), both, "the lease has only lapsed");

        let after_restart = Addresses::from([(other, presumed_origin(&only_lease, other))]);
        assert!(still_own(&only_lease, &after_restart, &groups).contains_key(&leased));
    }
}
