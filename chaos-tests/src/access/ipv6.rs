//! Dual-stack checks: SLAAC, DHCPv6 addresses and prefix delegation, for PPPoE and IPoE subscribers and for third-party
//! clients.

use super::checks::{Checks, until};
use super::clients::is_installed;
use super::dhclient6::{Dhclient6, ping6};
use super::{DHCP, PPPOE, Site};
use crate::lab::cluster::eventually;
use crate::lab::subscribers::{Addresses, Ipv6State, SOURCES};
use anyhow::{Context as _, Result, ensure};
use api::types::{SubscriberQuery, config::Ipv6Config};
use dataplane::boottime_now;
use model::Tick;
use std::net::Ipv6Addr;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

const SECTION: &str = "ipv6";
const FLOW: Duration = Duration::from_secs(10);
/// Half the lease time, plus retries.
const RENEW: Duration = Duration::from_secs(20);
const KINDS: [(&str, Range<usize>); 2] = [("PPPoE", 0..PPPOE), ("DHCP", PPPOE..PPPOE + DHCP)];

/// The IPv6 settings of a pool, with its own networks for each `n` up to 15.
pub(crate) fn config(n: u8) -> Ipv6Config {
    Ipv6Config {
        links: Some(format!("2001:db8:6{n:x}00::/40").into()),
        addresses: Some(format!("2001:db8:0:6{n:x}::/64").into()),
        delegated: Some(format!("2001:db8:7{n:x}00::/40").into()),
        delegated_len: 56,
        dns: vec!["2001:db8:ffff::53".into()],
    }
}

/// Fails unless each address carried traffic in both directions after `since`.
pub(crate) fn flows(seen: &Ipv6State, since: Tick) -> Result<()> {
    for (n, address) in seen.addresses().into_iter().enumerate() {
        let source = SOURCES[n];
        ensure!(address.is_some(), "no address from {source}");
        ensure!(seen.up[n].last() > since, "no upstream traffic ({source})");
        ensure!(seen.down[n].last() > since, "no downstream traffic ({source})");
    }
    Ok(())
}

impl Site {
    fn ipv6_of(&self, i: usize) -> &Ipv6State {
        &self.lab.subscribers.shared().seen[i].ipv6
    }

    /// Runs the initial IPv6 checks and starts `dhclient -6`.
    pub(super) async fn check_ipv6_first(&mut self, checks: &mut Checks) {
        self.check_ipv6(checks, "after connecting").await;
        for (service, range) in KINDS {
            let found = self.shown(range.start).await;
            checks.note(SECTION, &format!("the API shows it: {service}"), found);
            let found = self.spoofed(range.start).await;
            checks.note(SECTION, &format!("spoofed sources are dropped: {service}"), found);
        }
        for (is_routed, path) in [(false, "directly"), (true, "through dhcrelay")] {
            let host = self.clients.iter().find(|host| host.is_routed == is_routed);
            let name = format!("dhclient -6 starts {path}");
            match host.filter(|_| is_installed("dhclient")).map(|h| Dhclient6::start(h.namespace()))
            {
                Some(Ok(client)) => self.dhclient6.push((client, path)),
                Some(Err(error)) => checks.note(SECTION, &name, Err(error)),
                None => checks.skip(SECTION, &name, "no DHCPv4 client host is available"),
            }
        }
        self.check_dhclient6(checks, "after connecting").await;
    }

    /// Checks that IPv6 works with unchanged addresses. Call it first after a failover, because it also measures the
    /// outage.
    pub(super) async fn check_ipv6(&mut self, checks: &mut Checks, when: &str) {
        for (service, range) in KINDS {
            let since = boottime_now();
            let found = until("IPv6 both ways", FLOW, || {
                range.clone().try_for_each(|i| {
                    flows(self.ipv6_of(i), since).with_context(|| format!("subscriber {i}"))
                })
            });
            let found = found.await;
            let found = found.map(|()| self.longest_gap(range));
            checks.note(SECTION, &format!("{service} flows both ways: {when}"), found);
        }
        let now: Vec<Addresses> = (0..PPPOE + DHCP).map(|i| self.ipv6_of(i).addresses()).collect();
        if self.ipv6.is_empty() {
            self.ipv6 = now;
        } else {
            let changed = now.iter().zip(&self.ipv6).filter(|(now, before)| now != before).count();
            let same = if changed == 0 {
                Ok(format!("{} subscribers", now.len()))
            } else {
                Err(anyhow::anyhow!("{changed} subscribers changed address"))
            };
            checks.note(SECTION, &format!("all addresses are unchanged: {when}"), same);
        }
        for host in self.clients.iter().filter(|host| !host.is_routed) {
            let found =
                eventually("the ping succeeds", FLOW, || async { ping6(host.namespace(), &[]) })
                    .await;
            let name = format!("the host of {} pings with its own address: {when}", host.name());
            checks.note(SECTION, &name, found.map(|()| String::new()));
        }
    }

