//! Freezes the node-to-node JSON of release 0.2.0. Nodes of different builds share a cluster during a rolling upgrade,
//! so these strings must never change.

use super::counters::{Ack, Record};
use super::pending_hosts::PendingHost;
use super::{Candidate, Failover, Request, Status};
use crate::subscribers::access::Refused;
use crate::subscribers::forwarding_status::ForwardingStatus;
use crate::subscribers::line_history::Day;
use api::types::FieldError;
use api::types::firewall::LoggedPacket;
use api::types::interface::InterfaceDetailList;
use api::types::radius::RadiusServerStatus;
use api::types::service::ServiceInfo;
use api::types::uplinks::{GatewayHealth, GatewayHistory, NodeUplinks, UplinkFlowList};
use api::types::vpn::{IpsecState, TunnelStatus};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// Asserts that `json` decodes as `T` and encodes back to the same bytes.
#[track_caller]
fn round_trip<T: Serialize + DeserializeOwned>(json: &str) {
    let value: T = serde_json::from_str(json).unwrap_or_else(|error| panic!("{json}: {error}"));
    assert_eq!(serde_json::to_string(&value).unwrap(), json);
}

#[test]
fn ownership_requests_are_frozen() {
    round_trip::<Request>(r#"{"kind":"candidate","group":1,"revision":9}"#);
    round_trip::<Candidate>(r#"{"programmed":9,"refusal":null,"last_resort":false,"fit_ms":500}"#);
    round_trip::<Candidate>(r#"{"programmed":8,"refusal":"slow","last_resort":true,"fit_ms":0}"#);
    round_trip::<Request>(r#"{"kind":"failover","group":1,"to":2,"reason":"drained"}"#);
    round_trip::<Failover>(r#"{"from":1,"to":2,"epoch":3}"#);
    round_trip::<Failover>(r#"{"from":null,"to":2,"epoch":1}"#);
    round_trip::<Request>(r#"{"kind":"status"}"#);
    round_trip::<Status>(
        r#"{"applied":9,"programmed":8,"open":{"1":3},"unfit":"slow","octets":[10,20]}"#,
    );
    round_trip::<Status>(r#"{"applied":9,"programmed":null,"open":{},"unfit":null,"octets":null}"#);
    round_trip::<Request>(r#"{"kind":"recheck"}"#);
    round_trip::<()>("null");
}

#[test]
fn management_requests_are_frozen() {
    round_trip::<Request>(r#"{"kind":"dry_run","tree":{"system":{}},"revision":9}"#);
    round_trip::<Vec<FieldError>>("[]");
    round_trip::<Vec<FieldError>>(r#"[{"path":"system.name","message":"too long"}]"#);
    round_trip::<Request>(r#"{"kind":"try_changes","changes":[],"version":4,"revision":9}"#);
    round_trip::<Option<Vec<FieldError>>>("null");
    round_trip::<Option<Vec<FieldError>>>(r#"[{"path":"system.name","message":"too long"}]"#);
    round_trip::<Request>(r#"{"kind":"interfaces"}"#);
    round_trip::<InterfaceDetailList>(
        r#"{"node":"n1","interfaces":[{"name":"eth1","index":2,"role":"access","port":1,"group":"g1","status":"up","mac":"02:00:00:00:00:01","mtu":1508,"ipv4":null,"ipv6":null,"addresses":[],"bytes_in":1,"bytes_out":2,"packets_in":3,"packets_out":4,"errors_in":0,"errors_out":0,"netmask":null,"ipv4_mode":"none","gateway":null,"is_vlan":false,"vlan_id":null,"vlan_parent":null,"description":""}],"count":1}"#,
    );
    round_trip::<Request>(r#"{"kind":"return"}"#);
    round_trip::<String>(r#""tandem1.token""#);
    round_trip::<Request>(r#"{"kind":"authority"}"#);
    round_trip::<(String, String)>(r#"["certificate","key"]"#);
}

#[test]
fn counter_requests_are_frozen() {
    let day = format!(r#"[5,"{}"]"#, "01020304".repeat(288));
    round_trip::<Request>(
        r#"{"kind":"counters","group":1,"epoch":3,"revision":9,"last":true,"records":[[7,1,2,3,4,5,6]]}"#,
    );
    round_trip::<Ack>(
        r#"{"outcome":"kept","incarnation":5,"before":[[7,1,2,3,4,5,6]],"above":[]}"#,
    );
    round_trip::<Ack>(r#"{"outcome":"stale","epoch":4}"#);
    round_trip::<Request>(r#"{"kind":"traffic","session":7}"#);
    round_trip::<Record>("[7,1,2,3,4,5,6]");
    round_trip::<Request>(r#"{"kind":"last_counts","sessions":[7]}"#);
    round_trip::<Vec<Record>>("[[7,1,2,3,4,5,6]]");
    round_trip::<Request>(r#"{"kind":"echoes","echoes":[[7,12],[7,null]]}"#);
    round_trip::<()>("null");
    round_trip::<Request>(r#"{"kind":"line","name":"ann"}"#);
    round_trip::<Option<Day>>("null");
    round_trip::<Option<Day>>(&day);
    round_trip::<Request>(r#"{"kind":"lines","after":"ann"}"#);
    round_trip::<Vec<(String, Day)>>(&format!(r#"[["bob",{day}]]"#));
}

#[test]
fn subscriber_requests_are_frozen() {
    round_trip::<Request>(r#"{"kind":"serving","session":7}"#);
    round_trip::<Option<ForwardingStatus>>("null");
    round_trip::<Option<ForwardingStatus>>(
        r#"{"shaper":"cake","overhead":"docsis","forwarding":"fast","refused":2}"#,
    );
    round_trip::<Request>(r#"{"kind":"refused"}"#);
    round_trip::<Vec<Refused>>(
        r#"[{"at":1000,"times":2,"username":"ann","mac":"02:00:00:00:00:09","interface":"port1","circuit_id":"olt1","reason":"wrong password"}]"#,
    );
    round_trip::<Request>(r#"{"kind":"radius"}"#);
    round_trip::<Vec<RadiusServerStatus>>(
        r#"[{"purpose":"accounting","address":"192.0.2.10:1813","up":true}]"#,
    );
    round_trip::<Request>(r#"{"kind":"waiting","group":1}"#);
    round_trip::<Vec<PendingHost>>(
        r#"[{"address":"100.65.0.7","attachment":{"port":1,"vlans":{"outer":200,"inner":20},"mac":"02:00:00:00:00:09"},"first_seen":1000,"last_seen":2000}]"#,
    );
    round_trip::<Request>(
        r#"{"kind":"waiting_told","group":1,"epoch":3,"now":3000,"sources":[{"address":"100.65.0.7","attachment":{"port":1,"vlans":{"outer":200,"inner":20},"mac":"02:00:00:00:00:09"},"first_seen":1000,"last_seen":2000}]}"#,
    );
    round_trip::<()>("null");
    round_trip::<Request>(r#"{"kind":"mappings","mappings":""}"#);
    round_trip::<u64>("5");
}

#[test]
fn firewall_and_service_requests_are_frozen() {
    round_trip::<Request>(r#"{"kind":"hits"}"#);
    round_trip::<dataplane::RuleHits>(r#"{"filter":{"r1":{"packets":1,"octets":60}},"nat":{}}"#);
    round_trip::<Request>(r#"{"kind":"logged","limit":10}"#);
    round_trip::<Vec<LoggedPacket>>(
        r#"[{"at_ms":1000,"node":"n1","rule":"r1","action":"block","interface":"eth1","protocol":"udp","src_addr":"100.65.0.7","src_port":1,"dst_addr":"192.0.2.1","dst_port":53}]"#,
    );
    round_trip::<Request>(r#"{"kind":"tunnel","name":"wg0"}"#);
    round_trip::<Option<TunnelStatus>>("null");
    round_trip::<Option<TunnelStatus>>(
        r#"{"node":"n1","problem":null,"peers":[{"public_key":"k","endpoint":"192.0.2.1:51820","allowed_ips":"10.0.0.2/32","handshake_s_ago":3,"bytes_in":1,"bytes_out":2,"keepalive":25}]}"#,
    );
    round_trip::<Request>(r#"{"kind":"ipsec"}"#);
    round_trip::<BTreeMap<String, IpsecState>>(
        r#"{"t1":{"node":"n1","is_up":true,"problem":null,"cipher":"AES_GCM_16-128","spi":7,"bytes_in":1,"bytes_out":2}}"#,
    );
    round_trip::<Request>(r#"{"kind":"services"}"#);
    round_trip::<Vec<ServiceInfo>>(
        r#"[{"name":"dns","program":"unbound","package":"unbound","installed":true,"version":"1.17.1","enabled":true,"running":false,"restarts":1,"problem":"busy"}]"#,
    );
    round_trip::<Request>(r#"{"kind":"restart_service","name":"dns"}"#);
    round_trip::<Option<bool>>("null");
    round_trip::<Option<bool>>("true");
}

#[test]
fn uplink_requests_are_frozen() {
    round_trip::<Request>(r#"{"kind":"uplinks","about":"status"}"#);
    round_trip::<NodeUplinks>(
        r#"{"node":"n1","gateways":{"a":{"state":"up","rtt_ms":1.5,"jitter_ms":0.5,"loss_pct":0.0,"probed_at":60,"problem":null}},"groups":{"g":["a"]},"problem":null}"#,
    );
    round_trip::<Request>(r#"{"kind":"uplinks","about":{"history":["a","7d"]}}"#);
    round_trip::<GatewayHistory>(
        r#"{"node":"n1","events":[{"at":60,"from":"up","to":"down","reason":"lost"}],"samples":[{"at":60,"samples":2,"rtt_avg":1.5,"rtt_p95":2.0,"rtt_p99":2.0,"jitter_avg":null,"loss_pct":0.0,"up_seconds":60}]}"#,
    );
    round_trip::<Request>(r#"{"kind":"uplinks","about":{"probe":"a"}}"#);
    round_trip::<GatewayHealth>(
        r#"{"state":"up","rtt_ms":1.5,"jitter_ms":0.5,"loss_pct":0.0,"probed_at":60,"problem":null}"#,
    );
    round_trip::<Request>(r#"{"kind":"uplinks","about":{"flows":null}}"#);
    round_trip::<UplinkFlowList>(
        r#"{"flows":[{"protocol":"udp","src":"100.65.0.7:1","dst":"192.0.2.1:53","bytes":60,"way":{"by":"policies.p","gateways":["a"],"fib_number":null}}],"count":1,"is_partial":false}"#,
    );
    round_trip::<Request>(r#"{"kind":"uplinks","about":{"flows":{"policies":{}}}}"#);
    round_trip::<UplinkFlowList>(r#"{"flows":[],"count":0,"is_partial":true}"#);
}

#[test]
fn fields_that_older_builds_omit_have_defaults() {
    let request: Request =
        serde_json::from_str(r#"{"kind":"failover","group":1,"to":null}"#).unwrap();
    let want = r#"{"kind":"failover","group":1,"to":null,"reason":"operator"}"#;
    assert_eq!(serde_json::to_string(&request).unwrap(), want);
    let candidate: Candidate = serde_json::from_str(r#"{"programmed":9,"refusal":null}"#).unwrap();
    assert_eq!((candidate.last_resort, candidate.eligible_ms), (false, 0));
    let status: Status =
        serde_json::from_str(r#"{"applied":9,"programmed":null,"open":{}}"#).unwrap();
    assert_eq!((status.ineligible, status.bytes), (None, None));
}

#[test]
fn fields_that_newer_builds_add_are_ignored() {
    for json in [r#"{"kind":"status","new":1}"#, r#"{"kind":"traffic","session":7,"new":1}"#] {
        assert!(serde_json::from_str::<Request>(json).is_ok(), "{json}");
    }
}
