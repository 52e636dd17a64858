//! L2TP tunnels and sessions in the API, the metrics and the web console.

use crate::support::l2tp::{LAC, LNS, lose_tunnel, open_tunnel};
use crate::support::site::Site;
use api::ReadLevel;
use api::types::event::{EventId, EventQuery, StreamItem};
use api::types::l2tp::L2tpTunnelState;
use api::types::past::DisturbanceQuery;
use api::types::problem::HealthCheck;
use client::ClientError;
use serde_json::{Value, json};
use std::assert_matches;

/// Starts a node with two LACs, of which one has tunnel 7 with six sessions. Also returns an administrator's token.
async fn site() -> (Site, String) {
    let lacs = json!({ "dsl": { "address": LAC.ip(), "secret": "s3cret" }, "idle": { "address": "198.51.100.0/25" } });
    let site = Site::start(&[("l2tp", json!({ "address": LNS, "lacs": lacs }))]).await;
    open_tunnel(site.daemon.member.get().unwrap(), 7, 6).await;
    let token = site.token("admin", "tandem-dev").await;
    (site, token)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tunnels_and_their_sessions_are_listed_counted_and_found() {
    let (site, token) = site().await;
    open_tunnel(site.daemon.member.get().unwrap(), 70, 1).await;
    let get = async |path: &str| {
        site.call(&token, "GET", path, &[], &Value::Null).await.body["data"].take()
    };
    let client = site.client().await;
    let tunnels = client.l2tp_tunnels(ReadLevel::Linearizable).await.unwrap().data.tunnels;
    let rows = Vec::from_iter(tunnels.iter().map(|one| (one.id, one.lac.as_deref(), one.sessions)));
    assert_eq!(rows, [(7, Some("dsl"), 6), (70, Some("dsl"), 1)]);
    assert_eq!(
        get("subscribers/summary").await,
        json!({ "total": 11, "pppoe": 2, "l2tp": 7, "dhcp": 2, "static": 0 })
    );
    for (query, count) in
        [("type=l2tp", 7), ("type=pppoe", 2), ("search=l2tp.7", 6), ("type=l2tp&username=dsl1", 2)]
    {
        assert_eq!(get(&format!("subscribers?{query}")).await["count"], count, "{query}");
    }
    let found = get("subscribers?search=bbeu7-3").await["sessions"][0].take();
    assert_eq!(json!([found["type"], found["interface"]]), json!(["L2TP", "l2tp.7.3"]));
    let call = get(&format!("subscribers/{}", found["id"])).await["l2tp"].take();
    let shown = ["lac", "peer_tunnel_id", "calling_number", "speed_down_bps"].map(|key| &call[key]);
    assert_eq!(json!(shown), json!(["dsl", 107, "BBEU7-3", 80_000_000]));
    assert_eq!(get("interfaces/vlans").await["count"], 1);
    let secret = get("config/version").await["config"]["l2tp"]["lacs"]["dsl"]["secret"].take();
    assert_eq!(secret, management::config::MASK);

    let metrics = client.metrics().await.unwrap();
    for line in [
        r#"tandem_l2tp_tunnels{lac="dsl",state="established"} 2"#,
        r#"tandem_l2tp_sessions{lac="idle"} 0"#,
        r#"tandem_sessions{group="dev",type="l2tp"} 7"#,
    ] {
        assert!(metrics.contains(line), "{line}");
    }
    let found = client.diagnose().await.unwrap().data;
    assert!(found.problems.iter().all(|one| one.check != HealthCheck::L2tp), "{found:?}");
    let lacs = Vec::from_iter(found.unknown.iter().filter(|why| why.contains("LAC")));
    assert_matches!(lacs[..], [why] if why.contains("the LAC idle has no"), "{found:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_warns_about_the_tunnels_that_it_affects() {
    let (site, token) = site().await;
    let rows = [
        (
            "l2tp.address",
            json!("198.51.100.252"),
            Some("disconnects their subscribers (tunnels: 1, sessions: 6)"),
        ),
        ("l2tp.lacs", json!({ "other": { "address": "198.51.100.200" } }), Some("ends tunnels")),
        ("l2tp.lacs.dsl.secret", json!("another"), Some("hidden AVPs")),
        ("l2tp.mtu", json!(1400), Some("only to new calls")),
        ("l2tp.group", json!("dev"), None),
        ("l2tp.lacs.dsl.address", json!("198.51.100.0/28"), None),
    ];
    for (path, value, want) in rows {
        let body = json!({ "changes": [{ "path": path, "value": value }] });
        let preview =
            site.call(&token, "POST", "system/config/apply/preview", &[], &body).await.body;
        assert_eq!(preview["data"]["errors"], json!([]), "{preview}");
        let warning = preview["data"]["warnings"][0]["message"].as_str();
        assert!(
            want.map_or(warning.is_none(), |want| warning.is_some_and(|text| text.contains(want))),
            "{preview}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_tunnel_is_an_outage_whose_subscribers_return_in_another() {
    let (site, token) = site().await;
    let (client, member) = (site.client().await, site.daemon.member.get().unwrap());
    lose_tunnel(member, 7).await;
    open_tunnel(member, 8, 2).await;
    let found = client
        .disturbances(&DisturbanceQuery::default(), ReadLevel::default())
        .await
        .unwrap()
        .data
        .disturbances;
    let rows = Vec::from_iter(found.iter().map(|one| (&*one.interface, one.lost, one.back)));
    assert_eq!(rows, [("l2tp.7", 6, 2)]);
    let past = site.call(&token, "GET", "subscribers/past?username=dsl3", &[], &Value::Null).await;
    assert_eq!(past.body["data"]["sessions"][0]["interface"], "l2tp.7.3");
    let gone = client.close_l2tp_tunnel(7).await;
    assert_matches!(gone, Err(ClientError::Api { status: 404, .. }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_shows_drains_and_closes_a_tunnel() {
    let (site, token) = site().await;
    let (client, cookie) = (site.client().await, format!("__Host-tandem={token}"));
    for (action, want) in
        [("drain", L2tpTunnelState::Draining), ("close", L2tpTunnelState::Closing)]
    {
        let form = site.http.post(format!("{}/l2tp/{action}", site.url)).body("id=7");
        let form = form.header("content-type", "application/x-www-form-urlencoded");
        form.header("cookie", &cookie).header("origin", &site.url).send().await.unwrap();
        assert_eq!(client.l2tp_tunnel(7).await.unwrap().data.state, want);
    }
    assert_eq!(client.drain_l2tp_tunnel(7).await.unwrap().data.state, L2tpTunnelState::Closing);
    for (path, want) in [
        ("/l2tp", "198.51.100.7:1702"),
        ("/customer/dsl3", "BBEU7-3"),
        ("/journal", "closed tunnel 7"),
        ("/settings?at=l2tp", "Hello interval"),
        ("/settings?at=l2tp.lacs.dsl", "Edit L2TP LAC dsl"),
    ] {
        let page = site.http.get(format!("{}{path}", site.url)).header("cookie", &cookie);
        let page = page.send().await.unwrap().text().await.unwrap();
        assert!(page.contains(want), "{path}: {page}");
        assert!(!["<lac1>", "s3cret", "port0"].iter().any(|text| page.contains(text)), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_disables_the_tunnel_buttons_for_support() {
    let (site, admin) = site().await;
    let eve = json!({ "username": "eve", "password": "a long password", "role": "support" });
    assert_eq!(site.call(&admin, "POST", "auth/users", &[], &eve).await.status, 201);
    let support = site.token("eve", "a long password").await;
    let disabled = r#" disabled title="Your role may only disconnect sessions and change rates""#;
    for (token, attributes) in [(admin, ""), (support, disabled)] {
        let page = site.page(&token, "/l2tp").await;
        for action in ["Drain", "Close"] {
            assert!(page.contains(&format!("<button{attributes}>{action}</button>")), "{page}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_have_the_type_of_their_session() {
    let (site, _) = site().await;
    let member = site.daemon.member.get().unwrap();
    let last_event_id = Some(EventId::all_of(member.context.store.state().applied()));
    open_tunnel(member, 8, 1).await;
    let mut events =
        site.client().await.follow_events(EventQuery { last_event_id, ..EventQuery::default() });
    loop {
        if let StreamItem::Event(event) = events.next().await.unwrap()
            && event.data.interface == "l2tp.8.1"
        {
            return assert_eq!(event.data.session_type.to_string(), "L2TP");
        }
    }
}
