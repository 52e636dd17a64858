//! Output for states that simulated subscribers do not produce, such as dead letters and IPv6 details.

use crate::mock::MockServer;
use crate::site::assert_output;
use serde_json::json;

const SAMPLE_TIME: u64 = 1_700_000_000;

/// Commands and their expected output for the mock responses below.
const ROWS: &[(&[&str], &str)] = &[
        (
            &["radius", "status"],
            "
NODE  PURPOSE     SERVER           STATE
bng1  accounting  192.0.2.10:1813  down
bng2  -           -                the node does not respond
2 accounting records queued, the oldest since 2023-11-14T22:13:20Z",
        ),
        (
            &["webhook", "list"],
            "
ID        URL                        EVENTS      CURSOR  DEAD LETTERS  FAILING SINCE         ERROR
a1b2c3d4  https://crm.example.net/x  session.up  40      1             2023-11-14T22:13:20Z  answered 500",
        ),
        (
            &["webhook", "dead-letters", "--limit", "1"],
            "
ID   WEBHOOK   GIVEN UP              TRIES  EVENT  SESSION  ERROR
7-1  a1b2c3d4  2023-11-14T22:13:20Z  9      -      -        answered 500
more: --before 7-1",
        ),
        (
            &["user", "list"],
            "
USER  ROLE    ENABLED  2FA  ADDED                 LOGIN
tom   viewer  yes      yes  2023-11-14T22:13:20Z  local",
        ),
        (
            &["policy", "waiting"],
            "
ADDRESS      MAC                INTERFACE  GROUP  FIRST SEEN            LAST SEEN
172.16.0.50  02:00:00:00:00:50  port1.200  south  2023-11-14T22:13:20Z  2023-11-14T22:14:20Z",
        ),
        (&["webhook", "dismiss", "7-1"], "dead letter 7-1 deleted"),
        (
            &["--json", "webhook", "dismiss", "7-1"],
            r#"{"data":{"id":"7-1"},"status":"ok"}"#,
        ),
    ];

#[tokio::test(flavor = "multi_thread")]
async fn tables_of_rare_states_are_as_documented() {
    let server = json!({ "purpose": "accounting", "address": "192.0.2.10:1813", "up": false });
    let radius = json!({
        "login": "local", "waiting": 2, "oldest_at": SAMPLE_TIME, "lost": 0,
        "nodes": [{ "node": "bng1", "servers": [server] }, { "node": "bng2" }]
    });
    let hook = json!({
        "id": "a1b2c3d4", "url": "https://crm.example.net/x", "events": ["session.up"],
        "created_by": "ann", "created_at": SAMPLE_TIME, "cursor": "40", "dead_letters": 1,
        "failing": { "since": SAMPLE_TIME, "error": "answered 500" }
    });
    let letter = json!({
        "id": "7-1", "webhook": "a1b2c3d4", "at": SAMPLE_TIME, "attempts": 9, "error": "answered 500"
    });
    let user = json!({
        "id": "tom", "username": "tom", "role": "viewer", "role_id": "viewer", "enabled": true,
        "totp_enabled": true, "auth_provider": "local", "created_at": SAMPLE_TIME, "revision": 7
    });
    let source = json!({
        "ip_address": "172.16.0.50", "mac_address": "02:00:00:00:00:50", "interface": "port1.200",
        "group": "south", "first_seen": SAMPLE_TIME, "last_seen": SAMPLE_TIME + 60
    });
    let (site, _) = MockServer::start([
        ("GET radius/status", radius),
        ("GET webhooks", json!({ "webhooks": [hook], "count": 1 })),
        (
            "GET webhooks/dead-letters?limit=1",
            json!({ "dead_letters": [letter], "count": 1, "next": "7-1" }),
        ),
        ("DELETE webhooks/dead-letters/7-1", json!({ "id": "7-1" })),
        ("GET auth/users", json!({ "users": [user], "count": 1 })),
        ("GET policy/waiting", json!({ "sources": [source], "count": 1 })),
    ])
    .await;
    for (args, want) in ROWS {
        assert_output(&site.ok(args), want);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn session_details_include_circuit_id_and_ipv6() {
    let ipv6 = json!({
        "link": "2001:db8:100:2::/64", "address": null, "delegated": "2001:db8:7002::/56",
        "lease_expires_at": SAMPLE_TIME + 3600, "link_local": null
    });
    let (site, _) = MockServer::start([(
        "GET subscribers/2",
        json!({
            "id": 2, "session_type": "DHCP", "state": "active", "username": "02:00:00:00:00:02",
            "mac_address": "02:00:00:00:00:02", "ip_address": "100.64.0.2",
            "gateway": "100.64.0.254", "access_interface": "port1.100.2", "ppp_interface": null,
            "rate_down_bps": 100_000_000, "rate_up_bps": 20_000_000, "shaper": "policer",
            "forwarding": "fast", "overhead_profile": null, "vrf_steered": false,
            "acct_session_id": "tandem-1700000000-2", "started_at": SAMPLE_TIME, "bytes_in": 1_234_567,
            "bytes_out": 7_654_321, "packets_in": 1000, "packets_out": 6000, "group": "south",
            "node": "bng1", "pool": "res", "vlan_outer": 100, "vlan_inner": 2,
            "pppoe_session_id": null, "lease_expires_at": SAMPLE_TIME + 3600, "hostname": "router",
            "circuit_id": "olt1 0/3/2", "ipv6": ipv6, "created_revision": 12,
            "nat": { "public": "203.0.113.1", "first_port": 1024, "last_port": 2047 },
            "modified_revision": 22
        }),
    )])
    .await;
    assert_output(
        &site.ok(&["session", "show", "2"]),
        "
id               2
type             DHCP
state            active
user             02:00:00:00:00:02
address          100.64.0.2
gateway          100.64.0.254
pool             res
nat              203.0.113.1 ports 1024-2047
mac              02:00:00:00:00:02
interface        port1.100.2
vlans            100.2
group            south
node             bng1
rate             100M down, 20M up
shaper           policer
forwarding       fast
from subscriber  1234567 bytes, 1000 packets
to subscriber    7654321 bytes, 6000 packets
since            2023-11-14T22:13:20Z
accounting id    tandem-1700000000-2
lease until      2023-11-14T23:13:20Z
host name        router
circuit id       olt1 0/3/2
ipv6 link        2001:db8:100:2::/64
ipv6 address     -
ipv6 delegated   2001:db8:7002::/56
ipv6 until       2023-11-14T23:13:20Z
revision         22 (created at 12)",
    );
}
