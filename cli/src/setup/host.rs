//! This machine's interfaces, routes and resolvers.

use super::error::AnswerError;
use super::managers::Managers;
use super::operator::{self, Connection};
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
/// Number of times that the links are read while waiting for a carrier. Copper takes about 4 s to negotiate.
const CARRIER_POLLS: usize = 25;
const CARRIER_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// An interface, as `ip -json -details address` prints it.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Link {
    #[serde(rename = "ifname")]
    pub(super) name: String,
    #[serde(rename = "ifindex")]
    pub(super) index: u32,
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
    /// `None` for the table `main`.
    table: Option<String>,
    /// A route with several next hops has no `dev` and `gateway` of its own.
    nexthops: Vec<NextHop>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NextHop {
    dev: String,
    gateway: Option<Ipv4Addr>,
}

/// The state of a link, from the best for an access port to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LinkState {
    Up,
    Down,
    NoCarrier,
}

impl LinkState {
    fn label(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Down => "down",
            Self::NoCarrier => "no carrier",
        }
    }
}

/// The facts from which `setup` takes its defaults.
#[derive(Default)]
pub(crate) struct Host {
    pub(super) name: String,
    pub(super) links: Vec<Link>,
    pub(super) routes: Vec<Route>,
    pub(super) resolvers: Vec<Ipv4Addr>,
    /// A description of another gateway on an access port, once they are known.
    pub(super) other_gateway: Option<String>,
    /// `None` for UTC.
    pub(super) timezone: Option<String>,
    /// The operator's SSH connection.
    pub(super) ssh: Option<Connection>,
    /// All established TCP connections.
    pub(super) connections: Vec<Connection>,
    pub(super) managers: Managers,
}

impl Address {
    /// Returns the address with its prefix length, unless it is link-local. dhcpcd gives its IPv4 link-local addresses
    /// the scope `global`.
    fn routable(&self) -> Option<IpNet> {
        let local = self.local?;
        let is_link_local = matches!(local, IpAddr::V4(local) if local.is_link_local());
        if self.scope != "global" || is_link_local {
            return None;
        }
        IpNet::new(local, self.prefixlen).ok()
    }
}

impl Link {
    /// Returns its addresses, without the link-local ones.
    fn addresses(&self) -> impl Iterator<Item = IpNet> + '_ {
        self.addr_info.iter().filter_map(Address::routable)
    }

    /// Returns whether it is a NIC, or a container's end of a veth pair.
    pub(super) fn is_nic(&self) -> bool {
        ["", "veth"].contains(&self.linkinfo.info_kind.as_str())
    }

    pub(super) fn has(&self, address: IpAddr) -> bool {
        self.addr_info.iter().any(|own| own.local == Some(address))
    }

    /// Whether this address has a lifetime, as one from a DHCP server has.
    pub(super) fn is_leased(&self, address: Ipv4Addr) -> bool {
        self.addr_info.iter().any(|own| own.dynamic && own.local == Some(address.into()))
    }

    fn state(&self) -> LinkState {
        let is_enabled = self.flags.iter().any(|flag| flag == "UP");
        let has_carrier = self.flags.iter().any(|flag| flag == "LOWER_UP");
        match (is_enabled, has_carrier) {
            (true, true) => LinkState::Up,
            (true, false) => LinkState::NoCarrier,
            (false, _) => LinkState::Down,
        }
    }
}

impl Route {
    /// Returns the interface of the first next hop. It is empty for a route that discards.
    fn device(&self) -> &str {
        self.nexthops.first().map_or(&self.dev, |hop| &hop.dev)
    }

