//! Core-side test with a CGNAT subscriber, across a failover: multi-WAN, BGP and site-to-site IPsec.

mod bgp;
mod ipsec;
mod migration;
mod uplinks;

use super::{LEASE_S, ServicesArgs, Site, TIMEOUT, judge};
use crate::access::checks::Checks;
use crate::lab::cluster::Settings;
use crate::lab::faults::Fault;
use anyhow::Result;
use api::types::{InitRequest, NatInit};

/// Required programs and their Debian packages.
const NEEDED: [(&str, &str); 6] = [
    ("udhcpc", "udhcpc"),
    ("fping", "fping"),
    ("/usr/lib/frr/frr-reload.py", "frr-pythontools"),
    ("charon-systemd", "charon-systemd"),
    ("swanctl", "strongswan-swanctl"),
    ("/usr/lib/ipsec/plugins/libstrongswan-kernel-libipsec.so", "libcharon-extra-plugins"),
];
/// The public CGNAT addresses, as a range and as a prefix.
const PUBLIC: (&str, &str) = ("203.0.113.16-203.0.113.31", "203.0.113.16/28");

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a step or a check does not succeed.
pub async fn run(args: ServicesArgs) -> Result<()> {
    judge(args, &NEEDED, async |checks| scenario(checks, args.json).await).await
}

pub(super) fn behind_nat(request: &mut InitRequest) {
    let nat = NatInit { public: PUBLIC.0.into(), ports_per_block: 1024, extra_blocks: 0 };
    request.pools.last_mut().into_iter().for_each(|pool| pool.nat = Some(nat.clone()));
}

async fn scenario(checks: &mut Checks, quiet: bool) -> Result<()> {
    let settings = Settings { adjust: behind_nat, ..Settings::plain(1, LEASE_S, "policer")? };
    let mut site = Site::start(settings, quiet).await?;
    let uplinks = site.check_uplinks(checks).await?;
    let peer = site.check_ipsec(checks).await?;

    let owner = site.cluster.owner().await?;
    Fault::Kill.inject(&mut site.cluster, owner).await?;
    checks.note(
        "ipsec",
        "the remote site is reachable after a failover",
        site.reaches_site().await,
    );
    checks.note(
        "uplinks",
        "the new active node also avoids the dead uplink",
        uplinks.leaves_by('b').await,
    );
    Fault::Kill.heal(&mut site.cluster, owner)?;
    site.cluster
        .wait("the cluster is healthy again", TIMEOUT, |s| site.cluster.is_ready(s))
        .await?;
    site.cluster.planned().await?;
    site.check_ipsec_ends(checks, peer).await;
    site.check_uplinks_return(checks, &uplinks).await?;
    site.check_bgp(checks).await?;
    let name = "a migration gives all flows of a policy the new source NAT address";
    checks.note("uplinks", name, site.migrates_flows().await);
    Ok(())
}
