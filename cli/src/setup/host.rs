//! This machine's interfaces, routes and resolvers.

use super::error::AnswerError;
use super::service::tool;
use crate::error::CliError;
use crate::output;
use api::model::Ipv4Range;
use ipnet::{IpNet, Ipv4Net};
use serde::Deserialize;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

/// The first file has the real servers where systemd-resolved runs.
const RESOLVER_FILES: [&str; 2] = ["/run/systemd/resolve/resolv.conf", "/etc/resolv.conf"];
/// Number of times that the ARP table is read while waiting for a reply.
const ARP_POLLS: usize = 12;
const ARP_POLL_INTERVAL: Duration = Duration::from_millis(100);
const DISCARD_PORT: u16 = 9;

/// An interface, as `ip -json -details address` prints it.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Link {
    #[serde(rename = "ifname")]
    pub(super) name: String,
    flags: Vec<String>,
    link_type: String,
    #[serde(rename = "address")]
    pub(super) mac: String,
    master: Option<String>,
    /// The lower device of a VLAN device, or the peer of a veth.
    link: Option<String>,
    linkinfo: LinkInfo,
    addr_info: Vec<Address>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct LinkInfo {
    info_kind: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Address {
    local: Option<IpAddr>,
    prefixlen: u8,
    scope: String,
    dynamic: bool,
}

/// An IPv4 route, as `ip -json route` prints it.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Route {
    dst: String,
    dev: String,
    gateway: Option<Ipv4Addr>,
    prefsrc: Option<Ipv4Addr>,
}

/// The facts from which `setup` takes its defaults.
#[derive(Default)]
pub(crate) struct Host {
    pub(super) name: String,
    pub(super) links: Vec<Link>,
    pub(super) routes: Vec<Route>,
    pub(super) resolvers: Vec<Ipv4Addr>,
    /// This machine's end of the operator's SSH connection.
    pub(super) ssh_address: Option<IpAddr>,
    /// The other end, which must stay outside the pools.
    pub(super) ssh_client: Option<Ipv4Addr>,
}

impl Link {
    /// Returns its addresses, without the link-local ones.
    fn addresses(&self) -> impl Iterator<Item = IpNet> + '_ {
        let global = self.addr_info.iter().filter(|address| address.scope == "global");
        global.filter_map(|address| IpNet::new(address.local?, address.prefixlen).ok())
    }

    fn has(&self, address: IpAddr) -> bool {
        self.addr_info.iter().any(|own| own.local == Some(address))
    }

    /// Whether this address has a lifetime, as one from a DHCP server has.
    pub(super) fn is_leased(&self, address: Ipv4Addr) -> bool {
        self.addr_info.iter().any(|own| own.dynamic && own.local == Some(address.into()))
    }

    fn state(&self) -> &'static str {
        let has = |flag: &str| self.flags.iter().any(|own| own == flag);
        match (has("UP"), has("LOWER_UP")) {
            (true, true) => "up",
            (true, false) => "no carrier",
            (false, _) => "down",
        }
    }
}

impl Route {
    fn network(&self) -> Option<Ipv4Net> {
        if self.dst == "default" {
            return Some(Ipv4Net::default());
        }
        // `ip` prints a host route without a prefix length.
        if let Ok(address) = self.dst.parse::<Ipv4Addr>() {
            return Some(Ipv4Net::from(address));
        }
        self.dst.parse().ok()
    }
}

fn ip<T: serde::de::DeserializeOwned>(args: &[&str]) -> Result<T, CliError> {
    serde_json::from_str(&tool("ip", args)?)
        .map_err(|error| CliError::Host(format!("unexpected output of ip: {error}")))
}

/// Returns the IPv4 name servers of a `resolv.conf` that other hosts can reach.
pub(super) fn resolvers(text: &str) -> Vec<Ipv4Addr> {
    let servers = text.lines().filter_map(|line| {
        line.strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok()
    });
    servers.filter(|server: &Ipv4Addr| !server.is_loopback() && !server.is_link_local()).collect()
}

impl Host {
    pub(crate) fn read() -> Result<Self, CliError> {
        let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
        // Its fields are the client's address and port, then the server's address and port.
        let ssh = std::env::var("SSH_CONNECTION").unwrap_or_default();
        Ok(Self {
            name: read("/proc/sys/kernel/hostname").trim().to_owned(),
            links: ip(&["-json", "-details", "address"])?,
            routes: ip(&["-json", "-4", "route"])?,
            resolvers: RESOLVER_FILES
                .iter()
                .map(|file| resolvers(&read(file)))
                .find(|all| !all.is_empty())
                .unwrap_or_default(),
            ssh_address: ssh.split(' ').nth(2).and_then(|own| own.split('%').next()?.parse().ok()),
            ssh_client: ssh.split(' ').next().and_then(|client| client.parse().ok()),
        })
    }

    fn ethernet(&self) -> impl Iterator<Item = &Link> {
        self.links.iter().filter(|link| link.link_type == "ether")
    }

