//! Admission, draining and closing of tunnels.

use super::{EACH, Site, TIMEOUT};
use crate::access::checks::until;
use crate::access::services::commit;
use crate::lab::cluster::eventually;
use crate::lab::netns::within;
use crate::lab::quorum_faults::standby_of;
use crate::lab::topology::node_ns;
use crate::lab::wholesale::{self, SPARE, TUNNEL_SECRET, UNKNOWN};
use anyhow::{Context as _, Result, ensure};
use api::ReadLevel;
use dataplane::boottime_now;
use l2tp::CallInfo;
use l2tp::lac::{Concentrator, End, Event, Settings};
use model::Secret;
use model::l2tp::PORT;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::atomic::Ordering;

/// Result codes of a StopCCN.
const GENERAL_REQUEST: u16 = 1;
const NOT_AUTHORIZED: u16 = 4;

/// A tunnel without subscribers.
struct Tunnel {
    lac: Concentrator,
    socket: UdpSocket,
    received: usize,
}

impl Tunnel {
    /// Runs the LAC until the condition holds.
    async fn until(
        &mut self,
        what: &str,
        mut holds: impl FnMut(&mut Concentrator) -> bool,
    ) -> Result<()> {
        until(what, TIMEOUT, || {
            let mut buf = [0; 1500];
            while let Ok(len) = self.socket.recv(&mut buf) {
                self.received += 1;
                self.lac.receive(&buf[..len], boottime_now());
            }
            for event in self.lac.poll(boottime_now()) {
                if let Event::Send(datagram) = event {
                    self.socket.send(&datagram)?;
                }
            }
            ensure!(holds(&mut self.lac), "the tunnel's end is {:?}", self.lac.end());
            Ok(())
        })
        .await
    }

    async fn ends(&mut self, wanted: End) -> Result<()> {
        self.until("the tunnel ends", |lac| lac.end().is_some()).await?;
        ensure!(self.lac.end() == Some(wanted), "it ended with {:?}", self.lac.end());
        Ok(())
    }

    /// Places a call, and returns its ID if the server accepts it.
    async fn call(&mut self) -> Result<Option<u16>> {
        let id = self.lac.call(&CallInfo::default(), None).context("the tunnel has ended")?;
        self.until("the server responds", |lac| {
            lac.peer_call(id).is_some() || lac.sessions().all(|other| other != id)
        })
        .await?;
        Ok(self.lac.peer_call(id).map(|_| id))
    }
}

pub(super) fn no_port() -> Result<String> {
    let nodes = wholesale::listeners()?;
    ensure!(nodes.is_empty(), "{nodes:?} listen");
    Ok(String::new())
}

impl Site {
    fn tunnel(&self, from: Ipv4Addr, settings: Settings) -> Result<Tunnel> {
        let socket = wholesale::lac_socket(from, self.args.endpoint())?;
        Ok(Tunnel { lac: Concentrator::new(settings), socket, received: 0 })
    }

    /// Returns the cluster's tunnels by ID, with their numbers of sessions.
    async fn tunnels(&self) -> Result<BTreeMap<u16, u64>> {
        let list = self.lab.cluster.request_with_retry("the tunnels", async |c| {
            c.l2tp_tunnels(ReadLevel::Linearizable).await
        });
        Ok(list.await?.tunnels.iter().map(|tunnel| (tunnel.id, tunnel.sessions)).collect())
    }

    /// Returns the IDs of the tunnels that have sessions.
    pub(super) async fn used_tunnels(&self) -> Result<Vec<u16>> {
        Ok(self
            .tunnels()
            .await?
            .into_iter()
            .filter_map(|(id, sessions)| (sessions > 0).then_some(id))
            .collect())
    }

    pub(super) async fn taken_addresses(&self) -> Result<String> {
        for last in [11, 12, 254] {
            let taken = Ipv4Addr::new(10, 254, 0, last);
            let result = commit(&self.lab.cluster, "l2tp.address", taken.to_string().into()).await;
            let error = result.err().with_context(|| format!("{taken} was accepted"))?;
            ensure!(format!("{error:#}").contains("needs an address of its own"), error);
        }
        Ok(String::new())
    }

    pub(super) async fn unknown_lac(&self) -> Result<String> {
        let before = self.tunnels().await?;
        let mut tunnel =
            self.tunnel(UNKNOWN, Settings { retries_max: 0, ..Settings::default() })?;
        tunnel.ends(End::Timeout).await?;
        ensure!(tunnel.received == 0, "it got {} datagrams", tunnel.received);
        ensure!(self.events("l2tp_drop", "unknown_lac").await? > 0, "its SCCRQ is not counted");
        ensure!(self.tunnels().await?.keys().eq(before.keys()), "the tunnels have changed");
        Ok(String::new())
    }

