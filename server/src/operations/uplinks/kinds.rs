//! The five kinds of items of the section `uplinks`, which are listed, made, shown, changed and removed alike.

use super::{Unknown, seen};
use crate::http::extract::{Answer, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::Refusals;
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
use gateway::peer::AboutUplinks;
use management::caller::{Caller, Meta};
use management::config::meta_of_running;
use management::service::Api;
use serde::Serialize;
use std::sync::Arc;

/// One kind: where it is, and how an item is shown.
pub(super) struct Kind<T, V> {
    pub(super) items: Items<T>,
    show: fn(String, T, &NodeUplinks) -> V,
    /// Whether that needs what probes say.
    is_probed: bool,
    rank: fn(&T) -> u32,
}

impl<T: Clone + Serialize + Send + Sync, V> Kind<T, V> {
    async fn probed(&self, api: &Api) -> NodeUplinks {
        if !self.is_probed {
            return NodeUplinks::default();
        }
        // What is set is told also while its node is silent.
        seen(api, AboutUplinks::Status).await.unwrap_or_default()
    }

    pub(super) async fn all(&self, api: &Api, state: &raft_store::State) -> Vec<V> {
        let (mut all, probed) = (Vec::from_iter(self.items.all(state)), self.probed(api).await);
        all.sort_by_key(|(_, item)| (self.rank)(item));
        all.into_iter().map(|(id, item)| (self.show)(id, item, &probed)).collect()
    }

    /// An item as of a revision, or later.
    pub(super) async fn one(&self, api: &Api, id: String, meta: Meta) -> Answer<V> {
        let item = self.items.one(&*caught_up(api, meta).await?, &id)?;
        Ok(Enveloped((self.show)(id, item, &self.probed(api).await), meta))
    }

    /// The commit knows what still names it.
    async fn remove(&self, api: &Api, id: String, caller: &Caller) -> Answer<Deleted> {
        match self.items.remove(api, &id, caller).await {
            Err(ApiError::Invalid { errors }) => {
                let places: Vec<_> = errors.into_iter().map(|error| error.path).collect();
                Err(ApiError::conflict(format!("{id} is in use: {}", places.join(", "))))
            }
            done => Ok(Enveloped(Deleted { id }, done?)),
        }
    }
}

pub(super) const GATEWAYS: Kind<UplinkGatewayConfig, UplinkGateway> = Kind {
    items: Items { at: &["uplinks", "gateways"], of: |all| &all.uplinks.gateways },
    show: |id, config, node| UplinkGateway {
        health: node.gateways.get(&id).cloned().unwrap_or_default(),
        id,
        config,
    },
    is_probed: true,
    rank: |_| 0,
};
pub(super) const GROUPS: Kind<UplinkGroupConfig, UplinkGroup> = Kind {
    items: Items { at: &["uplinks", "groups"], of: |all| &all.uplinks.groups },
    show: |id, config, _| UplinkGroup { id, config },
    is_probed: false,
    rank: |_| 0,
};
pub(super) const POLICIES: Kind<UplinkPolicyConfig, UplinkPolicy> = Kind {
    items: Items { at: &["uplinks", "policies"], of: |all| &all.uplinks.policies },
    show: |id, config, _| UplinkPolicy { id, config },
    is_probed: false,
    rank: |policy| policy.priority,
};
pub(super) const INSTANCES: Kind<InstanceConfig, Instance> = Kind {
    items: Items { at: &["uplinks", "instances"], of: |all| &all.uplinks.instances },
    show: |id, config, _| Instance { id, config },
    is_probed: false,
    rank: |instance| instance.fib_number,
};
pub(super) const LEAKS: Kind<LeakConfig, Leak> = Kind {
    items: Items { at: &["uplinks", "leaks"], of: |all| &all.uplinks.leaks },
    show: |id, config, _| Leak { id, config },
    is_probed: false,
    rank: |_| 0,
};

/// The five operations of each kind.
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
                responses((status = 200, description = "All of them", body = Envelope<$all>)),
                security(("jwt" = ["multiwan:read"])),
            )]
            pub async fn $list(State(api): State<Arc<Api>>, read: Read<NoQuery>) -> Answer<$all> {
                let state = api.read(read.level).await?;
                let $field = $kind.all(&api, &state).await;
                Ok(Enveloped($all { count: $field.len(), $field }, meta_of_running(&state)))
            }

            #[doc = $creates]
            #[utoipa::path(
                post, path = $paths, tag = "uplinks", request_body = $config,
                responses((status = 201, description = "It is in force", body = Envelope<$one>), Refusals),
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
                get, path = $path, tag = "uplinks", params(("id" = String, Path, description = "Its id")),
                responses((status = 200, description = "As it is", body = Envelope<$one>), Unknown),
                security(("jwt" = ["multiwan:read"])),
            )]
            pub async fn $show(
                State(api): State<Arc<Api>>,
                PathArg(id): PathArg<String>,
                read: Read<NoQuery>,
            ) -> Answer<$one> {
                $kind.one(&api, id, meta_of_running(&*api.read(read.level).await?)).await
            }

            #[doc = $updates]
            ///
            /// The body takes the place of what is there.
            #[utoipa::path(
                put, path = $path, tag = "uplinks", params(("id" = String, Path, description = "Its id")),
                request_body = $config,
                responses((status = 200, description = "As it is now", body = Envelope<$one>), Unknown, Refusals),
                security(("jwt" = ["multiwan:write"])),
            )]
            pub async fn $update(
                caller: Caller,
                State(api): State<Arc<Api>>,
                PathArg(id): PathArg<String>,
                Body(new): Body<$config>,
            ) -> Answer<$one> {
                let meta = $kind.items.replace(&api, &id, &new, &caller).await?;
                $kind.one(&api, id, meta).await
            }

            #[doc = $deletes]
            #[utoipa::path(
                delete, path = $path, tag = "uplinks", params(("id" = String, Path, description = "Its id")),
                responses((status = 200, description = "It is gone", body = Envelope<Deleted>), Unknown, Refusals),
                security(("jwt" = ["multiwan:write"])),
            )]
            pub async fn $delete(
                caller: Caller,
                State(api): State<Arc<Api>>,
                PathArg(id): PathArg<String>,
            ) -> Answer<Deleted> {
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
    list_instances "List the routing instances", create_instance "Make a routing instance", show_instance "Show a routing instance",
    update_instance "Change a routing instance", delete_instance "Remove a routing instance";

    GATEWAYS(UplinkGatewayConfig, UplinkGateway, UplinkGatewayList.gateways)
    "/api/v1/multiwan/gateways" "/api/v1/multiwan/gateways/{id}":
    list_gateways "List the gateways", create_gateway "Add a gateway", show_gateway "Show a gateway",
    update_gateway "Change a gateway", delete_gateway "Remove a gateway";

    GROUPS(UplinkGroupConfig, UplinkGroup, UplinkGroupList.groups)
    "/api/v1/multiwan/groups" "/api/v1/multiwan/groups/{id}":
    list_uplink_groups "List the groups of gateways", create_uplink_group "Make a group of gateways",
    show_uplink_group "Show a group of gateways", update_uplink_group "Change a group of gateways",
    delete_uplink_group "Remove a group of gateways";

    POLICIES(UplinkPolicyConfig, UplinkPolicy, UplinkPolicyList.policies)
    "/api/v1/multiwan/policies" "/api/v1/multiwan/policies/{id}":
    list_uplink_policies "List the policies for uplinks", create_uplink_policy "Make a policy for uplinks",
    show_uplink_policy "Show a policy for uplinks", update_uplink_policy "Change a policy for uplinks",
    delete_uplink_policy "Remove a policy for uplinks";

    LEAKS(LeakConfig, Leak, LeakList.leaks)
    "/api/v1/multiwan/leaks" "/api/v1/multiwan/leaks/{id}":
    list_leaks "List the leaks between instances", create_leak "Make a leak", show_leak "Show a leak",
    update_leak "Change a leak", delete_leak "Remove a leak";
}
