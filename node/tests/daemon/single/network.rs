//! Reservations, pools and static routes, each changed in one step.

use crate::single::config::running;
use crate::support::call::{ann, fresh};
use crate::support::site::Site;
use api::ApiError;
use api::types::config::{CommitRequest, SetRequest};
use api::types::dhcp::{
    DhcpReservation, DhcpReservationRequest, DhcpSubnet, DhcpSubnetRequest, DhcpV4Config,
};
use api::types::network::PageQuery;
use api::types::route::StaticRouteRequest;
use management::caller::Caller;
use model::MacAddr;
use serde_json::{Value, json};
use server::http::extract::{Body, NoQuery, OptionalBody, PathArg};
use server::operations::config::{commit_config, set_config};
use server::operations::{dhcp, static_routes};
use std::net::Ipv4Addr;

const ADDRESS: Ipv4Addr = Ipv4Addr::new(100, 65, 77, 7);

fn reserve(address: Ipv4Addr, last: u8) -> DhcpReservationRequest {
    DhcpReservationRequest {
        subnet_id: None,
        ip_address: address,
        mac_address: Some(MacAddr([2, 0, 0, 0, 9, last])),
        client_id: None,
        circuit_id: None,
        hostname: "nas".into(),
        description: String::new(),
    }
}

async fn add_reservation(
    site: &Site,
    request: DhcpReservationRequest,
) -> Result<DhcpReservation, ApiError> {
    dhcp::create_reservation(ann(), site.api(), Body(request)).await.map(|(_, made)| made.0)
}

