//! Polls the data nodes with Net-SNMP's tools, before and after the traffic and the failover of the flow export's checks.

use super::SERVER;
use crate::access::checks::{Checks, until};
use crate::access::clients::inside;
use crate::access::services::{GATEWAY, Site, TIMEOUT, add_user};
use crate::lab::cluster::{DATA_NODES, eventually};
use crate::lab::netns::run;
use crate::lab::topology::{TARGET, WORK_DIR, mgmt, node_ns};
use crate::lab::wholesale::Process;
use anyhow::{Context as _, Result, bail, ensure};
use api::ReadLevel;
use api::types::snmp::SnmpStatus;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::time::Duration;

const OPS: &str = "tdm-ops";
const COMMUNITY: &str = "lab#community";
const V2C: &str = "-v2c -c lab#community";
const V3: &str = "-v3 -l authPriv -u noc -a SHA-256 -A auth\"password -x AES -X privacy-password";
const SESSIONS: &str = ".1.3.6.1.4.1.9.9.150.1.1.1";
const IF_X_ENTRY: &str = ".1.3.6.1.2.1.31.1.1.1";
/// Ethernet, IPv4 and UDP headers.
const HEADER_BYTES: u64 = 14 + 20 + 8;
/// Each port and column of `ifXTable`, and the suffix of the direction that it counts in iperf3's report.
const COUNTERS: [(&str, &str, u32, &str); 4] = [
    ("acc", "ifHCInOctets", 6, ""),
    ("core", "ifHCOutOctets", 10, ""),
    ("core", "ifHCInOctets", 6, "_bidir_reverse"),
    ("acc", "ifHCOutOctets", 10, "_bidir_reverse"),
];

/// The monitoring station.
pub(super) struct Poller {
    mib: String,
    /// Each data node's [`COUNTERS`] before the traffic.
    before: Vec<[u64; 4]>,
    _receiver: Process,
}

/// Returns the values below `oid` by the rest of their identifiers.
fn walk(ns: &str, security: &str, host: &str, oid: &str) -> Result<BTreeMap<String, String>> {
    let mut command = inside(ns);
    command.args(["snmpbulkwalk", "-Oqn", "-r0", "-t", if ns == OPS { "5" } else { "0.3" }]);
    command.args(security.split(' ')).args([host, oid]);
    command.env("MIBS", "").env("SNMP_PERSISTENT_DIR", format!("{WORK_DIR}/snmp"));
    let output = command.output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    let variable = |line: &str| {
        let (index, value) = line.strip_prefix(oid)?.split_once(' ')?;
        Some((index.to_owned(), value.trim_matches('"').to_owned()))
    };
    Ok(String::from_utf8(output.stdout)?.lines().filter_map(variable).collect())
}

fn counters(node: usize) -> Result<[u64; 4]> {
    let table = walk(OPS, V2C, &mgmt(node).to_string(), IF_X_ENTRY)?;
    let mut values = [0; 4];
    for (value, (port, name, column, _)) in values.iter_mut().zip(COUNTERS) {
        let mut rows = table.iter().filter(|(_, name)| *name == port);
        let ifindex = rows.find_map(|(key, _)| key.strip_prefix(".1.")).context(port)?;
        *value = table.get(&format!(".{column}.{ifindex}")).context(name)?.parse()?;
    }
    Ok(values)
}

/// Checks by SNMPv3 that only the active node counts the subscriber.
fn has_session(active: usize) -> Result<String> {
    for node in 0..DATA_NODES {
        let found = walk(OPS, V3, &mgmt(node).to_string(), SESSIONS)?;
        let want = u8::from(node == active).to_string();
        ensure!(found.get(".0") == Some(&want), "node {node} has {found:?}");
    }
    Ok(String::new())
}

/// Checks that a walk of the system group fails with this message.
fn is_refused(ns: &str, security: &str, host: &str, message: &str) -> Result<String> {
    match walk(ns, security, host, ".1.3.6.1.2.1.1") {
        Ok(found) => bail!("{host} answered {found:?}"),
        Err(error) if error.to_string().contains(message) => Ok(String::new()),
        Err(error) => Err(error),
    }
}

