//! Tests against a mock server, for states that are hard to produce on a real node: lagging nodes, timeouts and wrong
//! clocks.

use crate::mock::MockServer;
use crate::site::assert_output;
use api::ApiError;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

const SAMPLE_TIME: u64 = 1_700_000_000;

/// Returns the status of three nodes and one group that is active on `owner`.
fn cluster(owner: &str) -> Value {
    let node = |id: u64, name: &str, role: &str, raft_state: &str, lag: u64| {
        json!({
            "id": id, "name": name, "role": role, "api_addr": format!("192.0.2.{id}:8443"),
            "raft_state": raft_state, "voter": true, "reachable": true, "applied": 42 - lag,
            "lag": lag, "octets_in": 1000, "octets_out": 9000
        })
    };
    json!({
        "cluster_id": "c-1", "leader": "wit", "term": 7, "revision": 42,
        "nodes": [
            node(1, "bng1", "data", "follower", 0),
            node(2, "bng2", "data", "follower", 1),
            node(3, "wit", "witness", "leader", 0),
        ],
        "groups": [group(owner, 4)]
    })
}

fn group(owner: &str, epoch: u64) -> Value {
    let node = |name: &str| {
        let fence = if name == owner { "open" } else { "shut" };
        json!({ "name": name, "programmed_revision": 42, "eligible": true, "fence": fence })
    };
    json!({
        "id": 1, "name": "south", "vrid": 51, "virtual_mac": "00:00:5e:00:01:33", "owner": owner,
        "epoch": epoch, "fence": "open", "revision": 42,
        "sessions": { "pppoe": 2, "dhcp": 1, "static": 0 }, "nodes": [node("bng1"), node("bng2")]
    })
}

fn members() -> Value {
    let member = |id: u64, name: &str, role: &str| {
        let at = |port: u16| format!("192.0.2.{id}:{port}");
        json!({
            "id": id, "name": name, "role": role, "raft_addr": at(8444), "lease_addr": at(8445),
            "api_addr": at(8443), "voter": true
        })
    };
    let all = [member(1, "bng1", "data"), member(2, "bng2", "data"), member(3, "wit", "witness")];
    json!({ "members": all, "count": 3 })
}

const GROUPS: &str = "
GROUP  VRID  VIRTUAL MAC        ACTIVE  EPOCH  FENCE  PPPOE  DHCP  STANDBY
south  51    00:00:5e:00:01:33  bng1    4      open   2      1     bng2";

#[tokio::test(flavor = "multi_thread")]
async fn tables_of_three_nodes_are_as_documented() {
    let mut south = group("bng1", 4);
    south["nodes"][1]["eligible"] = json!(false);
    south["nodes"][1]["reason"] = json!("its disk is slow");
    let (site, _) = MockServer::start([
        ("GET cluster", cluster("bng1")),
        ("GET cluster/members", members()),
        ("GET groups/south", south),
    ])
    .await;
    let status = "
cluster   c-1
leader    wit
term      7
revision  42

ID  NODE  ROLE     RAFT      VOTER  REACHABLE  APPLIED  LAG  API
1   bng1  data     follower  yes    yes        42       0    192.0.2.1:8443
2   bng2  data     follower  yes    yes        41       1    192.0.2.2:8443
3   wit   witness  leader    yes    yes        42       0    192.0.2.3:8443
";
    assert_output(&site.ok(&["cluster", "status"]), &format!("{status}{GROUPS}"));
    assert_output(
        &site.ok(&["cluster", "members"]),
        "
ID  NODE  ROLE     VOTER  API             RAFT            LEASE
1   bng1  data     yes    192.0.2.1:8443  192.0.2.1:8444  192.0.2.1:8445
2   bng2  data     yes    192.0.2.2:8443  192.0.2.2:8444  192.0.2.2:8445
3   wit   witness  yes    192.0.2.3:8443  192.0.2.3:8444  192.0.2.3:8445",
    );
    assert_output(
        &site.ok(&["group", "show", "south"]),
        "
group        south
vrid         51
virtual mac  00:00:5e:00:01:33
owner        bng1
epoch        4
fence        open
revision     42
sessions     2 PPPoE, 1 DHCP

NODE  PROGRAMMED  ELIGIBLE  FENCE  REASON
bng1  42          yes       open   -
bng2  42          no        shut   its disk is slow",
    );
    let top = "
cluster c-1  leader wit  term 7  revision 42  sessions 3

NODE  ROLE     RAFT      STATE  LAG  FROM ACCESS  TO ACCESS
bng1  data     follower  up     0    0            0
bng2  data     follower  up     1    0            0
wit   witness  leader    up     0    0            0
";
    assert_output(&site.ok(&["top", "--once"]), &format!("{top}{GROUPS}"));
    assert!(site.fails(2, &["top"]).contains("--once"));
    assert!(site.fails(5, &["cluster", "remove", "bng9"]).contains("members are bng1, bng2, wit"));
}

