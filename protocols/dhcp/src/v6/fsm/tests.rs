use super::*;
use crate::v6::wire::{ALL_SERVERS, IaLease, Message, Options, code};
use crate::v6::{Pool, Relay, Relayed};
use crate::{COMMIT_WAIT_MAX, OFFER_HOLD};
use model::{Attachment, MacAddr, PortId, Vlans};
use std::time::Duration;
use table::LeaseTable;

mod refusals;
#[path = "../../../tests/support/table_v6.rs"]
mod table;

const SERVER: &[u8] = b"cluster";
const ADDRESS: IaKind = IaKind::Address;
const PREFIX: IaKind = IaKind::Prefix;

fn net(text: &str) -> Ipv6Net {
    text.parse().unwrap()
}

fn at(n: u8) -> Attachment {
    Attachment { port: PortId(1), vlans: Vlans::NONE, mac: MacAddr([2, 0, 0, 0, 0, n]) }
}

/// Builds a message from client `n` whose IAs have IAID 1 and request the given leases.
fn message(kind: MessageType, n: u8, ias: &[(IaKind, &[Ipv6Net])]) -> Message {
    let mut m = Message::new(kind, 0x100 + u32::from(n));
    m.options.push(code::CLIENT_ID, &[0, 3, 0, 1, n]);
    if needs_server_id(kind) {
        m.options.push(code::SERVER_ID, SERVER);
    }
    m.options.push(code::OPTION_REQUEST, &[0, 23]);
    for (kind, nets) in ias {
        let lease = |net: &Ipv6Net| IaLease { net: *net, preferred_s: 0, valid_s: 0 };
        m.options.push_ia(&Ia { leases: nets.iter().map(lease).collect(), ..Ia::new(*kind, 1) });
    }
    m
}

fn needs_server_id(kind: MessageType) -> bool {
    use MessageType::{Decline, Release, Renew, Request};
    [Request, Renew, Release, Decline].contains(&kind)
}

fn with(mut m: Message, code: u16, data: &[u8]) -> Message {
    m.options.push(code, data);
    m
}

struct Fixture {
    server: Server,
    table: LeaseTable,
    cfg: LinkConfig,
    now: Tick,
}

impl Fixture {
    fn new() -> Self {
        let cfg = LinkConfig {
            server_id: SERVER.to_vec(),
            on_link: Some(net("2001:db8:70::/64")),
            addresses: Some(Pool { net: net("2001:db8:70::100/126"), len: 128 }),
            prefixes: Some(Pool { net: net("2001:db8:7000::/54"), len: 56 }),
            preferred_s: 20,
            valid_s: 30,
            dns: vec!["2001:db8::53".parse().unwrap()],
            domain: "isp.example".to_owned(),
            rapid_commit: true,
            is_routed: false,
            signer: None,
            captive_portal: String::new(),
        };
        let (server, table) = (Server::new(), LeaseTable::new(&cfg));
        Self { server, table, cfg, now: Tick::from_ms(1_000) }
    }

    fn receive_at(&mut self, m: &Message, from: Attachment, dst: Ipv6Addr) -> Action {
        let src = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, from.mac.0[5].into());
        self.receive_octets(&Datagram { from, src, dst, payload: &m.encode() })
    }

    fn receive_octets(&mut self, datagram: &Datagram<'_>) -> Action {
        self.table.expire(self.now);
        let mut actions = self.server.on_message(&self.table, datagram, self.now, &self.cfg);
        assert_eq!(actions.len(), 1, "{actions:?}");
        actions.remove(0)
    }

    /// Delivers a message from client `n`, applies the resulting commit and summarises the reply.
    fn exchange(&mut self, m: &Message, n: u8) -> String {
        let action = self.receive_at(m, at(n), ALL_SERVERS);
        let Action::Commit { token, ref request } = action else { return text(&action) };
        let outcome = self.table.apply(request, self.now);
        let got = self.server.on_committed(token, outcome, self.now, &self.cfg);
        got.iter().map(text).collect()
    }

    /// Gives client `n` an address and a prefix.
    fn lease(&mut self, n: u8) -> (Ipv6Net, Ipv6Net) {
        let request = message(MessageType::Request, n, &[(ADDRESS, &[]), (PREFIX, &[])]);
        let got = self.exchange(&request, n);
        assert!(got.starts_with("Reply 2001:db8:70::10"), "{got}");
        let key = ClientKey { attachment: at(n), client_id: vec![0, 3, 0, 1, n] };
        let [address, prefix] = self.table.by_client(&key).unwrap().holding.nets();
        (address.unwrap(), prefix.unwrap())
    }
}

