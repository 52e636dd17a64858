//! SNMP, flow export and operators' login under the package's units.

use super::host_management::Admin;
use super::{Site, TIMEOUT, ctl};
use crate::access::checks::until;
use crate::access::clients::is_installed;
use crate::access::services::noc::{SERVER, flows, operators};
use crate::lab::cluster::DATA_NODES;
use anyhow::{Result, ensure};
use serde_json::json;

const UNIT: &str = "tandem-snmp";

fn has_snmp() -> bool {
    ["snmpd", "snmpget"].into_iter().all(is_installed)
}

impl Site {
    /// Polls the last data node, and checks that its snmpd stops and returns with its daemon.
    pub(super) async fn snmp(&self, admin: &Admin<'_>) -> Result<()> {
        if !has_snmp() {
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
        self.passed("snmpd runs as a unit, and stops and returns with bngd");
        Ok(())
    }

    /// Removes the last data node, whose snmpd must not stay with credentials that can no longer be changed.
    pub(super) async fn removal(&self) -> Result<()> {
        let machine = &self.machines[DATA_NODES - 1];
        let runs = |is_wanted: bool| {
            let pid = machine.property(UNIT, "MainPID")?;
            ensure!((pid != "0") == is_wanted, "its PID is {pid}");
            Ok(())
        };
        if has_snmp() {
            until("snmpd runs", TIMEOUT, || runs(true)).await?;
        }
        ctl(&self.machines[0], &["cluster", "remove", "bng2"])?;
        until("snmpd stops on the removed node", TIMEOUT, || runs(false)).await?;
        self.passed("a data node is removed, and runs no snmpd");
        Ok(())
    }

    /// Checks that the subscribers' probes arrive at a collector.
    pub(super) async fn flow_export(&self, admin: &Admin<'_>) -> Result<()> {
        if !is_installed("nfcapd") {
            println!("SKIPPED: nfdump is not installed, so the unit exported no flows");
            return Ok(());
        }
        let _collector = flows::start_collector(("ipfix", "4739"))?;
        let collectors = json!({ "lab": { "address": SERVER } });
        let settings = json!({ "collectors": collectors, "sampling": 1, "interval_s": 1 });
        admin.commit(&[("flow_export", settings)])?;
        until("flows arrive", TIMEOUT, || {
            ensure!(!flows::records("ipfix", "packets > 0", "%byt|%pkt")?.is_empty(), "none has");
            Ok(())
        })
        .await?;
        admin.commit(&[("flow_export", json!({}))])?;
        self.passed("the confined daemon exports flows");
        Ok(())
    }

    /// Logs in with a RADIUS account on every machine, also on the witness, which has no capabilities.
    pub(super) async fn operator_login(&self, admin: &Admin<'_>) -> Result<()> {
        if !is_installed("freeradius") {
            println!("SKIPPED: freeradius is not installed, so no operator logged in by RADIUS");
            return Ok(());
        }
        let radius = operators::start_server()?;
        until("FreeRADIUS is ready", TIMEOUT, || radius.ready()).await?;
        let servers = json!({ "staff": { "address": SERVER, "secret": operators::SECRET } });
        let roles = json!([{ "attribute": "Mikrotik-Group", "value": "full", "role": "admin" }]);
        admin.commit(&[("operator_login", json!({ "servers": servers, "roles": roles }))])?;
        for machine in &self.machines {
            let logs_in = || Admin::with_password(machine, "mik", "right")?.get("services");
            until("the operator logs in", TIMEOUT, || logs_in().map(drop)).await?;
        }
        admin.commit(&[("operator_login", json!({}))])?;
        self.passed("an operator logs in by RADIUS on every node");
        Ok(())
    }
}
