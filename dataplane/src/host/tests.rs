use super::*;

#[tokio::test]
async fn the_loopback_of_this_machine_is_read() {
    let links = links().await.unwrap();
    let lo = links.iter().find(|l| l.name == "lo").unwrap();
    assert_eq!((lo.index, lo.mac.as_deref()), (1, None));
    assert!(routes().await.unwrap().len() <= ROUTES_MAX);
}

#[test]
fn an_interface_is_read_with_its_addresses_and_traffic() {
    let json = r#"[{"ifindex":2,"ifname":"eth0","flags":["BROADCAST","MULTICAST","UP","LOWER_UP"],"mtu":1500,
        "operstate":"UP","link_type":"ether","address":"02:00:00:00:00:01","addr_info":[
        {"family":"inet","local":"192.0.2.2","prefixlen":24,"scope":"global"}],
        "stats64":{"rx":{"bytes":1,"packets":2,"errors":3,"dropped":0},"tx":{"bytes":4,"packets":5,"errors":6}}}]"#;
    let want = HostLink {
        index: 2,
        name: "eth0".into(),
        mac: Some("02:00:00:00:00:01".into()),
        mtu: 1500,
        enabled: true,
        carrier: true,
        addresses: vec!["192.0.2.2/24".into()],
        dynamic: false,
        vlan: None,
        traffic: LinkTraffic {
            bytes_in: 1,
            packets_in: 2,
            errors_in: 3,
            bytes_out: 4,
            packets_out: 5,
            errors_out: 6,
        },
    };
    assert_eq!(parse_links(json).unwrap(), [want]);
    assert!(parse_links("{}").is_err());
}

#[test]
fn a_vlan_device_is_read_with_its_tag_and_parent() {
    let json = r#"[{"ifindex":3,"link":"eth0","ifname":"eth0.7","linkinfo":{"info_kind":"vlan",
        "info_data":{"protocol":"802.1Q","id":7,"flags":["REORDER_HDR"]}},
        "addr_info":[{"family":"inet","local":"192.0.2.9","prefixlen":24,"dynamic":true}]},
        {"ifindex":4,"ifname":"br0","linkinfo":{"info_kind":"bridge","info_data":{"id":"8000.0"}}}]"#;
    let links = parse_links(json).unwrap();
    assert_eq!(links[0].vlan, Some(HostVlan { id: 7, parent: "eth0".into() }));
    assert!(links[0].dynamic && links[1].vlan.is_none());
}

#[test]
fn broadcast_routes_are_omitted() {
    let json = r#"[{"dst":"default","gateway":"192.0.2.1","dev":"eth0","flags":[]},
        {"type":"blackhole","dst":"100.64.0.0/16","protocol":"static","metric":10,"flags":[]},
        {"dst":"198.51.100.0/24","via":{"family":"inet6","host":"fe80::1"},"dev":"eth1","table":"100"},
        {"type":"broadcast","dst":"127.255.255.255","dev":"lo","table":"local"}]"#;
    let routes = parse_routes(json).unwrap();
    let seen: Vec<_> = routes
        .iter()
        .map(|r| (r.destination.as_str(), r.kind.as_str(), r.gateway, r.table.as_str()))
        .collect();
    assert_eq!(
        seen,
        [
            ("default", "unicast", Some("192.0.2.1".parse().unwrap()), "main"),
            ("100.64.0.0/16", "blackhole", None, "main"),
            ("198.51.100.0/24", "unicast", Some("fe80::1".parse().unwrap()), "100"),
        ]
    );
    assert_eq!(parse_routes("\n").unwrap(), []);
    let lengths = ["default", "100.64.0.0/16", "192.0.2.7", "2001:db8::7"].map(prefix_len);
    assert_eq!(lengths, [Some(0), Some(16), Some(32), Some(128)]);
}

