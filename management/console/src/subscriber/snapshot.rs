//! Snapshot of everything that the API reports about one subscriber.

use super::rate_drops::Dropping;
use crate::client::{RequestError, User};
use crate::text::url_encode;
use api::types::address::{PoolInfo, PoolList};
use api::types::local_user::{LocalUser, RefusedList, RefusedLogin, UserState};
use api::types::past::{Disturbance, DisturbanceList, PastList, PastSession};
use api::types::policy::{BanInfo, BanList};
use api::types::{ClusterStatus, SessionType, SubscriberDetail, SubscriberList, SubscriberSummary};
use model::{BanScope, Ipv4Net, SessionId};
use std::cmp::Reverse;

/// A router that was refused within this many seconds is assumed to be still retrying.
pub(crate) const RETRY_WINDOW_S: u64 = 900;

/// A subscriber's sessions, customer record, refused logins and ban.
pub(crate) struct Snapshot {
    pub(super) name: String,
    /// `None` while the subscriber is offline.
    pub(super) session: Option<SubscriberDetail>,
    /// The session's download and upload in bit/s.
    pub(super) throughput: Option<(u64, u64)>,
    /// Whether packets are being dropped above a rate limit, once the session has been sampled twice.
    pub(super) dropping: Dropping,
    /// Other sessions with the same username.
    pub(super) others: Vec<SubscriberSummary>,
    /// `None` if there is no local customer record, as with RADIUS-only customers.
    pub(super) customer: Option<LocalUser>,
    /// Sessions that have ended, newest first.
    pub(super) past: Vec<PastSession>,
    /// Refused logins, newest first. For an offline subscriber this includes other usernames from the same MAC address.
    pub(super) refused: Vec<RefusedLogin>,
    pub(super) ban: Option<BanInfo>,
    /// The mass outage in which the last session dropped.
    pub(super) disturbance: Option<Disturbance>,
    pub(super) cluster: Option<ClusterStatus>,
    /// All pools; fetched only for an offline subscriber while the cluster has a problem.
    pub(super) pools: Vec<PoolInfo>,
}

/// Fetches the refused logins that match `search`.
async fn refused(user: &User, search: &str) -> Vec<RefusedLogin> {
    let path = format!("/api/v1/subscribers/refused?limit=1000&search={}", url_encode(search));
    user.get::<RefusedList>(&path).await.map(|list| list.refused).unwrap_or_default()
}

impl Snapshot {
    /// Whether an operator has set a rate for this session alone.
    pub(super) fn has_session_rate(&self) -> bool {
        let sources = self.session.as_ref().and_then(|session| session.sources.as_ref());
        sources
            .is_some_and(|sources| sources.rate_down == "session" || sources.rate_up == "session")
    }

    /// Fetches the snapshot, for the session `wanted` or else the newest one. Refused logins are collected from all
    /// nodes, so for an online subscriber they are fetched only if `lists_refused` is set.
    pub(super) async fn of(
        user: &User,
        name: &str,
        wanted: Option<SessionId>,
        lists_refused: bool,
    ) -> Result<Self, RequestError> {
        let path = format!("/api/v1/subscribers?username={}", url_encode(name));
        let mut others = user.get::<SubscriberList>(&path).await?.sessions;
        // The wanted session sorts first, and the others follow, newest first.
        others.sort_by_key(|one| (Some(one.id) != wanted, Reverse(one.started_at)));
        let session: Option<SubscriberDetail> = match others.first() {
            Some(first) => user.get(&format!("/api/v1/subscribers/{}", first.id)).await.ok(),
            None => None,
        };
        let throughput = others.first().map(|first| (first.bps_out, first.bps_in));
        match &session {
            Some(shown) => others.retain(|one| one.id != shown.id),
            None => others.clear(),
        }
        let mut snapshot = Self {
            name: name.to_owned(),
            session,
            throughput,
            dropping: Dropping::default(),
            others,
            customer: None,
            past: Vec::new(),
            refused: Vec::new(),
            ban: None,
            disturbance: None,
            cluster: None,
            pools: Vec::new(),
        };
        snapshot.fetch_details(user, lists_refused || snapshot.session.is_none()).await;
        if snapshot.session.is_none() {
            snapshot.fetch_offline_causes(user).await;
        }
        Ok(snapshot)
    }

