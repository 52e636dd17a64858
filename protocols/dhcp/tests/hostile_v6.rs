//! Property tests with malformed DHCPv6 and Neighbor Discovery input: nothing may panic, and state stays bounded.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

#[path = "support/table_v6.rs"]
mod table;

use dhcp::nd::wire::{Advertisement, Message as NdMessage, Packet, Prefix};
use dhcp::nd::{self, Advertiser, RouterConfig};
use dhcp::v6::client::{self, Client, Event};
use dhcp::v6::wire::{ALL_SERVERS, Ia, IaKind, IaLease, Message, MessageType, code};
use dhcp::v6::{Action, Datagram, LinkConfig, Outcome, Pool, Relay, Relayed, Server};
use model::{Attachment, Ipv6Net, MacAddr, PortId, Tick, Vlans};
use proptest::prelude::*;
use std::net::Ipv6Addr;
use table::LeaseTable;

const FROM: Attachment =
    Attachment { port: PortId(1), vlans: Vlans::NONE, mac: MacAddr([2, 0, 0, 0, 0, 1]) };
const SERVER: &[u8] = b"cluster";

fn link() -> LinkConfig {
    LinkConfig {
        server_id: SERVER.to_vec(),
        on_link: "2001:db8:70::/64".parse().ok(),
        addresses: Some(Pool { net: "2001:db8:70::100/126".parse().unwrap(), len: 128 }),
        prefixes: Some(Pool { net: "2001:db8:7000::/54".parse().unwrap(), len: 56 }),
        preferred_s: u32::MAX,
        valid_s: u32::MAX,
        dns: vec![Ipv6Addr::LOCALHOST],
        domain: "isp.example".to_owned(),
        rapid_commit: true,
        is_routed: false,
        signer: None,
        captive_portal: String::new(),
    }
}

fn kind() -> impl Strategy<Value = MessageType> {
    use MessageType as T;
    prop::sample::select(vec![
        T::Solicit,
        T::Advertise,
        T::Request,
        T::Confirm,
        T::Renew,
        T::Rebind,
        T::Reply,
        T::Release,
        T::Decline,
        T::Reconfigure,
        T::InformationRequest,
    ])
}

fn net() -> impl Strategy<Value = Ipv6Net> {
    let around = |address: u128, len| Ipv6Net::around(Ipv6Addr::from(address), len).unwrap();
    prop_oneof![
        (0xff_u128..0x105).prop_map(move |n| around(0x2001_0db8_0070 << 80 | n, 128)),
        (0_u128..5).prop_map(move |n| around(0x2001_0db8_7000 << 80 | n << 72, 56)),
        (any::<u128>(), 0..=128_u8).prop_map(move |(address, len)| around(address, len)),
    ]
}

prop_compose! {
    fn ia()(
        prefix in any::<bool>(), iaid in 0..2_u32, times in any::<[u32; 2]>(),
        leases in prop::collection::vec((net(), any::<[u32; 2]>()), 0..3),
    ) -> Ia {
        let kind = if prefix { IaKind::Prefix } else { IaKind::Address };
        let leases = leases.into_iter().map(|(net, [preferred_s, valid_s])| {
            // An address has no length on the wire.
            let net = if prefix { net } else { Ipv6Net::host(net.address()) };
            IaLease { net, preferred_s, valid_s }
        });
        let [t1_s, t2_s] = times;
        Ia { t1_s, t2_s, leases: leases.collect(), ..Ia::new(kind, iaid) }
    }
}

prop_compose! {
    fn message()(
        kind in kind(), xid in any::<u32>(), client in prop::option::of(0..4_u8),
        server in prop::option::of(any::<bool>()), rapid in any::<bool>(),
        ias in prop::collection::vec(ia(), 0..4),
        more in prop::collection::vec((0..90_u16, prop::collection::vec(any::<u8>(), 0..40)), 0..3),
    ) -> Message {
        let mut m = Message::new(kind, xid);
        if let Some(client) = client {
            m.options.push(code::CLIENT_ID, &[0, 3, 0, 1, client]);
        }
        if let Some(ours) = server {
            m.options.push(code::SERVER_ID, if ours { SERVER } else { b"other" });
        }
        if rapid {
            m.options.push(code::RAPID_COMMIT, &[]);
        }
        for ia in &ias {
            m.options.push_ia(ia);
        }
        for (code, data) in more {
            m.options.push(code, &data);
        }
        m
    }
}

prop_compose! {
    fn relayed()(
        message in message(),
        relays in prop::collection::vec((any::<u8>(), net(), prop::collection::vec(any::<u8>(), 0..9)), 0..3),
    ) -> Relayed {
        let relays = relays.into_iter().map(|(hop_count, net, id)| {
            let mut options = dhcp::v6::wire::Options::default();
            options.push(code::INTERFACE_ID, &id);
            Relay { hop_count, link: net.address(), peer: Ipv6Addr::LOCALHOST, options }
        });
        Relayed { relays: relays.collect(), message }
    }
}

