//! The AiFw dialect on the main API listener: every path of AiFw's reference, and the fields that its clients read.

use crate::support::site::Site;
use futures::future::join_all;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// Method and path of every operation in AiFw's reference.
pub(crate) const ROWS: &str = include_str!("aifw.txt");
/// Timeout for a condition to become true.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Replaces every parameter of a path with `with`.
pub(crate) fn filled(path: &str, with: &str) -> String {
    let parts = path.split('/').map(|part| if part.starts_with('{') { with } else { part });
    parts.collect::<Vec<_>>().join("/")
}

#[tokio::test(flavor = "multi_thread")]
async fn every_row_of_the_reference_is_served_or_declined() {
    let document = serde_json::to_value(server::http::openapi()).unwrap();
    let mut all = BTreeMap::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let is_declined = operation["tags"][0] == "declined";
            all.insert((method.to_uppercase(), filled(path, "{}")), is_declined);
        }
    }
    let site = Site::start(&[]).await;
    let admin = site.token("admin", "tandem-dev").await;
    let check = async |row: &&str| {
        let (method, path) = row.split_once(' ').unwrap();
        let is_declined = all.get(&(method.to_owned(), filled(path, "{}")));
        let is_declined = *is_declined.unwrap_or_else(|| panic!("{row} is not in the document"));
        let url = format!("{}{}", site.url, filled(path, "1"));
        let request = site.http.request(method.parse().unwrap(), url).bearer_auth(&admin);
        // No operation accepts this body, so nothing changes.
        let response = request.json("no object").send().await.unwrap();
        let status = response.status().as_u16();
        // Read only error bodies, since some successful responses are endless streams.
        let body = if status < 400 { Value::Null } else { response.json().await.unwrap() };
        let code = body["code"].as_str().unwrap_or_default();
        if is_declined {
            assert_eq!((status, code), (501, "not_provided"), "{row}");
        } else {
            let lost = ["no_such_path", "method_not_allowed", "unauthorized", "forbidden"];
            // The reverse proxy's check needs Traefik, which Debian does not have.
            let is_served = status < 500 || code == "not_installed";
            assert!(is_served && !lost.contains(&code), "{row}: {status} {body}");
        }
        is_declined
    };
    let mut declined = Vec::new();
    for batch in ROWS.lines().collect::<Vec<_>>().chunks(16) {
        declined.extend(join_all(batch.iter().map(check)).await);
    }
    let count = declined.iter().filter(|is_declined| **is_declined).count();
    assert_eq!((declined.len(), count), (417, 3));
}

