//! Property tests: malformed input, codec round trips and arbitrary signed packets.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use model::{Secret, Tick, UnixMs};
use proptest::prelude::*;
use radius::server::Received;
use radius::{
    Accept, Action, AttributeId, Attributes, Client, Code, Config, DICTIONARY, Event, Packet,
    Request, Server, Token, coa,
};
use std::net::SocketAddr;

fn server() -> SocketAddr {
    "192.0.2.10:1812".parse().unwrap()
}

fn secret() -> Secret {
    Secret::new("testing123")
}

fn id() -> impl Strategy<Value = AttributeId> {
    let known = prop::sample::select(DICTIONARY).prop_map(|row| row.id);
    let any_vendor = prop::sample::select(vec![0, 9, 311, 14988, u32::MAX]);
    let unknown =
        (any_vendor, any::<u8>()).prop_map(|(vendor, number)| AttributeId { vendor, number });
    prop_oneof![3 => known, 1 => unknown]
}

/// Generates attributes whose values are valid for some type, or for none.
fn attributes() -> impl Strategy<Value = Attributes> {
    let value = prop_oneof![
        any::<u32>().prop_map(|v| v.to_be_bytes().to_vec()),
        any::<u64>().prop_map(|v| v.to_be_bytes().to_vec()),
        "[0-9a-zM/. ]{1,20}".prop_map(String::into_bytes),
        prop::collection::vec(any::<u8>(), 1..247),
    ];
    prop::collection::vec((id(), value), 0..12).prop_map(|rows| {
        let mut attributes = Attributes::default();
        rows.iter().for_each(|(id, value)| attributes.push(*id, value));
        attributes
    })
}

fn code() -> impl Strategy<Value = Code> {
    prop::sample::select(vec![
        Code::AccessRequest,
        Code::AccessAccept,
        Code::AccessReject,
        Code::AccountingRequest,
        Code::AccountingResponse,
        Code::AccessChallenge,
        Code::StatusServer,
        Code::DisconnectRequest,
        Code::DisconnectAck,
        Code::DisconnectNak,
        Code::CoaRequest,
        Code::CoaAck,
        Code::CoaNak,
    ])
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn packets_round_trip(
        code in code(), id in any::<u8>(), authenticator in any::<[u8; 16]>(), attributes in attributes()
    ) {
        let packet = Packet { code, id, authenticator, attributes };
        let octets = packet.encode().unwrap();
        // A Vendor-Specific attribute in the standard format is decoded into its sub-attributes.
        let again = Packet::decode(&octets).unwrap();
        prop_assert!(again.encode().unwrap().len() >= octets.len());
        if packet.attributes.get(radius::attr::VENDOR_SPECIFIC).is_none() {
            prop_assert_eq!(again, packet);
        }
    }

    #[test]
    fn random_octets_never_panic(
        octets in prop::collection::vec(any::<u8>(), 0..300), code in 1_u8..46
    ) {
        let _ = Packet::decode(&octets);
        let length = u16::try_from(octets.len() + 4).unwrap().to_be_bytes();
        let mut packet = vec![code, 7, length[0], length[1]];
        packet.extend(octets);
        if let Ok(packet) = Packet::decode(&packet) {
            let _ = (Accept::read(&packet.attributes), format!("{packet:?}"));
        }
        prop_assert!(Received::open(&packet, &secret()).is_err());
    }

    #[test]
    fn any_signed_answer_ends_the_request_or_is_dropped(
        code in code(), attributes in attributes(), request_code in prop::sample::select(vec![
            Code::AccessRequest, Code::AccountingRequest, Code::CoaRequest, Code::DisconnectRequest,
        ])
    ) {
        let cfg = Config::authentication(vec![Server { address: server(), secret: secret() }]);
        let mut client = Client::new(cfg);
        let request = Request::dynamic(request_code, Attributes::default());
        let submit = Event::Submit { token: Token(1), request, random: [1; 16] };
        let actions = client.step(submit, Tick::ZERO);
        let [Action::Send { socket, payload, .. }] = &actions[..] else { panic!("{actions:?}") };
        let received = Received::open(payload, &secret()).unwrap();
        let octets = received.answer(code, &attributes, &secret()).unwrap();
        let event = Event::Datagram { socket: *socket, from: server(), octets: &octets };
        let actions = client.step(event, Tick::ZERO);
        prop_assert_eq!(actions.len(), 1);
        let is_complete = matches!(actions[0], Action::Answered { .. });
        prop_assert_eq!(client.is_idle(), is_complete);
    }

    #[test]
    fn signed_request_yields_one_action_and_a_valid_reply(
        code in code(), attributes in attributes(), is_done in any::<bool>()
    ) {
        let sender = coa::Sender { address: server().ip(), secret: secret() };
        let cfg = coa::Config::new(radius::Nas::default(), vec![sender]);
        let to = Config::authentication(vec![Server { address: server(), secret: secret() }]);
        let mut client = Client::new(to);
        let request = Request::dynamic(code, attributes);
        let submit = Event::Submit { token: Token(1), request, random: [1; 16] };
        let actions = client.step(submit, Tick::ZERO);
        let [Action::Send { payload, .. }] = &actions[..] else { panic!("{actions:?}") };
        let mut gateway = coa::Server::new();
        let mut action = gateway.on_datagram(server(), payload, Tick::ZERO, UnixMs(0), &cfg);
        if let coa::Action::Perform { token, .. } = action {
            let outcome = if is_done { Ok(()) } else { Err(coa::ErrorCause::SessionContextNotFound) };
            action = gateway.on_outcome(token, outcome).unwrap();
        }
        if let coa::Action::Reply { payload, .. } = action {
            let event = Event::Datagram { socket: 0, from: server(), octets: &payload };
            let actions = client.step(event, Tick::ZERO);
            let is_answered = matches!(actions[..], [Action::Answered { .. }]);
            prop_assert!(is_answered, "{actions:?}");
        }
    }
}
