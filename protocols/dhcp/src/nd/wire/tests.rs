use super::*;

/// Packets captured from real implementations: description and octets.
const RECORDED: [(&str, &str); 6] = [
    (
        "advertisement of radvd",
        "6009531500583afffe80000000000000000000fffe000301fe80000000000000000000fffe0003c186006519\
     40c00258000000000000000003044080000002580000012c0000000020010db8007000000000000000000000\
     190300000000025820010db800000000000000000000005305010000000005dc0101020000000301",
    ),
    (
        "solicitation of dhcpcd",
        "600e914300103afffe80000000000000000000fffe0003c1ff020000000000000000000000000002850073ac\
     0000000001010200000003c1",
    ),
    (
        "advertisement of accel-ppp",
        "6008584500583afffe800000000000000000000000000001ff02000000000000000000000000000186008379\
     40c007080000000000000000030440c000278d0000093a800000000020010db8000100000000000000000000\
     190500000000025820010db800000000000000000000005320010db8000000000000000000000054",
    ),
    (
        "solicitation of Linux over PPP",
        "6000000000083afffe80000000000000847f3d3566748debff0200000000000000000000000000028500c722\
     00000000",
    ),
    (
        "neighbour solicitation of Linux",
        "6000000000203afffe80000000000000000000fffe000301fe80000000000000000000fffe0003c187006f9d\
     00000000fe80000000000000000000fffe0003c10101020000000301",
    ),
    (
        "neighbour advertisement of Linux",
        "6000000000183afffe80000000000000000000fffe000301fe80000000000000000000fffe0003c18800b566\
     c0000000fe80000000000000000000fffe000301",
    ),
];

fn octets(name: &str) -> Vec<u8> {
    let (_, text) = RECORDED.iter().find(|(known, _)| *known == name).unwrap();
    hex::decode(text).unwrap()
}

#[test]
fn recorded_packets_round_trip() {
    for (name, _) in RECORDED {
        let packet = Packet::decode(&octets(name)).unwrap().unwrap();
        assert_eq!(Packet::decode(&packet.encode()), Ok(Some(packet)), "{name}");
    }
    let solicitation = octets("solicitation of dhcpcd");
    let again = Packet::decode(&solicitation).unwrap().unwrap().encode();
    assert_eq!(again[4..], solicitation[4..], "all but the flow label");
}

#[test]
fn radvd_advertisement_matches_its_configuration() {
    let packet = Packet::decode(&octets("advertisement of radvd")).unwrap().unwrap();
    let mac = Some(MacAddr([2, 0, 0, 0, 3, 1]));
    let want = Advertisement {
        hop_limit: 64,
        managed: true,
        other: true,
        lifetime_s: 600,
        mac,
        mtu_octets: Some(1500),
        prefixes: vec![Prefix {
            net: "2001:db8:70::/64".parse().unwrap(),
            on_link: true,
            autonomous: false,
            valid_s: 600,
            preferred_s: 300,
        }],
        dns: vec!["2001:db8::53".parse().unwrap()],
        dns_lifetime_s: 600,
        captive_portal: String::new(),
    };
    assert_eq!(packet.message, Message::RouterAdvertisement(want));
}

#[test]
fn malformed_packets_are_rejected_with_their_label() {
    let good = octets("solicitation of dhcpcd");
    // Patches one octet and recomputes the checksum.
    let patched = |at: usize, octet: u8| {
        let mut octets = good.clone();
        octets[at] = octet;
        octets[42..44].fill(0);
        let sum = Ipv6::parse(&octets).unwrap().payload_checksum();
        octets[42..44].copy_from_slice(&sum.to_be_bytes());
        octets
    };
    let mut changed = good.clone();
    changed[50] ^= 1;
    let rows: &[(Vec<u8>, &str)] = &[
        (patched(7, 64), "hop_limit"),
        (changed, "icmpv6_checksum"),
        (patched(49, 0), "option_length"),
        (patched(49, 2), "option_length"),
        (patched(40, NEIGHBOR_SOLICITATION), "icmpv6_truncated"),
        (good[..30].to_vec(), "ether_truncated"),
    ];
    for (octets, want) in rows {
        assert_eq!(Packet::decode(octets).map_err(|e| e.label()), Err(*want), "{octets:02x?}");
    }
    assert_eq!(Packet::decode(&patched(40, 128)), Ok(None), "an echo request");
}
