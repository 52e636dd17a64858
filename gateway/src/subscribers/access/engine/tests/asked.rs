//! DHCPv6 clients that renew when they are asked to.

use super::ipv6::{DUID, Line, bench, dial_in, link_local};
use super::*;
use dhcp::v6::client::{Action, Client, Config, Event};
use dhcp::v6::wire::{ALL_SERVERS, CLIENT_PORT, Message, MessageType, SERVER_PORT, code};
use ether::Udp6;

/// Renews the lease of a client, which says that it takes a RECONFIGURE; returns the answer.
fn renew(bench: &mut Bench, line: Line, client: &mut Client) -> Message {
    bench.now = client.deadline().expect("T1");
    let actions = client.step(Event::Deadline, bench.now);
    let [Action::Send(payload)] = &actions[..] else { panic!("{actions:?}") };
    let mut message = Message::decode(payload).unwrap();
    message.options.push(code::RECONFIGURE_ACCEPT, &[]);
    let packet = Udp6 {
        src: link_local(),
        dst: ALL_SERVERS,
        src_port: CLIENT_PORT,
        dst_port: SERVER_PORT,
        hop_limit: 1,
        payload: &message.encode(),
    };
    let frames = bench.frame(&line.frame(&packet.emit()));
    messages(line, &frames).pop().expect("an answer")
}

/// The DHCPv6 messages to the client.
fn messages(line: Line, frames: &[Vec<u8>]) -> Vec<Message> {
    let packets = frames.iter().filter_map(|frame| line.packet(frame));
    let read = |packet: Vec<u8>| {
        let udp = Udp6::parse(&packet).unwrap()?;
        assert_eq!((udp.dst, udp.dst_port), (link_local(), CLIENT_PORT));
        Some(Message::decode(udp.payload).unwrap())
    };
    packets.filter_map(read).collect()
}

#[test]
fn a_dhcpv6_client_is_asked_to_renew_when_its_pool_changes_if_it_has_said_that_it_can_be() {
    for (is_ppp, name) in [(true, "pppoe"), (false, "dhcp")] {
        let mut bench = bench();
        let (line, _, _) = dial_in(&mut bench, is_ppp);
        let mut client = Client::new(Config::new(DUID.to_vec()), 7);
        line.lease(&mut bench, &mut client, Event::Start).expect("bound");
        // The first look notes what the pools tell.
        let next = |bench: &mut Bench, dns: &str| {
            let mut pool = bench.state.pool(name).unwrap().clone();
            pool.ipv6.as_mut().unwrap().dns = vec![dns.parse().unwrap()];
            bench.revision += 1;
            commit(&mut bench.state, bench.revision, Command::PutPool(pool));
            let clients = bench.engine.take_clients();
            bench.take_over();
            bench.engine.set_clients(clients, &bench.state, bench.now);
            bench.engine.on_time(&bench.state, bench.now);
            let frames = bench.settle();
            messages(line, &frames)
        };
        next(&mut bench, "2001:db8::53");
        assert_eq!(next(&mut bench, "2001:db8::54"), [], "it has not said that it can be asked");

        let answer = renew(&mut bench, line, &mut client);
        assert_eq!(answer.options.get(code::RECONFIGURE_ACCEPT), Some(&[][..]));
        assert_eq!(answer.options.get(code::AUTHENTICATION).map(<[u8]>::len), Some(28), "a key");
        assert_eq!(next(&mut bench, "2001:db8::54"), [], "nothing is new");
        let asked = next(&mut bench, "2001:db8::55");
        let [asked] = &asked[..] else { panic!("{asked:?}") };
        assert_eq!(asked.kind, MessageType::Reconfigure);
        assert_eq!(asked.options.get(code::CLIENT_ID), Some(&DUID[..]));
        assert_eq!(asked.options.get(code::SERVER_ID), answer.options.get(code::SERVER_ID));
    }
}
