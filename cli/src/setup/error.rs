//! Errors in the answers to setup questions.

use ipnet::{IpNet, Ipv4Net};
use std::net::{IpAddr, Ipv4Addr};

/// An answer or flag value that is invalid, or does not fit this machine.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AnswerError {
    #[error("there is no Ethernet interface {name}; this machine has {}", names.join(", "))]
    UnknownInterface { name: String, names: Vec<String> },
    #[error("this machine has no IPv4 default route; add one through the uplink")]
    NoDefaultRoute,
    #[error(
        "the default route leaves by {device}, not by {name}; subscribers' traffic would follow it"
    )]
    NotDefaultRoute { name: String, device: String },
    #[error("{0} is not an IPv6 network of /20 to /48")]
    NotSubscriberPrefix(String),
    #[error("{0} has no IPv4 address")]
    NoIpv4Address(String),
    #[error("{0} is the uplink; subscribers need an interface of their own")]
    AccessIsUplink(String),
    #[error("{interface} is a member of {master}")]
    HasMaster { interface: String, master: String },
    #[error("{0} carries your SSH connection, which would be cut")]
    CarriesSsh(String),
    #[error(
        "{interface} has the address {address}, which would no longer answer; if nothing uses it, remove it from the network configuration"
    )]
    HasAddress { interface: String, address: IpNet },
    #[error(
        "{interface} has the address {address} from a DHCP server or router; if nothing uses it, run `bngctl setup --access {interface}`, which gives the address up"
    )]
    HasLearnedAddress { interface: String, address: IpNet },
    #[error(
        "ifupdown configures {interface}; run `ifdown {interface}`, and change {place} to `iface {interface} {family} manual`"
    )]
    Ifupdown { interface: String, place: String, family: String },
    #[error(
        "netplan's definition `{id}` matches {interface}, so each boot would wait for it; narrow its `match` or remove it in /etc/netplan, and run `netplan apply`"
    )]
    NetplanMatch { interface: String, id: String },
    #[error(
        "dhcpcd configures {0}; put `denyinterfaces {0}` at the top of /etc/dhcpcd.conf, and run `systemctl restart dhcpcd`"
    )]
    Dhcpcd(String),
    #[error(
        "a DHCP client runs on {interface}; stop process {process}, and whatever starts it at boot"
    )]
    DhcpClient { interface: String, process: String },
    #[error(
        "the default route leaves by both {first} and {second}; keep the next hops of one, and add the other later as a multi-WAN uplink or a routed core"
    )]
    SeveralUplinks { first: String, second: String },
    #[error("no interface of this machine has {0}; add it to the network configuration first")]
    AddressNotLocal(IpAddr),
    #[error(
        "{prefix} overlaps {network}, the network of {name}; give another, or add IPv6 to the pools later"
    )]
    PrefixOverlaps { prefix: IpNet, network: IpNet, name: String },
    #[error("{address} is in use by {mac}")]
    AddressInUse { address: Ipv4Addr, mac: String },
    #[error("{0} is named twice")]
    DuplicateInterface(String),
    #[error("names no interface")]
    NoInterface,
    #[error("a name has 1 to 253 bytes of printable text")]
    CustomerName,
    #[error("the password of {0} must have 1 to 255 bytes")]
    CustomerPassword(String),
    #[error("{0} is not a MAC address; give a PPPoE customer of that name a password")]
    CustomerMac(String),
    #[error("{address} is outside {network}, the uplink's network")]
    OutsideUplink { address: Ipv4Addr, network: Ipv4Net },
    #[error("{address} is the network or broadcast address of {network}")]
    NotHostAddress { address: Ipv4Addr, network: Ipv4Net },
    #[error("{0} is not an address, a network or a range first-last")]
    NatRange(String),
    #[error("{0} is not a range of unicast addresses")]
    NatNotUnicast(String),
    #[error("this machine uses {0} itself")]
    NatHasLocalAddress(Ipv4Addr),
    #[error("of the uplink's network {0}, CGNAT can use only one address, the group's")]
    NatOverlapsUplink(Ipv4Net),
    #[error("subscribers cannot reach {server}, since it is not behind {uplink}")]
    DnsUnreachable { server: Ipv4Addr, uplink: String },
    #[error("give one to four addresses")]
    DnsCount,
    #[error("{0} is not an address, a network or `any`")]
    NotNetwork(String),
    #[error("{0} is not an IPv4 address")]
    NotIpv4(String),
    #[error(
        "{text} is outside the core network {network}; for another network, add its prefix length"
    )]
    OutsideCore { text: String, network: Ipv4Net },
    #[error("is needed, since it has no default here")]
    NoDefault,
    #[error("got no answer")]
    EndOfInput,
}
