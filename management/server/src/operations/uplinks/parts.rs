//! Partial multi-WAN updates: members of groups and instances, policy order and toggles, import and export.

use super::NotFound;
use super::kinds::{GATEWAYS, GROUPS, INSTANCES, LEAKS, POLICIES};
use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::{WriteErrors, amend};
use crate::operations::dhcp::caught_up;
use api::ApiError;
use api::types::Envelope;
use api::types::config::{InstanceConfig, UplinkGroupConfig, UplinkPolicyConfig, UplinksConfig};
use api::types::uplinks::{
    Instance, InstanceMemberRequest, PolicyOrder, PolicySwitch, UplinkGroup, UplinkMemberRequest,
    UplinkPolicy, UplinkPolicyList,
};
use axum::extract::State;
use axum::http::StatusCode;
use context::settings::running;
use management::auth::caller::Caller;
use management::config::{Amendment, meta_of_running};
use management::service::Api;
use std::sync::Arc;

type Created<T> = Result<(StatusCode, Enveloped<T>), ApiError>;

fn check_member(exists: bool, name: &str) -> Result<(), ApiError> {
    if exists { Ok(()) } else { Err(ApiError::not_found(format!("member {name}"))) }
}

/// Show the interfaces of a routing instance
#[utoipa::path(
    get, path = "/api/v1/multiwan/instances/{id}/members", tag = "uplinks",
    params(("id" = String, Path, description = "Object ID")),
    responses((status = 200, description = "The instance", body = Envelope<Instance>), NotFound),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn instance_members(
    api: State<Arc<Api>>,
    id: PathArg<String>,
    read: Read<NoQuery>,
) -> ApiResult<Instance> {
    super::kinds::show_instance(api, id, read).await
}

/// Add an interface to a routing instance
#[utoipa::path(
    post, path = "/api/v1/multiwan/instances/{id}/members", tag = "uplinks",
    params(("id" = String, Path, description = "Object ID")),
    request_body = InstanceMemberRequest,
    responses((status = 201, description = "The instance", body = Envelope<Instance>), NotFound, WriteErrors),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn add_instance_member(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(new): Body<InstanceMemberRequest>,
) -> Created<Instance> {
    let edit = |instance: &mut InstanceConfig| {
        instance.interfaces.insert(new.interface.clone());
        Ok(())
    };
    let meta = INSTANCES.items.edit(&api, &id, &caller, &edit).await?;
    Ok((StatusCode::CREATED, INSTANCES.one(&api, id, meta).await?))
}

/// Remove an interface from a routing instance
#[utoipa::path(
    delete, path = "/api/v1/multiwan/instances/{id}/members/{interface}", tag = "uplinks",
    params(("id" = String, Path, description = "Object ID"), ("interface" = String, Path, description = "Linux interface name")),
    responses((status = 200, description = "The instance", body = Envelope<Instance>), NotFound, WriteErrors),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn remove_instance_member(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg((id, name)): PathArg<(String, String)>,
) -> ApiResult<Instance> {
    let edit =
        |instance: &mut InstanceConfig| check_member(instance.interfaces.remove(&name), &name);
    let meta = INSTANCES.items.edit(&api, &id, &caller, &edit).await?;
    INSTANCES.one(&api, id, meta).await
}

/// Show the gateways of a group
#[utoipa::path(
    get, path = "/api/v1/multiwan/groups/{id}/members", tag = "uplinks",
    params(("id" = String, Path, description = "Object ID")),
    responses((status = 200, description = "The group", body = Envelope<UplinkGroup>), NotFound),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn uplink_group_members(
    api: State<Arc<Api>>,
    id: PathArg<String>,
    read: Read<NoQuery>,
) -> ApiResult<UplinkGroup> {
    super::kinds::show_uplink_group(api, id, read).await
}

/// Add a gateway to a group
#[utoipa::path(
    post, path = "/api/v1/multiwan/groups/{id}/members", tag = "uplinks",
    params(("id" = String, Path, description = "Object ID")),
    request_body = UplinkMemberRequest,
    responses((status = 201, description = "The group", body = Envelope<UplinkGroup>), NotFound, WriteErrors),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn add_uplink_group_member(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(new): Body<UplinkMemberRequest>,
) -> Created<UplinkGroup> {
    let edit = |group: &mut UplinkGroupConfig| {
        group.members.insert(new.gateway_id.clone(), new.member);
        Ok(())
    };
    let meta = GROUPS.items.edit(&api, &id, &caller, &edit).await?;
    Ok((StatusCode::CREATED, GROUPS.one(&api, id, meta).await?))
}

/// Remove a gateway from a group
#[utoipa::path(
    delete, path = "/api/v1/multiwan/groups/{id}/members/{gateway}", tag = "uplinks",
    params(("id" = String, Path, description = "Object ID"), ("gateway" = String, Path, description = "ID of the gateway")),
    responses((status = 200, description = "The group", body = Envelope<UplinkGroup>), NotFound, WriteErrors),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn remove_uplink_group_member(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg((id, name)): PathArg<(String, String)>,
) -> ApiResult<UplinkGroup> {
    let edit =
        |group: &mut UplinkGroupConfig| check_member(group.members.remove(&name).is_some(), &name);
    let meta = GROUPS.items.edit(&api, &id, &caller, &edit).await?;
    GROUPS.one(&api, id, meta).await
}