    pub(super) fn link(&self, name: &str) -> Result<&Link, AnswerError> {
        self.ethernet().find(|link| link.name == name).ok_or_else(|| {
            let names = Vec::from_iter(self.ethernet().map(|link| link.name.clone()));
            AnswerError::UnknownInterface { name: name.to_owned(), names }
        })
    }

    /// Returns the route to an address. Of equal ones, `ip` prints the best first.
    fn route_to(&self, address: Ipv4Addr) -> Option<&Route> {
        let mut best: Option<(&Route, u8)> = None;
        for route in &self.routes {
            let Some(network) = route.network() else { continue };
            let is_longer = best.is_none_or(|(_, prefix_len)| network.prefix_len() > prefix_len);
            if network.contains(&address) && is_longer {
                best = Some((route, network.prefix_len()));
            }
        }
        best.map(|(route, _)| route)
    }

    fn default_route(&self) -> Option<&Route> {
        self.routes.iter().find(|route| route.dst == "default")
    }

    pub(super) fn default_uplink(&self) -> Option<&str> {
        self.default_route().map(|route| &*route.dev)
    }

    /// Returns whether subscribers would reach an address, which they can only through the uplink.
    pub(super) fn is_behind(&self, uplink: &str, address: Ipv4Addr) -> bool {
        !self.has(address.into()) && self.route_to(address).is_some_and(|route| route.dev == uplink)
    }

    /// Returns the machine's address on an interface that can be its uplink.
    pub(super) fn check_uplink(&self, name: &str) -> Result<Ipv4Net, AnswerError> {
        let link = self.link(name)?;
        let route = self.default_route().ok_or(AnswerError::NoDefaultRoute)?;
        if route.dev != name {
            return Err(AnswerError::NotDefaultRoute {
                name: name.to_owned(),
                device: route.dev.clone(),
            });
        }
        let own = Vec::from_iter(link.addresses().filter_map(|own| match own {
            IpNet::V4(own) => Some(own),
            IpNet::V6(_) => None,
        }));
        let source = own.iter().find(|own| Some(own.addr()) == route.prefsrc);
        let on_link =
            own.iter().find(|own| route.gateway.is_some_and(|router| own.contains(&router)));
        let chosen = source.or(on_link).or(own.first());
        chosen.copied().ok_or_else(|| AnswerError::NoIpv4Address(name.to_owned()))
    }

    /// Refuses an interface on which the machine's own traffic depends.
    pub(super) fn check_access(&self, name: &str, uplink: &str) -> Result<(), AnswerError> {
        let link = self.link(name)?;
        if name == uplink {
            return Err(AnswerError::AccessIsUplink(name.to_owned()));
        }
        if let Some(master) = &link.master {
            return Err(AnswerError::HasMaster {
                interface: name.to_owned(),
                master: master.clone(),
            });
        }
        // The devices on top of the interface, such as VLANs, depend on it too. For a veth, `link` is only its peer.
        let is_above = |other: &&Link| {
            other.link.as_deref() == Some(name) && other.linkinfo.info_kind != "veth"
        };
        for used in std::iter::once(link).chain(self.links.iter().filter(is_above)) {
            let interface = if used.name == name {
                name.to_owned()
            } else {
                format!("{}, on {name},", used.name)
            };
            if self.ssh_address.is_some_and(|address| used.has(address)) {
                return Err(AnswerError::CarriesSsh(interface));
            }
            if let Some(address) = used.addresses().next() {
                return Err(AnswerError::HasAddress { interface, address });
            }
            if let Some(master) = &used.master {
                return Err(AnswerError::HasMaster { interface, master: master.clone() });
            }
        }
        Ok(())
    }

    /// Returns the first interface that can serve subscribers, if possible one with a carrier.
    pub(super) fn default_access(&self, uplink: &str) -> Option<&str> {
        let is_port =
            |link: &&Link| ["", "bond", "vlan", "veth"].contains(&&*link.linkinfo.info_kind);
        let free = self
            .ethernet()
            .filter(is_port)
            .filter(|link| self.check_access(&link.name, uplink).is_ok());
        free.min_by_key(|link| link.state() != "up").map(|link| &*link.name)
    }

    fn has(&self, address: IpAddr) -> bool {
        self.links.iter().any(|link| link.has(address))
    }

    pub(super) fn check_address(&self, address: IpAddr) -> Result<(), AnswerError> {
        let is_global = |link: &Link| link.addresses().any(|own| own.addr() == address);
        if self.links.iter().any(is_global) || (address.is_loopback() && self.has(address)) {
            return Ok(());
        }
        Err(AnswerError::AddressNotLocal(address))
    }

