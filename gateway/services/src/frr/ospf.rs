//! The configuration of ospfd and ospf6d, and zebra's filter for the routes that they learn.
//!
//! A node announces the networks of its subscriber groups as external routes over the core, its links towards the
//! Internet. A failover changes their metric. A `Plan` is the generated configuration of one daemon.

use super::policy::{self, Ipv6Match, announce, words};
use super::{BFD_PROFILE, router_id};
use crate::daemon::{Dirs, Plan};
use crate::site::Site;
use config::{Configuration, IpFamily};

/// How long ospfd waits before it announces a new metric. After the loss of a link, the router at its other end must
/// have calculated its shortest paths by then.
const METRIC_DELAY_MS: u16 = 50;
/// A router discards an LSA that follows another within a second, and gets it again after this time. The default is 5.
const RETRANSMIT_S: u16 = 2;

/// Returns FRR's name of the protocol.
fn protocol(family: IpFamily) -> &'static str {
    match family {
        IpFamily::Ipv4 => "ospf",
        IpFamily::Ipv6 => "ospf6",
    }
}

/// Returns the settings of each core interface, without the leading `ip ospf`.
fn interface(config: &Configuration, family: IpFamily) -> Vec<String> {
    let ospf = &config.ospf;
    let mut settings = vec![
        format!("area {}", ospf.area),
        format!("cost {}", ospf.cost),
        format!("hello-interval {}", ospf.hello_s),
        format!("dead-interval {}", ospf.dead_s),
        if ospf.point_to_point { "network point-to-point" } else { "priority 0" }.to_owned(),
    ];
    if family == IpFamily::Ipv4 {
        settings.push(format!("retransmit-interval {RETRANSMIT_S}"));
    }
    if config.bfd.enabled {
        settings.extend(["bfd".to_owned(), format!("bfd profile {BFD_PROFILE}")]);
    }
    // MD5 authentication exists only in OSPFv2.
    if family == IpFamily::Ipv4
        && let Some(key) = &ospf.password
    {
        settings.push("authentication message-digest".to_owned());
        settings.push(format!("message-digest-key 1 md5 {}", key.expose()));
    }
    settings
}

/// Returns the plan of ospfd for IPv4 or ospf6d for IPv6, or `None` if OSPF does not run for `family`.
pub(super) fn plan(
    config: &Configuration,
    site: &Site,
    dirs: &Dirs,
    family: IpFamily,
) -> Option<Plan> {
    let ospf = &config.ospf;
    if !ospf.runs(family) {
        return None;
    }
    let ip = words(family).0;
    let protocol = protocol(family);
    // This route map selects the routes to announce. ospf6d cannot match next hops, so it finds the group of a
    // subscriber's route by the interface.
    let mut lines = policy::announcement(config, site, family, Ipv6Match::Interface);
    lines.push(format!("router {protocol}"));
    if let Some(id) = router_id(config, site) {
        lines.push(format!(" {protocol} router-id {id}"));
    }
    // The subscribers' routes are kernel routes. An address on the loopback interface, such as the VPN endpoint's, is a
    // connected route.
    lines.extend(
        ["kernel", "connected"]
            .map(|kind| format!(" redistribute {kind} route-map {}", announce(family))),
    );
    // Routers follow a failover only once the new metric is announced, so the delay between LSAs is shortened. ospf6d
    // has no such setting, and takes 5 s.
    if family == IpFamily::Ipv4 {
        lines.push(format!(" timers throttle lsa all {METRIC_DELAY_MS}"));
    }
    lines.push("exit".to_owned());

    // OSPF runs only on the interfaces of a routed core.
    for name in &site.routed_core {
        lines.push(format!("interface {name}"));
        lines.extend(
            interface(config, family).iter().map(|setting| format!(" {ip} {protocol} {setting}")),
        );
        lines.push("exit".to_owned());
    }

    // The operator's own lines come last, so that they can add to or override the generated ones.
    let custom = if family == IpFamily::Ipv4 { &ospf.custom } else { &ospf.custom6 };
    lines.extend(custom.iter().cloned());
    Some(super::plan(&lines, &[family], site, dirs))
}

/// Returns zebra's configuration. OSPF cannot reject a route, but zebra can keep it out of the kernel.
pub(super) fn zebra(config: &Configuration, site: &Site) -> Vec<String> {
    // After a loss of carrier, FRR 8.4 does not restore the members of the kernel's next hop groups.
    let mut lines = vec!["no zebra nexthop kernel enable".to_owned()];
    for family in IpFamily::ALL.into_iter().filter(|family| config.ospf.runs(*family)) {
        let (ip, version) = words(family);
        let map = format!("FROM{version}-OSPF");
        lines.extend(policy::protected(config, site, family));
        lines.extend(policy::acceptance(&map, family, &[]));
        lines.push(format!("{ip} protocol {} route-map {map}", protocol(family)));
    }
    lines
}
