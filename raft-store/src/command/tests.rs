//! Golden tests for the encoding of commands and replies: a log written by any build must stay readable.

use super::*;
use model::{AgentIds, Attachment, PppTransport};
use model::{
    ApiRole, Collection, DhcpSession, GroupService, Line, MacAddr, NatBlock, NatPool, Placement,
    PortId, PppSession, Reservation, ReservationKey, Revision, Session, SessionKind, StaticSession,
    Totp, Vlans,
};
use std::sync::Arc;

mod accounting;
mod history;
mod hold;
mod ipv6;
pub(crate) mod l2tp;
mod malformed;
mod plan;
mod policy;
mod routed;
mod subscribers;

/// One `name hex` sample per line. Only add lines: deployed logs contain these encodings.
const FROZEN: &str = include_str!("tests/frozen.txt");

fn attachment() -> Attachment {
    Attachment {
        port: PortId(3),
        vlans: Vlans { outer: 100, inner: 4094 },
        mac: MacAddr([0x02, 0, 0, 0, 0xab, 0xcd]),
    }
}

fn node() -> Node {
    Node {
        id: NodeId(7),
        name: "bng-a".to_owned(),
        role: NodeRole::Data,
        raft_addr: "192.0.2.1:7000".parse().unwrap(),
        lease_addr: "192.0.2.1:7001".parse().unwrap(),
        api_addr: "[2001:db8::1]:8443".parse().unwrap(),
    }
}

fn group() -> Group {
    Group {
        id: GroupId(1),
        name: "east".to_owned(),
        vrid: 51,
        core_address: Ipv4Addr::new(192, 0, 2, 10),
        core_prefix_len: 24,
        preferred: vec![NodeId(7), NodeId(300)],
        placement: Placement::default(),
        ac_name: "ac-east".to_owned(),
        served_hosts: None,
        services: vec![GroupService::Pppoe, GroupService::Dhcp],
        owner: Some(NodeId(7)),
        epoch: Epoch(4),
        revision: Revision(99),
    }
}

fn pool() -> Pool {
    Pool {
        name: "homes".to_owned(),
        group: GroupId(1),
        service: GroupService::Dhcp,
        range: "100.64.0.2-100.64.255.254".parse().unwrap(),
        prefix_len: 16,
        gateway: Ipv4Addr::new(100, 64, 0, 1),
        dns: vec![Ipv4Addr::new(9, 9, 9, 9), Ipv4Addr::new(1, 1, 1, 1)],
        lease_s: 3600,
        nat: Some(NatPool {
            public: "198.51.100.1-198.51.100.4".parse().unwrap(),
            ports_per_block: 1024,
            extra_blocks: 0,
            last_port: None,
        }),
        rate: Rate { down_bps: 100_000_000, up_bps: 20_000_000 },
        reservations: imbl::OrdMap::new(),
        ipv6: None,
        relays: std::collections::BTreeMap::new(),
        options: Default::default(),
    }
}

fn edit_pool() -> Pool {
    let (client, hostname) = (ReservationKey::Mac(attachment().mac), "printer".to_owned());
    let reservation = Reservation { client, hostname, description: String::new() };
    Pool {
        reservations: [(Ipv4Addr::new(100, 64, 0, 9), reservation)].into_iter().collect(),
        ..pool()
    }
}

fn subscriber() -> Subscriber {
    Subscriber {
        username: "alice@example".to_owned(),
        password: Secret::new("correct horse"),
        rate: Some(Rate { down_bps: 1, up_bps: 2 }),
        address: Some(Ipv4Addr::new(100, 64, 9, 9)),
        pool: Some("homes".to_owned()),
        ..Subscriber::default()
    }
}

fn api_user() -> ApiUser {
    ApiUser::new("root", Secret::new("$argon2id$x"), ApiRole::admin())
}

