//! Fuzz target for the RADIUS codec, client and CoA server.

use model::{Secret, Tick, UnixMs};
use radius::server::Received;
use radius::{
    Accept, Action, Attributes, Client, Code, Config, Event, Nas, Packet, Request, Server, Token,
    coa,
};
use std::assert_matches;
use std::net::SocketAddr;

const CODES: [Code; 5] =
    [Code::AccessAccept, Code::AccessReject, Code::AccessChallenge, Code::CoaAck, Code::CoaNak];

fn peer() -> SocketAddr {
    SocketAddr::from(([192, 0, 2, 10], 1812))
}

fn secret() -> Secret {
    Secret::new("testing123")
}

/// Returns a client with one open request, and the request's datagram.
fn client(request: Request) -> Option<(Client, Vec<u8>)> {
    let server = Server { address: peer(), secret: secret() };
    let cfg = Config { sockets: 1, ..Config::authentication(vec![server]) };
    let mut client = Client::new(cfg);
    let submit = Event::Submit { token: Token(1), request, random: [1; 16] };
    match client.step(submit, Tick::ZERO).pop() {
        Some(Action::Send { payload, .. }) => Some((client, payload)),
        Some(Action::GaveUp { .. }) => None, // The attributes do not fit a packet.
        other => panic!("a request is sent or given up, not {other:?}"),
    }
}

pub(crate) fn packet(data: &[u8]) {
    let (client, sent) = client(Request::dynamic(Code::AccessRequest, Attributes::default()))
        .expect("an empty request is sent");
    // The raw input is unsigned, so it must be dropped.
    let event = Event::Datagram { socket: 0, from: peer(), octets: data };
    let actions = client.clone().step(event, Tick::ZERO);
    assert_matches!(actions[..], [Action::Drop(_)]);
    let Ok(packet) = Packet::decode(data) else { return };
    if let Ok(octets) = packet.encode() {
        assert_eq!(Packet::decode(&octets).as_ref(), Ok(&packet));
    }
    let _ = (Accept::read(&packet.attributes), format!("{packet:?}"));
    signed_answer(&packet, &client, &sent);
    for code in [Code::CoaRequest, Code::DisconnectRequest] {
        signed_request(code, &packet.attributes);
    }
}

/// Delivers the same attributes in correctly signed responses.
fn signed_answer(packet: &Packet, client: &Client, sent: &[u8]) {
    let request = Received::open(sent, &secret()).expect("the client signs its requests");
    for code in CODES {
        let Ok(octets) = request.answer(code, &packet.attributes, &secret()) else { continue };
        let event = Event::Datagram { socket: 0, from: peer(), octets: &octets };
        assert_eq!(client.clone().step(event, Tick::ZERO).len(), 1);
    }
}

/// Delivers the same attributes to the CoA server in a signed request, twice.
fn signed_request(code: Code, attributes: &Attributes) {
    let Some((_, octets)) = client(Request::dynamic(code, attributes.clone())) else { return };
    let sender = coa::Sender { address: peer().ip(), secret: secret() };
    let cfg = coa::Config::new(Nas::default(), vec![sender]);
    let mut gateway = coa::Server::new();
    for _ in 0..2 {
        let action = gateway.on_datagram(peer(), &octets, Tick::ZERO, UnixMs(0), &cfg);
        if let coa::Action::Perform { token, .. } = action {
            assert!(gateway.on_outcome(token, Ok(())).is_some());
        }
    }
}
