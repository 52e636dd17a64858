//! Features that L2TP subscribers share with all others: capture, trace, the walled garden and routed networks.

use super::traffic::ping;
use super::{PUBLIC, Site, TIMEOUT};
use crate::access::checks::{Checks, until};
use crate::access::services::commit;
use crate::lab::cluster::{DATA_NODES, eventually, user_name};
use crate::lab::netns::run;
use crate::lab::topology::{TARGET, TARGET6, WORK_DIR, node_ns};
use crate::lab::wholesale;
use anyhow::{Context as _, Result, ensure};
use api::types::local_user::{LocalUserRequest, UserState};
use api::types::trace::{CaptureRequest, Direction, TraceEvent, TraceRequest};
use serde_json::json;
use std::net::IpAddr;

const PING_BYTES: u32 = 100;

impl Site {
    /// `host` is behind the subscriber [`PUBLIC`].
    pub(super) async fn check_features(&self, host: &[String], checks: &mut Checks) {
        let mut note =
            |name, found: Result<()>| checks.note("features", name, found.map(|()| String::new()));
        note("a capture has both directions", self.captured().await);
        note("the walled garden applies and is lifted", self.restricted(host).await);
        note("a LAC's network is not routed to a customer", self.lac_not_routed(host).await);
        note("a trace shows a login whose MRU fits the core port", self.traced().await);
    }

    async fn captured(&self) -> Result<()> {
        let request =
            CaptureRequest { name: user_name(PUBLIC), seconds: 2, megabytes: 1, snap_bytes: 1600 };
        let (mut stream, mut bytes) = (
            self.lab.cluster.client(self.lab.cluster.owner().await?).capture(&request).await?,
            Vec::new(),
        );
        while let Some(chunk) = stream.next_chunk().await? {
            bytes.extend(chunk);
        }
        let file = format!("{WORK_DIR}/subscriber.pcapng");
        std::fs::write(&file, bytes)?;
        let decoded =
            run("tshark", &["-n", "-r", &file, "-Y", "l2tp", "-T", "fields", "-e", "ip.src"])?;
        for inner in [self.session(PUBLIC).await?.ip_address, TARGET] {
            ensure!(decoded.contains(&format!(",{inner}\n")), "no packet is from {inner}");
        }
        Ok(())
    }

    async fn change_customer(&self, request: LocalUserRequest) -> Result<()> {
        self.lab
            .cluster
            .request(async |c| c.put_local_user(&user_name(PUBLIC), &request).await)
            .await?;
        Ok(())
    }

    async fn restricted(&self, host: &[String]) -> Result<()> {
        for state in [UserState::Restricted, UserState::Active] {
            self.change_customer(LocalUserRequest {
                state: Some(state),
                ..LocalUserRequest::default()
            })
            .await?;
            for target in [IpAddr::from(TARGET), TARGET6.into()] {
                until("the state applies", TIMEOUT, || {
                    let replied = ping(host, target, PING_BYTES);
                    ensure!(
                        replied.is_ok() == (state == UserState::Active),
                        "{state:?}, {target}: {replied:?}"
                    );
                    Ok(())
                })
                .await?;
            }
        }
        Ok(())
    }

    async fn lac_not_routed(&self, host: &[String]) -> Result<()> {
        let routes =
            |routes| LocalUserRequest { routes: Some(routes), ..LocalUserRequest::default() };
        self.change_customer(routes(vec![wholesale::NETWORK.to_owned()])).await?;
        let id = self.session(PUBLIC).await?.id;
        eventually("the session has a warning", TIMEOUT, || async {
            let session = self
                .lab
                .cluster
                .request(async |c| c.subscriber(id, api::ReadLevel::Linearizable).await)
                .await?;
            ensure!(json!(session).to_string().contains("is not routed"), "it has none");
            Ok(())
        })
        .await?;
        ping(host, TARGET.into(), PING_BYTES)?;
        self.change_customer(routes(Vec::new())).await
    }

    /// Makes a subscriber of l2tpns log in again, while `l2tp.mtu` is too large for the core.
    async fn traced(&self) -> Result<()> {
        let (cluster, i) = (&self.lab.cluster, PUBLIC - 1);
        let port = if self.routers.is_some() { "core1" } else { "core" };
        for ns in (0..DATA_NODES).map(node_ns) {
            run("ip", &["-n", &ns, "link", "set", port, "mtu", "1500"])?;
        }
        commit(cluster, "l2tp.mtu", json!(1500)).await?;
        let mut trace = cluster
            .client(cluster.owner().await?)
            .trace(&TraceRequest { name: user_name(i), seconds: 60 })
            .await?;
        let old = self.session(i).await?.id;
        cluster.request(async |c| c.disconnect(old).await).await?;
        for (direction, protocol, text) in
            [(Direction::Out, "LCP", "MRU 1462"), (Direction::In, "IPCP", "Configure-Ack")]
        {
            let is_wanted = |event: TraceEvent| {
                event.direction == Some(direction)
                    && event.protocol == protocol
                    && event.message.contains(text)
            };
            while !is_wanted(
                trace.next_line().await?.with_context(|| format!("it lacks {protocol} {text}"))?,
            ) {}
        }
        Ok(())
    }
}
