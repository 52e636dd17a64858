//! Deletes conntrack entries when an address changes hands. The firewall accepts established flows, so the next
//! subscriber on the address could otherwise use them to bypass its rules.

use super::open_socket;
use super::review::Entry;
use super::wire::{self, CTA_ID, CTA_TUPLE_ORIG, GENERIC_BYTES};
use crate::session_table::{IndexedSession, Step, mapped};
use crate::sys::clock::boottime_now;
use crate::sys::mutex::lock;
use crate::sys::netlink::Attributes;
use model::Ipv6Net;
use nix::sys::socket::{MsgFlags, send};
use std::collections::BTreeSet;
use std::io;
use std::net::Ipv6Addr;
use std::ops::ControlFlow;
use std::os::fd::AsRawFd as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tracing::warn;

/// Delay before a failed scan is retried.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Non-overlapping session prefixes. IPv4 is stored as IPv4-mapped addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Networks(BTreeSet<Ipv6Net>);

impl Networks {
    fn contain(&self, address: Ipv6Addr) -> bool {
        self.0.range(..=Ipv6Net::host(address)).next_back().is_some_and(|net| net.contains(address))
    }

    fn add(&mut self, of: &IndexedSession) {
        self.0.insert(Ipv6Net::host(of.entry.address.to_ipv6_mapped()));
        self.0.extend(of.entry.networks6.iter());
    }
}

/// Selects the flows that session changes have made stale.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct StaleFlows {
    /// Released prefixes: all flows from or to them are stale.
    released: Networks,
    /// Newly assigned prefixes: inbound flows that began while they were unassigned are stale.
    assigned: Networks,
}

impl StaleFlows {
    fn add(&mut self, step: &Step) {
        let networks = |placed: &IndexedSession| (placed.entry.address, placed.entry.networks6);
        if step.before.as_ref().map(networks) == step.after.as_ref().map(networks) {
            return;
        }
        if let Some(before) = &step.before {
            self.released.add(before);
        }
        if let Some(after) = &step.after {
            self.assigned.add(after);
        }
    }

    fn merge(&mut self, other: Self) {
        self.released.0.extend(other.released.0);
        self.assigned.0.extend(other.assigned.0);
    }

    fn is_empty(&self) -> bool {
        self.released.0.is_empty() && self.assigned.0.is_empty()
    }

    fn matches(&self, from: Ipv6Addr, to: Ipv6Addr) -> bool {
        self.released.contain(from) || self.released.contain(to) || self.assigned.contain(to)
    }
}

/// Background task that deletes stale flows. Changes that arrive during a scan are batched into the next one.
#[derive(Debug)]
pub(crate) struct FlowCleaner {
    stale: Arc<(Mutex<StaleFlows>, Notify)>,
    task: JoinHandle<()>,
}

impl Drop for FlowCleaner {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl FlowCleaner {
    pub(crate) fn open() -> Self {
        let stale = Arc::<(Mutex<StaleFlows>, Notify)>::default();
        Self { task: tokio::spawn(run(Arc::clone(&stale))), stale }
    }

    /// Schedules the cleanup for these steps. Call it after the eBPF maps have been updated.
    pub(crate) fn note(&self, steps: &[Step]) {
        let (stale, changed) = &*self.stale;
        let mut stale = lock(stale);
        for step in steps {
            stale.add(step);
        }
        changed.notify_one();
    }
}

async fn run(all: Arc<(Mutex<StaleFlows>, Notify)>) {
    let (stale, changed) = &*all;
    loop {
        changed.notified().await;
        let began = boottime_now();
        let pending = std::mem::take(&mut *lock(stale));
        // The previous scan may already have covered this change.
        if pending.is_empty() {
            continue;
        }
        let deleted = {
            let pending = pending.clone();
            tokio::task::spawn_blocking(move || delete_stale(&pending)).await
        };
        // Pause as long as the scan took, so that a login storm leaves CPU time for other work.
        let mut pause = boottime_now().since(began);
        if let Err(error) = deleted.unwrap_or_else(|error| Err(io::Error::other(error))) {
            warn!(%error, "cannot delete the conntrack entries of ended sessions; retrying");
            lock(stale).merge(pending);
            pause = RETRY_PAUSE;
            changed.notify_one();
        }
        tokio::time::sleep(pause).await;
    }
}

/// Deletes the flows from and to these sessions. Blocks.
pub(crate) fn delete_flows_of(sessions: &[IndexedSession]) -> io::Result<()> {
    let mut stale = StaleFlows::default();
    for session in sessions {
        stale.released.add(session);
    }
    delete_stale(&stale)
}

fn delete_stale(stale: &StaleFlows) -> io::Result<()> {
    delete_if(|Entry { sent, .. }| {
        stale.matches(mapped(sent.source.ip()), mapped(sent.destination.ip()))
    })
}

/// Scans the conntrack table and deletes the stale flows.
pub(super) fn delete_if(is_stale: impl Fn(&Entry) -> bool) -> io::Result<()> {
    let socket = open_socket()?;
    super::for_each_flow(
        wire::ALL,
        |body| deletion(body, &is_stale),
        |deletions| {
            if !deletions.is_empty() {
                // No acknowledgement is requested: a flow may have expired already.
                send(socket.as_raw_fd(), &deletions.concat(), MsgFlags::empty())?;
            }
            Ok(ControlFlow::Continue(()))
        },
    )
}

/// Returns the delete request for a flow, if it is stale.
fn deletion(body: &[u8], is_stale: impl Fn(&Entry) -> bool) -> Option<Vec<u8>> {
    let attributes = body.get(GENERIC_BYTES..)?;
    let entry = Entry::read(attributes)?;
    if !is_stale(&entry) {
        return None;
    }
    // Match on the ID too: a new flow may have reused the tuple.
    let key = Attributes(attributes).filter(|(kind, ..)| [CTA_TUPLE_ORIG, CTA_ID].contains(kind));
    Some(wire::delete(body[0], &key.map(|(.., whole)| whole).collect::<Vec<_>>().concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flow_is_stale_if_its_subscriber_left_or_it_predates_the_subscriber() {
        let ip = |text: &str| mapped(text.parse().unwrap());
        let net = |address, len| Ipv6Net::around(ip(address), len).unwrap();
        let stale = StaleFlows {
            // An address and a network routed to it.
            released: Networks([net("100.64.0.7", 128), net("198.51.100.0", 120)].into()),
            assigned: Networks([net("2001:db8:7::", 56), net("100.64.0.9", 128)].into()),
        };
        let rows = [
            ("100.64.0.7", "192.0.2.1", true),
            ("192.0.2.1", "100.64.0.7", true),
            ("198.51.100.77", "192.0.2.1", true),
            ("198.51.101.77", "192.0.2.1", false),
            ("100.64.0.8", "192.0.2.1", false),
            ("192.0.2.1", "100.64.0.9", true),
            ("100.64.0.9", "192.0.2.1", false),
            ("2001:db8::1", "2001:db8:7:ff::1", true),
            ("2001:db8::1", "2001:db8:7:100::1", false),
        ];
        for (from, to, want) in rows {
            assert_eq!(stale.matches(ip(from), ip(to)), want, "{from} to {to}");
        }
    }
}
