//! DHCP and DHCPv6 clients behind a router with ISC's relay agent. They go through the same checks as directly attached clients.

use super::checks::Checks;
use super::clients::{Program, RealClient, inside, is_installed};
use super::dhcp::TestClient;
use super::{LEASE_S, Site};
use crate::lab::cluster::GROUP;
use crate::lab::netns::{ip_batch, run};
use crate::lab::topology::{VRID, WORK_DIR};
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
const NET6: &str = "2001:db8:0:6f";
const DELEGATED: &str = "2001:db8:7f00::/40";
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
    fn start(ns: &str, family: &str, options: &[&str]) -> Result<Self> {
        let out = File::create(Path::new(WORK_DIR).join(format!("{AGENT}{family}")))?;
        let mut command = inside(ns);
        command.args([AGENT, family, "-d", "--no-pid"]).args(options);
        let command = command.stdin(Stdio::null()).stdout(out.try_clone()?).stderr(out);
        command.spawn().map(Self).context("cannot start dhcrelay")
    }

    /// Gives the router and one client their IPv6 routes, and starts the DHCPv6 relay agent.
    fn start6(router: &str, (client, mac): (&str, MacAddr)) -> Result<Self> {
        let gateway = MacAddr::virtual_router(VRID).link_local();
        let net = format!("--net=/run/netns/{router}");
        run("nsenter", &[&net, "sh", "-c", "echo 1 > /proc/sys/net/ipv6/conf/all/forwarding"])?;
        // A real router learns the prefix's route from the replies that it relays; dhcrelay does not.
        let lines = format!(
            "addr add {NET6}::1/64 dev lan nodad\naddr add fe80::1/64 dev lan nodad\n\
             addr add fe80::1/64 dev acc nodad\nroute replace default via {gateway} dev acc\n\
             route add {DELEGATED} via {} dev lan\n",
            mac.link_local()
        );
        ip_batch(Some(router), &lines)?;
        ip_batch(Some(client), "route add default via fe80::1 dev acc\n")?;
        Self::start(router, "-6", &["-I", "-l", "lan", "-u", "acc"])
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
            "ipv6": {"addresses": format!("{NET6}::1:0/112"), "delegated": DELEGATED},
        });
        let set = SetRequest { path: "pools.behind".into(), value: pool };
        let cluster = &self.lab.cluster;
        cluster.request(async |c| c.config_set(&set).await).await?;
        cluster.request(async |c| c.config_commit(&CommitRequest::default()).await).await?;
        cluster.request(async |c| c.allow(OUTSIDE, true).await).await?;
        let topology = cluster.topology();
        let (outside, inside) = (format!("{OUTSIDE}/16"), format!("{NET}.1/24"));
        let router = topology.add_router("router", MAC, [&outside, &inside, GATEWAY])?;
        self.relays.push(Relay::start(
            &router,
            "-4",
            &["-a", "-id", "lan", "-iu", "acc", GATEWAY],
        )?);
        for (program, name, n) in CLIENTS {
            let mac = MacAddr([0x02, 0x75, 0, 0, 1, n]);
            let ns = topology.add_behind(&router, name, mac)?;
            if program == Program::Dhclient {
                self.relays.push(Relay::start6(&router, (&ns, mac))?);
            }
            let client = RealClient::start_in(ns, program, name, mac)?;
            self.clients.push(TestClient::new(client, true));
        }
        Ok(())
    }
}
