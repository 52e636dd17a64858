//! The subscribers that have connections, their firewall, and the paths that the connections take.

use crate::lab::cluster::{GROUP, eventually};
use crate::lab::netns::{ip_batch, run};
use crate::lab::topology::{TARGET, TARGET6};
use crate::scenario::Lab;
use anyhow::{Result, ensure};
use api::types::config::{CommitRequest, Ipv6Config, SetRequest};
use api::types::{InitRequest, NatInit, PoolInit};
use generators::connections::{Connections, Place};
use model::MacAddr;
use serde_json::json;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

/// Subscribers behind CGNAT, each with a public address and a large port block.
pub(super) const HOSTS: u8 = 8;
const PORTS_PER_BLOCK: u32 = 32_768;
const PUBLIC: &str = "203.0.113.8-203.0.113.15";
/// Subscribers with a public IPv4 address, as many with only IPv6, and the networks of those.
const PUBLIC_HOSTS: u8 = 2;
const LINKS6: &str = "2001:db8:6000::/40";
/// Second byte of the IPv4 networks of the two pools.
const NETWORKS: [u8; 2] = [66, 67];
/// The address that is forwarded to the first subscriber.
pub(super) const FORWARDED: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 80);
/// TCP and UDP port of the servers.
const PORT: u16 = 9100;
const CORE: &str = "tdm-core";
const SLAAC_WITHIN: Duration = Duration::from_secs(30);

pub(super) fn place(namespace: &str, address: impl Into<IpAddr>) -> Place {
    (namespace.to_owned(), SocketAddr::new(address.into(), PORT))
}

/// Adds the pools of the [`Hosts`], the first with CGNAT.
pub(super) fn with_private_pool(request: &mut InitRequest) {
    add_pools(
        request,
        Some(NatInit { public: PUBLIC.into(), ports_per_block: PORTS_PER_BLOCK, extra_blocks: 0 }),
    );
}

/// Adds the pools of the [`Hosts`], without NAT.
pub(super) fn with_public_pool(request: &mut InitRequest) {
    add_pools(request, None);
}

fn add_pools(request: &mut InitRequest, nat: Option<NatInit>) {
    let links = Some(LINKS6.into());
    let ipv6 =
        Ipv6Config { links, addresses: None, delegated: None, delegated_len: 56, dns: vec![] };
    // A router solicitation starts an IPv6-only session from the DHCP clients' pool.
    let dhcp = request.pools.iter_mut().find(|pool| pool.service == "dhcp");
    dhcp.into_iter().for_each(|pool| pool.ipv6 = Some(ipv6.clone()));
    for (net, nat) in NETWORKS.into_iter().zip([nat, None]) {
        request.pools.push(PoolInit {
            // DHCP clients use the first pool by name, so this name must sort after `dhcp`.
            name: format!("hosts{net}"),
            group: GROUP.into(),
            service: "dhcp".into(),
            range: format!("100.{net}.0.2-100.{net}.255.254"),
            extra_ranges: Vec::new(),
            prefix_len: 16,
            gateway: format!("100.{net}.0.1"),
            dns: vec![],
            lease_s: 3600,
            nat,
            rate: None,
            ipv6: None,
        });
    }
}

/// Subscribers on the access switch, by namespace; they last as long as the lab.
pub(super) struct Hosts {
    pub(super) private: Vec<String>,
    public: Vec<String>,
    ipv6: Vec<String>,
}

fn address(net: u8, n: u8) -> Ipv4Addr {
    Ipv4Addr::new(100, net, 1, n)
}

impl Hosts {
    /// Creates the hosts, allows those with IPv4 as static subscribers, and closes the firewall for them.
    ///
    /// # Errors
    /// Fails if a namespace cannot be created or an API request fails.
    pub(super) async fn plug_in(lab: &Lab) -> Result<Self> {
        let private = plug_in(lab, NETWORKS[0], HOSTS).await?;
        let public = plug_in(lab, NETWORKS[1], PUBLIC_HOSTS).await?;
        let add = |n| {
            lab.cluster.topology().add_client(&format!("h6-{n}"), MacAddr([0x02, 0x63, 0, 0, 6, n]))
        };
        let ipv6 = (1..=PUBLIC_HOSTS).map(add).collect::<Result<Vec<_>>>()?;
        let ([first, second], inside) =
            (NETWORKS.map(|net| format!("100.{net}.0.0/16")), address(NETWORKS[0], 1));
        let (port, protocol) = (PORT.to_string(), "tcp/udp");
        let value = json!({
            "aliases": { "hosts": { "alias_type": "network", "entries": [first, second, LINKS6] } },
            "rules": {
                "forward": { "action": "pass", "protocol": protocol, "dst_addr": inside, "dst_port": port, "priority": 10 },
                "inbound": { "action": "block", "interface": "core", "direction": "in", "dst_addr": "hosts" },
            },
            "nat": { "forward": {
                "nat_type": "dnat", "protocol": protocol, "dst_addr": FORWARDED, "dst_port": port, "redirect_addr": inside,
            } },
        });
        let (set, commit) =
            (SetRequest { path: "firewall".into(), value }, CommitRequest::default());
        lab.cluster.request(async |c| c.config_set(&set).await).await?;
        lab.cluster.request(async |c| c.config_commit(&commit).await).await?;
        for host in &ipv6 {
            let shown = ["-n", host, "-6", "addr", "show", "scope", "global", "-tentative"];
            let has_address = || async {
                ensure!(run("ip", &shown)?.contains("inet6"), "{host} has none");
                Ok(())
            };
            eventually("the hosts have IPv6 addresses", SLAAC_WITHIN, has_address).await?;
        }
        Ok(Self { private, public, ipv6 })
    }

    /// Returns the namespaces of a host behind CGNAT and of one with a public address.
    pub(super) fn one_of_each(&self) -> [&str; 2] {
        [&self.private[0], &self.public[0]]
    }

    /// Opens `count` connections between the hosts and the core.
    pub(super) async fn connect(&self, count: usize) -> Result<Connections> {
        Connections::open(self.servers(), |n| self.path(n), count).await
    }

    /// Returns where the servers listen.
    fn servers(&self) -> Vec<Place> {
        vec![
            place(CORE, TARGET),
            place(CORE, TARGET6),
            place(&self.private[0], address(NETWORKS[0], 1)),
        ]
    }

    /// Returns a client's namespace and its server. The paths take turns: CGNAT, public IPv4, IPv6, and from the core to
    /// the port forward.
    fn path(&self, n: usize) -> Place {
        let host = |hosts: &[String]| hosts[n / 4 % hosts.len()].clone();
        match n % 4 {
            0 => place(&host(&self.private), TARGET),
            1 => place(&host(&self.public), TARGET),
            2 => place(&host(&self.ipv6), TARGET6),
            _ => place(CORE, FORWARDED),
        }
    }
}

async fn plug_in(lab: &Lab, net: u8, count: u8) -> Result<Vec<String>> {
    let mut namespaces = Vec::new();
    for n in 1..=count {
        let address = address(net, n);
        lab.cluster.request(async |c| c.allow(address, true).await).await?;
        let mac = MacAddr([0x02, 0x63, 0, 0, net, n]);
        let ns = lab.cluster.topology().add_client(&format!("h{net}-{n}"), mac)?;
        let lines = format!("addr add {address}/16 dev acc\nroute add default via 100.{net}.0.1\n");
        ip_batch(Some(&ns), &lines)?;
        namespaces.push(ns);
    }
    Ok(namespaces)
}