    /// Fetches the remaining data; anything that the role may not read stays empty.
    async fn fetch_details(&mut self, user: &User, with_refused: bool) {
        let customer = format!("/api/v1/subscribers/users/{}", url_encode(&self.name));
        let past = format!("/api/v1/subscribers/past?username={}", url_encode(self.account()));
        let refused =
            async { if with_refused { refused(user, &self.name).await } else { Vec::new() } };
        let (customer, past, refused, bans, cluster) = tokio::join!(
            user.get::<LocalUser>(&customer),
            user.get::<PastList>(&past),
            refused,
            user.get::<BanList>("/api/v1/policy/bans"),
            user.get::<ClusterStatus>("/api/v1/cluster"),
        );
        self.customer = customer.ok();
        self.past = past.map(|list| list.sessions).unwrap_or_default();
        self.refused = refused;
        self.refused.retain(|login| login.username == self.name);
        self.cluster = cluster.ok();
        if let Some(session) = &self.session
            && let Ok(list) = bans
        {
            let bans = list.bans.into_iter().filter(|ban| ban.network.contains(session.ip_address));
            // A ban of all traffic goes before a ban of ICMP, and then the narrowest network wins.
            self.ban =
                bans.max_by_key(|ban| (ban.scope == BanScope::All, ban.network.prefix_len()));
        }
    }

    /// Fetches the pools, and looks for logins from the same router under another username and for a mass outage.
    async fn fetch_offline_causes(&mut self, user: &User) {
        if self.cluster.as_ref().is_some_and(|cluster| !cluster.problems.is_empty()) {
            let pools = user.get::<PoolList>("/api/v1/pools?consistency=local").await;
            self.pools = pools.map(|list| list.pools).unwrap_or_default();
        }
        let Some(last) = self.past.first() else { return };
        let mac = last.mac_address.to_string();
        let (refused, disturbances) = tokio::join!(
            refused(user, &mac),
            user.get::<DisturbanceList>("/api/v1/subscribers/disturbances"),
        );
        let disturbances = disturbances.map(|list| list.disturbances).unwrap_or_default();
        self.disturbance = disturbances.into_iter().find(|found| found.includes(last));
        for login in refused {
            // The logins under the subscriber's own name are already in the list.
            if login.at >= last.ended_at && login.username != self.name {
                self.refused.push(login);
            }
        }
        self.refused.sort_by_key(|login| Reverse(login.at));
    }

    /// Returns the username used for accounting and usage.
    pub(super) fn account(&self) -> &str {
        let given = self.session.as_ref().and_then(|session| session.authorisation.as_ref());
        match given {
            Some(given) if !given.username.is_empty() => &given.username,
            _ => &self.name,
        }
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.customer.as_ref().is_some_and(|customer| customer.state == UserState::Suspended)
    }

    pub(super) fn is_restricted(&self) -> bool {
        self.customer.as_ref().is_some_and(|customer| customer.state == UserState::Restricted)
    }

    /// Whether this is a static subscriber, which has no login to disconnect or suspend: its address is allowed or
    /// blocked.
    pub(super) fn is_static(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.session_type == SessionType::Static)
    }

    /// Whether to offer a customer record for this name. A PPP session without one has logged in by RADIUS, and a
    /// static subscriber is known by its address.
    pub(super) fn could_be_customer(&self) -> bool {
        let is_dhcp_or_offline =
            self.session.as_ref().is_none_or(|session| session.session_type == SessionType::Dhcp);
        self.customer.is_none() && is_dhcp_or_offline
    }

    /// Whether the ban covers exactly this subscriber's address.
    pub(super) fn is_banned_alone(&self) -> bool {
        let Some(session) = &self.session else { return false };
        let Some(ban) = &self.ban else { return false };
        ban.scope == BanScope::All && ban.network == Ipv4Net::host(session.ip_address)
    }
}

