//! What rules have matched.

use crate::caller::Meta;
use crate::http::extract::{Answer, Enveloped, NoQuery, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::services::ask_all;
use crate::service::Api;
use api::types::Envelope;
use api::types::firewall::RuleHitList;
use axum::extract::State;
use dataplane::{Hits, RuleHits};
use gateway::peer::Request;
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

pub(super) fn routes() -> Routes {
    routes![rule_hits, nat_hits]
}
