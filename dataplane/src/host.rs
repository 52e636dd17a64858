//! What the kernel and the daemons of this machine know: interfaces, routes, BGP neighbours. Its name and time zone can be
//! changed.

use crate::error::DataplaneError;
use crate::sys::tool::{HOSTNAMECTL, IP, TIMEDATECTL, VTYSH};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

/// Routes that are returned at most; a full table of the Internet is a matter for the routing daemon.
const ROUTES_MAX: usize = 10_000;

/// A network interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostLink {
    /// Number in the kernel.
    pub index: u32,
    /// Name.
    pub name: String,
    /// Ethernet address, if it has one.
    pub mac: Option<String>,
    /// Largest packet, in octets.
    pub mtu: u32,
    /// Switched on.
    pub enabled: bool,
    /// Has carrier.
    pub carrier: bool,
    /// Addresses with prefix length.
    pub addresses: Vec<String>,
    /// The first IPv4 address is one for a time, as a DHCP client sets it.
    pub dynamic: bool,
    /// What it is when it is a VLAN device.
    pub vlan: Option<HostVlan>,
    /// What it has carried.
    pub traffic: LinkTraffic,
}

/// Traffic of an interface since it was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkTraffic {
    /// Octets received.
    pub bytes_in: u64,
    /// Octets sent.
    pub bytes_out: u64,
    /// Packets received.
    pub packets_in: u64,
    /// Packets sent.
    pub packets_out: u64,
    /// Faulty packets received.
    pub errors_in: u64,
    /// Packets that could not be sent.
    pub errors_out: u64,
}

/// A route of the kernel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostRoute {
    /// `default`, an address, or a network.
    pub destination: String,
    /// `unicast`, `local`, `blackhole`, …
    pub kind: String,
    /// Next hop.
    pub gateway: Option<String>,
    /// Interface.
    pub interface: Option<String>,
    /// Who made it: `kernel`, `bgp`, `tandem`, …
    pub protocol: Option<String>,
    /// Metric.
    pub metric: Option<u32>,
    /// Routing table.
    pub table: String,
}

/// BGP of FRR on this machine, for IPv4 unicast.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BgpSummary {
    /// Router id.
    pub router_id: Option<String>,
    /// Own AS.
    pub local_as: Option<u32>,
    /// Neighbours, by address, then those by interface.
    pub neighbors: Vec<BgpNeighbor>,
}

/// A BGP neighbour.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BgpNeighbor {
    /// Its address, or the interface that it is configured by.
    pub address: String,
    /// Its AS.
    pub remote_as: u32,
    /// `Established`, `Active`, …
    pub state: String,
    /// How long it has been in this state, in milliseconds.
    pub since_ms: u64,
    /// Prefixes received.
    pub prefixes_received: u64,
    /// Prefixes sent.
    pub prefixes_sent: u64,
}

fn bad(program: &'static str, cause: &serde_json::Error) -> DataplaneError {
    DataplaneError::Tool {
        program,
        detail: format!("printed something else than expected: {cause}"),
    }
}

/// All interfaces of this network namespace.
///
/// # Errors
/// [`DataplaneError::ToolMissing`] and what `ip` says.
pub async fn links() -> Result<Vec<HostLink>, DataplaneError> {
    parse_links(&IP.run(&["-j", "-s", "-d", "addr", "show"], "").await?)
}

/// A VLAN device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostVlan {
    /// Its tag.
    pub id: u16,
    /// The interface below it.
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

/// Kinds of interfaces other than VLAN devices have other fields here.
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
    let links: Vec<IpLink> = serde_json::from_str(json).map_err(|e| bad(IP.program, &e))?;
    let link = |l: IpLink| {
        let has = |flag: &str| l.flags.iter().any(|f| f == flag);
        let address = |a: IpAddress| Some(format!("{}/{}", a.local?, a.prefixlen));
        let first = l.addr_info.iter().find(|a| a.family.as_deref() == Some("inet"));
        HostLink {
            dynamic: first.is_some_and(|a| a.dynamic),
            vlan: l.linkinfo.and_then(|info| vlan(info, l.link)),
            index: l.ifindex,
            enabled: has("UP"),
            carrier: has("LOWER_UP"),
            mac: l.address.filter(|_| l.link_type.as_deref() == Some("ether")),
            mtu: l.mtu,
            addresses: l.addr_info.into_iter().filter_map(address).collect(),
            traffic: LinkTraffic {
                bytes_in: l.stats64.rx.bytes,
                bytes_out: l.stats64.tx.bytes,
                packets_in: l.stats64.rx.packets,
                packets_out: l.stats64.tx.packets,
                errors_in: l.stats64.rx.errors,
                errors_out: l.stats64.tx.errors,
            },
            name: l.ifname,
        }
    };
    Ok(links.into_iter().map(link).collect())
}

fn vlan(info: IpLinkInfo, parent: Option<String>) -> Option<HostVlan> {
    let data = info.info_data.filter(|_| info.info_kind.as_deref() == Some("vlan"))?;
    Some(HostVlan { id: data.id?.as_u64()?.try_into().ok()?, parent: parent? })
}

/// Whether a route leads to a single subscriber, of whom there are many; the list of sessions tells of them.
fn is_to_subscriber(route: &HostRoute) -> bool {
    let is_host = !route.destination.contains('/') && route.destination != "default";
    let is_ipv4 = !route.destination.contains(':');
    let by_kernel = route.protocol.as_deref() == Some("kernel");
    is_host && is_ipv4 && by_kernel && route.kind == "unicast" && route.table == "main"
}

