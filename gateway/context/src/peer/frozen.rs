//! Freezes the node-to-node JSON of release 0.5.0. Nodes of different builds share a cluster during a rolling upgrade,
//! so these strings must not change.

use super::counters::{Echo, Frame, Record};
use super::mappings::MappingBatch;
use super::pending_hosts::{PendingHost, PendingHostsReport};
use super::{PeerRequest, Request, RequestError, Status, request};
use dataplane::Counters;
use model::{
    Attachment, Epoch, GroupId, MacAddr, MoveReason, NodeId, PortId, Revision, SessionId, UnixMs,
    Vlans,
};
use raft_store::CallError;
use serde_json::json;
use status::uplinks::{PreviewRequest, SlaWindow};
use std::collections::BTreeMap;
use std::time::Duration;

const GROUP: GroupId = GroupId(1);
const EPOCH: Epoch = Epoch(3);
const SESSION: SessionId = SessionId(7);
const REVISION: Revision = Revision(9);

/// Asserts that `request` encodes as `json`, and that `json` and each response decode and encode back unchanged.
#[track_caller]
fn check<R: PeerRequest>(request: &R, json: &str, responses: &[&str]) {
    let text = |bytes| String::from_utf8(bytes).unwrap();
    assert_eq!(text(request.encode().unwrap()), json);
    let decoded: Request = serde_json::from_str(json).unwrap();
    assert_eq!(serde_json::to_string(&decoded).unwrap(), json);
    for json in responses {
        let response: R::Response =
            serde_json::from_str(json).unwrap_or_else(|error| panic!("{json}: {error}"));
        assert_eq!(text(R::encode_response(&response).unwrap()), *json);
    }
}

fn record() -> Record {
    let total = Counters {
        bytes_up: 1,
        packets_up: 2,
        bytes_down: 3,
        packets_down: 4,
        dropped_up: 5,
        dropped_down: 6,
    };
    Record::new(SESSION, total)
}

fn host() -> PendingHost {
    let (vlans, mac) = (Vlans { outer: 200, inner: 20 }, MacAddr([2, 0, 0, 0, 0, 9]));
    PendingHost {
        address: [100, 65, 0, 7].into(),
        attachment: Attachment { port: PortId(1), vlans, mac },
        first_seen: UnixMs(1000),
        last_seen: UnixMs(2000),
    }
}

