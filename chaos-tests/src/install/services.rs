//! The managed services under the package's units, each used by a real client or peer.

use super::host_management::Admin;
use super::{GROUP, Site, TIMEOUT, ctl, flowing};
use crate::access::checks::until;
use crate::lab::cluster::DATA_NODES;
use crate::lab::frr::Frr;
use crate::lab::netns::{ip_batch, run};
use crate::lab::subscribers::Subscribers;
use crate::lab::topology::WORK_DIR;
use anyhow::{Result, ensure};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};

const CORE: &str = "tdm-core";
const ROUTER: &str = "\
router bgp 65000
 bgp router-id 10.254.0.254
 no bgp ebgp-requires-policy
 neighbor 10.254.0.11 remote-as 65001
 neighbor 10.254.0.12 remote-as 65001
exit
router ospf
 ospf router-id 10.254.0.254
exit
interface core
 ip ospf area 0.0.0.0
 ip ospf hello-interval 1
 ip ospf dead-interval 4
 ip ospf bfd
exit
";
/// The public CGNAT network of the example.
const PUBLIC: &str = "203.0.113.16/28";
/// The name in the upstream resolver's certificate, and a name and address that only it knows.
const UPSTREAM: &str = "dns.lab.example";
const RECORD: (&str, &str) = ("www.lab.example", "198.51.100.80");
/// The services that must run on each data node. OSPF follows later.
const RUNNING: [&str; 4] = ["time", "dns", "bgp", "zebra"];

/// The core router and a resolver behind it, killed on drop.
pub(super) struct Peers {
    router: Frr,
    resolver: Child,
}

impl Drop for Peers {
    fn drop(&mut self) {
        let _ = self.resolver.kill();
        let _ = self.resolver.wait();
    }
}

impl Peers {
    /// Starts them, and returns the certificate of the resolver, which serves only DNS over TLS.
    async fn start() -> Result<(Self, String)> {
        let daemons = ["zebra", "bgpd", "ospfd", "bfdd"];
        let router =
            Frr::start_with(&daemons, CORE, &Path::new(WORK_DIR).join("frr-core"), ROUTER).await?;
        let [key, cert, config] =
            ["key", "pem", "conf"].map(|end| format!("{WORK_DIR}/upstream.{end}"));
        let request = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {key} -out {cert} -subj /CN={UPSTREAM} \
             -addext subjectAltName=DNS:{UPSTREAM}"
        );
        run("openssl", &Vec::from_iter(request.split(' ')))?;
        let (name, address) = RECORD;
        let text = format!(
            "server:\n interface: 10.254.0.254@853\n tls-service-key: {key}\n tls-service-pem: {cert}\n username: \"\"\n chroot: \"\"\n\
             pidfile: \"\"\n access-control: 10.254.0.0/24 allow\n local-zone: . static\n local-data: \"{name} A {address}\"\n"
        );
        fs::write(&config, text)?;
        let mut command = Command::new("nsenter");
        command.args([&format!("--net=/run/netns/{CORE}"), "unbound", "-d", "-c", &config]);
        Ok((
            Self { router, resolver: command.stderr(Stdio::null()).spawn()? },
            fs::read_to_string(cert)?,
        ))
    }

    /// Returns the router's number of paths to the CGNAT network, and how often its BGP sessions were dropped.
    fn bgp(&self) -> Result<(usize, u64)> {
        let show = |what: &str| -> Result<Value> {
            Ok(serde_json::from_str(
                &self.router.show(&format!("show bgp ipv4 unicast {what} json"), "bgpd")?,
            )?)
        };
        let peers = show("summary")?["peers"].take();
        let drops = peers
            .as_object()
            .into_iter()
            .flatten()
            .filter_map(|(_, peer)| peer["connectionsDropped"].as_u64());
        Ok((show(PUBLIC)?["paths"].as_array().map_or(0, Vec::len), drops.sum()))
    }
}

