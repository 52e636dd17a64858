use super::*;
use ::radius::{Attributes, Code, Packet, attr};
use ether::{Frame, ethertype};
use model::Vlans;

const NODE: MacAddr = MacAddr([0, 0, 0x5e, 0, 1, 1]);
const LCP: &[u8] = b"\xc0\x21\x01\x01\x00\x08\x01\x04\x05\xd4";

fn mac(host: u8) -> MacAddr {
    MacAddr([2, 0, 0, 0, 0, host])
}

fn ppp_frame(host: u8, ppp: &[u8]) -> Vec<u8> {
    let (payload, vlans) = (&pppoe::emit_session(1, ppp), Vlans::default());
    Frame {
        dst: NODE,
        src: mac(host),
        vlans,
        s_tag: false,
        ethertype: ethertype::PPPOE_SESSION,
        payload,
    }
    .emit()
}

fn poll(tracer: &Tracer, is_last: bool) -> Vec<String> {
    let request = request::Trace { id: 1, name: "ann".to_owned(), is_last };
    let events = tracer.poll(&request, &State::default()).unwrap();
    events.into_iter().map(|event| format!("{} {}", event.protocol, event.message)).collect()
}

#[test]
fn a_host_is_traced_from_its_first_frame_once_it_gives_the_name() {
    let tracer = Tracer::default();
    let receive = |host, ppp| tracer.on_frame(Direction::In, PortId(1), &ppp_frame(host, ppp));
    poll(&tracer, false);
    receive(7, LCP);
    receive(8, LCP);
    receive(8, b"\xc0\x23\x01\x02\x00\x0a\x03bob\x01x");
    assert_eq!(poll(&tracer, false), [""; 0]);
    receive(7, b"\xc0\x23\x01\x02\x00\x0f\x03Ann\x06secret");
    tracer.on_drop(PortId(1), &ppp_frame(7, LCP), "unknown_session");
    let want = [
        "LCP Configure-Request id 1: MRU 1492",
        "PAP Authenticate-Request id 2: user \"Ann\"",
        "session frame ignored: unknown session",
    ];
    assert_eq!(poll(&tracer, false), want);
    for _ in 0..2 * EVENTS_MAX {
        receive(7, LCP);
    }
    assert_eq!(poll(&tracer, true).len(), EVENTS_MAX + 1);
    assert!(tracer.lock().backlog.is_empty() && tracer.active().is_none());
}

#[test]
fn radius_responses_are_matched_to_the_subscriber_and_secrets_are_masked() {
    let tracer = Tracer::default();
    let server = "192.0.2.10:1812".parse().unwrap();
    let exchange = |direction, code, values: &[(::radius::AttributeId, &str)]| {
        let mut attributes = Attributes::default();
        values.iter().for_each(|(id, value)| attributes.push(*id, &(*value).to_owned()));
        let packet = Packet { code, id: 9, authenticator: [0; 16], attributes };
        tracer.on_radius(direction, server, 0, &packet.encode().unwrap());
    };
    poll(&tracer, false);
    exchange(
        Direction::Out,
        Code::AccessRequest,
        &[(attr::USER_NAME, "ann"), (attr::USER_PASSWORD, "hunter2")],
    );
    exchange(
        Direction::In,
        Code::AccessReject,
        &[(attr::REPLY_MESSAGE, "Bad password"), (attr::FILTER_ID, "l2tp-secret=x")],
    );
    // The identifier is reused for another subscriber.
    exchange(Direction::Out, Code::AccessRequest, &[(attr::USER_NAME, "bob")]);
    exchange(Direction::In, Code::AccessAccept, &[]);
    let want = [
        "RADIUS Access-Request id 9: User-Name = \"ann\", User-Password = ***",
        "RADIUS Access-Reject id 9: Reply-Message = \"Bad password\", Filter-Id = ***",
    ];
    assert_eq!(poll(&tracer, false), want);
}

#[test]
fn damaged_frames_are_described_without_their_password() {
    let frames = [
        LCP,
        b"\xc0\x23\x01\x02\x00\x0f\x03ann\x06secret",
        b"\xc2\x23\x02\x02\x00\x0e\x06secretann",
    ];
    for whole in frames.map(|ppp| ppp_frame(7, ppp)) {
        for length in 0..whole.len() {
            let description = frames::describe(&whole[..length]).unwrap_or_default();
            assert!(!description.1.contains("secret"), "{description:?}");
        }
    }
}
