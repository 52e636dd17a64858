//! Frozen encodings of routed pools and their leases.

use super::*;
use model::Relay;

#[test]
fn the_bytes_of_a_routed_pool_and_lease_are_frozen() {
    let Attachment { mac, .. } = attachment();
    let relays = [
        (Ipv4Addr::new(100, 64, 0, 1), Relay { line: attachment().line(), mac: None }),
        (Ipv4Addr::new(100, 64, 0, 2), Relay { line: attachment().line(), mac: Some(mac) }),
    ];
    let put = Command::PutPool(Pool { relays: relays.into(), ..pool() });
    let mut lease = ops().remove(1);
    if let SessionOp::LeaseGrant(LeaseGrant { router, .. }) = &mut lease {
        *router = Some(mac);
    }
    let (group, node, epoch) = (GroupId(1), NodeId(7), Epoch(4));
    let grant = Command::Sessions(SessionBatch { group, node, epoch, ops: vec![lease] });
    let samples =
        vec![("routed.put_pool".to_owned(), put), ("routed.lease_grant".to_owned(), grant)];
    assert_frozen(samples, Command::encode, Command::decode);

    let session = session(SessionKind::Dhcp(DhcpSession {
        client_id: vec![],
        hostname: String::new(),
        relay_info: vec![],
        expires_at: UnixMs(1_700_000_600_000),
        router: Some(mac),
        disallowed: false,
    }));
    let reply = Reply::Sessions(vec![OpReply::Session(Arc::new(session))]);
    assert_frozen(vec![("routed.session".to_owned(), reply)], Reply::encode, Reply::decode);
}