async fn reservations(site: &Site) -> Vec<DhcpReservation> {
    dhcp::list_reservations(site.api(), fresh(NoQuery {})).await.unwrap().0.reservations
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reservation_is_made_moved_and_removed_and_a_candidate_stays_one() {
    let site = Site::start(&[]).await;
    let draft = SetRequest { path: "system.name".into(), value: json!("half-done") };
    set_config(ann(), site.api(), Body(draft)).await.unwrap();

    let made = add_reservation(&site, reserve(ADDRESS, 1)).await.unwrap();
    assert_eq!((made.id.as_str(), made.subnet_id.as_str()), ("100.65.77.7", "dhcp"));
    assert_eq!(made.state, "free");
    let tree = running(&site).await;
    assert_eq!(tree["pools"]["dhcp"]["reservations"]["100.65.77.7"]["hostname"], "nas");
    assert_eq!(tree.get("system"), None, "somebody else's draft is not committed");

    let again = add_reservation(&site, reserve(ADDRESS, 2)).await;
    assert!(matches!(again, Err(ApiError::Conflict { .. })), "{again:?}");
    let elsewhere = reserve(Ipv4Addr::new(192, 0, 2, 1), 2);
    let refused = add_reservation(&site, elsewhere).await;
    assert!(matches!(refused, Err(ApiError::Invalid { .. })), "{refused:?}");
    let next = Ipv4Addr::new(100, 65, 77, 8);
    let twice = add_reservation(&site, reserve(next, 1)).await;
    assert!(matches!(twice, Err(ApiError::Invalid { .. })), "one client, two addresses: {twice:?}");

    let moved = Body(reserve(next, 1));
    dhcp::update_reservation(ann(), site.api(), PathArg(ADDRESS), moved).await.unwrap();
    let all = reservations(&site).await;
    assert_eq!(all.iter().map(|r| r.ip_address).collect::<Vec<_>>(), [next]);

    // The draft goes on from what runs now, so its commit undoes nothing.
    let commit = OptionalBody(CommitRequest::default());
    commit_config(ann(), site.api(), commit).await.unwrap();
    let tree = running(&site).await;
    assert_eq!(tree["system"]["name"], "half-done");
    assert_eq!(reservations(&site).await, all);

    let remove = async || dhcp::delete_reservation(ann(), site.api(), PathArg(next)).await.err();
    assert_eq!(remove().await, None);
    let gone = remove().await;
    assert!(matches!(gone, Some(ApiError::NotFound { .. })), "{gone:?}");
    assert_eq!(reservations(&site).await, []);
}

/// A pool as the dialect writes it, with some more keys.
fn subnet(more: &Value) -> DhcpSubnetRequest {
    let mut body = json!({
        "network": "100.70.0.0/24", "pool_start": "100.70.0.10", "pool_end": "100.70.0.99",
        "gateway": "100.70.0.1",
    });
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    serde_json::from_value(body).unwrap()
}

async fn add_subnet(site: &Site, request: DhcpSubnetRequest) -> Result<DhcpSubnet, ApiError> {
    dhcp::create_subnet(ann(), site.api(), Body(request)).await.map(|(_, made)| made.0)
}

async fn change_subnet(
    site: &Site,
    id: &str,
    request: DhcpSubnetRequest,
) -> Result<DhcpSubnet, ApiError> {
    let id = PathArg(id.to_owned());
    dhcp::update_subnet(ann(), site.api(), id, Body(request)).await.map(|now| now.0)
}

/// Changes what is the same for all pools.
async fn change_all(site: &Site, request: DhcpV4Config) -> Result<DhcpV4Config, ApiError> {
    dhcp::set_dhcp_config(ann(), site.api(), Body(request)).await.map(|now| now.0)
}

/// The fields that a refusal names.
fn fields<T: std::fmt::Debug>(refused: Result<T, ApiError>) -> Vec<String> {
    match refused {
        Err(ApiError::Invalid { errors }) => errors.into_iter().map(|error| error.path).collect(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_dialect_has_clients_told_is_an_option_and_reads_back() {
    let site = Site::start(&[]).await;
    let whole = json!({
        "enabled": true, "interfaces": [], "authoritative": true, "default_lease_time": 3600,
        "max_lease_time": 3600, "dns_servers": ["192.0.2.53"], "domain_name": "isp.example",
        "domain_search": ["isp.example", "example"], "ntp_servers": ["192.0.2.1", "192.0.2.2"],
        "wins_servers": [], "next_server": "192.0.2.9", "boot_filename": "pxe.0",
        "log_level": "info", "log_format": "text", "workers": 1, "accept_relayed": true,
        "relay_rate_limit_burst": 0, "relay_rate_limit_pps": 0.0,
    });
    let request: DhcpV4Config = serde_json::from_value(whole.clone()).unwrap();
    let now = change_all(&site, request).await.unwrap();
    let told = serde_json::to_value(&now).unwrap();
    for (key, value) in whole.as_object().unwrap() {
        assert_eq!(&told[key], value, "{key}");
    }
    let options = json!({
        "boot_file": "pxe.0", "domain_name": "isp.example",
        "domain_search": "isp.example, example", "ntp_servers": "192.0.2.1, 192.0.2.2",
        "tftp_server": "192.0.2.9",
    });
    assert_eq!(running(&site).await["dhcp"]["options"], options);
    // What was read can be written back, and an empty text clears.
    change_all(&site, now).await.unwrap();
    let bare = DhcpV4Config { domain_name: Some(String::new()), ..DhcpV4Config::default() };
    change_all(&site, bare).await.unwrap();
    assert_eq!(running(&site).await["dhcp"]["options"]["domain_name"], Value::Null);

    let other = json!({
        "authoritative": false, "max_lease_time": 7200, "workers": 4, "api_port": 1,
        "relay_rate_limit_pps": 100.0, "log_level": "trace", "next_server": "boot.example",
    });
    let mut refused =
        fields(change_all(&site, serde_json::from_value(other.clone()).unwrap()).await);
    refused.sort();
    assert_eq!(refused, other.as_object().unwrap().keys().cloned().collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pool_of_the_dialect_has_options_timers_and_words() {
    let site = Site::start(&[]).await;
    let more = json!({
        "lease_time": 3600, "max_lease_time": 3600, "renewal_time": 600, "rebinding_time": 3150,
        "domain_name": "home.example", "ntp_servers": ["192.0.2.1"], "description": "block 7",
        "options": [
            { "code": 150, "value_type": "ips", "value": "192.0.2.8,192.0.2.9" },
            { "code": 224, "value_type": "string", "value": "acs" },
        ],
        "subnet_type": "address", "enabled": true, "trusted_relays": [],
    });
    let made = add_subnet(&site, subnet(&more)).await.unwrap();
    let told = serde_json::to_value(&made).unwrap();
    for (key, value) in more.as_object().unwrap() {
        assert_eq!(&told[key], value, "{key}");
    }
    let options = json!({
        "224": "text:acs", "domain_name": "home.example", "ntp_servers": "192.0.2.1",
        "renewal_time": "600", "tftp_addresses": "ip:192.0.2.8,192.0.2.9",
    });
    assert_eq!(running(&site).await["dhcp"]["pools"][&made.id], options);

    let less = json!({ "options": [], "renewal_time": 0, "description": "" });
    let changed = change_subnet(&site, &made.id, subnet(&less)).await.unwrap();
    assert_eq!((changed.options.len(), changed.renewal_time), (0, 1800));
    assert_eq!((changed.domain_name.as_deref(), &*changed.description), (Some("home.example"), ""));

    let late = subnet(&json!({ "renewal_time": 3500 }));
    let refused = fields(change_subnet(&site, &made.id, late).await);
    assert_eq!(refused, [format!("dhcp.pools.\"{}\"", made.id)]);
    let other =
        json!({ "enabled": false, "subnet_type": "prefix-delegation", "delegated_length": 56 });
    let refused = fields(change_subnet(&site, &made.id, subnet(&other)).await);
    assert_eq!(refused, ["enabled", "subnet_type", "delegated_length"]);
    dhcp::delete_subnet(ann(), site.api(), PathArg(made.id)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn pools_and_leases_are_what_the_dialect_asks_for() {
    let site = Site::start(&[]).await;
    let request = subnet(&json!({ "lease_time": 600 }));
    let made = add_subnet(&site, request.clone()).await.unwrap();
    assert_eq!((made.id.as_str(), made.lease_time, made.enabled), ("100.70.0.0-24", 600, true));
    let wider = DhcpSubnetRequest { pool_end: Ipv4Addr::new(100, 70, 0, 199), ..request };
    let changed = change_subnet(&site, &made.id, wider).await.unwrap();
    assert_eq!(changed.pool_end, Ipv4Addr::new(100, 70, 0, 199));

    let all = DhcpV4Config { default_lease_time: Some(900), ..DhcpV4Config::default() };
    let now = change_all(&site, all).await.unwrap();
    assert_eq!(now.default_lease_time, Some(900));
    let off = DhcpV4Config { enabled: Some(false), ..now };
    let refused = change_all(&site, off).await;
    assert!(matches!(refused, Err(ApiError::Invalid { .. })), "{refused:?}");

    let leases = dhcp::list_leases(site.api(), fresh(PageQuery::default())).await.unwrap().0;
    let lease = leases.leases.first().expect("the simulated subscribers have some");
    let subnet = PathArg(lease.subnet.clone());
    let in_use = dhcp::delete_subnet(ann(), site.api(), subnet).await.err();
    assert!(matches!(in_use, Some(ApiError::Conflict { .. })), "{in_use:?}");
    dhcp::end_lease(ann(), site.api(), PathArg(lease.ip_address)).await.unwrap();
    let status = dhcp::dhcp_status(site.api(), fresh(NoQuery {})).await.unwrap().0;
    assert_eq!((status.total_subnets, status.ha.mode.as_str()), (2, "raft"));
    assert!(status.running && status.ha.healthy, "{status:?}");
    dhcp::delete_subnet(ann(), site.api(), PathArg(made.id)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn static_routes_are_kept_in_the_configuration() {
    let site = Site::start(&[]).await;
    let to = |destination: &str| StaticRouteRequest {
        destination: destination.into(),
        gateway: Ipv4Addr::new(10, 0, 0, 9),
        interface: None,
        fib: 0,
        metric: 5,
        enabled: true,
        description: String::new(),
    };
    let add = async |caller, request| {
        let made = static_routes::create_static_route(caller, site.api(), Body(request)).await;
        made.map(|(_, made)| made.0)
    };
    let remove = async |caller, id: &str| {
        let id = PathArg(id.to_owned());
        static_routes::delete_static_route(caller, site.api(), id).await.unwrap();
    };
    let list =
        async || static_routes::list_static_routes(site.api(), fresh(NoQuery {})).await.unwrap().0;
    let made = add(ann(), to("192.0.2.0/24")).await.unwrap();
    assert_eq!(made.id, "192.0.2.0-24");
    assert_eq!(running(&site).await["routes"]["192.0.2.0/24"]["metric"], 5);
    let again = add(ann(), to("192.0.2.0/24")).await;
    assert!(matches!(again, Err(ApiError::Conflict { .. })), "{again:?}");
    // A script that has heard no answer asks again, and may have one key for all that it does.
    let keyed = || Caller { idempotency_key: Some("run-7".into()), ..ann() };
    for _ in 0..2 {
        let made = add(keyed(), to("198.51.100.0/24")).await.unwrap();
        assert_eq!(made.id, "198.51.100.0-24");
        add(keyed(), to("203.0.113.0/24")).await.unwrap();
    }
    assert_eq!(list().await.count, 3);
    for id in ["198.51.100.0-24", "203.0.113.0-24"].repeat(2) {
        remove(keyed(), id).await;
    }
    let diverted = add(ann(), to("100.65.4.0/24")).await;
    assert!(matches!(diverted, Err(ApiError::Invalid { .. })), "{diverted:?}");
    let elsewhere = StaticRouteRequest { fib: 100, ..to("192.0.2.0/24") };
    let other = add(ann(), elsewhere).await.unwrap();
    assert_eq!((other.id.as_str(), other.fib), ("192.0.2.0-24@100", 100));
    remove(ann(), &other.id).await;
    let (id, request) = (PathArg(made.id), Body(to("default")));
    let moved = static_routes::update_static_route(ann(), site.api(), id, request).await;
    let list = list().await;
    assert_eq!((list.count, list.routes[0].destination.as_str()), (1, "0.0.0.0/0"));
    assert_eq!(list.routes[0].installed, None, "a simulated node has no kernel");
    remove(ann(), &moved.unwrap().0.id).await;
    assert_eq!(running(&site).await.get("routes"), None);
}
