//! The names of DHCP clients. A name belongs to who had it first, and one that somebody else has made is never touched. RFC 4703.

use super::server::Server;
use super::wire::{self, A, AAAA, ALL, DHCID, PTR, Record};
use api::types::config::{DdnsConfig, is_within};
use model::{MacAddr, Session, SessionId, SessionKind, Tick};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, VecDeque};
use std::net::Ipv4Addr;

/// Longest part of a name, in octets. RFC 1035 §2.3.4.
const LABEL_OCTETS_MAX: usize = 63;
/// Names by which other machines find their proxy or router.
const RESERVED: [&str; 3] = ["wpad", "isatap", "localhost"];
/// Changes that wait: twice all sessions. The oldest give way.
const WAITING_MAX: usize = 200_000;

/// What a lease has in the zones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    label: String,
    address: Ipv4Addr,
    mac: MacAddr,
}

/// The first part of what a client calls itself, as a part of a name.
fn label(hostname: &str) -> Option<String> {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let first = hostname.split('.').next()?.chars().map(plain).take(LABEL_OCTETS_MAX);
    let label = first.collect::<String>().trim_matches('-').to_owned();
    (!label.is_empty() && !RESERVED.contains(&label.as_str())).then_some(label)
}

/// What tells whose a name is: a digest of hardware address and name. RFC 4701 §3.3, §3.5.
fn dhcid(mac: MacAddr, name: &str) -> Vec<u8> {
    const ETHERNET: u8 = 1;
    let digest = Sha256::digest([&[ETHERNET][..], &mac.0, &wire::name(name)].concat());
    [&[0, 0, 1][..], &digest].concat()
}

impl Entry {
    pub(super) fn of(session: &Session) -> Option<Self> {
        let SessionKind::Dhcp(lease) = &session.kind else { return None };
        let label = label(&lease.hostname).filter(|_| !session.waits_for_dhcp())?;
        Some(Self { label, address: session.address, mac: session.attachment.mac })
    }

    /// The name of its address, if the reverse zone has that.
    fn reverse(&self, config: &DdnsConfig) -> Option<String> {
        let [a, b, c, d] = self.address.octets();
        let name = format!("{d}.{c}.{b}.{a}.in-addr.arpa");
        let zone = &config.reverse_zone_v4;
        (!zone.is_empty() && is_within(&name, zone)).then_some(name)
    }

    /// RFC 4703 §5.3, §5.4.
    async fn add(&self, server: &mut Server, config: &DdnsConfig) -> Result<(), String> {
        let (zone, ttl) = (&config.forward_zone, config.ttl);
        let name = format!("{}.{zone}", self.label);
        let (id, address) =
            (dhcid(self.mac, &name), Record::add(&name, A, ttl, &self.address.octets()));
        let new = [address.clone(), Record::add(&name, DHCID, ttl, &id)];
        let again = [Record::clear(&name, A), address];
        let is_ours = server.update(zone, &[Record::lacks(&name, ALL)], &new).await?
            || server.update(zone, &[Record::has(&name, DHCID, &id)], &again).await?;
        if !is_ours {
            tracing::debug!(name, mac = %self.mac, "a client gets no name: somebody else has it");
        } else if let Some(back) = self.reverse(config) {
            let pointer =
                [Record::clear(&back, PTR), Record::add(&back, PTR, ttl, &wire::name(&name))];
            server.update(&config.reverse_zone_v4, &[], &pointer).await?;
        }
        Ok(())
    }

    /// RFC 4703 §5.5.
    async fn remove(&self, server: &mut Server, config: &DdnsConfig) -> Result<(), String> {
        let zone = &config.forward_zone;
        let name = format!("{}.{zone}", self.label);
        let ours = Record::has(&name, DHCID, &dhcid(self.mac, &name));
        let address = Record::remove(&name, A, &self.address.octets());
        if server.update(zone, std::slice::from_ref(&ours), &[address]).await? {
            let is_bare = [ours, Record::lacks(&name, A), Record::lacks(&name, AAAA)];
            server.update(zone, &is_bare, &[Record::clear(&name, ALL)]).await?;
        }
        if let Some(back) = self.reverse(config) {
            let pointer = Record::remove(&back, PTR, &wire::name(&name));
            server.update(&config.reverse_zone_v4, &[], &[pointer]).await?;
        }
        Ok(())
    }
}

