//! The LAC of the L2TP cases, behind the core router, and the checks of its tunnel's path through the node.

use super::machine::Guest;
use super::site::PPPOE;
use crate::lab::netns::{self, ip_batch};
use crate::lab::subscribers::{SimulatedLac, Wholesale};
use crate::lab::wholesale::{self, LAC_NAMESPACE, ROUTER, SHARED_ENDPOINT};
use crate::vm::lac::packets_through_daemon;
use anyhow::{Result, ensure};
use std::path::Path;
use std::sync::Arc;

/// Prints how often each CPUMAP thread of the core has woken up.
const WAKEUPS: &str = r#"for map in $(bpftool map | sed -n 's/:.* name core_queues.*//p'); do
    for name in $(grep -ls "^cpumap/.*/map:$map$" /proc/[0-9]*/comm); do
        sed -n 's/^voluntary_ctxt_switches://p' "${name%comm}status"
    done
done"#;
/// More wakeups than a thread has without frames.
const WAKEUPS_MIN: u64 = 10;

/// Connects or disconnects the LAC's network, which the first L2TP case builds.
pub(super) fn set_reachable(is_reachable: bool) -> Result<()> {
    if is_reachable && !Path::new(netns::NAMES).join(LAC_NAMESPACE).exists() {
        wholesale::build()?;
    }
    let value = u8::from(is_reachable).to_string();
    netns::within("tdm-core", || Ok(std::fs::write("/proc/sys/net/ipv4/ip_forward", value)?))
}

/// Returns a LAC with one tunnel for all PPP subscribers.
pub(super) fn open_lac() -> Result<SimulatedLac> {
    let plan = Wholesale {
        lns: SHARED_ENDPOINT,
        l2tpns: 0,
        simulated: PPPOE,
        tunnels: 1,
        uses_proxy: false,
    };
    SimulatedLac::open(plan, Arc::default())
}

/// Makes the LAC fragment its full-size packets during `work`.
pub(super) async fn with_fragments(work: impl Future<Output = Result<()>>) -> Result<()> {
    let route = format!("{SHARED_ENDPOINT} via {ROUTER} mtu 1400");
    ip_batch(Some(LAC_NAMESPACE), &format!("route add {route}\n"))?;
    work.await.and(ip_batch(Some(LAC_NAMESPACE), &format!("route del {route}\n")))
}

/// Checks that the core's frames were steered to other CPUs. On a shared core, only those of tunnels are.
pub(super) async fn check_steering(guest: &mut Guest) -> Result<String> {
    let output = guest.run(WAKEUPS).await?;
    let wakeups = output.split_whitespace().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
    let text = format!("wakeups of the CPUMAP threads: {wakeups:?}");
    ensure!(wakeups.iter().any(|count| *count >= WAKEUPS_MIN), "{text}");
    Ok(text)
}

/// Checks whether any data packet has passed through the daemon.
pub(super) async fn check_daemon(node: &client::Client, is_expected: bool) -> Result<String> {
    let packets = packets_through_daemon(node, super::PATIENCE).await?;
    ensure!((packets > 0) == is_expected, "{packets} packets passed through the daemon");
    Ok(format!("{packets} packets through the daemon"))
}