fn start_receiver(status: &SnmpStatus) -> Result<Process> {
    let mut text = format!(
        "[snmp] mibs :\n[snmp] persistentDir {WORK_DIR}/snmptrapd\nauthCommunity log traps\nauthUser log noc priv\n"
    );
    for agent in &status.agents {
        let id = &agent.engine_id;
        writeln!(
            text,
            r#"createUser -e 0x{id} noc SHA-256 "auth\"password" AES privacy-password"#
        )?;
    }
    let file = format!("{WORK_DIR}/snmptrapd.conf");
    fs::write(&file, text)?;
    let command =
        ["snmptrapd", "-f", "-Le", "-n", "-On", "-F", "%P %b %v\n", "-C", "-c", &file, SERVER];
    Process::start(OPS, "snmptrapd", &command)
}

/// Returns an SNMPv2c GetBulkRequest for 50 variables of enterprise 32473 (RFC 3416 §3).
fn bulk_request() -> Vec<u8> {
    let field = |tag: u8, value: &[u8]| {
        [&[tag, u8::try_from(value.len()).expect("the request is short")], value].concat()
    };
    let variable = [field(6, &[0x2b, 6, 1, 4, 1, 0x81, 0xfd, 0x59]), field(5, &[])].concat();
    let variables = field(0x30, &field(0x30, &variable));
    let pdu = [field(2, &[1]), field(2, &[0]), field(2, &[50]), variables].concat();
    field(0x30, &[field(2, &[1]), field(4, COMMUNITY.as_bytes()), field(0xa5, &pdu)].concat())
}

/// Sends a node 10,000 requests a second for three seconds, and returns the number of responses.
async fn flood(node: usize) -> Result<usize> {
    let socket = tokio::net::UdpSocket::bind((SERVER, 0)).await?;
    socket.connect((mgmt(node), 161)).await?;
    let (request, mut response, mut responses) = (bulk_request(), [0; 1], 0);
    let mut ticks = tokio::time::interval(Duration::from_millis(10));
    for _ in 0..300 {
        ticks.tick().await;
        for _ in 0..100 {
            socket.send(&request).await?;
            responses += usize::from(socket.try_recv(&mut response).is_ok());
        }
    }
    Ok(responses)
}

impl Poller {
    /// Compares one counter, summed over the nodes. Packets that the failover has lost may or may not have been counted.
    fn compare(&self, after: &[[u64; 4]], counter: usize, report: &Value) -> Result<String> {
        let grown = after.iter().zip(&self.before).map(|(new, old)| new[counter] - old[counter]);
        let (grown, (.., suffix)) = (Vec::from_iter(grown), COUNTERS[counter]);
        let payload = report["start"]["test_start"]["blksize"].as_u64().context("no blksize")?;
        let frames = |name| {
            let bytes = report["end"][format!("{name}{suffix}")]["bytes"].as_u64();
            bytes.map(|bytes| bytes / payload * (payload + HEADER_BYTES)).context(name)
        };
        let (sent, received, total) =
            (frames("sum_sent")?, frames("sum_received")?, grown.iter().sum::<u64>());
        let text = format!("{total} bytes, by node {grown:?}; {sent} sent, {received} received");
        ensure!((received * 99..=sent * 101).contains(&(total * 100)), text);
        ensure!(grown.iter().all(|bytes| *bytes > total / 100), "a node carried nothing: {text}");
        Ok(text)
    }

    /// Waits for a notification from a node by both versions of SNMP.
    async fn has_trap(&self, number: u32, node: usize, text: &str) -> Result<String> {
        let parts = [
            format!("OID: {}.0.{number}\t", self.mib),
            format!("[{}]", mgmt(node)),
            text.to_owned(),
        ];
        eventually("the trap arrives", TIMEOUT / 4, || async {
            let log = fs::read_to_string(format!("{WORK_DIR}/snmptrapd.log"))?;
            for version in ["SNMP v2c", "SNMP v3"] {
                let matches = |line: &&str| {
                    line.contains(version) && parts.iter().all(|part| line.contains(part))
                };
                ensure!(log.lines().filter(matches).count() == 1, "{version}: {log}");
            }
            Ok(String::new())
        })
        .await
    }
}

