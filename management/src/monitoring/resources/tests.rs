use super::*;
use crate::config::tests::{cluster, commit, run};
use api::types::resource_history::{CertificateFile, DiskSample, KeyUse};
use context::settings::document;
use model::{Collection, Subscriber};
use raft_store::{Command, Expect, Reply};
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;

/// Returns a pool of 249 addresses in 100.64.`net`.0/24, with further settings.
fn pool(net: u8, service: &str, more: &Value) -> Value {
    let mut pool = json!({
        "group": "south", "service": service, "prefix_len": 24,
        "range": format!("100.64.{net}.2-100.64.{net}.250"), "gateway": format!("100.64.{net}.1"),
    });
    for (key, value) in more.as_object().unwrap() {
        pool[key] = value.clone();
    }
    pool
}

fn site(pools: &Value) -> State {
    let mut state = cluster();
    let group = json!({ "vrid": 51, "core_address": "10.0.0.1/24", "ac_name": "s", "services": ["pppoe", "dhcp"] });
    commit(&mut state, &json!({ "groups": { "south": group }, "pools": pools }));
    state
}

fn put_customers(state: &mut State, customers: impl Iterator<Item = Subscriber>) {
    assert_eq!(run(state, Command::PutSubscribers(customers.collect())), Reply::Done);
}

fn ppp_user(n: u16) -> Subscriber {
    Subscriber { username: format!("user{n}"), ..Subscriber::default() }
}

fn host(n: u8) -> Subscriber {
    Subscriber { username: format!("02:00:00:00:00:{n:02x}"), ..Subscriber::default() }
}

fn found(state: &State, now: u64) -> Vec<Problem> {
    problems(&of_cluster(state, now), &[], now)
}

fn causes(problems: Vec<Problem>) -> Vec<String> {
    problems.into_iter().map(|problem| problem.cause).collect()
}

#[test]
fn a_problem_begins_at_90_percent_and_ends_below_85() {
    let mut before = Vec::new();
    for (left, is_problem) in [(101, false), (100, true), (150, true), (151, false), (101, false)] {
        let mut resource = pools::resources(&cluster()).remove(0);
        resource.amount = Some(Amount::of_total(left, 1000));
        before = problems(&[resource], &before, 0);
        assert_eq!(!before.is_empty(), is_problem, "{left} left");
    }
}

#[test]
fn pools_are_judged_together_if_they_take_the_same_subscribers() {
    let relay =
        |net: u8| json!({ "relays": { format!("100.64.{net}.1"): { "interface": "port1" } } });
    let state = site(&json!({
        "a": pool(1, "pppoe", &json!({})),
        "b": pool(2, "pppoe", &json!({})),
        "first": pool(3, "pppoe", &json!({ "vlans": "100-139", "next": "second" })),
        "second": pool(4, "pppoe", &json!({})),
        "part": pool(5, "pppoe", &json!({ "vlans": "100-119" })),
        "realm": pool(6, "pppoe", &json!({ "realms": ["isp"] })),
        "named": pool(7, "pppoe", &json!({ "on_request": true })),
        "direct": pool(8, "dhcp", &json!({})),
        "routed": pool(9, "dhcp", &relay(9)),
    }));
    let labels = Vec::from_iter(supply::all(&state).iter().map(supply::Supply::label));
    let want = ["a,b", "direct", "first,part,second", "first,second", "named", "realm", "routed"];
    assert_eq!(labels, want);
    assert_eq!(found(&state, 0), []);
}

#[test]
fn customers_are_compared_with_the_port_blocks_that_their_pools_share() {
    // Two addresses have 126 blocks.
    let nat = json!({ "nat": { "public": "203.0.113.0-203.0.113.1", "ports_per_block": 1024 } });
    let mut state = site(&json!({ "ppp": pool(1, "pppoe", &nat), "ipoe": pool(2, "dhcp", &nat) }));
    put_customers(&mut state, (0..100).map(ppp_user).chain((0..26).map(host)));
    assert_eq!(found(&state, 0), []);

    put_customers(&mut state, (0..100).map(host));
    let all = found(&state, 0);
    let cause = "The CGNAT of 203.0.113.0-203.0.113.1 has too few port blocks for all customers";
    assert_eq!(causes(all.clone()), [cause]);
    let want = "Only 126 of the 200 customers of pools ipoe, ppp can be online at once. \
        Give `nat.public` 4 public addresses, or lower `nat.ports_per_block` to 512 while nobody is online.";
    assert_eq!(all[0].next_step, want);
    let restored = State::from_sections(state.sections()).unwrap();
    assert_eq!(found(&restored, 0), all);

    put_customers(&mut state, (0..73).map(|n| Subscriber { is_suspended: true, ..host(n) }));
    assert_eq!(found(&state, 0).len(), 1);
    assert_eq!(run(&mut state, Command::RemoveSubscriber("user0".into())), Reply::Done);
    assert_eq!(found(&state, 0), []);
}

#[test]
fn customers_of_a_realm_count_against_the_pool_that_selects_it() {
    let small = json!({ "realms": ["nat"], "range": "100.64.1.2-100.64.1.11" });
    let mut state =
        site(&json!({ "home": pool(0, "pppoe", &json!({})), "n": pool(1, "pppoe", &small) }));
    let named = |n| Subscriber { username: format!("user{n}@NAT"), ..Subscriber::default() };
    put_customers(&mut state, (0..11).map(named));
    assert_eq!(causes(found(&state, 0)), ["There are more customers than addresses in pool n"]);
}

