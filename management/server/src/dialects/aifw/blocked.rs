//! Firewall log and conntrack table size.

use super::forms::{Form, extract};
use super::{AifwResult, Bare, Data, Json, read};
use crate::http::extract::{Body, Enveloped, NoQuery};
use crate::http::router::App;
use crate::http::routes::{get, put};
use crate::operations::firewall::observed;
use api::types::firewall::{LoggedPacket, LoggedQuery, StateTable};
use api::types::timestamp;
use axum::Router;
use axum::extract::State;
use management::auth::caller::Caller;
use management::service::Api;
use model::UnixMs;
use serde_json::{Value, json};
use std::sync::Arc;

fn to_form(packet: &LoggedPacket) -> Value {
    json!({
        "timestamp": timestamp(UnixMs(packet.at_ms)), "action": packet.action, "direction": "in",
        "interface": packet.interface, "protocol": packet.protocol, "reason": "policy",
        "src_addr": packet.src_addr, "src_port": packet.src_port,
        "dst_addr": packet.dst_addr, "dst_port": packet.dst_port,
    })
}

/// Returns up to `limit` logged packets from all data nodes, newest first.
pub(super) async fn newest(api: Arc<Api>, limit: u32) -> AifwResult<Vec<Value>> {
    let query = read(LoggedQuery { limit: Some(limit) });
    Ok(observed::logged_packets(State(api), query).await?.0.packets.iter().map(to_form).collect())
}

async fn list(State(api): State<Arc<Api>>) -> AifwResult<Data<Vec<Value>>> {
    newest(api, LoggedQuery::LIMIT_MAX).await.map(Data)
}

/// Converts the table settings. AiFw's form needs a number even if the kernel derives the size from memory.
fn table(table: StateTable) -> Bare<Value> {
    let StateTable { configured_max_states, live_max_states, current_states } = table;
    let configured = configured_max_states.map(u64::from).or(live_max_states).unwrap_or(0);
    Bare(json!({
        "configured_max_states": configured, "live_max_states": live_max_states,
        "current_states": current_states, "min_states": 1000, "max_states": 1 << 24,
    }))
}

async fn size(api: State<Arc<Api>>) -> AifwResult<Bare<Value>> {
    let Enveloped(current, _) = observed::show_state_table(api, read(NoQuery {})).await?;
    Ok(table(current))
}

async fn resize(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Bare<Value>> {
    let request = Body(extract(form, &["max_states"])?);
    Ok(table(observed::set_state_table(caller, api, request).await?.0))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/blocked", get(list))
        .route("/api/v1/settings/pf-tuning", get(size).merge(put(resize)))
}
