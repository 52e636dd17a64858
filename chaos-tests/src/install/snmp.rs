//! snmpd under the package's unit.

use super::host_management::Admin;
use super::{Site, TIMEOUT};
use crate::access::checks::until;
use crate::access::clients::is_installed;
use crate::lab::cluster::DATA_NODES;
use anyhow::{Result, ensure};
use serde_json::json;

const UNIT: &str = "tandem-snmp";

impl Site {
    /// Polls the last data node, and checks that its snmpd stops and returns with its daemon.
    pub(super) async fn snmp(&self, admin: &Admin<'_>) -> Result<()> {
        if !["snmpd", "snmpget"].into_iter().all(is_installed) {
            println!("SKIPPED: snmpd or snmp is not installed, so the unit did not run");
            return Ok(());
        }
        let settings = json!({ "enabled": true, "allowed": ["10.255.0.0/24"], "community": "lab" });
        admin.commit(&[("snmp", settings)])?;
        let (machine, status) = (&self.machines[DATA_NODES - 1], admin.get("snmp/status")?);
        let agents = status["agents"].as_array().into_iter().flatten();
        let mut agents = agents.filter(|agent| agent["node"] == "bng2");
        let address = agents.find_map(|agent| agent["address"].as_str()).unwrap_or_default();
        let name = format!("{}.1.1.1.0", status["mib"].as_str().unwrap_or_default());
        let answers = || {
            let found =
                machine.run("snmpget", &["-m", "", "-v2c", "-c", "lab", "-r0", address, &name])?;
            ensure!(found.contains("bng2"), "{found}");
            Ok(())
        };
        until("the subagent answers", TIMEOUT, answers).await?;
        let before = machine.property(UNIT, "MainPID")?;
        machine.run("systemctl", &["stop", "bngd"])?;
        ensure!(machine.property(UNIT, "MainPID")? == "0", "snmpd {before} outlives bngd");
        machine.run("systemctl", &["start", "bngd"])?;
        until("the subagent answers again", TIMEOUT, answers).await?;
        self.wait("the node is back", |_| true).await?;
        self.print("snmpd runs as a unit, and stops and returns with bngd");
        Ok(())
    }
}