/// Sends a request as administrator and returns the whole response body.
async fn call(site: &Site, admin: &str, method: &str, path: &str, body: &Value) -> Value {
    let reply = site.call(admin, method, path, &[], body).await;
    assert_eq!(reply.status, 200, "{method} {path}: {}", reply.body);
    reply.body
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_have_the_fields_that_aifw_clients_read() {
    let site = Site::start(&[]).await;
    let admin = site.token("admin", "tandem-dev").await;
    let get =
        async |path: &str| call(&site, &admin, "GET", path, &Value::Null).await["data"].take();
    let named = async |name: &str| {
        let name = json!({ "name": name });
        let changed = call(&site, &admin, "PUT", "system/general", &name).await;
        changed["data"]["version"].as_u64().unwrap()
    };
    let (one, two) = (named("one").await, named("two").await);
    let hostname = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    let hostname = hostname.trim().split('.').next().unwrap();
    for (path, pointer, want) in [
        ("status", "/serving/0", json!("dev")),
        ("pending", "/firewall", json!(false)),
        ("config/history", "/versions/0/created_by", json!("admin")),
        (&format!("config/version?version={one}"), "/config/system/name", json!("one")),
        (&format!("config/diff?v1={one}&v2={two}"), "/v2", json!(two)),
        (&format!("config/diff?from={one}"), "/v1", json!(one)),
        (&format!("config/restore-preview?version={one}"), "/count", json!(1)),
        ("system/info", "/hostname", json!(hostname)),
    ] {
        let data = get(path).await;
        assert_eq!(data.pointer(pointer), Some(&want), "{path}: {data}");
    }
    assert!(get("status").await["pf_states"].is_u64());
    assert!(get("system/banner").await["motd"].is_string());
    let zones = get("system/timezones").await;
    assert!(zones["timezones"].as_array().unwrap().contains(&json!("UTC")), "{zones}");
    let saved = call(&site, &admin, "POST", "config/save", &Value::Null).await;
    assert!(saved["data"]["version"].as_u64().unwrap() > two, "{saved}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_confirm_window_reports_its_remaining_time_and_version() {
    let site = Site::start(&[]).await;
    let admin = site.token("admin", "tandem-dev").await;
    let post = async |path: &str| call(&site, &admin, "POST", path, &Value::Null).await;
    let left = async || {
        let status = "config/commit-confirm/status";
        let status = call(&site, &admin, "GET", status, &Value::Null).await;
        status["data"]["seconds_remaining"].as_u64()
    };
    assert_eq!(left().await, None);
    let opened = post("config/commit-confirm").await;
    assert_eq!(opened["message"], "Changes roll back in 300 s unless confirmed");
    let at_first = opened["data"]["seconds_remaining"].as_u64().unwrap();
    assert!((290..=300).contains(&at_first), "{opened}");
    let passes = async { while left().await.unwrap() >= at_first {} };
    tokio::time::timeout(TIMEOUT, passes).await.expect("the time left runs down");

    let confirm = "config/commit-confirm/confirm";
    let running = call(&site, &admin, "GET", "config/version", &Value::Null).await;
    let stays = format!("Confirmed: version {} is kept", running["data"]["version"]);
    assert_eq!(post(confirm).await["message"], stays);
    assert_eq!(post(confirm).await["message"], "No pending commit-confirm");
}

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_settings_are_refused_and_change_nothing() {
    let site = Site::start(&[]).await;
    let admin = site.token("admin", "tandem-dev").await;
    let get =
        async |path: &str| call(&site, &admin, "GET", path, &Value::Null).await["data"].take();
    let before = get("config/version").await;
    let elsewhere = json!({ "version": 1, "interface_map": { "em0": "eth0" } });
    let rows = [
        (
            "PUT",
            "system/general",
            json!({ "domain": "x", "name": "y" }),
            422,
            "domain: is a host setting",
        ),
        (
            "PUT",
            "system/general",
            json!({ "hostname": "x", "node": "bng2" }),
            422,
            "send the request to bng2",
        ),
        ("PUT", "system/general", json!({ "name": "y".repeat(64) }), 422, "system.name"),
        ("PUT", "system/general", json!({ "ntp": "x" }), 422, "unknown field"),
        ("PUT", "config/retention", json!({ "max_versions": 0 }), 422, "must be 1 to 50"),
        ("PUT", "config/retention", json!({ "max_versions": 51 }), 422, "must be 1 to 50"),
        ("POST", "config/restore", elsewhere, 422, "bngd.toml"),
        ("GET", "config/diff", Value::Null, 400, "v1 (or from)"),
        ("GET", "config/diff?v1=1&from=1", Value::Null, 400, "not both"),
        ("GET", "metrics/series", Value::Null, 400, "missing field `name`"),
        ("GET", "metrics/series?name=pf.states&range_secs=0", Value::Null, 400, "range_secs"),
        ("GET", "metrics/series?name=x", Value::Null, 404, "not found"),
        ("GET", "connections?limit=1001", Value::Null, 400, "limit must be"),
        ("GET", "connections?offset=1000001", Value::Null, 400, "offset must be"),
    ];
    for (method, path, body, status, part) in rows {
        let refused = site.call(&admin, method, path, &[], &body).await;
        let message = refused.body["message"].as_str().unwrap();
        assert_eq!(refused.status, status, "{method} {path} {body}: {message}");
        assert!(message.contains(part), "{method} {path} {body}: {message}");
    }
    assert_eq!(get("config/version").await, before);

    // A response can be sent back as a request.
    let mut general = get("system/general").await;
    general["contact"] = json!("noc");
    call(&site, &admin, "PUT", "system/general", &general).await;
    assert_eq!(get("system/general").await, general);
}