fn ops() -> Vec<SessionOp> {
    vec![
        SessionOp::PppUp(PppUp {
            local_magic: 0xdead_beef,
            peer_magic: 1,
            mru: 1500,
            rate: Some(Rate { down_bps: 5, up_bps: 6 }),
            address: Some(Ipv4Addr::new(100, 64, 0, 5)),
            pool: Some("homes".to_owned()),
            ..PppUp::new(attachment(), 0x1234, "alice@example")
        }),
        SessionOp::LeaseGrant(LeaseGrant {
            client_id: vec![1, 2, 3],
            hostname: "laptop".to_owned(),
            relay_info: vec![1, 4, 9, 9, 9, 9],
            ..LeaseGrant::new(attachment(), 600)
        }),
        SessionOp::LeaseRenew { session: SessionId(4097), lease_s: 600 },
        SessionOp::Down { session: SessionId(4097), reason: DownReason::LostCarrier },
        SessionOp::Decline { address: Ipv4Addr::new(100, 64, 0, 5), pool: "homes".to_owned() },
        SessionOp::StaticSeen { address: Ipv4Addr::new(100, 64, 0, 5), attachment: attachment() },
        SessionOp::Ipv6Link { session: SessionId(4097), interface_id: Some(0x0200_5eff_fe00_0001) },
        SessionOp::Ipv6Lease(ipv6::lease()),
        SessionOp::Ipv6Decline { session: SessionId(4097) },
        SessionOp::HostUp(ipv6::host()),
    ]
}

fn fixed() -> StaticSession {
    StaticSession { mac: Some(attachment().mac), line: Some(attachment().line()), allowed: true }
}

fn put_static() -> PutStatic {
    PutStatic {
        group: GroupId(1),
        address: Ipv4Addr::new(100, 64, 0, 5),
        fixed: fixed(),
        rate: Some(Rate { down_bps: 5, up_bps: 6 }),
        seen: Some(attachment()),
    }
}

fn session(kind: SessionKind) -> Session {
    Session {
        extra_blocks: Vec::new(),
        nat_since: None,
        id: SessionId(8193),
        group: GroupId(1),
        attachment: attachment(),
        kind,
        username: "alice@example".to_owned(),
        address: Ipv4Addr::new(100, 64, 0, 5),
        pool: "homes".to_owned(),
        nat: Some(NatBlock {
            public: Ipv4Addr::new(198, 51, 100, 1),
            first_port: 1024,
            last_port: 2047,
        }),
        authorisation: None,
        ipv6: None,
        started_at: UnixMs(1_700_000_000_000),
        created: Revision(2),
        modified: Revision(3),
        overrides: Default::default(),
        marks: Default::default(),
        effective: model::Derived::new(model::Effective {
            rate: Rate { down_bps: 5, up_bps: 6 },
            ..Default::default()
        }),
    }
}

