//! Node eligibility: the faults that prevent this node from owning groups, and the state of its ports.

use crate::clock;
use crate::probe_results::ProbeResults;
use model::Tick;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::watch;

/// A fault that makes a node ineligible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// No access interface has carrier, or no core interface has.
    Carrier,
    /// An access or core interface is missing, unsuitable, or recreated and not yet attached.
    Interface,
    /// The Raft log disk is slow, full or read-only.
    Disk,
    /// The store has failed, so the node learns no Raft entry. It still votes on leases and serves its open groups.
    Store,
    /// The kernel rejects the replicated state, or reconciliation fails.
    Kernel,
    /// This build does not understand all of the running configuration.
    Configuration,
    /// This build cannot read the firewall rules, so the node would forward traffic that they block.
    Firewall,
    /// No BGP or OSPF neighbour is up.
    Routing,
    /// The only voter of a pair has just started, and does not know yet whether the other node has taken over.
    Listening,
    /// Another program has the UDP port of the L2TP endpoint.
    L2tp,
}

impl Fault {
    /// All faults, in metric order.
    pub const ALL: [Self; 10] = [
        Self::Carrier,
        Self::Interface,
        Self::Disk,
        Self::Store,
        Self::Kernel,
        Self::Configuration,
        Self::Firewall,
        Self::Routing,
        Self::Listening,
        Self::L2tp,
    ];

    /// Returns the stable name used in metrics and logs.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Carrier => "carrier",
            Self::Interface => "interface",
            Self::Disk => "disk",
            Self::Store => "store",
            Self::Kernel => "kernel",
            Self::Configuration => "configuration",
            Self::Firewall => "firewall",
            Self::Routing => "routing",
            Self::Listening => "listening",
            Self::L2tp => "l2tp",
        }
    }

    /// Returns whether the node can still serve if no node is eligible.
    ///
    /// Existing sessions survive a slow disk, a rejected kernel update or a configuration from a newer build. Such
    /// faults can hit all data nodes at once (shared storage, an entry that every kernel rejects), and then one node
    /// must still serve. With a failed store it would not learn of its assignment.
    #[must_use]
    pub fn allows_last_resort(self) -> bool {
        match self {
            Self::Carrier | Self::Interface | Self::Firewall | Self::Listening | Self::Store => {
                false
            }
            Self::Disk | Self::Kernel | Self::Configuration | Self::Routing | Self::L2tp => true,
        }
    }

    /// Returns whether subscribers on the node's working ports may lack service, so that any eligible node is better.
    #[must_use]
    pub fn impairs_forwarding(self) -> bool {
        match self {
            Self::Disk | Self::Store => false,
            Self::Carrier
            | Self::Interface
            | Self::Kernel
            | Self::Configuration
            | Self::Firewall
            | Self::Routing
            | Self::L2tp
            | Self::Listening => true,
        }
    }
}

/// The state of an access interface that has been down since the daemon started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// Whether it works now.
    pub is_up: bool,
    /// Since when that is so.
    pub since: Tick,
}

/// Link states by interface name. Other interfaces have been up all along.
pub type Links = BTreeMap<String, Link>;

/// Active faults, each with a human-readable description.
pub type Faults = BTreeMap<Fault, String>;

/// This node's active faults, shared between the monitors and their readers.
#[derive(Clone, Debug)]
pub struct Eligibility {
    faults: watch::Sender<Faults>,
    links: watch::Sender<Links>,
    results: watch::Sender<ProbeResults>,
    /// When a fault or link last changed; initially the process start.
    since: Arc<Mutex<Tick>>,
    is_stopping: Arc<AtomicBool>,
}

impl Default for Eligibility {
    fn default() -> Self {
        Self {
            faults: watch::Sender::default(),
            links: watch::Sender::default(),
            results: watch::Sender::default(),
            since: Arc::new(Mutex::new(clock::now())),
            is_stopping: Arc::default(),
        }
    }
}

impl Eligibility {
    /// Returns how long the node has been free of faults, in ms.
    #[must_use]
    pub fn fault_free_ms(&self) -> u64 {
        let since = *self.since.lock().unwrap_or_else(PoisonError::into_inner);
        let lasts = clock::now().since(since).as_millis();
        if self.faults.borrow().is_empty() { u64::try_from(lasts).unwrap_or(u64::MAX) } else { 0 }
    }

