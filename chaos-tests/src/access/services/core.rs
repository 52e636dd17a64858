//! What a gateway has towards the core, with a subscriber behind NAT and across a takeover: several uplinks, BGP, and IPsec to another site.

mod bgp;
mod ipsec;
mod uplinks;

use super::{CompanionsArgs, LEASE_S, PATIENCE, Site, judge};
use crate::access::checks::Checks;
use crate::lab::cluster::Settings;
use crate::lab::faults::Fault;
use anyhow::Result;
use api::types::{InitRequest, NatInit};

/// Programs, and the packages that have them.
const NEEDED: [(&str, &str); 6] = [
    ("udhcpc", "udhcpc"),
    ("fping", "fping"),
    ("/usr/lib/frr/frr-reload.py", "frr-pythontools"),
    ("charon-systemd", "charon-systemd"),
    ("swanctl", "strongswan-swanctl"),
    ("/usr/lib/ipsec/plugins/libstrongswan-kernel-libipsec.so", "libcharon-extra-plugins"),
];
/// What the subscriber's address is translated to.
const PUBLIC: (&str, &str) = ("203.0.113.16-203.0.113.31", "203.0.113.16/28");

/// Runs the scenario on a built network.
///
/// # Errors
/// What failed, or how many checks did.
pub async fn run(args: CompanionsArgs) -> Result<()> {
    judge(args, &NEEDED, async |checks| scenario(checks, args.json).await).await
}

fn behind_nat(request: &mut InitRequest) {
    let nat = NatInit { public: PUBLIC.0.into(), ports_per_block: 1024 };
    request.pools.last_mut().into_iter().for_each(|pool| pool.nat = Some(nat.clone()));
}

async fn scenario(checks: &mut Checks, quiet: bool) -> Result<()> {
    let settings = Settings { adjust: behind_nat, ..Settings::plain(1, LEASE_S, "policer")? };
    let mut site = Site::start(settings, quiet).await?;
    let uplinks = site.check_uplinks(checks).await?;
    let peer = site.check_ipsec(checks).await?;

    let owner = site.cluster.owner().await?;
    Fault::Kill.strike(&mut site.cluster, owner).await?;
    checks.note("ipsec", "the site is reached after a takeover", site.reaches_site().await);
    checks.note("uplinks", "the new owner avoids the dead one, too", uplinks.leaves_by('b').await);
    Fault::Kill.heal(&mut site.cluster, owner)?;
    site.cluster.wait("whole again", PATIENCE, |s| site.cluster.is_ready(s)).await?;
    site.cluster.planned().await?;
    site.check_ipsec_ends(checks, peer).await;
    site.check_uplinks_return(checks, &uplinks).await?;
    site.check_bgp(checks).await
}
