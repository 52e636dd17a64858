//! Enables the XDP fast path (`bpf/fast_path.h`) and reports which sessions use it.
//!
//! The fast path forwards packets between access and core ports in XDP, past the IP stack and nftables. It caches
//! routes, and takes the firewall's verdicts from the *flow table*. A *group* is a set of subscribers that fails over
//! as a unit, and its *slot* is its index in the eBPF arrays.

use crate::config::core::Core;
use crate::ebpf::abi::{
    BY_PORTS, BY_SOURCE, CORE_XDP, COUNTS_PORTS, CoreValue, EXEMPTS, FAST, ISOLATED, NAT_EXEMPTS,
    NO_FIB6, ROUTED, SHARES, TRACKED,
};
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::fast_path::rule_selectors::{RoutingRules, RuleSelector};
use crate::kernel::Kernel;
use crate::netfilter::conntrack_limits;
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use model::{GroupId, SessionId};
use std::collections::BTreeSet;

/// Forwarding status of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forwarding {
    /// `fast` if eligible packets take the fast path, otherwise `stack`. Downloads take it only if every core port
    /// qualifies.
    pub path: &'static str,
    /// Packets dropped because the session's port block was full.
    pub refused: u64,
    /// Packets dropped because the session had used up its share of the flow table.
    pub flow_limit: u64,
    /// ESP and GRE packets dropped because another session on the public address had a tunnel to their server.
    pub tunnel_conflicts: u64,
}

impl Dataplane {
    /// Re-reads the policy routing rules, which determine whether and how the fast path can cache routes.
    ///
    /// # Errors
    /// [`DataplaneError`] if the rules cannot be listed or the map cannot be written.
    pub async fn follow_routing_rules(&self) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        let _working = kernel.work.lock().await;
        kernel.update_fast_path().await
    }

    /// Tells the data plane whose networks [`INTERGROUP_TABLE`](crate::INTERGROUP_TABLE) may route to another node. Name a
    /// group before adding its routes, and until they are deleted. While such a group is active here, its subscribers'
    /// packets for each other are dropped, because they would leave through the core and be translated.
    ///
    /// # Errors
    /// [`DataplaneError::Map`].
    pub fn set_remote_groups(&self, groups: &BTreeSet<GroupId>) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        lock(&kernel.remote_groups).clone_from(groups);
        kernel.sync_remote_groups()
    }

    /// Returns the forwarding status of a session, or `None` if it is not programmed.
    #[must_use]
    pub fn forwarding(&self, id: SessionId) -> Option<Forwarding> {
        match &self.inner {
            Inner::Kernel(k) => k.forwarding(id),
            Inner::Simulated(s) => s.placed(id).map(|_| Forwarding {
                path: "stack",
                refused: 0,
                flow_limit: 0,
                tunnel_conflicts: 0,
            }),
        }
    }
}

impl Kernel {
    /// Tells the programs the slots of the remote groups.
    pub(super) fn sync_remote_groups(&self) -> Result<(), DataplaneError> {
        let groups = lock(&self.remote_groups);
        self.route_cache.set_remote(groups.iter().filter_map(|group| self.slot(*group).ok()))
    }

    fn forwarding(&self, id: SessionId) -> Option<Forwarding> {
        let index = lock(&self.table).get(id)?.index;
        let core = lock(&self.maps).core_device.get(&0, 0).unwrap_or_default();
        let path = if core.flags & (FAST | CORE_XDP) == FAST | CORE_XDP { "fast" } else { "stack" };
        Some(Forwarding {
            path,
            refused: self.counts.refused(index),
            flow_limit: self.flows.refused(id),
            tunnel_conflicts: self.counts.tunnel_conflicts(index),
        })
    }

    /// Writes the settings of the eBPF programs, which follow from the routing and firewall rules. Until the firewall
    /// configuration is known, the state left by the previous process is kept.
    pub(crate) async fn update_fast_path(&self) -> Result<(), DataplaneError> {
        let RoutingRules { selector, suppresses_ipv6 } =
            RoutingRules::read(&self.routes.handle).await?;

        let mut found: Vec<u32> = Vec::new();
        for name in self.cfg.core.interfaces() {
            if let Some(index) = lock(&self.devices).interfaces.get(name) {
                found.push(*index);
            }
        }
        // The programs take the core ports as an array of ifindexes that is padded with zeros.
        let mut devices = [0; Core::INTERFACES_MAX];
        for (device, index) in devices.iter_mut().zip(&found) {
            *device = *index;
        }
        // `CORE_XDP` tells `core_ingress` to follow the handoffs of the XDP program. One port with XDP already makes some.
        let has_xdp = found.iter().any(|device| lock(&self.programs).attached.has(*device));

        let firewall = self.firewall_settings();
        let mut maps = self.maps_mut();
        let previous = maps.core_device.get(&0, 0).map_err(map_error("core_device"))?;
        let had = |flag| previous.flags & flag != 0;
        // The fast path bypasses nftables, so it waits until the firewall configuration is known. After a restart it
        // stays on if the previous process had enabled it on the same core devices.
        let was_fast = had(FAST) && previous.devices == devices;
        let may_be_fast = firewall.is_some() || was_fast;
        // "Tracked" means that rules apply to forwarded traffic, so that the programs must consult the flow table.
        let is_tracked = firewall.map_or(had(TRACKED), |firewall| firewall.is_tracked);
        let flows_max = match firewall {
            Some(firewall) => {
                self.flows.set_limit(conntrack_limits::flows_max(firewall.flows_max), is_tracked)
            }
            None => previous.flows_max,
        };

        let flags = [
            (FAST, self.cfg.fast && !found.is_empty() && may_be_fast),
            (CORE_XDP, has_xdp),
            (ROUTED, self.cfg.core.is_routed()),
            // A cached route must be keyed by all that the lookup depends on: whatever the policy rules select by, and
            // with several core ports the source, on which ECMP hashes.
            (BY_SOURCE, selector >= RuleSelector::Source || found.len() > 1),
            (BY_PORTS, selector == RuleSelector::Ports),
            // `bpf_fib_lookup` would ignore one of the IPv6 rules, so the stack must route IPv6 uploads.
            (NO_FIB6, suppresses_ipv6),
            // Other functions set these four flags, so they keep their values.
            (SHARES, had(SHARES)),
            (EXEMPTS, had(EXEMPTS)),
            (NAT_EXEMPTS, had(NAT_EXEMPTS)),
            (COUNTS_PORTS, had(COUNTS_PORTS)),
            (TRACKED, is_tracked),
            // Subscribers may reach CGNAT subscribers only by their public addresses.
            (ISOLATED, firewall.map_or(had(ISOLATED), |firewall| firewall.isolate_nat)),
        ];
        let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).sum();
        let value = CoreValue { devices, flags, flows_max };
        maps.core_device.set(0, &value, 0).map_err(map_error("core_device"))?;
        // Unlocking the maps empties the flow cache. Reconciliation calls this regularly, mostly without a change.
        maps.keep_cache_if(value == previous);
        Ok(())
    }
}
