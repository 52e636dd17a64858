//! What a small change costs when there is much already: in the log, in memory, in time.

use crate::support::call::{ann, fresh};
use crate::support::site::Site;
use api::ApiError;
use api::types::config::{CommitRequest, ConfigView, DeleteRequest, HistoryQuery, SetRequest};
use gateway::settings::settings;
use model::Collection;
use serde_json::{Value, json};
use server::http::extract::{Body, NoQuery, OptionalBody, PathArg};
use server::operations::config::{
    commit_config, compare_config, delete_config, discard_config, list_config_versions,
    load_config, set_config, show_config, show_config_candidate, show_config_version,
};
use server::operations::dhcp::create_reservation;
use server::operations::firewall::create_rule;
use std::time::Duration;

/// Most octets of the log for one small change: what changes, three times over, its audit record and the envelopes.
const SMALL_OCTETS: u64 = 8 * 1024;

struct Bench {
    site: Site,
}

impl Bench {
    async fn start() -> Self {
        Self { site: Site::start(&[]).await }
    }

    async fn set(&self, path: &str, value: Value) {
        let request = SetRequest { path: path.into(), value };
        set_config(ann(), self.site.api(), Body(request)).await.unwrap();
    }

    async fn commit(&self) {
        let request = OptionalBody(CommitRequest::default());
        commit_config(ann(), self.site.api(), request).await.unwrap();
    }

    async fn view(&self) -> ConfigView {
        show_config(self.site.api(), fresh(NoQuery {})).await.unwrap().0
    }

    async fn add_rule(&self, n: usize) {
        let rule = json!({
            "action": "block", "protocol": "tcp", "dst_port": (n + 1).to_string(),
            "label": format!("rule number {n}"),
        });
        let request = Body(serde_json::from_value(rule).unwrap());
        create_rule(ann(), self.site.api(), request).await.unwrap();
    }

    async fn reserve(&self, n: usize) {
        let request = Body(serde_json::from_value(reservation(n)).unwrap());
        create_reservation(ann(), self.site.api(), request).await.unwrap();
    }

    /// Octets that have gone into the log so far.
    fn logged(&self) -> u64 {
        self.site.daemon.member.get().unwrap().local.store.metrics().octets_appended
    }
}

fn address(n: usize) -> String {
    format!("100.65.{}.{}", 100 + n / 250, 1 + n % 250)
}

fn mac(n: usize) -> String {
    format!("02:00:00:00:{:02x}:{:02x}", n / 256, n % 256)
}

fn reservation(n: usize) -> Value {
    json!({ "ip_address": address(n), "mac_address": mac(n), "hostname": format!("host-{n}") })
}

/// That many reservations as the tree has them.
fn reservations(count: usize) -> Value {
    let one = |n| (address(n), json!({ "mac": mac(n), "description": "x".repeat(200) }));
    Value::Object((0..count).map(one).collect())
}

/// Resident memory of this process, in KiB.
fn memory_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// Does something that many times and prints what the first and the last tenth have cost.
async fn measure(what: &str, bench: &Bench, times: usize, each: impl AsyncFn(usize)) {
    let (octets, memory) = (bench.logged(), memory_kib());
    let mut took = Vec::new();
    for n in 0..times {
        let start = gateway::clock::now();
        each(n).await;
        took.push(gateway::clock::now().since(start));
    }
    let tenth = times / 10;
    let mean = |part: &[Duration]| part.iter().sum::<Duration>() / u32::try_from(tenth).unwrap();
    println!(
        "{what}: {times} times in {:.1?}, {:.2?} each at first, {:.2?} at last, {} KiB of log each, {} MiB more memory",
        took.iter().sum::<Duration>(),
        mean(&took[..tenth]),
        mean(&took[times - tenth..]),
        (bench.logged() - octets) / 1024 / u64::try_from(times).unwrap(),
        memory_kib().saturating_sub(memory) / 1024,
    );
}