/// Returns the changes that renumber all policies from 1 in the requested order.
fn plan_order(state: &raft_store::State, order: &PolicyOrder) -> Result<Vec<Amendment>, ApiError> {
    for id in &order.policy_ids {
        POLICIES.items.one(state, id)?;
    }
    let running = running(state);
    let mut all = running.config.uplinks.ordered_policies();
    // Policies that the request does not name come last. The sort is stable, so they keep their order.
    all.sort_by_key(|(id, _)| {
        order.policy_ids.iter().position(|named| named == *id).unwrap_or(usize::MAX)
    });
    let mut changes = Vec::new();
    for (priority, (id, policy)) in (1..).zip(all) {
        let renumbered = UplinkPolicyConfig { priority, ..policy.clone() };
        changes.extend(POLICIES.items.put(id, &renumbered)?);
    }
    Ok(changes)
}

/// Reorder multi-WAN policies
#[utoipa::path(
    put, path = "/api/v1/multiwan/policies/reorder", tag = "uplinks",
    request_body = PolicyOrder,
    responses((status = 200, description = "The policies in their new order", body = Envelope<UplinkPolicyList>), NotFound, WriteErrors),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn reorder_uplink_policies(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(order): Body<PolicyOrder>,
) -> ApiResult<UplinkPolicyList> {
    let plan = |state: &raft_store::State| plan_order(state, &order);
    let meta = amend(&api, "uplinks.policies reordered", &caller, &plan).await?;
    let policies = POLICIES.all(&api, &*caught_up(&api, meta).await?).await;
    Ok(Enveloped(UplinkPolicyList { count: policies.len(), policies }, meta))
}

/// Duplicate a multi-WAN policy
///
/// The copy is disabled.
#[utoipa::path(
    post, path = "/api/v1/multiwan/policies/{id}/duplicate", tag = "uplinks",
    params(("id" = String, Path, description = "Object ID")),
    responses((status = 201, description = "The copy", body = Envelope<UplinkPolicy>), NotFound, WriteErrors),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn duplicate_uplink_policy(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Created<UplinkPolicy> {
    let old = POLICIES.items.one(&*api.read(api::ReadLevel::Linearizable).await?, &id)?;
    // A name has at most 63 characters, of which the suffix takes 7.
    let name = old.name.chars().take(56).chain(" (copy)".chars()).collect();
    let copy = UplinkPolicyConfig { name, enabled: false, ..old };
    let (id, meta) = POLICIES.items.add(&api, &copy, &caller).await?;
    Ok((StatusCode::CREATED, POLICIES.one(&api, id, meta).await?))
}

/// Enable or disable a multi-WAN policy
#[utoipa::path(
    put, path = "/api/v1/multiwan/policies/{id}/toggle", tag = "uplinks",
    params(("id" = String, Path, description = "Object ID")),
    request_body = PolicySwitch,
    responses((status = 200, description = "The updated object", body = Envelope<UplinkPolicy>), NotFound, WriteErrors),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn switch_uplink_policy(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(switch): Body<PolicySwitch>,
) -> ApiResult<UplinkPolicy> {
    let edit = |policy: &mut UplinkPolicyConfig| {
        policy.enabled = switch.enabled;
        Ok(())
    };
    let meta = POLICIES.items.edit(&api, &id, &caller, &edit).await?;
    POLICIES.one(&api, id, meta).await
}

/// Export the multi-WAN settings
///
/// The format is JSON, which is also valid YAML.
#[utoipa::path(
    get, path = "/api/v1/multiwan/config.yaml", tag = "uplinks",
    responses((status = 200, description = "The section `uplinks` of the configuration", body = Envelope<UplinksConfig>)),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn export_uplinks(
    State(api): State<Arc<Api>>,
    read: Read<NoQuery>,
) -> ApiResult<UplinksConfig> {
    let state = api.read(read.level).await?;
    Ok(Enveloped(running(&state).config.uplinks.clone(), meta_of_running(&state)))
}

/// Returns the changes that store every object of `new`.
fn plan_import(new: &UplinksConfig) -> Result<Vec<Amendment>, ApiError> {
    let mut changes = Vec::new();
    for (id, instance) in &new.instances {
        changes.extend(INSTANCES.items.put(id, instance)?);
    }
    for (id, gateway) in &new.gateways {
        changes.extend(GATEWAYS.items.put(id, gateway)?);
    }
    for (id, group) in &new.groups {
        changes.extend(GROUPS.items.put(id, group)?);
    }
    for (id, policy) in &new.policies {
        changes.extend(POLICIES.items.put(id, policy)?);
    }
    for (id, leak) in &new.leaks {
        changes.extend(LEAKS.items.put(id, leak)?);
    }
    Ok(changes)
}

/// Import multi-WAN objects
///
/// Each object replaces the one with the same ID. Others are kept.
#[utoipa::path(
    post, path = "/api/v1/multiwan/apply-yaml", tag = "uplinks",
    request_body = UplinksConfig,
    responses((status = 200, description = "The updated settings", body = Envelope<UplinksConfig>), WriteErrors),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn import_uplinks(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(new): Body<UplinksConfig>,
) -> ApiResult<UplinksConfig> {
    let plan = |_: &raft_store::State| plan_import(&new);
    let meta = amend(&api, "uplinks imported", &caller, &plan).await?;
    Ok(Enveloped(running(&*caught_up(&api, meta).await?).config.uplinks.clone(), meta))
}

pub(super) fn routes() -> Routes {
    routes![
        instance_members,
        add_instance_member,
        remove_instance_member,
        uplink_group_members,
        add_uplink_group_member,
        remove_uplink_group_member,
        reorder_uplink_policies,
        duplicate_uplink_policy,
        switch_uplink_policy,
        export_uplinks,
        import_uplinks
    ]
}
