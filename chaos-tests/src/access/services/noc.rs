//! The tools of a network operations centre: flow export to nfdump, SNMP, and operators' login at FreeRADIUS.

pub(crate) mod flows;
pub(crate) mod operators;
mod snmp;

use super::core::behind_nat;
use super::{LEASE_S, ServicesArgs, Site, TIMEOUT, judge};
use crate::lab::cluster::{Settings, eventually};
use anyhow::{Result, ensure};
use api::types::problem::HealthCheck;

/// Required programs and their Debian packages.
const NEEDED: [(&str, &str); 8] = [
    ("udhcpc", "udhcpc"),
    ("fping", "fping"),
    ("iperf3", "iperf3"),
    ("nfcapd", "nfdump"),
    ("freeradius", "freeradius"),
    ("snmpd", "snmpd"),
    ("snmpbulkwalk", "snmp"),
    ("snmptrapd", "snmptrapd"),
];
/// The servers' address on the management network.
pub(crate) const SERVER: &str = "10.255.0.254";

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a step or a check does not succeed.
pub async fn run(args: ServicesArgs) -> Result<()> {
    judge(args, &NEEDED, async |checks| {
        let settings = Settings { adjust: behind_nat, ..Settings::plain(1, LEASE_S, "policer")? };
        let mut site = Site::start(settings, args.json).await?;
        let poller = site.start_snmp(checks).await?;
        site.check_flow_export(checks).await?;
        site.check_snmp(checks, &poller).await?;
        site.check_operators(checks).await
    })
    .await
}

impl Site {
    /// Waits until a check has so many problems, all about a server with `dead` in its name.
    async fn reports_dead_server(&self, check: HealthCheck, count: usize) -> Result<String> {
        eventually("the dead server is reported", TIMEOUT, || async {
            let mut problems = self.cluster.status().await?.problems;
            problems.retain(|problem| problem.check == check);
            ensure!(
                problems.len() == count && problems.iter().all(|one| one.cause.contains("dead")),
                "{problems:?}"
            );
            Ok(String::new())
        })
        .await
    }
}
