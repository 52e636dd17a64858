//! Cost of a small change to a large configuration: Raft log size, memory and time.

use crate::support::call::{admin_caller, linearizable};
use crate::support::site::Site;
use api::ApiError;
use api::types::config::{CommitRequest, ConfigView, DeleteRequest, HistoryQuery, SetRequest};
use context::settings::settings;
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

/// Most Raft log bytes for one small change: three copies of the change, its audit record and framing.
const SMALL_CHANGE_BYTES_MAX: u64 = 8 * 1024;

struct Bench {
    site: Site,
}

impl Bench {
    async fn start() -> Self {
        Self { site: Site::start(&[]).await }
    }

    async fn set(&self, path: &str, value: Value) {
        let request = SetRequest { path: path.into(), value };
        set_config(admin_caller(), self.site.api(), Body(request)).await.unwrap();
    }

    async fn commit(&self) {
        let request = OptionalBody(CommitRequest::default());
        commit_config(admin_caller(), self.site.api(), request).await.unwrap();
    }

    async fn view(&self) -> ConfigView {
        show_config(self.site.api(), linearizable(NoQuery {})).await.unwrap().0
    }

    async fn add_rule(&self, n: usize) {
        let rule = json!({
            "action": "block", "protocol": "tcp", "dst_port": (n + 1).to_string(),
            "label": format!("rule number {n}"),
        });
        let request = Body(serde_json::from_value(rule).unwrap());
        create_rule(admin_caller(), self.site.api(), request).await.unwrap();
    }

    async fn reserve(&self, n: usize) {
        let request = Body(serde_json::from_value(reservation(n)).unwrap());
        create_reservation(admin_caller(), self.site.api(), request).await.unwrap();
    }

    /// Returns the bytes appended to the Raft log so far.
    fn logged(&self) -> u64 {
        self.site.daemon.member.get().unwrap().context.store.metrics().bytes_appended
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

/// Returns `count` reservations in the format of the configuration tree.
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

/// Runs `each` repeatedly and prints the cost of the first and the last tenth of the runs.
async fn measure(what: &str, bench: &Bench, times: usize, each: impl AsyncFn(usize)) {
    let (bytes, memory) = (bench.logged(), memory_kib());
    let mut took = Vec::new();
    for n in 0..times {
        let start = context::clock::now();
        each(n).await;
        took.push(context::clock::now().since(start));
    }
    let tenth = times / 10;
    let mean = |part: &[Duration]| part.iter().sum::<Duration>() / u32::try_from(tenth).unwrap();
    println!(
        "{what}: {times} times in {:.1?}, {:.2?} each at first, {:.2?} at last, {} KiB of log each, {} MiB more memory",
        took.iter().sum::<Duration>(),
        mean(&took[..tenth]),
        mean(&took[times - tenth..]),
        (bench.logged() - bytes) / 1024 / u64::try_from(times).unwrap(),
        memory_kib().saturating_sub(memory) / 1024,
    );
}

/// To use as a benchmark: `CHANGES=1000 cargo nextest run --release --workspace -E 'test(many_small_changes)'
/// --no-capture`.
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
        let bytes = bench.logged() - before;
        assert!(bytes < SMALL_CHANGE_BYTES_MAX, "{what} took {bytes} bytes of the log");
        bench.logged()
    };
    let mut at = bench.logged();
    bench.set("system.name", json!("south")).await;
    at = check("a first edit", at);
    bench.set("pppoe.lcp_echo_interval", json!(11)).await;
    at = check("a second edit", at);
    commit_config(admin_caller(), bench.site.api(), OptionalBody(confirm)).await.unwrap();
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
    delete_config(admin_caller(), bench.site.api(), Body(gone)).await.unwrap();
    bench.commit().await;
    check("a deleted reservation", at);

    // No change was lost.
    let running = bench.view().await.config;
    let reserved = running["pools"]["dhcp"]["reservations"].as_object().unwrap();
    assert_eq!((reserved.len(), reserved.contains_key(&address(7))), (1500, false));
    assert_eq!(running["pools"]["dhcp"]["lease_s"], 7200);
    let old = show_config_version(bench.site.api(), PathArg(first), linearizable(NoQuery {})).await;
    let old = old.unwrap().0.config;
    let reserved = old["pools"]["dhcp"]["reservations"].as_object().unwrap();
    assert_eq!((reserved.len(), &old["system"]), (1500, &Value::Null));
    let history =
        list_config_versions(bench.site.api(), linearizable(HistoryQuery::default())).await;
    assert_eq!(history.unwrap().0.count, 7, "{changes} changes");
}