impl Admin<'_> {
    pub(super) fn commit(&self, values: &[(&str, Value)]) -> Result<()> {
        for (path, value) in values {
            self.request_ok("POST", "system/config/set", &json!({ "path": path, "value": value }))?;
        }
        self.request_ok("POST", "system/config/commit", &json!({})).map(drop)
    }

    pub(super) fn all_run(&self, names: &[&str]) -> Result<()> {
        let nodes = self.get("services")?["nodes"].take();
        let all = nodes
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|node| node["services"].as_array())
            .flatten();
        let running = all
            .filter(|one| one["running"] == true && names.iter().any(|name| one["name"] == *name));
        ensure!(running.count() == DATA_NODES * names.len(), "{nodes}");
        Ok(())
    }

    /// Resolves a name through this node's resolver, and asks its NTP server for the time.
    fn serves(&self) -> Result<()> {
        let resolved =
            self.machine.run("dig", &["+short", "+time=2", "+tries=1", "@127.0.0.1", RECORD.0])?;
        ensure!(resolved.trim() == RECORD.1, "{} is {resolved:?}", RECORD.0);
        let query = "chronyd -Q -u nobody -t 3 -f /dev/null \"server $(ip -4 -br addr show mgmt | grep -o '10[0-9.]*') iburst maxsamples 1\" 2>&1";
        let reply = self.machine.run("sh", &["-c", query])?;
        ensure!(reply.contains("System clock wrong by"), "{reply}");
        Ok(())
    }
}

impl Site {
    /// Enables the services and uses them, then reinstalls and restarts them under traffic.
    pub(super) async fn services(&self, subscribers: &Subscribers) -> Result<Peers> {
        let (peers, certificate) = Peers::start().await?;
        let nodes =
            self.machines[..DATA_NODES].iter().map(Admin::of).collect::<Result<Vec<_>>>()?;
        for node in &nodes {
            let bundle = node.machine.path("etc/ssl/certs/ca-certificates.crt");
            fs::write(&bundle, fs::read_to_string(&bundle).unwrap_or_default() + &certificate)?;
        }
        let (admin, core) = (&nodes[0], json!({ "address": "10.254.0.254", "asn": 65000 }));
        admin.commit(&[
            ("bgp", json!({ "enabled": true, "asn": 65001, "neighbors": { "core": core } })),
            ("dns", json!({ "enabled": true, "dnssec": false, "forwarding_servers": [format!("10.254.0.254@853#{UPSTREAM}")] })),
            // The machines share the host's clock.
            ("time", json!({ "enabled": true, "clock_discipline": false, "local_stratum": 10 })),
        ])?;
        until("the services work on both data nodes", TIMEOUT, || {
            admin.all_run(&RUNNING)?;
            nodes.iter().try_for_each(Admin::serves)?;
            ensure!(peers.bgp()?.0 == DATA_NODES, "the router lacks a path");
            let bgp = admin.get("routing/bgp/summary")?;
            ensure!(bgp["neighbors"][0]["state"] == "Established", "{bgp}");
            Ok(())
        })
        .await?;
        self.passed("NTP, DNS over TLS and BGP run as units");
        self.vpn(admin).await?;
        self.addons(admin).await?;
        self.snmp(admin).await?;
        self.flow_export(admin).await?;
        self.operator_login(admin).await?;
        self.reinstall(&nodes[1], &peers)?;
        flowing(subscribers).await?;
        self.restart_bgp(&peers).await?;
        flowing(subscribers).await.map(|()| peers)
    }

    /// Runs the maintainer scripts of FRR and Unbound as an upgrade does. They restart Debian's units.
    fn reinstall(&self, node: &Admin<'_>, peers: &Peers) -> Result<()> {
        let pids = || {
            ["tandem-bgp", "tandem-zebra", "tandem-dns"]
                .map(|unit| node.machine.property(unit, "MainPID").ok())
        };
        let before = (pids(), peers.bgp()?);
        let script = "systemctl enable frr unbound; dpkg-reconfigure frr unbound; systemctl start frr unbound";
        node.machine.run("sh", &["-ec", script])?;
        for unit in ["frr", "unbound"] {
            ensure!(
                node.machine.property(unit, "ActiveState")? == "inactive",
                "Debian's {unit} has started"
            );
        }
        ensure!((pids(), peers.bgp()?) == before, "a service was interrupted");
        self.passed("reinstalling FRR and Unbound interrupts nothing");
        node.serves()
    }

