//! A site with two groups, which share the access port and are split by VLAN.

use super::cluster::{Cluster, GROUP, NodeName, eventually, pool};
use super::netns::ip_batch;
use super::subscribers::Tagging;
use anyhow::{Context as _, Result, ensure};
use api::types::config::{CommitRequest, SetRequest};
use api::types::{GroupInit, GroupStatus, InitRequest};
use serde_json::Value;
use std::time::Duration;

/// The second group, which serves the S-VLANs of [`Tagging::Mixed`].
pub(crate) const OTHER: &str = "g2";
/// Its entry in `bngd.toml`.
pub(crate) const OTHER_ACCESS: &str = "\n[[dataplane.access]]\ninterface = \"acc\"\ngroup = \"g2\"\nport = 2\nvlans = \"200 - 201\"\n";
const OTHER_OUTER: std::ops::RangeInclusive<u16> = 200..=201;
/// The second group's core address.
const OTHER_CORE: &str = "10.254.0.2";
/// The second byte of the networks of its pools.
pub(crate) const OTHER_NETS: [u8; 2] = [72, 73];
/// Time for which a node must be eligible before its group moves to it.
pub(crate) const HOLD_DOWN_S: u64 = 2;
/// Timeout for group placement; the leader checks every second.
pub(crate) const PLACED: Duration = Duration::from_secs(20);

/// Adds the second group and its pools. Each group prefers a different node; the second node has not joined yet.
pub(crate) fn adjust(request: &mut InitRequest) {
    let first = &mut request.groups[0];
    first.preferred = vec![NodeName(0).to_string()];
    let other = GroupInit {
        name: OTHER.into(),
        vrid: first.vrid + 1,
        core_address: format!("{OTHER_CORE}/24"),
        preferred: vec![NodeName(1).to_string()],
        ..first.clone()
    };
    request.groups.push(other);
    for (net, service) in OTHER_NETS.into_iter().zip(["pppoe", "dhcp"]) {
        let mut pool = pool(&format!("other-{service}"), service, net);
        pool.group = OTHER.into();
        request.pools.push(pool);
    }
}

/// Gives the core router its routes to the second group's pools.
pub(crate) fn add_routes() -> Result<()> {
    let routes = OTHER_NETS.map(|net| format!("route add 100.{net}.0.0/16 via {OTHER_CORE}\n"));
    ip_batch(Some("tdm-core"), &routes.concat())
}

/// Whether subscriber `i` belongs to the second group.
pub(crate) fn is_other(i: usize) -> bool {
    OTHER_OUTER.contains(&Tagging::Mixed.of(i).outer)
}

/// Sets a configuration key on both groups.
pub(crate) async fn set(cluster: &Cluster, key: &str, value: Value) -> Result<()> {
    for group in [GROUP, OTHER] {
        let request = SetRequest { path: format!("groups.{group}.{key}"), value: value.clone() };
        cluster.request(async |c| c.config_set(&request).await).await?;
    }
    cluster.request(async |c| c.config_commit(&CommitRequest::default()).await).await?;
    Ok(())
}

/// Returns the status of the first and of the second group.
pub(crate) async fn groups(cluster: &Cluster) -> Result<[GroupStatus; 2]> {
    let groups = cluster.status().await?.groups;
    let find = |name: &str| groups.iter().find(|g| g.name == name).cloned().context("no group");
    Ok([find(GROUP)?, find(OTHER)?])
}

/// Waits until each group is active on its node in `owners`.
pub(crate) async fn owned(cluster: &Cluster, owners: [NodeName; 2]) -> Result<[GroupStatus; 2]> {
    eventually("the groups are placed", PLACED, || async {
        let groups = groups(cluster).await?;
        for (group, owner) in groups.iter().zip(owners) {
            let is_there = group.owner.as_ref() == Some(&owner.to_string());
            ensure!(is_there && group.fence == Some(model::Fence::Open), "{group:?}");
        }
        Ok(groups)
    })
    .await
}