    /// Returns the address at which the operator most likely reaches this machine.
    pub(super) fn management_address(&self, uplink: &str) -> Option<IpAddr> {
        if let Some(own) = self.ssh_address
            && !own.is_loopback()
            && self.check_address(own).is_ok()
        {
            return Some(own);
        }
        // Bridges mostly belong to containers and guests.
        let others = self.ethernet().filter(|link| {
            link.name != uplink && link.linkinfo.info_kind != "bridge" && link.state() == "up"
        });
        others.flat_map(Link::addresses).map(|own| own.addr()).find(IpAddr::is_ipv4)
    }

    /// Returns whether the machine has an address or a route in a network, or around it.
    pub(super) fn uses(&self, network: Ipv4Net) -> bool {
        // Very short prefixes do not count: the default route would overlap every network.
        let mut routed =
            self.routes.iter().filter_map(Route::network).filter(|net| net.prefix_len() >= 8);
        let has_route = routed.any(|net| net.contains(&network) || network.contains(&net));
        let has_ssh_client = self.ssh_client.is_some_and(|client| network.contains(&client));
        let has_address =
            self.address_in(Ipv4Range::around(network.addr(), network.prefix_len())).is_some();
        has_route || has_ssh_client || has_address
    }

    /// Refuses a prefix for subscribers that overlaps the network of an interface.
    pub(super) fn check_unused(&self, prefix: IpNet) -> Result<(), AnswerError> {
        for link in self.ethernet() {
            for own in link.addresses() {
                if own.contains(&prefix) || prefix.contains(&own) {
                    let name = link.name.clone();
                    return Err(AnswerError::PrefixOverlaps { prefix, network: own.trunc(), name });
                }
            }
        }
        Ok(())
    }

    /// Returns one of the machine's addresses in a range.
    pub(super) fn address_in(&self, range: Ipv4Range) -> Option<Ipv4Addr> {
        self.links.iter().flat_map(Link::addresses).find_map(|own| match own {
            IpNet::V4(own) if range.contains(own.addr()) => Some(own.addr()),
            IpNet::V4(_) | IpNet::V6(_) => None,
        })
    }

    /// Refuses an address on one of this machine's links for which another host answers ARP.
    pub(crate) fn check_spare(&self, address: Ipv4Addr) -> Result<(), AnswerError> {
        let is_on_link = self.route_to(address).is_some_and(|route| route.gateway.is_none());
        if !is_on_link || self.has(address.into()) {
            return Ok(());
        }
        // An entry may be left from a former holder, such as the group itself. Only root can remove it.
        let _ = super::service::tool("ip", &["neighbour", "flush", "to", &address.to_string()]);
        // The datagram makes the kernel send an ARP request.
        let _ = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))
            .and_then(|socket| socket.send_to(&[], (address, DISCARD_PORT)));
        for _ in 0..ARP_POLLS {
            let found: Vec<serde_json::Value> =
                ip(&["-json", "neighbour", "show", &address.to_string()]).unwrap_or_default();
            if let Some(mac) = found.iter().find_map(|neighbour| neighbour["lladdr"].as_str()) {
                return Err(AnswerError::AddressInUse { address, mac: mac.to_owned() });
            }
            #[expect(clippy::disallowed_methods, reason = "polls the neighbour table")]
            std::thread::sleep(ARP_POLL_INTERVAL);
        }
        Ok(())
    }

    pub(super) fn table(&self) -> String {
        let mut table = output::table(&["INTERFACE", "STATE", "MAC", "ADDRESSES", "USE"]);
        for link in self.ethernet() {
            let mut uses = Vec::new();
            if self.default_uplink() == Some(&link.name) {
                uses.push("default route".to_owned());
            }
            if self.ssh_address.is_some_and(|own| link.has(own)) {
                uses.push("your connection".to_owned());
            }
            if let Some(master) = &link.master {
                uses.push(format!("member of {master}"));
            }
            let addresses = Vec::from_iter(link.addresses().map(|own| own.to_string())).join(" ");
            table.add_row([
                link.name.clone(),
                link.state().to_owned(),
                link.mac.clone(),
                addresses,
                uses.join(", "),
            ]);
        }
        output::rows(&table)
    }
}

/// Returns this machine's source address towards the first member that accepts a connection.
pub(super) fn address_towards(members: &[SocketAddr]) -> Result<IpAddr, CliError> {
    const TIMEOUT: Duration = Duration::from_secs(3);
    let remote = Vec::from_iter(members.iter().filter(|member| !member.ip().is_loopback()));
    if remote.is_empty() {
        let why = "the cluster has only a loopback address; run `bngctl setup --address ADDRESS` there, then `bngctl cluster add` again";
        return Err(CliError::Usage(why.to_owned()));
    }
    for member in &remote {
        if let Ok(stream) = std::net::TcpStream::connect_timeout(member, TIMEOUT)
            && let Ok(own) = stream.local_addr()
        {
            return Ok(own.ip());
        }
    }
    let tried = Vec::from_iter(remote.iter().map(ToString::to_string)).join(", ");
    Err(CliError::Host(format!(
        "no member answers at {tried}; check this machine's network. Nothing was changed."
    )))
}
