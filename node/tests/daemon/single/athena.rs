//! Checks every operation of AthenaBNG's reference on a running node: required role and response format.

use crate::support::site::Site;
use serde_json::{Value, json};

/// The callers that an operation allows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    /// Anyone, without a credential.
    Open,
    /// Any logged-in user.
    Any,
    /// Administrators only; an operator may only read.
    Admin,
}

/// Method, path below `/api/v1`, body, required access, and response format: the keys of `data`, or `list: keys of its
/// items`. `ID` stands for a session id and `HOOK` for a webhook id.
type Row = (&'static str, &'static str, fn() -> Value, Access, &'static str);

const SESSION: &str = "id session_type state username mac_address ip_address gateway access_interface ppp_interface \
    rate_down_bps rate_up_bps overhead_profile vrf_steered acct_session_id started_at bytes_in bytes_out packets_in packets_out";

const NONE: fn() -> Value = || Value::Null;

/// Ordered so that all succeed. Login, the event stream and `/metrics` have other formats and are tested separately.
const ROWS: [Row; 29] = [
    ("GET", "health", NONE, Access::Open, "status uptime_s sessions"),
    (
        "GET",
        "subscribers",
        NONE,
        Access::Any,
        "sessions: id type username ip_address interface rate_down rate_up state started_at",
    ),
    ("GET", "subscribers?type=pppoe", NONE, Access::Any, "sessions: id type"),
    ("GET", "subscribers/summary", NONE, Access::Any, "total pppoe dhcp"),
    ("GET", "subscribers/ID", NONE, Access::Any, SESSION),
    (
        "PUT",
        "subscribers/ID/rate",
        || json!({ "rate_down": 5_000_000, "rate_up": 1_000_000 }),
        Access::Admin,
        "id rate_down rate_up",
    ),
    ("GET", "system/version", NONE, Access::Any, "version"),
    ("GET", "system/health", NONE, Access::Any, "status uptime_s sessions"),
    ("GET", "system/config", NONE, Access::Any, "config version"),
    (
        "POST",
        "system/config/set",
        || json!({ "path": "system.name", "value": "south" }),
        Access::Admin,
        "changes: path",
    ),
    ("GET", "system/config/compare", NONE, Access::Any, "changes: path"),
    (
        "POST",
        "system/config/commit",
        || json!({ "comment": "a name" }),
        Access::Admin,
        "version changes count",
    ),
    (
        "POST",
        "system/config/delete",
        || json!({ "path": "system.name" }),
        Access::Admin,
        "changes: path",
    ),
    ("POST", "system/config/discard", NONE, Access::Admin, "count"),
    ("POST", "system/config/rollback", || json!({}), Access::Admin, "changes: path"),
    ("GET", "interfaces", NONE, Access::Any, "interfaces: name status"),
    ("GET", "interfaces/vlans", NONE, Access::Any, "vlans: name outer inner"),
    ("GET", "qos", NONE, Access::Any, "sessions: id rate_down rate_up overhead_profile"),
    ("GET", "qos/profiles", NONE, Access::Any, "profiles: name overhead mpu"),
    ("GET", "routing/bgp/summary", NONE, Access::Any, "neighbors: address remote_as state"),
    ("GET", "routing/routes", NONE, Access::Any, "routes: destination"),
    ("GET", "cgnat/sessions", NONE, Access::Any, "sessions: id public_ip"),
    ("GET", "cgnat/stats", NONE, Access::Any, "cgnat public"),
    ("GET", "demux/config", NONE, Access::Any, "profiles: name trunk_interface services"),
    ("GET", "demux/state", NONE, Access::Any, "interfaces: name"),
    (
        "POST",
        "webhooks",
        || json!({ "url": "https://crm.example.net/x", "events": ["session.up", "session.down"] }),
        Access::Admin,
        "id url events",
    ),
    ("GET", "webhooks", NONE, Access::Any, "webhooks: id url events"),
    ("DELETE", "webhooks/HOOK", NONE, Access::Admin, "id"),
    ("DELETE", "subscribers/ID", NONE, Access::Admin, "id"),
];

/// Checks the envelope and the keys that the reference lists.
fn check_shape(row: &str, body: &Value, shape: &str) {
    assert_eq!(body["status"], "ok", "{row}: {body}");
    let data = body["data"].as_object().unwrap_or_else(|| panic!("{row}: {body}"));
    let Some((list, keys)) = shape.split_once(": ") else {
        for key in shape.split_whitespace() {
            assert!(data.contains_key(key), "{row} lacks {key}: {body}");
        }
        return;
    };
    let items = data[list].as_array().unwrap_or_else(|| panic!("{row}: {body}"));
    assert_eq!(data["count"], items.len(), "{row}: {body}");
    for item in items {
        for key in keys.split(' ') {
            assert!(item.get(key).is_some(), "{row}: an item lacks {key}: {item}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_of_the_reference_has_the_documented_access_and_format() {
    let site = Site::start(&[]).await;
    let admin = site.token("admin", "tandem-dev").await;
    let oli = json!({ "username": "oli", "password": "battery staple", "role": "operator" });
    assert_eq!(site.call(&admin, "POST", "auth/users", &[], &oli).await.status, 201);
    let operator = site.token("oli", "battery staple").await;
    let sessions = site.call(&admin, "GET", "subscribers", &[], &Value::Null).await.body;
    let id = sessions["data"]["sessions"][0]["id"].to_string();
    let mut hook = String::new();
    for (method, path, body, access, shape) in ROWS {
        let row = format!("{method} {path}");
        let path = path.replace("ID", &id).replace("HOOK", &hook);
        let call = async |token| site.call(token, method, &path, &[], &body()).await;
        let anonymous = call("").await;
        if access == Access::Open {
            check_shape(&row, &anonymous.body, shape);
            continue;
        }
        let detail = &anonymous.body["detail"];
        assert_eq!((anonymous.status, detail), (401, &json!("Could not validate credentials")));
        let as_operator = call(&operator).await;
        if access == Access::Any {
            assert_eq!(as_operator.status, 200, "{row}: {}", as_operator.body);
            check_shape(&row, &as_operator.body, shape);
        } else {
            let detail = &as_operator.body["detail"];
            assert_eq!((as_operator.status, detail), (403, &json!("Admin role required")), "{row}");
        }
        let done = call(&admin).await;
        assert_eq!(done.status, 200, "{row}: {}", done.body);
        check_shape(&row, &done.body, shape);
        if row == "POST webhooks" {
            hook = done.body["data"]["id"].as_str().unwrap().to_owned();
            assert!(hook.len() == 8 && hook.bytes().all(|b| b.is_ascii_hexdigit()), "{hook}");
        }
    }
    // The deleted objects now return 404 in the error envelope.
    for (method, path) in [
        ("GET", format!("subscribers/{id}")),
        ("DELETE", format!("subscribers/{id}")),
        ("DELETE", format!("webhooks/{hook}")),
    ] {
        let gone = site.call(&admin, method, &path, &[], &Value::Null).await;
        assert_eq!((gone.status, &gone.body["status"]), (404, &json!("error")), "{method} {path}");
        assert!(gone.body["message"].is_string(), "{}", gone.body);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_without_an_envelope_match_the_reference() {
    let site = Site::start(&[]).await;
    let login = |password: &str| json!({ "username": "admin", "password": password });
    let tokens = site.call("", "POST", "auth/login", &[], &login("tandem-dev")).await;
    assert_eq!((tokens.status, &tokens.body["token_type"]), (200, &json!("bearer")));
    let admin = tokens.body["access_token"].as_str().unwrap();
    let refused = site.call("", "POST", "auth/login", &[], &login("guess")).await;
    assert!(refused.status == 401 && refused.body["detail"].is_string(), "{}", refused.body);

    let metrics = site.http.get(format!("{}/metrics", site.url)).send().await.unwrap();
    assert_eq!(metrics.status(), 200);
    assert!(metrics.text().await.unwrap().contains("tandem_sessions"));

    let stream = format!("{}/api/v1/events/subscribers", site.url);
    assert_eq!(site.http.get(&stream).send().await.unwrap().status(), 401);
    let events = site.http.get(&stream).bearer_auth(admin).send().await.unwrap();
    let kind = events.headers()["content-type"].to_str().unwrap().to_owned();
    assert_eq!((events.status().as_u16(), kind.as_str()), (200, "text/event-stream"));

    let by_interface = "subscribers/disconnect-by-interface";
    let port = json!({ "interface": "port1" });
    let ended = site.call(admin, "POST", by_interface, &[], &port).await.body;
    assert_eq!(ended["data"]["count"], ended["data"]["ids"].as_array().unwrap().len(), "{ended}");
    let left = site.call(admin, "GET", "subscribers/summary", &[], &Value::Null).await.body;
    assert_eq!(left["data"]["total"], 0, "{left}");
}