/// As a measurement: `CHANGES=1000 cargo nextest run --release --workspace -E 'test(many_small_changes)' --no-capture`.
#[tokio::test(flavor = "multi_thread")]
async fn many_small_changes_cost_alike() {
    let changes = std::env::var("CHANGES").ok().and_then(|text| text.parse().ok()).unwrap_or(10);
    let bench = Bench::start().await;
    measure("rules", &bench, changes, |n| bench.add_rule(n)).await;
    let bench = Bench::start().await;
    measure("reservations", &bench, changes, |n| bench.reserve(n)).await;
    let bench = Bench::start().await;
    bench.set("pools.dhcp.reservations", reservations(changes * 4)).await;
    bench.commit().await;
    let change = async |n: usize| {
        bench.set("system.name", json!(format!("south {n}"))).await;
        bench.commit().await;
    };
    measure("commits of a large tree", &bench, changes.div_ceil(4).max(10), change).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_change_of_a_large_configuration_is_small_in_the_log() {
    let bench = Bench::start().await;
    bench.set("pools.dhcp.reservations", reservations(1500)).await;
    bench.commit().await;
    let first = bench.view().await.version;
    let confirm = CommitRequest { comment: "tried".into(), confirm_s: Some(600) };
    let mut changes = 0;
    let mut check = |what: &str, before: u64| {
        changes += 1;
        let octets = bench.logged() - before;
        assert!(octets < SMALL_OCTETS, "{what} took {octets} octets of the log");
        bench.logged()
    };
    let mut at = bench.logged();
    bench.set("system.name", json!("south")).await;
    at = check("a first edit", at);
    bench.set("pppoe.lcp_echo_interval", json!(11)).await;
    at = check("a second edit", at);
    commit_config(ann(), bench.site.api(), OptionalBody(confirm)).await.unwrap();
    at = check("a commit to be confirmed", at);
    bench.commit().await;
    at = check("its confirmation", at);
    bench.add_rule(1).await;
    at = check("a rule", at);
    bench.reserve(2000).await;
    at = check("a reservation", at);
    bench.set("pools.dhcp.lease_s", json!(7200)).await;
    bench.commit().await;
    at = check("a setting of the pool", at);
    let gone = DeleteRequest { path: format!("pools.dhcp.reservations.\"{}\"", address(7)) };
    delete_config(ann(), bench.site.api(), Body(gone)).await.unwrap();
    bench.commit().await;
    check("a reservation that goes", at);

    // And nothing is lost on the way.
    let running = bench.view().await.config;
    let reserved = running["pools"]["dhcp"]["reservations"].as_object().unwrap();
    assert_eq!((reserved.len(), reserved.contains_key(&address(7))), (1500, false));
    assert_eq!(running["pools"]["dhcp"]["lease_s"], 7200);
    let old = show_config_version(bench.site.api(), PathArg(first), fresh(NoQuery {})).await;
    let old = old.unwrap().0.config;
    let reserved = old["pools"]["dhcp"]["reservations"].as_object().unwrap();
    assert_eq!((reserved.len(), &old["system"]), (1500, &Value::Null));
    let history = list_config_versions(bench.site.api(), fresh(HistoryQuery::default())).await;
    assert_eq!(history.unwrap().0.count, 7, "{changes} changes");
}

/// So deep that JSON can be written, and is not read again.
fn deep() -> Value {
    (0..127).fold(json!(1), |inner, _| json!({ "x": inner }))
}

#[tokio::test(flavor = "multi_thread")]
async fn what_nobody_could_read_again_is_not_taken_and_stands_in_nobodys_way() {
    let bench = Bench::start().await;
    let set = SetRequest { path: "system.name".into(), value: deep() };
    let tree = json!({ "system": { "name": deep() } });
    let refused = [
        set_config(ann(), bench.site.api(), Body(set)).await.err().unwrap(),
        load_config(ann(), bench.site.api(), Body(tree)).await.err().unwrap(),
    ];
    for refused in refused {
        let ApiError::Invalid { errors } = &refused else { panic!("{refused:?}") };
        assert!(errors[0].path.starts_with("system.name.x.x."), "{refused:?}");
    }
    // One that is there already.
    for way in 0..4 {
        let candidate = json!({ "author": "eve", "tree": deep() });
        bench.site.put_document(Collection::Config, "candidate", &candidate).await;
        assert_eq!(compare_config(bench.site.api(), fresh(NoQuery {})).await.unwrap().0.count, 0);
        assert!(!bench.view().await.pending);
        match way {
            0 => drop(discard_config(ann(), bench.site.api()).await.unwrap()),
            1 => bench.set("system.name", json!("south")).await,
            2 => bench.add_rule(1).await,
            _ => bench.reserve(1).await,
        }
        let view = show_config_candidate(bench.site.api(), fresh(NoQuery {})).await.unwrap().0;
        assert_eq!(view.pending, way == 1, "{way}");
    }
    let committed =
        commit_config(ann(), bench.site.api(), OptionalBody(CommitRequest::default())).await;
    assert!(matches!(committed, Err(ApiError::Conflict { .. })), "nothing to commit");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tree_that_is_too_large_is_called_so() {
    let bench = Bench::start().await;
    let tree = json!({ "system": { "banner": "x".repeat(3 << 20) } });
    let refused = load_config(ann(), bench.site.api(), Body(tree)).await.err().unwrap();
    assert_eq!(
        refused.to_string(),
        "the whole configuration would have 3073 KiB, 2048 KiB are possible"
    );

    // Callers know it by 413 and `too_large`, whichever way it grows.
    let site = &bench.site;
    let token = site.token("admin", "tandem-dev").await;
    let tree = json!({ "system": { "banner": "x".repeat((2 << 20) - 200) } });
    let loaded = site.ask(&token, "POST", "system/config/load", &[], &tree).await;
    assert_eq!(loaded.status, 200, "{}", loaded.body["message"]);
    let contact = json!({ "path": "system.contact", "value": "x".repeat(400) });
    let alias =
        json!({ "name": "far", "alias_type": "network", "entries": vec!["192.0.2.0/24"; 40] });
    for (path, body) in [("system/config/set", contact), ("aliases", alias)] {
        let refused = site.ask(&token, "POST", path, &[], &body).await;
        assert_eq!((refused.status, &refused.body["code"]), (413, &json!("too_large")), "{path}");
        let words = refused.body["message"].as_str().unwrap();
        assert!(words.ends_with("KiB, 2048 KiB are possible"), "{path}: {words}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_build_that_does_not_know_all_of_the_configuration_keeps_what_it_knows_and_steps_back() {
    let bench = Bench::start().await;
    bench.set("system.name", json!("south")).await;
    bench.commit().await;
    let local = &bench.site.daemon.member.get().unwrap().local;
    assert_eq!(local.fitness.refusal(), None);
    let mut faults = local.fitness.subscribe();
    let newer = json!({ "config": {
        "teleport": { "on": true },
        "webhooks": { "attempts": 3, "colour": "red" },
        "routes": { "198.51.100.0/24": { "gateway": "192.0.2.9" } },
    } });
    bench.site.put_document(Collection::Config, "running", &newer).await;
    let unfit = faults.wait_for(|faults| !faults.is_empty());
    let words =
        tokio::time::timeout(Duration::from_secs(10), unfit).await.unwrap().unwrap().clone();
    let words = words.values().next().unwrap();
    assert!(words.contains("and 1 more") && words.contains("upgrade this node"), "{words}");
    let known = settings(&local.store.state());
    assert_eq!((known.webhooks.attempts, known.routes.len()), (3, 1), "it serves by what it knows");

    // It would write the configuration without what it does not know.
    let change = SetRequest { path: "system.name".into(), value: json!("north") };
    let refused = set_config(ann(), bench.site.api(), Body(change)).await.err().unwrap();
    assert!(matches!(refused, ApiError::OutOfService { .. }), "{refused:?}");

    let known = json!({ "config": { "system": { "name": "south" } } });
    bench.site.put_document(Collection::Config, "running", &known).await;
    let fit = faults.wait_for(|faults| faults.is_empty());
    tokio::time::timeout(Duration::from_secs(10), fit).await.unwrap().unwrap();
}