prop_compose! {
    fn advertisement()(
        hop_limit in any::<u8>(), managed in any::<bool>(), other in any::<bool>(),
        lifetime_s in any::<u16>(), mac in any::<Option<[u8; 6]>>(), mtu_octets in any::<Option<u32>>(),
        prefixes in prop::collection::vec((net(), any::<[bool; 2]>(), any::<[u32; 2]>()), 0..5),
        dns in prop::collection::vec(any::<u128>().prop_map(Ipv6Addr::from), 1..4),
        dns_lifetime_s in any::<u32>(),
    ) -> Advertisement {
        let prefixes = prefixes.into_iter().map(|(net, [on_link, autonomous], [valid_s, preferred_s])| {
            Prefix { net, on_link, autonomous, valid_s, preferred_s }
        });
        let prefixes = prefixes.collect();
        let mac = mac.map(MacAddr);
        Advertisement {
            hop_limit, managed, other, lifetime_s, mac, mtu_octets, prefixes, dns, dns_lifetime_s, captive_portal: String::new(),}
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_octets_never_panic(octets in prop::collection::vec(any::<u8>(), 0..300)) {
        let cfg = link();
        let datagram = Datagram { from: FROM, src: Ipv6Addr::LOCALHOST, dst: ALL_SERVERS, payload: &octets };
        let actions = Server::new().on_message(&LeaseTable::new(&cfg), &datagram, Tick::ZERO, &cfg);
        prop_assert_eq!(actions.len(), 1);
        let mut client = Client::new(client::Config::new(vec![1]), 1);
        let _ = client.step(Event::Start, Tick::ZERO);
        prop_assert!(client.step(Event::Message(&octets), Tick::ZERO).is_empty());
        let _ = Packet::decode(&octets);
    }

    #[test]
    fn messages_round_trip(relayed in relayed()) {
        prop_assert_eq!(Relayed::decode(&relayed.encode_forward()), Ok(relayed.clone()));
        prop_assert_eq!(Relayed::decode(&relayed.encode_reply()), Ok(relayed));
    }

    #[test]
    fn identity_associations_round_trip(ias in prop::collection::vec(ia(), 0..=8)) {
        let mut message = Message::new(MessageType::Reply, 1);
        for ia in &ias {
            message.options.push_ia(ia);
        }
        prop_assert_eq!(Message::decode(&message.encode()).unwrap().options.ias(), Ok(ias));
    }

    #[test]
    fn advertisements_round_trip(advertisement in advertisement()) {
        let message = NdMessage::RouterAdvertisement(advertisement);
        let packet = Packet { src: Ipv6Addr::LOCALHOST, dst: ALL_SERVERS, message };
        prop_assert_eq!(Packet::decode(&packet.encode()), Ok(Some(packet)));
    }

    #[test]
    fn each_message_yields_one_action_and_every_reply_decodes(
        script in prop::collection::vec((relayed(), any::<bool>(), any::<bool>(), 0_u64..3_000), 1..60)
    ) {
        let cfg = link();
        let mut table = LeaseTable::new(&cfg);
        let mut server = Server::new();
        let mut now_ms = 0;
        for (message, multicast, commits, wait_ms) in script {
            now_ms += wait_ms;
            let now = Tick::from_ms(now_ms);
            let dst = if multicast { ALL_SERVERS } else { Ipv6Addr::LOCALHOST };
            let payload = message.encode_forward();
            let datagram = Datagram { from: FROM, src: Ipv6Addr::LOCALHOST, dst, payload: &payload };
            let mut actions = server.on_message(&table, &datagram, now, &cfg);
            prop_assert_eq!(actions.len(), 1);
            if let Action::Commit { token, request } = actions[0].clone() {
                let outcome = if commits { table.apply(&request, now) } else { Outcome::Refused };
                actions = server.on_committed(token, outcome, now, &cfg);
                prop_assert_eq!(actions.len(), 1);
            }
            for action in actions {
                if let Action::Reply { payload, .. } = action {
                    let reply = Relayed::decode(&payload).unwrap();
                    prop_assert_eq!(reply.message.xid, message.message.xid);
                    prop_assert!(reply.message.options.ias().is_ok());
                }
            }
            prop_assert!(server.offers_outstanding() <= 8, "more offers than there are leases");
            prop_assert_eq!(server.commits_pending(), 0);
        }
    }

    #[test]
    fn a_client_survives_any_reply(
        replies in prop::collection::vec((message(), 0_u64..100_000), 1..40)
    ) {
        let mut client = Client::new(client::Config::new(vec![0, 3, 0, 1, 1]), 1);
        let (mut now_ms, mut xid) = (0, 0);
        let mut actions = client.step(Event::Start, Tick::ZERO);
        for (mut reply, wait_ms) in replies {
            for action in actions {
                if let client::Action::Send(payload) = action {
                    xid = Message::decode(&payload).unwrap().xid;
                }
            }
            now_ms += wait_ms;
            let now = Tick::from_ms(now_ms);
            actions = client.step(Event::Deadline, now);
            reply.xid = xid;
            actions.extend(client.step(Event::Message(&reply.encode()), now));
            prop_assert!(client.deadline().is_some(), "a started client always has a deadline");
        }
    }

    #[test]
    fn a_router_stays_within_its_bounds(
        prefixes in prop::collection::vec((any::<Option<u128>>(), 0_u64..4_000_000), 1..30)
    ) {
        let cfg = RouterConfig::new(Ipv6Addr::LOCALHOST);
        let mut router = Advertiser::new(None, 1);
        let mut actions = router.step(nd::Event::Start, Tick::ZERO, &cfg);
        let mut now_ms = 0;
        for (prefix, wait_ms) in prefixes {
            now_ms += wait_ms;
            let now = Tick::from_ms(now_ms);
            actions.extend(router.step(nd::Event::Deadline, now, &cfg));
            let prefix = prefix.and_then(|address| Ipv6Net::around(address.into(), 64));
            actions.extend(router.step(nd::Event::Prefix(prefix), now, &cfg));
            for action in actions.drain(..) {
                let nd::Action::Send(octets) = action else { panic!("{action:?}") };
                prop_assert!(octets.len() <= 1280, "{} octets", octets.len());
                prop_assert!(Packet::decode(&octets).unwrap().is_some());
            }
        }
    }
}
