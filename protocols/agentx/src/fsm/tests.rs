//! The expected PDUs are written as 32-bit words, from the layouts of RFC 2741.

use super::*;
use crate::error::WireError;
use std::assert_matches;

const SESSION: u32 = 9;
const OK: [u32; 2] = [0, 0];

/// Returns a PDU in network byte order.
fn pdu(kind: u32, session: u32, packet: u32, payload: &[u32]) -> Vec<u8> {
    let length = u32::try_from(payload.len() * 4).unwrap();
    let header = [0x0100_1000 | kind << 16, session, 0, packet, length];
    header.iter().chain(payload).flat_map(|word| word.to_be_bytes()).collect()
}

fn oid(arcs: &[u32]) -> Vec<u32> {
    [&[u32::try_from(arcs.len()).unwrap() << 24], arcs].concat()
}

fn range(start: &[u32], end: &[u32]) -> Vec<u32> {
    [oid(start), oid(end)].concat()
}

fn varbind(kind: u32, name: &[u32], data: &[u32]) -> Vec<u32> {
    [&[kind << 16], &oid(name)[..], data].concat()
}

fn objects() -> Objects {
    let mut objects = Objects::default();
    objects.insert(Oid::new(&[1, 1]), &[0], Value::Gauge32(7));
    objects.insert(Oid::new(&[1, 2]), &[5], Value::Counter64(1 << 32 | 2));
    objects.insert(Oid::new(&[1, 2]), &[6], Value::text("abcde"));
    objects.insert(Oid::new(&[1, 3, 6, 1, 4, 8]), &[0], Value::Integer(-1));
    objects
}

fn opening() -> Subagent {
    let config = Config { description: "t".into(), subtrees: vec![Oid::new(&[1])], priority: 100 };
    Subagent::open(&config, Tick::ZERO)
}

fn written(agent: &mut Subagent) -> Vec<u8> {
    let output = agent.output().to_vec();
    agent.on_written(output.len());
    output
}

fn exchange(agent: &mut Subagent, input: &[u8]) -> Result<Vec<u8>, SessionError> {
    agent.on_input(input, &objects(), Tick::ZERO).map(|()| written(agent))
}

fn registered() -> Subagent {
    let mut agent = opening();
    exchange(&mut agent, &[pdu(18, SESSION, 1, &OK), pdu(18, SESSION, 2, &OK)].concat()).unwrap();
    agent
}

#[test]
fn a_session_is_opened_then_registered_and_finally_closed() {
    let mut agent = opening();
    assert_eq!(written(&mut agent), pdu(1, 0, 1, &[0, 0, 1, 0x7400_0000]));
    let register = exchange(&mut agent, &pdu(18, SESSION, 1, &OK));
    assert_eq!(register, Ok(pdu(3, SESSION, 2, &[100 << 16, 1 << 24, 1])));
    assert_eq!(exchange(&mut agent, &pdu(18, SESSION, 77, &OK)), Ok(vec![]));
    assert!(!agent.is_registered());
    assert_eq!(exchange(&mut agent, &pdu(18, SESSION, 2, &OK)), Ok(vec![]));
    assert!(agent.is_registered());
    assert_eq!(agent.close(), pdu(2, SESSION, 3, &[5 << 24]));
}

#[test]
fn requests_are_answered_from_the_objects() {
    let gauge = varbind(66, &[1, 1, 0], &[7]);
    let counter = varbind(70, &[1, 2, 5], &[1, 2]);
    let text = varbind(4, &[1, 2, 6], &[5, 0x6162_6364, 0x6500_0000]);
    let end = |name| varbind(130, name, &[]);
    let rows = [
        ("an instance", 5, range(&[1, 1, 0], &[]), gauge.clone()),
        ("a missing row", 5, range(&[1, 2, 7], &[]), varbind(129, &[1, 2, 7], &[])),
        ("a missing type", 5, range(&[1, 9, 0], &[]), varbind(128, &[1, 9, 0], &[])),
        ("a prefix", 5, vec![0x0204_0000, 8, 0, 0], varbind(2, &[1, 3, 6, 1, 4, 8, 0], &[!0])),
        ("the next", 6, range(&[1, 1, 0], &[]), counter.clone()),
        ("an included start", 6, vec![0x0300_0100, 1, 1, 0, 0], gauge.clone()),
        ("an excluded end", 6, range(&[1, 2, 5], &[1, 2, 6]), end(&[1, 2, 5])),
        ("an end before the start", 6, range(&[1, 2], &[1]), end(&[1, 2])),
        (
            "a bulk that reaches the end",
            7,
            [vec![1 << 16 | 9], range(&[1], &[]), range(&[1, 2], &[1, 3])].concat(),
            [gauge, counter, text, end(&[1, 2, 6])].concat(),
        ),
    ];
    for (what, kind, request, varbinds) in rows {
        let response = exchange(&mut registered(), &pdu(kind, SESSION, 40, &request));
        assert_eq!(response, Ok(pdu(18, SESSION, 40, &[&OK, &varbinds[..]].concat())), "{what}");
    }
}

