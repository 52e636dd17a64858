//! Loads the nftables tables into the kernel and repairs them.
//!
//! There are two tables: the *built-in* one protects the node, and the *firewall* table has the operator's rules.
//! nftables judges only a flow's first packet; the eBPF *flow table* keeps the verdict, and the *classifier* lets XDP
//! accept new flows that no rule can match. A *group* is a set of subscribers that fails over as a unit, its *slot* is
//! its index in the eBPF arrays, and its *fence* lets this node forward only while it is the group's active node.

use crate::config::{Drift, RemoteSubscribers, Services};
use crate::ebpf::loader::Maps;
use crate::error::DataplaneError;
use crate::flows::Classifier;
use crate::kernel::Kernel;
use crate::kernel::exempt::List;
use crate::nat::Forwards;
use crate::netfilter::cluster::ClusterEndpoints;
use crate::netfilter::conntrack_limits;
use crate::netfilter::firewall::{FirewallText, Site, Table, TableChange, table, text};
use crate::netfilter::inside::Inside;
use crate::netfilter::nft::{Listed, RuleContext, Script};
use crate::netfilter::ruleset::Ruleset;
use crate::sys::mutex::lock;
use ipnet::IpNet;
use model::UnixMs;
use model::firewall::{Addresses, ClusterAccess, Firewall};
use tracing::info;

/// Desired and loaded state of the nftables tables.
#[derive(Debug, Default)]
pub(crate) struct FirewallState {
    /// `None` until the first `set_firewall`; until then the previous process's rules stay.
    wanted: Option<DesiredFirewall>,
    /// The loaded firewall table, or `None` if it has not been written.
    written: Option<LoadedTable>,
    /// Listing of the built-in table, taken right after it was written.
    own: Option<String>,
    /// The members' addresses, between which both tables accept cluster traffic.
    pub(super) endpoints: ClusterEndpoints,
    /// The inside networks with which the built-in table was last written.
    inside: Inside,
    /// The classifier in the kernel.
    classifier: Classifier,
}

/// The firewall's settings for the eBPF programs, apart from its rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FirewallSettings {
    /// Whether a rule applies to forwarded traffic, so that every flow must be in the flow table.
    pub(super) is_tracked: bool,
    pub(super) isolate_nat: bool,
    pub(super) flows_max: Option<u32>,
}

#[derive(Debug)]
struct DesiredFirewall {
    firewall: Firewall,
    cluster: ClusterAccess,
    at: UnixMs,
}

#[derive(Clone, Debug)]
struct LoadedTable {
    table: Table,
    /// Listing taken right after it was written; empty if there is no table.
    listed: Listed,
}

/// Returns the networks that are exempt from `isolate_nat`, or `None` if that is off.
fn isolation_of(firewall: &Firewall) -> Option<Vec<ipnet::Ipv4Net>> {
    if firewall.isolate_nat { Some(firewall.nat_exempt.clone()) } else { None }
}

impl Kernel {
    pub(crate) async fn set_firewall(
        &self,
        firewall: &Firewall,
        cluster: &ClusterAccess,
        at: UnixMs,
    ) -> Result<(), DataplaneError> {
        let _working = self.work.lock().await;
        let classifier = Classifier::of(firewall);
        let settings = self.firewall_settings();
        let mut no_longer_exempt = match &lock(&self.firewall).wanted {
            Some(was) => was.firewall.nat_exempt.clone(),
            None => Vec::new(),
        };
        no_longer_exempt.retain(|old| !firewall.nat_exempt.iter().any(|new| new.contains(old)));
        // While the rules change, nftables sees every new flow.
        self.with_classifier(
            |own, maps| if *own == classifier { Ok(()) } else { own.suspend(maps) },
        )?;
        let has_nat = Forwards::are_installed(&lock(&self.maps)) || !firewall.nat.is_empty();
        self.reserve_ports(firewall).await?;
        self.load(DesiredFirewall { firewall: firewall.clone(), cluster: cluster.clone(), at })
            .await?;
        if settings != self.firewall_settings() {
            self.update_fast_path().await?;
        }
        self.with_classifier(|own, maps| own.install(&classifier, maps))?;
        // The rules come first, because the same commit may restrict what it exempts.
        let exempt: Vec<IpNet> = firewall.nat_exempt.iter().copied().map(IpNet::V4).collect();
        self.set_exempt(List::NatExempt, &exempt)?;
        self.end_exemption(no_longer_exempt.into_iter().map(IpNet::V4).collect()).await;
        self.follow_rules(Ruleset::of(firewall, &self.cfg, at), has_nat).await
    }

