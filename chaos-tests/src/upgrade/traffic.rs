//! Checks from the subscribers' side: sessions, traffic, logins, a ban and a firewall rule.

use super::writes::Commit;
use super::{DHCP, PPPOE, Site, TIMEOUT, WITNESS};
use crate::access::checks::{Checks, until};
use crate::lab::cluster::{DATA_NODES, eventually};
use crate::lab::subscribers::{Addresses, Mark, SubscriberState};
use anyhow::{Context as _, Result, bail, ensure};
use api::ReadLevel;
use api::types::{ClusterStatus, SubscriberQuery};
use dataplane::boottime_now;
use model::{BanScope, Ipv4Net, Revision, SessionId, Tick};
use serde_json::json;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

/// A PPPoE and a DHCP subscriber that log in again after each step.
const RETURNING: [usize; 2] = [0, PPPOE];
const BANNED: usize = 1;
/// The subscribers that firewall rules block.
const FILTERED_PPPOE: usize = 2;
const FILTERED_DHCP: usize = PPPOE + 1;
/// The prefix length of the lab's pools.
const POOL_PREFIX_LEN: u8 = 16;
/// Time without a probe after which a subscriber counts as blocked.
const SILENCE: Duration = Duration::from_secs(1);

/// A subscriber whose IPv4 packets must not reach the core.
pub(super) struct Blocked {
    subscriber: usize,
    by: &'static str,
    /// Arrival of its last probe.
    last: Tick,
}

/// The subscribers' state before a step.
pub(super) struct Before {
    sessions: Mark,
    /// IPv6 addresses, and the IPv4 address and port that the core sees.
    addresses: Vec<(Addresses, Option<SocketAddrV4>)>,
}

impl Site {
    fn seen(&self, subscriber: usize) -> &SubscriberState {
        &self.lab.subscribers.shared().seen[subscriber]
    }

    fn address(&self, subscriber: usize) -> Result<Ipv4Addr> {
        self.seen(subscriber).address().with_context(|| format!("{subscriber} has no address"))
    }

    /// The subscribers that are not blocked.
    fn served(&self) -> impl Iterator<Item = usize> {
        (0..PPPOE + DHCP).filter(|i| self.blocked.iter().all(|blocked| blocked.subscriber != *i))
    }

    /// Bans one subscriber and, if the kernel can load firewall rules, blocks two others with them.
    pub(super) async fn block_subscribers(&mut self, checks: &mut Checks) -> Result<()> {
        let banned = Ipv4Net::host(self.address(BANNED)?);
        let ban = async |c: &client::Client| c.ban(banned, BanScope::All, true).await;
        self.lab.cluster.request_with_retry("the ban is stored", ban).await?;
        self.wait_blocked(BANNED, "a ban").await?;

        // A rule does not affect open flows, so both subscribers need a new session. The DHCP subscriber keeps its
        // address, but the PPPoE subscriber may get any address of its pool.
        let dhcp = self.address(FILTERED_DHCP)?;
        let pool = Ipv4Net::around(self.address(FILTERED_PPPOE)?, POOL_PREFIX_LEN);
        let pool = pool.context("no network")?;
        if let Commit::Refused(why) = self.block_new_flows(&[pool, Ipv4Net::host(dhcp)]).await? {
            checks.skip("start", "a firewall rule", &why);
            return Ok(());
        }
        self.wait_programmed().await?;
        self.log_in_again(&[FILTERED_PPPOE]).await?;
        // A DHCPRELEASE would not do: the session outlives it for the sake of its DHCPv6 lease.
        self.replace_session(dhcp).await?;

        let addresses = [self.address(FILTERED_PPPOE)?, dhcp].map(Ipv4Net::host);
        if let Commit::Refused(why) = self.block_new_flows(&addresses).await? {
            bail!("the rules for {addresses:?} were refused: {why}");
        }
        self.wait_blocked(FILTERED_PPPOE, "a firewall rule for PPPoE").await?;
        self.wait_blocked(FILTERED_DHCP, "a firewall rule for DHCP").await
    }

    /// Disconnects a DHCP subscriber as an operator would, and waits until its traffic has started a new session.
    async fn replace_session(&self, address: Ipv4Addr) -> Result<()> {
        let old = self.session_at(address).await?;
        self.lab.cluster.request(async |c| c.disconnect(old).await).await?;
        eventually("the subscriber has a new session", TIMEOUT, || async {
            ensure!(self.session_at(address).await? != old, "session {old} continues");
            Ok(())
        })
        .await
    }

    async fn session_at(&self, address: Ipv4Addr) -> Result<SessionId> {
        let query = SubscriberQuery { ip: Some(address), ..SubscriberQuery::default() };
        let client = self.lab.cluster.client(WITNESS);
        let found = client.subscribers(&query, ReadLevel::Linearizable).await?.data.sessions;
        let session = found.first().with_context(|| format!("{address} has no session"))?;
        Ok(session.id)
    }