fn commands() -> Vec<Command> {
    let bootstrap = Bootstrap {
        level: 1,
        cluster_id: ClusterId("c-1".to_owned()),
        nodes: vec![node()],
        groups: vec![group()],
        pools: vec![pool()],
        subscribers: vec![subscriber()],
        api_users: vec![api_user()],
        jwt_secret: Secret::new("jwt"),
        cookie_key: [7; 32],
    };
    let batch = |op| {
        Command::Sessions(SessionBatch {
            group: GroupId(1),
            node: NodeId(7),
            epoch: Epoch(4),
            ops: vec![op],
        })
    };
    let removed = vec![Ipv4Addr::new(100, 64, 0, 8)];
    let mut commands = vec![
        Command::Bootstrap(Box::new(bootstrap)),
        Command::PutNode(node()),
        Command::RemoveNode(NodeId(7)),
        Command::PutGroup(group()),
        Command::RemoveGroup(GroupId(1)),
        Command::PutPool(pool()),
        Command::EditPool { pool: Box::new(edit_pool()), removed },
        Command::RemovePool("homes".to_owned()),
        Command::PutSubscriber(subscriber()),
        Command::PutSubscribers(vec![Subscriber {
            is_suspended: true,
            plan: "gold".to_owned(),
            note: "pays late".to_owned(),
            ..subscriber()
        }]),
        Command::RemoveSubscriber("alice@example".to_owned()),
        Command::PutApiUser(api_user()),
        Command::RemoveApiUser("root".to_owned()),
        Command::Acquire { group: GroupId(1), node: NodeId(7), epoch: Epoch(5) },
        Command::SetRate { session: SessionId(8193), rate: Rate { down_bps: 5, up_bps: 6 } },
        Command::ResetRate(SessionId(8193)),
        Command::Disconnect { session: SessionId(8193), reason: DownReason::AdminReset },
        Command::Expire,
        Command::PutJoinToken {
            hash: vec![0xaa; 32],
            role: NodeRole::Witness,
            expires_at: UnixMs(1_700_000_000_000),
            issuer: None,
        },
        Command::RevokeJoinToken { hash: vec![0xaa; 4] },
        Command::UseJoinToken { hash: vec![0xaa; 32], node: Node { id: NodeId(0), ..node() } },
        Command::RaiseLevel { level: 2 },
        Command::PutStatic(put_static()),
        Command::RemoveStatic(Ipv4Addr::new(100, 64, 0, 5)),
        Command::EditStatic {
            address: Ipv4Addr::new(100, 64, 0, 5),
            edit: StaticEdit::Bind(attachment().mac),
        },
        Command::EditLease { address: Ipv4Addr::new(100, 64, 0, 5), edit: LeaseEdit::Allow(true) },
        Command::PutBan { network: "198.51.100.0/24".parse().unwrap(), scope: BanScope::Icmp },
        Command::RemoveBan { network: "198.51.100.7".parse().unwrap(), scope: BanScope::All },
        Command::DrainNode { node: NodeId(2), drained: true },
        Command::Account(accounting::update()),
        Command::NoteDay(accounting::note()),
        Command::ChangeTerms(accounting::change()),
        Command::CheckSession { session: SessionId(8193), revision: Revision(300) },
    ];
    commands.extend(ops().into_iter().map(batch));
    commands.extend(documents().into_iter().chain(history::commands()));
    commands.extend(hold::commands().into_iter().chain(plan::commands()).chain(l2tp::commands()));
    commands.push(batch(SessionOp::SetCallRates { session: SessionId(9), down_bps: 5, up_bps: 6 }));
    commands.push(batch(SessionOp::MarkIpcp { session: SessionId(9), has_failed: true }));
    commands.push(batch(SessionOp::ReturnPortBlock { session: SessionId(9), first_port: 2048 }));
    let identity = Box::new(model::RadiusIdentity { username: "u".into(), ..Default::default() });
    commands.push(batch(SessionOp::StartAccounting { session: SessionId(9), identity }));
    commands.push(Command::DismissCustomers(vec!["ann".to_owned()]));
    commands.push(Command::RemovePassword("ann".to_owned()));
    commands.extend([Command::AddPortBlock(SessionId(8193)), change_api_user()]);
    commands
}

/// Returns a command that sets every field of an API user.
fn change_api_user() -> Command {
    let user = ApiUser {
        role: ApiRole::new("noc"),
        enabled: false,
        generation: 3,
        totp: Some(Totp {
            secret: Secret::new("ABCDEFGH"),
            active: true,
            last_step: 56_666_666,
            recovery: vec![Secret::new("aa"), Secret::new("bb")],
        }),
        created_at: UnixMs(1_700_000_000_000),
        modified: Revision(300),
        ..api_user()
    };
    let (username, expect) = (user.username.clone(), Expect::Revision(Revision(300)));
    Command::ChangeApiUser { username, user: Some(Box::new(user)), expect }
}