/// Test fixtures.
#[cfg(test)]
pub(crate) mod example {
    use super::*;
    use model::UnixMs;
    use serde_json::json;

    /// 2026-12-24 14:00 UTC.
    pub(crate) const NOW: UnixMs = UnixMs(1_798_120_800_000);

    pub(crate) fn snapshot(session: Option<SubscriberDetail>) -> Snapshot {
        Snapshot {
            name: "ann".to_owned(),
            session,
            throughput: None,
            dropping: Dropping::default(),
            others: Vec::new(),
            customer: None,
            past: Vec::new(),
            refused: Vec::new(),
            ban: None,
            disturbance: None,
            cluster: None,
            pools: Vec::new(),
        }
    }

    pub(crate) fn session(state: &str, ago_s: u64) -> SubscriberDetail {
        let session = json!({
            "id": 7, "session_type": "PPPoE", "state": state, "username": "ann",
            "mac_address": "02:00:00:00:00:01", "ip_address": "100.64.0.7", "gateway": "100.64.0.1",
            "access_interface": "port1.200.20", "ppp_interface": null, "rate_down_bps": 100_000_000, "rate_up_bps": 0,
            "overhead_profile": null, "vrf_steered": false, "acct_session_id": "tandem-1-7",
            "started_at": NOW.as_secs() - ago_s, "bytes_in": 1000, "bytes_out": 5000, "packets_in": 1, "packets_out": 2,
            "group": "south", "node": "n1", "pool": "home", "vlan_outer": 200, "vlan_inner": 20, "pppoe_session_id": 9,
            "lease_expires_at": null, "hostname": null, "circuit_id": "olt1 0/3/7", "nat": null,
            "created_revision": 1, "modified_revision": 1
        });
        serde_json::from_value(session).unwrap()
    }

    pub(crate) fn customer(state: UserState) -> LocalUser {
        LocalUser { username: "ann".to_owned(), state, ..LocalUser::default() }
    }

    /// Returns a one-hour session that ended `ago_s` seconds ago.
    pub(crate) fn past(reason: &str, ago_s: u64) -> PastSession {
        let ended_at = NOW.as_secs() - ago_s;
        PastSession {
            id: SessionId(3),
            username: "ann".to_owned(),
            started_at: ended_at - 3600,
            ended_at,
            reason: reason.to_owned(),
            bytes_in: None,
            bytes_out: None,
            ip_address: [100, 64, 0, 6].into(),
            mac_address: "02:00:00:00:00:01".parse().unwrap(),
            interface: "port1.200.20".to_owned(),
            circuit_id: None,
        }
    }

    pub(crate) fn refusal(reason: &str, ago_s: u64) -> RefusedLogin {
        RefusedLogin {
            at: NOW.as_secs() - ago_s,
            times: 4,
            username: "ann".to_owned(),
            mac_address: "02:00:00:00:00:01".parse().unwrap(),
            interface: "port1.200.20".to_owned(),
            circuit_id: String::new(),
            reason: reason.to_owned(),
            node: "n1".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::example::{NOW, past};
    use super::*;

    #[test]
    fn a_session_is_part_of_an_outage_on_its_interface_at_that_time() {
        let lost = |interface: &str, ago_s| Disturbance {
            interface: interface.to_owned(),
            started_at: NOW.as_secs() - ago_s,
            seconds: 20,
            lost: 312,
            back: 290,
            timed_out_at: None,
        };
        let last = past("lost_carrier", 100);
        assert!(lost("port1.200", 110).includes(&last) && lost("port1", 100).includes(&last));
        for other in
            [lost("port1.20", 110), lost("port2", 110), lost("port1", 130), lost("port1", 90)]
        {
            assert!(!other.includes(&last), "{other:?}");
        }
    }
}
