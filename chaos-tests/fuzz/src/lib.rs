//! Fuzz targets for every decoder and the engines behind them.
//!
//! Each target takes untrusted input. It must not panic, and whatever it decodes must survive a round trip. `cargo
//! fuzz` and `src/bin/replay.rs` run the same functions. For formats with a dictionary, `cargo fuzz run TARGET --
//! -dict=dictionaries/TARGET.dict` reaches deep paths sooner.

mod agentx_session;
mod customer_file;
mod dhcpv4;
mod dhcpv6;
mod framing;
mod l2tp_tunnel;
mod lease;
mod mutate;
mod ppp_link;
mod pppoe_packet;
mod probe;
mod radius_packet;
mod raft_log;
mod script;
mod vrrp_advert;

pub use mutate::Mutator;

/// A target's name, as in `fuzz_targets/` and `corpus/`, and its function.
pub type Target = (&'static str, fn(&[u8]));

/// All targets.
pub const TARGETS: &[Target] = &[
    ("ether_frame", framing::frame),
    ("ether_arp", framing::arp),
    ("ether_ipv4", framing::ipv4),
    ("ether_udp", framing::udp),
    ("ether_udp6", framing::udp6),
    ("pppoe_discovery", pppoe_packet::packet),
    ("pppoe_session", pppoe_packet::session),
    ("ppp_server", ppp_link::server),
    ("ppp_client", ppp_link::client),
    ("l2tp_server", l2tp_tunnel::server),
    ("dhcp_message", dhcpv4::dhcp_message),
    ("dhcp6_message", dhcpv6::dhcp6_message),
    ("nd_packet", dhcpv6::nd_packet),
    ("vrrp_frame", vrrp_advert::vrrp_frame),
    ("port_probe", probe::payload),
    ("quorum_lease", lease::message),
    ("raft_entry", raft_log::entry),
    ("raft_command", raft_log::command),
    ("raft_reply", raft_log::reply),
    ("radius_packet", radius_packet::packet),
    ("agentx_subagent", agentx_session::subagent),
    ("customer_file", customer_file::read),
];

/// Runs a target by name.
///
/// # Panics
/// When there is no such target, or it finds a bug.
pub fn run(name: &str, data: &[u8]) {
    let (_, target) = TARGETS.iter().find(|(n, _)| *n == name).expect("the name is in TARGETS");
    target(data);
}
