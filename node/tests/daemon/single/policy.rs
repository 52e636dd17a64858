//! Subscriber policy on a running node, through the PureNAS dialect and `/api/v1/policy`.

use crate::support::site;
use api::ReadLevel;
use api::types::{SubscriberQuery, SubscriberSummary};
use client::Client;
use model::{Attachment, BanScope, MacAddr, PortId, Tick, UnixMs, Vlans};
use serde_json::{Value, json};
use std::net::Ipv4Addr;

const KEY: &str = "0123456789abcdef";
/// An unassigned address in the DHCP pool's network.
const FREE: Ipv4Addr = Ipv4Addr::new(100, 65, 200, 1);
const LEVEL: ReadLevel = ReadLevel::Linearizable;

struct Site(site::Site);

impl Site {
    async fn start(key: Option<&str>) -> Self {
        let settings = key.map(|key| ("api.purenas.key", json!(key)));
        Self(site::Site::start(settings.as_slice()).await)
    }

    async fn raw(&self, path: &str) -> Value {
        let response = self.0.http.get(format!("{}/api/{path}", self.0.url)).send().await.unwrap();
        assert_eq!(response.status(), 200, "{path}");
        serde_json::from_slice(&response.bytes().await.unwrap()).unwrap()
    }

    async fn get(&self, path: &str) -> Value {
        self.raw(&format!("{path}?key={KEY}")).await
    }

    /// Performs an action that must succeed, and returns its output.
    async fn done(&self, path: &str) -> String {
        let body = self.get(path).await;
        assert_eq!(body["success"], true, "{path}: {body}");
        body["output"].as_str().unwrap().to_owned()
    }

    async fn error(&self, path: &str) -> String {
        let body = self.get(path).await;
        assert_eq!(body["success"], false, "{path}: {body}");
        assert_eq!(body["output"], format!("Error: {}", body["error"].as_str().unwrap()));
        body["output"].as_str().unwrap().to_owned()
    }

    /// Returns the `getall` row of an address.
    async fn row(&self, address: Ipv4Addr) -> Value {
        self.get("subscriber/getall").await[address.to_string()].take()
    }

