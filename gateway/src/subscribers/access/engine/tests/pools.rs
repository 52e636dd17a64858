//! DHCP clients beside each other: in several pools, and as neighbours.

use super::statics::arp;
use super::*;
use dhcp::client::{Client, Config, Event};
use model::{ClientMark, Reservation};

fn client(bench: &mut Bench, last: u8) -> Client {
    let mac = MacAddr([2, 0, 0, 0, 0, last]);
    let mut client = Client::new(Config::new(mac), 7);
    let actions = client.step(Event::Start, bench.now);
    dhcp_exchange(bench, &mut client, actions);
    client
}

#[test]
fn clients_get_on_in_the_second_pool_when_the_first_is_full_and_where_their_reservation_is() {
    // One address in each of the pools that come with a bench.
    let mut bench = Bench::new(2);
    let later = pool("later", GroupService::Dhcp, 66, 9);
    let kept = Ipv4Addr::new(100, 66, 0, 9);
    let mac = MacAddr([2, 0, 0, 0, 0, 30]);
    let (hostname, description) = (String::new(), String::new());
    let reservation = Reservation { client: ClientMark::Mac(mac), hostname, description };
    bench.run(Command::PutPool(Pool {
        reservations: [(kept, reservation)].into_iter().collect(),
        ..later
    }));
    bench.take_over();
    assert_eq!(client(&mut bench, 30).address(), Some(kept), "also while the first has room");
    let got = [10, 11, 12].map(|last| client(&mut bench, last).address().expect("bound").octets());
    assert_eq!(got.map(|address| address[1]), [65, 66, 66]);
}

#[test]
fn the_gateway_answers_for_a_neighbour_to_whoever_is_one() {
    let mut bench = Bench::new(10);
    let [ours, theirs] = [10, 11].map(|last| client(&mut bench, last).address().expect("bound"));
    let mac = |last| MacAddr([2, 0, 0, 0, 0, last]);
    let nobody = Ipv4Addr::new(100, 65, 0, 9);
    let rows = [
        ("a neighbour", mac(10), ours, theirs, true),
        ("a gateway that its pool had", mac(10), ours, nobody, true),
        ("its own address", mac(10), ours, ours, false),
        ("a probe, which asks whether it is free", mac(10), Ipv4Addr::UNSPECIFIED, theirs, false),
        ("from another's address", mac(12), ours, theirs, false),
    ];
    for (what, mac, sender, target, is_answered) in rows {
        let answers = bench.frame(&arp(mac, sender, target));
        assert_eq!(answers.len(), usize::from(is_answered), "{what}");
        for answer in answers {
            let frame = Frame::parse(&answer).unwrap();
            let arp = Arp::parse(frame.payload).unwrap();
            assert_eq!((arp.sender_ip, arp.sender_mac), (target, group().virtual_mac()), "{what}");
        }
    }
}
