//! What the packet filter has seen: hits of rules, packets that they logged, and how full the table of connections is.

use super::{Refusals, running};
use crate::http::extract::{Answer, Body, Enveloped, NoQuery, Read, check_limit};
use crate::http::routes::{Routes, routes};
use crate::operations::config::configuration;
use crate::operations::services::ask_all;
use api::types::Envelope;
use api::types::firewall::{
    FirewallConfig, LoggedList, LoggedPacket, LoggedQuery, RuleHitList, StateTable,
    StateTableRequest,
};
use axum::extract::State;
use dataplane::{Hits, RuleHits};
use gateway::peer::Request;
use management::caller::{Caller, Meta};
use management::service::Api;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Adds up what the data nodes have counted of one kind of rule.
async fn hits(api: &Api, kind: fn(RuleHits) -> BTreeMap<String, Hits>) -> Answer<RuleHitList> {
    let mut list = RuleHitList::default();
    for (node, counted) in ask_all(api, &Request::Hits).await? {
        let Some(counted) = counted else {
            list.silent.push(node);
            continue;
        };
        for (id, Hits { packets, octets }) in kind(counted) {
            let all = list.hits.entry(id).or_default();
            all.packets = all.packets.saturating_add(packets);
            all.bytes = all.bytes.saturating_add(octets);
        }
    }
    Ok(Enveloped(list, Meta::at(api.member()?.local.store.state().applied())))
}

/// Count what filter rules have matched
#[utoipa::path(
    get, path = "/api/v1/rules/hits", tag = "firewall",
    responses((status = 200, description = "By rule", body = Envelope<RuleHitList>)),
    security(("jwt" = ["rules:read"])),
)]
pub async fn rule_hits(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> Answer<RuleHitList> {
    hits(&api, |all| all.filter).await
}

/// Count what NAT rules have matched
#[utoipa::path(
    get, path = "/api/v1/nat/hits", tag = "firewall",
    responses((status = 200, description = "By rule", body = Envelope<RuleHitList>)),
    security(("jwt" = ["nat:read"])),
)]
pub async fn nat_hits(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> Answer<RuleHitList> {
    hits(&api, |all| all.nat).await
}

/// List packets that rules have logged
///
/// Those of rules with `log`, and with `firewall.block_logging` all that are blocked: at most 10 a second for each rule. Every data node
/// keeps its last 1000 in memory.
#[utoipa::path(
    get, path = "/api/v1/blocked", tag = "firewall", params(LoggedQuery),
    responses((status = 200, description = "The newest first", body = Envelope<LoggedList>)),
    security(("jwt" = ["connections:view"])),
)]
pub async fn logged_packets(
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<LoggedQuery>,
) -> Answer<LoggedList> {
    check_limit(query.limit, LoggedQuery::LIMIT_MAX)?;
    let limit = query.limit.unwrap_or(LoggedQuery::LIMIT_DEFAULT) as usize;
    let lists = ask_all::<Vec<LoggedPacket>>(&api, &Request::Logged { limit }).await?;
    let mut packets: Vec<_> = lists.into_iter().filter_map(|(_, list)| list).flatten().collect();
    packets.sort_by_key(|packet| Reverse(packet.at_ms));
    packets.truncate(limit);
    let meta = Meta::at(api.member()?.local.store.state().applied());
    Ok(Enveloped(LoggedList { count: packets.len(), packets }, meta))
}

fn state_table(configured_max_states: Option<u32>) -> StateTable {
    let (now, live_max_states) = dataplane::tracked_flows().unzip();
    StateTable { configured_max_states, live_max_states, current_states: now.unwrap_or(0) }
}

/// Show the size of the table of connections
#[utoipa::path(
    get, path = "/api/v1/settings/pf-tuning", tag = "firewall",
    responses((status = 200, description = "As it is set, and on this node", body = Envelope<StateTable>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_state_table(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<StateTable> {
    let (firewall, meta) = running(&api, level).await?;
    Ok(Enveloped(state_table(firewall.max_states), meta))
}

/// Set the size of the table of connections
///
/// While it is full, subscribers get no new connection through rules.
#[utoipa::path(
    put, path = "/api/v1/settings/pf-tuning", tag = "firewall",
    request_body = StateTableRequest,
    responses((status = 200, description = "As it is now", body = Envelope<StateTable>), Refusals),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_state_table(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(StateTableRequest { max_states }): Body<StateTableRequest>,
) -> Answer<StateTable> {
    let edit = |firewall: &mut FirewallConfig| {
        firewall.max_states = max_states;
        Ok(())
    };
    let what = "table of connections changed";
    let ((), meta) = configuration(&api)?.change_firewall(what, &(&caller).into(), edit).await?;
    Ok(Enveloped(state_table(max_states), meta))
}

pub(super) fn routes() -> Routes {
    routes![rule_hits, nat_hits, logged_packets, show_state_table, set_state_table]
}
