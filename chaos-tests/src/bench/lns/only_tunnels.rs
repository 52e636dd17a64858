//! `lab l2tp --only-tunnels`: an LNS whose nodes have no access port.

use super::{EACH, L2tpArgs, TIMEOUT, adjust};
use crate::access::checks::Checks;
use crate::access::services::commit;
use crate::lab::cluster::{Profile, Settings};
use crate::lab::faults::Fault;
use crate::lab::subscribers::{Plan, Wholesale};
use crate::lab::wholesale;
use crate::scenario::Lab;
use anyhow::{Result, ensure};

pub(super) async fn scenario(args: L2tpArgs, checks: &mut Checks) -> Result<()> {
    let lns = wholesale::SHARED_ENDPOINT;
    let lac = Wholesale { lns, l2tpns: 0, simulated: EACH, tunnels: 1, uses_proxy: true };
    let plan = Plan { wholesale: Some(lac), ..Plan::new(EACH, 0) };
    let settings = Settings {
        adjust,
        has_only_tunnels: true,
        profile: Profile::Wan,
        ..Settings::plain(EACH, 3600, "policer")?
    };
    wholesale::build()?;
    let mut lab = Lab::start(plan, settings, args.json).await?;
    commit(&lab.cluster, "l2tp", wholesale::settings(lns)).await?;
    lab.wait_ready(TIMEOUT).await?;
    wholesale::wait_for_port(&lab.cluster).await?;
    lab.connect_subscribers(EACH, 0, args.json).await?;

    checks.note("takeover", "every session survives and forwards", take_over(&mut lab).await);
    let healthy = lab.cluster.wait("no problem", TIMEOUT, |status| status.problems.is_empty());
    checks.note("control", "the site shows no warning", healthy.await.map(|_| String::new()));
    Ok(())
}

async fn take_over(lab: &mut Lab) -> Result<String> {
    let mark = lab.subscribers.handle().mark();
    for fault in [Fault::Planned, Fault::Kill] {
        lab.measure(fault).await?;
    }
    let kept = lab.subscribers.kept(&mark).kept;
    ensure!(kept == EACH, "{kept} of {EACH} sessions are left");
    Ok(format!("{kept} sessions"))
}