impl Site {
    /// Enables SNMP and reads the port counters.
    pub(super) async fn start_snmp(&self, checks: &mut Checks) -> Result<Poller> {
        add_user("tandem-snmp")?;
        let status = self.cluster.request(async |c| c.snmp_status(ReadLevel::Local).await).await?;
        let receiver = start_receiver(&status)?;
        let settings = json!({
            "enabled": true,
            // Subscribers must get no answer even if their networks are listed.
            "allowed": [SERVER, "100.64.0.0/10", "203.0.113.0/24", "2001:db8::/32"],
            "community": COMMUNITY,
            "users": { "noc": { "auth_password": "auth\"password", "privacy_password": "privacy-password" } },
            "receivers": { "v2c": { "address": SERVER, "community": "traps" }, "v3": { "address": SERVER, "user": "noc" } },
        });
        self.set("snmp", settings).await?;
        let active = self.cluster.owner().await?.0;
        until("both agents answer", TIMEOUT, || has_session(active).map(drop)).await?;
        checks.note("snmp", "a subscriber gets no answer", self.is_closed_to_subscriber(active));
        let before = (0..DATA_NODES).map(counters).collect::<Result<_>>()?;
        Ok(Poller { mib: status.mib, before, _receiver: receiver })
    }

    fn is_closed_to_subscriber(&self, active: usize) -> Result<String> {
        let agents = (0..DATA_NODES).map(|node| mgmt(node).to_string());
        for host in agents.chain([GATEWAY.to_owned()]) {
            is_refused(&self.client.ns, V2C, &host, "Timeout")?;
        }
        let rules = run("ip", &["netns", "exec", &node_ns(active), "nft", "list", "ruleset"])?;
        let dropped = format!("ip daddr {} udp dport 161 counter packets 1 ", mgmt(1 - active));
        ensure!(rules.contains(&dropped), "the request for the standby was not dropped on entry");
        Ok(String::new())
    }

    /// Checks that a flood of requests costs the subscriber no ping, and the active node neither its group nor its agent.
    async fn withstands_flood(&self) -> Result<String> {
        let active = self.cluster.owner().await?;
        let mut pings = inside(&self.client.ns);
        pings.args(["fping", "-q", "-c", "150", "-p", "20", "-t", "200", &TARGET.to_string()]);
        let pings = tokio::task::spawn_blocking(move || pings.output());
        let responses = flood(active.0).await?;
        let pings = String::from_utf8(pings.await??.stderr)?;
        let text = format!("{responses} responses; {}", pings.trim());
        ensure!(responses > 0 && pings.contains("150/150/0%"), text);
        ensure!(self.cluster.owner().await? == active, "the group has moved");
        until("the agent answers", TIMEOUT, || has_session(active.0).map(drop)).await?;
        Ok(text)
    }

    /// Checks the counters against iperf3's report, the traps, and the credentials.
    pub(super) async fn check_snmp(&self, checks: &mut Checks, poller: &Poller) -> Result<()> {
        let after = (0..DATA_NODES).map(counters).collect::<Result<Vec<_>>>()?;
        let report = serde_json::from_slice(&fs::read(format!("{WORK_DIR}/iperf.out"))?)?;
        let active = self.cluster.owner().await?;
        let mut note = |name: &str, found| checks.note("snmp", name, found);
        for (counter, (port, name, ..)) in COUNTERS.into_iter().enumerate() {
            note(
                &format!("{name} of {port} is within 1 %"),
                poller.compare(&after, counter, &report),
            );
        }
        note("SNMPv3 shows the session on the new active node", has_session(active.0));
        let name = format!("\"{active}\"");
        note("that node sends one failover trap", poller.has_trap(1, active.0, &name).await);
        let cause = format!("{active} cannot send flows to dead");
        note("a problem sends a trap", poller.has_trap(2, active.0, &cause).await);
        note("its end sends a trap", poller.has_trap(3, active.0, &cause).await);
        let (host, witness) = (mgmt(0).to_string(), node_ns(DATA_NODES));
        let unencrypted = "-v3 -l authNoPriv -u noc -a SHA-256 -A auth\"password";
        for (what, ns, security, message) in [
            ("a host that is not allowed", &*witness, V3, "Timeout"),
            ("the community public", OPS, "-v2c -c public -t 0.3", "Timeout"),
            ("SNMPv3 without encryption", OPS, unencrypted, "authorizationError"),
        ] {
            note(&format!("{what} is refused"), is_refused(ns, security, &host, message));
        }
        note("a flood of requests does no harm", self.withstands_flood().await);
        let status = self.cluster.request(async |c| c.snmp_status(ReadLevel::Local).await).await?;
        let works = status.agents.iter().all(|agent| {
            let is_steady = |service: &api::types::service::ServiceInfo| {
                service.running && service.restarts == 0
            };
            agent.problems.is_empty() && agent.service.as_ref().is_some_and(is_steady)
        });
        note(
            "the status shows no problem",
            works.then(String::new).with_context(|| format!("{status:?}")),
        );
        Ok(())
    }
}
