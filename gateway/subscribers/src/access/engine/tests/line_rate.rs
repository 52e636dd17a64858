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
        assert_eq!(session.rate, Rate { down_bps: mbps * 1_000_000, up_bps: 0 }, "{kbps}");
        assert_eq!(
            session.policy.burst.map(|burst| burst.down_bps / 1_000_000),
            peak_mbps,
            "{kbps}"
        );
        fixture.take_over();
    }
}

#[test]
fn a_session_follows_its_client_to_another_line_but_not_a_renewal_from_there() {
    use dhcp::client::{Client, Config, Event};
    let mut fixture = Fixture::new(10);
    let (mut client, mut sessions) = (Client::new(Config::new(MAC), 7), Vec::new());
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
            dhcp_round_trip(&mut fixture, &mut client, &actions)
        });
        let session = fixture.state.session_by_address(client.address().unwrap()).unwrap();
        assert_eq!(session.agent_ids().circuit_id, want);
        sessions.push(session.id);
    }
    assert_eq!(sessions, [sessions[0]; 4]);
}
