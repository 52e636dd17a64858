//! Host state: reads interfaces, routes and BGP neighbours, and sets the host name and time zone.

pub mod firewall;
pub mod sockets;

use crate::error::DataplaneError;
use crate::sys::rtnl::STATIC_ROUTE_PROTOCOL;
use crate::sys::tool::{HOSTNAMECTL, IP, TIMEDATECTL, VTYSH};
use ipnet::IpNet;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::SockaddrStorage;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;

/// Maximum routes returned. Use the routing daemon to inspect a full Internet table.
const ROUTES_MAX: usize = 10_000;
/// How much of a route listing is read. This is enough for `ROUTES_MAX` among the host routes of 65,535 subscribers.
const ROUTES_BYTES_MAX: u64 = 12 << 20;

/// A network interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostLink {
    /// Kernel ifindex.
    pub index: u32,
    /// Name.
    pub name: String,
    /// MAC address, if it has one.
    pub mac: Option<String>,
    /// MTU in bytes.
    pub mtu: u32,
    /// Administratively up.
    pub enabled: bool,
    /// Has carrier.
    pub carrier: bool,
    /// Addresses with prefix length.
    pub addresses: Vec<String>,
    /// Whether the first IPv4 address has a limited lifetime, as from a DHCP client.
    pub dynamic: bool,
    /// Tag and parent, if it is a VLAN device.
    pub vlan: Option<HostVlan>,
    /// Traffic counters.
    pub traffic: LinkTraffic,
}

/// Traffic of an interface since it was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkTraffic {
    /// Bytes received.
    pub bytes_in: u64,
    /// Bytes sent.
    pub bytes_out: u64,
    /// Packets received.
    pub packets_in: u64,
    /// Packets sent.
    pub packets_out: u64,
    /// Receive errors.
    pub errors_in: u64,
    /// Transmit errors.
    pub errors_out: u64,
}

/// A kernel route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostRoute {
    /// `default`, an address, or a network.
    pub destination: String,
    /// `unicast`, `local`, `blackhole`, …
    pub kind: String,
    /// Next hop.
    pub gateway: Option<IpAddr>,
    /// Interface.
    pub interface: Option<String>,
    /// Origin: `kernel`, `bgp`, `tandem`, …
    pub protocol: Option<String>,
    /// Metric.
    pub metric: Option<u32>,
    /// Routing table.
    pub table: String,
}

/// FRR's BGP summary for IPv4 unicast.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BgpSummary {
    /// Router id.
    pub router_id: Option<String>,
    /// Local AS number.
    pub local_as: Option<u32>,
    /// Neighbours sorted by address, followed by unnumbered ones.
    pub neighbors: Vec<BgpNeighbor>,
}

/// A BGP neighbour.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BgpNeighbor {
    /// Its address, or its interface if unnumbered.
    pub address: String,
    /// Remote AS number.
    pub remote_as: u32,
    /// `Established`, `Active`, …
    pub state: String,
    /// Time in this state, in milliseconds.
    pub since_ms: u64,
    /// Prefixes received.
    pub prefixes_received: u64,
    /// Prefixes sent.
    pub prefixes_sent: u64,
}

fn bad_output(program: &'static str, cause: &serde_json::Error) -> DataplaneError {
    DataplaneError::Tool { program, detail: format!("unexpected output: {cause}") }
}

/// Returns all interfaces of this network namespace.
///
/// # Errors
/// If `ip` is missing or fails.
pub async fn links() -> Result<Vec<HostLink>, DataplaneError> {
    parse_links(&IP.run(&["-j", "-s", "-d", "addr", "show"], "").await?)
}

/// A VLAN device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostVlan {
    /// VLAN ID.
    pub id: u16,
    /// Parent interface.
    pub parent: String,
}