    fn router(&self) -> Option<Ipv4Addr> {
        self.nexthops.first().map_or(self.gateway, |hop| hop.gateway)
    }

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

/// Waits until these interfaces have a carrier, but no longer than a link takes to negotiate. Returns their last state.
fn await_carriers(names: &[String]) -> Vec<Link> {
    let mut sensed: Vec<Link> = Vec::new();
    for _ in 0..CARRIER_POLLS {
        sensed = ip(&["-json", "link"]).unwrap_or_default();
        sensed.retain(|link| names.contains(&link.name));
        if sensed.iter().all(|link| link.state() == LinkState::Up) {
            break;
        }
        #[expect(clippy::disallowed_methods, reason = "polls the links")]
        std::thread::sleep(CARRIER_POLL_INTERVAL);
    }
    sensed
}

fn lower(names: &[String]) {
    for name in names {
        if let Err(error) = tool("ip", &["link", "set", "dev", name, "down"]) {
            output::notice(format!("{name} stays up: {error}"));
        }
    }
}

/// Describes another gateway that answers on an interface. An interface that was down is down again afterwards.
pub(super) fn find_other_gateway(name: &str) -> Result<Option<String>, CliError> {
    // `Host` may have the state that a port had while its cable was sensed.
    let links: Vec<Link> = ip(&["-json", "link", "show", "dev", name])?;
    let mut raised = Vec::new();
    if links.iter().any(|link| link.state() == LinkState::Down) {
        tool("ip", &["link", "set", "dev", name, "up"])?;
        raised.push(name.to_owned());
    }
    let has_carrier =
        await_carriers(&[name.to_owned()]).iter().any(|link| link.state() == LinkState::Up);
    let found = if has_carrier { tool("bngd", &["find-gateway", name]) } else { Ok(String::new()) };
    lower(&raised);
    Ok(found?.lines().next().map(|gateway| format!("{gateway} on {name}")))
}

impl Host {
    pub(crate) fn read() -> Result<Self, CliError> {
        let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
        let links: Vec<Link> = ip(&["-json", "-details", "address"])?;
        let managers = Managers::read(&links);
        Ok(Self {
            name: read("/proc/sys/kernel/hostname").trim().to_owned(),
            links,
            routes: ip(&["-json", "-4", "route", "show", "table", "all"])?,
            resolvers: RESOLVER_FILES
                .iter()
                .map(|file| resolvers(&read(file)))
                .find(|all| !all.is_empty())
                .unwrap_or_default(),
            other_gateway: None,
            timezone: super::first_settings::host_timezone(),
            ssh: operator::ssh_connection(),
            connections: operator::established(),
            managers,
        })
    }

    /// Finds out which of the unused NICs have a cable. Debian leaves them down, and then none shows a carrier.
    ///
    /// They are down again afterwards, so that they learn no address and an interrupted run changes nothing.
    pub(super) fn sense_carriers(&mut self) {
        let mut raised = Vec::new();
        for link in self.ethernet() {
            let is_unused = link.master.is_none() && link.addr_info.is_empty();
            if link.is_nic()
                && is_unused
                && link.state() == LinkState::Down
                && tool("ip", &["link", "set", "dev", &link.name, "up"]).is_ok()
            {
                raised.push(link.name.clone());
            }
        }
        let sensed = await_carriers(&raised);
        lower(&raised);
        for link in &mut self.links {
            if let Some(found) = sensed.iter().find(|found| found.name == link.name) {
                link.flags.clone_from(&found.flags);
            }
        }
    }

    /// Disregards what an interface has learned from its network, since it is about to become an access port. Does
    /// nothing if a connection uses the interface, or if it has the only default route.
    pub(super) fn disregard_learned(&mut self, name: &str) {
        let Ok(link) = self.link(name) else { return };
        let is_used = self.all_connections().any(|connection| link.has(connection.local));
        let has_other_uplink =
            self.main_routes().any(|route| route.dst == "default" && route.device() != name);
        if is_used || !has_other_uplink {
            return;
        }
        let Some(link) = self.links.iter_mut().find(|link| link.name == name) else { return };
        link.addr_info.retain(|own| !own.dynamic);
        if link.addresses().next().is_none() {
            self.routes.retain(|route| route.device() != name);
        }
    }

    fn all_connections(&self) -> impl Iterator<Item = &Connection> {
        self.ssh.iter().chain(&self.connections)
    }

    fn carries_ssh(&self, link: &Link) -> bool {
        self.ssh.is_some_and(|ssh| link.has(ssh.local))
    }

    fn main_routes(&self) -> impl Iterator<Item = &Route> {
        self.routes.iter().filter(|route| route.table.is_none())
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
        for route in self.main_routes() {
            let Some(network) = route.network() else { continue };
            let is_longer = best.is_none_or(|(_, prefix_len)| network.prefix_len() > prefix_len);
            if network.contains(&address) && is_longer {
                best = Some((route, network.prefix_len()));
            }
        }
        best.map(|(route, _)| route)
    }