/// Summarises an action on one line.
fn text(action: &Action) -> String {
    match action {
        Action::Drop(reason) => format!("drop {}", reason.label()),
        Action::Commit { request, .. } => match request {
            Commit::Grant { .. } => "grant".to_owned(),
            Commit::Renew { session, .. } => format!("renew {session}"),
            Commit::Release { session, .. } => format!("release {session}"),
            Commit::Decline { session, address } => format!("decline {address} of {session}"),
        },
        Action::Reply { payload, .. } => {
            let m = Relayed::decode(payload).unwrap().message;
            let status = m.options.status().unwrap().map(|s| format!(" {:?}", s.code));
            let ias = m.options.ias().unwrap().into_iter().map(|ia| match ia.status {
                Some(status) => format!(" {:?}", status.code),
                None => {
                    let leases = ia.leases.iter().map(|l| format!(" {} {}", l.net, l.valid_s));
                    leases.collect()
                }
            });
            format!("{:?}{}{}", m.kind, status.unwrap_or_default(), ias.collect::<String>())
        }
    }
}

fn options(action: &Action) -> Options {
    match action {
        Action::Reply { payload, .. } => Relayed::decode(payload).unwrap().message.options,
        Action::Commit { .. } | Action::Drop(_) => panic!("no reply: {action:?}"),
    }
}

#[test]
fn lease_runs_from_solicit_to_release() {
    let mut fixture = Fixture::new();
    let both: &[(IaKind, &[Ipv6Net])] = &[(ADDRESS, &[]), (PREFIX, &[])];
    let offer = fixture.exchange(&message(MessageType::Solicit, 1, both), 1);
    assert_eq!(fixture.server.offers_outstanding(), 2);
    let (address, prefix) = fixture.lease(1);
    assert_eq!(offer, format!("Advertise {address} 30 {prefix} 30"), "the offer is kept");
    assert_eq!(fixture.server.offers_outstanding(), 0);
    let binding: &[(IaKind, &[Ipv6Net])] = &[(ADDRESS, &[address]), (PREFIX, &[prefix])];
    for kind in [MessageType::Request, MessageType::Renew, MessageType::Rebind] {
        let m = message(kind, 1, binding);
        assert_eq!(text(&fixture.receive_at(&m, at(1), ALL_SERVERS)), "renew 1", "{kind:?}");
        let later = fixture.now + COMMIT_WAIT_MAX;
        fixture.server.step(later);
        assert_eq!(fixture.exchange(&m, 1), format!("Reply {address} 30 {prefix} 30"), "{kind:?}");
    }
    let release = message(MessageType::Release, 1, &binding[1..]);
    assert_eq!(fixture.exchange(&release, 1), "Reply Success", "dhcp6c releases one by one");
    assert!(fixture.table.holder(prefix).is_none() && fixture.table.holder(address).is_some());
    assert_eq!(fixture.exchange(&release, 1), "Reply Success NoBinding", "a repetition");
    let release = message(MessageType::Release, 1, &binding[..1]);
    assert_eq!(fixture.exchange(&release, 1), "Reply Success");
    assert!(fixture.table.holder(address).is_none());
}

#[test]
fn reply_is_sent_only_after_the_commit() {
    let mut fixture = Fixture::new();
    let m = message(MessageType::Request, 1, &[(PREFIX, &[])]);
    let Action::Commit { token, .. } = fixture.receive_at(&m, at(1), ALL_SERVERS) else {
        panic!("no commit")
    };
    assert_eq!(text(&fixture.receive_at(&m, at(1), ALL_SERVERS)), "drop commit_pending");
    let mut late = fixture.server.on_committed(token, Outcome::Unknown, fixture.now, &fixture.cfg);
    assert_eq!(late, [], "the client will retransmit");
    late = fixture.server.on_committed(token, Outcome::Done, fixture.now, &fixture.cfg);
    assert_eq!(late, [], "first outcome wins");
    let rows = [
        (MessageType::Request, Outcome::Refused, "Reply NoPrefixAvail"),
        (MessageType::Request, Outcome::Done, "Reply 2001:db8:7000:"),
    ];
    for (kind, outcome, want) in rows {
        let m = message(kind, 1, &[(PREFIX, &[])]);
        let Action::Commit { token, .. } = fixture.receive_at(&m, at(1), ALL_SERVERS) else {
            panic!("no commit")
        };
        let got = fixture.server.on_committed(token, outcome, fixture.now, &fixture.cfg);
        assert!(text(&got[0]).starts_with(want), "{got:?}");
    }
    let _ = fixture.receive_at(&m, at(1), ALL_SERVERS);
    fixture.server.clear();
    assert_eq!((fixture.server.commits_pending(), fixture.server.deadline()), (0, None));
}

#[test]
fn rapid_commit_needs_both_ends() {
    let solicit = message(MessageType::Solicit, 1, &[(PREFIX, &[])]);
    let rapid = with(solicit.clone(), code::RAPID_COMMIT, &[]);
    for (m, allowed, want) in
        [(&solicit, true, false), (&rapid, false, false), (&rapid, true, true)]
    {
        let mut fixture = Fixture::new();
        fixture.cfg.rapid_commit = allowed;
        let action = fixture.receive_at(m, at(1), ALL_SERVERS);
        let Action::Commit { token, .. } = action else {
            assert!(!want && text(&action).starts_with("Advertise"), "{action:?}");
            continue;
        };
        let got = fixture.server.on_committed(token, Outcome::Done, fixture.now, &fixture.cfg);
        assert!(want && options(&got[0]).get(code::RAPID_COMMIT).is_some(), "{got:?}");
    }
}

