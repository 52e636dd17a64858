//! Tests DHCPv6 Reconfigure.

use super::ipv6::{DUID, Line, connect_subscriber, fixture, link_local};
use super::*;
use dhcp::v6::client::{Action, Client, Config, Event};
use dhcp::v6::wire::{ALL_SERVERS, CLIENT_PORT, Message, MessageType, SERVER_PORT, code};
use ether::Udp6;

/// Renews a client's lease with the Reconfigure Accept option and returns the reply.
fn renew(fixture: &mut Fixture, line: Line, client: &mut Client) -> Message {
    fixture.now = client.deadline().expect("T1");
    let actions = client.step(Event::Deadline, fixture.now);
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
    let frames = fixture.frame(&line.frame(&packet.emit()));
    messages(line, &frames).pop().expect("a reply")
}

/// Extracts the DHCPv6 messages to the client.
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
fn pool_change_sends_reconfigure_to_clients_that_accept_it() {
    for (is_ppp, name) in [(true, "pppoe"), (false, "dhcp")] {
        let mut fixture = fixture();
        let (line, _, _) = connect_subscriber(&mut fixture, is_ppp);
        let mut client = Client::new(Config::new(DUID.to_vec()), 7);
        line.lease(&mut fixture, &mut client, Event::Start).expect("bound");
        // The first call only records the pool's settings.
        let next = |fixture: &mut Fixture, dns: &str| {
            let mut pool = fixture.state.pool(name).unwrap().clone();
            pool.ipv6.as_mut().unwrap().dns = vec![dns.parse().unwrap()];
            fixture.revision += 1;
            commit(&mut fixture.state, fixture.revision, Command::PutPool(pool));
            let clients = fixture.engine.take_clients();
            fixture.take_over();
            fixture.engine.set_clients(clients, &fixture.state, fixture.now);
            fixture.engine.on_time(&fixture.state, fixture.now);
            let frames = fixture.settle();
            messages(line, &frames)
        };
        next(&mut fixture, "2001:db8::53");
        assert_eq!(next(&mut fixture, "2001:db8::54"), [], "no Reconfigure Accept yet");

        let answer = renew(&mut fixture, line, &mut client);
        assert_eq!(answer.options.get(code::RECONFIGURE_ACCEPT), Some(&[][..]));
        assert_eq!(answer.options.get(code::AUTHENTICATION).map(<[u8]>::len), Some(28), "a key");
        assert_eq!(next(&mut fixture, "2001:db8::54"), [], "the pool is unchanged");
        let sent = next(&mut fixture, "2001:db8::55");
        let [sent] = &sent[..] else { panic!("{sent:?}") };
        assert_eq!(sent.kind, MessageType::Reconfigure);
        assert_eq!(sent.options.get(code::CLIENT_ID), Some(&DUID[..]));
        assert_eq!(sent.options.get(code::SERVER_ID), answer.options.get(code::SERVER_ID));
    }
}
