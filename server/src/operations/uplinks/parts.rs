//! Changes of parts of items: members of groups and instances, order and switches of policies, and many at once.

use super::Unknown;
use super::kinds::{GATEWAYS, GROUPS, INSTANCES, LEAKS, POLICIES};
use crate::http::extract::{Answer, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::{Refusals, amend};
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
use gateway::settings::running;
use management::caller::Caller;
use management::config::meta_of_running;
use management::service::Api;
use std::sync::Arc;

type Made<T> = Result<(StatusCode, Enveloped<T>), ApiError>;

fn was_there(is_there: bool, name: &str) -> Result<(), ApiError> {
    if is_there { Ok(()) } else { Err(ApiError::not_found(format!("member {name}"))) }
}

/// Show the interfaces of a routing instance
#[utoipa::path(
    get, path = "/api/v1/multiwan/instances/{id}/members", tag = "uplinks",
    params(("id" = String, Path, description = "Its id")),
    responses((status = 200, description = "The instance", body = Envelope<Instance>), Unknown),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn instance_members(
    api: State<Arc<Api>>,
    id: PathArg<String>,
    read: Read<NoQuery>,
) -> Answer<Instance> {
    super::kinds::show_instance(api, id, read).await
}

/// Give a routing instance an interface
#[utoipa::path(
    post, path = "/api/v1/multiwan/instances/{id}/members", tag = "uplinks",
    params(("id" = String, Path, description = "Its id")),
    request_body = InstanceMemberRequest,
    responses((status = 201, description = "The instance", body = Envelope<Instance>), Unknown, Refusals),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn add_instance_member(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(new): Body<InstanceMemberRequest>,
) -> Made<Instance> {
    let edit = |instance: &mut InstanceConfig| {
        instance.interfaces.insert(new.interface.clone());
        Ok(())
    };
    let meta = INSTANCES.items.edit(&api, &id, &caller, edit).await?;
    Ok((StatusCode::CREATED, INSTANCES.one(&api, id, meta).await?))
}

/// Take an interface out of a routing instance
#[utoipa::path(
    delete, path = "/api/v1/multiwan/instances/{id}/members/{interface}", tag = "uplinks",
    params(("id" = String, Path, description = "Its id"), ("interface" = String, Path, description = "Its Linux name")),
    responses((status = 200, description = "The instance", body = Envelope<Instance>), Unknown, Refusals),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn remove_instance_member(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg((id, name)): PathArg<(String, String)>,
) -> Answer<Instance> {
    let edit = |instance: &mut InstanceConfig| was_there(instance.interfaces.remove(&name), &name);
    let meta = INSTANCES.items.edit(&api, &id, &caller, edit).await?;
    INSTANCES.one(&api, id, meta).await
}

/// Show the gateways of a group
#[utoipa::path(
    get, path = "/api/v1/multiwan/groups/{id}/members", tag = "uplinks",
    params(("id" = String, Path, description = "Its id")),
    responses((status = 200, description = "The group", body = Envelope<UplinkGroup>), Unknown),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn uplink_group_members(
    api: State<Arc<Api>>,
    id: PathArg<String>,
    read: Read<NoQuery>,
) -> Answer<UplinkGroup> {
    super::kinds::show_uplink_group(api, id, read).await
}

/// Put a gateway into a group
#[utoipa::path(
    post, path = "/api/v1/multiwan/groups/{id}/members", tag = "uplinks",
    params(("id" = String, Path, description = "Its id")),
    request_body = UplinkMemberRequest,
    responses((status = 201, description = "The group", body = Envelope<UplinkGroup>), Unknown, Refusals),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn add_uplink_group_member(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(new): Body<UplinkMemberRequest>,
) -> Made<UplinkGroup> {
    let edit = |group: &mut UplinkGroupConfig| {
        group.members.insert(new.gateway_id.clone(), new.member);
        Ok(())
    };
    let meta = GROUPS.items.edit(&api, &id, &caller, edit).await?;
    Ok((StatusCode::CREATED, GROUPS.one(&api, id, meta).await?))
}

/// Take a gateway out of a group
#[utoipa::path(
    delete, path = "/api/v1/multiwan/groups/{id}/members/{gateway}", tag = "uplinks",
    params(("id" = String, Path, description = "Its id"), ("gateway" = String, Path, description = "Id of the gateway")),
    responses((status = 200, description = "The group", body = Envelope<UplinkGroup>), Unknown, Refusals),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn remove_uplink_group_member(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg((id, name)): PathArg<(String, String)>,
) -> Answer<UplinkGroup> {
    let edit =
        |group: &mut UplinkGroupConfig| was_there(group.members.remove(&name).is_some(), &name);
    let meta = GROUPS.items.edit(&api, &id, &caller, edit).await?;
    GROUPS.one(&api, id, meta).await
}

/// Give the policies for uplinks another order
#[utoipa::path(
    put, path = "/api/v1/multiwan/policies/reorder", tag = "uplinks",
    request_body = PolicyOrder,
    responses((status = 200, description = "As they are asked now", body = Envelope<UplinkPolicyList>), Unknown, Refusals),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn reorder_uplink_policies(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(order): Body<PolicyOrder>,
) -> Answer<UplinkPolicyList> {
    let plan = |state: &raft_store::State| {
        order.policy_ids.iter().try_for_each(|id| POLICIES.items.one(state, id).map(drop))?;
        let running = running(state);
        let mut all = running.config.uplinks.ordered_policies();
        all.sort_by_key(|(id, _)| {
            order.policy_ids.iter().position(|named| named == *id).unwrap_or(usize::MAX)
        });
        let mut changes = Vec::new();
        for (priority, (id, policy)) in (1..).zip(all) {
            changes.extend(
                POLICIES.items.put(id, &UplinkPolicyConfig { priority, ..policy.clone() })?,
            );
        }
        Ok(changes)
    };
    let meta = amend(&api, "uplinks.policies reordered", &caller, plan).await?;
    let policies = POLICIES.all(&api, &*caught_up(&api, meta).await?).await;
    Ok(Enveloped(UplinkPolicyList { count: policies.len(), policies }, meta))
}

/// Copy a policy for uplinks
///
/// The copy is switched off.
#[utoipa::path(
    post, path = "/api/v1/multiwan/policies/{id}/duplicate", tag = "uplinks",
    params(("id" = String, Path, description = "Its id")),
    responses((status = 201, description = "The copy", body = Envelope<UplinkPolicy>), Unknown, Refusals),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn duplicate_uplink_policy(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Made<UplinkPolicy> {
    let old = POLICIES.items.one(&*api.read(api::ReadLevel::Linearizable).await?, &id)?;
    let name = old.name.chars().take(56).chain(" (copy)".chars()).collect();
    let (id, meta) = POLICIES
        .items
        .add(&api, &UplinkPolicyConfig { name, enabled: false, ..old }, &caller)
        .await?;
    Ok((StatusCode::CREATED, POLICIES.one(&api, id, meta).await?))
}

/// Switch a policy for uplinks on or off
#[utoipa::path(
    put, path = "/api/v1/multiwan/policies/{id}/toggle", tag = "uplinks",
    params(("id" = String, Path, description = "Its id")),
    request_body = PolicySwitch,
    responses((status = 200, description = "As it is now", body = Envelope<UplinkPolicy>), Unknown, Refusals),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn switch_uplink_policy(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(switch): Body<PolicySwitch>,
) -> Answer<UplinkPolicy> {
    let edit = |policy: &mut UplinkPolicyConfig| {
        policy.enabled = switch.enabled;
        Ok(())
    };
    let meta = POLICIES.items.edit(&api, &id, &caller, edit).await?;
    POLICIES.one(&api, id, meta).await
}

/// Show all settings of uplinks
///
/// In JSON, which every reader of YAML takes.
#[utoipa::path(
    get, path = "/api/v1/multiwan/config.yaml", tag = "uplinks",
    responses((status = 200, description = "The section `uplinks` of the configuration", body = Envelope<UplinksConfig>)),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn export_uplinks(
    State(api): State<Arc<Api>>,
    read: Read<NoQuery>,
) -> Answer<UplinksConfig> {
    let state = api.read(read.level).await?;
    Ok(Enveloped(running(&state).config.uplinks.clone(), meta_of_running(&state)))
}

/// Set many items of uplinks at once
///
/// Each takes the place of the one with its id. Others stay.
#[utoipa::path(
    post, path = "/api/v1/multiwan/apply-yaml", tag = "uplinks",
    request_body = UplinksConfig,
    responses((status = 200, description = "All as they are now", body = Envelope<UplinksConfig>), Refusals),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn import_uplinks(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(new): Body<UplinksConfig>,
) -> Answer<UplinksConfig> {
    let plan = |_: &raft_store::State| {
        let all = (new.instances.iter().map(|(id, one)| INSTANCES.items.put(id, one)))
            .chain(new.gateways.iter().map(|(id, one)| GATEWAYS.items.put(id, one)))
            .chain(new.groups.iter().map(|(id, one)| GROUPS.items.put(id, one)))
            .chain(new.policies.iter().map(|(id, one)| POLICIES.items.put(id, one)))
            .chain(new.leaks.iter().map(|(id, one)| LEAKS.items.put(id, one)));
        Ok(all.collect::<Result<Vec<_>, _>>()?.concat())
    };
    let meta = amend(&api, "uplinks imported", &caller, plan).await?;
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
