//! Multi-WAN: routing instances, gateways, groups, policies and route leaks. The instance `default` is listed but
//! read-only.

mod live;
mod records;

use super::forms::{Form, extract};
use super::{AifwResult, Created, Data, Done, Json, read};
use crate::http::extract::{Body, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::uplinks::{kinds, parts};
use api::ApiError;
use api::types::config::{DEFAULT_INSTANCE, UplinksConfig};
use api::types::uplinks::{PolicyOrder, PolicySwitch, UplinkMemberRequest};
use axum::Router;
use axum::extract::State;
use management::auth::caller::Caller;
use management::service::Api;
use records::{default_instance, item, record};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

type Node = State<Arc<Api>>;
type Id = PathArg<String>;
type IdPair = PathArg<(String, String)>;

async fn settings(api: &Node) -> AifwResult<UplinksConfig> {
    Ok(parts::export_uplinks(api.clone(), read(NoQuery {})).await?.0)
}

fn check_writable(id: &str) -> AifwResult<()> {
    if id == DEFAULT_INSTANCE {
        return Err(ApiError::conflict(
            "The default instance holds the host's routes and cannot be changed",
        )
        .into());
    }
    Ok(())
}

/// Generates a module with the CRUD handlers for each kind of object.
macro_rules! pages {
    ($($kind:ident: $list:ident, $create:ident, $show:ident, $update:ident, $delete:ident;)+) => {$(
        mod $kind {
            use super::*;

            const KIND: &str = stringify!($kind);

            pub(super) async fn list(api: Node) -> AifwResult<Data<Vec<Value>>> {
                let all = settings(&api).await?;
                let items = kinds::$list(api, read(NoQuery {})).await?.0.$kind;
                let mut records = Vec::new();
                if KIND == "instances" {
                    records.push(default_instance());
                }
                records.extend(items.iter().map(|one| record(KIND, one, &all)));
                Ok(Data(records))
            }

            async fn show(api: Node, id: Id) -> AifwResult<Data<Value>> {
                if KIND == "instances" && id.0 == DEFAULT_INSTANCE {
                    return Ok(Data(default_instance()));
                }
                let one = kinds::$show(api.clone(), id, read(NoQuery {})).await?.0;
                Ok(Data(record(KIND, &one, &settings(&api).await?)))
            }

            async fn add(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Created<Value>> {
                let new = Body(item(KIND, &Default::default(), form)?);
                let (_, created) = kinds::$create(caller, api.clone(), new).await?;
                Ok(Created(record(KIND, &created.0, &settings(&api).await?)))
            }

            async fn change(caller: Caller, api: Node, id: Id, Json(form): Json<Form>) -> AifwResult<Data<Value>> {
                check_writable(&id.0)?;
                let all = settings(&api).await?;
                let current = all.$kind.get(&id.0).cloned().unwrap_or_default();
                let new = Body(item(KIND, &current, form)?);
                let changed = kinds::$update(caller, api, id, new).await?.0;
                Ok(Data(record(KIND, &changed, &all)))
            }

            async fn remove(caller: Caller, api: Node, id: Id) -> AifwResult<Done> {
                check_writable(&id.0)?;
                Ok(Done(format!("{} deleted", kinds::$delete(caller, api, id).await?.0.id)))
            }

            pub(super) fn routes() -> Router<App> {
                Router::new()
                    .route(&format!("/api/v1/multiwan/{KIND}"), get(list).merge(post(add)))
                    .route(&format!("/api/v1/multiwan/{KIND}/{{id}}"), get(show).merge(put(change)).merge(delete(remove)))
            }
        }
    )+};
}

pages! {
    instances: list_instances, create_instance, show_instance, update_instance, delete_instance;
    gateways: list_gateways, create_gateway, show_gateway, update_gateway, delete_gateway;
    groups: list_uplink_groups, create_uplink_group, show_uplink_group, update_uplink_group, delete_uplink_group;
    policies: list_uplink_policies, create_uplink_policy, show_uplink_policy, update_uplink_policy, delete_uplink_policy;
    leaks: list_leaks, create_leak, show_leak, update_leak, delete_leak;
}

async fn interfaces(api: Node, id: Id) -> AifwResult<Data<Vec<Value>>> {
    if id.0 == DEFAULT_INSTANCE {
        return Ok(Data(Vec::new()));
    }
    let one = parts::instance_members(api, id, read(NoQuery {})).await?.0;
    let member = |name: &String| json!({ "instance_id": one.id, "interface": name });
    Ok(Data(one.config.interfaces.iter().map(member).collect()))
}

async fn add_interface(
    caller: Caller,
    api: Node,
    id: Id,
    Json(form): Json<Form>,
) -> AifwResult<Created<Value>> {
    check_writable(&id.0)?;
    let member = json!({ "instance_id": id.0, "interface": form.get("interface") });
    parts::add_instance_member(caller, api, id, Body(extract(form, &["interface"])?)).await?;
    Ok(Created(member))
}

async fn remove_interface(caller: Caller, api: Node, ids: IdPair) -> AifwResult<Done> {
    parts::remove_instance_member(caller, api, ids).await?;
    Ok(Done("Interface returned to the default instance".to_owned()))
}

fn member(group: &str, UplinkMemberRequest { gateway_id, member }: &UplinkMemberRequest) -> Value {
    json!({ "group_id": group, "gateway_id": gateway_id, "tier": member.tier, "weight": member.weight })
}

async fn members(api: Node, id: Id) -> AifwResult<Data<Vec<Value>>> {
    let one = parts::uplink_group_members(api, id, read(NoQuery {})).await?.0;
    let all = one
        .config
        .members
        .into_iter()
        .map(|(gateway_id, member)| UplinkMemberRequest { gateway_id, member });
    Ok(Data(all.map(|each| member(&one.id, &each)).collect()))
}

async fn add_member(
    caller: Caller,
    api: Node,
    id: Id,
    Json(form): Json<Form>,
) -> AifwResult<Created<Value>> {
    let new = extract(form, &["gateway_id", "tier", "weight"])?;
    let created = member(&id.0, &new);
    parts::add_uplink_group_member(caller, api, id, Body(new)).await?;
    Ok(Created(created))
}

async fn remove_member(caller: Caller, api: Node, ids: IdPair) -> AifwResult<Done> {
    parts::remove_uplink_group_member(caller, api, ids).await?;
    Ok(Done("Gateway removed from the group".to_owned()))
}

async fn reorder(caller: Caller, api: Node, Json(order): Json<PolicyOrder>) -> AifwResult<Done> {
    parts::reorder_uplink_policies(caller, api, Body(order)).await?;
    Ok(Done("Policies reordered".to_owned()))
}

async fn duplicate(caller: Caller, api: Node, id: Id) -> AifwResult<Created<Value>> {
    let created = parts::duplicate_uplink_policy(caller, api.clone(), id).await?.1.0;
    Ok(Created(record("policies", &created, &settings(&api).await?)))
}

async fn toggle(
    caller: Caller,
    api: Node,
    id: Id,
    Json(switch): Json<PolicySwitch>,
) -> AifwResult<Data<Value>> {
    let current = parts::switch_uplink_policy(caller, api.clone(), id, Body(switch)).await?.0;
    Ok(Data(record("policies", &current, &settings(&api).await?)))
}

async fn export(api: Node) -> AifwResult<Data<Value>> {
    Ok(Data(json!({
        "instances": instances::list(api.clone()).await?.0, "gateways": gateways::list(api.clone()).await?.0,
        "groups": groups::list(api.clone()).await?.0, "policies": policies::list(api.clone()).await?.0,
        "leaks": leaks::list(api).await?.0,
    })))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Records {
    instances: Vec<Form>,
    gateways: Vec<Form>,
    groups: Vec<Form>,
    policies: Vec<Form>,
    leaks: Vec<Form>,
}

/// Converts imported records to items, keeping their IDs. `main` is the import's ID for the default instance.
fn items<T: Clone + Default + Serialize + DeserializeOwned>(
    kind: &str,
    current: &BTreeMap<String, T>,
    records: Vec<Form>,
    main: Option<&Value>,
) -> AifwResult<BTreeMap<String, T>> {
    let mut items = BTreeMap::new();
    for (index, mut form) in records.into_iter().enumerate() {
        for value in form.values_mut() {
            if main == Some(&*value) {
                *value = json!(DEFAULT_INSTANCE);
            }
        }
        let id = match form.get("id").and_then(Value::as_str) {
            Some(id) => id.to_owned(),
            None => format!("{kind}-{index}"),
        };
        let old = current.get(&id).cloned().unwrap_or_default();
        items.insert(id, item(kind, &old, form)?);
    }
    Ok(items)
}

async fn import(caller: Caller, api: Node, Json(all): Json<Records>) -> AifwResult<Done> {
    let current = settings(&api).await?;
    // The instance with routing table 0 is the default instance, which the configuration does not store.
    let (main, others): (Vec<_>, _) =
        all.instances.into_iter().partition(|one| one.get("fib_number") == Some(&json!(0)));
    let main = main.first().and_then(|one| one.get("id"));
    let new = UplinksConfig {
        instances: items("instances", &current.instances, others, main)?,
        gateways: items("gateways", &current.gateways, all.gateways, main)?,
        groups: items("groups", &current.groups, all.groups, main)?,
        policies: items("policies", &current.policies, all.policies, main)?,
        leaks: items("leaks", &current.leaks, all.leaks, main)?,
    };
    parts::import_uplinks(caller, api, Body(new)).await?;
    Ok(Done("Configuration applied".to_owned()))
}

pub(super) fn routes() -> Router<App> {
    let pages = [
        instances::routes(),
        gateways::routes(),
        groups::routes(),
        policies::routes(),
        leaks::routes(),
    ];
    pages
        .into_iter()
        .fold(live::routes(), Router::merge)
        .route(
            "/api/v1/multiwan/instances/{id}/members",
            get(interfaces).merge(post(add_interface)),
        )
        .route("/api/v1/multiwan/instances/{id}/members/{interface}", delete(remove_interface))
        .route("/api/v1/multiwan/groups/{id}/members", get(members).merge(post(add_member)))
        .route("/api/v1/multiwan/groups/{id}/members/{gateway}", delete(remove_member))
        .route("/api/v1/multiwan/policies/reorder", put(reorder))
        .route("/api/v1/multiwan/policies/{id}/duplicate", post(duplicate))
        .route("/api/v1/multiwan/policies/{id}/toggle", put(toggle))
        .route("/api/v1/multiwan/config.yaml", get(export))
        .route("/api/v1/multiwan/apply-yaml", post(import))
}
