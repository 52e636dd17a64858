//! The PureNAS dialect: every action is a GET with the key in the query.

use crate::support::site::Site;
use serde_json::{Value, json};

const KEY: &str = "key of the dialect & more";
/// [`KEY`] as a query string.
const QUERY: &str = "?key=key+of%20the%20dialect+%26+more";

const ACTION: &str = "Not specified action";
const NO_ADDRESS: &str = "IP address is required";
const ADDRESS: &str = "Invalid IP address format";
const MAC: &str = "Invalid MAC address format";
const DOWN: &str = "Download speed in kbit/s is required and must be greater than 0";
const UP: &str = "Upload speed in kbit/s must be greater than 0";

async fn raw(site: &Site, uri: &str) -> Value {
    let response = site.http.get(format!("{}/api/{uri}", site.url)).send().await.unwrap();
    assert_eq!(response.status(), 200, "{uri}");
    response.json().await.unwrap()
}

/// Sends a GET request with the key.
async fn get(site: &Site, path: &str) -> Value {
    raw(site, &format!("{path}{QUERY}")).await
}

fn refused(text: &str) -> Value {
    json!({ "error": text })
}

#[tokio::test(flavor = "multi_thread")]
async fn every_action_reports_its_result_or_the_invalid_argument() {
    let site = Site::start(&[("api.purenas.key", json!(KEY))]).await;
    let rows = [
        ("subscriber/allow/100.65.200.1", "Added 100.65.200.1 to allowed_clients set"),
        ("subscriber/shape/100.65.200.1/1000", "SHAPED: 100.65.200.1 down 1000 Kbit up 1000 Kbit"),
        (
            "subscriber/shape/100.65.200.1/1000/500",
            "SHAPED: 100.65.200.1 down 1000 Kbit up 500 Kbit",
        ),
        (
            "subscriber/mac/100.65.200.1/AA:bb:cc:dd:ee:01",
            "Bound 100.65.200.1 to aa:bb:cc:dd:ee:01",
        ),
        ("subscriber/disallow/100.65.200.1", "Removed 100.65.200.1 from allowed_clients set"),
        ("subscriber/unshape/100.65.200.1", "UNSHAPED: 100.65.200.1"),
        ("subscriber/unmac/100.65.200.1", "Unbound 100.65.200.1"),
        ("ban/ip/198.51.100.4", "Banned 198.51.100.4"),
        ("ban/icmp/198.51.100.0%2F24", "Banned ICMP of 198.51.100.0/24"),
        ("unban/ip/198.51.100.4", "Unbanned 198.51.100.4"),
        ("unban/icmp/198.51.100.0/24", "Unbanned ICMP of 198.51.100.0/24"),
    ];
    for (path, text) in rows {
        let want = json!({ "success": true, "output": format!("== {text} ==") });
        assert_eq!(get(&site, path).await, want, "{path}");
    }

    let rows = [
        ("subscriber", ACTION),
        ("subscriber/", ACTION),
        ("subscriber/getall/1.2.3.4", ACTION),
        ("subscriber/allow/1.2.3.4/24", ACTION),
        ("ban/allow", ACTION),
        ("system", ACTION),
        ("system/reboot", ACTION),
        ("subscriber/allow", NO_ADDRESS),
        ("subscriber/allow/", NO_ADDRESS),
        ("subscriber/shape", NO_ADDRESS),
        ("ban/ip", NO_ADDRESS),
        ("unban/icmp/", NO_ADDRESS),
        ("subscriber/allow/1.2.3", ADDRESS),
        ("subscriber/disallow/2001:db8::1", ADDRESS),
        ("subscriber/shape/x/1000", ADDRESS),
        ("ban/ip/10.0.0.0/33", ADDRESS),
        ("ban/ip/10.0.0.1/24", ADDRESS),
        ("ban/icmp/host", ADDRESS),
        ("subscriber/mac/1.2.3.4", MAC),
        ("subscriber/mac/1.2.3.4/aabbccddeef", MAC),
        ("subscriber/shape/1.2.3.4", DOWN),
        ("subscriber/shape/1.2.3.4/0", DOWN),
        ("subscriber/shape/1.2.3.4/-5", DOWN),
        ("subscriber/shape/1.2.3.4/99999999999999999999", DOWN),
        ("subscriber/shape/1.2.3.4/18446744073709551615", DOWN),
        ("subscriber/shape/1.2.3.4/5/0", UP),
    ];
    for (path, want) in rows {
        assert_eq!(get(&site, path).await, refused(want), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_v1_policy_api_has_the_same_actions() {
    let site = Site::start(&[]).await;
    let admin = site.token("admin", "tandem-dev").await;
    let (none, mac) = (Value::Null, "02:00:00:00:00:01");
    let (allow, disallow) = (json!({ "allowed": true }), json!({ "allowed": false }));
    let rates = json!({ "rate_down": 5, "rate_up": 6 });
    let rows = [
        // method, path, body, JSON pointer into `data`, expected value
        ("PUT", "subscribers/100.65.200.1/allowed", allow, "/allowed", json!(true)),
        ("PUT", "subscribers/100.65.200.1/mac", json!({ "mac": mac }), "/bound_mac", json!(mac)),
        ("DELETE", "subscribers/100.65.200.1/mac", none.clone(), "/bound_mac", none.clone()),
        ("PUT", "subscribers/100.65.200.1/rate", rates, "/rate_down", json!(5)),
        ("PUT", "subscribers/100.65.200.1/allowed", disallow, "/state", json!("disallowed")),
        ("GET", "subscribers", none.clone(), "/subscribers/0/rate_up", json!(6)),
        ("PUT", "bans/all/198.51.100.0%2F24", none.clone(), "/network", json!("198.51.100.0/24")),
        ("PUT", "bans/icmp/198.51.100.7", none.clone(), "/banned", json!(true)),
        ("DELETE", "bans/icmp/198.51.100.7", none.clone(), "/banned", json!(false)),
        ("GET", "bans", none, "/count", json!(1)),
    ];
    for (method, path, body, pointer, want) in rows {
        let reply = site.call(&admin, method, &format!("policy/{path}"), &[], &body).await.body;
        assert_eq!(reply["data"].pointer(pointer), Some(&want), "{method} {path}: {reply}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_get_with_the_key_reads_or_changes_anything() {
    let site = Site::start(&[]).await;
    let admin = site.token("admin", "tandem-dev").await;
    let bans = async || {
        let list = site.call(&admin, "GET", "policy/bans", &[], &Value::Null).await;
        list.body["data"]["count"].as_u64().unwrap()
    };
    let paths = [
        "subscriber/getall",
        "subscriber/getwaitauth",
        "subscriber/allow/100.65.200.1",
        "subscriber/nothing",
        "ban/ip/198.51.100.1",
        "system/info",
        "system",
    ];
    for path in paths {
        for query in ["", "?key=", QUERY] {
            let got = raw(&site, &format!("{path}{query}")).await;
            assert_eq!(got, refused("Unauthorized access"), "{path}{query}");
        }
    }
    site.set(&[("api.purenas.key", json!(KEY))]).await;
    let (longer, twice) = (format!("{QUERY}x"), format!("{QUERY}&key=x"));
    for path in paths {
        for query in ["", "?key=", "?key=wrong", "?Key=x", &longer, &twice] {
            let got = raw(&site, &format!("{path}{query}")).await;
            assert_eq!(got, refused("Invalid API key"), "{path}{query}");
        }
    }

    // Proxies and browsers send HEAD requests on their own, so HEAD must have no effect.
    let url = format!("{}/api/ban/ip/198.51.100.1{QUERY}", site.url);
    site.http.head(&url).send().await.unwrap();
    for method in ["POST", "PUT", "DELETE"] {
        let request = site.http.request(method.parse().unwrap(), &url);
        assert_eq!(request.send().await.unwrap().status(), 405, "{method}");
    }
    assert_eq!(bans().await, 0);
    assert_eq!(get(&site, "subscriber/getall").await["100.65.200.1"], Value::Null);
    get(&site, "ban/ip/198.51.100.1").await;
    assert_eq!(bans().await, 1);
    let trail = site.call(&admin, "GET", "auth/audit?limit=1", &[], &Value::Null).await.body;
    let record = &trail["data"]["audit"][0];
    assert_eq!((&record["action"], &record["user_id"]), (&json!("policy.ban"), &json!("purenas")));

    let info = get(&site, "system/info").await;
    let keys = "/os /os_release /os_full_release /hostname /machine_arch /php_version /cpu/name \
        /cpu/cores /memory/total /memory/free /memory/used /memory/used_percent \
        /memory/free_percent /uptime/seconds /uptime/days /uptime/hours /uptime/minutes \
        /load/la1 /load/la5 /load/la15 /load/load_percent /load/load_percent1 \
        /load/load_percent5 /load/load_percent15 /load/load_avg_percent";
    for key in keys.split_whitespace() {
        assert!(info.pointer(key).is_some(), "{key} in {info}");
    }
    assert_eq!(info.as_object().unwrap().len(), 10, "{info}");
}
