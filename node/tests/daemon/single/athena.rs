//! Every row of AthenaBNG's reference, asked of a running node with sessions: who may, and what the answer looks like.

use crate::support::site::Site;
use serde_json::{Value, json};

/// Who may do it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum May {
    /// Everybody, without a credential.
    Open,
    /// Everybody who is logged in.
    Any,
    /// Administrators; an operator only reads.
    Admin,
}

/// Method, path below `/api/v1`, body, who may, and the answer: keys of `data`, or `list: keys of its items`. `ID` is a
/// session, `HOOK` a webhook.
type Row = (&'static str, &'static str, fn() -> Value, May, &'static str);

const SESSION: &str = "id session_type state username mac_address ip_address gateway access_interface ppp_interface \
    rate_down_bps rate_up_bps overhead_profile vrf_steered acct_session_id started_at bytes_in bytes_out packets_in packets_out";

const NONE: fn() -> Value = || Value::Null;

/// In an order in which all succeed. The login, the stream and `/metrics` have answers of their own.
const ROWS: [Row; 29] = [
    ("GET", "health", NONE, May::Open, "status uptime_s sessions"),
    (
        "GET",
        "subscribers",
        NONE,
        May::Any,
        "sessions: id type username ip_address interface rate_down rate_up state started_at",
    ),
    ("GET", "subscribers?type=pppoe", NONE, May::Any, "sessions: id type"),
    ("GET", "subscribers/summary", NONE, May::Any, "total pppoe dhcp"),
    ("GET", "subscribers/ID", NONE, May::Any, SESSION),
    (
        "PUT",
        "subscribers/ID/rate",
        || json!({ "rate_down": 5_000_000, "rate_up": 1_000_000 }),
        May::Admin,
        "id rate_down rate_up",
    ),
    ("GET", "system/version", NONE, May::Any, "version"),
    ("GET", "system/health", NONE, May::Any, "status uptime_s sessions"),
    ("GET", "system/config", NONE, May::Any, "config version"),
    (
        "POST",
        "system/config/set",
        || json!({ "path": "system.name", "value": "south" }),
        May::Admin,
        "changes: path",
    ),
    ("GET", "system/config/compare", NONE, May::Any, "changes: path"),
    (
        "POST",
        "system/config/commit",
        || json!({ "comment": "a name" }),
        May::Admin,
        "version changes count",
    ),
    (
        "POST",
        "system/config/delete",
        || json!({ "path": "system.name" }),
        May::Admin,
        "changes: path",
    ),
    ("POST", "system/config/discard", NONE, May::Admin, "count"),
    ("POST", "system/config/rollback", || json!({}), May::Admin, "changes: path"),
    ("GET", "interfaces", NONE, May::Any, "interfaces: name status"),
    ("GET", "interfaces/vlans", NONE, May::Any, "vlans: name outer inner"),
    ("GET", "qos", NONE, May::Any, "sessions: id rate_down rate_up overhead_profile"),
    ("GET", "qos/profiles", NONE, May::Any, "profiles: name overhead mpu"),
    ("GET", "routing/bgp/summary", NONE, May::Any, "neighbors: address remote_as state"),
    ("GET", "routing/routes", NONE, May::Any, "routes: destination"),
    ("GET", "cgnat/sessions", NONE, May::Any, "sessions: id public_ip"),
    ("GET", "cgnat/stats", NONE, May::Any, "cgnat public"),
    ("GET", "demux/config", NONE, May::Any, "profiles: name trunk_interface services"),
    ("GET", "demux/state", NONE, May::Any, "interfaces: name"),
    (
        "POST",
        "webhooks",
        || json!({ "url": "https://crm.example.net/x", "events": ["session.up", "session.down"] }),
        May::Admin,
        "id url events",
    ),
    ("GET", "webhooks", NONE, May::Any, "webhooks: id url events"),
    ("DELETE", "webhooks/HOOK", NONE, May::Admin, "id"),
    ("DELETE", "subscribers/ID", NONE, May::Admin, "id"),
];

/// Checks the envelope and what the reference names in it.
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
async fn every_row_of_the_reference_answers_as_it_says_and_to_whom_it_says() {
    let site = Site::start(&[]).await;
    let admin = site.token("admin", "tandem-dev").await;
    let oli = json!({ "username": "oli", "password": "battery staple", "role": "operator" });
    assert_eq!(site.ask(&admin, "POST", "auth/users", &[], &oli).await.status, 201);
    let operator = site.token("oli", "battery staple").await;
    let sessions = site.ask(&admin, "GET", "subscribers", &[], &Value::Null).await.body;
    let id = sessions["data"]["sessions"][0]["id"].to_string();
    let mut hook = String::new();
    for (method, path, body, may, shape) in ROWS {
        let row = format!("{method} {path}");
        let path = path.replace("ID", &id).replace("HOOK", &hook);
        let ask = async |token| site.ask(token, method, &path, &[], &body()).await;
        let stranger = ask("").await;
        if may == May::Open {
            check_shape(&row, &stranger.body, shape);
            continue;
        }
        let detail = &stranger.body["detail"];
        assert_eq!((stranger.status, detail), (401, &json!("Could not validate credentials")));
        let looked = ask(&operator).await;
        if may == May::Any {
            assert_eq!(looked.status, 200, "{row}: {}", looked.body);
            check_shape(&row, &looked.body, shape);
        } else {
            let detail = &looked.body["detail"];
            assert_eq!((looked.status, detail), (403, &json!("Admin role required")), "{row}");
        }
        let done = ask(&admin).await;
        assert_eq!(done.status, 200, "{row}: {}", done.body);
        check_shape(&row, &done.body, shape);
        if row == "POST webhooks" {
            hook = done.body["data"]["id"].as_str().unwrap().to_owned();
            assert!(hook.len() == 8 && hook.bytes().all(|b| b.is_ascii_hexdigit()), "{hook}");
        }
    }
    // Each of them is gone now, and says so in the other envelope.
    for (method, path) in [
        ("GET", format!("subscribers/{id}")),
        ("DELETE", format!("subscribers/{id}")),
        ("DELETE", format!("webhooks/{hook}")),
    ] {
        let gone = site.ask(&admin, method, &path, &[], &Value::Null).await;
        assert_eq!((gone.status, &gone.body["status"]), (404, &json!("error")), "{method} {path}");
        assert!(gone.body["message"].is_string(), "{}", gone.body);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_has_no_envelope_answers_as_the_reference_says() {
    let site = Site::start(&[]).await;
    let login = |password: &str| json!({ "username": "admin", "password": password });
    let tokens = site.ask("", "POST", "auth/login", &[], &login("tandem-dev")).await;
    assert_eq!((tokens.status, &tokens.body["token_type"]), (200, &json!("bearer")));
    let admin = tokens.body["access_token"].as_str().unwrap();
    let refused = site.ask("", "POST", "auth/login", &[], &login("guess")).await;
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
    let ended = site.ask(admin, "POST", by_interface, &[], &port).await.body;
    assert_eq!(ended["data"]["count"], ended["data"]["ids"].as_array().unwrap().len(), "{ended}");
    let left = site.ask(admin, "GET", "subscribers/summary", &[], &Value::Null).await.body;
    assert_eq!(left["data"]["total"], 0, "{left}");
}
