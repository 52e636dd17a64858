//! Checks that a disallowed DHCP client stays blocked across new leases and a failover.

use super::endpoints::Channel;
use super::{MONA, Run, TIMEOUT};
use crate::lab::cluster::eventually;
use anyhow::{Context as _, Result, ensure};
use api::ReadLevel;
use api::types::dhcp::DhcpReservationRequest;
use api::types::{SubscriberQuery, SubscriberSummary};

const BOTH: [Channel; 2] = [Channel::Up, Channel::Down];

impl Run {
    /// Gives Mona her reserved address, then disallows it.
    pub(super) async fn lease_and_disallow(&self) -> Result<()> {
        let mona = self.host(MONA);
        let request = DhcpReservationRequest {
            subnet_id: None,
            ip_address: mona.address,
            mac_address: Some(mona.mac),
            client_id: None,
            circuit_id: None,
            hostname: mona.name.to_owned(),
            description: String::new(),
        };
        self.cluster.request(async |c| c.reserve(&request).await).await?;
        self.shared().request_new_lease();
        self.all_flow(BOTH.into_iter().map(|channel| (MONA, channel))).await?;
        self.allow(MONA, false).await
    }

    /// Checks that Mona's traffic passes only while she is allowed, and that a new lease does not unblock her.
    pub(super) async fn leased(&self) -> Result<()> {
        let both = || BOTH.into_iter().map(|channel| (MONA, channel));
        self.all_blocked(both()).await?;
        self.allow(MONA, true).await?;
        self.all_flow(both()).await?;
        self.allow(MONA, false).await?;
        let before = self.session().await?;
        self.shared().request_new_lease();
        eventually("mona has a new lease", TIMEOUT, || async {
            let now = self.session().await?;
            ensure!(now.id != before.id, "same lease");
            ensure!(now.state == "disallowed", "got {}", now.state);
            Ok(())
        })
        .await?;
        self.all_blocked(both()).await
    }

    async fn session(&self) -> Result<SubscriberSummary> {
        let query =
            SubscriberQuery { ip: Some(self.host(MONA).address), ..SubscriberQuery::default() };
        let level = ReadLevel::Linearizable;
        let found = self.cluster.request(async |c| c.subscribers(&query, level).await).await?;
        found.sessions.into_iter().next().context("mona has no lease")
    }
}
