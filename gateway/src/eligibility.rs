//! Whether this node should own groups, as those say who find what is wrong with it.

use crate::clock;
use model::Tick;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::watch;

/// What keeps a node from owning groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// An access or core interface has no carrier.
    Carrier,
    /// An access or core interface is missing, unfit, or made anew and not attached yet.
    Interface,
    /// The disk under the log is slower than its bound.
    Disk,
    /// The kernel refuses the replicated state, or cannot be compared with it.
    Kernel,
    /// This build does not understand all of the running configuration.
    Configuration,
}

impl Fault {
    /// All of them, in the order of the metrics.
    pub const ALL: [Self; 5] =
        [Self::Carrier, Self::Interface, Self::Disk, Self::Kernel, Self::Configuration];

    /// The stable name, as in metrics and logs.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Carrier => "carrier",
            Self::Interface => "interface",
            Self::Disk => "disk",
            Self::Kernel => "kernel",
            Self::Configuration => "configuration",
        }
    }

    /// Whether a node with this fault serves nobody, so that a group is no better off with it than
    /// without an owner.
    ///
    /// With a slow disk, a kernel that refuses a change or a configuration of a newer build, the sessions that are there go
    /// on. Such a fault may strike all data nodes at once (shared storage, an entry that every kernel refuses),
    /// and then one of them must serve.
    #[must_use]
    pub fn serves_nobody(self) -> bool {
        match self {
            Self::Carrier | Self::Interface => true,
            Self::Disk | Self::Kernel | Self::Configuration => false,
        }
    }
}

/// The faults that last, each with words for people.
pub type Faults = BTreeMap<Fault, String>;

/// Shared by those who find faults and those who ask for them.
#[derive(Clone, Debug)]
pub struct Fitness {
    faults: watch::Sender<Faults>,
    /// When the last fault began or ended, or this process did.
    since: Arc<Mutex<Tick>>,
}

impl Default for Fitness {
    fn default() -> Self {
        Self { faults: watch::Sender::default(), since: Arc::new(Mutex::new(clock::now())) }
    }
}

impl Fitness {
    /// For how long there has been no fault, in ms.
    #[must_use]
    pub fn lasts_ms(&self) -> u64 {
        let since = *self.since.lock().unwrap_or_else(PoisonError::into_inner);
        let lasts = clock::now().since(since).as_millis();
        if self.faults.borrow().is_empty() { u64::try_from(lasts).unwrap_or(u64::MAX) } else { 0 }
    }

    fn note(&self, is_news: bool) -> bool {
        if is_news {
            *self.since.lock().unwrap_or_else(PoisonError::into_inner) = clock::now();
        }
        is_news
    }

    /// Begins or ends a fault; returns whether that is news.
    pub fn set(&self, fault: Fault, words: Option<String>) -> bool {
        let is_news = self.faults.send_if_modified(|faults| {
            let had = faults.contains_key(&fault);
            match words {
                Some(words) => {
                    faults.entry(fault).or_insert(words);
                }
                None => {
                    faults.remove(&fault);
                }
            }
            faults.contains_key(&fault) != had
        });
        self.note(is_news)
    }

    /// Begins a fault, or gives one that lasts other words; returns whether it has begun.
    pub fn explain(&self, fault: Fault, words: String) -> bool {
        self.note(self.faults.send_if_modified(|faults| faults.insert(fault, words).is_none()))
    }

    /// Whether the fault lasts.
    #[must_use]
    pub fn has(&self, fault: Fault) -> bool {
        self.faults.borrow().contains_key(&fault)
    }

    /// Why this node would not take a group; `None` when it would.
    #[must_use]
    pub fn refusal(&self) -> Option<String> {
        let faults = self.faults.borrow();
        (!faults.is_empty()).then(|| words(&faults))
    }

    /// Whether this node would serve a group when no other node is better.
    #[must_use]
    pub fn last_resort(&self) -> bool {
        !self.faults.borrow().keys().any(|f| f.serves_nobody())
    }

    /// The faults and their changes.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Faults> {
        self.faults.subscribe()
    }
}

/// All that is wrong, for people.
pub(crate) fn words(faults: &Faults) -> String {
    faults.values().map(String::as_str).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_says_all_that_is_wrong_with_it_and_whether_it_could_serve_at_all() {
        let fitness = Fitness::default();
        assert_eq!(fitness.refusal(), None);
        assert!(fitness.set(Fault::Disk, Some("the disk is slow".into())));
        assert!(!fitness.set(Fault::Disk, Some("still".into())), "no news");
        assert!(fitness.last_resort());
        assert!(fitness.set(Fault::Carrier, Some("no carrier".into())));
        assert!(!fitness.last_resort());
        assert_eq!(fitness.refusal().as_deref(), Some("no carrier; the disk is slow"));
        assert!(fitness.set(Fault::Carrier, None));
        assert!(!fitness.explain(Fault::Disk, "the disk is gone".into()), "no news");
        assert_eq!(fitness.refusal().as_deref(), Some("the disk is gone"));
        assert!(fitness.set(Fault::Disk, None));
        assert_eq!(fitness.refusal(), None);
    }
}
