//! Replays the DHCPv6 messages of real clients in `tests/recorded-v6/` and compares the server's output.
//!
//! Commits complete immediately. `UPDATE_RECORDED=1` rewrites the expected output; review the diff.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

#[path = "support/cases.rs"]
mod cases;
#[path = "support/table_v6.rs"]
mod table;

use dhcp::v6::wire::{Options, code};
use dhcp::v6::{Action, Datagram, LinkConfig, Pool, Relayed, Server};
use model::{Attachment, PortId, Tick, Vlans};
use std::fmt::Write;
use std::path::{Path, PathBuf};
use table::LeaseTable;

#[test]
fn real_clients_get_the_recorded_answers() {
    cases::compare("recorded-v6", 8, replay);
}

/// Replays one case and returns the path and contents of each output file.
fn replay(case: &Path) -> Vec<(PathBuf, String)> {
    let cfg = setup(case);
    let (mut table, mut server) = (LeaseTable::new(&cfg), Server::new());
    let inputs = cases::sorted(case, |path| path.extension().is_some_and(|e| e == "hex"));
    assert!(!inputs.is_empty(), "{} has no messages", case.display());
    let mut files = vec![];
    for input in inputs {
        let text = std::fs::read_to_string(&input).unwrap();
        let (header, body) = text.split_once('\n').unwrap();
        let words: Vec<_> = header.split_whitespace().collect();
        let ["#", "at", at, "ms", "from", mac, src, "to", dst] = words[..] else {
            panic!("{}: header is {header:?}", input.display());
        };
        let now = Tick::from_ms(at.parse().unwrap());
        let payload = hex::decode(body.split_whitespace().collect::<String>()).unwrap();
        table.expire(now);
        let mac = mac.parse().unwrap();
        let from = Attachment { port: PortId(1), vlans: Vlans::NONE, mac };
        let (src, dst) = (src.parse().unwrap(), dst.parse().unwrap());
        let datagram = Datagram { from, src, dst, payload: &payload };
        let mut todo = server.on_message(&table, &datagram, now, &cfg);
        let mut text = String::new();
        while !todo.is_empty() {
            let action = todo.remove(0);
            describe(&mut text, &action);
            if let Action::Commit { token, request } = action {
                let outcome = table.apply(&request, now);
                writeln!(text, "outcome {outcome:?}").unwrap();
                todo.extend(server.on_committed(token, outcome, now, &cfg));
            }
        }
        let name = input.file_name().unwrap().to_str().unwrap().replace("-in.hex", "-out.txt");
        files.push((case.join(name), text));
    }
    files
}

fn setup(case: &Path) -> LinkConfig {
    let mut cfg = LinkConfig {
        server_id: vec![],
        on_link: None,
        addresses: None,
        prefixes: None,
        preferred_s: 0,
        valid_s: 0,
        dns: vec!["2001:db8::53".parse().unwrap(), "2001:db8::54".parse().unwrap()],
        domain: "isp.example".to_owned(),
        rapid_commit: true,
        is_routed: false,
        signer: None,
        captive_portal: String::new(),
    };
    let pool =
        |net: &str, len: &str| Some(Pool { net: net.parse().unwrap(), len: len.parse().unwrap() });
    for line in std::fs::read_to_string(case.join("setup.txt")).unwrap().lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["server_id", id] => cfg.server_id = hex::decode(id).unwrap(),
            ["on_link", net] => cfg.on_link = Some(net.parse().unwrap()),
            ["addresses", net, len] => cfg.addresses = pool(net, len),
            ["prefixes", net, len] => cfg.prefixes = pool(net, len),
            ["preferred_s", s] => cfg.preferred_s = s.parse().unwrap(),
            ["valid_s", s] => cfg.valid_s = s.parse().unwrap(),
            _ => panic!("{}: setup line {line:?}", case.display()),
        }
    }
    cfg
}

fn describe(text: &mut String, action: &Action) {
    match action {
        Action::Drop(reason) => writeln!(text, "drop {}: {reason}", reason.label()).unwrap(),
        Action::Commit { token, request } => {
            writeln!(text, "commit {} {request:?}", token.0).unwrap();
        }
        Action::Reply { to, payload } => {
            writeln!(text, "reply to {} {} port {}", to.attachment.mac, to.ip, to.port).unwrap();
            let Relayed { relays, message } = Relayed::decode(payload).unwrap();
            for relay in relays {
                let (link, peer) = (relay.link, relay.peer);
                writeln!(text, "  relay {} link {link} peer {peer}", relay.hop_count).unwrap();
                describe_options(text, &relay.options);
            }
            writeln!(text, "  {:?} xid {:06x}", message.kind, message.xid).unwrap();
            describe_options(text, &message.options);
            for ia in message.options.ias().unwrap() {
                let (t1_s, t2_s) = (ia.t1_s, ia.t2_s);
                writeln!(text, "  {:?} {:08x} t1 {t1_s} t2 {t2_s}", ia.kind, ia.iaid).unwrap();
                for lease in &ia.leases {
                    let (preferred_s, valid_s) = (lease.preferred_s, lease.valid_s);
                    writeln!(text, "    {} for {preferred_s}, {valid_s} s", lease.net).unwrap();
                }
                if let Some(status) = ia.status {
                    writeln!(text, "    {:?}: {}", status.code, status.message).unwrap();
                }
            }
        }
    }
}

/// Describes all options except identity associations.
fn describe_options(text: &mut String, options: &Options) {
    for (code, data) in options.iter() {
        match code {
            code::IA_NA | code::IA_PD => {}
            code::STATUS_CODE => {
                let status = options.status().unwrap().unwrap();
                writeln!(text, "  {:?}: {}", status.code, status.message).unwrap();
            }
            code::DNS => {
                let addresses = options.addresses(code).unwrap();
                writeln!(text, "  option {code} {addresses:?}").unwrap();
            }
            _ => writeln!(text, "  option {code} {}", hex::encode(data)).unwrap(),
        }
    }
}