    fn record_change(&self, changed: bool) -> bool {
        if changed {
            *self.since.lock().unwrap_or_else(PoisonError::into_inner) = clock::now();
        }
        changed
    }

    /// Raises a fault (`Some`) or clears it (`None`). Returns whether its state changed.
    pub fn set(&self, fault: Fault, description: Option<String>) -> bool {
        let changed = self.faults.send_if_modified(|faults| {
            let had = faults.contains_key(&fault);
            match description {
                Some(description) => {
                    faults.entry(fault).or_insert(description);
                }
                None => {
                    faults.remove(&fault);
                }
            }
            faults.contains_key(&fault) != had
        });
        self.record_change(changed)
    }

    /// Raises a fault or updates its description. Returns whether it was newly raised.
    pub fn explain(&self, fault: Fault, description: String) -> bool {
        self.record_change(
            self.faults.send_if_modified(|faults| faults.insert(fault, description).is_none()),
        )
    }

    /// Records that the daemon is stopping, so that it gets no group again.
    pub fn set_stopping(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Records which access interfaces are down.
    pub fn set_down(&self, down: &BTreeSet<&str>) {
        let changed = self.links.send_if_modified(|links| {
            let known = links.iter().filter(|(_, link)| !link.is_up).map(|(name, _)| name.as_str());
            let known: BTreeSet<&str> = known.collect();
            let changed: Vec<String> =
                known.symmetric_difference(down).map(|name| (*name).to_owned()).collect();
            for name in &changed {
                let link = Link { is_up: !down.contains(name.as_str()), since: clock::now() };
                links.insert(name.clone(), link);
            }
            !changed.is_empty()
        });
        self.record_change(changed);
    }

    /// Subscribes to the states of the access interfaces.
    #[must_use]
    pub fn links(&self) -> watch::Receiver<Links> {
        self.links.subscribe()
    }

    /// Changes the probe results, and notifies their subscribers if they differ.
    pub fn update_probe_results(&self, update: impl FnOnce(&mut ProbeResults)) {
        self.results.send_if_modified(|results| {
            let before = results.clone();
            update(results);
            *results != before
        });
    }

    /// Subscribes to what the probes have found.
    #[must_use]
    pub fn probe_results(&self) -> watch::Receiver<ProbeResults> {
        self.results.subscribe()
    }

    /// Returns whether the fault is active.
    #[must_use]
    pub fn has(&self, fault: Fault) -> bool {
        self.faults.borrow().contains_key(&fault)
    }

    /// Describes the active faults, if there are any.
    #[must_use]
    pub fn refusal(&self) -> Option<String> {
        let faults = self.faults.borrow();
        if faults.is_empty() { None } else { Some(describe(&faults)) }
    }

    /// Subscribes to the active faults.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Faults> {
        self.faults.subscribe()
    }
}

/// Joins the descriptions of all faults.
pub(crate) fn describe(faults: &Faults) -> String {
    faults.values().map(String::as_str).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_all_faults_and_last_resort_ability() {
        let eligibility = Eligibility::default();
        assert_eq!(eligibility.refusal(), None);
        assert!(eligibility.set(Fault::Disk, Some("the disk is slow".into())));
        assert!(!eligibility.set(Fault::Disk, Some("still".into())), "no change");
        assert!(eligibility.set(Fault::Carrier, Some("no carrier".into())));
        assert_eq!(eligibility.refusal().as_deref(), Some("no carrier; the disk is slow"));
        assert!(eligibility.set(Fault::Carrier, None));
        assert!(!eligibility.explain(Fault::Disk, "the disk is gone".into()), "no change");
        assert_eq!(eligibility.refusal().as_deref(), Some("the disk is gone"));
        assert!(eligibility.set(Fault::Disk, None));
        assert!(eligibility.set(Fault::Store, Some("its store has failed".into())));
        assert!(eligibility.set(Fault::Store, None));
        assert_eq!(eligibility.refusal(), None);
    }
}
