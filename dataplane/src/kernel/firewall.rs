//! Brings the operators' rules into the kernel and keeps them there.

use crate::config::{Drift, Services, Strangers};
use crate::error::DataplaneError;
use crate::kernel::Kernel;
use crate::nat::Forwards;
use crate::netfilter::conntrack_limits;
use crate::netfilter::firewall::{FirewallText, Site, Table, TableChange, table, text};
use crate::netfilter::nft::{Listed, Script};
use crate::sys::mutex::lock;
use model::UnixMs;
use model::firewall::{ClusterAccess, Firewall};
use tracing::info;

/// The rules as the kernel was told them.
#[derive(Debug, Default)]
pub(crate) struct Loaded {
    /// `None` until somebody says: what a former process loaded stays.
    wanted: Option<Wanted>,
    /// What the kernel has; `None` when it was not written.
    written: Option<Written>,
    /// The node's own table as nftables listed it after it was written.
    own: Option<String>,
}

#[derive(Debug)]
struct Wanted {
    firewall: Firewall,
    cluster: ClusterAccess,
    at: UnixMs,
}

#[derive(Clone, Debug)]
struct Written {
    table: Table,
    /// The same as nftables listed it then, empty without a table.
    listed: Listed,
}

impl Kernel {
    pub(crate) async fn set_firewall(
        &self,
        firewall: &Firewall,
        cluster: &ClusterAccess,
        at: UnixMs,
    ) -> Result<(), DataplaneError> {
        let _working = self.work.lock().await;
        let wanted = Wanted { firewall: firewall.clone(), cluster: cluster.clone(), at };
        let new = self.table_of(&wanted);
        let written = {
            let mut loaded = lock(&self.firewall);
            let before = loaded.wanted.replace(wanted).and_then(|was| was.firewall.flows_max);
            if before != firewall.flows_max {
                conntrack_limits::make_room(firewall.flows_max);
            }
            // Writing it anew would set its counters back.
            if loaded.written.as_ref().is_some_and(|written| written.table == new) {
                return Ok(());
            }
            loaded.written.take()
        };
        if let Some(Written { table, listed }) = written
            && let Some(change) = table.towards(&new, &self.nft.firewall_table())
        {
            match self.change_rules(&change, listed).await {
                Ok(listed) => {
                    lock(&self.firewall).written = Some(Written { table: new, listed });
                    return Ok(());
                }
                // Another program may have taken what the change builds on.
                Err(error) => {
                    info!(%error, "a change of the rules failed; the kernel is told all of them")
                }
            }
        }
        self.write_rules().await
    }

    /// Writes what differs in the table that is there, and returns how that is listed then.
    async fn change_rules(
        &self,
        change: &TableChange,
        mut listed: Listed,
    ) -> Result<Listed, DataplaneError> {
        self.put_forwards()?;
        self.nft.run(&change.script).await?;
        listed.forget(&change.removed);
        for chain in &change.written {
            listed.update(self.nft.firewall_chain(chain).await?);
        }
        Ok(listed)
    }

    fn put_forwards(&self) -> Result<(), DataplaneError> {
        match &lock(&self.firewall).wanted {
            Some(wanted) => Forwards::of(&wanted.firewall).put(&mut self.change()),
            None => Ok(()),
        }
    }

    /// Asks the kernel about rules that are not wanted yet, those of other hours included.
    pub(crate) async fn check_firewall(
        &self,
        firewall: &Firewall,
        cluster: &ClusterAccess,
    ) -> Result<(), DataplaneError> {
        let table = table(firewall, &self.site(cluster), None);
        self.nft.check(&table.whole(&self.nft.firewall_table())).await
    }

    pub(crate) fn firewall_text(
        &self,
        firewall: &Firewall,
        cluster: &ClusterAccess,
        at: UnixMs,
    ) -> FirewallText {
        let mut all = text(firewall, &self.site(cluster), at);
        let (services, slot) = self.services_now();
        let rules = self.nft.rules(
            &self.cfg,
            &lock(&self.groups),
            (&lock(&self.strangers), &services, slot),
            !firewall.is_empty(),
        );
        let rule = |line: &str| {
            let mut words = line.strip_prefix("add rule inet ")?.splitn(2, ' ');
            words.nth(1).map(str::to_owned)
        };
        all.fixed.extend(rules.lines().filter_map(rule));
        all
    }

