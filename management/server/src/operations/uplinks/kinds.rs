//! CRUD operations for the five kinds of objects in the `uplinks` section.

use super::{NotFound, query_active};
use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::WriteErrors;
use crate::operations::dhcp::caught_up;
use crate::operations::items::Items;
use api::ApiError;
use api::types::config::{
    InstanceConfig, LeakConfig, UplinkGatewayConfig, UplinkGroupConfig, UplinkPolicyConfig,
};
use api::types::uplinks::{
    Instance, InstanceList, Leak, LeakList, NodeUplinks, UplinkGateway, UplinkGatewayList,
    UplinkGroup, UplinkGroupList, UplinkPolicy, UplinkPolicyList,
};
use api::types::{Deleted, Envelope};
use axum::extract::State;
use axum::http::StatusCode;
use context::peer::request;
use management::auth::caller::{Caller, Meta};
use management::config::meta_of_running;
use management::service::Api;
use serde::Serialize;
use std::sync::Arc;

/// One kind of object: its map in the configuration and its conversion to API form.
pub(super) struct Kind<T, V> {
    pub(super) items: Items<T>,
    show: fn(String, T, &NodeUplinks) -> V,
    /// Whether the API form includes probe results.
    is_probed: bool,
    /// The sort key of the list. Objects of equal rank are sorted by ID.
    rank: fn(&T) -> u32,
}

impl<T: Clone + Serialize + Send + Sync + 'static, V> Kind<T, V> {
    /// Returns the active node's probe results, if this kind shows them.
    async fn probed(&self, api: &Api) -> NodeUplinks {
        if !self.is_probed {
            return NodeUplinks::default();
        }
        // Return the settings even if the probing node does not respond.
        query_active(api, request::UplinkStatus).await.unwrap_or_default()
    }

    pub(super) async fn all(&self, api: &Api, state: &raft_store::State) -> Vec<V> {
        let mut all = Vec::from_iter(self.items.all(state));
        let probed = self.probed(api).await;
        all.sort_by_key(|(_, item)| (self.rank)(item));
        all.into_iter().map(|(id, item)| (self.show)(id, item, &probed)).collect()
    }

    /// Returns an item once the revision in `meta` is applied locally.
    pub(super) async fn one(&self, api: &Api, id: String, meta: Meta) -> ApiResult<V> {
        let item = self.items.one(&*caught_up(api, meta).await?, &id)?;
        Ok(Enveloped((self.show)(id, item, &self.probed(api).await), meta))
    }

    async fn remove(&self, api: &Api, id: String, caller: &Caller) -> ApiResult<Deleted> {
        let outcome = self.items.remove(api, &id, caller).await;
        crate::operations::items::deleted(id, outcome)
    }
}

pub(super) const GATEWAYS: Kind<UplinkGatewayConfig, UplinkGateway> = Kind {
    items: Items { noun: "gateway", at: &["uplinks", "gateways"], of: |all| &all.uplinks.gateways },
    show: |id, config, node| UplinkGateway {
        health: node.gateways.get(&id).cloned().unwrap_or_default(),
        id,
        config,
    },
    is_probed: true,
    rank: |_| 0,
};
pub(super) const GROUPS: Kind<UplinkGroupConfig, UplinkGroup> = Kind {
    items: Items {
        noun: "gateway group",
        at: &["uplinks", "groups"],
        of: |all| &all.uplinks.groups,
    },
    show: |id, config, _| UplinkGroup { id, config },
    is_probed: false,
    rank: |_| 0,
};
pub(super) const POLICIES: Kind<UplinkPolicyConfig, UplinkPolicy> = Kind {
    items: Items {
        noun: "multi-WAN policy",
        at: &["uplinks", "policies"],
        of: |all| &all.uplinks.policies,
    },
    show: |id, config, _| UplinkPolicy { id, config },
    is_probed: false,
    rank: |policy| policy.priority,
};
pub(super) const INSTANCES: Kind<InstanceConfig, Instance> = Kind {
    items: Items {
        noun: "routing instance",
        at: &["uplinks", "instances"],
        of: |all| &all.uplinks.instances,
    },
    show: |id, config, _| Instance { id, config },
    is_probed: false,
    rank: |instance| instance.fib_number,
};
pub(super) const LEAKS: Kind<LeakConfig, Leak> = Kind {
    items: Items { noun: "route leak", at: &["uplinks", "leaks"], of: |all| &all.uplinks.leaks },
    show: |id, config, _| Leak { id, config },
    is_probed: false,
    rank: |_| 0,
};