#[test]
fn a_customer_counts_only_against_the_pools_that_could_take_it() {
    let mut state = site(&json!({
        "home": pool(1, "pppoe", &json!({})),
        "ipoe": pool(2, "dhcp", &json!({})),
        "office": pool(3, "pppoe", &json!({ "on_request": true })),
    }));
    put_customers(&mut state, (0..250).map(ppp_user));
    assert_eq!(causes(found(&state, 0)), ["There are more customers than addresses in pool home"]);

    let in_office = Subscriber { pool: Some("office".into()), ..ppp_user(0) };
    let fixed = Subscriber { address: Some([100, 64, 3, 9].into()), ..ppp_user(0) };
    // The second record with a fixed address changes nothing.
    for customer in [in_office, fixed.clone(), fixed] {
        put_customers(&mut state, [customer].into_iter());
        assert_eq!(found(&state, 0), []);
    }
    assert_eq!(state.customer_counts().map(|(_, count)| count).sum::<u64>(), 249);
}

#[test]
fn a_backup_is_due_two_days_after_the_start_and_eight_after_the_latest() {
    let mut state = cluster();
    assert_eq!(found(&state, 100 * DAY_S), []);
    for (is_downloaded, due_s, cause) in [
        (false, 2 * DAY_S, "The cluster has no backup"),
        (true, 8 * DAY_S, "The latest backup is too old"),
    ] {
        let record = json!({ "is_downloaded": is_downloaded });
        let op = document::put(Collection::Config, "backup-download", &record, Expect::Any);
        run(&mut state, Command::Documents(vec![op].into()));
        let written_at = state.time().as_secs();
        assert_eq!(found(&state, written_at + due_s - 1), []);
        assert_eq!(causes(found(&state, written_at + due_s)), [cause]);
    }
}

#[test]
fn only_a_steady_loss_of_disk_space_gives_a_forecast() {
    let forecast = |free: &[u64]| {
        let mut samples = VecDeque::new();
        for (hour, free_bytes) in (0..).zip(free.iter().copied()) {
            samples.push_back(DiskSample { at: hour * HOUR_S, free_bytes });
        }
        node::seconds_until_full(&samples, 40)
    };
    assert_eq!(forecast(&[100, 90, 80, 70, 60, 50, 40]), Some(4 * HOUR_S));
    assert_eq!(forecast(&[90, 80, 70, 60, 50, 40]), None, "too few samples");
    assert_eq!(forecast(&[100, 100, 100, 40, 40, 40, 40]), None, "one large file");
}

#[test]
fn a_short_lived_certificate_is_no_problem_while_it_is_renewed() {
    for (is_renewed, hour, want) in [
        (false, 0, Some("expires soon")),
        (true, 17, None),
        (true, 18, Some("expires soon")),
        (true, 24, Some("has expired")),
    ] {
        let file = CertificateFile { not_before: 0, not_after: DAY_S, is_renewed };
        let now = hour * HOUR_S;
        let problem = credentials::of_file("n1", Path::new("/c"), file, now).problem(now, false);
        let want = want.map(|end| (format!("The certificate /c on n1 {end}"), Some(DAY_S)));
        assert_eq!(problem.map(|problem| (problem.cause, problem.runs_out_at)), want);
    }
}

#[test]
fn an_api_key_is_a_problem_only_while_a_client_depends_on_it() {
    let mut state = cluster();
    for (id, end_day) in [("weekly", 8), ("old", 30), ("new", 300)] {
        let key = json!({
            "name": "billing", "owner": "admin", "created_at_s": 0, "expires_at_s": end_day * DAY_S,
        });
        let op = document::put(Collection::ApiKey, id, &key, Expect::Any);
        run(&mut state, Command::Documents(vec![op].into()));
    }
    let accepted = |day: u64| KeyUse { accepted_at: Some(day * DAY_S), refused_at: None };
    let refused = |day: u64| KeyUse { refused_at: Some(day * DAY_S), ..accepted(29) };
    for (what, day, used, count) in [
        ("far from its end", 285, vec![("new", accepted(285))], 0),
        ("near its end", 286, vec![("new", accepted(286))], 1),
        ("short-lived", 5, vec![("weekly", accepted(5))], 0),
        ("in its last quarter", 6, vec![("weekly", accepted(6))], 1),
        ("idle", 25, vec![("old", accepted(17))], 0),
        ("replaced", 25, vec![("old", accepted(25)), ("new", accepted(25))], 0),
        ("expired", 31, vec![("old", accepted(29))], 0),
        ("expired, and still tried", 31, vec![("old", refused(31))], 1),
        ("no longer tried", 32, vec![("old", refused(31))], 0),
    ] {
        let used = BTreeMap::from_iter(used.into_iter().map(|(id, usage)| (id.to_owned(), usage)));
        let keys = credentials::api_keys(&state, "n1", &used, day * DAY_S);
        assert_eq!(problems(&keys, &[], day * DAY_S).len(), count, "{what}");
    }
}
