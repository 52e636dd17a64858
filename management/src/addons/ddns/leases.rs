//! DNS names of DHCP clients, with conflict resolution per RFC 4703: a name belongs to its first client, and names
//! created by others are never modified.

use super::server::{Server, UpdateError};
use super::wire::{self, A, AAAA, ALL, DHCID, PTR, Record};
use api::types::config::{DdnsConfig, is_within};
use model::{MacAddr, Session, SessionId, SessionKind, Tick};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, VecDeque};
use std::net::Ipv4Addr;

/// Maximum length of a label. RFC 1035 §2.3.4.
const LABEL_OCTETS_MAX: usize = 63;
/// Names that hosts use to discover their proxy or router.
const RESERVED: [&str; 3] = ["wpad", "isatap", "localhost"];
/// Queue limit: twice the maximum number of sessions. The oldest updates are dropped first.
const QUEUE_MAX: usize = 200_000;

/// The DNS data of a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    label: String,
    address: Ipv4Addr,
    mac: MacAddr,
}

/// Sanitizes the first label of a client's hostname; `None` if it is empty or reserved.
fn label(hostname: &str) -> Option<String> {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let first = hostname.split('.').next()?.chars().map(plain).take(LABEL_OCTETS_MAX);
    let label = first.collect::<String>().trim_matches('-').to_owned();
    (!label.is_empty() && !RESERVED.contains(&label.as_str())).then_some(label)
}

/// Returns the DHCID data that identifies a name's owner: a digest of MAC address and name. RFC 4701 §3.3, §3.5.
fn dhcid(mac: MacAddr, name: &str) -> Vec<u8> {
    const ETHERNET: u8 = 1;
    let digest = Sha256::digest([&[ETHERNET][..], &mac.0, &wire::name(name)].concat());
    [&[0, 0, 1][..], &digest].concat()
}

impl Entry {
    pub(super) fn of(session: &Session) -> Option<Self> {
        let SessionKind::Dhcp(lease) = &session.kind else { return None };
        // The client has no DHCPv4 lease yet: its IPv4 address is only reserved.
        if session.waits_for_dhcp() {
            return None;
        }
        let label = label(&lease.hostname)?;
        Some(Self { label, address: session.address, mac: session.attachment.mac })
    }

    /// Returns the PTR name of the address, if it is in the reverse zone.
    fn reverse(&self, config: &DdnsConfig) -> Option<String> {
        let [a, b, c, d] = self.address.octets();
        let name = format!("{d}.{c}.{b}.{a}.in-addr.arpa");
        let zone = &config.reverse_zone_v4;
        (!zone.is_empty() && is_within(&name, zone)).then_some(name)
    }

    /// Adds the A, DHCID and PTR records. RFC 4703 §5.3, §5.4.
    async fn add(&self, server: &mut Server, config: &DdnsConfig) -> Result<(), UpdateError> {
        let zone = &config.forward_zone;
        let ttl = config.ttl;
        let name = format!("{}.{zone}", self.label);
        let id = dhcid(self.mac, &name);
        let address = Record::add(&name, A, ttl, &self.address.octets());
        let new = [address.clone(), Record::add(&name, DHCID, ttl, &id)];
        let replace = [Record::clear(&name, A), address];

        // Take the name if it is unused. Otherwise replace its address, but only if its DHCID is this client's.
        let is_ours = server.update_or_skip(zone, &[Record::lacks(&name, ALL)], &new).await?
            || server.update_or_skip(zone, &[Record::has(&name, DHCID, &id)], &replace).await?;
        if !is_ours {
            tracing::debug!(name, mac = %self.mac, "DNS name not registered: it belongs to another client");
        } else if let Some(ptr_name) = self.reverse(config) {
            let pointer = [
                Record::clear(&ptr_name, PTR),
                Record::add(&ptr_name, PTR, ttl, &wire::name(&name)),
            ];
            server.update_or_skip(&config.reverse_zone_v4, &[], &pointer).await?;
        }
        Ok(())
    }

    /// Removes the records if this client owns them. RFC 4703 §5.5.
    async fn remove(&self, server: &mut Server, config: &DdnsConfig) -> Result<(), UpdateError> {
        let zone = &config.forward_zone;
        let name = format!("{}.{zone}", self.label);
        let ours = Record::has(&name, DHCID, &dhcid(self.mac, &name));
        let address = Record::remove(&name, A, &self.address.octets());
        if server.update_or_skip(zone, std::slice::from_ref(&ours), &[address]).await? {
            // Delete the name with its DHCID, unless it still has another address.
            let is_bare = [ours, Record::lacks(&name, A), Record::lacks(&name, AAAA)];
            server.update_or_skip(zone, &is_bare, &[Record::clear(&name, ALL)]).await?;
        }
        if let Some(ptr_name) = self.reverse(config) {
            let pointer = Record::remove(&ptr_name, PTR, &wire::name(&name));
            server.update_or_skip(&config.reverse_zone_v4, &[], &[pointer]).await?;
        }
        Ok(())
    }
}