#[derive(Deserialize)]
struct IpLink {
    ifindex: u32,
    ifname: String,
    #[serde(default)]
    flags: Vec<String>,
    #[serde(default)]
    mtu: u32,
    link_type: Option<String>,
    address: Option<String>,
    #[serde(default)]
    addr_info: Vec<IpAddress>,
    #[serde(default)]
    stats64: IpStats,
    link: Option<String>,
    linkinfo: Option<IpLinkInfo>,
}

#[derive(Deserialize)]
struct IpLinkInfo {
    info_kind: Option<String>,
    info_data: Option<IpVlan>,
}

/// `info_data` of a link. Its fields differ for interfaces other than VLAN devices.
#[derive(Deserialize)]
struct IpVlan {
    id: Option<serde_json::Value>,
}

#[derive(Deserialize)]
struct IpAddress {
    family: Option<String>,
    #[serde(default)]
    dynamic: bool,
    local: Option<String>,
    #[serde(default)]
    prefixlen: u8,
}

#[derive(Default, Deserialize)]
struct IpStats {
    #[serde(default)]
    rx: IpCount,
    #[serde(default)]
    tx: IpCount,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct IpCount {
    bytes: u64,
    packets: u64,
    errors: u64,
}

fn parse_links(json: &str) -> Result<Vec<HostLink>, DataplaneError> {
    let links: Vec<IpLink> = serde_json::from_str(json).map_err(|e| bad_output(IP.program, &e))?;
    Ok(links.into_iter().map(host_link).collect())
}

fn host_link(link: IpLink) -> HostLink {
    let first_ipv4 = link.addr_info.iter().find(|a| a.family.as_deref() == Some("inet"));
    // For other link types, such as tunnels, `address` is not a MAC address.
    let is_ethernet = link.link_type.as_deref() == Some("ether");
    HostLink {
        dynamic: first_ipv4.is_some_and(|address| address.dynamic),
        vlan: link.linkinfo.and_then(|info| vlan(info, link.link)),
        index: link.ifindex,
        enabled: link.flags.iter().any(|flag| flag == "UP"),
        carrier: link.flags.iter().any(|flag| flag == "LOWER_UP"),
        mac: if is_ethernet { link.address } else { None },
        mtu: link.mtu,
        addresses: link
            .addr_info
            .into_iter()
            .filter_map(|a| Some(format!("{}/{}", a.local?, a.prefixlen)))
            .collect(),
        traffic: LinkTraffic {
            bytes_in: link.stats64.rx.bytes,
            bytes_out: link.stats64.tx.bytes,
            packets_in: link.stats64.rx.packets,
            packets_out: link.stats64.tx.packets,
            errors_in: link.stats64.rx.errors,
            errors_out: link.stats64.tx.errors,
        },
        name: link.ifname,
    }
}

fn vlan(info: IpLinkInfo, parent: Option<String>) -> Option<HostVlan> {
    if info.info_kind.as_deref() != Some("vlan") {
        return None;
    }
    let id = info.info_data?.id?.as_u64()?;
    Some(HostVlan { id: id.try_into().ok()?, parent: parent? })
}

/// Whether this is a subscriber's host route. There are many of those, and the session list covers them.
fn is_to_subscriber(route: &HostRoute) -> bool {
    let is_host = !route.destination.contains('/') && route.destination != "default";
    let is_ipv4 = !route.destination.contains(':');
    let by_kernel = route.protocol.as_deref() == Some("kernel");
    is_host && is_ipv4 && by_kernel && route.kind == "unicast" && route.table == "main"
}

/// Ends a JSON listing that was cut off at `bytes_max` after its last whole route.
fn whole_routes(mut json: String, bytes_max: u64) -> String {
    let is_cut_off = json.len() as u64 >= bytes_max;
    if is_cut_off && let Some(at) = json.rfind(r#",{"dst":"#) {
        json.replace_range(at.., "]");
    }
    json
}

/// Returns up to 10,000 routes from all tables, IPv4 first. Omits subscriber host routes and the kernel's broadcast and
/// multicast routes.
///
/// # Errors
/// If `ip` is missing or fails.
pub async fn routes() -> Result<Vec<HostRoute>, DataplaneError> {
    let mut routes = Vec::new();
    for family in ["-4", "-6"] {
        let args = ["-j", family, "route", "show", "table", "all"];
        let text = whole_routes(IP.head(&args, ROUTES_BYTES_MAX).await?, ROUTES_BYTES_MAX);
        routes.extend(parse_routes(&text)?.into_iter().filter(|route| !is_to_subscriber(route)));
    }
    routes.truncate(ROUTES_MAX);
    Ok(routes)
}

/// Returns an IPv4 default route that Tandem did not install, if any.
///
/// # Errors
/// If `ip` is missing or fails.
pub async fn default_route() -> Result<Option<HostRoute>, DataplaneError> {
    let text = IP.run(&["-j", "-4", "route", "show", "default"], "").await?;
    let ours = Some(STATIC_ROUTE_PROTOCOL.to_string());
    Ok(parse_routes(&text)?.into_iter().find(|route| route.protocol != ours))
}

/// Returns the prefix length of the longest match for an address in table `main`: 0 for the default route, `None` if
/// there is no route.
///
/// # Errors
/// If `ip` is missing or fails.
pub async fn route_prefix_len(address: IpAddr) -> Result<Option<u8>, DataplaneError> {
    let family = if address.is_ipv4() { "-4" } else { "-6" };
    let address = address.to_string();
    let text = IP.run(&["-j", family, "route", "show", "match", address.as_str()], "").await?;
    let routes = parse_routes(&text)?;
    Ok(routes.iter().filter_map(|route| prefix_len(&route.destination)).max())
}

/// Returns the route that this host takes to an address, or `None` if it has no route.
///
/// # Errors
/// If `ip` is missing or fails, so that the route is not known.
pub async fn lookup_route(address: IpAddr) -> Result<Option<HostRoute>, DataplaneError> {
    match IP.run(&["-j", "route", "get", &address.to_string()], "").await {
        Ok(text) => Ok(parse_routes(&text)?.pop()),
        Err(DataplaneError::Tool { detail, .. }) if means_no_route(&detail) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns whether an error of `ip route get` is the kernel's result of the lookup. Each type of route that discards
/// packets has an error of its own, and so has a kernel without IPv6.
fn means_no_route(error: &str) -> bool {
    let lacks_memory =
        error.contains("Cannot allocate memory") || error.contains("No buffer space");
    error.starts_with("RTNETLINK answers") && !lacks_memory
}

/// Returns the MAC address of a neighbour, or `None` if it does not answer.
///
/// # Errors
/// If `ip` is missing or fails.
pub async fn resolve(
    neighbour: IpAddr,
    interface: &str,
) -> Result<Option<model::MacAddr>, DataplaneError> {
    #[derive(Deserialize)]
    struct Entry {
        lladdr: Option<model::MacAddr>,
    }
    const POLLS: usize = 10;
    let neighbour = neighbour.to_string();
    for _ in 0..POLLS {
        let text = IP.run(&["-j", "neigh", "show", "to", &neighbour, "dev", interface], "").await?;
        let entries: Vec<Entry> =
            serde_json::from_str(&text).map_err(|e| bad_output(IP.program, &e))?;
        if let Some(mac) = entries.iter().find_map(|entry| entry.lladdr) {
            return Ok(Some(mac));
        }
        // `use` makes the kernel resolve the address, as it would for a packet.
        IP.run(&["neigh", "replace", &neighbour, "dev", interface, "use"], "").await?;
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    Ok(None)
}

/// Returns the release of the running kernel, such as `6.1.0-32-amd64`.
#[must_use]
pub fn kernel_release() -> String {
    crate::interfaces::setup::read_sysctl("kernel/osrelease").unwrap_or_default()
}

/// Returns whether a kernel release is at least the oldest that is tested.
#[must_use]
pub fn is_tested_kernel(release: &str) -> bool {
    release.split(['.', '-']).map_while(|number| number.parse::<u32>().ok()).ge([6, 1])
}

/// Returns the IP address of a socket address, or `None` for another family.
fn ip_of(address: &SockaddrStorage) -> Option<IpAddr> {
    match address.as_sockaddr_in() {
        Some(ipv4) => Some(IpAddr::V4(ipv4.ip())),
        None => Some(IpAddr::V6(address.as_sockaddr_in6()?.ip())),
    }
}

/// Returns the addresses of all interfaces, with the name of each one's interface.
#[must_use]
pub fn addresses() -> Vec<(String, IpNet)> {
    let all = nix::ifaddrs::getifaddrs().into_iter().flatten();
    all.filter_map(|entry| {
        let network = IpNet::with_netmask(ip_of(&entry.address?)?, ip_of(&entry.netmask?)?).ok()?;
        Some((entry.interface_name, network))
    })
    .collect()
}

/// Returns the IPv4 addresses of an interface, also those with a label such as `eth0:1`.
#[must_use]
pub fn ipv4_addresses(interface: &str) -> Vec<std::net::Ipv4Addr> {
    let mut found = Vec::new();
    for (label, network) in addresses() {
        if let IpNet::V4(network) = network
            && label.split(':').next() == Some(interface)
        {
            found.push(network.addr());
        }
    }
    found
}

/// Returns the names of the interfaces that are up and have carrier.
#[must_use]
pub fn interfaces_with_carrier() -> BTreeSet<String> {
    let all = nix::ifaddrs::getifaddrs().into_iter().flatten();
    all.filter(|entry| entry.flags.contains(InterfaceFlags::IFF_RUNNING))
        .map(|entry| entry.interface_name)
        .collect()
}

/// Returns the prefix length of a destination as `ip` prints it.
fn prefix_len(destination: &str) -> Option<u8> {
    match destination.split_once('/') {
        Some((_, prefix_len)) => prefix_len.parse().ok(),
        None if destination == "default" => Some(0),
        None => Some(if destination.contains(':') { 128 } else { 32 }),
    }
}

#[derive(Deserialize)]
struct IpRoute {
    #[serde(rename = "type")]
    kind: Option<String>,
    dst: String,
    gateway: Option<IpAddr>,
    via: Option<IpVia>,
    dev: Option<String>,
    protocol: Option<String>,
    metric: Option<u32>,
    table: Option<String>,
}

/// A next hop in another address family.
#[derive(Deserialize)]
struct IpVia {
    host: IpAddr,
}

fn parse_routes(json: &str) -> Result<Vec<HostRoute>, DataplaneError> {
    if json.trim().is_empty() {
        return Ok(Vec::new());
    }
    let routes: Vec<IpRoute> =
        serde_json::from_str(json).map_err(|e| bad_output(IP.program, &e))?;
    let wanted = routes.into_iter().filter(|route| {
        !matches!(route.kind.as_deref(), Some("broadcast" | "multicast" | "anycast"))
    });
    Ok(wanted.map(host_route).collect())
}

/// Converts a route. `ip` omits the type of a unicast route, and the table if it is `main`.
fn host_route(route: IpRoute) -> HostRoute {
    HostRoute {
        destination: route.dst,
        kind: route.kind.unwrap_or_else(|| "unicast".to_owned()),
        gateway: route.gateway.or(route.via.map(|via| via.host)),
        interface: route.dev,
        protocol: route.protocol,
        metric: route.metric,
        table: route.table.unwrap_or_else(|| "main".to_owned()),
    }
}

/// Runs a `vtysh` command and returns its output. `socket` overrides Debian's directory for FRR's sockets.
///
/// # Errors
/// [`DataplaneError::ToolMissing`] without FRR, or the error from `vtysh` if its daemons are not running.
pub async fn query_frr(command: &str, socket: Option<&Path>) -> Result<String, DataplaneError> {
    let mut args = vec!["-c", command];
    if let Some(socket) = socket.and_then(Path::to_str) {
        args.extend(["--vty_socket", socket]);
    }
    VTYSH.run(&args, "").await
}

/// Returns FRR's BGP summary.
///
/// # Errors
/// As [`query_frr`].
pub async fn bgp_summary(socket: Option<&Path>) -> Result<BgpSummary, DataplaneError> {
    parse_bgp(&query_frr("show bgp ipv4 unicast summary json", socket).await?)
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct FrrSummary {
    router_id: Option<String>,
    #[serde(rename = "as")]
    local_as: Option<AsNumber>,
    /// By address or interface.
    peers: BTreeMap<String, FrrPeer>,
}

/// An AS number. FRR prints it as a string under `bgp as-notation dot` or `dot+`.
#[derive(Deserialize)]
#[serde(try_from = "serde_json::Value")]
struct AsNumber(u32);

impl TryFrom<serde_json::Value> for AsNumber {
    type Error = String;

    /// Reads 65546, `65546` and `1.10`, RFC 5396.
    fn try_from(value: serde_json::Value) -> Result<Self, String> {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let number = match text.split_once('.') {
            Some((high, low)) => {
                let halves = high.parse::<u16>().ok().zip(low.parse::<u16>().ok());
                halves.map(|(high, low)| u32::from(high) << 16 | u32::from(low))
            }
            None => text.parse().ok(),
        };
        number.map(Self).ok_or_else(|| format!("{text:?} is not an AS number"))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FrrPeer {
    remote_as: AsNumber,
    state: String,
    #[serde(default)]
    peer_uptime_msec: u64,
    #[serde(default)]
    pfx_rcd: u64,
    #[serde(default)]
    pfx_snt: u64,
}

fn parse_bgp(json: &str) -> Result<BgpSummary, DataplaneError> {
    let summary: FrrSummary =
        serde_json::from_str(json).map_err(|e| bad_output(VTYSH.program, &e))?;
    let mut neighbors: Vec<_> = summary
        .peers
        .into_iter()
        .map(|(address, peer)| BgpNeighbor {
            address,
            remote_as: peer.remote_as.0,
            state: peer.state,
            since_ms: peer.peer_uptime_msec,
            prefixes_received: peer.pfx_rcd,
            prefixes_sent: peer.pfx_snt,
        })
        .collect();
    // An unnumbered neighbour has an interface name in place of an address, and comes last.
    neighbors.sort_by_cached_key(|neighbor| {
        let address = neighbor.address.parse::<IpAddr>();
        (address.is_err(), address.ok())
    });
    Ok(BgpSummary {
        router_id: summary.router_id,
        local_as: summary.local_as.map(|number| number.0),
        neighbors,
    })
}

/// Sets the host name persistently through systemd.
///
/// # Errors
/// If `hostnamectl` is missing or fails.
pub async fn set_hostname(name: &str) -> Result<(), DataplaneError> {
    HOSTNAMECTL.run(&["--no-ask-password", "set-hostname", name], "").await.map(|_| ())
}

/// Sets the time zone persistently through systemd.
///
/// # Errors
/// If `timedatectl` is missing or fails.
pub async fn set_timezone(zone: &str) -> Result<(), DataplaneError> {
    TIMEDATECTL.run(&["--no-ask-password", "set-timezone", zone], "").await.map(|_| ())
}

/// Returns the size of the file system at a path and the space available to unprivileged processes, in bytes.
#[must_use]
pub fn disk(path: &std::path::Path) -> Option<(u64, u64)> {
    let found = nix::sys::statvfs::statvfs(path).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.fragment_size());
    Some((bytes(found.blocks()), bytes(found.blocks_available())))
}

#[cfg(test)]
mod tests;