#[tokio::test(flavor = "multi_thread")]
async fn top_prints_one_json_line_per_sample() {
    let (site, _) = MockServer::start([("GET cluster", cluster("bng1"))]).await;
    let mut top = site.command(&["top", "--json"]).stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(top.stdout.take().unwrap()).lines();
    let samples: Vec<Value> =
        lines.take(2).map(|line| serde_json::from_str(&line.unwrap()).unwrap()).collect();
    top.kill().unwrap();
    top.wait().unwrap();
    assert_eq!((&samples[0]["data"]["leader"], samples.len()), (&json!("wit"), 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_commands_report_their_result_and_wait_for_it() {
    let drained = |id: u64, name: &str, owns: &[&str]| json!({ "id": id, "name": name, "drained": true, "owns": owns });
    let bng2 = json!({ "id": 2, "name": "bng2" });
    let moved =
        json!({ "group": "south", "from": "bng1", "to": "bng2", "epoch": 5, "took_ms": 12 });
    let (site, mock) = MockServer::start([
        ("GET cluster", cluster("bng2")),
        ("GET cluster/members", members()),
        ("GET groups/south", group("bng1", 4)),
        ("PUT cluster/members/1/drain", drained(1, "bng1", &["south"])),
        ("PUT cluster/members/2/drain", drained(2, "bng2", &[])),
        ("PUT cluster/members/3/drain", drained(3, "wit", &[])),
        ("POST cluster/members/2/promote", bng2.clone()),
        ("DELETE cluster/members/2", bng2),
        ("POST cluster/leader", json!({ "from": "wit", "to": "bng1" })),
        ("POST groups/south/failover", moved),
        ("PUT groups/south/hold", group("bng1", 4)),
        ("DELETE groups/south/hold", group("bng1", 4)),
    ])
    .await;
    let (code, out, err) = site.run(&["node", "drain", "bng1"]);
    assert_eq!((code, out.as_str()), (0, "bng1 is drained and has handed over south\n"), "{err}");
    assert_eq!(err, "south moved to bng2\n");
    let moved_text = "group south moved from bng1 to bng2 at epoch 5 in 12 ms";
    let rows: &[(&[&str], &str)] = &[
        (&["node", "drain", "bng1", "--no-wait"], "bng1 is handing over south"),
        (&["node", "drain", "bng2"], "bng2 is drained; it was not active for any group"),
        (&["node", "undrain", "1"], "bng1 is back in service"),
        (&["cluster", "promote", "bng2"], "node bng2 (2) is a voter"),
        (&["cluster", "transfer-leader"], "bng1 is the leader (was wit)"),
        (&["cluster", "remove", "2"], "node bng2 (2) removed"),
        (&["group", "failover", "south"], moved_text),
        (&["group", "hold", "extend", "south"], "the hold on south now lasts 60 min"),
        (
            &["group", "hold", "end", "south"],
            "the hold on south has ended; with a quorum, another node can take over",
        ),
    ];
    for (args, want) in rows {
        assert_output(&site.ok(args), want);
    }
    let wait = ["--timeout", "1", "group", "failover", "south", "--wait"];
    let late = site.fails(7, &wait);
    assert!(late.contains("bng2 is active for group south but not forwarding after 1 s"), "{late}");
    mock.set_response("GET groups/south", Ok(group("bng2", 5)));
    assert_output(&site.ok(&wait), moved_text);
    mock.set_response("GET groups/south", Ok(group("bng1", 6)));
    assert!(site.fails(7, &wait).contains("group south has since moved to bng1"));
    let leads = site.fails(7, &["--timeout", "1", "node", "drain", "wit"]);
    assert!(leads.contains("wit is drained but still the leader"), "{leads}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_leader_and_timeout_have_distinct_exit_codes() {
    let none = json!({ "sessions": [], "count": 0 });
    let (site, mock) =
        MockServer::start([("GET subscribers?limit=100&consistency=local", none)]).await;
    mock.set_response("GET subscribers?limit=100", Err(ApiError::NoLeader { retry_after_s: 2 }));
    let list = ["session", "list"];
    let error = site.fails(3, &list);
    assert!(error.starts_with("bngctl: No leader, try again in 2 s\nhint: "), "{error}");
    assert!(error.contains("--local"), "{error}");
    site.ok(&["session", "list", "--local"]);

    // Accepts connections but never responds.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    site.fails(7, &["--url", &url, "--timeout", "1", "session", "list"]);
    drop(silent);
    assert!(site.fails(3, &["--url", &url, "session", "list"]).contains("no node reachable"));
    let dead_first = format!("{url},{}", site.url);
    site.ok(&["--url", &dead_first, "session", "list", "--local"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_cluster_time_is_shown_and_corrected() {
    let clock = |is_being_set: bool| {
        let nodes = json!([{ "name": "bng1", "offset_s": -7200 }, { "name": "bng2" }]);
        json!({
            "time": SAMPLE_TIME, "offset_s": -7200, "is_being_set": is_being_set, "leases_longer_s": 0,
            "synchronised": true, "nodes": nodes
        })
    };
    let (site, _) = MockServer::start([
        ("GET cluster/clock", clock(false)),
        ("POST cluster/clock", clock(true)),
        ("GET cgnat/holders/203.0.113.1?port=1030", json!({ "holders": [], "count": 0 })),
    ])
    .await;
    let shown = "
time               2023-11-14T22:13:20Z
offset             7200 s ahead
being corrected    no
node synchronised  yes

NODE  OFFSET
bng1  7200 s behind
bng2  unknown";
    assert_output(&site.ok(&["cluster", "clock"]), shown);
    let set = shown.replace("corrected    no", "corrected    yes");
    assert_output(&site.ok(&["cluster", "clock", "--set"]), &set);
    // A wrong cluster time makes CGNAT lookups unreliable.
    let (code, _, err) = site.run(&["nat", "lookup", "203.0.113.1", "1030"]);
    assert!(code == 5 && err.contains("the cluster's time is 7200 s ahead"), "{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_recovers_and_rejoins_and_a_corrupt_backup_is_deleted() {
    let info = json!({
        "format": "tandem-backup-1", "cluster_id": "c-1", "revision": 42, "version": "0.1.0",
        "created_at": SAMPLE_TIME, "octets": 9, "sha256": "00"
    });
    let health = json!({
        "status": "ok", "node": "bng1", "initialised": true, "has_leader": true, "uptime_s": 1,
        "sessions": 3
    });
    let (site, _) = MockServer::start([
        (
            "POST cluster/recover",
            json!({ "node": "bng1", "revision": 42, "lost": ["bng2", "wit"] }),
        ),
        ("GET health", health),
        ("POST cluster/rejoin", json!({ "cluster_id": "c-1", "node_id": 43 })),
        ("POST cluster/backup", format!("{info}\nhalf").into()),
    ])
    .await;
    std::fs::create_dir(site.home.path().join("identity")).unwrap();
    site.file("identity/identity", "node-1.c-1.tandem");
    site.file("bootstrap-token", "local");
    let data = ["--data-dir", site.home.path().to_str().unwrap()];
    let recover = [&["cluster", "recover"], &data[..]].concat();
    let prompt_error = site.fails(2, &recover);
    assert!(
        prompt_error.contains("--yes-i-know"),
        "there is no terminal to confirm on: {prompt_error}"
    );
    let out = site.ok(&[&recover[..], &["--yes-i-know"]].concat());
    assert!(out.starts_with("bng1 is the only member now"), "{out}");
    assert!(out.contains("lost members: bng2, wit"), "{out}");
    assert_output(
        &site.ok(&[&["node", "rejoin"], &data[..]].concat()),
        "back in cluster c-1 as node 43; `bngctl cluster status` shows when it has caught up",
    );
    let file = site.home.path().join("backup");
    let key = site.file("key", "any");
    site.fails(7, &["cluster", "backup", file.to_str().unwrap(), "--key-file", &key]);
    assert!(!file.exists(), "a partial backup is deleted");
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_prints_the_routes_and_fails_on_a_warning() {
    let route = json!({
        "group": "south", "network": "203.0.113.0/24", "via": "192.0.2.9", "return_path": "works"
    });
    let healthy = json!({ "problems": [], "notes": [], "routes": [route] });
    let (site, mock) = MockServer::start([("POST cluster/doctor", healthy.clone())]).await;
    assert_output(
        &site.ok(&["doctor"]),
        "
Routes that the core router needs:
GROUP  NETWORK         VIA        PROBE
south  203.0.113.0/24  192.0.2.9  came back

No problems found.",
    );
    let printed: serde_json::Value = serde_json::from_str(&site.ok(&["doctor", "--json"])).unwrap();
    assert_eq!(printed["data"], healthy);

    let problem = json!({ "check": "radius", "severity": "warning", "cause": "No answer", "next_step": "Look." });
    let faulty = json!({ "problems": [problem], "notes": [], "routes": [] });
    mock.set_response("POST cluster/doctor", Ok(faulty));
    let (code, out, _) = site.run(&["doctor"]);
    assert_eq!((code, out.as_str()), (1, "warning: No answer\n  Look.\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_fails_neither_on_an_acknowledged_warning_nor_on_what_is_unknown() {
    let acknowledgement = json!({
        "id": "3fa85f64", "cause": "It is full", "reason": "Ordered", "by": "ann", "at": 0, "until": 86_400
    });
    let warning = json!({
        "id": "3fa85f64", "check": "pools", "severity": "warning", "cause": "It is full", "next_step": "Look.",
        "affects": { "kind": "pool", "pool": "home" }, "runs_out_at": 1, "acknowledgement": acknowledgement
    });
    let found = json!({
        "problems": [], "acknowledged": [warning], "unknown": ["bng1: no call yet"], "notes": [], "routes": []
    });
    let (site, _mock) = MockServer::start([
        ("POST cluster/doctor", found),
        ("PUT cluster/acknowledgements/3fa85f64", acknowledgement),
        ("DELETE cluster/acknowledgements/3fa85f64", json!({ "id": "3fa85f64" })),
    ])
    .await;
    assert_output(
        &site.ok(&["doctor"]),
        "
Could not be judged:
  bng1: no call yet

Acknowledged:
warning: It is full [3fa85f64]
  Affects the subscribers of pool home. No time is left.
  By ann until 1970-01-02T00:00:00Z: Ordered

No other problems found.",
    );
    let acknowledge =
        |duration| ["problem", "acknowledge", "3fa85f64", "--reason", "Ordered", "--for", duration];
    assert_eq!(
        site.ok(&acknowledge("1d")),
        "acknowledged until 1970-01-02T00:00:00Z: It is full\n"
    );
    assert!(site.fails(2, &acknowledge("7")).contains("such as 30m, 12h or 7d"));
    assert_eq!(
        site.ok(&["problem", "withdraw", "3fa85f64"]),
        "3fa85f64 is no longer acknowledged\n"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn l2tp_tunnels_are_listed_drained_and_closed() {
    let tunnel = |state: &str| {
        json!({
            "id": 7, "peer_id": 70, "lac": "dsl", "peer_address": "198.51.100.7", "peer_port": 1701, "host_name": "lac1",
            "local_address": "192.0.2.9", "group": "south", "state": state, "sessions": 2, "calls": 3, "since": SAMPLE_TIME
        })
    };
    let (site, _) = MockServer::start([
        (
            "GET l2tp/tunnels",
            json!({ "address": "192.0.2.9", "tunnels": [tunnel("established")], "count": 1 }),
        ),
        ("GET l2tp/tunnels/7", tunnel("established")),
        ("POST l2tp/tunnels/7/drain", tunnel("draining")),
        ("POST l2tp/tunnels/7/close", tunnel("closing")),
    ])
    .await;
    let list = site.ok(&["l2tp", "list"]);
    assert!(
        list.contains("7   dsl  198.51.100.7:1701  lac1       70       established  2"),
        "{list}"
    );
    for (verb, want) in
        [("show", "calls          3"), ("drain", "7 is draining"), ("close", "7 is closing")]
    {
        assert!(site.ok(&["l2tp", verb, "7"]).contains(want), "{verb}");
        let body: Value = serde_json::from_str(&site.ok(&["l2tp", verb, "7", "--json"])).unwrap();
        assert_eq!(body["data"]["id"], 7, "{verb}");
    }
}