    async fn restart_bgp(&self, peers: &Peers) -> Result<()> {
        let (_, before) = peers.bgp()?;
        ctl(&self.machines[0], &["service", "restart", "bgp"])?;
        let mut fewest = DATA_NODES;
        until("both nodes have restarted BGP", TIMEOUT, || {
            let (paths, drops) = peers.bgp()?;
            fewest = fewest.min(paths);
            ensure!(drops >= before + 2 && paths == DATA_NODES, "{paths} paths, {drops} drops");
            Ok(())
        })
        .await?;
        ensure!(fewest > 0, "the router lost its route");
        self.passed("BGP restarts node after node, and the router keeps its route");
        Ok(())
    }

    /// Changes the site to a routed core with OSPF and BFD, on the same segment, and halts the active daemon.
    pub(super) async fn route_by_ospf(
        &self,
        peers: &Peers,
        subscribers: &Subscribers,
    ) -> Result<()> {
        for machine in &self.machines[..DATA_NODES] {
            let file = machine.path("etc/tandem/bngd.toml");
            fs::write(
                &file,
                fs::read_to_string(&file)?
                    .replace("\ncore = \"core\"", "\nrouted_core = [\"core\"]"),
            )?;
            machine.run("systemctl", &["restart", "bngd"])?;
            self.wait("the node is back", |_| true).await?;
        }
        let admin = Admin::of(&self.machines[0])?;
        admin.commit(&[
            ("bgp", json!({})),
            (&format!("groups.{GROUP}.core_address"), json!("10.254.253.0/31")),
            ("ospf", json!({ "enabled": true, "families": ["ipv4", "ipv6"], "point_to_point": false, "hello_s": 1, "dead_s": 4 })),
            ("bfd", json!({ "enabled": true, "interval_ms": 1000 })),
        ])?;
        ip_batch(Some(CORE), "route del 100.64.0.0/10\nroute del 203.0.113.0/24\n")?;
        let routes_to = async |node: &str| {
            let wanted = format!("via 10.254.0.1{} ", if node == "bng1" { 1 } else { 2 });
            until("the router learns the route by OSPF", TIMEOUT, || {
                let route = run("ip", &["-n", CORE, "route", "show", PUBLIC, "proto", "ospf"])?;
                ensure!(route.contains(&wanted) && !route.contains("nexthop"), "{route}");
                Ok(())
            })
            .await
        };
        until("OSPF and BFD run", TIMEOUT, || {
            admin.all_run(&["ospf", "ospf6", "bfd"])?;
            let bfd = peers.router.show("show bfd peers brief", "bfdd")?;
            ensure!(bfd.matches(" up").count() == DATA_NODES, "{bfd}");
            Ok(())
        })
        .await?;
        self.wait("both nodes have a neighbour", |_| true).await?;
        self.make_active("bng2").await?;
        routes_to("bng2").await?;
        flowing(subscribers).await?;
        // Its FRR runs on and withdraws nothing, so only the new epoch's metric can move the route.
        self.machines[1]
            .run("sh", &["-c", "kill -STOP $(systemctl show --value -p MainPID bngd)"])?;
        routes_to("bng1").await?;
        flowing(subscribers).await?;
        self.machines[1].run("systemctl", &["kill", "--signal=KILL", "bngd"])?;
        self.wait("the node is back", |_| true).await?;
        self.passed(
            "with a routed core, OSPF and BFD run as units, and a newer epoch wins the route",
        );
        Ok(())
    }
}