/// Returns one batch per operation, covering every precondition, every kind of key, and `also`.
fn documents() -> Vec<Command> {
    let put = |key, expect| DocumentOp::Put {
        collection: Collection::Setting,
        key,
        value: b"{\"password\":\"correct horse\"}".to_vec(),
        expect,
    };
    let (collection, key) = (Collection::Ticket, "t-1".to_owned());
    let delete = DocumentOp::Delete { collection, key: key.clone(), expect: Expect::Present };
    let check = DocumentOp::Check { collection, key, expect: Expect::Revision(Revision(300)) };
    let puts = vec![
        put(DocKey::Named("dns".to_owned()), Expect::Any),
        put(DocKey::FromRevision, Expect::Absent),
    ];
    let also = vec![Command::RemovePool("homes".to_owned())];
    let (collection, key) = (Collection::Config, "running".to_owned());
    let patch = DocumentOp::Patch {
        collection: Collection::ConfigArchive,
        key: DocKey::FromRevision,
        base: DocumentBase { collection, key, revision: Revision(300) },
        parts: vec![
            Part::Keep { from: 0, len: 300 },
            Part::Insert(b"correct horse".to_vec()),
            Part::Keep { from: 310, len: 5 },
        ],
        expect: Expect::Absent,
    };
    vec![
        Command::Documents(DocumentBatch { ops: puts, also }),
        Command::Documents(vec![delete].into()),
        Command::Documents(vec![check].into()),
        Command::Documents(vec![patch].into()),
    ]
}

/// Numbers the variants. A new variant fails to compile until it has a number, and fails the test until it has a
/// sample.
fn variant_index(command: &Command) -> usize {
    match command {
        Command::Bootstrap(_) => 0,
        Command::PutNode(_) => 1,
        Command::RemoveNode(_) => 2,
        Command::PutGroup(_) => 3,
        Command::RemoveGroup(_) => 4,
        Command::PutPool(_) => 5,
        Command::RemovePool(_) => 6,
        Command::PutSubscriber(_) => 7,
        Command::PutSubscribers(_) => 45,
        Command::NoteDay(_) => 46,
        Command::RemoveSubscriber(_) => 8,
        Command::PutApiUser(_) => 9,
        Command::RemoveApiUser(_) => 10,
        Command::Acquire { .. } => 11,
        Command::SetRate { .. } => 12,
        Command::Disconnect { .. } => 13,
        Command::Expire => 14,
        Command::PutJoinToken { .. } => 15,
        Command::UseJoinToken { .. } => 16,
        Command::RaiseLevel { .. } => 17,
        Command::Sessions(batch) => match batch.ops[0] {
            SessionOp::PppUp(_) => 18,
            SessionOp::LeaseGrant(_) => 19,
            SessionOp::LeaseRenew { .. } => 20,
            SessionOp::Down { .. } => 21,
            SessionOp::Decline { .. } => 22,
            SessionOp::StaticSeen { .. } => 31,
            SessionOp::Ipv6Link { .. } => 34,
            SessionOp::Ipv6Lease(_) => 35,
            SessionOp::Ipv6Decline { .. } => 36,
            SessionOp::HostUp(_) => 39,
            SessionOp::MarkQuota { .. } => 52,
            SessionOp::Reauthorise { .. } => 53,
            SessionOp::SourceUp { .. } => 54,
            SessionOp::SetRelayInfo { .. } => 55,
            SessionOp::MarkRejected { .. } => 56,
            SessionOp::Tunnel(_) => 57,
            SessionOp::MarkIpcp { .. } => 61,
            SessionOp::ReturnPortBlock { .. } => 62,
            SessionOp::SetCallRates { .. } => 60,
            SessionOp::StartAccounting { .. } => 64,
        },
        Command::Documents(batch) => match batch.ops[0] {
            DocumentOp::Put { .. } => 23,
            DocumentOp::Delete { .. } => 24,
            DocumentOp::Check { .. } => 25,
            DocumentOp::Patch { .. } => 42,
        },
        Command::PutStatic(_) => 26,
        Command::RemoveStatic(_) => 27,
        Command::EditStatic { .. } => 28,
        Command::PutBan { .. } => 29,
        Command::RemoveBan { .. } => 30,
        Command::ChangeApiUser { .. } => 32,
        Command::DrainNode { .. } => 33,
        Command::Account(_) => 37,
        Command::ChangeTerms(_) => 38,
        Command::CheckSession { .. } => 40,
        Command::EditLease { .. } => 41,
        Command::EditPool { .. } => 43,
        Command::Place { .. } => 44,
        Command::NoteGap(_) => 47,
        Command::Hold(_) => 48,
        Command::EndHold(_) => 49,
        Command::AddPortBlock(_) => 50,
        Command::PutPlans(_) => 51,
        Command::EndTunnel(_) => 58,
        Command::RevokeJoinToken { .. } => 59,
        Command::ResetRate(_) => 63,
        Command::DismissCustomers(_) => 65,
        Command::RemovePassword(_) => 66,
    }
}