/// Routes of all tables, IPv4 then IPv6, at most 10,000, without those to single subscribers and those that the kernel
/// keeps for broadcast and multicast.
///
/// # Errors
/// [`DataplaneError::ToolMissing`] and what `ip` says.
pub async fn routes() -> Result<Vec<HostRoute>, DataplaneError> {
    let mut routes = Vec::new();
    for family in ["-4", "-6"] {
        let text = IP.run(&["-j", family, "route", "show", "table", "all"], "").await?;
        routes.extend(parse_routes(&text)?.into_iter().filter(|route| !is_to_subscriber(route)));
    }
    routes.truncate(ROUTES_MAX);
    Ok(routes)
}

/// An IPv4 default route that was not set here, if there is one.
///
/// # Errors
/// [`DataplaneError::ToolMissing`] and what `ip` says.
pub async fn default_route() -> Result<Option<HostRoute>, DataplaneError> {
    let text = IP.run(&["-j", "-4", "route", "show", "default"], "").await?;
    let ours = Some(crate::STATIC_ROUTE_PROTOCOL.to_string());
    Ok(parse_routes(&text)?.into_iter().find(|route| route.protocol != ours))
}

/// Prefix length of the most specific route of the table `main` to an address, 0 for the default route; `None` when
/// nothing leads there.
///
/// # Errors
/// [`DataplaneError::ToolMissing`] and what `ip` says.
pub async fn way_to(address: IpAddr) -> Result<Option<u8>, DataplaneError> {
    let family = if address.is_ipv4() { "-4" } else { "-6" };
    let address = address.to_string();
    let text = IP.run(&["-j", family, "route", "show", "match", address.as_str()], "").await?;
    let routes = parse_routes(&text)?;
    Ok(routes.iter().filter_map(|route| prefix_len(&route.destination)).max())
}

/// Of a destination as `ip` prints it.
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
    gateway: Option<String>,
    via: Option<IpVia>,
    dev: Option<String>,
    protocol: Option<String>,
    metric: Option<u32>,
    table: Option<String>,
}

/// The next hop of another address family.
#[derive(Deserialize)]
struct IpVia {
    host: String,
}

fn parse_routes(json: &str) -> Result<Vec<HostRoute>, DataplaneError> {
    if json.trim().is_empty() {
        return Ok(Vec::new());
    }
    let routes: Vec<IpRoute> = serde_json::from_str(json).map_err(|e| bad(IP.program, &e))?;
    let wanted =
        |r: &IpRoute| !matches!(r.kind.as_deref(), Some("broadcast" | "multicast" | "anycast"));
    let route = |r: IpRoute| HostRoute {
        destination: r.dst,
        kind: r.kind.unwrap_or_else(|| "unicast".to_owned()),
        gateway: r.gateway.or(r.via.map(|via| via.host)),
        interface: r.dev,
        protocol: r.protocol,
        metric: r.metric,
        table: r.table.unwrap_or_else(|| "main".to_owned()),
    };
    Ok(routes.into_iter().filter(wanted).map(route).collect())
}

/// What FRR answers to a command; `socket` is the folder with the sockets of its daemons, when it is another than
/// Debian's.
///
/// # Errors
/// [`DataplaneError::ToolMissing`] without FRR, and what `vtysh` says when its daemons do not run.
pub async fn ask_frr(command: &str, socket: Option<&Path>) -> Result<String, DataplaneError> {
    let mut args = vec!["-c", command];
    if let Some(socket) = socket.and_then(Path::to_str) {
        args.extend(["--vty_socket", socket]);
    }
    VTYSH.run(&args, "").await
}

/// What FRR says of BGP.
///
/// # Errors
/// Those of [`ask_frr`].
pub async fn bgp_summary(socket: Option<&Path>) -> Result<BgpSummary, DataplaneError> {
    parse_bgp(&ask_frr("show bgp ipv4 unicast summary json", socket).await?)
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

/// FRR writes a text with `bgp as-notation dot` or `dot+`.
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
        number.map(Self).ok_or_else(|| format!("{text:?} is no AS number"))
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
    let summary: FrrSummary = serde_json::from_str(json).map_err(|e| bad(VTYSH.program, &e))?;
    let neighbor = |(address, peer): (String, FrrPeer)| BgpNeighbor {
        address,
        remote_as: peer.remote_as.0,
        state: peer.state,
        since_ms: peer.peer_uptime_msec,
        prefixes_received: peer.pfx_rcd,
        prefixes_sent: peer.pfx_snt,
    };
    let mut neighbors: Vec<_> = summary.peers.into_iter().map(neighbor).collect();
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

/// Makes the machine's systemd give it another host name, which stays.
///
/// # Errors
/// [`DataplaneError::ToolMissing`] and what `hostnamectl` says.
pub async fn set_hostname(name: &str) -> Result<(), DataplaneError> {
    HOSTNAMECTL.run(&["--no-ask-password", "set-hostname", name], "").await.map(|_| ())
}

/// Makes the machine's systemd set another time zone, which stays.
///
/// # Errors
/// [`DataplaneError::ToolMissing`] and what `timedatectl` says.
pub async fn set_timezone(zone: &str) -> Result<(), DataplaneError> {
    TIMEDATECTL.run(&["--no-ask-password", "set-timezone", zone], "").await.map(|_| ())
}

/// Size of the file system below a path and what an ordinary process may still write, in octets.
#[must_use]
pub fn disk(path: &std::path::Path) -> Option<(u64, u64)> {
    let found = nix::sys::statvfs::statvfs(path).ok()?;
    let octets = |blocks: u64| blocks.saturating_mul(found.fragment_size());
    Some((octets(found.blocks()), octets(found.blocks_available())))
}

#[cfg(test)]
mod tests;