#[test]
fn two_clients_never_get_one_prefix() {
    let mut fixture = Fixture::new();
    let mut nets = vec![];
    // Each pool has four entries. Two are on offer and one is being granted.
    for n in 1..=2 {
        let m = message(MessageType::Solicit, n, &[(PREFIX, &[])]);
        nets.push(
            options(&fixture.receive_at(&m, at(n), ALL_SERVERS)).ias().unwrap()[0].leases[0].net,
        );
    }
    let m = message(MessageType::Request, 3, &[(PREFIX, &[nets[0]])]);
    let Action::Commit { request: Commit::Grant { holding, .. }, .. } =
        fixture.receive_at(&m, at(3), ALL_SERVERS)
    else {
        panic!("no grant")
    };
    nets.push(holding.prefix.unwrap().net);
    nets.push(fixture.lease(4).1);
    nets.sort_unstable();
    nets.dedup();
    assert_eq!(nets.len(), 4, "{nets:?}");
    let m = message(MessageType::Solicit, 5, &[(PREFIX, &[]), (ADDRESS, &[])]);
    let got = fixture.exchange(&m, 5);
    assert!(got.starts_with("Advertise NoPrefixAvail 2001:db8:70::10"), "{got}");
    fixture.now = fixture.now + COMMIT_WAIT_MAX.max(OFFER_HOLD) + Duration::from_secs(1);
    assert!(fixture.exchange(&m, 5).starts_with("Advertise 2001:db8:7000:"), "offers expire");
}

#[test]
fn a_relayed_client_is_answered_through_its_relay_agents() {
    let mut fixture = Fixture::new();
    let relay = |hop_count, link: &str, id: &[u8]| {
        let mut options = Options::default();
        options.push(code::INTERFACE_ID, id);
        options.push(code::REMOTE_ID, b"\0\0\x0d\xe9cpe");
        Relay { hop_count, link: link.parse().unwrap(), peer: Ipv6Addr::LOCALHOST, options }
    };
    let relays = vec![relay(1, "::", b"core"), relay(0, "2001:db8:70::1", b"port7")];
    let m = message(MessageType::Request, 1, &[(ADDRESS, &[])]);
    let mut relayed = Relayed { relays, message: m };
    let src = "2001:db8:72::2".parse().unwrap();
    let dst = "2001:db8:72::1".parse().unwrap();
    let datagram = |payload: &[u8], fixture: &mut Fixture| {
        fixture.receive_octets(&Datagram { from: at(9), src, dst, payload })
    };
    let Action::Commit { token, request: Commit::Grant { relay_info, .. } } =
        datagram(&relayed.encode_forward(), &mut fixture)
    else {
        panic!("no grant")
    };
    assert_eq!(relay_info.interface_id, b"port7");
    assert_eq!(relay_info.remote_id, b"\0\0\x0d\xe9cpe");
    let got = fixture.server.on_committed(token, Outcome::Done, fixture.now, &fixture.cfg);
    let [Action::Reply { to, payload }] = got.as_slice() else { panic!("{got:?}") };
    assert_eq!((to.ip, to.port, payload[0]), (src, 547, 13));
    let reply = Relayed::decode(payload).unwrap();
    let ids: Vec<_> = reply.relays.iter().map(|r| r.options.get(code::INTERFACE_ID)).collect();
    assert_eq!(ids, [Some(&b"core"[..]), Some(b"port7")]);
    relayed.relays[1].link = "2001:db8:99::1".parse().unwrap();
    let got = datagram(&relayed.encode_forward(), &mut fixture);
    assert_eq!(text(&got), "drop foreign_relay");
}

#[test]
fn relayed_confirm_is_answered_when_only_the_clients_address_is_on_link() {
    let mut fixture = Fixture::new();
    let own = net("2001:db8:70::102/128");
    fixture.cfg.on_link = Some(own);
    let rows = [
        ("2001:db8:70::101", own, "Reply Success"),
        ("2001:db8:70::101", net("2001:db8:70::103/128"), "Reply NotOnLink"),
        ("2001:db8:99::1", own, "drop foreign_relay"),
    ];
    for (link, address, want) in rows {
        let link = link.parse().unwrap();
        let peer = "fe80::1".parse().unwrap();
        let relays = vec![Relay { hop_count: 0, link, peer, options: Options::default() }];
        let message = message(MessageType::Confirm, 1, &[(ADDRESS, &[address])]);
        let payload = Relayed { relays, message }.encode_forward();
        let datagram = Datagram { from: at(1), src: peer, dst: ALL_SERVERS, payload: &payload };
        assert_eq!(text(&fixture.receive_octets(&datagram)), want, "{address} through {link}");
    }
}