fn refusals() -> Vec<Refusal> {
    let pool = || "homes".to_owned();
    vec![
        Refusal::StaleEpoch { current: Epoch(4) },
        Refusal::PoolExhausted { pool: pool() },
        Refusal::NatExhausted { pool: pool() },
        Refusal::AddressTaken,
        Refusal::AddressOutsidePool,
        Refusal::SessionIdTaken,
        Refusal::UnknownSession,
        Refusal::UnknownGroup,
        Refusal::UnknownPool,
        Refusal::UnknownNode,
        Refusal::UnknownSubscriber,
        Refusal::UnknownApiUser,
        Refusal::AlreadyBootstrapped,
        Refusal::NotBootstrapped,
        Refusal::InvalidToken,
        Refusal::NotADataNode,
        Refusal::LevelTooLow,
        Refusal::InUse("why".to_owned()),
        Refusal::SequenceTooOld,
        Refusal::Invalid("why".to_owned()),
        Refusal::DocumentConflict {
            collection: Collection::Setting,
            key: "dns".to_owned(),
            revision: Some(Revision(300)),
        },
        Refusal::DocumentUnknown { collection: Collection::Ticket, key: "t-1".to_owned() },
        Refusal::CollectionFull { collection: Collection::Webhook },
        Refusal::ApiUserConflict { revision: Some(Revision(300)) },
        Refusal::UnknownStatic,
        Refusal::UnknownBan,
        Refusal::BoundElsewhere,
        Refusal::TooManySessions,
        Refusal::ClusterFull,
        Refusal::SessionConflict { revision: Revision(300) },
    ]
}

fn replies() -> Vec<(String, Reply)> {
    let pppoe = session(SessionKind::Ppp(PppSession {
        transport: PppTransport::Pppoe { sid: 0x1234 },
        local_magic: 0xdead_beef,
        peer_magic: 1,
        mtu: 1492,
        mru: 1500,
        agent: AgentIds::default(),
    }));
    let dhcp = session(SessionKind::Dhcp(DhcpSession {
        client_id: vec![1, 2, 3],
        hostname: "laptop".to_owned(),
        relay_info: vec![1, 4, 9, 9, 9, 9],
        expires_at: UnixMs(1_700_000_600_000),
        router: None,
        disallowed: false,
    }));
    let ops = vec![
        OpReply::Session(Arc::new(pppoe)),
        OpReply::Session(Arc::new(dhcp)),
        OpReply::Done,
        OpReply::Refused(Refusal::AddressTaken),
    ];
    let acquired = Reply::Acquired {
        group: GroupId(1),
        owner: NodeId(7),
        epoch: Epoch(5),
        previous: Some(NodeId(8)),
    };
    let mut replies = vec![
        ("reply.done".to_owned(), Reply::Done),
        ("reply.acquired".to_owned(), acquired),
        ("reply.sessions".to_owned(), Reply::Sessions(ops)),
        ("reply.node_id".to_owned(), Reply::NodeId(NodeId(42))),
        (
            "reply.sessions_static".to_owned(),
            Reply::Sessions(vec![OpReply::Session(Arc::new(session(
                SessionKind::Static(fixed()),
            )))]),
        ),
    ];
    let keys = vec!["dns".to_owned(), DocKey::at(Revision(300), 1)];
    replies.push(("reply.documents".to_owned(), Reply::Documents { keys }));
    let absent = Refusal::DocumentConflict {
        collection: Collection::Setting,
        key: "dns".to_owned(),
        revision: None,
    };
    replies.push(("reply.refused.document_absent".to_owned(), Reply::Refused(absent)));
    for refusal in refusals() {
        replies.push((format!("reply.refused.{}", refusal.label()), Reply::Refused(refusal)));
    }
    replies
}

