//! Network status of this node: interfaces, VLAN demultiplexing, shaping, routes, BGP and CGNAT.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, Read, check_limit};
use crate::http::routes::{Routes, routes};
use crate::operations::pools::cgnat_pool;
use crate::operations::system;
use api::types::network::{
    BgpNeighborInfo, BgpStatus, CgnatList, CgnatSession, CgnatStats, DemuxConfig, DemuxProfile,
    DemuxState, DisconnectByInterface, DisconnectedMany, InterfaceList, OverheadList,
    OverheadProfile, PageQuery, RouteInfo, RouteList, ShapedList, ShapedSession, SystemHealth,
    VlanInterface, VlanList,
};
use api::types::routing::{NodeRouting, RoutingStatus};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use context::clock;
use context::node_config::{AccessConfig, DataplaneConfig};
use context::settings::running;
use dataplane::host::{self, HostRoute};
use dataplane::{DataplaneError, Overhead};
use futures::StreamExt as _;
use management::audit::{AuditEvent, WriteError};
use management::auth::caller::{Caller, Meta};
use management::errors::internal;
use management::monitoring::view::interface;
use management::service::Api;
use management::system::interfaces::to_info;
use model::{DownReason, Revision, Session, SessionId};
use raft_store::{Command, Refusal};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum length of an interface name, including VLAN tags.
const INTERFACE_BYTES_MAX: usize = 64;
/// Maximum number of concurrent disconnects.
const IN_FLIGHT_MAX: usize = 16;

/// Returns a page of the sessions for which `pick` returns a value, and the cursor of the next page.
pub(crate) fn page<T>(
    state: &raft_store::State,
    query: &PageQuery,
    pick: impl Fn(&Arc<Session>) -> Option<T>,
) -> (Vec<T>, Option<SessionId>) {
    let mut picked = Vec::new();
    let mut last = None;
    for session in state.sessions_after(query.after) {
        let Some(one) = pick(session) else { continue };
        // A full page gets a cursor only if another session follows it.
        if picked.len() == query.limit() {
            return (picked, last);
        }
        picked.push(one);
        last = Some(session.id);
    }
    (picked, None)
}

fn route(r: HostRoute) -> RouteInfo {
    let HostRoute { destination, kind, gateway, interface, protocol, metric, table } = r;
    let gateway = gateway.map(|gateway| gateway.to_string());
    RouteInfo { destination, kind, gateway, interface, protocol, metric, table }
}