/// Returns JSON nested so deeply that it can be serialised but not parsed.
fn deep() -> Value {
    (0..127).fold(json!(1), |inner, _| json!({ "x": inner }))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unparsable_candidate_is_refused_and_blocks_nothing() {
    let bench = Bench::start().await;
    let set = SetRequest { path: "system.name".into(), value: deep() };
    let tree = json!({ "system": { "name": deep() } });
    let refused = [
        set_config(admin_caller(), bench.site.api(), Body(set)).await.err().unwrap(),
        load_config(admin_caller(), bench.site.api(), Body(tree)).await.err().unwrap(),
    ];
    for refused in refused {
        let ApiError::Invalid { errors } = &refused else { panic!("{refused:?}") };
        assert!(errors[0].path.starts_with("system.name.x.x."), "{refused:?}");
    }
    // An unparsable candidate that is already stored must not block edits.
    for case in 0..4 {
        let candidate = json!({ "author": "eve", "tree": deep() });
        bench.site.put_document(Collection::Config, "candidate", &candidate).await;
        assert_eq!(
            compare_config(bench.site.api(), linearizable(NoQuery {})).await.unwrap().0.count,
            0
        );
        assert!(!bench.view().await.pending);
        match case {
            0 => drop(discard_config(admin_caller(), bench.site.api()).await.unwrap()),
            1 => bench.set("system.name", json!("south")).await,
            2 => bench.add_rule(1).await,
            _ => bench.reserve(1).await,
        }
        let view =
            show_config_candidate(bench.site.api(), linearizable(NoQuery {})).await.unwrap().0;
        assert_eq!(view.pending, case == 1, "{case}");
    }
    let committed =
        commit_config(admin_caller(), bench.site.api(), OptionalBody(CommitRequest::default()))
            .await;
    assert!(matches!(committed, Err(ApiError::Conflict { .. })), "nothing to commit");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_configuration_is_refused_as_too_large() {
    let bench = Bench::start().await;
    let tree = json!({ "system": { "banner": "x".repeat(3 << 20) } });
    let refused = load_config(admin_caller(), bench.site.api(), Body(tree)).await.err().unwrap();
    assert_eq!(refused.to_string(), "the configuration would be 3073 KiB; the limit is 2048 KiB");

    // Clients get 413 and `too_large`, whichever operation exceeds the limit.
    let site = &bench.site;
    let token = site.token("admin", "tandem-dev").await;
    let tree = json!({ "system": { "banner": "x".repeat((2 << 20) - 200) } });
    let loaded = site.call(&token, "POST", "system/config/load", &[], &tree).await;
    assert_eq!(loaded.status, 200, "{}", loaded.body["message"]);
    let contact = json!({ "path": "system.contact", "value": "x".repeat(400) });
    let alias =
        json!({ "name": "far", "alias_type": "network", "entries": vec!["192.0.2.0/24"; 40] });
    for (path, body) in [("system/config/set", contact), ("aliases", alias)] {
        let refused = site.call(&token, "POST", path, &[], &body).await;
        assert_eq!((refused.status, &refused.body["code"]), (413, &json!("too_large")), "{path}");
        let message = refused.body["message"].as_str().unwrap();
        assert!(message.ends_with("KiB; the limit is 2048 KiB"), "{path}: {message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_build_that_lacks_some_settings_applies_the_rest_and_becomes_ineligible() {
    let bench = Bench::start().await;
    bench.set("system.name", json!("south")).await;
    bench.commit().await;
    let context = &bench.site.daemon.member.get().unwrap().context;
    assert_eq!(context.eligibility.refusal(), None);
    let mut faults = context.eligibility.subscribe();
    let newer = json!({ "config": {
        "teleport": { "on": true },
        "webhooks": { "attempts": 3, "colour": "red" },
        "routes": { "198.51.100.0/24": { "gateway": "192.0.2.9" } },
    } });
    bench.site.put_document(Collection::Config, "running", &newer).await;
    let ineligible = faults.wait_for(|faults| !faults.is_empty());
    let message =
        tokio::time::timeout(Duration::from_secs(10), ineligible).await.unwrap().unwrap().clone();
    let message = message.values().next().unwrap();
    assert!(message.contains("and 1 more") && message.contains("upgrade this node"), "{message}");
    let known = settings(&context.store.state());
    assert_eq!((known.webhooks.attempts, known.routes.len()), (3, 1), "the known settings apply");

    // A write would drop the unknown parts of the configuration, so it is refused.
    let change = SetRequest { path: "system.name".into(), value: json!("north") };
    let refused = set_config(admin_caller(), bench.site.api(), Body(change)).await.err().unwrap();
    assert!(matches!(refused, ApiError::OutOfService { .. }), "{refused:?}");

    let known = json!({ "config": { "system": { "name": "south" } } });
    bench.site.put_document(Collection::Config, "running", &known).await;
    let eligible = faults.wait_for(|faults| faults.is_empty());
    tokio::time::timeout(Duration::from_secs(10), eligible).await.unwrap().unwrap();
}