    fn default_route(&self) -> Option<&Route> {
        self.main_routes().find(|route| route.dst == "default" && !route.device().is_empty())
    }

    pub(super) fn default_uplink(&self) -> Option<&str> {
        self.default_route().map(Route::device)
    }

    /// Returns whether subscribers would reach an address, which they can only through the uplink.
    pub(super) fn is_behind(&self, uplink: &str, address: Ipv4Addr) -> bool {
        !self.has(address.into())
            && self.route_to(address).is_some_and(|route| route.device() == uplink)
    }

    /// Returns the machine's address on an interface that can be its uplink.
    pub(super) fn check_uplink(&self, name: &str) -> Result<Ipv4Net, AnswerError> {
        let link = self.link(name)?;
        let route = self.default_route().ok_or(AnswerError::NoDefaultRoute)?;
        let device = route.device().to_owned();
        // Subscribers' packets would leave the other interface untranslated.
        if let Some(other) = route.nexthops.iter().find(|hop| hop.dev != device) {
            return Err(AnswerError::SeveralUplinks { first: device, second: other.dev.clone() });
        }
        if device != name {
            return Err(AnswerError::NotDefaultRoute { name: name.to_owned(), device });
        }
        let own = Vec::from_iter(link.addresses().filter_map(|own| match own {
            IpNet::V4(own) => Some(own),
            IpNet::V6(_) => None,
        }));
        let source = own.iter().find(|own| Some(own.addr()) == route.prefsrc);
        let on_link =
            own.iter().find(|own| route.router().is_some_and(|router| own.contains(&router)));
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
            if self.carries_ssh(used) {
                return Err(AnswerError::CarriesSsh(interface));
            }
            if let Some(address) = used.addresses().next() {
                let is_learned =
                    used.addr_info.iter().all(|own| own.dynamic || own.routable().is_none());
                let is_in_use =
                    self.connections.iter().any(|connection| used.has(connection.local));
                if is_learned && !is_in_use && used.name == name {
                    return Err(AnswerError::HasLearnedAddress { interface, address });
                }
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
        free.min_by_key(|link| link.state()).map(|link| &*link.name)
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
        if let Some(Connection { local: own, .. }) = self.ssh
            && !own.is_loopback()
            && self.check_address(own).is_ok()
        {
            return Some(own);
        }
        // Bridges mostly belong to containers and guests.
        let others = self.ethernet().filter(|link| {
            link.name != uplink
                && link.linkinfo.info_kind != "bridge"
                && link.state() == LinkState::Up
        });
        others.flat_map(Link::addresses).map(|own| own.addr()).find(IpAddr::is_ipv4)
    }

    /// Returns the network of one of the machine's addresses.
    pub(super) fn network_of(&self, address: IpAddr) -> Option<IpNet> {
        let mut all = self.links.iter().flat_map(Link::addresses);
        all.find(|own| own.addr() == address).map(|own| own.trunc())
    }

    /// Returns whether a network overlaps one of the machine's own or a route of any table, or has a host that the
    /// machine depends on.
    pub(super) fn uses(&self, network: Ipv4Net) -> bool {
        // Very short prefixes do not count: the default route would overlap every network.
        let mut routed =
            self.routes.iter().filter_map(Route::network).filter(|net| net.prefix_len() >= 8);
        let has_route = routed.any(|net| net.contains(&network) || network.contains(&net));
        let has_resolver = self.resolvers.iter().any(|server| network.contains(server));
        let network = IpNet::V4(network);
        let has_peer =
            self.all_connections().any(|connection| network.contains(&connection.remote));
        let mut own = self.links.iter().flat_map(Link::addresses);
        let has_own_network = own.any(|own| own.contains(&network) || network.contains(&own));
        has_route || has_resolver || has_peer || has_own_network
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
        let is_on_link = self.route_to(address).is_some_and(|route| route.router().is_none());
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
            if self.carries_ssh(link) {
                uses.push("your connection".to_owned());
            }
            if let Some(master) = &link.master {
                uses.push(format!("member of {master}"));
            }
            let addresses = Vec::from_iter(link.addresses().map(|own| own.to_string())).join(" ");
            table.add_row([
                link.name.clone(),
                link.state().label().to_owned(),
                link.mac.clone(),
                addresses,
                uses.join(", "),
            ]);
        }
        output::rows_in_full(&table)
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
