use super::*;
use crate::config::Ipv6Route;
use crate::config::{AccessPort, PoolRoute, Shaper, XdpMode};
use model::{MacAddr, PortId};
use std::sync::LazyLock;

fn context<'a>(remote: &'a RemoteSubscribers, services: &'a Services) -> RuleContext<'a> {
    static NONE: ClusterEndpoints = ClusterEndpoints::new();
    static INSIDE: LazyLock<Inside> = LazyLock::new(Inside::default);
    RuleContext {
        remote,
        services,
        has_vpn_group: false,
        endpoints: &NONE,
        isolation: None,
        inside: &INSIDE,
    }
}

fn nft() -> Nft {
    Nft::new(&config())
}

fn config() -> Config {
    Config {
        access: vec![],
        core: crate::Core::Shared("core0".into()),
        management: Some(Management { interface: "mgmt0".into(), is_isolated: false }),
        xdp: XdpMode::Auto,
        shaper: Shaper::Policer,
        fast: true,
        pin_dir: "/sys/fs/bpf/tandem/Node-1".into(),
    }
}

#[test]
fn conntrack_is_on_only_with_firewall_rules_and_the_mss_is_clamped() {
    let pool = |n: u8, mtu, nat: Option<model::NatPool>| PoolRoute {
        network: Ipv4Addr::new(10, n, 0, 0),
        prefix_len: 16,
        port: PortId(1),
        mtu,
        nat,
    };
    let nat = model::NatPool {
        public: "203.0.113.1-203.0.113.9".parse().unwrap(),
        ports_per_block: 64,
        extra_blocks: 0,
        last_port: None,
    };
    let group = GroupConfig {
        id: GroupId(1),
        vmac: MacAddr::virtual_router(1),
        core_address: Ipv4Addr::new(192, 0, 2, 1),
        core_prefix_len: 24,
        ports: vec![PortId(1), PortId(2)],
        gateways: vec![Ipv4Addr::new(10, 1, 0, 1)],
        pools: vec![pool(1, 1492, Some(nat)), pool(2, 1500, None)],
        ipv6: vec![Ipv6Route {
            network: "2001:db8:100::/40".parse().unwrap(),
            router: "2001:db8:100::1".parse().unwrap(),
            port: PortId(1),
            mtu: 1492,
        }],
    };
    let remote_subscribers = RemoteSubscribers {
        networks: BTreeSet::from(["10.9.0.0/16".parse().unwrap()]),
        ..RemoteSubscribers::default()
    };
    let groups = BTreeMap::from([(group.id, group)]);
    let rules =
        nft().rules(&config(), &groups, context(&remote_subscribers, &Services::default()), false);
    for subscribers in ["10.1.0.0/16", "203.0.113.1-203.0.113.9", "10.9.0.0/16"] {
        let rule = format!(
            "input iifname \"core0\" ip saddr {subscribers} meta l4proto != icmp counter drop"
        );
        assert!(rules.contains(&rule), "{rule}");
    }
    assert!(rules.contains("iifname \"core0\" ip daddr 203.0.113.1-203.0.113.9 meta mark"));
    assert!(rules.contains("iifname \"core0\" ip daddr 10.1.0.0/16 meta mark"));
    assert!(!rules.contains("ip daddr 10.2.0.0/16 meta mark"));
    assert!(!rules.contains("dport"), "no service is open to subscribers");
    let (config, services) =
        (with_port(), Services { ports: [53, 123].into(), ..Services::default() });
    let rules = nft().rules(&config, &groups, context(&remote_subscribers, &services), false);
    for rule in [
        "input iifname { \"acc0\" } ip daddr { 10.1.0.1 } meta l4proto { tcp, udp } th dport { 53, 123 } accept",
        "input iifname { \"acc0\" } ip6 daddr { 2001:db8:100::1 } meta l4proto { tcp, udp } th dport { 53, 123 } accept",
        "forward tcp flags syn iifname { \"acc0\" } tcp option maxseg size set rt mtu",
        "forward tcp flags syn oifname { \"acc0\" } tcp option maxseg size set rt mtu",
        "plain iifname { \"acc0\" } notrack",
        "plain fib daddr oifname { \"acc0\" } notrack",
        "answers meta l4proto { tcp, udp } th sport { 53, 123 } notrack",
    ] {
        assert!(rules.contains(rule), "{rule}");
    }
    let place = |part: &str| rules.find(part).unwrap_or(usize::MAX);
    assert!(place("th dport") < place("input iifname { \"acc0\" } counter drop"), "{rules}");
    let rules = nft().rules(&config, &groups, context(&remote_subscribers, &services), true);
    assert!(
        !rules.contains("plain iifname { \"acc0\" } notrack"),
        "firewall rules need all flows tracked"
    );
}

fn with_port() -> Config {
    let interface = "acc0".to_owned();
    let port = AccessPort { port: PortId(1), interface, ..AccessPort::default() };
    Config { access: vec![port], ..config() }
}