    /// Waits until the data nodes have the running configuration in their kernels, which a commit does not wait for.
    async fn wait_programmed(&self) -> Result<()> {
        let cluster = &self.lab.cluster;
        let version = Revision(cluster.client(WITNESS).config().await?.data.version);
        let is_programmed = |status: &ClusterStatus| {
            let nodes = status.groups.iter().flat_map(|group| &group.nodes);
            nodes.filter(|node| node.programmed_revision >= Some(version)).count() == DATA_NODES
        };
        cluster.wait("the kernels have the rules", TIMEOUT, is_programmed).await?;
        Ok(())
    }

    async fn block_new_flows(&self, networks: &[Ipv4Net]) -> Result<Commit> {
        let mut rules = json!({});
        for (i, network) in networks.iter().enumerate() {
            // Both directions, or the upstream probes would pass as replies.
            let network = network.to_string();
            rules[format!("from-{i}")] = json!({ "action": "block", "src_addr": network });
            rules[format!("to-{i}")] = json!({ "action": "block", "dst_addr": network });
        }
        self.writers.commit(WITNESS, "firewall.rules", rules).await
    }

    async fn wait_blocked(&mut self, subscriber: usize, by: &'static str) -> Result<()> {
        let up = &self.seen(subscriber).up;
        until(&format!("{by} takes effect"), TIMEOUT, || {
            ensure!(boottime_now().since(up.last()) > SILENCE, "the probes pass");
            Ok(())
        })
        .await?;
        let last = up.last();
        self.blocked.push(Blocked { subscriber, by, last });
        Ok(())
    }

    pub(super) fn check_blocked(&self) -> Result<String> {
        for Blocked { subscriber, by, last } in &self.blocked {
            ensure!(self.seen(*subscriber).up.last() == *last, "packets passed {by}");
        }
        Ok(self.blocked.iter().map(|blocked| blocked.by).collect::<Vec<_>>().join(", "))
    }

    /// Waits until each served subscriber carries traffic in both directions, from each of its addresses.
    async fn wait_flowing(&self) -> Result<()> {
        let since = boottime_now();
        until("traffic in both directions", TIMEOUT, || {
            for i in self.served() {
                let SubscriberState { up, down, ipv6, .. } = self.seen(i);
                ensure!(up.last() > since && down.last() > since, "{i} has no IPv4 traffic");
                let mut tracks = ipv6.up.iter().chain(&ipv6.down);
                ensure!(tracks.all(|track| track.last() > since), "{i} has no IPv6 traffic");
            }
            Ok(())
        })
        .await
    }

    pub(super) async fn mark(&self) -> Result<Before> {
        self.wait_flowing().await?;
        let of = |i| (self.seen(i).ipv6.addresses(), self.seen(i).outside());
        let addresses = (0..PPPOE + DHCP).map(of).collect();
        Ok(Before { sessions: self.lab.subscribers.mark(), addresses })
    }

    /// Checks that every subscriber has the same session, addresses and NAT port as `before`, and carries traffic.
    pub(super) async fn check_traffic(&self, before: &Before) -> Result<String> {
        self.wait_flowing().await?;
        let kept = self.lab.subscribers.kept(&before.sessions);
        ensure!(kept.kept == PPPOE + DHCP, "{kept:?}");
        let (now, mut gap) = (boottime_now(), Duration::ZERO);
        for i in self.served() {
            let (seen, (ipv6, outside)) = (self.seen(i), before.addresses[i]);
            ensure!(seen.ipv6.addresses() == ipv6, "{i} has other IPv6 addresses");
            let is_translated = seen.outside().map(|at| *at.ip()) != seen.address();
            ensure!(
                is_translated == self.lab.subscribers.plan().is_private(i),
                "wrong NAT for {i}"
            );
            ensure!(
                seen.outside() == outside,
                "{i} came from {outside:?} and now comes from {:?}",
                seen.outside()
            );
            gap = gap.max(seen.up.silence(now)).max(seen.down.silence(now));
        }
        Ok(format!("{} sessions kept, longest gap {} ms", kept.kept, gap.as_millis()))
    }

    /// Ends a PPPoE session and a DHCP lease, and checks that both subscribers get new ones.
    pub(super) async fn check_logins(&self) -> Result<String> {
        self.log_in_again(&RETURNING).await?;
        self.wait_flowing().await?;
        Ok("PPPoE and DHCP".to_owned())
    }

    pub(super) async fn log_in_again(&self, returning: &[usize]) -> Result<()> {
        let subscribers = &self.lab.subscribers;
        for &i in returning {
            subscribers.disconnect(i);
            until("the subscriber is offline", TIMEOUT, || {
                ensure!(self.seen(i).address().is_none(), "{i} has an address");
                Ok(())
            })
            .await?;
        }
        for &i in returning {
            subscribers.connect(i);
            until("the subscriber is online", TIMEOUT, || self.address(i).map(drop)).await?;
        }
        Ok(())
    }
}
