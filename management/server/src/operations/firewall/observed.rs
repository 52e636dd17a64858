//! Firewall runtime data: rule hit counters, logged packets and conntrack table size.

use super::{WriteErrors, running};
use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, Read, check_limit};
use crate::http::routes::{Routes, routes};
use crate::operations::config::configuration;
use crate::operations::services::request_all;
use api::types::Envelope;
use api::types::firewall::{
    FirewallConfig, LoggedList, LoggedQuery, RuleHitList, StateTable, StateTableRequest,
};
use axum::extract::State;
use context::peer::request;
use dataplane::{Hits, RuleHits};
use management::auth::caller::{Caller, Meta};
use management::service::Api;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Sums the hit counters of one kind of rule over all data nodes.
async fn hits(api: &Api, kind: fn(RuleHits) -> BTreeMap<String, Hits>) -> ApiResult<RuleHitList> {
    let mut list = RuleHitList::default();
    for (node, counters) in request_all(api, &request::RuleHits).await? {
        let Some(counters) = counters else {
            list.silent.push(node);
            continue;
        };
        for (id, Hits { packets, octets }) in kind(counters) {
            let all = list.hits.entry(id).or_default();
            all.packets = all.packets.saturating_add(packets);
            all.bytes = all.bytes.saturating_add(octets);
        }
    }
    Ok(Enveloped(list, Meta::at(api.member()?.context.store.state().applied())))
}

/// Show firewall rule hit counters
#[utoipa::path(
    get, path = "/api/v1/rules/hits", tag = "firewall",
    responses((status = 200, description = "Counters by rule ID", body = Envelope<RuleHitList>)),
    security(("jwt" = ["rules:read"])),
)]
pub async fn rule_hits(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<RuleHitList> {
    hits(&api, |all| all.filter).await
}

/// Show NAT rule hit counters
#[utoipa::path(
    get, path = "/api/v1/nat/hits", tag = "firewall",
    responses((status = 200, description = "Counters by rule ID", body = Envelope<RuleHitList>)),
    security(("jwt" = ["nat:read"])),
)]
pub async fn nat_hits(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<RuleHitList> {
    hits(&api, |all| all.nat).await
}

/// List logged packets
///
/// Packets that matched a rule with `log` and, with `firewall.block_logging`, all blocked packets. Each rule logs at
/// most 10 packets per second. Every data node keeps its last 1000 in memory.
#[utoipa::path(
    get, path = "/api/v1/blocked", tag = "firewall", params(LoggedQuery),
    responses((status = 200, description = "Newest first", body = Envelope<LoggedList>)),
    security(("jwt" = ["connections:view"])),
)]
pub async fn logged_packets(
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<LoggedQuery>,
) -> ApiResult<LoggedList> {
    check_limit(query.limit, LoggedQuery::LIMIT_MAX)?;
    let limit = query.limit.unwrap_or(LoggedQuery::LIMIT_DEFAULT) as usize;
    let lists = request_all(&api, &request::LoggedPackets { limit }).await?;
    let mut packets: Vec<_> = lists.into_iter().filter_map(|(_, list)| list).flatten().collect();
    packets.sort_by_key(|packet| Reverse(packet.at_ms));
    packets.truncate(limit);
    let meta = Meta::at(api.member()?.context.store.state().applied());
    Ok(Enveloped(LoggedList { count: packets.len(), packets }, meta))
}

fn state_table(api: &Api, configured_max_states: Option<u32>) -> StateTable {
    let live_max_states = dataplane::tracked_flows().map(|(_, max)| max);
    StateTable {
        configured_max_states,
        live_max_states,
        current_states: api.process.tracked_flows(),
    }
}

/// Show the conntrack table size
#[utoipa::path(
    get, path = "/api/v1/settings/pf-tuning", tag = "firewall",
    responses((status = 200, description = "The configured size, and this node's size and usage", body = Envelope<StateTable>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_state_table(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<StateTable> {
    let (firewall, meta) = running(&api, level).await?;
    Ok(Enveloped(state_table(&api, firewall.max_states), meta))
}

/// Set the conntrack table size
///
/// While the table is full, subscribers cannot open new connections that pass through firewall rules.
#[utoipa::path(
    put, path = "/api/v1/settings/pf-tuning", tag = "firewall",
    request_body = StateTableRequest,
    responses((status = 200, description = "The updated object", body = Envelope<StateTable>), WriteErrors),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_state_table(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(StateTableRequest { max_states }): Body<StateTableRequest>,
) -> ApiResult<StateTable> {
    let edit = |firewall: &mut FirewallConfig| {
        firewall.max_states = max_states;
        Ok(())
    };
    let what = "conntrack table size changed";
    let ((), meta) = configuration(&api)?.change_firewall(what, &(&caller).into(), edit).await?;
    Ok(Enveloped(state_table(&api, max_states), meta))
}

pub(super) fn routes() -> Routes {
    routes![rule_hits, nat_hits, logged_packets, show_state_table, set_state_table]
}
