//! Direct changes to DHCP reservations, pools and static routes.

use crate::single::config::running;
use crate::support::call::{admin_caller, linearizable};
use crate::support::site::Site;
use api::ApiError;
use api::types::config::{CommitRequest, SetRequest};
use api::types::dhcp::{
    DhcpReservation, DhcpReservationRequest, DhcpSubnet, DhcpSubnetRequest, DhcpV4Config,
};
use api::types::network::PageQuery;
use api::types::route::StaticRouteRequest;
use management::auth::caller::Caller;
use model::MacAddr;
use serde_json::{Value, json};
use server::http::extract::{Body, NoQuery, OptionalBody, PathArg};
use server::operations::config::{commit_config, set_config};
use server::operations::{dhcp, static_routes};
use std::assert_matches;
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
    dhcp::create_reservation(admin_caller(), site.api(), Body(request))
        .await
        .map(|(_, created)| created.0)
}

async fn reservations(site: &Site) -> Vec<DhcpReservation> {
    dhcp::list_reservations(site.api(), linearizable(NoQuery {})).await.unwrap().0.reservations
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reservation_is_created_moved_and_removed_without_committing_the_candidate() {
    let site = Site::start(&[]).await;
    let draft = SetRequest { path: "system.name".into(), value: json!("half-done") };
    set_config(admin_caller(), site.api(), Body(draft)).await.unwrap();

    let created = add_reservation(&site, reserve(ADDRESS, 1)).await.unwrap();
    assert_eq!((created.id.as_str(), created.subnet_id.as_str()), ("100.65.77.7", "dhcp"));
    assert_eq!(created.state, "free");
    let tree = running(&site).await;
    assert_eq!(tree["pools"]["dhcp"]["reservations"]["100.65.77.7"]["hostname"], "nas");
    assert_eq!(tree.get("system"), None, "the candidate is not committed");

    let again = add_reservation(&site, reserve(ADDRESS, 2)).await;
    assert_matches!(again, Err(ApiError::Conflict { .. }));
    let elsewhere = reserve(Ipv4Addr::new(192, 0, 2, 1), 2);
    let refused = add_reservation(&site, elsewhere).await;
    assert_matches!(refused, Err(ApiError::Invalid { .. }));
    let next = Ipv4Addr::new(100, 65, 77, 8);
    let twice = add_reservation(&site, reserve(next, 1)).await;
    assert_matches!(twice, Err(ApiError::Invalid { .. }), "one client, two addresses: {twice:?}");

    let moved = Body(reserve(next, 1));
    dhcp::update_reservation(admin_caller(), site.api(), PathArg(ADDRESS), moved).await.unwrap();
    let all = reservations(&site).await;
    assert_eq!(all.iter().map(|r| r.ip_address).collect::<Vec<_>>(), [next]);

    // The candidate is rebased on the running configuration, so committing it undoes nothing.
    let commit = OptionalBody(CommitRequest::default());
    commit_config(admin_caller(), site.api(), commit).await.unwrap();
    let tree = running(&site).await;
    assert_eq!(tree["system"]["name"], "half-done");
    assert_eq!(reservations(&site).await, all);

    let remove =
        async || dhcp::delete_reservation(admin_caller(), site.api(), PathArg(next)).await.err();
    assert_eq!(remove().await, None);
    let gone = remove().await;
    assert_matches!(gone, Some(ApiError::NotFound { .. }));
    assert_eq!(reservations(&site).await, []);
}

/// Returns a subnet request in AiFw's format, with the extra fields in `more`.
fn subnet(more: &Value) -> DhcpSubnetRequest {
    let mut body = json!({
        "network": "100.70.0.0/24", "pool_start": "100.70.0.10", "pool_end": "100.70.0.99",
        "gateway": "100.70.0.1",
    });
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    serde_json::from_value(body).unwrap()
}

async fn add_subnet(site: &Site, request: DhcpSubnetRequest) -> Result<DhcpSubnet, ApiError> {
    dhcp::create_subnet(admin_caller(), site.api(), Body(request))
        .await
        .map(|(_, created)| created.0)
}

async fn change_subnet(
    site: &Site,
    id: &str,
    request: DhcpSubnetRequest,
) -> Result<DhcpSubnet, ApiError> {
    let id = PathArg(id.to_owned());
    dhcp::update_subnet(admin_caller(), site.api(), id, Body(request)).await.map(|now| now.0)
}

/// Changes the global DHCP settings.
async fn change_all(site: &Site, request: DhcpV4Config) -> Result<DhcpV4Config, ApiError> {
    dhcp::set_dhcp_config(admin_caller(), site.api(), Body(request)).await.map(|now| now.0)
}

/// Returns the field paths of a validation error.
fn fields<T: std::fmt::Debug>(refused: Result<T, ApiError>) -> Vec<String> {
    match refused {
        Err(ApiError::Invalid { errors }) => errors.into_iter().map(|error| error.path).collect(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn global_dhcp_settings_become_options_and_round_trip() {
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
    let returned = serde_json::to_value(&now).unwrap();
    for (key, value) in whole.as_object().unwrap() {
        assert_eq!(&returned[key], value, "{key}");
    }
    let options = json!({
        "boot_file": "pxe.0", "domain_name": "isp.example",
        "domain_search": "isp.example, example", "ntp_servers": "192.0.2.1, 192.0.2.2",
        "tftp_server": "192.0.2.9",
    });
    assert_eq!(running(&site).await["dhcp"]["options"], options);
    // A response can be sent back as a request, and an empty string clears a value.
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
async fn a_subnet_has_options_timers_and_a_description() {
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
    let created = add_subnet(&site, subnet(&more)).await.unwrap();
    let returned = serde_json::to_value(&created).unwrap();
    for (key, value) in more.as_object().unwrap() {
        assert_eq!(&returned[key], value, "{key}");
    }
    let options = json!({
        "224": "text:acs", "domain_name": "home.example", "ntp_servers": "192.0.2.1",
        "renewal_time": "600", "tftp_addresses": "ip:192.0.2.8,192.0.2.9",
    });
    assert_eq!(running(&site).await["dhcp"]["pools"][&created.id], options);

    let less = json!({ "options": [], "renewal_time": 0, "description": "" });
    let changed = change_subnet(&site, &created.id, subnet(&less)).await.unwrap();
    assert_eq!((changed.options.len(), changed.renewal_time), (0, 1800));
    assert_eq!((changed.domain_name.as_deref(), &*changed.description), (Some("home.example"), ""));

    let late = subnet(&json!({ "renewal_time": 3500 }));
    let refused = fields(change_subnet(&site, &created.id, late).await);
    assert_eq!(refused, [format!("dhcp.pools.\"{}\"", created.id)]);
    let other =
        json!({ "enabled": false, "subnet_type": "prefix-delegation", "delegated_length": 56 });
    let refused = fields(change_subnet(&site, &created.id, subnet(&other)).await);
    assert_eq!(refused, ["enabled", "subnet_type", "delegated_length"]);
    dhcp::delete_subnet(admin_caller(), site.api(), PathArg(created.id)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn subnets_and_leases_map_to_pools_and_sessions() {
    let site = Site::start(&[]).await;
    let request = subnet(&json!({ "lease_time": 600 }));
    let created = add_subnet(&site, request.clone()).await.unwrap();
    assert_eq!(
        (created.id.as_str(), created.lease_time, created.enabled),
        ("100.70.0.0-24", 600, true)
    );
    let wider = DhcpSubnetRequest { pool_end: Ipv4Addr::new(100, 70, 0, 199), ..request };
    let changed = change_subnet(&site, &created.id, wider).await.unwrap();
    assert_eq!(changed.pool_end, Ipv4Addr::new(100, 70, 0, 199));

    let all = DhcpV4Config { default_lease_time: Some(900), ..DhcpV4Config::default() };
    let now = change_all(&site, all).await.unwrap();
    assert_eq!(now.default_lease_time, Some(900));
    let off = DhcpV4Config { enabled: Some(false), ..now };
    let refused = change_all(&site, off).await;
    assert_matches!(refused, Err(ApiError::Invalid { .. }));

    let leases = dhcp::list_leases(site.api(), linearizable(PageQuery::default())).await.unwrap().0;
    let lease = leases.leases.first().expect("the simulated subscribers have some");
    let subnet = PathArg(lease.subnet.clone());
    let in_use = dhcp::delete_subnet(admin_caller(), site.api(), subnet).await.err();
    assert_matches!(in_use, Some(ApiError::Conflict { .. }));
    dhcp::end_lease(admin_caller(), site.api(), PathArg(lease.ip_address)).await.unwrap();
    let status = dhcp::dhcp_status(site.api(), linearizable(NoQuery {})).await.unwrap().0;
    assert_eq!((status.total_subnets, status.ha.mode.as_str()), (2, "raft"));
    assert!(status.running && status.ha.healthy, "{status:?}");
    dhcp::delete_subnet(admin_caller(), site.api(), PathArg(created.id)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn static_routes_are_kept_in_the_configuration() {
    let site = Site::start(&[]).await;
    let to = |destination: &str| StaticRouteRequest {
        destination: destination.into(),
        gateway: Ipv4Addr::new(10, 0, 0, 9).into(),
        interface: None,
        fib: 0,
        metric: 5,
        enabled: true,
        description: String::new(),
    };
    let add = async |caller, request| {
        let created = static_routes::create_static_route(caller, site.api(), Body(request)).await;
        created.map(|(_, created)| created.0)
    };
    let remove = async |caller, id: &str| {
        let id = PathArg(id.to_owned());
        static_routes::delete_static_route(caller, site.api(), id).await.unwrap();
    };
    let list = async || {
        static_routes::list_static_routes(site.api(), linearizable(NoQuery {})).await.unwrap().0
    };
    let created = add(admin_caller(), to("192.0.2.0/24")).await.unwrap();
    assert_eq!(created.id, "192.0.2.0-24");
    assert_eq!(running(&site).await["routes"]["192.0.2.0/24"]["metric"], 5);
    let again = add(admin_caller(), to("192.0.2.0/24")).await;
    assert_matches!(again, Err(ApiError::Conflict { .. }));
    // A script retries after a lost response, and may use one idempotency key for all its requests.
    let keyed = || Caller { idempotency_key: Some("run-7".into()), ..admin_caller() };
    for _ in 0..2 {
        let created = add(keyed(), to("198.51.100.0/24")).await.unwrap();
        assert_eq!(created.id, "198.51.100.0-24");
        add(keyed(), to("203.0.113.0/24")).await.unwrap();
    }
    assert_eq!(list().await.count, 3);
    for id in ["198.51.100.0-24", "203.0.113.0-24"].repeat(2) {
        remove(keyed(), id).await;
    }
    let diverted = add(admin_caller(), to("100.65.4.0/24")).await;
    assert_matches!(diverted, Err(ApiError::Invalid { .. }));
    let elsewhere = StaticRouteRequest { fib: 100, ..to("192.0.2.0/24") };
    let other = add(admin_caller(), elsewhere).await.unwrap();
    assert_eq!((other.id.as_str(), other.fib), ("192.0.2.0-24@100", 100));
    remove(admin_caller(), &other.id).await;
    let (id, request) = (PathArg(created.id), Body(to("default")));
    let moved = static_routes::update_static_route(admin_caller(), site.api(), id, request).await;
    let list = list().await;
    assert_eq!((list.count, list.routes[0].destination.as_str()), (1, "0.0.0.0/0"));
    assert_eq!(list.routes[0].installed, None, "a simulated node has no kernel");
    remove(admin_caller(), &moved.unwrap().0.id).await;
    assert_eq!(running(&site).await.get("routes"), None);
}
