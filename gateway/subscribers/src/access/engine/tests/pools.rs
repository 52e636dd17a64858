//! Tests multiple DHCP pools and proxy ARP between clients.

use super::statics::arp;
use super::*;
use dhcp::client::{Client, Config, Event};
use model::{Reservation, ReservationKey};

fn client(fixture: &mut Fixture, last: u8) -> Client {
    let mac = MacAddr([2, 0, 0, 0, 0, last]);
    let mut client = Client::new(Config::new(mac), 7);
    let actions = client.step(Event::Start, fixture.now);
    dhcp_exchange(fixture, &mut client, actions);
    client
}

#[test]
fn second_pool_serves_overflow_and_its_reservations() {
    // Each of the fixture's pools has one address.
    let mut fixture = Fixture::new(2);
    let later = pool("later", GroupService::Dhcp, 66, 9);
    let reserved = Ipv4Addr::new(100, 66, 0, 9);
    let mac = MacAddr([2, 0, 0, 0, 0, 30]);
    let (hostname, description) = (String::new(), String::new());
    let reservation = Reservation { client: ReservationKey::Mac(mac), hostname, description };
    fixture.run(Command::PutPool(Pool {
        reservations: [(reserved, reservation)].into_iter().collect(),
        ..later
    }));
    fixture.take_over();
    assert_eq!(client(&mut fixture, 30).address(), Some(reserved), "also while the first has room");
    let got =
        [10, 11, 12].map(|last| client(&mut fixture, last).address().expect("bound").octets());
    assert_eq!(got.map(|address| address[1]), [65, 66, 66]);
}

#[test]
fn a_client_that_gets_no_address_is_listed_as_refused() {
    let mut fixture = Fixture::new(2);
    fixture.take_over();
    assert!(client(&mut fixture, 10).address().is_some());
    assert_eq!(client(&mut fixture, 11).address(), None);
    let refused = fixture.counters.refused.list();
    let [one] = &refused[..] else { panic!("{refused:?}") };
    assert_eq!(one.username, MacAddr([2, 0, 0, 0, 0, 11]).to_string());
    assert!(one.reason.ends_with("has no free address"), "{}", one.reason);
}

#[test]
fn proxy_arp_answers_only_known_subscribers() {
    let mut fixture = Fixture::new(10);
    let [ours, theirs] = [10, 11].map(|last| client(&mut fixture, last).address().expect("bound"));
    let mac = |last| MacAddr([2, 0, 0, 0, 0, last]);
    let unassigned = Ipv4Addr::new(100, 65, 0, 9);
    let rows = [
        ("a neighbour", mac(10), ours, theirs, true),
        ("a former pool gateway", mac(10), ours, unassigned, true),
        ("its own address", mac(10), ours, ours, false),
        ("an ARP probe", mac(10), Ipv4Addr::UNSPECIFIED, theirs, false),
        ("from another's address", mac(12), ours, theirs, false),
    ];
    for (what, mac, sender, target, is_answered) in rows {
        let answers = fixture.frame(&arp(mac, sender, target));
        assert_eq!(answers.len(), usize::from(is_answered), "{what}");
        for answer in answers {
            let frame = Frame::parse(&answer).unwrap();
            let arp = Arp::parse(frame.payload).unwrap();
            assert_eq!((arp.sender_ip, arp.sender_mac), (target, group().virtual_mac()), "{what}");
        }
    }
}

#[test]
fn a_shared_pool_continues_the_pppoe_pool_and_its_subscribers_reach_each_other() {
    let mut fixture = Fixture::new(2);
    let mut shared = pool("dhcp", GroupService::Dhcp, 65, 3);
    shared.options.has_pppoe = true;
    fixture.run(Command::PutPool(shared));
    fixture.take_over();
    let dial = |fixture: &mut Fixture, n| {
        let mut client =
            PppoeClient { mac: MacAddr([2, 0, 0, 0, 1, n]), ..PppoeClient::new("right") };
        client.connect(fixture);
        client.address
    };
    let second = Ipv4Addr::new(100, 65, 0, 2);
    assert_eq!(
        [1, 2].map(|n| dial(&mut fixture, n)),
        [Some(Ipv4Addr::new(100, 64, 0, 2)), Some(second)]
    );
    let mut client = dhcp::client::Client::new(dhcp::client::Config::new(MAC), 7);
    let actions = client.step(dhcp::client::Event::Start, fixture.now);
    dhcp_exchange(&mut fixture, &mut client, actions);
    assert_eq!(
        (client.address(), dial(&mut fixture, 3)),
        (Some(Ipv4Addr::new(100, 65, 0, 3)), None)
    );
    assert_eq!(fixture.frame(&statics::arp(MAC, client.address().unwrap(), second)).len(), 1);
}
