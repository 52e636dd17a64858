//! Tests the line and the rates that an access node reports in option 82.

use super::*;
use dhcp::wire::{Message, code};
use model::{Burst, LineShare, Plan, PlanSet};

/// Adds a circuit ID and the line's download rate to a client's messages, as the access node does.
fn relayed(
    mut actions: Vec<dhcp::client::Action>,
    circuit: u8,
    down_kbps: u32,
) -> Vec<dhcp::client::Action> {
    for action in &mut actions {
        if let dhcp::client::Action::Send { payload, .. } = action {
            let mut message = Message::decode(payload).unwrap();
            let option = [
                &[1, 1, circuit, 9, 11, 0, 0, 0x0d, 0xe9, 6, 0x82, 4][..],
                &down_kbps.to_be_bytes(),
            ]
            .concat();
            message.options.push(code::RELAY_INFO, &option);
            *payload = message.encode();
        }
    }
    actions
}

#[test]
fn the_lines_rate_only_lowers_the_plans_rate_and_burst_and_follows_a_resync() {
    let mut fixture = Fixture::new(10);
    let burst = Some(Burst { down_bps: 100_000_000, down_ms: 1000, ..Burst::default() });
    let plan = Plan { name: "dsl".into(), down_bps: Some(50_000_000), burst, ..Plan::default() };
    fixture.run(Command::PutPlans(PlanSet { plans: vec![plan], ..PlanSet::default() }));
    let mut pool = Pool::clone(fixture.state.pools_of(GROUP, GroupService::Dhcp).next().unwrap());
    (pool.options.plan, pool.options.line_share) =
        (Some("dsl".into()), Some(LineShare { down_percent: 90, up_percent: 90 }));
    fixture.run(Command::PutPool(pool));
    let mut client = dhcp::client::Client::new(dhcp::client::Config::new(MAC), 7);
    let rows = [
        (dhcp::client::Event::Start, 20_000, 18, None),
        (dhcp::client::Event::Renew, 20_100, 18, None),
        (dhcp::client::Event::Renew, 0, 18, None),
        (dhcp::client::Event::Renew, 80_000, 50, Some(72)),
        (dhcp::client::Event::Renew, 900_000, 50, Some(100)),
    ];
    for (event, kbps, mbps, peak_mbps) in rows {
        let first = client.step(event, fixture.now);
        (0..3).fold(first, |actions, _| {
            dhcp_round_trip(&mut fixture, &mut client, &relayed(actions, b'a', kbps))
        });
        let session = fixture.state.session_by_address(client.address().unwrap()).unwrap();
        assert_eq!(
            session.effective.rate,
            Rate { down_bps: mbps * 1_000_000, up_bps: 0 },
            "{kbps}"
        );
        assert_eq!(
            session.effective.burst.map(|burst| burst.down_bps / 1_000_000),
            peak_mbps,
            "{kbps}"
        );
        fixture.take_over();
    }
}

#[test]
fn a_renewal_from_a_renamed_line_keeps_its_address_in_a_new_session() {
    use dhcp::client::{Client, Config, Event};
    let mut fixture = Fixture::new(10);
    let mut radius = logins::radius("radius");
    radius["dhcp"] = "mac".into();
    fixture.set_radius(&radius);
    let mut client = Client::new(Config::new(MAC), 7);
    let mut addresses = Vec::new();
    for (event, circuit) in [(Event::Start, b'a'), (Event::Renew, b'b')] {
        let mut actions = relayed(client.step(event, fixture.now), circuit, 0);
        assert_eq!(dhcp_round_trip(&mut fixture, &mut client, &actions), []);
        let (id, request) = fixture.take_login();
        fixture.engine.on_login(id, logins::accepted(&request), &fixture.state, fixture.now);
        fixture.settle();
        for _ in 0..2 {
            actions = relayed(dhcp_round_trip(&mut fixture, &mut client, &actions), circuit, 0);
        }
        let session = fixture.state.session_by_address(client.address().unwrap()).unwrap();
        assert_eq!(session.agent_ids().circuit_id.as_bytes(), [circuit]);
        addresses.push(session.address);
    }
    assert_eq!(addresses[0], addresses[1]);
}

#[test]
fn a_client_moves_to_another_line_by_a_new_start_but_not_by_a_renewal() {
    use dhcp::client::{Client, Config, Event};
    let mut fixture = Fixture::new(10);
    let (mut client, mut sessions) = (Client::new(Config::new(MAC), 7), Vec::<SessionId>::new());
    for (event, circuit, want) in [
        (Event::Start, None, ""),
        (Event::Renew, Some(b'a'), "a"),
        (Event::Renew, Some(b'b'), "a"),
        (Event::Start, Some(b'c'), "c"),
    ] {
        if matches!(event, Event::Start) {
            client = Client::new(Config::new(MAC), 8);
        }
        let first = client.step(event, fixture.now);
        (0..3).fold(first, |actions, _| {
            let actions =
                circuit.into_iter().fold(actions, |all, circuit| relayed(all, circuit, 0));
            // The session on the former line is probed first. The client has no address yet, and does not answer.
            if circuit == Some(b'c') && fixture.state.session(sessions[0]).is_some() {
                assert_eq!(dhcp_round_trip(&mut fixture, &mut client, &actions), []);
                fixture.await_probes(&mut []);
            }
            dhcp_round_trip(&mut fixture, &mut client, &actions)
        });
        let session = fixture.state.session_by_address(client.address().unwrap()).unwrap();
        assert_eq!(session.agent_ids().circuit_id, want);
        sessions.push(session.id);
    }
    assert_eq!(sessions[..3], [sessions[0]; 3]);
    assert_eq!(fixture.state.sessions().len(), 1);
}
