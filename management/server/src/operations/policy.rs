//! IPoE access policy: static subscribers, bindings, bans, and unknown hosts that await approval.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::subscribers::set_subscriber_rate;
use api::types::policy::{
    AllowedRequest, BanChanged, BanInfo, BanList, BindLineRequest, BindRequest, IpoeSubscriber,
    IpoeSubscriberList, RemovedStatic, WaitingList,
};
use api::types::{Envelope, ErrorBody, RateChanged, RateRequest};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use dataplane::Counters;
use management::audit::{AuditEvent, Write};
use management::auth::caller::{Caller, IfMatch, Meta};
use management::cluster::version::Subject;
use management::errors::{internal, not_allowed, refused};
use management::service::Api;
use management::subscribers::policy::{self, check_lease_binding};
use model::{BanScope, Ipv4Net, Line, MacAddr, Rate, SessionKind};
use raft_store::{Command, Committed, LeaseEdit, Refusal, StaticEdit};
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::sync::Arc;
use subscribers::pending_hosts;
use utoipa::IntoResponses;

/// Error responses of a subscriber change.
#[derive(IntoResponses)]
#[expect(dead_code, reason = "only documents responses")]
enum WriteErrors {
    /// No such subscriber
    #[response(status = 404)]
    NotFound(ErrorBody),
    /// The address belongs to another subscriber or to no IPoE network, or some members do not support policy yet
    #[response(status = 409)]
    Conflict(ErrorBody),
    /// The revision does not match `If-Match`
    #[response(status = 412)]
    Changed(ErrorBody),
    /// Validation failed
    #[response(status = 422)]
    Invalid(ErrorBody),
}

/// Returns IPoE subscribers sorted by address: static ones, those with an operator policy and, with `all`, the
/// remaining DHCP clients.
pub(crate) async fn ipoe_subscribers(
    api: &Api,
    all: bool,
    level: ReadLevel,
) -> ApiResult<IpoeSubscriberList> {
    let state = api.read(level).await?;
    let revision = state.applied();
    let traffic = api.member()?.traffic.clone();
    // Reading the counters of 100,000 sessions takes tenths of a second.
    let rows = tokio::task::spawn_blocking(move || {
        policy::subscribers(&state, all, |session| traffic.known(session))
    });
    let subscribers = rows.await.map_err(internal)?;
    let list = IpoeSubscriberList { count: subscribers.len(), subscribers };
    Ok(Enveloped(list, Meta::at(revision)))
}

/// Returns an IPoE subscriber's snapshot for the audit log; `null` for an unknown address.
fn subscriber_json(state: &raft_store::State, address: Ipv4Addr) -> Value {
    let session = state.session_by_address(address);
    let known = session.and_then(|session| policy::view(state, session, Counters::default()));
    let Some(known) = known.or_else(|| policy::view_absent(state, address)) else {
        return Value::Null;
    };
    json!({
        "mac": known.bound_mac, "allowed": known.allowed, "interface": known.bound_interface,
        "rate_down": known.rate_down, "rate_up": known.rate_up,
    })
}

/// Commits and audits a change of an IPoE subscriber, or the removal of a static one.
async fn write_subscriber(
    api: &Api,
    address: Ipv4Addr,
    command: Command,
    caller: &Caller,
) -> Result<Committed, ApiError> {
    let what = command.label();
    let creates = matches!(command, Command::PutStatic(_));
    let (action, after) = if matches!(command, Command::RemoveStatic(_)) {
        ("policy.subscriber_remove", Value::Null)
    } else {
        ("policy.subscriber", json!({ "change": format!("{command:?}") }))
    };
    // A lagging node would check `If-Match` against a stale version.
    let before = api.read(ReadLevel::Linearizable).await?;
    let subject = match before.session_by_address(address) {
        Some(session) => Subject::Session(session.id),
        None if caller.if_match == IfMatch::Any || creates => Subject::New,
        None => return Err(refused(&Refusal::UnknownStatic)),
    };
    let audit = AuditEvent::new(action, format!("subscriber/{address}"))
        .before(subscriber_json(&before, address))
        .after(after);
    let write = Write::from(command).about(subject);
    let committed = api.commit(&caller.into(), write, audit).await?;
    tracing::info!(
        event = "TANDEM-POLICY-CHANGED", what, subscriber = %address,
        by = caller.username, request = caller.request_id, "policy changed by an operator"
    );
    Ok(committed)
}

