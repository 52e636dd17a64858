//! Tests that every session is accounted, however and whenever it has started.

use super::logins::{accepted, radius};
use super::*;
use crate::radius::accounting_record;
use crate::radius::sessions::late_starts;
use ::dhcp::client::{Client, Config, Event};
use ::radius::{Record, Status};
use model::{StaticSession, Usage};
use raft_store::{AccountingUpdate, PutStatic};
use serde_json::json;

const FIXED: Ipv4Addr = Ipv4Addr::new(100, 65, 0, 77);

impl Fixture {
    fn lease_without_radius(&mut self) {
        let mut client = Client::new(Config::new(MAC), 7);
        let actions = client.step(Event::Start, self.now);
        dhcp_exchange(self, &mut client, actions);
    }

    fn admit_static(&mut self) {
        let fixed = StaticSession { mac: None, line: None, allowed: true };
        let put = PutStatic { group: GROUP, address: FIXED, fixed, rate: None, seen: None };
        self.run(Command::PutStatic(put));
    }

    fn see_static(&mut self, last: u8) {
        let mac = MacAddr([2, 0, 0, 0, 1, last]);
        let attachment = Attachment { port: PORT, vlans: Vlans::NONE, mac };
        self.propose_all(vec![SessionOp::StaticSeen { address: FIXED, attachment }]);
    }

    fn propose_all(&mut self, ops: Vec<SessionOp>) {
        for op in ops {
            self.engine.wire.propose(Pending::Nothing, op);
        }
        self.settle();
    }

    /// Does what the periodic check of the active node does.
    fn check_accounting(&mut self) {
        self.propose_all(late_starts(&self.state, GROUP));
    }

    fn records(&self) -> Vec<Record> {
        self.state.accounting().filter_map(|record| accounting_record(record)).collect()
    }

    fn started_users(&self) -> Vec<String> {
        let starts = self.records().into_iter().filter(|record| record.status == Status::Start);
        starts.map(|record| String::from_utf8(record.identity.username).unwrap()).collect()
    }
}

#[test]
fn a_local_lease_and_a_static_subscriber_are_accounted_as_soon_as_they_are_online() {
    let mut fixture = Fixture::with_radius("local");
    fixture.lease_without_radius();
    fixture.admit_static();
    fixture.deliver();
    assert_eq!(fixture.started_users(), [MAC.to_string()]);

    fixture.see_static(1);
    fixture.deliver();
    assert_eq!(fixture.started_users().len(), 2);
    let session = fixture.state.session_by_address(FIXED).unwrap().clone();
    assert_eq!(session.accounted_since(), session.started_at);
    assert!(!session.is_first_packet_login(), "it is still the operator's");

    fixture.see_static(2);
    fixture.run(Command::RemoveStatic(FIXED));
    let mut own = fixture.records();
    own.retain(|record| record.addresses.ipv4 == Some(FIXED));
    assert_eq!((own.len(), &own[0].identity), (2, &own[1].identity), "although it has moved");
}

#[test]
fn adding_a_server_starts_the_accounting_of_each_running_session_once() {
    let mut fixture = Fixture::new(10);
    PppoeClient::new("right").connect(&mut fixture);
    fixture.lease_without_radius();
    fixture.admit_static();
    fixture.see_static(1);
    let mut config = radius("radius");
    config["accounting"] = json!({});
    config["on_reject"] = json!("restrict");
    fixture.set_radius(&config);
    for (last, name) in [(1, "ann"), (2, "forged")] {
        let mut client =
            PppoeClient { mac: MacAddr([2, 0, 0, 0, 2, last]), ..PppoeClient::new("any") };
        client.cfg.username = name.into();
        client.connect(&mut fixture);
        let (id, request) = fixture.take_login();
        let rejected = LoginOutcome::Rejected { message: String::new() };
        client.answered(&mut fixture, id, if last == 1 { accepted(&request) } else { rejected });
    }
    fixture.check_accounting();
    assert_eq!((fixture.state.sessions().len(), fixture.state.accounting_len()), (5, 0));

    fixture.set_radius(&radius("radius"));
    let ops = late_starts(&fixture.state, GROUP);
    fixture.propose_all([ops.clone(), ops].concat());
    let mut users = fixture.started_users();
    users.sort();
    assert_eq!(users, [&MAC.to_string(), "100.65.0.77", "ann", "user"]);
    assert_eq!(late_starts(&fixture.state, GROUP), []);
    let ports = fixture.records().into_iter().map(|record| record.identity.port);
    assert_eq!(std::collections::BTreeSet::from_iter(ports).len(), 4);
}

#[test]
fn the_time_and_traffic_before_a_late_start_are_not_reported() {
    let mut fixture = Fixture::new(10);
    PppoeClient::new("right").connect(&mut fixture);
    let session = fixture.state.sessions().next().unwrap().clone();
    let down = |octets_down| Usage { octets_down, ..Usage::default() };
    let checkpoints = vec![(session.id, down(9_000))];
    fixture.run(Command::Account(AccountingUpdate { checkpoints, ..Default::default() }));

    fixture.now = Tick::from_ms(3_600_000);
    fixture.set_radius(&radius("local"));
    fixture.check_accounting();
    let started_at = fixture.state.time();
    fixture.end(&session, DownReason::AdminReset);
    let counted = vec![(fixture.state.uncounted().next().unwrap().key(), down(9_500))];
    fixture.run(Command::Account(AccountingUpdate { counted, ..Default::default() }));

    let [start, stop] = &fixture.records()[..] else { panic!("{:?}", fixture.records()) };
    assert!(started_at > session.started_at);
    assert_eq!((start.at, stop.started_at), (started_at, started_at));
    assert_matches!(stop.status, Status::Stop(usage, _) if usage.output_octets == 500);
    let queued = fixture.state.accounting().last().unwrap();
    assert!(!fixture.state.is_ready_to_send(queued), "the Stop waits for the Start");
}

#[test]
fn a_lease_that_an_operator_ends_is_billed_as_an_admin_reset_and_is_not_kept() {
    let mut fixture = Fixture::with_radius("local");
    fixture.lease_without_radius();
    fixture.deliver();
    let session = fixture.state.sessions().next().unwrap().clone();
    fixture.end(&session, DownReason::LeaseEnded);
    let stop = fixture.records().pop().unwrap();
    assert_matches!(stop.status, Status::Stop(_, ::radius::TerminateCause::AdminReset));
    assert_eq!(fixture.state.kept_leases().count(), 0);
}
