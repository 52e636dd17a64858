//! Fuzz targets for DHCPv6 and Neighbor Discovery.

use dhcp::nd::{self, Advertiser, RouterConfig, wire::Packet};
use dhcp::v6::client::{self, Client};
use dhcp::v6::wire::{ALL_SERVERS, IaKind};
use dhcp::v6::{
    Action, Binding, Datagram, Holding, Lease, Leases, LinkConfig, Outcome, Pool, Relayed, Server,
};
use dhcp::{ClientKey, Token};
use model::{Attachment, Ipv6Net, MacAddr, PortId, SessionId, Tick, Vlans};
use std::net::Ipv6Addr;

const FROM: Attachment =
    Attachment { port: PortId(1), vlans: Vlans::NONE, mac: MacAddr([2, 0, 0, 0, 3, 0xc1]) };

/// Every client has the lease, or none; everything else is free.
struct Table(Option<Holding>);

impl Leases for Table {
    fn by_client(&self, key: &ClientKey) -> Option<Lease> {
        let (session, key) = (SessionId(1), key.clone());
        self.0.map(|holding| Lease { session, key, holding })
    }

    fn free(&self, _: &ClientKey, _: IaKind, wanted: Ipv6Net) -> Option<Ipv6Net> {
        Some(wanted)
    }
}

fn net(text: &str) -> Ipv6Net {
    text.parse().expect("a network")
}

fn link(server_id: &[u8]) -> LinkConfig {
    LinkConfig {
        server_id: server_id.to_vec(),
        on_link: Some(net("2001:db8:70::/64")),
        addresses: Some(Pool { net: net("2001:db8:70::100/120"), len: 128 }),
        prefixes: Some(Pool { net: net("2001:db8:7000::/40"), len: 56 }),
        preferred_s: 20,
        valid_s: 30,
        dns: vec![Ipv6Addr::LOCALHOST],
        domain: "isp.example".to_owned(),
        rapid_commit: true,
        is_routed: false,
        signer: None,
        captive_portal: String::new(),
    }
}

pub(crate) fn dhcp6_message(data: &[u8]) {
    let relayed = Relayed::decode(data);
    if let Ok(relayed) = &relayed {
        assert_eq!(Relayed::decode(&relayed.encode_forward()).as_ref(), Ok(relayed));
        if let Ok(ias) = relayed.message.options.ias() {
            let mut again = relayed.message.clone();
            again.options = Default::default();
            ias.iter().for_each(|ia| again.options.push_ia(ia));
            assert_eq!(again.options.ias(), Ok(ias));
        }
    }
    // Adopt the message's server identifier, if it has one.
    let named = relayed.as_ref().ok().and_then(|r| r.message.options.get(2)).unwrap_or(b"cluster");
    to_server(data, &link(named));
    to_client(data);
}

fn to_server(data: &[u8], cfg: &LinkConfig) {
    let held = |text| Some(Binding { iaid: 1, net: net(text) });
    let holding = Holding { address: held("2001:db8:70::100"), prefix: held("2001:db8:7000::/56") };
    for table in [Table(None), Table(Some(holding))] {
        let mut server = Server::new();
        let datagram =
            Datagram { from: FROM, src: Ipv6Addr::LOCALHOST, dst: ALL_SERVERS, payload: data };
        // The second delivery meets the state left by the first.
        for (ms, outcome) in [(0, Outcome::Done), (1500, Outcome::Refused)] {
            let now = Tick::from_ms(ms);
            let mut actions = server.on_message(&table, &datagram, now, cfg);
            assert_eq!(actions.len(), 1);
            if let [Action::Commit { token: Token(token), .. }] = actions[..] {
                actions = server.on_committed(Token(token), outcome, now, cfg);
            }
            for action in actions {
                let Action::Reply { payload, .. } = action else { continue };
                let reply = Relayed::decode(&payload).expect("a reply can be read");
                assert!(reply.message.options.ias().is_ok());
            }
        }
    }
}

/// Delivers the message as a reply to the client's last request.
fn to_client(data: &[u8]) {
    let mut client = Client::new(client::Config::new(vec![0, 3, 0, 1, 2, 0, 0, 0, 3, 0xc1]), 7);
    let mut actions = client.step(client::Event::Start, Tick::ZERO);
    for ms in [10, 20, 5000] {
        let now = Tick::from_ms(ms);
        let last_xid = actions.iter().find_map(|action| match action {
            client::Action::Send(payload) => payload.get(1..4),
            client::Action::Bound { .. } | client::Action::Lost => None,
        });
        let mut answer = data.to_vec();
        if let (Some(xid), Some(field)) = (last_xid, answer.get_mut(1..4)) {
            field.copy_from_slice(xid);
        }
        actions = client.step(client::Event::Message(&answer), now);
        actions.extend(client.step(client::Event::Deadline, now));
    }
}

/// Fixes the ICMPv6 checksum first, so that mutations get past it.
pub(crate) fn nd_packet(data: &[u8]) {
    let mut octets = data.to_vec();
    if let Some(field) = octets.get_mut(42..44) {
        field.fill(0);
        let sum = ether::Ipv6::parse(&octets).map_or(0, |ip| ip.payload_checksum());
        octets[42..44].copy_from_slice(&sum.to_be_bytes());
    }
    if let Ok(Some(packet)) = Packet::decode(&octets) {
        assert_eq!(Packet::decode(&packet.encode()), Ok(Some(packet)));
    }
    let cfg = RouterConfig::new(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1));
    let mut router = Advertiser::new(Some(net("2001:db8:1::/64")), 7);
    let _ = router.step(nd::Event::Start, Tick::ZERO, &cfg);
    for action in router.step(nd::Event::Packet(&octets), Tick::from_ms(10), &cfg) {
        let nd::Action::Send(answer) = action else { continue };
        assert!(Packet::decode(&answer).is_ok_and(|packet| packet.is_some()));
    }
}