fn frozen(name: &str) -> Option<Vec<u8>> {
    let line = FROZEN.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
    Some(hex::decode(line).expect("hexadecimal"))
}

/// Checks that each sample encodes to its frozen bytes and decodes from them.
#[track_caller]
fn assert_frozen<T: PartialEq + fmt::Debug>(
    samples: Vec<(String, T)>,
    encode: fn(&T) -> Vec<u8>,
    decode: fn(&[u8]) -> Result<T, CommandError>,
) {
    let mut missing = String::new();
    for (name, sample) in samples {
        let bytes = encode(&sample);
        match frozen(&name) {
            None => missing += &format!("{name} {}\n", hex::encode(bytes)),
            Some(frozen) => {
                assert_eq!(hex::encode(bytes), hex::encode(&frozen), "{name}");
                assert_eq!(decode(&frozen), Ok(sample), "{name}");
            }
        }
    }
    assert!(missing.is_empty(), "add to frozen.txt:\n{missing}");
}

#[test]
fn the_issuer_of_a_join_token_survives_the_log() {
    let issued = Command::PutJoinToken {
        hash: vec![0xaa; 4],
        role: NodeRole::Witness,
        expires_at: UnixMs(1),
        issuer: Some("ann".to_owned()),
    };
    let samples = vec![("with_issuer.put_join_token".to_owned(), issued)];
    assert_frozen(samples, Command::encode, Command::decode);
}

#[test]
fn the_addresses_of_a_customer_survive_the_log() {
    let with_email = Subscriber { email: "ann@example.net".into(), ..Subscriber::default() };
    let with_street = Subscriber { street_address: "2 Mill Lane".into(), ..Subscriber::default() };
    let mut samples = Vec::new();
    for command in [Command::PutSubscriber(with_email), Command::PutSubscribers(vec![with_street])]
    {
        samples.push((format!("with_addresses.{}", command.label()), command));
    }
    assert_frozen(samples, Command::encode, Command::decode);
}

#[test]
fn the_session_limit_of_a_customer_survives_the_log_and_waits_for_its_level() {
    let command =
        Command::PutSubscriber(Subscriber { max_sessions: Some(3), ..Subscriber::default() });
    assert!(command.fits_level(LEVEL_SUPPORTED) && !command.fits_level(LEVEL_OLDEST));
    let samples = vec![("with_max_sessions.put_subscriber".to_owned(), command)];
    assert_frozen(samples, Command::encode, Command::decode);
}

#[test]
fn a_share_and_its_pools_survive_the_log() {
    let share = model::ServedHosts {
        percent: 10,
        vlans: "100-199,300".parse().unwrap(),
        macs: [attachment().mac].into(),
    };
    let mut beside = pool();
    beside.options.is_beside = true;
    beside.options.first_packet = Some(model::FirstPacketLogin::Dhcp);
    let mut samples = Vec::new();
    for command in [
        Command::PutGroup(Group { served_hosts: Some(share.into()), ..group() }),
        Command::PutPool(beside),
    ] {
        samples.push((format!("with_share.{}", command.label()), command));
    }
    assert_frozen(samples, Command::encode, Command::decode);
}

