//! Direct changes to interfaces and VLAN devices. A simulated node does not change the host's kernel.

use crate::single::config::running;
use crate::support::call::{admin_caller, linearizable};
use crate::support::site::Site;
use api::ApiError;
use api::types::config::{CommitRequest, SetRequest};
use api::types::interface::{InterfaceRequest, NodeQuery, RoleRequest, Vlan, VlanRequest};
use serde_json::json;
use server::http::extract::{Body, OptionalBody, PathArg, Read};
use server::operations::config::{commit_config, set_config};
use server::operations::interfaces::{
    interface_settings, list_interface_details, set_interface, set_interface_role,
};
use server::operations::vlans::{create_vlan, delete_vlan, list_vlan_table, update_vlan};
use std::assert_matches;

/// Selects the node that receives the request.
fn here() -> Read<NodeQuery> {
    linearizable(NodeQuery::default())
}

fn at(node: &str) -> Read<NodeQuery> {
    linearizable(NodeQuery { node: Some(node.into()) })
}

fn vlan(vlan_id: u16) -> VlanRequest {
    VlanRequest {
        vlan_id,
        parent: "eth2".into(),
        ipv4_mode: None,
        ipv4_address: None,
        ipv6_address: None,
        mtu: None,
        enabled: None,
        description: None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vlan_device_is_made_changed_moved_and_removed() {
    let site = Site::start(&[]).await;
    let address = Some("192.0.2.5/24".to_owned());
    let request = VlanRequest { ipv4_address: address.clone(), ..vlan(100) };
    let add = async |vlan| {
        create_vlan(admin_caller(), site.api(), here(), Body(vlan)).await.map(|created| created.1.0)
    };
    let created = add(request.clone()).await.unwrap();
    assert_eq!((created.id.as_str(), created.ipv4_mode.as_str()), ("eth2.100", "static"));
    let want = json!({"vlan": {"parent": "eth2", "id": 100}, "addresses": ["192.0.2.5/24"]});
    assert_eq!(running(&site).await["nodes"]["dev"]["interfaces"]["eth2.100"], want);
    let again = add(request).await;
    assert_matches!(again, Err(ApiError::Conflict { .. }));
    let taken = VlanRequest { ipv4_address: Some("100.64.0.9/24".into()), ..vlan(101) };
    let taken = add(taken).await;
    assert_matches!(taken, Err(ApiError::Invalid { .. }), "a subscriber's: {taken:?}");

    // Omitted fields are kept, and changing the VLAN id renames the device.
    let narrow = VlanRequest { mtu: Some(1400), ..vlan(100) };
    let change = async |id, vlan| {
        update_vlan(admin_caller(), site.api(), PathArg(id), here(), Body(vlan)).await.unwrap().0
    };
    let changed = change(created.id, narrow).await;
    assert_eq!((changed.mtu, &changed.ipv4_address), (Some(1400), &address));
    let moved = change(changed.id, vlan(7)).await;
    let mut list = list_vlan_table(site.api(), at("dev")).await.unwrap().0.vlans;
    list.retain(|vlan| matches!(vlan, Vlan::Device(_)));
    assert_eq!(list, [Vlan::Device(moved.clone())]);
    assert_eq!((moved.id.as_str(), moved.mtu, moved.installed), ("eth2.7", Some(1400), None));

    let remove = async || {
        delete_vlan(admin_caller(), site.api(), PathArg(moved.id.clone()), here())
            .await
            .map(|gone| gone.0)
    };
    remove().await.unwrap();
    let gone = remove().await;
    assert_matches!(gone, Err(ApiError::NotFound { .. }));
    assert_eq!(running(&site).await.get("nodes"), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interface_is_changed_and_its_settings_round_trip() {
    let site = Site::start(&[]).await;
    let lo = || PathArg("lo".to_owned());
    let set = async |request| {
        set_interface(admin_caller(), site.api(), lo(), here(), Body(request))
            .await
            .map(|set| set.1)
    };
    let details = list_interface_details(site.api(), here()).await.unwrap().0;
    let found = details.interfaces.iter().find(|detail| detail.interface.name == "lo").unwrap();
    assert_eq!((found.netmask.as_deref(), found.is_vlan), (Some("255.0.0.0"), false));

    let request = InterfaceRequest {
        ipv6_address: Some("2001:db8::5/128".into()),
        description: Some("router id".into()),
        ..InterfaceRequest::default()
    };
    let changed = set(request).await.unwrap();
    let shown = interface_settings(site.api(), lo(), here()).await.unwrap().0;
    assert_eq!(shown, changed);
    assert_eq!(shown.ipv6_address.as_deref(), Some("2001:db8::5/128"));
    let tree = running(&site).await;
    let want = json!({"addresses": ["2001:db8::5/128"], "description": "router id"});
    assert_eq!(tree["nodes"]["dev"]["interfaces"]["lo"], want, "only the requested fields");
    let same = serde_json::from_value(serde_json::to_value(&shown).unwrap()).unwrap();
    assert_eq!(set(same).await.unwrap(), shown);
    assert_eq!(running(&site).await, tree);

    let ipv4 = |address: &str| InterfaceRequest {
        ipv4_address: Some(address.into()),
        ..InterfaceRequest::default()
    };
    let machines = set(ipv4("192.0.2.5/32")).await;
    assert_matches!(machines, Err(ApiError::Conflict { .. }), "127.0.0.1 is there: {machines:?}");
    let dhcp = InterfaceRequest { ipv4_mode: Some("dhcp".into()), ..InterfaceRequest::default() };
    let off = InterfaceRequest { enabled: Some(false), ..InterfaceRequest::default() };
    for wrong in [dhcp, off] {
        let refused = set(wrong).await;
        assert_matches!(refused, Err(ApiError::Invalid { .. }));
    }
    let empty = InterfaceRequest {
        ipv6_address: Some(String::new()),
        description: Some(String::new()),
        ..InterfaceRequest::default()
    };
    set(empty).await.unwrap();
    assert_eq!(running(&site).await.get("nodes"), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn roles_can_be_set_except_those_that_bngd_toml_defines() {
    let site = Site::start(&[]).await;
    let role = async |node, role: &str| {
        let request = Body(RoleRequest { role: role.into() });
        let set =
            set_interface_role(admin_caller(), site.api(), PathArg("lo".into()), node, request)
                .await;
        set.map(|set| set.1.role)
    };
    assert_eq!(role(here(), "management").await.unwrap(), "management");
    let roles = list_interface_details(site.api(), at("dev")).await.unwrap().0;
    let found = roles.interfaces.iter().find(|detail| detail.interface.name == "lo").unwrap();
    assert_eq!(found.interface.role, "management");
    match role(here(), "core").await {
        Err(ApiError::Conflict { message }) => assert!(message.contains("bngd.toml"), "{message}"),
        other => panic!("{other:?}"),
    }
    assert_matches!(role(here(), "lan").await, Err(ApiError::Invalid { .. }));
    assert_matches!(role(at("bng9"), "other").await, Err(ApiError::NotFound { .. }));
    assert_eq!(role(here(), "other").await.unwrap(), "other");
    assert_eq!(running(&site).await.get("nodes"), None);

    let value = json!({"lo": {"mtu": 9000}});
    let typo = SetRequest { path: "nodes.bng9.interfaces".into(), value };
    set_config(admin_caller(), site.api(), Body(typo)).await.unwrap();
    match commit_config(admin_caller(), site.api(), OptionalBody(CommitRequest::default()))
        .await
        .err()
    {
        Some(ApiError::Invalid { errors }) => assert_eq!(errors[0].path, "nodes.bng9"),
        other => panic!("{other:?}"),
    }
}