    pub(super) async fn occupied_port(&self) -> Result<String> {
        let cluster = &self.lab.cluster;
        let standby = standby_of(cluster.owner().await?);
        let ns = node_ns(standby.0);
        let bind = || within(&ns, || Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, PORT))?));
        // The standby's own check has the port for a moment.
        let socket = bind().or_else(|_| bind())?;
        eventually("the standby is not eligible", TIMEOUT, || async {
            let metrics = cluster.client(standby).metrics().await?;
            let is_set = |line: &str| {
                line.starts_with("tandem_unfit") && line.contains("l2tp") && line.ends_with(" 1")
            };
            ensure!(metrics.lines().any(is_set), "it is");
            Ok(())
        })
        .await?;
        drop(socket);
        self.settled().await.map(|()| String::new())
    }

    pub(super) async fn missing_secret(&self) -> Result<String> {
        self.tunnel(SPARE, Settings::default())?.ends(End::Stopped(NOT_AUTHORIZED)).await?;
        Ok(String::new())
    }

    pub(super) async fn drain(&self) -> Result<String> {
        let mut tunnel = self.tunnel(
            SPARE,
            Settings { id: 2, secret: Some(Secret::new(TUNNEL_SECRET)), ..Settings::default() },
        )?;
        let first = tunnel.call().await?.context("the first call was refused")?;
        let id = tunnel.lac.peer_tunnel().context("the tunnel has ended")?;
        self.lab.cluster.request(async |c| c.drain_l2tp_tunnel(id).await).await?;
        let deadline = boottime_now() + TIMEOUT;
        while let Some(accepted) = tunnel.call().await? {
            ensure!(boottime_now() < deadline, "it still accepts calls");
            tunnel.lac.hang_up(accepted);
        }
        ensure!(tunnel.lac.peer_call(first).is_some(), "the existing call has ended");
        tunnel.lac.hang_up(first);
        tunnel.ends(End::Stopped(GENERAL_REQUEST)).await.map(|()| String::new())
    }

    /// Waits until both the subscribers and the cluster have this many L2TP sessions.
    async fn has_sessions(&self, wanted: usize) -> Result<String> {
        eventually(&format!("{wanted} sessions are up"), 2 * TIMEOUT, || async {
            let up = self.lab.subscribers.up().0.saturating_sub(EACH);
            let stored = usize::try_from(self.tunnels().await?.values().sum::<u64>())?;
            ensure!([up, stored] == [wanted; 2], "{up} subscribers, {stored} in the tunnels");
            Ok(String::new())
        })
        .await
    }

    /// Logs all churners in and out, and disconnects a subscriber of l2tpns, which dials again. Its own PADT would not
    /// do, because l2tpns sends the CDN for that only in a later clean-up.
    pub(super) async fn calls_agree(&self) -> Result<String> {
        let (subscribers, plan) = (&self.lab.subscribers, self.args.plan());
        (plan.steady()..plan.total()).for_each(|i| subscribers.connect(i));
        self.has_sessions(plan.total() - EACH).await?;
        (plan.steady()..plan.total()).for_each(|i| subscribers.disconnect(i));
        self.has_sessions(plan.steady() - EACH).await?;
        let old = self.session(EACH + 1).await?.id;
        self.lab.cluster.request(async |c| c.disconnect(old).await).await?;
        eventually("it has a new session", TIMEOUT, || async {
            ensure!(self.session(EACH + 1).await?.id != old, "it has the old one");
            Ok(())
        })
        .await?;
        self.has_sessions(plan.steady() - EACH).await
    }

    pub(super) async fn close_all(&self) -> Result<String> {
        let (subscribers, ids) = (&self.lab.subscribers, self.used_tunnels().await?);
        // l2tpns would open another tunnel for them.
        subscribers.plan().behind_l2tpns().for_each(|i| subscribers.disconnect(i));
        for id in ids {
            self.lab
                .cluster
                .request_with_retry("the tunnel closes", async |c| c.close_l2tp_tunnel(id).await)
                .await?;
        }
        self.has_sessions(0).await?;
        let ended = subscribers.shared().lac.tunnels_ended.load(Ordering::Relaxed);
        ensure!(ended == usize::from(self.args.tunnels), "{ended} tunnels have ended at the LAC");
        Ok(String::new())
    }
}