/// Generates list, create, show, update and delete for each kind.
macro_rules! operations {
    ($(
        $kind:ident($config:ident, $one:ident, $all:ident.$field:ident) $paths:literal $path:literal:
        $list:ident $lists:literal, $create:ident $creates:literal, $show:ident $shows:literal,
        $update:ident $updates:literal, $delete:ident $deletes:literal;
    )+) => {
        $(
            #[doc = $lists]
            #[utoipa::path(
                get, path = $paths, tag = "uplinks",
                responses((status = 200, description = "The complete list", body = Envelope<$all>)),
                security(("jwt" = ["multiwan:read"])),
            )]
            pub async fn $list(State(api): State<Arc<Api>>, read: Read<NoQuery>) -> ApiResult<$all> {
                let state = api.read(read.level).await?;
                let $field = $kind.all(&api, &state).await;
                Ok(Enveloped($all { count: $field.len(), $field }, meta_of_running(&state)))
            }

            #[doc = $creates]
            #[utoipa::path(
                post, path = $paths, tag = "uplinks", request_body = $config,
                responses((status = 201, description = "The new object", body = Envelope<$one>), WriteErrors),
                security(("jwt" = ["multiwan:write"])),
            )]
            pub async fn $create(
                caller: Caller,
                State(api): State<Arc<Api>>,
                Body(new): Body<$config>,
            ) -> Result<(StatusCode, Enveloped<$one>), ApiError> {
                let (id, meta) = $kind.items.add(&api, &new, &caller).await?;
                Ok((StatusCode::CREATED, $kind.one(&api, id, meta).await?))
            }

            #[doc = $shows]
            #[utoipa::path(
                get, path = $path, tag = "uplinks", params(("id" = String, Path, description = "Object ID")),
                responses((status = 200, description = "The object", body = Envelope<$one>), NotFound),
                security(("jwt" = ["multiwan:read"])),
            )]
            pub async fn $show(
                State(api): State<Arc<Api>>,
                PathArg(id): PathArg<String>,
                read: Read<NoQuery>,
            ) -> ApiResult<$one> {
                $kind.one(&api, id, meta_of_running(&*api.read(read.level).await?)).await
            }

            #[doc = $updates]
            ///
            /// The body replaces the whole object.
            #[utoipa::path(
                put, path = $path, tag = "uplinks", params(("id" = String, Path, description = "Object ID")),
                request_body = $config,
                responses((status = 200, description = "The updated object", body = Envelope<$one>), NotFound, WriteErrors),
                security(("jwt" = ["multiwan:write"])),
            )]
            pub async fn $update(
                caller: Caller,
                State(api): State<Arc<Api>>,
                PathArg(id): PathArg<String>,
                Body(new): Body<$config>,
            ) -> ApiResult<$one> {
                let meta = $kind.items.replace(&api, &id, &new, &caller).await?;
                $kind.one(&api, id, meta).await
            }

            #[doc = $deletes]
            #[utoipa::path(
                delete, path = $path, tag = "uplinks", params(("id" = String, Path, description = "Object ID")),
                responses((status = 200, description = "Deleted", body = Envelope<Deleted>), NotFound, WriteErrors),
                security(("jwt" = ["multiwan:write"])),
            )]
            pub async fn $delete(
                caller: Caller,
                State(api): State<Arc<Api>>,
                PathArg(id): PathArg<String>,
            ) -> ApiResult<Deleted> {
                $kind.remove(&api, id, &caller).await
            }
        )+

        pub(super) fn routes() -> Routes {
            routes![$($list, $create, $show, $update, $delete),+]
        }
    };
}

operations! {
    INSTANCES(InstanceConfig, Instance, InstanceList.instances)
    "/api/v1/multiwan/instances" "/api/v1/multiwan/instances/{id}":
    list_instances "List routing instances", create_instance "Create a routing instance", show_instance "Show a routing instance",
    update_instance "Replace a routing instance", delete_instance "Delete a routing instance";

    GATEWAYS(UplinkGatewayConfig, UplinkGateway, UplinkGatewayList.gateways)
    "/api/v1/multiwan/gateways" "/api/v1/multiwan/gateways/{id}":
    list_gateways "List gateways", create_gateway "Create a gateway", show_gateway "Show a gateway",
    update_gateway "Replace a gateway", delete_gateway "Delete a gateway";

    GROUPS(UplinkGroupConfig, UplinkGroup, UplinkGroupList.groups)
    "/api/v1/multiwan/groups" "/api/v1/multiwan/groups/{id}":
    list_uplink_groups "List gateway groups", create_uplink_group "Create a gateway group",
    show_uplink_group "Show a gateway group", update_uplink_group "Replace a gateway group",
    delete_uplink_group "Delete a gateway group";

    POLICIES(UplinkPolicyConfig, UplinkPolicy, UplinkPolicyList.policies)
    "/api/v1/multiwan/policies" "/api/v1/multiwan/policies/{id}":
    list_uplink_policies "List multi-WAN policies", create_uplink_policy "Create a multi-WAN policy",
    show_uplink_policy "Show a multi-WAN policy", update_uplink_policy "Replace a multi-WAN policy",
    delete_uplink_policy "Delete a multi-WAN policy";

    LEAKS(LeakConfig, Leak, LeakList.leaks)
    "/api/v1/multiwan/leaks" "/api/v1/multiwan/leaks/{id}":
    list_leaks "List route leaks between instances", create_leak "Create a route leak", show_leak "Show a route leak",
    update_leak "Replace a route leak", delete_leak "Delete a route leak";
}