/// Changes an IPoE subscriber; returns its new state.
async fn change_subscriber(
    api: &Api,
    address: Ipv4Addr,
    command: Command,
    caller: &Caller,
) -> ApiResult<IpoeSubscriber> {
    let is_lease = matches!(command, Command::EditLease { .. });
    let committed = write_subscriber(api, address, command, caller).await?;
    let member = api.member()?;
    let mut applied = member.context.store.applied();
    // The write is committed; wait until this node has applied it.
    let is_applied = applied.wait_for(|at| *at >= committed.revision).await.is_ok();
    let state = member.context.store.state();
    let view = match state.session_by_address(address) {
        Some(session) if is_applied => {
            policy::view(&state, session, member.traffic.known(session.id))
        }
        // A leased address can have a policy while its client has no session.
        Some(_) | None if is_lease => policy::view_absent(&state, address),
        Some(_) | None => None,
    };
    let Some(view) = view else {
        return Err(ApiError::conflict(format!("subscriber {address} was removed meanwhile")));
    };
    Ok(Enveloped(view, Meta::at(committed.revision)))
}

/// Sets or removes the binding of a static subscriber. A leased address is bound by its lease, which cannot be changed;
/// `check` then validates the request against the lease's MAC address and line.
async fn bind(
    api: &Api,
    address: Ipv4Addr,
    edit: StaticEdit,
    check: &(dyn Fn(Option<MacAddr>, Option<Line>) -> Result<(), ApiError> + Sync),
    caller: &Caller,
) -> ApiResult<IpoeSubscriber> {
    let state = api.read(ReadLevel::Linearizable).await?;
    if let Some((mac, line)) = policy::lease_binding(&state, address) {
        check(mac, line)?;
        let traffic = &api.member()?.traffic;
        let view = match state.session_by_address(address) {
            Some(session) => policy::view(&state, session, traffic.known(session.id)),
            None => policy::view_absent(&state, address),
        };
        if let Some(view) = view {
            return Ok(Enveloped(view, Meta::at(state.applied())));
        }
    }
    change_subscriber(api, address, Command::EditStatic { address, edit }, caller).await
}

/// Adds or removes a ban.
async fn change_ban(api: &Api, wanted: BanChanged, caller: &Caller) -> ApiResult<BanChanged> {
    let BanChanged { network, scope, banned } = wanted;
    let command = if banned {
        Command::PutBan { network, scope }
    } else {
        Command::RemoveBan { network, scope }
    };
    let what = command.label();
    let state = api.read(ReadLevel::Linearizable).await?;
    let was_banned = state.bans().any(|ban| (ban.network, ban.scope) == (network, scope));
    let audit = AuditEvent::new("policy.ban", format!("ban/{network}"))
        .before(json!({ "scope": scope, "banned": was_banned }))
        .after(json!({ "scope": scope, "banned": banned }));
    let committed = api.commit(&caller.into(), command, audit).await?;
    tracing::info!(
        event = "TANDEM-POLICY-CHANGED", what, %network, ?scope,
        by = caller.username, request = caller.request_id, "policy changed by an operator"
    );
    Ok(Enveloped(wanted, Meta::at(committed.revision)))
}