/// An idempotent DNS update.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Job {
    Add(Entry),
    Remove(Entry),
}

/// The DNS names of all leases and the queue of unsent updates.
#[derive(Debug, Default)]
pub(super) struct Names {
    entries: BTreeMap<SessionId, Entry>,
    /// Unsent updates, oldest first, with the time at which each was queued.
    queue: VecDeque<(Tick, Job)>,
}

impl Names {
    fn push(&mut self, job: Job, now: Tick) {
        if self.queue.len() == QUEUE_MAX {
            self.queue.pop_front();
        }
        self.queue.push_back((now, job));
    }

    /// Sets a session's entry and queues the updates. Most session changes, such as renewals, need none.
    pub(super) fn set(&mut self, id: SessionId, entry: Option<Entry>, now: Tick) {
        if self.entries.get(&id) == entry.as_ref() {
            return;
        }
        if let Some(old) = self.entries.remove(&id) {
            self.push(Job::Remove(old), now);
        }
        if let Some(entry) = entry {
            self.entries.insert(id, entry.clone());
            self.push(Job::Add(entry), now);
        }
    }

    /// Replaces all entries and queues all of them again, after the pending removals.
    pub(super) fn set_all(&mut self, all: BTreeMap<SessionId, Entry>, now: Tick) {
        self.queue.retain(|(_, job)| matches!(job, Job::Remove(_)));
        for (id, old) in std::mem::take(&mut self.entries) {
            if all.get(&id) != Some(&old) {
                self.push(Job::Remove(old), now);
            }
        }
        for (id, entry) in all {
            self.set(id, Some(entry), now);
        }
    }

    /// Drops updates queued before `time`, which the active node has sent by now.
    pub(super) fn forget_before(&mut self, time: Tick) {
        let done = self.queue.partition_point(|(since, _)| *since < time);
        self.queue.drain(..done);
    }

    /// Sends up to `max` updates; returns whether more may be queued. A failed update stays at the front.
    pub(super) async fn send(
        &mut self,
        max: usize,
        server: &mut Server,
        config: &DdnsConfig,
    ) -> Result<bool, UpdateError> {
        for _ in 0..max {
            match self.queue.front() {
                Some((_, Job::Add(entry))) => entry.add(server, config).await?,
                Some((_, Job::Remove(entry))) => entry.remove(server, config).await?,
                None => return Ok(false),
            }
            self.queue.pop_front();
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::Engine as _;

    #[test]
    fn dhcid_matches_the_rfc_4701_example() {
        // RFC 4701 §3.6.
        let id = dhcid(MacAddr([1, 2, 3, 4, 5, 6]), "client.example.com");
        let id = base64::engine::general_purpose::STANDARD.encode(id);
        assert_eq!(id, "AAABxLmlskllE0MVjd57zHcWmEH3pCQ6VytcKD//7es/deY=");
    }

    #[test]
    fn hostnames_are_sanitized_to_one_label() {
        let long = "x".repeat(200);
        for (hostname, want) in [
            ("FRITZ!Box 7590", Some("fritz-box-7590")),
            ("www.bank.example", Some("www")),
            ("_sip\0", Some("sip")),
            (&long, Some(&long[..63])),
            ("WPAD", None),
            ("*", None),
            ("", None),
        ] {
            assert_eq!(label(hostname).as_deref(), want, "{hostname:?}");
        }
    }

    #[test]
    fn a_takeover_removes_recently_ended_leases_and_adds_all_current_ones() {
        let entry = |label: &str| Entry {
            label: label.to_owned(),
            address: Ipv4Addr::LOCALHOST,
            mac: MacAddr([2; 6]),
        };
        let (mut names, at) = (Names::default(), Tick::from_ms);
        for (ms, id, label) in
            [(1, 1, Some("old")), (2, 1, None), (3, 2, Some("late")), (4, 3, Some("stays"))]
        {
            names.set(SessionId(id), label.map(entry), at(ms));
        }
        names.set(SessionId(3), Some(entry("stays")), at(5));
        assert_eq!(names.queue.len(), 4, "a renewal queues no update");
        names.set(SessionId(2), None, at(6));
        names.forget_before(at(5));
        names.set_all([(SessionId(3), entry("stays"))].into(), at(7));
        let jobs: Vec<_> = names.queue.into_iter().map(|(_, job)| job).collect();
        assert_eq!(jobs, [Job::Remove(entry("late")), Job::Add(entry("stays"))]);
    }
}
