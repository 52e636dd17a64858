//! Subscriber traffic, and the comparison of what is billed with what was forwarded.

use crate::cluster::Cluster;
use crate::subscribers::Subscribers;
use anyhow::{Result, ensure};
use dataplane::Counters;
use model::{Epoch, GroupId, SessionId};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use subscribers::counters::INTERVAL as REPORT_INTERVAL;

pub(crate) const INTERVAL_MS: u128 = 100;
/// Bytes that each subscriber sends in an interval.
const BYTES: u64 = 1_000;
/// Time for a counter report to reach the other nodes.
const REPORT_DELAY: Duration = Duration::from_millis(200);

type Account = String;

struct Packet {
    at: Duration,
    session: SessionId,
    /// Whether the session had RADIUS accounting then.
    is_accounted: bool,
    /// Whether it is the first after a failover. It may be lost if its session ends before the former node has reported.
    is_first: bool,
}

impl Packet {
    fn is_safe(&self, at_risk: &Range<Duration>) -> bool {
        !self.is_first && !at_risk.contains(&self.at)
    }
}

#[derive(Default)]
pub(crate) struct Billing {
    forwarded: BTreeMap<Account, Vec<Packet>>,
    /// The epoch of each group when traffic was last sent.
    epochs: BTreeMap<GroupId, Epoch>,
    /// Traffic from this time on may be lost, until the cluster has recovered.
    at_risk_since: Option<Duration>,
    /// When the cluster had recovered, and what was billed then.
    recovered: (Duration, BTreeMap<Account, u64>),
}

impl Billing {
    /// Lets each subscriber send through the node whose fence is open.
    pub(crate) fn forward(&mut self, cluster: &Cluster, subscribers: &Subscribers) {
        let traffic = Counters { bytes_up: BYTES, packets_up: 1, ..Counters::default() };
        let epochs = cluster.state.groups().map(|group| (group.id, group.epoch)).collect();
        let before = std::mem::replace(&mut self.epochs, epochs);
        for session in subscribers.sessions(&cluster.state) {
            let mut open = cluster.forwarding(session.group);
            if open.any(|(_, plane)| plane.raise_counters(session.id, traffic)) {
                let is_first = before.get(&session.group) != self.epochs.get(&session.group);
                let packet = Packet {
                    at: cluster.now,
                    session: session.id,
                    is_accounted: session.is_accounted(),
                    is_first,
                };
                let (account, id) = (session.account(), session.id);
                tracing::debug!(
                    "{account} sends in session {id}; billed {:?}",
                    billed(cluster, account)
                );
                self.forwarded.entry(account.to_owned()).or_default().push(packet);
            }
        }
    }

    /// Records an unplanned fault, which may cost the traffic since the last counter report.
    pub(crate) fn on_fault(&mut self, now: Duration) {
        self.at_risk_since.get_or_insert(now.saturating_sub(REPORT_INTERVAL + REPORT_DELAY));
    }

    /// Records that several nodes lost their memory, which may cost all traffic since the last checkpoint.
    pub(crate) fn on_memory_lost(&mut self) {
        self.at_risk_since = Some(Duration::ZERO);
    }

    pub(crate) fn on_recovered(&mut self, cluster: &Cluster) {
        let billed = |account: &Account| Some((account.clone(), billed(cluster, account)?));
        self.recovered = (cluster.now, self.forwarded.keys().filter_map(billed).collect());
    }

    /// Checks that the RADIUS server has a Start of each session, and a Stop with the bytes of each that has ended.
    fn check_records(&self, cluster: &Cluster, at_risk: &Range<Duration>) -> Result<()> {
        let server = cluster.network.accounting();
        server.check()?;
        ensure!(!server.accounts.is_empty(), "the RADIUS server has no records");
        let running = cluster.state.sessions().filter(|session| session.is_accounted());
        let known = running.map(|session| session.id).chain(server.accounts.keys().copied());
        let mut sent: BTreeMap<_, _> = known.map(|id| (id, 0..=0)).collect();
        for packet in self.forwarded.values().flatten() {
            // Traffic from before the session's Start record may be billed, but need not be.
            if !packet.is_accounted && !sent.contains_key(&packet.session) {
                continue;
            }
            let bytes = sent.entry(packet.session).or_insert(0..=0);
            let must_be_billed = packet.is_accounted && packet.is_safe(at_risk);
            *bytes = bytes.start() + BYTES * u64::from(must_be_billed)..=bytes.end() + BYTES;
        }
        for (id, bytes) in sent {
            let account = server.accounts.get(&id).copied().unwrap_or_default();
            let has_ended = cluster.state.session(id).is_none();
            ensure!(
                account.start.is_some() && account.stop.is_some() == has_ended,
                "session {id} (ended: {has_ended}) has the wrong records: {account:?}"
            );
            ensure!(
                account.stop.is_none_or(|(_, billed)| bytes.contains(&billed.into())),
                "session {id} has {account:?}; {bytes:?} bytes must be billed"
            );
        }
        Ok(())
    }

    /// Checks that nothing is billed twice, and that only traffic at risk is missing.
    pub(crate) fn check(&self, cluster: &Cluster) -> Result<()> {
        let (recovered_at, billed_then) = &self.recovered;
        let at_risk = self.at_risk_since.unwrap_or(*recovered_at)..*recovered_at;
        self.check_records(cluster, &at_risk)?;
        for (account, packets) in &self.forwarded {
            let Some(billed) = billed(cluster, account) else { continue };
            let bytes = |is_meant: &dyn Fn(&&Packet) -> bool| {
                BYTES * packets.iter().filter(is_meant).count() as u64
            };
            let (all, safe) = (bytes(&|_| true), bytes(&|p| p.is_safe(&at_risk)));
            let since =
                billed_then.get(account).map_or(0, |then| then + bytes(&|p| p.at > *recovered_at));
            let least = safe.max(since);
            ensure!(
                (least..=all).contains(&billed),
                "{account} sent {all} bytes and is billed {billed}; at least {least} must be billed"
            );
        }
        Ok(())
    }
}

/// Returns an account's bytes as the API shows them, or `None` while some are not final or have no active node.
fn billed(cluster: &Cluster, account: &str) -> Option<u64> {
    let state = &cluster.state;
    if state.uncounted().any(|record| record.session.account() == account) {
        return None;
    }
    let mut bytes = state.usage_of(account).iter().map(|day| day.octets_up).sum();
    for session in state.sessions().filter(|session| session.account() == account) {
        let (node, _) = cluster.forwarding(session.group).next()?;
        let counted = cluster.member(node)?.traffic.known(session.id).bytes_up;
        bytes += counted.saturating_sub(state.usage_mark(session).octets_up);
    }
    Some(bytes)
}