/// Returns whether `name` is `wanted` or one of its VLAN subinterfaces.
fn within(name: &str, wanted: &str) -> bool {
    name.strip_prefix(wanted).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Explains why FRR did not respond, with advice.
fn no_frr(error: &DataplaneError) -> String {
    if matches!(error, DataplaneError::ToolMissing { .. }) {
        return "FRR is not installed on this node (Debian package frr)".to_owned();
    }
    format!(
        "FRR does not respond on this node: {error}; check that it is running (systemctl status frr) and that the daemon's user is in the group frrvty"
    )
}

/// List interfaces
#[utoipa::path(
    get, path = "/api/v1/interfaces", tag = "interfaces",
    responses((status = 200, description = "Interfaces of the responding node", body = Envelope<InterfaceList>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn list_interfaces(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> ApiResult<InterfaceList> {
    let links = host::links().await.map_err(internal)?;
    let own = &api.process.config;
    let state = api.process.member.get().map(|member| member.context.store.state());
    let node_config = state.and_then(|state| running(&state).config.nodes.get(&own.name).cloned());
    let node_config = node_config.unwrap_or_default();
    let interfaces: Vec<_> =
        links.into_iter().map(|link| to_info(link, own, &node_config)).collect();
    let node = own.name.clone();
    let list = InterfaceList { node, count: interfaces.len(), interfaces };
    Ok(Enveloped(list, Meta::default()))
}

/// Returns the interface of an access port, or `portN` if this node has no such port.
fn trunk_interface(plane: Option<&DataplaneConfig>, port: u16) -> String {
    match plane.and_then(|plane| plane.access.iter().find(|access| access.port == port)) {
        Some(access) => access.interface.clone(),
        None => format!("port{port}"),
    }
}

/// List VLAN tags in use
#[utoipa::path(
    get, path = "/api/v1/interfaces/vlans", tag = "interfaces",
    responses((status = 200, description = "VLAN tags in use", body = Envelope<VlanList>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn list_vlans(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<VlanList> {
    let state = api.read(level).await?;
    let plane = api.process.config.dataplane.as_ref();
    let mut vlans: BTreeMap<_, VlanInterface> = BTreeMap::new();
    for session in state.sessions().filter(|session| session.attachment.l2tp_call().is_none()) {
        let at = session.attachment;
        let entry = vlans.entry((at.port.0, at.vlans.outer, at.vlans.inner, session.group));
        let vlan = entry.or_insert_with(|| VlanInterface {
            name: interface(at.line()),
            trunk_interface: trunk_interface(plane, at.port.0),
            outer: at.vlans.outer,
            inner: at.vlans.inner,
            group: state.group_name(session.group),
            sessions: 0,
        });
        vlan.sessions += 1;
    }
    let vlans: Vec<_> = vlans.into_values().collect();
    Ok(Enveloped(VlanList { count: vlans.len(), vlans }, Meta::at(state.applied())))
}

/// Describes an access port as a demultiplexing profile.
fn demux_profile(
    state: &raft_store::State,
    plane: &DataplaneConfig,
    access: &AccessConfig,
) -> DemuxProfile {
    const ALL_TAGS: &str = "0-4094";
    let stag_range = match plane.vlans_of(access) {
        Some(vlans) => vlans.to_string(),
        None => ALL_TAGS.to_owned(),
    };
    let services = match state.groups().find(|group| group.name == access.group) {
        Some(group) => group.services.iter().map(|service| service.label().to_owned()).collect(),
        None => Vec::new(),
    };
    DemuxProfile {
        name: format!("port{}", access.port),
        trunk_interface: access.interface.clone(),
        group: access.group.clone(),
        stag_range,
        ctag_range: ALL_TAGS.to_owned(),
        stag_protocols: vec!["802.1Q".to_owned(), "802.1ad".to_owned()],
        services,
    }
}

/// Show the VLAN demultiplexing configuration
#[utoipa::path(
    get, path = "/api/v1/demux/config", tag = "interfaces",
    responses((status = 200, description = "Access ports of the responding node", body = Envelope<DemuxConfig>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn demux_config(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<DemuxConfig> {
    let state = api.member()?.context.store.state();
    let profiles: Vec<_> = match &api.process.config.dataplane {
        Some(plane) => plane.access.iter().map(|port| demux_profile(&state, plane, port)).collect(),
        None => Vec::new(),
    };
    let config = DemuxConfig { enabled: true, count: profiles.len(), profiles };
    Ok(Enveloped(config, Meta::default()))
}

/// List VLAN tags in use, in AthenaBNG's format
#[utoipa::path(
    get, path = "/api/v1/demux/state", tag = "interfaces",
    responses((status = 200, description = "VLAN tags in use", body = Envelope<DemuxState>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn demux_state(api: State<Arc<Api>>, read: Read<NoQuery>) -> ApiResult<DemuxState> {
    let Enveloped(VlanList { count, vlans }, meta) = list_vlans(api, read).await?;
    Ok(Enveloped(DemuxState { count, interfaces: vlans }, meta))
}

/// List rate-limited sessions
#[utoipa::path(
    get, path = "/api/v1/qos", tag = "qos", params(PageQuery),
    responses((status = 200, description = "A page of rate-limited sessions", body = Envelope<ShapedList>)),
    security(("jwt" = ["qos:read"])),
)]
pub async fn list_shaped(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<PageQuery>,
) -> ApiResult<ShapedList> {
    check_limit(query.limit, PageQuery::LIMIT_MAX)?;
    let state = api.read(level).await?;
    let plane = api.member()?.context.dataplane.clone();
    let (sessions, next) = page(&state, &query, |s| {
        if s.effective.rate.down_bps == 0 && s.effective.rate.up_bps == 0 {
            return None;
        }
        let shaped = plane.as_ref().and_then(|plane| plane.shaped(s.id));
        let (shaper, line) = match shaped {
            Some(shaped) => (shaped.by, shaped.overhead),
            None => ("none", Overhead::IP),
        };
        Some(ShapedSession {
            id: s.id,
            session_type: (&s.kind).into(),
            username: s.username.clone(),
            interface: s.line_name(),
            rate_down: s.effective.rate.down_bps,
            rate_up: s.effective.rate.up_bps,
            shaper: shaper.to_owned(),
            overhead_profile: line.name.to_owned(),
        })
    });
    let list = ShapedList { count: sessions.len(), sessions, next };
    Ok(Enveloped(list, Meta::at(state.applied())))
}

/// Converts a line's overhead to API form.
fn overhead_profile(line: Overhead) -> OverheadProfile {
    OverheadProfile {
        name: line.name.to_owned(),
        overhead: line.bytes.into(),
        mpu: line.mpu.into(),
        encoding: line.encoding.label().map(str::to_owned),
    }
}

/// List overhead profiles
#[utoipa::path(
    get, path = "/api/v1/qos/profiles", tag = "qos",
    responses((status = 200, description = "All profiles", body = Envelope<OverheadList>)),
    security(("jwt" = ["qos:read"])),
)]
pub async fn overhead_profiles(_: State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<OverheadList> {
    let lines = std::iter::once(Overhead::IP).chain(Overhead::LINES);
    let profiles: Vec<_> = lines.map(overhead_profile).collect();
    Ok(Enveloped(OverheadList { count: profiles.len(), profiles }, Meta::default()))
}

/// Converts a BGP neighbour to API form.
fn neighbor_info(neighbor: host::BgpNeighbor) -> BgpNeighborInfo {
    BgpNeighborInfo {
        address: neighbor.address.to_string(),
        remote_as: neighbor.remote_as,
        state: neighbor.state,
        uptime_s: neighbor.since_ms / 1000,
        prefixes_received: neighbor.prefixes_received,
        prefixes_sent: neighbor.prefixes_sent,
    }
}

/// Show BGP neighbours
#[utoipa::path(
    get, path = "/api/v1/routing/bgp/summary", tag = "routing",
    responses((status = 200, description = "The neighbours, or the reason why FRR did not respond", body = Envelope<BgpStatus>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn bgp_summary(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<BgpStatus> {
    let node = api.process.config.name.clone();
    let socket = services::frr_socket(&api.member()?.context);
    let summary = match host::bgp_summary(socket.as_deref()).await {
        Ok(summary) => summary,
        Err(error) => {
            let reason = Some(no_frr(&error));
            let status = BgpStatus { node, reason, ..BgpStatus::default() };
            return Ok(Enveloped(status, Meta::default()));
        }
    };
    let neighbors: Vec<_> = summary.neighbors.into_iter().map(neighbor_info).collect();
    let status = BgpStatus {
        node,
        running: true,
        reason: None,
        router_id: summary.router_id,
        local_as: summary.local_as,
        count: neighbors.len(),
        neighbors,
    };
    Ok(Enveloped(status, Meta::default()))
}

/// Show routing neighbours and announcements
///
/// For every data node: its BGP and OSPF neighbours, and the networks that it announces.
#[utoipa::path(
    get, path = "/api/v1/routing/status", tag = "routing",
    responses((status = 200, description = "Status of each node", body = Envelope<RoutingStatus>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn routing_status(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> ApiResult<RoutingStatus> {
    let responses = super::services::request_all(&api, &context::peer::request::Routing).await?;
    let nodes: Vec<_> =
        responses.into_iter().map(|(node, routing)| NodeRouting { node, routing }).collect();
    Ok(Enveloped(RoutingStatus { count: nodes.len(), nodes }, Meta::default()))
}

/// List kernel routes
#[utoipa::path(
    get, path = "/api/v1/routing/routes", tag = "routing",
    responses((status = 200, description = "Kernel routes of the responding node", body = Envelope<RouteList>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn list_routes(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<RouteList> {
    let routes = host::routes().await.map_err(internal)?;
    let routes: Vec<_> = routes.into_iter().map(route).collect();
    let node = api.process.config.name.clone();
    Ok(Enveloped(RouteList { node, count: routes.len(), routes }, Meta::default()))
}

/// List CGNAT sessions
#[utoipa::path(
    get, path = "/api/v1/cgnat/sessions", tag = "cgnat", params(PageQuery),
    responses((status = 200, description = "A page of CGNAT sessions", body = Envelope<CgnatList>)),
    security(("jwt" = ["nat:read"])),
)]
pub async fn cgnat_sessions(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<PageQuery>,
) -> ApiResult<CgnatList> {
    check_limit(query.limit, PageQuery::LIMIT_MAX)?;
    let state = api.read(level).await?;
    let (sessions, next) = page(&state, &query, |s| {
        s.nat.map(|block| CgnatSession {
            id: s.id,
            username: s.username.clone(),
            pool: s.pool.clone(),
            private_ip: s.address,
            public_ip: block.public,
            first_port: block.first_port,
            last_port: block.last_port,
            further_ports: s
                .port_blocks()
                .skip(1)
                .map(|(further, _)| format!("{}-{}", further.first_port, further.last_port))
                .collect(),
        })
    });
    let list = CgnatList { count: sessions.len(), sessions, next };
    Ok(Enveloped(list, Meta::at(state.applied())))
}

/// Show CGNAT utilization
#[utoipa::path(
    get, path = "/api/v1/cgnat/stats", tag = "cgnat",
    responses((status = 200, description = "Counts, and port blocks of each pool", body = Envelope<CgnatStats>)),
    security(("jwt" = ["nat:read"])),
)]
pub async fn cgnat_stats(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<CgnatStats> {
    let state = api.read(level).await?;
    let translated = state.sessions().filter(|s| s.nat.is_some()).count();
    let cgnat = u64::try_from(translated).unwrap_or(u64::MAX);
    let all = u64::try_from(state.sessions().len()).unwrap_or(u64::MAX);
    let pools: Vec<_> = state.pools().filter_map(|pool| cgnat_pool(&state, pool)).collect();
    let stats = CgnatStats { cgnat, public: all - cgnat, count: pools.len(), pools };
    Ok(Enveloped(stats, Meta::at(state.applied())))
}

/// Show this node's detailed health
#[utoipa::path(
    get, path = "/api/v1/system/health", tag = "system",
    responses((status = 200, description = "Health of the responding node", body = Envelope<SystemHealth>)),
    security(("jwt" = ["dashboard:view"])),
)]
pub async fn system_health(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> ApiResult<SystemHealth> {
    let member = api.member()?;
    let Enveloped(health, _) = system::health(State(api.clone())).await;
    let status = member.context.status();
    let state = member.context.store.state();
    let leader = member.context.store.status().borrow().leader;
    let leader = leader.and_then(|id| state.node(id));
    let serving = status.open.keys().filter_map(|id| state.group(*id));
    let health = SystemHealth {
        status: health.status,
        node: health.node,
        leader: leader.map(|node| node.name.clone()),
        uptime_s: clock::now().since(api.process.started).as_secs(),
        sessions: health.sessions,
        revision: status.applied.0,
        programmed: status.programmed.map(|r| r.0),
        unfit: status.ineligible,
        serving: serving.map(|group| group.name.clone()).collect(),
        timezone: running(&state).config.system.timezone.clone(),
        simulated: api
            .member()?
            .context
            .config
            .dataplane
            .as_ref()
            .is_some_and(|plane| plane.simulated),
    };
    Ok(Enveloped(health, Meta::default()))
}

/// Disconnects a session. Returns its ID and the revision, or `None` if it has ended in the meantime.
async fn disconnect(api: &Api, id: SessionId) -> Result<Option<(SessionId, Revision)>, ApiError> {
    let command = Command::Disconnect { session: id, reason: DownReason::AdminReset };
    match api.propose(command, None).await {
        Ok(committed) => Ok(Some((id, committed.revision))),
        Err(WriteError::Refused(Refusal::UnknownSession)) => Ok(None),
        Err(other) => Err(ApiError::from(other)),
    }
}

/// Disconnect all sessions of an interface
///
/// The interface is a port, a VLAN on a port including its inner VLANs, or an L2TP tunnel such as `l2tp.7`.
#[utoipa::path(
    post, path = "/api/v1/subscribers/disconnect-by-interface", tag = "subscribers",
    request_body = DisconnectByInterface,
    responses(
        (status = 200, description = "The disconnected sessions; the list may be empty", body = Envelope<DisconnectedMany>),
        (status = 422, description = "Invalid interface name", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn disconnect_by_interface(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DisconnectByInterface>,
) -> ApiResult<DisconnectedMany> {
    if request.interface.is_empty() || request.interface.len() > INTERFACE_BYTES_MAX {
        let text = "must be a port, optionally with VLAN tags, such as port1.200";
        return Err(ApiError::invalid("interface", text));
    }
    let state = api.read(ReadLevel::Linearizable).await?;
    let matching = state.sessions().filter(|s| within(&s.line_name(), &request.interface));
    let wanted: Vec<SessionId> = matching.map(|s| s.id).collect();
    // Write one audit record for all sessions, since there may be many.
    let object = format!("interface/{}", request.interface);
    let audit =
        AuditEvent::new("session.disconnect", object).before(json!({ "sessions": wanted.len() }));
    let journal = api.journal()?;
    let pending = journal.begin(&(&caller).into(), audit).await;
    let mut ended =
        futures::stream::iter(wanted).map(|id| disconnect(&api, id)).buffered(IN_FLIGHT_MAX);
    let mut ids = Vec::new();
    let mut revision = state.applied();
    while let Some(done) = ended.next().await {
        match done {
            Ok(Some((id, at))) => {
                ids.push(id);
                revision = revision.max(at);
            }
            Ok(None) => {}
            Err(error) => {
                let after = json!({ "sessions": ids.len() });
                journal.end(pending, &format!("failed: {error}"), after).await;
                return Err(error);
            }
        }
    }
    journal.end(pending, "done", json!({ "sessions": ids.len() })).await;
    tracing::info!(
        event = "TANDEM-INTERFACE-RESET",
        interface = request.interface,
        sessions = ids.len(),
        by = caller.username,
        "operator disconnected all sessions of an interface"
    );
    let done = DisconnectedMany { interface: request.interface, count: ids.len(), ids };
    Ok(Enveloped(done, Meta::at(revision)))
}

pub(crate) fn routes() -> Routes {
    routes![
        list_interfaces,
        list_vlans,
        demux_config,
        demux_state,
        list_shaped,
        overhead_profiles,
        bgp_summary,
        routing_status,
        list_routes,
        cgnat_sessions,
        cgnat_stats,
        system_health,
        disconnect_by_interface,
    ]
}

#[cfg(test)]
mod tests {
    use super::within;

    #[test]
    fn an_interface_contains_its_vlans_and_no_other_port() {
        let rows = [
            ("port1", "port1", true),
            ("port1.200.20", "port1", true),
            ("port1.200.20", "port1.200", true),
            ("port10.200", "port1", false),
            ("port1.2000", "port1.200", false),
            ("port1", "port1.200", false),
        ];
        for (name, wanted, want) in rows {
            assert_eq!(within(name, wanted), want, "{name} in {wanted}");
        }
    }
}
