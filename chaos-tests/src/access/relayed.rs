//! DHCP clients behind a router with ISC's relay agent. They go through the same checks as directly attached clients.

use super::checks::Checks;
use super::clients::{Program, RealClient, inside, is_installed};
use super::dhcp::TestClient;
use super::{LEASE_S, Site};
use crate::lab::cluster::GROUP;
use crate::lab::topology::WORK_DIR;
use anyhow::{Context as _, Result};
use api::types::config::{CommitRequest, SetRequest};
use model::MacAddr;
use serde_json::json;
use std::fs::File;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Child, Stdio};

const SECTION: &str = "clients";
const AGENT: &str = "dhcrelay";
const MAC: MacAddr = MacAddr([0x02, 0x75, 0, 0, 1, 0]);
/// The router's WAN address; it is a static subscriber in the DHCP pool.
const OUTSIDE: Ipv4Addr = Ipv4Addr::new(100, 65, 200, 1);
/// The group's gateway address in that pool.
const GATEWAY: &str = "100.65.0.1";
/// The router's LAN.
const NET: &str = "100.70.0";
const CLIENTS: [(Program, &str, u8); 2] =
    [(Program::Dhclient, "routed-dhclient", 1), (Program::Udhcpc, "routed-udhcpc", 2)];

/// The running relay agent, killed on drop.
pub(super) struct Relay(Child);

impl Drop for Relay {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Relay {
    fn start(ns: &str) -> Result<Self> {
        let out = File::create(Path::new(WORK_DIR).join(AGENT))?;
        let mut command = inside(ns);
        command.args([AGENT, "-4", "-d", "--no-pid", "-a", "-id", "lan", "-iu", "acc", GATEWAY]);
        let command = command.stdin(Stdio::null()).stdout(out.try_clone()?).stderr(out);
        command.spawn().map(Self).context("cannot start dhcrelay")
    }
}

impl Site {
    /// Creates the relayed pool, the router and its clients.
    pub(super) async fn start_relayed(&mut self, checks: &mut Checks) -> Result<()> {
        let needed = [(AGENT, "isc-dhcp-relay"), ("fping", "fping")];
        let programs = CLIENTS.map(|(program, ..)| (program.name(), program.package()));
        let missing = needed.iter().chain(&programs).find(|(program, _)| !is_installed(program));
        if let Some((_, package)) = missing {
            checks.skip(SECTION, "behind a router", &format!("package {package} is not installed"));
            return Ok(());
        }
        let pool = json!({
            "group": GROUP, "service": "dhcp", "range": format!("{NET}.10-{NET}.250"),
            "prefix_len": 24, "gateway": format!("{NET}.1"), "lease_s": LEASE_S,
            "relays": {format!("{NET}.1"): {"interface": "port1", "mac": MAC.to_string()}},
        });
        let set = SetRequest { path: "pools.behind".into(), value: pool };
        let cluster = &self.lab.cluster;
        cluster.request(async |c| c.config_set(&set).await).await?;
        cluster.request(async |c| c.config_commit(&CommitRequest::default()).await).await?;
        cluster.request(async |c| c.allow(OUTSIDE, true).await).await?;
        let topology = cluster.topology();
        let (outside, inside) = (format!("{OUTSIDE}/16"), format!("{NET}.1/24"));
        let router = topology.add_router("router", MAC, [&outside, &inside, GATEWAY])?;
        self.relay = Some(Relay::start(&router)?);
        for (program, name, n) in CLIENTS {
            let mac = MacAddr([0x02, 0x75, 0, 0, 1, n]);
            let ns = topology.add_behind(&router, name, mac)?;
            let client = RealClient::start_in(ns, program, name, mac)?;
            self.clients.push(TestClient::new(client, true));
        }
        Ok(())
    }
}