    fn with_classifier<T>(&self, change: impl FnOnce(&mut Classifier, &mut Maps) -> T) -> T {
        change(&mut lock(&self.firewall).classifier, &mut lock(&self.maps))
    }

    /// Returns the settings, or `None` before the first `set_firewall`.
    pub(super) fn firewall_settings(&self) -> Option<FirewallSettings> {
        let loaded = lock(&self.firewall);
        let Firewall { rules, nat, isolate_nat, flows_max, .. } = &loaded.wanted.as_ref()?.firewall;
        let filters =
            rules.iter().any(|rule| rule.traffic.destination.addresses != Addresses::Node);
        let is_tracked = filters || !nat.is_empty();
        Some(FirewallSettings { is_tracked, isolate_nat: *isolate_nat, flows_max: *flows_max })
    }

    /// Brings the nftables tables to the wanted rules, with as few changes as possible.
    async fn load(&self, wanted: DesiredFirewall) -> Result<(), DataplaneError> {
        let new = self.table_of(&wanted, self.endpoints());
        let flows_max = wanted.firewall.flows_max;
        let isolation = isolation_of(&wanted.firewall);

        let had_no_rules = self.firewall_settings().is_some_and(|settings| !settings.is_tracked);
        let written = {
            let mut loaded = lock(&self.firewall);
            let before = loaded.wanted.replace(wanted).map(|was| was.firewall).unwrap_or_default();
            // The operator's limit of flows also sizes conntrack.
            if before.flows_max != flows_max {
                conntrack_limits::tune(flows_max);
            }
            // Isolation is in the built-in table, which only a full load writes.
            if isolation_of(&before) != isolation {
                loaded.written = None;
            }
            // Rewriting an unchanged table would reset its counters.
            if loaded.written.as_ref().is_some_and(|written| written.table == new) {
                return Ok(());
            }
            loaded.written.take()
        };

        // Even without rules, the flow table learns the open flows from a sample of the packets. Turn it on before the
        // first rules are loaded, or nftables would judge the packets of those flows as if they began new ones.
        if had_no_rules && self.is_tracked() {
            self.update_fast_path().await?;
        }

        // Change only the chains that differ, if the loaded table is known and allows that.
        if let Some(LoadedTable { table, listed }) = written
            && let Some(change) = table.diff_to(&new, &self.nft.firewall_table())
        {
            match self.change_rules(&change, listed).await {
                Ok(listed) => {
                    lock(&self.firewall).written = Some(LoadedTable { table: new, listed });
                    return Ok(());
                }
                // Another program may have deleted the chains that the update refers to.
                Err(error) => {
                    info!(%error, "incremental firewall update failed; reloading all rules")
                }
            }
        }
        self.write_rules().await
    }

    /// Applies an incremental update and returns the updated listing.
    async fn change_rules(
        &self,
        change: &TableChange,
        mut listed: Listed,
    ) -> Result<Listed, DataplaneError> {
        self.nft.run(&change.script).await?;
        listed.forget(&change.removed);
        for chain in &change.written {
            listed.update(self.nft.firewall_chain(chain).await?);
        }
        Ok(listed)
    }

    fn put_forwards(&self) -> Result<(), DataplaneError> {
        match &lock(&self.firewall).wanted {
            Some(wanted) => Forwards::of(&wanted.firewall).put(&mut self.maps_mut()),
            None => Ok(()),
        }
    }

    /// Validates rules in the kernel without applying them, including those outside their schedule.
    pub(crate) async fn check_firewall(
        &self,
        firewall: &Firewall,
        cluster: &ClusterAccess,
    ) -> Result<(), DataplaneError> {
        let table = table(firewall, &self.site(cluster, self.endpoints()), None);
        self.nft.check(&table.full_script(&self.nft.firewall_table())).await
    }

    /// Renders `firewall` as it applies at time `at`, together with this node's built-in rules, for display. Loads
    /// nothing.
    pub(crate) fn firewall_text(
        &self,
        firewall: &Firewall,
        cluster: &ClusterAccess,
        at: UnixMs,
    ) -> FirewallText {
        let endpoints = self.endpoints();
        let mut all = text(firewall, &self.site(cluster, endpoints.clone()), at);
        let (services, slot) = self.services_now();
        let inside = self.inside();
        let rules = self.nft.rules(
            &self.cfg,
            &lock(&self.groups),
            RuleContext {
                remote: &lock(&self.remote_subscribers),
                services: &services,
                has_vpn_group: slot.is_some(),
                endpoints: &endpoints,
                isolation: isolation_of(firewall).as_deref(),
                inside: &inside,
            },
            // With any firewall rule, the built-in table leaves conntrack on for subscribers.
            !firewall.is_empty(),
        );
        // The built-in rules are shown without their command and table: `add rule inet TABLE`.
        for line in rules.lines() {
            if let Some(rest) = line.strip_prefix("add rule inet ")
                && let Some((_table, rule)) = rest.split_once(' ')
            {
                all.fixed.push(rule.to_owned());
            }
        }
        all
    }

