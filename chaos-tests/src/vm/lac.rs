//! The guest as a LAC: xl2tpd with kernel L2TP, behind the core router.

use super::{TIMEOUT, text_of};
use crate::access::services::commit;
use crate::lab::cluster::{Cluster, eventually};
use crate::lab::netns::{self, ip_batch};
use crate::lab::qemu::Guest;
use crate::lab::wholesale::{ROUTER, SHARED_ENDPOINT, TUNNEL_SECRET};
use anyhow::{Result, ensure};
use api::ReadLevel;
use serde_json::json;
use std::time::Duration;

pub(super) const TAP: &str = "lac-vm";
/// The guest's address on its link to the core router.
const LAC: &str = "192.0.2.1";
/// MTU of that link. The guest and the router fragment the tunnel's full-size packets.
const LINK_MTU_BYTES: usize = 1400;
/// The counter of data packets that XDP could not decapsulate.
const THROUGH_DAEMON: &str = "reason=\"through_daemon\"";

/// Returns the variables for `guest.sh`.
pub(super) fn parameters() -> String {
    format!(
        "LNS={SHARED_ENDPOINT} LAC={LAC} ROUTER={ROUTER} LAC_MTU={LINK_MTU_BYTES} TUNNEL_SECRET={TUNNEL_SECRET}"
    )
}

/// Connects [`TAP`] to the core router, and enables L2TP.
pub(super) async fn prepare(cluster: &Cluster) -> Result<()> {
    let topology = cluster.topology();
    topology.add_switch("lac")?;
    topology.add_tap("lac", TAP)?;
    topology.plug("tdm-core", "lac", "lac", "lac-r")?;
    let link = format!("link set lac mtu {LINK_MTU_BYTES}\naddr add {ROUTER}/24 dev lac\n");
    ip_batch(Some("tdm-core"), &link)?;
    netns::within("tdm-core", || Ok(std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")?))?;
    // Hellos are not replicated, so with frequent ones each takeover starts from old sequence numbers.
    let lacs = json!({ "xl2tpd": { "address": LAC, "secret": TUNNEL_SECRET } });
    let value = json!({ "address": SHARED_ENDPOINT, "hello_interval": 1, "lacs": lacs });
    commit(cluster, "l2tp", value).await.map(drop)
}

/// Returns the ID and the number of sessions of each tunnel.
async fn tunnels(cluster: &Cluster) -> Result<Vec<(u16, u64)>> {
    let list = cluster
        .request_with_retry("the tunnels", async |c| c.l2tp_tunnels(ReadLevel::Linearizable).await)
        .await?;
    Ok(list.tunnels.iter().map(|tunnel| (tunnel.id, tunnel.sessions)).collect())
}

/// Checks that xl2tpd has established only one tunnel, and that the API lists it with one session.
pub(super) async fn has_first_tunnel(cluster: &Cluster, guest: &Guest) -> Result<String> {
    let log = guest.output_of("xl2tpd");
    let established: Vec<_> =
        log.iter().filter_map(|line| Some((tunnel_in(&line.what)?, 1))).collect();
    let listed = tunnels(cluster).await?;
    ensure!(
        listed.len() == 1 && listed == established,
        "the API lists {listed:?}: {}",
        text_of(&log)
    );
    Ok(format!("tunnel {}", listed[0].0))
}

/// Returns the number of data packets that have passed through a node's daemon.
pub(crate) async fn packets_through_daemon(node: &client::Client, within: Duration) -> Result<u64> {
    let metrics =
        eventually("the node's metrics", within, || async { Ok(node.metrics().await?) }).await?;
    let sample = metrics.lines().find(|line| line.contains(THROUGH_DAEMON));
    Ok(sample.and_then(|line| line.rsplit(' ').next()).map_or(Ok(0), str::parse)?)
}

/// Checks that the active node has reassembled data packets.
pub(super) async fn has_reassembled(cluster: &Cluster) -> Result<String> {
    let active = eventually("a node is active", TIMEOUT, || cluster.owner()).await?;
    let packets = packets_through_daemon(cluster.client(active), TIMEOUT).await?;
    ensure!(packets > 0, "{active} has counted no packet");
    Ok(format!("{packets} packets"))
}

/// Waits until the LNS has accepted xl2tpd's StopCCN, which requires the right sequence numbers.
pub(super) async fn has_stopped(cluster: &Cluster) -> Result<String> {
    eventually("the LAC has ended the tunnel", TIMEOUT, || async {
        let metrics = cluster.client(cluster.owner().await?).metrics().await?;
        let events: Vec<_> =
            metrics.lines().filter(|line| line.contains("what=\"l2tp_tunnel\"")).collect();
        ensure!(events.iter().any(|line| line.contains("closed_by_lac")), "{events:?}");
        let listed = tunnels(cluster).await?;
        ensure!(listed.iter().all(|(_, sessions)| *sessions == 0), "the API lists {listed:?}");
        Ok(String::new())
    })
    .await
}

/// Returns the LNS's tunnel ID in xl2tpd's `Connection established to 10.254.0.2, 1701.  Local: 7, Remote: 9 (ref=0/0).`
fn tunnel_in(line: &str) -> Option<u16> {
    let (_, ids) = line.split_once("Connection established")?;
    ids.split_once("Remote: ")?.1.split(' ').next()?.parse().ok()
}