#[test]
fn the_bgp_summary_is_parsed_even_when_empty() {
    let json = r#"{"routerId":"10.0.0.1","as":65001,"vrfId":0,"peerCount":1,"peers":{"10.0.0.2":{
        "remoteAs":65002,"localAs":65001,"version":4,"msgRcvd":9,"msgSent":11,"peerUptime":"00:01:30",
        "peerUptimeMsec":90000,"pfxRcd":3,"pfxSnt":7,"state":"Established","peerState":"OK"}}}"#;
    let summary = parse_bgp(json).unwrap();
    assert_eq!((summary.router_id.as_deref(), summary.local_as), (Some("10.0.0.1"), Some(65001)));
    let peer = &summary.neighbors[0];
    assert_eq!(
        (peer.remote_as, peer.state.as_str(), peer.since_ms),
        (65002, "Established", 90_000)
    );
    assert_eq!((peer.prefixes_received, peer.prefixes_sent), (3, 7));
    assert_eq!(parse_bgp("{}").unwrap(), BgpSummary::default());
}

/// Output of FRR 8.4 and FRR 10.3 (the latter with `as-notation dot`) for one unnumbered and one numbered neighbour.
const BY_INTERFACE: [&str; 2] = [
    r#"{"routerId": "10.9.0.1", "as": 65546, "vrfId": 0, "peers": {"eth7": {"remoteAs": 131092,
        "localAs": 65546, "peerUptimeMsec": 4000, "pfxRcd": 0, "pfxSnt": 0, "state":
        "Established", "idType": "interface"}, "10.9.0.2": {"remoteAs": 131092, "localAs": 65546,
        "peerUptimeMsec": 4000, "pfxRcd": 0, "pfxSnt": 0, "state": "Established", "idType":
        "ipv4"}}}"#,
    r#"{"routerId": "10.9.0.1", "as": "1.10", "vrfId": 0, "peers": {"eth7": {"remoteAs": "2.20",
        "localAs": "1.10", "peerUptimeMsec": 5000, "pfxRcd": 0, "pfxSnt": 2, "state":
        "Established", "idType": "interface"}, "10.9.0.2": {"remoteAs": "2.20", "localAs": "1.10",
        "peerUptimeMsec": 5000, "pfxRcd": 0, "pfxSnt": 2, "state": "Established", "idType":
        "ipv4"}}}"#,
];

#[test]
fn unnumbered_neighbours_and_asdot_numbers_are_parsed() {
    for json in BY_INTERFACE {
        let summary = parse_bgp(json).unwrap();
        assert_eq!(summary.local_as, Some(65_546), "{json}");
        let neighbors = summary.neighbors.iter();
        let neighbors: Vec<_> = neighbors.map(|n| (n.address.as_str(), n.remote_as)).collect();
        assert_eq!(neighbors, [("10.9.0.2", 131_092), ("eth7", 131_092)], "{json}");
    }
    for (text, number) in
        [("0.65001", Some(65_001)), ("1.2.3", None), ("1.65536", None), ("", None)]
    {
        let read = AsNumber::try_from(serde_json::json!(text)).ok();
        assert_eq!(read.map(|read| read.0), number, "{text:?}");
    }
}

#[test]
fn a_route_listing_that_was_cut_off_keeps_its_whole_routes() {
    let json = r#"[{"dst":"default","nexthops":[{"dev":"a"},{"dev":"b"}]},{"dst":"10.0.0.0/8"},{"dst":"11.0.0.0/8","nexthops":[{"dev":"a"},{"dev":"b"}]}]"#;
    let count = |bytes_max: usize| {
        let head = json.chars().take(bytes_max).collect();
        parse_routes(&whole_routes(head, bytes_max as u64)).unwrap().len()
    };
    assert_eq!([json.len() + 1, json.len() - 3, json.len() - 45].map(count), [3, 2, 2]);
}

#[test]
fn only_the_kernels_result_means_that_there_is_no_route() {
    assert!(means_no_route("RTNETLINK answers: Network is unreachable"));
    assert!(means_no_route("RTNETLINK answers: Invalid argument"));
    assert!(!means_no_route("RTNETLINK answers: Cannot allocate memory"));
    assert!(!means_no_route("Cannot open netlink socket: Too many open files"));
    assert!(!means_no_route(""));
}
