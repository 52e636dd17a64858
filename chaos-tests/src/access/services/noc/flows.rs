//! Compares nfdump's estimate with the traffic of iperf3, across a failover.

use super::SERVER;
use crate::access::checks::{Checks, until};
use crate::access::services::{Site, TIMEOUT};
use crate::lab::cluster::{DATA_NODES, eventually};
use crate::lab::netns::run;
use crate::lab::topology::{TARGET, WORK_DIR};
use crate::lab::wholesale::Process;
use anyhow::{Context as _, Result, ensure};
use api::types::problem::HealthCheck;
use serde_json::{Value, json};
use std::fs;

const COLLECTORS: [(&str, &str); 2] = [("ipfix", "4739"), ("netflow_v9", "2055")];
/// Large enough that the nodes' own probes add little to the port counters.
const PAYLOAD_BYTES: u64 = 1400;
const IP_BYTES: u64 = PAYLOAD_BYTES + 28;

/// Starts an nfcapd with this name and port.
pub(crate) fn start_collector((name, port): (&str, &str)) -> Result<Process> {
    let dir = format!("{WORK_DIR}/{name}");
    fs::create_dir_all(&dir)?;
    // nfcapd stores its PID in shared memory that is keyed by the directory's path, and refuses to start while any process
    // has that PID. A private IPC namespace hides the entries of other labs, running or ended.
    let command = ["unshare", "--ipc", "nfcapd", "-b", SERVER, "-p", port, "-t", "2", "-w", &dir];
    Process::start("tdm-ops", name, &command)
}

/// Returns a collector's UDP records that match a filter, each as its fields.
pub(crate) fn records(collector: &str, filter: &str, fields: &str) -> Result<Vec<Vec<String>>> {
    let (dir, filter) = (format!("{WORK_DIR}/{collector}"), format!("proto udp and {filter}"));
    let text = run("nfdump", &["-q", "-N", "-R", &dir, "-o", &format!("fmt:{fields}"), &filter])?;
    let rows = text.lines().filter(|line| line.contains('|'));
    Ok(rows.map(|row| row.split('|').map(|field| field.trim().to_owned()).collect()).collect())
}

/// Compares one direction. Packets that the failover has lost may or may not have been sampled.
fn compare(collector: &str, report: &Value, is_down: bool) -> Result<String> {
    let (end, suffix, fields) = match is_down {
        true => ("src", "_bidir_reverse", "%byt|%da|%xda|%xdp|%ra"),
        false => ("dst", "", "%byt|%sa|%xsa|%xsp|%ra"),
    };
    let (mut estimate, mut exporters) = (0, std::collections::BTreeSet::new());
    for row in records(collector, &format!("{end} ip {TARGET}"), fields)? {
        let [bytes, private, public, port, exporter] =
            row.first_chunk().context("a field is missing")?;
        ensure!(
            private.starts_with("100.65.") && public.starts_with("203.0.113.") && port != "0",
            "{row:?}"
        );
        estimate += bytes.parse::<u64>()?;
        exporters.insert(exporter.clone());
    }
    let bytes = |name| {
        report["end"][format!("{name}{suffix}")]["bytes"]
            .as_u64()
            .with_context(|| report.to_string())
    };
    let [sent, received] =
        [bytes("sum_sent")?, bytes("sum_received")?].map(|bytes| bytes / PAYLOAD_BYTES * IP_BYTES);
    let text = format!(
        "{estimate} bytes from {} nodes; {sent} sent, {received} received",
        exporters.len()
    );
    ensure!(
        exporters.len() == DATA_NODES && (received * 95..=sent * 105).contains(&(estimate * 100)),
        text
    );
    Ok(text)
}

impl Site {
    /// Runs iperf3 in both directions during a planned failover, and returns its report.
    async fn traffic_across_failover(&self) -> Result<Value> {
        let _server = Process::start(
            "tdm-core",
            "iperf-server",
            &["iperf3", "-s", "-B", &TARGET.to_string()],
        )?;
        let has_socket = |ns, kind| {
            ensure!(run("ss", &["-N", ns, kind])?.contains(":5201"), "iperf3 has no socket");
            Ok(())
        };
        until("iperf3 listens", TIMEOUT, || has_socket("tdm-core", "-ltn")).await?;
        let command =
            format!("iperf3 -c {TARGET} -u --bidir -b 22400K -l {PAYLOAD_BYTES} -t 20 -J");
        let _client =
            Process::start(&self.client.ns, "iperf", &Vec::from_iter(command.split(' ')))?;
        until("the first flows arrive", TIMEOUT, || {
            ensure!(
                !records(COLLECTORS[0].0, "packets > 100", "%byt|%pkt")?.is_empty(),
                "none has"
            );
            Ok(())
        })
        .await?;
        self.cluster.planned().await?;
        eventually("iperf3 ends", TIMEOUT, || async {
            Ok(serde_json::from_slice(&fs::read(format!("{WORK_DIR}/iperf.out"))?)?)
        })
        .await
    }

    pub(super) async fn check_flow_export(&self, checks: &mut Checks) -> Result<()> {
        let _collectors =
            COLLECTORS.into_iter().map(start_collector).collect::<Result<Vec<_>>>()?;
        let collectors = json!({
            "dead": { "address": SERVER, "port": 9 },
            "host-dead": { "address": "10.255.0.77" },
            "ipfix": { "address": SERVER, "usernames": true },
            "netflow": { "address": SERVER, "protocol": "netflow_v9" },
        });
        self.set(
            "flow_export",
            json!({ "collectors": collectors, "sampling": 10, "interval_s": 1 }),
        )
        .await?;
        checks.note(
            "flows",
            "both data nodes report a closed port and a host that is off",
            self.reports_dead_server(HealthCheck::FlowExport, 2 * DATA_NODES).await,
        );
        let report = self.traffic_across_failover().await?;
        for (name, _) in COLLECTORS {
            for (direction, is_down) in [("upload", false), ("download", true)] {
                let found = eventually("nfdump agrees", TIMEOUT / 4, || async {
                    compare(name, &report, is_down)
                })
                .await;
                checks.note(
                    "flows",
                    &format!("{name}: the {direction} is within 5 %, with its translation"),
                    found,
                );
            }
        }
        self.set("flow_export", json!({})).await?;
        checks.note(
            "flows",
            "the report ends with the export",
            self.reports_dead_server(HealthCheck::FlowExport, 0).await,
        );
        Ok(())
    }
}