#[test]
fn the_bytes_of_every_command_are_frozen() {
    let mut indexes: Vec<_> = commands().iter().map(variant_index).collect();
    indexes.sort_unstable();
    assert_eq!(indexes, (0..67).collect::<Vec<_>>(), "every variant has a sample");
    let name = |command: &Command| {
        let op = if let Command::Sessions(batch) = command {
            batch.ops[0].label()
        } else if let Command::Documents(batch) = command {
            batch.ops[0].label()
        } else {
            ""
        };
        format!("command.{}.{op}", command.label()).trim_end_matches('.').to_owned()
    };
    let samples = commands().into_iter().map(|command| (name(&command), command)).collect();
    assert_frozen(samples, Command::encode, Command::decode);
}

#[test]
fn group_placement_encoding_is_frozen() {
    let placement = Placement {
        preempt: true,
        hold_down_s: 10,
        arrival: model::Arrival::ByHand,
        awaited: vec!["bng2".to_owned()],
    };
    let placed = Command::PutGroup(Group { placement, ..group() });
    let samples = vec![("command.put_group.placed".to_owned(), placed)];
    assert_frozen(samples, Command::encode, Command::decode);
}

#[test]
fn a_bootstrap_above_level_1_uses_a_variant_that_older_builds_reject() {
    let first = commands().remove(0);
    let Command::Bootstrap(bootstrap) = &first else { panic!("{first:?}") };
    let leveled = Command::Bootstrap(Box::new(Bootstrap { level: 2, ..(**bootstrap).clone() }));
    let field = |command: &Command| command.encode()[0] >> 3; // the field number, if below 16
    assert_eq!(field(&first), 1);
    assert_ne!(field(&leveled), 1, "older builds skip new fields but fail on variants");
    assert_frozen(
        vec![("command.leveled_bootstrap".to_owned(), leveled)],
        Command::encode,
        Command::decode,
    );
}

#[test]
fn the_bytes_of_every_reply_are_frozen() {
    assert_frozen(replies(), Reply::encode, Reply::decode);
}

#[test]
fn the_bytes_of_an_entry_are_frozen() {
    let entry = Entry {
        at: UnixMs(1_700_000_000_000),
        client: Some(RequestId::new(5, 6)),
        trace: Some("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01".to_owned()),
        command: Command::Expire,
    };
    let bare = Entry { client: None, trace: None, ..entry.clone() };
    let samples = vec![("entry.full".to_owned(), entry), ("entry.bare".to_owned(), bare)];
    assert_frozen(samples, Entry::encode, Entry::decode);
}

#[test]
fn every_enum_value_round_trips() {
    let reasons = [
        DownReason::UserRequest,
        DownReason::LostCarrier,
        DownReason::Expired,
        DownReason::AdminReset,
        DownReason::Declined,
        DownReason::Replaced,
        DownReason::NegotiationFailed,
        DownReason::SessionTimeout,
        DownReason::IdleTimeout,
        DownReason::LeaseEnded,
    ];
    for reason in reasons {
        let command = Command::Disconnect { session: SessionId(1), reason };
        assert_eq!(Command::decode(&command.encode()), Ok(command));
    }
    for role in [ApiRole::operator(), ApiRole::admin(), ApiRole::new("noc")] {
        let command = Command::PutApiUser(ApiUser { role, ..api_user() });
        assert_eq!(Command::decode(&command.encode()), Ok(command));
    }
}

#[test]
fn labels_are_distinct() {
    let mut labels: Vec<_> = refusals().iter().map(Refusal::label).collect();
    labels.sort_unstable();
    labels.dedup();
    assert_eq!(labels.len(), refusals().len());
}