    fn longest_gap(&self, range: Range<usize>) -> String {
        let (now, count) = (boottime_now(), range.len());
        let gap = range.map(|i| self.ipv6_of(i).silence(now)).max().unwrap_or_default().as_millis();
        format!("{count} subscribers with {} addresses each, longest gap {gap} ms", SOURCES.len())
    }

    /// Checks that the API shows the subscriber's addresses and finds the session by a delegated address.
    async fn shown(&self, i: usize) -> Result<String> {
        let [link, address, behind] = self.ipv6_of(i).addresses();
        let shown = self.detail_of(i).await?;
        let ipv6 = shown.ipv6.context("the session has no IPv6")?;
        let covers = |net: Option<model::Ipv6Net>, address: Option<Ipv6Addr>| {
            net.zip(address).is_some_and(|(net, address)| net.contains(address))
        };
        ensure!(covers(ipv6.link, link), "{link:?} is not in {ipv6:?}");
        ensure!(ipv6.address == address, "{address:?} is not in {ipv6:?}");
        ensure!(covers(ipv6.delegated, behind), "{behind:?} is not in {ipv6:?}");
        let query = SubscriberQuery { ipv6: behind, ..SubscriberQuery::default() };
        let found = self.find(&query).await?.context("not found by its delegated prefix")?;
        ensure!(found.id == shown.id, "{behind:?} matches session {}", found.id);
        Ok(ipv6.delegated.map(|net| net.to_string()).unwrap_or_default())
    }

    /// Sends from a neighbour's addresses and checks that the packets are dropped.
    async fn spoofed(&self, i: usize) -> Result<String> {
        let sources = self.ipv6_of(i + 1).addresses();
        let before = self.dropped_spoofed().await?;
        for source in sources.into_iter().flatten() {
            self.lab.subscribers.spoof(i, source);
        }
        let dropped = eventually("the node drops them", FLOW, || async {
            let dropped = self.dropped_spoofed().await? - before;
            ensure!(usize::try_from(dropped)? >= SOURCES.len(), "{dropped} dropped");
            Ok(dropped)
        })
        .await?;
        let arrived = self.lab.subscribers.shared().spoofed.load(Ordering::Relaxed);
        ensure!(arrived == 0, "{arrived} reached the core");
        Ok(format!("{dropped} packets"))
    }

    async fn dropped_spoofed(&self) -> Result<u64> {
        const LINE: &str = r#"tandem_dataplane_dropped_total{reason="spoofed_source"} "#;
        let owner = self.lab.cluster.owner().await?;
        let metrics = self.lab.cluster.client(owner).metrics().await?;
        let count = metrics.lines().find_map(|line| line.strip_prefix(LINE));
        Ok(count.context("no such metric")?.trim().parse()?)
    }

    /// Checks that the new active node renews every subscriber's DHCPv6 leases.
    pub(super) async fn check_ipv6_renews(&self, checks: &mut Checks) {
        let bound = |i: usize| self.ipv6_of(i).bound.load(Ordering::Acquire);
        let before: Vec<u64> = (0..PPPOE + DHCP).map(bound).collect();
        let found = until("all subscribers have renewed", RENEW, || {
            let waiting = before.iter().enumerate().filter(|(i, had)| bound(*i) <= **had).count();
            ensure!(waiting == 0, "{waiting} have not renewed");
            Ok(())
        });
        let found = found.await.map(|()| format!("{} subscribers", before.len()));
        checks.note(SECTION, "DHCPv6 leases are renewed at the new active node", found);
        self.check_dhclient6(checks, "after the failover").await;
    }

    /// Checks that `dhclient -6` binds or renews, and that its delegated prefix reaches the target.
    async fn check_dhclient6(&self, checks: &mut Checks, when: &str) {
        let before: Vec<_> = self.dhclient6.iter().map(|(client, _)| client.answers()).collect();
        for ((client, path), before) in self.dhclient6.iter().zip(before) {
            let found = eventually("dhclient has leases and can ping", RENEW, || async {
                ensure!(client.answers() > before, "no reply; events: {:?}", client.events());
                client.ping()
            });
            let name = format!("dhclient -6 has an address and a routed prefix {path}: {when}");
            checks.note(SECTION, &name, found.await);
        }
    }
}