#[test]
fn ownership_requests_are_frozen() {
    check(
        &request::Candidate { group: GROUP, revision: REVISION },
        r#"{"kind":"candidate","group":1,"revision":9}"#,
        &[
            r#"{"programmed":9,"refusal":null,"last_resort":false,"fit_ms":500}"#,
            r#"{"programmed":8,"refusal":"slow","last_resort":true,"fit_ms":0}"#,
            r#"{"programmed":8,"refusal":"x","last_resort":true,"fit_ms":0,"reach":{"working":[1,2],"unstable":[2],"down":{"3":"eth3"}},"impaired":true}"#,
            r#"{"programmed":8,"refusal":null,"last_resort":false,"fit_ms":0,"reach":{"working":[1,2,3],"lost":[1],"unverified":[2],"confirmed":[3],"once_confirmed":[1,3],"silent":{"4":"eth4"},"lacks_ipv4":true,"lacks_ipv6":true,"lacks_vlans":true,"suspected_fault":"x","has_router":false}}"#,
            r#"{"programmed":8,"refusal":"x","last_resort":true,"fit_ms":0,"reach":{"working":[],"silent":{"1":"core"},"is_core_silent":true}}"#,
        ],
    );
    check(
        &request::Failover {
            group: GROUP,
            to: Some(NodeId(2)),
            reason: MoveReason::Drained,
            force: false,
        },
        r#"{"kind":"failover","group":1,"to":2,"reason":"drained"}"#,
        &[r#"{"from":1,"to":2,"epoch":3}"#, r#"{"from":null,"to":2,"epoch":1}"#],
    );
    check(
        &request::Status,
        r#"{"kind":"status"}"#,
        &[
            r#"{"applied":9,"programmed":8,"open":{"1":3},"unfit":"slow","octets":[10,20]}"#,
            r#"{"applied":9,"programmed":null,"open":{},"unfit":null,"octets":null}"#,
            r#"{"applied":9,"programmed":8,"open":{},"unfit":"full","octets":null,"store_failure":"full","disk_fault":true}"#,
            r#"{"applied":9,"programmed":8,"open":{},"unfit":null,"octets":null,"candidates":{"1":{"programmed":9,"refusal":null,"last_resort":false,"fit_ms":500}},"is_core_congested":true,"profile":"wan","problems":[{"severity":"warning","check":"clock","cause":"a","next_step":"b"}]}"#,
            r#"{"applied":9,"programmed":null,"open":{},"unfit":null,"octets":null,"additional_addresses":["10.254.0.11"],"paths":[{"to":"n2","kind":"additional","local_address":"10.254.0.11","remote_address":"10.254.0.12","up":true,"carries_raft":false}]}"#,
        ],
    );
    check(
        &request::Checks { is_active: true },
        r#"{"kind":"checks","is_active":true}"#,
        &[
            r#"{"problems":[],"notes":["n1: Linux 6.1"],"routes":[{"group":"g","network":"192.0.2.0/24","via":"10.0.0.1","return_path":"works"}]}"#,
        ],
    );
    check(&request::Hears { node: NodeId(2) }, r#"{"kind":"hears","node":2}"#, &["true"]);
    check(
        &request::Digest { revisions: vec![REVISION], release: "0.4.0".to_owned() },
        r#"{"kind":"digest","revisions":[9],"release":"0.4.0"}"#,
        &["null", &format!(r#"{{"revision":9,"sha256":[{}]}}"#, ["7"; 32].join(","))],
    );
    check(&request::Resync, r#"{"kind":"recheck"}"#, &["null"]);
}

#[test]
fn management_requests_are_frozen() {
    check(
        &request::DryRun { tree: json!({ "system": {} }), revision: REVISION },
        r#"{"kind":"dry_run","tree":{"system":{}},"revision":9}"#,
        &["[]", r#"[{"path":"system.name","message":"too long"}]"#],
    );
    check(
        &request::TryChanges { changes: json!([]), version: 4, revision: REVISION },
        r#"{"kind":"try_changes","changes":[],"version":4,"revision":9}"#,
        &["null", r#"[{"path":"system.name","message":"too long"}]"#],
    );
    check(
        &request::Interfaces,
        r#"{"kind":"interfaces"}"#,
        &[
            r#"{"node":"n1","interfaces":[{"name":"eth1","index":2,"role":"access","port":1,"group":"g1","status":"up","mac":"02:00:00:00:00:01","mtu":1508,"ipv4":null,"ipv6":null,"addresses":[],"bytes_in":1,"bytes_out":2,"packets_in":3,"packets_out":4,"errors_in":0,"errors_out":0,"netmask":null,"ipv4_mode":"none","gateway":null,"is_vlan":false,"vlan_id":null,"vlan_parent":null,"description":""}],"count":1}"#,
        ],
    );
    check(&request::Rejoin, r#"{"kind":"return"}"#, &[r#""tandem1.token""#]);
    let [raft, lease, api] = [7400, 7401, 8443].map(|port| ([192, 0, 2, 1], port).into());
    check(
        &request::ChangeAddresses { raft, lease, api },
        r#"{"kind":"change_addresses","raft":"192.0.2.1:7400","lease":"192.0.2.1:7401","api":"192.0.2.1:8443"}"#,
        &["null"],
    );
    check(&request::ClusterCa, r#"{"kind":"authority"}"#, &[r#"["certificate","key"]"#]);
}

#[test]
fn counter_requests_are_frozen() {
    let day = format!(r#"[5,"{}"]"#, "01020304".repeat(288));
    check(
        &Frame {
            group: GROUP,
            epoch: EPOCH,
            revision: REVISION,
            last: true,
            records: vec![record()],
        },
        r#"{"kind":"counters","group":1,"epoch":3,"revision":9,"last":true,"records":[[7,1,2,3,4,5,6]]}"#,
        &[
            r#"{"outcome":"kept","incarnation":5,"before":[[7,1,2,3,4,5,6]],"above":[]}"#,
            r#"{"outcome":"stale","epoch":4}"#,
        ],
    );
    check(
        &request::Traffic { session: SESSION },
        r#"{"kind":"traffic","session":7}"#,
        &["[7,1,2,3,4,5,6]"],
    );
    check(
        &request::LastCounts { sessions: vec![SESSION] },
        r#"{"kind":"last_counts","sessions":[7]}"#,
        &["[[7,1,2,3,4,5,6]]"],
    );
    check(
        &request::Echoes { echoes: vec![Echo(SESSION, Some(12)), Echo(SESSION, None)] },
        r#"{"kind":"echoes","echoes":[[7,12],[7,null]]}"#,
        &["null"],
    );
    check(
        &request::Line { name: "ann".into() },
        r#"{"kind":"line","name":"ann"}"#,
        &["null", &day],
    );
    check(
        &request::Lines { after: "ann".into() },
        r#"{"kind":"lines","after":"ann"}"#,
        &[&format!(r#"[["bob",{day}]]"#)],
    );
    let host = r#"{"port":1,"vlans":{"outer":7,"inner":0},"mac":"02:00:00:00:00:01"}"#;
    let line = format!(
        r#"{{"location":{{"session":9,"attachment":{host},"limit":"north"}},"first_probed_at":1,"last_probed_at":9,"results":[8,null],"run":{{"since":7,"length":3,"has_traffic":false}},"silences":[[2,3]],"busy_times":[80],"queueing":{{"at":4,"lowest_ms":8,"busy_ms":80}},"lowest":[1,8]}}"#
    );
    check(
        &request::ProbedLines { after: None },
        r#"{"kind":"probed_lines","after":null}"#,
        &[&format!(r#"[[{{"host":{host},"account":"ann"}},{line}]]"#)],
    );
}

#[test]
fn subscriber_requests_are_frozen() {
    check(
        &request::Forwarding { session: SESSION },
        r#"{"kind":"serving","session":7}"#,
        &[
            "null",
            r#"{"shaper":"cake","overhead":"docsis","forwarding":"fast","refused":2}"#,
            r#"{"shaper":null,"overhead":null,"forwarding":"fast","refused":0,"flow_limit":3}"#,
            r#"{"shaper":null,"overhead":null,"forwarding":"fast","refused":0,"limited_by":[null,{"limit":"pon","rate_bps":5}]}"#,
        ],
    );
    check(
        &request::LimitLoads,
        r#"{"kind":"limit_loads"}"#,
        &[
            r#"{"pon":[{"bytes":1,"dropped":2,"bps":3,"share_permille":1000},{"bytes":4,"dropped":5,"bps":6,"share_permille":700}]}"#,
        ],
    );
    check(
        &request::Refusals,
        r#"{"kind":"refused"}"#,
        &[
            r#"[{"at":1000,"times":2,"username":"ann","mac":"02:00:00:00:00:09","interface":"port1","circuit_id":"olt1","reason":"wrong password"}]"#,
        ],
    );
    check(
        &request::FlowExport,
        r#"{"kind":"flow_export"}"#,
        &[r#"{"since":1,"samples":2,"samples_lost":3,"failure":null,"collectors":[]}"#],
    );
    check(
        &request::RadiusServers,
        r#"{"kind":"radius"}"#,
        &[r#"[{"purpose":"accounting","address":"192.0.2.10:1813","up":true}]"#],
    );
    check(
        &request::PendingHosts { group: GROUP },
        r#"{"kind":"waiting","group":1}"#,
        &[
            r#"[{"address":"100.65.0.7","attachment":{"port":1,"vlans":{"outer":200,"inner":20},"mac":"02:00:00:00:00:09"},"first_seen":1000,"last_seen":2000}]"#,
        ],
    );
    check(
        &PendingHostsReport {
            group: GROUP,
            epoch: EPOCH,
            now: UnixMs(3000),
            sources: vec![host()],
        },
        r#"{"kind":"waiting_told","group":1,"epoch":3,"now":3000,"sources":[{"address":"100.65.0.7","attachment":{"port":1,"vlans":{"outer":200,"inner":20},"mac":"02:00:00:00:00:09"},"first_seen":1000,"last_seen":2000}]}"#,
        &["null"],
    );
    check(&MappingBatch::new(&[]), r#"{"kind":"mappings","mappings":""}"#, &["5"]);
}

#[test]
fn firewall_and_service_requests_are_frozen() {
    check(
        &request::RuleHits,
        r#"{"kind":"hits"}"#,
        &[r#"{"filter":{"r1":{"packets":1,"octets":60}},"nat":{}}"#],
    );
    check(
        &request::LoggedPackets { limit: 10 },
        r#"{"kind":"logged","limit":10}"#,
        &[
            r#"[{"at_ms":1000,"node":"n1","rule":"r1","action":"block","interface":"eth1","protocol":"udp","src_addr":"100.65.0.7","src_port":1,"dst_addr":"192.0.2.1","dst_port":53}]"#,
        ],
    );
    check(
        &request::Tunnel { name: "wg0".into() },
        r#"{"kind":"tunnel","name":"wg0"}"#,
        &[
            "null",
            r#"{"node":"n1","problem":null,"peers":[{"public_key":"k","endpoint":"192.0.2.1:51820","allowed_ips":"10.0.0.2/32","handshake_s_ago":3,"bytes_in":1,"bytes_out":2,"keepalive":25}]}"#,
        ],
    );
    check(
        &request::Ipsec,
        r#"{"kind":"ipsec"}"#,
        &[
            r#"{"t1":{"node":"n1","is_up":true,"problem":null,"cipher":"AES_GCM_16-128","spi":7,"bytes_in":1,"bytes_out":2}}"#,
        ],
    );
    check(
        &request::Services,
        r#"{"kind":"services"}"#,
        &[
            r#"[{"name":"dns","program":"unbound","package":"unbound","installed":true,"version":"1.17.1","enabled":true,"running":false,"restarts":1,"problem":"busy"}]"#,
        ],
    );
    check(
        &request::Routing,
        r#"{"kind":"routing"}"#,
        &[
            r#"{"neighbors":[{"protocol":"bgp","name":"192.0.2.1","state":"Established","is_up":true,"uptime_s":9,"remote_as":65000,"prefixes_received":1,"prefixes_sent":2}],"announced":[{"prefix":"203.0.113.0/24","group":"south","metric":16777213}],"rejected_routes":0,"warnings":[]}"#,
        ],
    );
    check(
        &request::RestartService { name: "dns".into() },
        r#"{"kind":"restart_service","name":"dns"}"#,
        &["null", "true"],
    );
}

#[test]
fn uplink_requests_are_frozen() {
    check(
        &request::UplinkStatus,
        r#"{"kind":"uplinks","about":"status"}"#,
        &[
            r#"{"node":"n1","gateways":{"a":{"state":"up","rtt_ms":1.5,"jitter_ms":0.5,"loss_pct":0.0,"probed_at":60,"problem":null}},"groups":{"g":["a"]},"problem":null}"#,
        ],
    );
    check(
        &request::UplinkHistory { id: "a".into(), window: SlaWindow::Week },
        r#"{"kind":"uplinks","about":{"history":["a","7d"]}}"#,
        &[
            r#"{"node":"n1","events":[{"at":60,"from":"up","to":"down","reason":"lost"}],"samples":[{"at":60,"samples":2,"rtt_avg":1.5,"rtt_p95":2.0,"rtt_p99":2.0,"jitter_avg":null,"loss_pct":0.0,"up_seconds":60}]}"#,
        ],
    );
    check(
        &request::UplinkProbe { id: "a".into() },
        r#"{"kind":"uplinks","about":{"probe":"a"}}"#,
        &[
            r#"{"state":"up","rtt_ms":1.5,"jitter_ms":0.5,"loss_pct":0.0,"probed_at":60,"problem":null}"#,
        ],
    );
    check(
        &request::UplinkFlows { preview: None },
        r#"{"kind":"uplinks","about":{"flows":null}}"#,
        &[
            r#"{"flows":[{"protocol":"udp","src":"100.65.0.7:1","dst":"192.0.2.1:53","bytes":60,"way":{"by":"policies.p","gateways":["a"],"fib_number":null}}],"count":1,"is_partial":false}"#,
        ],
    );
    check(
        &request::UplinkFlows { preview: Some(PreviewRequest { policies: BTreeMap::new() }) },
        r#"{"kind":"uplinks","about":{"flows":{"policies":{}}}}"#,
        &[r#"{"flows":[],"count":0,"is_partial":true}"#],
    );
}

#[test]
fn the_status_of_the_former_release_has_a_field_that_is_no_longer_read() {
    let json = r#"{"applied":9,"programmed":8,"open":{},"unfit":null,"octets":null,"reach":{"1":{"working":[1]}}}"#;
    assert_eq!(serde_json::from_str::<Status>(json).unwrap().applied, REVISION);
}

#[test]
fn fields_that_newer_builds_add_are_ignored() {
    for json in [r#"{"kind":"status","new":1}"#, r#"{"kind":"traffic","session":7,"new":1}"#] {
        assert!(serde_json::from_str::<Request>(json).is_ok(), "{json}");
    }
}

#[test]
fn error_texts_are_frozen() {
    let timeout = RequestError::Timeout { node: NodeId(2), timeout: Duration::from_millis(400) };
    assert_eq!(timeout.to_string(), "node 2 did not answer within 400 ms");
    let refused = RequestError::from(CallError::Refused("no such group".into()));
    assert_eq!(refused.to_string(), "no such group");
}

#[test]
fn hold_requests_are_frozen() {
    check(
        &request::ReleaseHold { group: GROUP, revision: REVISION },
        r#"{"kind":"release_hold","group":1,"revision":9}"#,
        &["9"],
    );
    check(
        &request::ExtendHold { group: GROUP, duration_s: 60, by: "admin".into() },
        r#"{"kind":"extend_hold","group":1,"duration_s":60,"by":"admin"}"#,
        &["null"],
    );
}

#[test]
fn billing_requests_are_frozen() {
    let (port, vlans, mac) =
        (model::PortId(1), model::Vlans::NONE, model::MacAddr([2, 0, 0, 0, 0, 9]));
    check(
        &request::ForgetReply { attachment: model::Attachment { port, vlans, mac }, address: None },
        r#"{"kind":"forget_reply","attachment":{"port":1,"vlans":{"outer":0,"inner":0},"mac":"02:00:00:00:00:09"},"address":null}"#,
        &["null"],
    );
    check(
        &request::ProbeSession {
            session: model::SessionId(7),
            reason: model::DownReason::Replaced,
        },
        r#"{"kind":"probe_session","session":7,"reason":"replaced"}"#,
        &["true", "false"],
    );
    check(
        &request::RadiusRelay { server: "192.0.2.10:1812".parse().unwrap(), payload: vec![1, 2] },
        r#"{"kind":"radius_relay","server":"192.0.2.10:1812","payload":[1,2]}"#,
        &["[2,2]", "null"],
    );
    check(
        &request::Assignments::new("192.0.2.7".parse().unwrap(), Some(80), None),
        r#"{"kind":"assignments","address":"192.0.2.7","port":80,"at":null}"#,
        &[r#"{"holders":[],"count":0,"known_since":null,"logged_since":5,"complete":true}"#],
    );
    let file = r#"{"start":5,"revision":6,"until":7,"bytes":8,"form":"copied"}"#;
    check(&request::AssignmentFiles, r#"{"kind":"assignment_files"}"#, &[&format!("[{file}]")]);
    check(
        &request::AssignmentBytes { file: serde_json::from_str(file).unwrap(), offset: 4 },
        &format!(r#"{{"kind":"assignment_bytes","file":{file},"offset":4}}"#),
        &[r#""AAEC""#],
    );
    check(
        &request::SubscriberEvents { after: "7.2".into(), until: Revision(9) },
        r#"{"kind":"subscriber_events","after":"7.2","until":9}"#,
        &["[]"],
    );
}

#[test]
fn ids_acme_and_migration_requests_are_frozen() {
    let tokens = [("t".to_owned(), "k".to_owned())].into();
    check(
        &request::AcmeChallenges { certificate: "a".into(), revision: model::Revision(7), tokens },
        r#"{"kind":"acme_challenges","certificate":"a","revision":7,"tokens":{"t":"k"}}"#,
        &["null"],
    );
    check(
        &request::IdsStatus,
        r#"{"kind":"ids_status"}"#,
        &[
            r#"{"running":true,"uptime_s":1,"loaded_rules":2,"failed_rules":3,"packets":4,"flows":5,"reassembly_bytes":6,"alerts_skipped":7}"#,
        ],
    );
    let query = status::ids::RuleQuery { sid: Some(7), ..Default::default() };
    check(&query, r#"{"kind":"ids_rules","sid":7}"#, &[r#"{"total":0,"rules":[]}"#]);
    check(&request::IdsReload, r#"{"kind":"ids_reload"}"#, &["null"]);
    check(
        &request::UplinkMigrate { policy: "a".into() },
        r#"{"kind":"uplinks","about":{"migrate":"a"}}"#,
        &["3"],
    );
}

#[test]
fn troubleshooting_requests_are_frozen() {
    let event =
        r#"{"at_ms":5,"node":"","direction":"in","protocol":"LCP","peer":"p","message":"m"}"#;
    check(
        &request::Trace { id: 1, name: "ann".into(), is_last: false },
        r#"{"kind":"trace","id":1,"name":"ann","is_last":false}"#,
        &[&format!("[{event}]")],
    );
    check(
        &request::Capture { id: 1, name: "ann".into(), snap_bytes: 64, is_last: true },
        r#"{"kind":"capture","id":1,"name":"ann","snap_bytes":64,"is_last":true}"#,
        &[r#"{"packets":[{"at_us":5,"is_sent":true,"length":60,"bytes":"AQI="}],"missed":2}"#],
    );
    let (username, password) = ("ann".into(), model::Secret::new("x"));
    check(
        &status::trace::RadiusTestRequest { server: Some("a".into()), username, password },
        r#"{"kind":"radius_test","server":"a","username":"ann","password":"x"}"#,
        &[r#"{"outcome":"no_response","remarks":["r"],"exchange":[]}"#],
    );
}
