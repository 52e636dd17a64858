//! Replays the datagrams of real implementations in `tests/recorded/` and compares the results.
//!
//! Requests go to the server side, CoA and Disconnect requests to the CoA server, and responses to a client that has
//! sent the recorded request. `UPDATE_RECORDED=1` rewrites the expected output; review the diff.

use super::*;
use crate::answer::Accept;
use crate::coa;
use crate::dictionary::describe;
use crate::server::Received;
use crate::session::Nas;
use model::{Secret, UnixMs};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

/// The capture time, within the Event-Timestamp window.
const WALL: UnixMs = UnixMs(1_795_322_940_000);

#[test]
fn real_programs_get_the_recorded_outcomes() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded");
    let cases = sorted(&root, |path| path.is_dir());
    assert!(cases.len() >= 20, "cases are missing in {}", root.display());
    let update = std::env::var_os("UPDATE_RECORDED").is_some();
    let mut differences = String::new();
    for case in cases {
        for (out, got) in outcomes(&case) {
            if update {
                std::fs::write(&out, &got).unwrap();
            } else if std::fs::read_to_string(&out).unwrap_or_default() != got {
                writeln!(differences, "{} should now be:\n{got}", out.display()).unwrap();
            }
        }
    }
    assert!(differences.is_empty(), "{differences}");
}

#[derive(Default)]
struct Setup {
    secret: Secret,
    password: String,
    nas: Nas,
}

struct Datagram {
    now: Tick,
    from: SocketAddr,
    to: SocketAddr,
    octets: Vec<u8>,
    packet: Packet,
}

/// Replays one case and returns the path and contents of each output file.
fn outcomes(case: &Path) -> Vec<(PathBuf, String)> {
    let setup = setup(case);
    let mut gateway = coa::Server::new();
    let mut requests: Vec<Datagram> = vec![];
    let mut files = vec![];
    for input in sorted(case, |path| path.extension().is_some_and(|e| e == "hex")) {
        let datagram = read(&input);
        let mut text = String::new();
        write_packet(&mut text, &datagram);
        let is_answer_to = |request: &&Datagram| {
            (request.from, request.to) == (datagram.to, datagram.from)
                && request.packet.id == datagram.packet.id
        };
        if let Some(request) = requests.iter().rfind(is_answer_to) {
            to_client(&mut text, request, &datagram, &setup);
        } else if matches!(datagram.packet.code, Code::CoaRequest | Code::DisconnectRequest) {
            to_gateway(&mut text, &mut gateway, &datagram, &setup);
            requests.push(datagram);
        } else {
            to_server(&mut text, &datagram, &setup);
            requests.push(datagram);
        }
        let name = input.file_name().unwrap().to_str().unwrap().replace("-in.hex", "-out.txt");
        files.push((case.join(name), text));
    }
    assert!(!files.is_empty(), "{} has no datagrams", case.display());
    files
}

fn setup(case: &Path) -> Setup {
    let mut setup = Setup::default();
    for line in std::fs::read_to_string(case.join("setup.txt")).unwrap().lines() {
        match line.split_once(' ').unwrap() {
            ("secret", secret) => setup.secret = Secret::new(secret),
            ("password", password) => setup.password = password.to_owned(),
            ("nas_address", address) => setup.nas.address = Some(address.parse().unwrap()),
            _ => panic!("{}: setup line {line:?}", case.display()),
        }
    }
    setup
}

fn read(input: &Path) -> Datagram {
    let text = std::fs::read_to_string(input).unwrap();
    let (header, body) = text.split_once('\n').unwrap();
    let words: Vec<_> = header.split_whitespace().collect();
    let ["#", "at", at, "ms", "from", from, "to", to] = words[..] else {
        panic!("{}: header is {header:?}", input.display());
    };
    let octets = hex::decode(body.split_whitespace().collect::<String>()).unwrap();
    Datagram {
        now: Tick::from_ms(at.parse().unwrap()),
        from: from.parse().unwrap(),
        to: to.parse().unwrap(),
        packet: Packet::decode(&octets).unwrap(),
        octets,
    }
}

fn write_packet(text: &mut String, datagram: &Datagram) {
    let Packet { code, id, attributes, .. } = &datagram.packet;
    writeln!(text, "{code:?} id {id} octets {}", datagram.octets.len()).unwrap();
    for (id, octets) in attributes.iter() {
        writeln!(text, "  {id} = {}", describe(id, octets)).unwrap();
    }
}