    async fn client(&self) -> Client {
        self.0.client().await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_static_subscriber_is_allowed_shaped_bound_and_blocked() {
    let site = Site::start(Some(KEY)).await;
    assert_eq!(site.row(FREE).await, Value::Null);
    assert_eq!(
        site.done(&format!("subscriber/allow/{FREE}")).await,
        format!("== Added {FREE} to allowed_clients set ==")
    );
    let want = json!({
        "ip": FREE.to_string(), "state": "ACTIVE", "mac": null, "ratedown": "unlimited",
        "rateup": "unlimited", "hits": null, "flag": ""
    });
    assert_eq!(site.row(FREE).await, want);

    site.done(&format!("subscriber/shape/{FREE}/100000/512")).await;
    site.done(&format!("subscriber/mac/{FREE}/02:00:00:00:00:99")).await;
    site.done(&format!("subscriber/disallow/{FREE}")).await;
    let want = json!({
        "ip": FREE.to_string(), "state": "INACTIVE", "mac": "02:00:00:00:00:99",
        "ratedown": "100 Mbit", "rateup": "512 Kbit", "hits": 0, "flag": "S"
    });
    assert_eq!(site.row(FREE).await, want);
    site.done(&format!("subscriber/shape/{FREE}/700")).await;
    let row = site.row(FREE).await;
    assert_eq!((&row["ratedown"], &row["rateup"]), (&json!("700 Kbit"), &json!("700 Kbit")));

    for path in ["unshape", "unmac", "allow", "allow"] {
        site.done(&format!("subscriber/{path}/{FREE}")).await;
    }
    let row = site.row(FREE).await;
    assert_eq!((&row["state"], &row["ratedown"]), (&json!("ACTIVE"), &json!("unlimited")));
    assert_eq!((&row["mac"], &row["flag"]), (&Value::Null, &json!("")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_action_returns_an_error() {
    let site = Site::start(Some(KEY)).await;
    for (path, part) in [
        ("subscriber/allow/100.64.9.9", "no IPoE network"), // PPPoE
        ("subscriber/allow/203.0.113.1", "no IPoE network"),
        ("subscriber/allow/100.65.0.1", "no IPoE network"), // the gateway
        ("subscriber/allow/100.64.0.2", "change its user"), // held by a PPPoE session
        ("subscriber/disallow/100.65.200.1", "not found"),
        ("subscriber/mac/100.65.200.1/02:00:00:00:00:01", "no such static subscriber"),
        ("subscriber/shape/100.65.200.1/1000", "not found"),
        ("unban/ip/198.51.100.1", "not found"),
        ("ban/ip/127.0.0.0/8", "cuts off member"),
    ] {
        let error = site.error(path).await.to_lowercase();
        let part = part.to_lowercase();
        assert!(error.starts_with("error: "), "{path}: {error}");
        let static_unknown = part.starts_with("no such") && error.contains("not found");
        assert!(error.contains(&part) || static_unknown, "{path}: {error}");
    }
    assert_eq!(site.row(FREE).await, Value::Null, "nothing was done");
    assert_eq!(site.get("subscriber/explode/1.2.3.4").await["error"], "Not specified action");
}

/// Returns the first simulated DHCP session.
async fn leased(client: &Client) -> SubscriberSummary {
    let query = SubscriberQuery {
        service: Some(api::types::TypeFilter::Dhcp),
        ..SubscriberQuery::default()
    };
    client.subscribers(&query, LEVEL).await.unwrap().data.sessions.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dhcp_client_is_a_subscriber_of_the_dialect_as_well() {
    let site = Site::start(Some(KEY)).await;
    let client = site.client().await;
    let SubscriberSummary { id, ip_address: ip, mac_address: mac, .. } = leased(&client).await;
    let row = |state: &str, down: &str, up: &str, hits: Value| {
        json!({
            "ip": ip.to_string(), "state": state, "mac": mac.to_string(), "ratedown": down,
            "rateup": up, "hits": hits, "flag": "RS"
        })
    };
    assert_eq!(site.get("subscriber/getall").await.as_object().unwrap().len(), 2);
    assert_eq!(site.row(ip).await, row("ACTIVE", "unlimited", "unlimited", Value::Null));
    site.done(&format!("subscriber/shape/{ip}/2000/1000")).await;
    site.done(&format!("subscriber/mac/{ip}/{mac}")).await;
    site.done(&format!("subscriber/disallow/{ip}")).await;
    assert_eq!(site.row(ip).await, row("INACTIVE", "2 Mbit", "1 Mbit", json!(0)));
    let now = client.subscriber(id, LEVEL).await.unwrap().data;
    assert_eq!((now.rate_down_bps, now.state.as_str()), (2_000_000, "disallowed"));
    let listed = client.ipoe_subscribers(LEVEL).await.unwrap().data.subscribers;
    assert_eq!(listed.iter().map(|s| s.ip_address).collect::<Vec<_>>(), [ip], "no others");

    for (path, part) in [("mac", "/02:00:00:00:00:99"), ("unmac", "")] {
        let error = site.error(&format!("subscriber/{path}/{ip}{part}")).await;
        assert!(error.contains(&format!("{ip} belongs to {mac} by DHCP")), "{error}");
    }

    // A blocked address stays listed after its session has ended.
    client.disconnect(id).await.unwrap();
    let away = site.row(ip).await;
    assert_eq!((&away["state"], &away["flag"]), (&json!("INACTIVE"), &json!("S")));
    site.done(&format!("subscriber/allow/{ip}")).await;
    assert_eq!(site.row(ip).await, Value::Null);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reserved_address_is_a_subscriber_before_it_has_a_lease() {
    let site = Site::start(Some(KEY)).await;
    let reservation = json!({ "mac": "02:00:00:00:00:77" });
    site.0.set(&[("pools.dhcp.reservations.\"100.65.200.1\"", reservation)]).await;
    site.done(&format!("subscriber/allow/{FREE}")).await;
    site.done(&format!("subscriber/mac/{FREE}/02:00:00:00:00:77")).await;
    site.done(&format!("subscriber/shape/{FREE}/3000")).await;
    site.done(&format!("subscriber/disallow/{FREE}")).await;
    let want = json!({
        "ip": FREE.to_string(), "state": "INACTIVE", "mac": "02:00:00:00:00:77",
        "ratedown": "3 Mbit", "rateup": "3 Mbit", "hits": 0, "flag": "S"
    });
    assert_eq!(site.row(FREE).await, want);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pending_host_is_listed_and_allowed_where_it_was_seen() {
    let site = Site::start(Some(KEY)).await;
    let member = site.0.daemon.member.get().unwrap();
    let group = member.context.store.state().groups().next().unwrap().id;
    let empty = json!({ "success": true, "waitauth": [] });
    assert_eq!(site.get("subscriber/getwaitauth").await, empty);
    let mac = MacAddr([2, 0, 0, 0, 0, 0x77]);
    let attachment = Attachment { port: PortId(1), vlans: Vlans { outer: 7, inner: 0 }, mac };
    member.pending_hosts.note(group, FREE, attachment, Tick::from_ms(u64::MAX / 2), UnixMs(5_000));
    let want = json!([{ "ip": FREE.to_string(), "mac": "02:00:00:00:00:77" }]);
    assert_eq!(site.get("subscriber/getwaitauth").await["waitauth"], want);
    let listed = site.client().await.waiting().await.unwrap().data.sources;
    assert_eq!((listed[0].interface.as_str(), listed[0].first_seen), ("port1.7", 5));

    site.done(&format!("subscriber/allow/{FREE}")).await;
    let row = site.row(FREE).await;
    assert_eq!((&row["mac"], &row["flag"]), (&json!("02:00:00:00:00:77"), &json!("R")));
}

#[tokio::test(flavor = "multi_thread")]
async fn bans_are_added_and_removed_through_both_apis() {
    let site = Site::start(Some(KEY)).await;
    let client = site.client().await;
    assert_eq!(site.done("ban/ip/198.51.100.0/24").await, "== Banned 198.51.100.0/24 ==");
    site.done("ban/icmp/198.51.100.7").await;
    let bans = client.bans(LEVEL).await.unwrap().data.bans;
    let bans: Vec<_> = bans.iter().map(|ban| (ban.network.to_string(), ban.scope)).collect();
    let want = [("198.51.100.0/24", BanScope::All), ("198.51.100.7/32", BanScope::Icmp)];
    assert_eq!(bans, want.map(|(network, scope)| (network.to_owned(), scope)));
    client.ban("198.51.100.7".parse().unwrap(), BanScope::Icmp, false).await.unwrap();
    site.done("unban/ip/198.51.100.0/24").await;
    assert_eq!(client.bans(LEVEL).await.unwrap().data.count, 0);

    client.allow(FREE, true).await.unwrap();
    client.bind(FREE, Some(MacAddr([2, 0, 0, 0, 0, 1]))).await.unwrap();
    let listed = client.ipoe_subscribers(LEVEL).await.unwrap().data.subscribers;
    assert_eq!((listed[0].ip_address, listed[0].state.as_str()), (FREE, "unseen"));
    client.remove_static(FREE).await.unwrap();
    assert!(listed[0].id.is_some());
    assert_eq!(client.ipoe_subscribers(LEVEL).await.unwrap().data.count, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn system_info_works_and_a_wrong_key_is_refused() {
    let site = Site::start(Some(KEY)).await;
    let info = site.get("system/info").await;
    assert_eq!(info["os"], "Linux");
    assert!(info["memory"]["total"].as_u64().unwrap() > 0, "{info}");
    assert!(info["cpu"]["cores"].as_u64().unwrap() > 0, "{info}");
    assert!(info["uptime"]["seconds"].as_u64().unwrap() > 0, "{info}");
    for query in ["", "?key=", "?key=0123456789abcdeX"] {
        let ban = site.raw(&format!("ban/ip/198.51.100.1{query}")).await;
        assert_eq!(ban, json!({ "error": "Invalid API key" }), "{query}");
    }
    assert_eq!(site.client().await.bans(LEVEL).await.unwrap().data.count, 0);

    let without_key = Site::start(None).await;
    let ban = without_key.get("ban/ip/198.51.100.1").await;
    assert_eq!(ban, json!({ "error": "Unauthorized access" }));
}