/// A change of the zones. Each can be made twice.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Job {
    Add(Entry),
    Remove(Entry),
}

/// The names that leases have, and what the server is still to be told.
#[derive(Debug, Default)]
pub(super) struct Names {
    known: BTreeMap<SessionId, Entry>,
    /// In order, each with the time from which it waits.
    waiting: VecDeque<(Tick, Job)>,
}

impl Names {
    fn push(&mut self, job: Job, now: Tick) {
        if self.waiting.len() == WAITING_MAX {
            self.waiting.pop_front();
        }
        self.waiting.push_back((now, job));
    }

    /// Notes what a session has now; most changes, such as renewals, leave that as it is.
    pub(super) fn set(&mut self, id: SessionId, entry: Option<Entry>, now: Tick) {
        if self.known.get(&id) == entry.as_ref() {
            return;
        }
        if let Some(former) = self.known.remove(&id) {
            self.push(Job::Remove(former), now);
        }
        if let Some(entry) = entry {
            self.known.insert(id, entry.clone());
            self.push(Job::Add(entry), now);
        }
    }

    /// Notes what all sessions have, and has the server told all of it anew, after what is to go.
    pub(super) fn set_all(&mut self, all: BTreeMap<SessionId, Entry>, now: Tick) {
        self.waiting.retain(|(_, job)| matches!(job, Job::Remove(_)));
        for (id, former) in std::mem::take(&mut self.known) {
            if all.get(&id) != Some(&former) {
                self.push(Job::Remove(former), now);
            }
        }
        all.into_iter().for_each(|(id, entry)| self.set(id, Some(entry), now));
    }

    /// Forgets what another node has surely done.
    pub(super) fn forget_before(&mut self, time: Tick) {
        let done = self.waiting.partition_point(|(since, _)| *since < time);
        self.waiting.drain(..done);
    }

    /// Makes so many changes at most; returns whether more wait. One that fails stays the next.
    pub(super) async fn tell(
        &mut self,
        most: usize,
        server: &mut Server,
        config: &DdnsConfig,
    ) -> Result<bool, String> {
        for _ in 0..most {
            match self.waiting.front() {
                Some((_, Job::Add(entry))) => entry.add(server, config).await?,
                Some((_, Job::Remove(entry))) => entry.remove(server, config).await?,
                None => return Ok(false),
            }
            self.waiting.pop_front();
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::Engine as _;

    #[test]
    fn the_identifier_is_that_of_the_standards_example() {
        // RFC 4701 §3.6.
        let id = dhcid(MacAddr([1, 2, 3, 4, 5, 6]), "client.example.com");
        let id = base64::engine::general_purpose::STANDARD.encode(id);
        assert_eq!(id, "AAABxLmlskllE0MVjd57zHcWmEH3pCQ6VytcKD//7es/deY=");
    }

    #[test]
    fn what_clients_call_themselves_becomes_one_part_of_a_name_or_none() {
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
    fn a_node_that_takes_over_removes_what_has_ended_of_late_and_adds_all_that_is_there() {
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
        assert_eq!(names.waiting.len(), 4, "a renewal is no change");
        names.set(SessionId(2), None, at(6));
        names.forget_before(at(5));
        names.set_all([(SessionId(3), entry("stays"))].into(), at(7));
        let jobs: Vec<_> = names.waiting.into_iter().map(|(_, job)| job).collect();
        assert_eq!(jobs, [Job::Remove(entry("late")), Job::Add(entry("stays"))]);
    }
}
