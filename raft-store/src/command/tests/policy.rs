//! Frozen encodings of the policy commands.

use super::*;

fn edits() -> Vec<(&'static str, StaticEdit)> {
    vec![
        ("allow", StaticEdit::Allow(true)),
        ("disallow", StaticEdit::Allow(false)),
        ("rate", StaticEdit::Rate(Rate { down_bps: 5, up_bps: 0 })),
        ("bind", StaticEdit::Bind(attachment().mac)),
        ("unbind", StaticEdit::Unbind),
        ("line", StaticEdit::Line(Some(attachment().line()))),
        ("no_line", StaticEdit::Line(None)),
    ]
}

#[test]
fn the_bytes_of_every_form_of_a_policy_command_are_frozen() {
    let address = Ipv4Addr::new(100, 64, 0, 5);
    let edit = |(name, edit)| (format!("edit.{name}"), Command::EditStatic { address, edit });
    let mut samples: Vec<_> = edits().into_iter().map(edit).collect();
    let nothing = StaticSession { mac: None, line: None, allowed: false };
    let bare = PutStatic { fixed: nothing, rate: None, seen: None, ..put_static() };
    samples.push(("put_static.bare".to_owned(), Command::PutStatic(bare)));
    let line = Some(Line { port: PortId(0), vlans: Vlans::NONE });
    let by_line = PutStatic { fixed: StaticSession { line, ..nothing }, ..put_static() };
    samples.push(("put_static.line".to_owned(), Command::PutStatic(by_line)));
    for (name, network) in [("everything", "0.0.0.0/0"), ("host", "203.0.113.9/32")] {
        let network = network.parse().unwrap();
        let command = Command::PutBan { network, scope: BanScope::All };
        samples.push((format!("put_ban.{name}"), command));
    }
    assert_frozen(samples, Command::encode, Command::decode);
}

#[test]
fn an_invalid_ban_rule_is_rejected() {
    let rule = |address: u32, prefix_len, scope| proto::Command {
        kind: Some(proto::command::Kind::PutBan(proto::BanRule { address, prefix_len, scope })),
    };
    assert!(Command::try_from(rule(0x0a00_0000, 8, 1)).is_ok());
    for (address, prefix_len, scope) in
        [(0x0a00_0001, 8, 1), (0x0a00_0000, 33, 1), (0x0a00_0000, 8, 0), (0x0a00_0000, 8, 3)]
    {
        assert!(Command::try_from(rule(address, prefix_len, scope)).is_err());
    }
}

#[test]
fn the_bytes_of_lease_policy_commands_are_frozen() {
    let address = Ipv4Addr::new(100, 64, 0, 5);
    let edits = [
        ("disallow", LeaseEdit::Allow(false)),
        ("rate", LeaseEdit::Rate(Rate { down_bps: 5, up_bps: 0 })),
    ];
    let sample = |(name, edit)| {
        let command = Command::EditLease { address, edit };
        (format!("edit_lease.{name}"), command)
    };
    assert_frozen(edits.map(sample).into(), Command::encode, Command::decode);
    let session = session(SessionKind::Dhcp(DhcpSession {
        client_id: vec![],
        hostname: String::new(),
        relay_info: vec![],
        expires_at: UnixMs(1_700_000_600_000),
        router: None,
        disallowed: true,
    }));
    let reply = Reply::Sessions(vec![OpReply::Session(Arc::new(session))]);
    let sample = vec![("reply.sessions_disallowed".to_owned(), reply)];
    assert_frozen(sample, Reply::encode, Reply::decode);
}