    /// Returns the services, once this process has written the firewall table.
    pub(crate) fn loaded_services(&self) -> Option<Services> {
        let is_loaded = lock(&self.firewall).wanted.is_some();
        if is_loaded { Some(lock(&self.services).clone()) } else { None }
    }

    /// Returns the services and the slot of the VPN endpoint's group.
    fn services_now(&self) -> (Services, Option<u8>) {
        let services = lock(&self.services).clone();
        let slot = services.tunnels.as_ref().and_then(|endpoint| self.slot(endpoint.group).ok());
        (services, slot)
    }

    fn endpoints(&self) -> ClusterEndpoints {
        lock(&self.firewall).endpoints.clone()
    }

    /// Returns the inside networks, with the addresses that the host has now.
    fn inside(&self) -> Inside {
        let members = self.endpoints().iter().map(|endpoint| endpoint.address).collect();
        let groups = lock(&self.groups).clone();
        let remote = lock(&self.remote_subscribers).clone();
        let services = lock(&self.services).clone();
        let connected = crate::host::addresses();
        Inside::of(&self.cfg, groups.values(), &remote, &services, &members, &connected)
    }

    fn site(&self, cluster: &ClusterAccess, endpoints: ClusterEndpoints) -> Site {
        Site::of(&self.cfg, &lock(&self.groups), cluster, endpoints)
    }

    fn table_of(&self, wanted: &DesiredFirewall, endpoints: ClusterEndpoints) -> Table {
        table(&wanted.firewall, &self.site(&wanted.cluster, endpoints), Some(wanted.at))
    }

    pub(crate) async fn set_remote_subscribers(
        &self,
        remote_subscribers: RemoteSubscribers,
    ) -> Result<(), DataplaneError> {
        let _working = self.work.lock().await;
        if *lock(&self.remote_subscribers) == remote_subscribers {
            return Ok(());
        }
        *lock(&self.remote_subscribers) = remote_subscribers;
        self.write_rules().await
    }

    /// Replaces the services, and reprograms the sessions whose inspection starts or ends.
    pub(crate) async fn set_services(&self, services: &Services) -> Result<(), DataplaneError> {
        let working = self.work.lock().await;
        // `write_rules` only sets an L2TP endpoint. Remove it here, even if the services seem unchanged, because the
        // previous process may have left one.
        if services.lns.is_none() {
            self.put_lns(None).await?;
        }
        if *lock(&self.services) == *services {
            return Ok(());
        }

        // The networks behind IPsec peers must stay off the fast path.
        let protected = services.tunnels.iter().flat_map(|endpoint| &endpoint.protected);
        let protected = protected.map(|net| ((net.prefix_len(), net.network()), 1)).collect();
        let installed = crate::ebpf::nat_networks::installed(&lock(&self.maps).protected)?;
        crate::ebpf::nat_networks::change(&mut self.maps_mut().protected, &installed, &protected)?;
        let before = std::mem::replace(&mut *lock(&self.services), services.clone());
        self.write_rules().await?;
        drop(working);

        if before.inspected == services.inspected {
            return Ok(());
        }
        // After a restart, the table has sessions whose groups are not set yet. The first reconciliation covers those.
        let entries: Vec<_> = lock(&self.table).iter().map(|placed| placed.entry).collect();
        let changed = entries.into_iter().filter(|entry| {
            entry.is_inspected != services.inspects(entry) && self.slot(entry.group).is_ok()
        });
        self.apply(&changed.map(crate::config::SessionChange::Put).collect::<Vec<_>>()).await
    }

    /// Returns the members' addresses.
    pub(super) fn member_addresses(&self) -> Vec<std::net::IpAddr> {
        let loaded = lock(&self.firewall);
        loaded.wanted.iter().flat_map(|wanted| &wanted.cluster.addresses).copied().collect()
    }

    /// Whether subscriber flows need conntrack because firewall rules are configured.
    pub(crate) fn is_tracked(&self) -> bool {
        lock(&self.firewall).wanted.as_ref().is_some_and(|wanted| !wanted.firewall.is_empty())
    }