fn to_server(text: &mut String, datagram: &Datagram, setup: &Setup) {
    match Received::open(&datagram.octets, &setup.secret) {
        Ok(_) => writeln!(text, "server accepts it").unwrap(),
        Err(reason) => writeln!(text, "server drops it, {}: {reason}", reason.label()).unwrap(),
    }
    if datagram.packet.code == Code::AccessRequest {
        let packet = datagram.packet.clone();
        let is_proven = Received { packet }.verify_password(&setup.password, &setup.secret);
        writeln!(text, "password {} is proven: {is_proven}", setup.password).unwrap();
    }
}

fn to_gateway(text: &mut String, gateway: &mut coa::Server, datagram: &Datagram, setup: &Setup) {
    let sender = coa::Sender { address: datagram.from.ip(), secret: setup.secret.clone() };
    let cfg = coa::Config::new(setup.nas.clone(), vec![sender]);
    let Datagram { now, from, octets, .. } = datagram;
    let action = gateway.on_datagram(*from, octets, *now, WALL, &cfg);
    let outcome = match &action {
        coa::Action::Perform { token, command } => {
            writeln!(text, "gateway performs {command:#?}").unwrap();
            gateway.on_outcome(*token, Ok(())).unwrap()
        }
        coa::Action::Reply { .. } | coa::Action::Drop(_) => action,
    };
    match outcome {
        coa::Action::Reply { payload, .. } => {
            let answer = Packet::decode(&payload).unwrap();
            writeln!(text, "gateway answers {:?}", answer.code).unwrap();
        }
        coa::Action::Drop(reason) => {
            writeln!(text, "gateway drops it, {}: {reason}", reason.label()).unwrap();
        }
        coa::Action::Perform { .. } => panic!("an outcome has an answer"),
    }
}

/// Delivers a response to a client that is set up as if it had sent the recorded request.
fn to_client(text: &mut String, request: &Datagram, answer: &Datagram, setup: &Setup) {
    let (token, id, sent) = (Token(1), request.packet.id, &request.packet);
    let server = Server { address: answer.from, secret: setup.secret.clone() };
    let mut client = Client::new(Config::authentication(vec![server]));
    // `Request::dynamic` takes any code and attributes as they are. Submitting it only opens a request for `token`.
    let ours = Request::dynamic(sent.code, sent.attributes.clone());
    let _ = client.step(Event::Submit { token, request: ours, random: [0; 16] }, request.now);
    // The client has chosen its own identifier and authenticator, but the recorded response is signed for the recorded
    // ones. So those are put into the client's table.
    let peer = &mut client.peers[0];
    let (slot, _) = peer.identifiers.find(0, id).unwrap();
    let is_probe = sent.code == Code::StatusServer;
    let state = if is_probe {
        SlotState::Probe(sent.authenticator)
    } else {
        SlotState::Request(token, sent.authenticator)
    };
    peer.identifiers.set(slot, state);
    let event = Event::Datagram { socket: 0, from: answer.from, octets: &answer.octets };
    for action in client.step(event, answer.now) {
        match &action {
            Action::Answered { answer, .. } => writeln!(text, "client gets {answer:#?}").unwrap(),
            Action::Drop(reason) => {
                writeln!(text, "client drops it, {}: {reason}", reason.label()).unwrap();
                // The attributes of a dropped accept still test the parser.
                if answer.packet.code == Code::AccessAccept {
                    let accept = Accept::read(&answer.packet.attributes);
                    writeln!(text, "it would mean {accept:#?}").unwrap();
                }
            }
            Action::Send { .. }
            | Action::GaveUp { .. }
            | Action::ServerDown(_)
            | Action::ServerUp(_) => panic!("{action:?}"),
        }
    }
    if is_probe {
        // The response to a probe causes no action here, because the server was never marked dead. Only the
        // identifier's state shows that it was accepted.
        let is_alive = client.peers[0].identifiers.find(0, id).unwrap().1 == SlotState::Answered;
        writeln!(text, "the server lives: {is_alive}").unwrap();
    }
}

fn sorted(dir: &Path, keep: impl Fn(&Path) -> bool) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> = entries.filter(|path| keep(path)).collect();
    paths.sort();
    paths
}
