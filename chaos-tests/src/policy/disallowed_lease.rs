//! A DHCP client that is not allowed: on the wire, over new leases and over a takeover.

use super::ends::Channel;
use super::{MONA, PATIENCE, Run};
use crate::lab::cluster::eventually;
use anyhow::{Context as _, Result, ensure};
use api::ReadLevel;
use api::types::dhcp::DhcpReservationRequest;
use api::types::{SubscriberQuery, SubscriberSummary};

const BOTH: [Channel; 2] = [Channel::Up, Channel::Down];

impl Run {
    /// Mona gets the address that is reserved for her, and is kept out on it.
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
        self.cluster.ask(async |c| c.reserve(&request).await).await?;
        self.shared().ask_anew();
        self.all_flow(BOTH.into_iter().map(|channel| (MONA, channel))).await?;
        self.allow(MONA, false).await
    }

    /// She is out, comes in when she is allowed, and is out again; a new lease does not help her.
    pub(super) async fn leased(&self) -> Result<()> {
        let both = || BOTH.into_iter().map(|channel| (MONA, channel));
        self.all_silent(both()).await?;
        self.allow(MONA, true).await?;
        self.all_flow(both()).await?;
        self.allow(MONA, false).await?;
        let before = self.session().await?;
        self.shared().ask_anew();
        eventually("mona has a new lease", PATIENCE, || async {
            let now = self.session().await?;
            ensure!(now.id != before.id, "it is the old one");
            ensure!(now.state == "disallowed", "it is {}", now.state);
            Ok(())
        })
        .await?;
        self.all_silent(both()).await
    }

    async fn session(&self) -> Result<SubscriberSummary> {
        let query =
            SubscriberQuery { ip: Some(self.host(MONA).address), ..SubscriberQuery::default() };
        let level = ReadLevel::Linearizable;
        let found = self.cluster.ask(async |c| c.subscribers(&query, level).await).await?;
        found.sessions.into_iter().next().context("mona has no lease")
    }
}
