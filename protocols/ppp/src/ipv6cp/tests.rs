use super::*;
use crate::ServerConfig;

const OURS: u64 = 1;

fn evaluate(options: &mut Options, requested: &[u8], may_nak: bool) -> Reply {
    options.evaluate(requested, may_nak, &ServerConfig::default().policy()).unwrap()
}

#[test]
fn identifier_is_accepted_unless_zero_or_ours() {
    let rows: &[(u64, Vec<u8>, bool, Reply)] = &[
        // granted, requested, may nak, reply
        (7, option(0x847f), true, Reply::Ack),
        (7, option(0), true, Reply::Nak(option(7))),
        (7, option(OURS), true, Reply::Nak(option(7))),
        (7, option(OURS), false, Reply::GiveUp),
        (0, option(0), true, Reply::Nak(option(2))),
        (OURS, option(OURS), true, Reply::Nak(option(2))),
        (7, vec![], true, Reply::Nak(option(7))),
        (7, vec![], false, Reply::GiveUp),
        (7, vec![2, 4, 0, 0x4f], true, Reply::Reject(vec![2, 4, 0, 0x4f])),
        (7, vec![1, 4, 0, 1], true, Reply::Reject(vec![1, 4, 0, 1])),
    ];
    for (granted, requested, may_nak, want) in rows {
        let mut options = Options::server(InterfaceIds { local: OURS, peer: *granted });
        assert_eq!(
            evaluate(&mut options, requested, *may_nak),
            *want,
            "{granted} {requested:?} {may_nak}"
        );
        let peer = if *want == Reply::Ack { 0x847f } else { *granted };
        assert_eq!(options.ids().peer, peer, "{requested:?}");
    }
}

#[test]
fn client_acks_a_colliding_server_identifier() {
    let mut options = Options::client(OURS);
    assert_eq!(evaluate(&mut options, &option(OURS), true), Reply::Ack);
    assert_eq!(evaluate(&mut options, &option(0), true), Reply::Nak(option(OURS + 1)));
}

#[test]
fn client_adopts_a_suggested_identifier_and_server_does_not() {
    let cfg = ServerConfig::default();
    let suggestion = option(99);
    let suggestion = ConfigOptions::new(&suggestion).next().unwrap().unwrap();
    for (mut options, want) in
        [(Options::client(5), 99), (Options::server(InterfaceIds { local: 5, peer: 6 }), 5)]
    {
        assert_eq!(options.on_nak(suggestion, &cfg.policy()), Next::Retry);
        assert_eq!(options.ids().local, want);
        assert_eq!(options.on_reject(INTERFACE_ID), Next::GiveUp);
    }
}
