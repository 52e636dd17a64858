//! Ends flows that connection tracking knows of the former holders of addresses. Rules let a known flow pass, so that the next holder would
//! go on with it, whatever is blocked for him.

use super::open_socket;
use super::wire::{self, CTA_ID, CTA_TUPLE_IP, CTA_TUPLE_ORIG, GENERIC_OCTETS, find};
use crate::session_table::{Placed, Step};
use crate::sys::clock::boottime_now;
use crate::sys::mutex::lock;
use crate::sys::netlink::Attributes;
use model::Ipv6Net;
use nix::sys::socket::{MsgFlags, send};
use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::ops::ControlFlow;
use std::os::fd::AsRawFd as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tracing::warn;

/// Pause after a look through all flows that failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Networks of sessions, those of IPv4 as mapped addresses. They do not overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Networks(BTreeSet<Ipv6Net>);

impl Networks {
    fn contain(&self, address: Ipv6Addr) -> bool {
        self.0.range(..=Ipv6Net::host(address)).next_back().is_some_and(|net| net.contains(address))
    }

    fn add(&mut self, of: &Placed) {
        self.0.insert(Ipv6Net::host(of.entry.address.to_ipv6_mapped()));
        self.0.extend(of.entry.networks6.iter());
    }
}

/// What is over when sessions have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Over {
    /// Of these, every flow.
    left: Networks,
    /// To these, what others began while nobody was there.
    taken: Networks,
}

impl Over {
    fn add(&mut self, step: &Step) {
        let networks = |placed: &Placed| (placed.entry.address, placed.entry.networks6);
        if step.before.as_ref().map(networks) == step.after.as_ref().map(networks) {
            return;
        }
        step.before.iter().for_each(|before| self.left.add(before));
        step.after.iter().for_each(|after| self.taken.add(after));
    }

    fn merge(&mut self, other: Self) {
        self.left.0.extend(other.left.0);
        self.taken.0.extend(other.taken.0);
    }

    fn is_empty(&self) -> bool {
        self.left.0.is_empty() && self.taken.0.is_empty()
    }

    fn has(&self, from: Ipv6Addr, to: Ipv6Addr) -> bool {
        self.left.contain(from) || self.left.contain(to) || self.taken.contain(to)
    }
}

/// Ends flows in a task of its own: what changes meanwhile shares the next look through all of them.
#[derive(Debug)]
pub(crate) struct Former {
    over: Arc<(Mutex<Over>, Notify)>,
    task: JoinHandle<()>,
}

impl Drop for Former {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Former {
    pub(crate) fn open() -> Self {
        let over = Arc::<(Mutex<Over>, Notify)>::default();
        Self { task: tokio::spawn(run(Arc::clone(&over))), over }
    }

    /// Notes what some steps have ended. To be called when the programs know of them.
    pub(crate) fn note(&self, steps: &[Step]) {
        let (over, changed) = &*self.over;
        let mut over = lock(over);
        steps.iter().for_each(|step| over.add(step));
        changed.notify_one();
    }
}

async fn run(all: Arc<(Mutex<Over>, Notify)>) {
    let (over, changed) = &*all;
    loop {
        changed.notified().await;
        let began = boottime_now();
        let now = std::mem::take(&mut *lock(over));
        // The last look may have had it.
        if now.is_empty() {
            continue;
        }
        let ended = {
            let now = now.clone();
            tokio::task::spawn_blocking(move || end(&now)).await
        };
        // When everybody dials at once, others have a processor for as long as this.
        let mut pause = boottime_now().since(began);
        if let Err(error) = ended.unwrap_or_else(|error| Err(io::Error::other(error))) {
            warn!(%error, "flows of former sessions are not ended yet");
            lock(over).merge(now);
            pause = RETRY_PAUSE;
            changed.notify_one();
        }
        tokio::time::sleep(pause).await;
    }
}

/// Looks through all flows and ends those that are over.
fn end(over: &Over) -> io::Result<()> {
    let socket = open_socket()?;
    super::each(
        wire::ALL,
        |body| deletion(body, over),
        |deletions| {
            if !deletions.is_empty() {
                // Without an answer: one may have ended by itself.
                send(socket.as_raw_fd(), &deletions.concat(), MsgFlags::empty())?;
            }
            Ok(ControlFlow::Continue(()))
        },
    )
}

/// The message that ends a flow, if it is over.
fn deletion(body: &[u8], over: &Over) -> Option<Vec<u8>> {
    let attributes = || Attributes(body.get(GENERIC_OCTETS..).unwrap_or_default());
    let (_, tuple, whole) = attributes().find(|(kind, ..)| *kind == CTA_TUPLE_ORIG)?;
    let mut ends = Attributes(find(tuple, CTA_TUPLE_IP)?).filter_map(|(_, end, _)| address(end));
    let (from, to) = (ends.next()?, ends.next()?);
    // Another flow may have its ends by now, but not its number.
    let (_, _, id) = attributes().find(|(kind, ..)| *kind == CTA_ID)?;
    over.has(from, to).then(|| wire::delete(body[0], &[whole, id].concat()))
}

fn address(octets: &[u8]) -> Option<Ipv6Addr> {
    let ipv4 = <[u8; 4]>::try_from(octets).map(|octets| Ipv4Addr::from(octets).to_ipv6_mapped());
    ipv4.ok().or_else(|| <[u8; 16]>::try_from(octets).ok().map(Ipv6Addr::from))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flow_is_over_when_its_subscriber_left_or_when_it_began_before_its_subscriber_came() {
        let ip = |text: &str| match text.parse().unwrap() {
            std::net::IpAddr::V4(ipv4) => ipv4.to_ipv6_mapped(),
            std::net::IpAddr::V6(ipv6) => ipv6,
        };
        let net = |address, len| Ipv6Net::around(ip(address), len).unwrap();
        let over = Over {
            // An address, and a network behind it.
            left: Networks([net("100.64.0.7", 128), net("198.51.100.0", 120)].into()),
            taken: Networks([net("2001:db8:7::", 56), net("100.64.0.9", 128)].into()),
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
            assert_eq!(over.has(ip(from), ip(to)), want, "{from} to {to}");
        }
    }
}
