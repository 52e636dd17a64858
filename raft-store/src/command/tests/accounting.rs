//! Frozen encodings of authorisation attributes and accounting records.

use super::*;
use crate::state::{AccountingKey, AccountingRecord, SessionEnd};
use model::{AgentIds, Authorisation, RadiusAnswer, RadiusIdentity, Terms, Usage};

fn terms() -> Terms {
    Terms {
        session_timeout_s: Some(3600),
        idle_timeout_s: Some(600),
        interim_s: Some(60),
        filters: vec!["gold".to_owned()],
        class: vec![vec![0xc1], vec![0xc2, 0]],
        ..Terms::default()
    }
}

fn sample_authorisation() -> Authorisation {
    Authorisation {
        identity: RadiusIdentity {
            username: "alice@isp".to_owned(),
            nas_address: Some(Ipv4Addr::new(192, 0, 2, 1)),
            nas_identifier: "bng".to_owned(),
            is_accounted: true,
            nas_port: None,
            station_ids: None,
            ..Default::default()
        },
        answer: RadiusAnswer {
            terms: terms(),
            dns: vec![Ipv4Addr::new(9, 9, 9, 9)],
            routes: vec!["203.0.113.0/28".parse().unwrap()],
            dns_v6: vec![],
            dhcp: None,
            ..Default::default()
        },
    }
}

fn usage() -> Usage {
    Usage { octets_up: 1 << 33, packets_up: 300, octets_down: 5, packets_down: 6 }
}

fn key(is_stop: bool) -> AccountingKey {
    AccountingKey {
        at: UnixMs(1_700_000_000_000),
        session: SessionId(8193),
        is_stop,
        service: 0,
        returned_port: 0,
    }
}

pub(super) fn update() -> AccountingUpdate {
    let (delivered, counted) = (vec![key(false), key(true)], vec![(key(true), usage())]);
    AccountingUpdate { delivered, counted, ..AccountingUpdate::default() }
}

pub(super) fn note() -> DayNote {
    DayNote { day: 20_000, totals: vec![(SessionId(8193), usage())] }
}

pub(super) fn change() -> ChangeTerms {
    ChangeTerms::new(SessionId(8193), Terms { down_bps: Some(0), ..terms() })
}

#[test]
fn authorisation_encoding_is_frozen_for_pppoe_and_dhcp() {
    let batch = |op| {
        let (group, node, epoch) = (GroupId(1), NodeId(7), Epoch(4));
        Command::Sessions(SessionBatch { group, node, epoch, ops: vec![op] })
    };
    let mut samples = Vec::new();
    for mut op in ops() {
        let name = format!("with_login.{}", op.label());
        match &mut op {
            SessionOp::PppUp(PppUp { authorisation, .. }) => {
                *authorisation = Some(Box::new(sample_authorisation()));
            }
            SessionOp::LeaseGrant(LeaseGrant { authorisation, rate, .. }) => {
                *authorisation = Some(Box::default());
                *rate = Some(Rate { down_bps: 5, up_bps: 6 });
            }
            SessionOp::Down { .. }
            | SessionOp::LeaseRenew { .. }
            | SessionOp::Ipv6Link { .. }
            | SessionOp::Ipv6Lease(_)
            | SessionOp::Ipv6Decline { .. }
            | SessionOp::Decline { .. }
            | SessionOp::HostUp(_)
            | SessionOp::MarkQuota { .. }
            | SessionOp::Reauthorise { .. }
            | SessionOp::SourceUp { .. }
            | SessionOp::SetRelayInfo { .. }
            | SessionOp::MarkRejected { .. }
            | SessionOp::SetCallRates { .. }
            | SessionOp::StartAccounting { .. }
            | SessionOp::MarkIpcp { .. }
            | SessionOp::ReturnPortBlock { .. }
            | SessionOp::Tunnel(_)
            | SessionOp::StaticSeen { .. } => continue,
        }
        let command = batch(op);
        samples.push((name, command));
    }
    assert_eq!(samples.len(), 2);
    assert_frozen(samples, Command::encode, Command::decode);
}

#[test]
fn ipv6_dns_servers_are_frozen() {
    let dns_v6 = vec!["2001:db8::53".parse().unwrap()];
    let mut op = ops().remove(0);
    if let SessionOp::PppUp(PppUp { authorisation, .. }) = &mut op {
        *authorisation = Some(Box::new(Authorisation {
            identity: sample_authorisation().identity,
            answer: RadiusAnswer { dns_v6, ..sample_authorisation().answer },
        }));
    }
    let (group, node, epoch) = (GroupId(1), NodeId(7), Epoch(4));
    let command = Command::Sessions(SessionBatch { group, node, epoch, ops: vec![op] });
    let sample = vec![("with_login.pppoe_up.dns_v6".to_owned(), command)];
    assert_frozen(sample, Command::encode, Command::decode);
}

#[test]
fn nas_port_and_usage_day_are_frozen() {
    let with_port = Authorisation {
        identity: RadiusIdentity { nas_port: Some(0x8000_0001), ..sample_authorisation().identity },
        answer: sample_authorisation().answer,
    };
    let mut op = ops().remove(0);
    if let SessionOp::PppUp(PppUp { authorisation, .. }) = &mut op {
        *authorisation = Some(Box::new(with_port));
    }
    let (group, node, epoch) = (GroupId(1), NodeId(7), Epoch(4));
    let pppoe_up = Command::Sessions(SessionBatch { group, node, epoch, ops: vec![op] });
    let day = Command::Account(AccountingUpdate { day: Some(20_000), ..update() });
    let samples = [("with_login.pppoe_up.nas_port", pppoe_up), ("account.day", day)];
    let samples = samples.map(|(name, command)| (name.to_owned(), command));
    assert_frozen(samples.into(), Command::encode, Command::decode);
}

#[test]
fn checkpoints_are_frozen() {
    let checkpoints = note().totals;
    let command = Command::Account(AccountingUpdate { checkpoints, ..AccountingUpdate::default() });
    let sample = vec![("account.checkpoints".to_owned(), command)];
    assert_frozen(sample, Command::encode, Command::decode);
}

#[test]
fn a_record_in_a_snapshot_is_frozen() {
    let kind = SessionKind::Ppp(PppSession {
        transport: PppTransport::Pppoe { sid: 0x1234 },
        local_magic: 1,
        peer_magic: 2,
        mtu: 1492,
        mru: 1492,
        agent: AgentIds::default(),
    });
    let session =
        Session { authorisation: Some(Box::new(sample_authorisation())), ..session(kind) };
    let (at, session) = (UnixMs(1_700_000_100_000), Arc::new(session));
    let reason = DownReason::IdleTimeout;
    let open = SessionEnd { reason, usage: None, counted_by: Some(NodeId(7)) };
    let ends = [
        ("start", None),
        ("uncounted", Some(open)),
        ("stop", Some(SessionEnd { usage: Some(usage()), counted_by: None, ..open })),
    ];
    let sample = |(name, end)| {
        (
            format!("accounting.{name}"),
            AccountingRecord { at, session: session.clone(), end, service: None, returned: None },
        )
    };
    assert_frozen(
        ends.map(sample).into(),
        |record| proto::SnapshotAccounting::from(record).encode_to_vec(),
        |bytes| proto::SnapshotAccounting::decode(bytes)?.try_into(),
    );
}