    /// The services, and the slot of the group that has the tunnels.
    fn services_now(&self) -> (Services, Option<u8>) {
        let services = lock(&self.services).clone();
        let slot = services.tunnels.as_ref().and_then(|door| self.slot(door.group).ok());
        (services, slot)
    }

    fn site(&self, cluster: &ClusterAccess) -> Site {
        Site::of(&self.cfg, &lock(&self.groups), cluster)
    }

    fn table_of(&self, Wanted { firewall, cluster, at }: &Wanted) -> Table {
        table(firewall, &self.site(cluster), Some(*at))
    }

    pub(crate) async fn set_strangers(&self, strangers: Strangers) -> Result<(), DataplaneError> {
        let _working = self.work.lock().await;
        if *lock(&self.strangers) == strangers {
            return Ok(());
        }
        *lock(&self.strangers) = strangers;
        self.write_rules().await
    }

    pub(crate) async fn set_services(&self, services: &Services) -> Result<(), DataplaneError> {
        let _working = self.work.lock().await;
        if *lock(&self.services) == *services {
            return Ok(());
        }
        let protected = services.tunnels.iter().flat_map(|door| &door.protected);
        let protected = protected.map(|net| ((net.prefix_len(), net.network()), 1)).collect();
        let held = crate::ebpf::nat_networks::held(&lock(&self.maps).protected)?;
        crate::ebpf::nat_networks::change(&mut self.change().protected, &held, &protected)?;
        lock(&self.services).clone_from(services);
        self.write_rules().await
    }

    /// Whether operators' rules need to know the flows of subscribers.
    pub(crate) fn is_tracked(&self) -> bool {
        self.has_rules() == Some(true)
    }

    /// Whether operators have rules, as soon as somebody has said so.
    pub(crate) fn has_rules(&self) -> Option<bool> {
        lock(&self.firewall).wanted.as_ref().map(|wanted| !wanted.firewall.is_empty())
    }

    /// Writes the rules of both tables in one transaction.
    pub(crate) async fn write_rules(&self) -> Result<(), DataplaneError> {
        let (groups, strangers) = (lock(&self.groups).clone(), lock(&self.strangers).clone());
        let (services, slot) = self.services_now();
        let table = lock(&self.firewall).wanted.as_ref().map(|wanted| self.table_of(wanted));
        let script = table.as_ref().map(|table| Script {
            text: table.whole(&self.nft.firewall_table()),
            has_rules: table.exists(),
        });
        if script.as_ref().is_some_and(|script| script.has_rules) {
            conntrack_limits::make_room(
                lock(&self.firewall).wanted.as_ref().and_then(|w| w.firewall.flows_max),
            );
            self.open_fast().await?;
        }
        self.put_forwards()?;
        (lock(&self.firewall).written, lock(&self.firewall).own) = (None, None);
        self.nft.open(&self.cfg, &groups, (&strangers, &services, slot), script.as_ref()).await?;
        let own = self.nft.own_rules().await?;
        lock(&self.firewall).own = Some(own);
        if let Some(table) = table {
            let listed =
                if table.exists() { self.nft.firewall().await? } else { Listed::default() };
            lock(&self.firewall).written = Some(Written { table, listed });
        }
        self.open_fast().await
    }

    /// Writes the rules anew if somebody else changed the node's own table.
    pub(crate) async fn repair_own_rules(&self, drift: &mut Drift) -> Result<(), DataplaneError> {
        let own = lock(&self.firewall).own.clone();
        match self.nft.own_rules().await {
            Ok(actual) if own.as_ref() == Some(&actual) => return Ok(()),
            // A failure to write them is no drift.
            Ok(_) => drift.changed += u64::from(own.is_some()),
            Err(_) => drift.missing += 1,
        }
        self.write_rules().await
    }

    /// Writes the rules anew if somebody else changed the operators' table.
    pub(crate) async fn repair_firewall(&self, drift: &mut Drift) -> Result<(), DataplaneError> {
        let (wanted, written) = {
            let loaded = lock(&self.firewall);
            (loaded.wanted.is_some(), loaded.written.clone())
        };
        if !wanted || written.as_ref().is_some_and(|written| !written.table.exists()) {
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