    /// Writes both tables in one transaction.
    pub(crate) async fn write_rules(&self) -> Result<(), DataplaneError> {
        let groups = lock(&self.groups).clone();
        let remote_subscribers = lock(&self.remote_subscribers).clone();
        let (services, slot) = self.services_now();
        let endpoints = self.endpoints();
        // Before the first `set_firewall` there is no table to write, and that of the previous process stays.
        let table = lock(&self.firewall)
            .wanted
            .as_ref()
            .map(|wanted| self.table_of(wanted, endpoints.clone()));
        let script = table.as_ref().map(|table| Script {
            text: table.full_script(&self.nft.firewall_table()),
            has_rules: table.exists(),
        });

        // Only firewall rules make subscriber flows use conntrack.
        if script.as_ref().is_some_and(|script| script.has_rules) {
            conntrack_limits::tune(
                lock(&self.firewall).wanted.as_ref().and_then(|w| w.firewall.flows_max),
            );
        }
        // The rules translate the cluster's RADIUS address to a stand-in address on the loopback interface.
        self.routes.set_nas_stand_in(services.nas.is_some()).await?;
        // CGNAT must leave the ports of the operator's NAT rules alone, and pass their packets to nftables.
        self.put_forwards()?;
        // VPN traffic is checked against the fence of the endpoint's group, which has a reserved session index.
        if let Some(slot) = slot {
            lock(&self.maps).session_slots.store(crate::ebpf::abi::VPN_INDEX, slot.into());
        }

        // Forget both listings first, so that the next repair writes the tables again if a step below fails.
        lock(&self.firewall).written = None;
        lock(&self.firewall).own = None;
        let isolation =
            lock(&self.firewall).wanted.as_ref().and_then(|wanted| isolation_of(&wanted.firewall));
        let inside = self.inside();
        let context = RuleContext {
            remote: &remote_subscribers,
            services: &services,
            has_vpn_group: slot.is_some(),
            endpoints: &endpoints,
            isolation: isolation.as_deref(),
            inside: &inside,
        };
        self.nft.open(&self.cfg, &groups, context, script.as_ref()).await?;
        // After a restart, the fast path keeps the previous process's list until the settings are known.
        if table.is_some() {
            self.set_inside(&inside)?;
        }
        lock(&self.firewall).inside = inside;
        self.routes
            .set_service_address("proxy", services.proxy.as_ref().map(|proxy| proxy.address))
            .await?;
        // After a restart, `None` may only mean that the services are not set yet, so the previous process's L2TP
        // endpoint stays. `set_services` removes an endpoint that is no longer wanted.
        if services.lns.is_some() {
            self.put_lns(services.lns.as_ref()).await?;
        }

        // Keep the kernel's listings, with which a repair detects the changes of other programs.
        let own = self.nft.own_rules().await?;
        lock(&self.firewall).own = Some(own);
        if let Some(table) = table {
            let listed =
                if table.exists() { self.nft.firewall().await? } else { Listed::default() };
            lock(&self.firewall).written = Some(LoadedTable { table, listed });
        }
        self.update_fast_path().await
    }

    /// Rewrites the rules if another program changed the built-in table, or the networks of the core ports.
    pub(crate) async fn repair_own_rules(&self, drift: &mut Drift) -> Result<(), DataplaneError> {
        let own = lock(&self.firewall).own.clone();
        let inside = self.inside();
        let has_same_networks = lock(&self.firewall).inside == inside;
        match self.nft.own_rules().await {
            Ok(actual) if own.as_ref() == Some(&actual) => {
                // A new address on a core port is no drift.
                if has_same_networks {
                    return Ok(());
                }
            }
            // An earlier failed write does not count as drift.
            Ok(_) => drift.changed += u64::from(own.is_some()),
            Err(_) => drift.missing += 1,
        }
        self.write_rules().await
    }

    /// Rewrites the rules if another program changed the firewall table.
    pub(crate) async fn repair_firewall(&self, drift: &mut Drift) -> Result<(), DataplaneError> {
        let (wanted, written) = {
            let loaded = lock(&self.firewall);
            (loaded.wanted.is_some(), loaded.written.clone())
        };
        let needs_no_table = written.as_ref().is_some_and(|written| !written.table.exists());
        if !wanted || needs_no_table {
            return Ok(());
        }
        match self.nft.firewall().await {
            Ok(actual) if written.is_some_and(|written| written.listed == actual) => return Ok(()),
            Ok(_) => drift.changed += 1,
            Err(_) => drift.missing += 1,
        }
        self.write_rules().await
    }
}