#[test]
fn a_little_endian_request_is_answered_when_its_last_octet_arrives() {
    let words = [0x0501, SESSION, 0, 40, 20, 3, 1, 1, 0, 0];
    let (mut agent, request) = (registered(), words.map(u32::to_le_bytes).concat());
    let (last, first) = request.split_last().unwrap();
    for octet in first {
        assert_eq!(exchange(&mut agent, &[*octet]), Ok(vec![]));
    }
    let payload = [&OK, &varbind(66, &[1, 1, 0], &[7])[..]].concat();
    assert_eq!(exchange(&mut agent, &[*last]), Ok(pdu(18, SESSION, 40, &payload)));
}

#[test]
fn writes_and_malformed_requests_are_refused_and_the_session_goes_on() {
    let mut in_context = pdu(5, SESSION, 40, &[1, 0x6100_0000]);
    in_context[2] |= 0x08;
    let rows = [
        ("TestSet", pdu(8, SESSION, 40, &varbind(66, &[1, 1, 0], &[8])), SESSION, 17 << 16 | 1),
        ("CommitSet", pdu(9, SESSION, 40, &[]), SESSION, 14 << 16),
        ("another session", pdu(5, 3, 40, &[]), 3, 257 << 16),
        ("another context", in_context, SESSION, 262 << 16),
        ("a truncated name", pdu(5, SESSION, 40, &[2 << 24, 1]), SESSION, 266 << 16),
        ("a long name", pdu(5, SESSION, 40, &range(&[1; 129], &[])), SESSION, 266 << 16),
        ("a subagent's PDU", pdu(3, SESSION, 40, &[]), SESSION, 266 << 16),
    ];
    let mut agent = registered();
    for (what, request, session, error) in rows {
        assert_eq!(exchange(&mut agent, &request), Ok(pdu(18, session, 40, &[0, error])), "{what}");
    }
    assert_eq!(exchange(&mut agent, &pdu(11, SESSION, 40, &[])), Ok(vec![]));
}

#[test]
fn a_refusal_a_close_or_a_broken_header_ends_the_session() {
    let with = |at: usize, octet| {
        let mut request = pdu(5, SESSION, 40, &[]);
        request[at] = octet;
        request
    };
    let duplicate = [pdu(18, SESSION, 1, &OK), pdu(18, SESSION, 2, &[0, 263 << 16])].concat();
    let request = Request::Register(Oid::new(&[1]));
    for (input, error) in [
        (duplicate, SessionError::Refused { request, error: 263 }),
        (pdu(2, SESSION, 40, &[4 << 24]), SessionError::Closed(4)),
        (with(0, 2), WireError::Version(2).into()),
        (with(16, 1), WireError::PayloadLength(1 << 24).into()),
        (with(19, 3), WireError::PayloadLength(3).into()),
        (pdu(18, SESSION, 1, &[]), WireError::Truncated { have: 0, need: 4 }.into()),
    ] {
        assert_eq!(exchange(&mut opening(), &input), Err(error));
    }
}

#[test]
fn a_silent_master_agent_is_pinged_and_then_given_up() {
    let mut agent = registered();
    for (at_ms, want) in [
        (4_999, Ok(vec![])),
        (5_000, Ok(pdu(13, SESSION, 3, &[]))),
        (14_999, Ok(vec![])),
        (15_000, Err(SessionError::Timeout(Request::Ping))),
    ] {
        let got = agent.on_deadline(Tick::from_ms(at_ms)).map(|()| written(&mut agent));
        assert_eq!(got, want, "at {at_ms} ms");
    }
}

#[test]
fn notifications_need_the_registration_and_are_bounded() {
    let varbinds = vec![(Oid::new(&[1, 1, 0]), Value::Counter32(7))];
    let trap = Notification { name: Oid::new(&[1, 0, 1]), varbinds };
    assert!(!opening().notify(&trap, Tick::ZERO));
    let mut agent = registered();
    assert!(agent.notify(&trap, Tick::ZERO));
    let payload = [varbind(6, &TRAP_OID, &oid(&[1, 0, 1])), varbind(65, &[1, 1, 0], &[7])];
    assert_eq!(written(&mut agent), pdu(12, SESSION, 3, &payload.concat()));
    assert_eq!((0..100).filter(|_| agent.notify(&trap, Tick::ZERO)).count(), PENDING_MAX - 1);
}

#[test]
fn responses_that_nobody_reads_end_the_session() {
    let (mut agent, objects) = (registered(), objects());
    let request = pdu(6, SESSION, 40, &[0; 20_000]);
    let error = (0..100).find_map(|_| agent.on_input(&request, &objects, Tick::ZERO).err());
    assert_matches!(error, Some(SessionError::Backlog(_)));
}