/// List subscribers with an operator policy
///
/// Static subscribers, and DHCP clients that are disallowed or have their own rate limit, sorted by address. For all
/// DHCP clients, use the subscriber list.
#[utoipa::path(
    get, path = "/api/v1/policy/subscribers", tag = "policy",
    responses((status = 200, description = "The complete list", body = Envelope<IpoeSubscriberList>)),
    security(("jwt" = ["policy:read"])),
)]
pub async fn list_ipoe_subscribers(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<IpoeSubscriberList> {
    ipoe_subscribers(&api, false, level).await
}

/// Allow or disallow an IPoE subscriber
///
/// Applies to static and DHCP subscribers; a disallowed client stays blocked across leases. Allowing an unknown address
/// in an IPoE network creates a static subscriber on the access line where the host was seen.
#[utoipa::path(
    put, path = "/api/v1/policy/subscribers/{address}/allowed", tag = "policy",
    params(("address" = String, Path, description = "IPv4 address")),
    request_body = AllowedRequest,
    responses(
        (status = 200, description = "The updated subscriber", body = Envelope<IpoeSubscriber>),
        WriteErrors,
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn allow_subscriber(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<Ipv4Addr>,
    Body(AllowedRequest { allowed }): Body<AllowedRequest>,
) -> ApiResult<IpoeSubscriber> {
    let member = api.member()?;
    // Catch up first: a lagging node might recreate a subscriber that it does not know yet.
    let state = api.read(ReadLevel::Linearizable).await?;
    let pending = if allowed { policy::pending_host(member, &state, address).await } else { None };
    let command =
        pending_hosts::allow(&state, address, allowed, pending.as_ref()).map_err(not_allowed)?;
    change_subscriber(&api, address, command, &caller).await
}

/// Bind an address to a MAC address
///
/// Packets from other MAC addresses are dropped. A DHCP lease is already bound, so for a leased address the binding is
/// only verified.
#[utoipa::path(
    put, path = "/api/v1/policy/subscribers/{address}/mac", tag = "policy",
    params(("address" = String, Path, description = "IPv4 address")),
    request_body = BindRequest,
    responses(
        (status = 200, description = "The updated subscriber", body = Envelope<IpoeSubscriber>),
        WriteErrors,
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn bind_subscriber(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<Ipv4Addr>,
    Body(BindRequest { mac: wanted }): Body<BindRequest>,
) -> ApiResult<IpoeSubscriber> {
    let check = |mac, _| check_lease_binding(address, mac, Some(wanted));
    bind(&api, address, StaticEdit::Bind(wanted), &check, &caller).await
}

/// Remove the MAC binding of an address
#[utoipa::path(
    delete, path = "/api/v1/policy/subscribers/{address}/mac", tag = "policy",
    params(("address" = String, Path, description = "IPv4 address")),
    responses(
        (status = 200, description = "The updated subscriber", body = Envelope<IpoeSubscriber>),
        WriteErrors,
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn unbind_subscriber(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<Ipv4Addr>,
) -> ApiResult<IpoeSubscriber> {
    let check = |mac, _| check_lease_binding(address, mac, None);
    bind(&api, address, StaticEdit::Unbind, &check, &caller).await
}

/// Bind an address to a port and its VLAN tags
///
/// Packets from other access lines are dropped.
#[utoipa::path(
    put, path = "/api/v1/policy/subscribers/{address}/line", tag = "policy",
    params(("address" = String, Path, description = "IPv4 address")),
    request_body = BindLineRequest,
    responses(
        (status = 200, description = "The updated subscriber", body = Envelope<IpoeSubscriber>),
        WriteErrors,
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn bind_line(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<Ipv4Addr>,
    Body(request): Body<BindLineRequest>,
) -> ApiResult<IpoeSubscriber> {
    let wanted = request.interface.parse::<Line>();
    let wanted = wanted.map_err(|e| ApiError::invalid("interface", e.to_string()))?;
    let check = |_, line| check_lease_binding(address, line, Some(wanted));
    bind(&api, address, StaticEdit::Line(Some(wanted)), &check, &caller).await
}

/// Remove the port binding of an address
#[utoipa::path(
    delete, path = "/api/v1/policy/subscribers/{address}/line", tag = "policy",
    params(("address" = String, Path, description = "IPv4 address")),
    responses(
        (status = 200, description = "The updated subscriber", body = Envelope<IpoeSubscriber>),
        WriteErrors,
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn unbind_line(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<Ipv4Addr>,
) -> ApiResult<IpoeSubscriber> {
    let check = |_, line| check_lease_binding(address, line, None);
    bind(&api, address, StaticEdit::Line(None), &check, &caller).await
}

/// Set the rate limits of the session with an address
///
/// Applies to any session type. The rates of a reserved DHCP address persist across leases; those of other DHCP and
/// PPP sessions end with the session.
#[utoipa::path(
    put, path = "/api/v1/policy/subscribers/{address}/rate", tag = "policy",
    params(("address" = String, Path, description = "IPv4 address")),
    request_body = RateRequest,
    responses(
        (status = 200, description = "The new rate limits", body = Envelope<RateChanged>),
        WriteErrors,
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn shape_address(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<Ipv4Addr>,
    Body(request): Body<RateRequest>,
) -> ApiResult<RateChanged> {
    request.check()?;
    let rate = Rate { down_bps: request.rate_down, up_bps: request.rate_up };
    let state = api.read(ReadLevel::Linearizable).await?;
    let session = state.session_by_address(address);
    let command = match session.map(|session| &session.kind) {
        Some(SessionKind::Static(_)) => {
            Command::EditStatic { address, edit: StaticEdit::Rate(rate) }
        }
        Some(SessionKind::Dhcp(_)) | None if state.is_leased(address) => {
            Command::EditLease { address, edit: LeaseEdit::Rate(rate) }
        }
        Some(SessionKind::Ppp(_) | SessionKind::Dhcp(_)) | None => {
            let Some(session) = session else {
                return Err(ApiError::not_found(format!("subscriber {address}")));
            };
            let id = session.id;
            return set_subscriber_rate(caller, State(api), PathArg(id), Body(request)).await;
        }
    };
    let Enveloped(done, meta) = change_subscriber(&api, address, command, &caller).await?;
    let IpoeSubscriber { id, rate_down, rate_up, .. } = done;
    Ok(Enveloped(RateChanged { id, rate_down, rate_up }, meta))
}

/// Delete a static subscriber
///
/// A host that keeps sending awaits approval again.
#[utoipa::path(
    delete, path = "/api/v1/policy/subscribers/{address}", tag = "policy",
    params(("address" = String, Path, description = "IPv4 address")),
    responses(
        (status = 200, description = "Deleted", body = Envelope<RemovedStatic>),
        (status = 404, description = "No such static subscriber", body = ErrorBody),
        (status = 412, description = "The revision does not match `If-Match`", body = ErrorBody),
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn remove_static_subscriber(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<Ipv4Addr>,
) -> ApiResult<RemovedStatic> {
    let command = Command::RemoveStatic(address);
    let committed = write_subscriber(&api, address, command, &caller).await?;
    Ok(Enveloped(RemovedStatic { ip_address: address }, Meta::at(committed.revision)))
}

/// List bans
///
/// Sorted by network.
#[utoipa::path(
    get, path = "/api/v1/policy/bans", tag = "policy",
    responses((status = 200, description = "The complete list", body = Envelope<BanList>)),
    security(("jwt" = ["policy:read"])),
)]
pub async fn list_bans(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<BanList> {
    let state = api.read(level).await?;
    let bans = state.bans().map(|ban| BanInfo {
        network: ban.network,
        scope: ban.scope,
        since: ban.since.as_secs(),
    });
    let bans: Vec<_> = bans.collect();
    Ok(Enveloped(BanList { count: bans.len(), bans }, Meta::at(state.applied())))
}

/// Ban a network
///
/// Packets from and to the network are dropped, including those of established flows. Fails if it would cut off a
/// cluster member.
#[utoipa::path(
    put, path = "/api/v1/policy/bans/{scope}/{network}", tag = "policy",
    params(
        ("scope" = String, Path, description = "`all` traffic, or `icmp` only"),
        ("network" = String, Path, description = "IPv4 address or network; encode the `/` as `%2F`"),
    ),
    responses(
        (status = 200, description = "The ban is active", body = Envelope<BanChanged>),
        (status = 422, description = "The ban would cut off a cluster member", body = ErrorBody),
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn put_ban(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg((scope, network)): PathArg<(BanScope, Ipv4Net)>,
) -> ApiResult<BanChanged> {
    change_ban(&api, BanChanged { network, scope, banned: true }, &caller).await
}

/// Remove a ban
#[utoipa::path(
    delete, path = "/api/v1/policy/bans/{scope}/{network}", tag = "policy",
    params(
        ("scope" = String, Path, description = "`all` traffic, or `icmp` only"),
        ("network" = String, Path, description = "The network as it was banned; encode the `/` as `%2F`"),
    ),
    responses(
        (status = 200, description = "The ban is removed", body = Envelope<BanChanged>),
        (status = 404, description = "No such ban", body = ErrorBody),
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn lift_ban(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg((scope, network)): PathArg<(BanScope, Ipv4Net)>,
) -> ApiResult<BanChanged> {
    change_ban(&api, BanChanged { network, scope, banned: false }, &caller).await
}

/// List unknown hosts that await approval
///
/// As currently seen by each group's active node. The list survives a failover.
#[utoipa::path(
    get, path = "/api/v1/policy/waiting", tag = "policy",
    responses((status = 200, description = "The complete list", body = Envelope<WaitingList>)),
    security(("jwt" = ["policy:read"])),
)]
pub async fn list_waiting(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<WaitingList> {
    let member = api.member()?;
    let state = member.context.store.state();
    let sources = policy::waiting(member, &state).await?;
    Ok(Enveloped(WaitingList { count: sources.len(), sources }, Meta::at(state.applied())))
}

pub(crate) fn routes() -> Routes {
    routes![
        list_ipoe_subscribers,
        remove_static_subscriber,
        allow_subscriber,
        bind_line,
        unbind_line,
        bind_subscriber,
        unbind_subscriber,
        shape_address,
        list_bans,
        put_ban,
        lift_ban,
        list_waiting,
    ]
}
