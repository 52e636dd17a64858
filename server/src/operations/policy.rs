//! What operators decide about IPoE subscribers, bans, and sources that wait to be let in.

use crate::http::extract::{Answer, Body, Enveloped, NoQuery, PathArg, Read};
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
use management::audit::{Act, Write};
use management::caller::{Caller, IfMatch, Meta};
use management::errors::{internal, refused};
use management::policy::{self, check_lease_binding};
use management::service::Api;
use management::version::Subject;
use model::{BanScope, Ipv4Net, Line, MacAddr, Rate, SessionKind};
use raft_store::{Command, Committed, LEVEL_LEASE_POLICY, LeaseEdit, Refusal, StaticEdit};
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::sync::Arc;
use utoipa::IntoResponses;

/// How a change of a subscriber may be refused.
#[derive(IntoResponses)]
#[expect(dead_code, reason = "only describes answers")]
enum Refusals {
    /// No such subscriber
    #[response(status = 404)]
    Unknown(ErrorBody),
    /// The address belongs to somebody else, or to no IPoE network; or not all members know policy yet
    #[response(status = 409)]
    Conflict(ErrorBody),
    /// Not at the revision that `If-Match` names
    #[response(status = 412)]
    Changed(ErrorBody),
    /// What is wrong with the request
    #[response(status = 422)]
    Invalid(ErrorBody),
}

/// IPoE subscribers in order of their addresses: static ones and those of whom operators have said something, and
/// with `all` also the other DHCP clients.
pub(crate) async fn ipoe_subscribers(
    api: &Api,
    all: bool,
    level: ReadLevel,
) -> Answer<IpoeSubscriberList> {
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

/// Carries out a change of one IPoE subscriber, or the removal of a static one, with its record.
async fn write_subscriber(
    api: &Api,
    address: Ipv4Addr,
    command: Command,
    caller: &Caller,
) -> Result<Committed, ApiError> {
    let what = command.label();
    let makes = matches!(command, Command::PutStatic(_));
    let (action, after) = if matches!(command, Command::RemoveStatic(_)) {
        ("policy.subscriber_remove", Value::Null)
    } else {
        ("policy.subscriber", json!({ "change": format!("{command:?}") }))
    };
    // A node that lags behind would tell of another version.
    let before = api.read(ReadLevel::Linearizable).await?;
    let subject = match before.session_by_address(address) {
        Some(session) => Subject::Session(session.id),
        None if caller.if_match == IfMatch::Any || makes => Subject::New,
        None => return Err(refused(&Refusal::UnknownStatic)),
    };
    let act = Act::new(action, format!("subscriber/{address}"))
        .before(subscriber_json(&before, address))
        .after(after);
    let write = Write::from(command).about(subject);
    let committed = api.commit(&caller.into(), write, act).await?;
    tracing::info!(
        event = "TANDEM-POLICY-CHANGED", what, subscriber = %address,
        by = caller.username, request = caller.request_id, "policy changed by an operator"
    );
    Ok(committed)
}

/// Changes one IPoE subscriber, and shows it as it is then.
async fn change_subscriber(
    api: &Api,
    address: Ipv4Addr,
    command: Command,
    caller: &Caller,
) -> Answer<IpoeSubscriber> {
    let is_lease = matches!(command, Command::EditLease { .. });
    let committed = write_subscriber(api, address, command, caller).await?;
    let member = api.member()?;
    let mut applied = member.local.store.applied();
    // The leader has it; this node gets it with the next entries.
    let there = applied.wait_for(|at| *at >= committed.revision).await.is_ok();
    let state = member.local.store.state();
    let view = match state.session_by_address(address).filter(|_| there) {
        Some(session) => policy::view(&state, session, member.traffic.known(session.id)),
        None if is_lease => policy::view_absent(&state, address),
        None => None,
    };
    let gone = || ApiError::conflict(format!("subscriber {address} was removed meanwhile"));
    Ok(Enveloped(view.ok_or_else(gone)?, Meta::at(committed.revision)))
}

/// Binds the address of a static subscriber, or lifts the binding. A leased address is bound by its lease, and stays so: `check`
/// gets the MAC address and the line of the lease, and refuses all else.
async fn bind(
    api: &Api,
    address: Ipv4Addr,
    edit: StaticEdit,
    check: impl FnOnce((Option<MacAddr>, Option<Line>)) -> Result<(), ApiError> + Send,
    caller: &Caller,
) -> Answer<IpoeSubscriber> {
    let state = api.read(ReadLevel::Linearizable).await?;
    if let Some(binding) = policy::lease_binding(&state, address) {
        check(binding)?;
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

/// Bans a network, or lifts the ban.
async fn change_ban(api: &Api, wanted: BanChanged, caller: &Caller) -> Answer<BanChanged> {
    let BanChanged { network, scope, banned } = wanted;
    let command = if banned {
        Command::PutBan { network, scope }
    } else {
        Command::RemoveBan { network, scope }
    };
    let what = command.label();
    let state = api.read(ReadLevel::Linearizable).await?;
    let was = state.bans().any(|ban| (ban.network, ban.scope) == (network, scope));
    let json = |banned: bool| json!({ "scope": scope, "banned": banned });
    let act =
        Act::new("policy.ban", format!("ban/{network}")).before(json(was)).after(json(banned));
    let committed = api.commit(&caller.into(), command, act).await?;
    tracing::info!(
        event = "TANDEM-POLICY-CHANGED", what, %network, ?scope,
        by = caller.username, request = caller.request_id, "policy changed by an operator"
    );
    Ok(Enveloped(wanted, Meta::at(committed.revision)))
}

/// List the subscribers that operators have decided about
///
/// Static ones, and DHCP clients that are not allowed or have a rate of their own, in order of their addresses. All DHCP clients
/// are in the list of subscribers.
#[utoipa::path(
    get, path = "/api/v1/policy/subscribers", tag = "policy",
    responses((status = 200, description = "All of them", body = Envelope<IpoeSubscriberList>)),
    security(("jwt" = ["policy:read"])),
)]
pub async fn list_ipoe_subscribers(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<IpoeSubscriberList> {
    ipoe_subscribers(&api, false, level).await
}

/// Allow or disallow an IPoE subscriber
///
/// Static, or with a DHCP lease: what is disallowed stays so over any number of leases. Allowing an unknown address of an
/// IPoE network makes it a static subscriber, at the place where it was heard waiting.
#[utoipa::path(
    put, path = "/api/v1/policy/subscribers/{address}/allowed", tag = "policy",
    params(("address" = String, Path, description = "IPv4 address")),
    request_body = AllowedRequest,
    responses(
        (status = 200, description = "The subscriber as it is now", body = Envelope<IpoeSubscriber>),
        Refusals,
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn allow_subscriber(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<Ipv4Addr>,
    Body(AllowedRequest { allowed }): Body<AllowedRequest>,
) -> Answer<IpoeSubscriber> {
    let member = api.member()?;
    // This node may lag behind: what it does not know it must not put anew.
    let state = api.read(ReadLevel::Linearizable).await?;
    let heard = if allowed { policy::heard(member, &state, address).await } else { None };
    let command =
        gateway::subscribers::pending_hosts::allow(&state, address, allowed, heard.as_ref())?;
    change_subscriber(&api, address, command, &caller).await
}

/// Bind an address to a MAC address
///
/// Packets from another MAC address are dropped. A DHCP lease binds its address by itself, so there it is only checked.
#[utoipa::path(
    put, path = "/api/v1/policy/subscribers/{address}/mac", tag = "policy",
    params(("address" = String, Path, description = "IPv4 address")),
    request_body = BindRequest,
    responses(
        (status = 200, description = "The subscriber as it is now", body = Envelope<IpoeSubscriber>),
        Refusals,
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn bind_subscriber(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<Ipv4Addr>,
    Body(BindRequest { mac: wanted }): Body<BindRequest>,
) -> Answer<IpoeSubscriber> {
    let check = |(mac, _)| check_lease_binding(address, mac, Some(wanted));
    bind(&api, address, StaticEdit::Bind(wanted), check, &caller).await
}

/// Lift the binding of an address
#[utoipa::path(
    delete, path = "/api/v1/policy/subscribers/{address}/mac", tag = "policy",
    params(("address" = String, Path, description = "IPv4 address")),
    responses(
        (status = 200, description = "The subscriber as it is now", body = Envelope<IpoeSubscriber>),
        Refusals,
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn unbind_subscriber(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<Ipv4Addr>,
) -> Answer<IpoeSubscriber> {
    let check = |(mac, _)| check_lease_binding(address, mac, None);
    bind(&api, address, StaticEdit::Unbind, check, &caller).await
}

/// Bind an address to a port with VLANs
///
/// Packets from elsewhere are dropped.
#[utoipa::path(
    put, path = "/api/v1/policy/subscribers/{address}/line", tag = "policy",
    params(("address" = String, Path, description = "IPv4 address")),
    request_body = BindLineRequest,
    responses(
        (status = 200, description = "The subscriber as it is now", body = Envelope<IpoeSubscriber>),
        Refusals,
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn bind_line(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<Ipv4Addr>,
    Body(request): Body<BindLineRequest>,
) -> Answer<IpoeSubscriber> {
    let wanted = request.interface.parse::<Line>();
    let wanted = wanted.map_err(|e| ApiError::invalid("interface", e.to_string()))?;
    let check = |(_, line)| check_lease_binding(address, line, Some(wanted));
    bind(&api, address, StaticEdit::Line(Some(wanted)), check, &caller).await
}

/// Lift the binding of an address to a port
#[utoipa::path(
    delete, path = "/api/v1/policy/subscribers/{address}/line", tag = "policy",
    params(("address" = String, Path, description = "IPv4 address")),
    responses(
        (status = 200, description = "The subscriber as it is now", body = Envelope<IpoeSubscriber>),
        Refusals,
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn unbind_line(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<Ipv4Addr>,
) -> Answer<IpoeSubscriber> {
    let check = |(_, line)| check_lease_binding(address, line, None);
    bind(&api, address, StaticEdit::Line(None), check, &caller).await
}

/// Shape the session that has an address
///
/// Of whichever kind. The rates of a reserved DHCP address hold from lease to lease, those of another DHCP or PPPoE session
/// end with it.
#[utoipa::path(
    put, path = "/api/v1/policy/subscribers/{address}/rate", tag = "policy",
    params(("address" = String, Path, description = "IPv4 address")),
    request_body = RateRequest,
    responses(
        (status = 200, description = "The rates now in force", body = Envelope<RateChanged>),
        Refusals,
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn shape_address(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<Ipv4Addr>,
    Body(request): Body<RateRequest>,
) -> Answer<RateChanged> {
    request.check()?;
    let rate = Rate { down_bps: request.rate_down, up_bps: request.rate_up };
    let state = api.read(ReadLevel::Linearizable).await?;
    let session = state.session_by_address(address);
    let command = match session.map(|session| &session.kind) {
        Some(SessionKind::Static(_)) => {
            Command::EditStatic { address, edit: StaticEdit::Rate(rate) }
        }
        Some(SessionKind::Dhcp(_)) | None
            if state.is_leased(address) && state.level() >= LEVEL_LEASE_POLICY =>
        {
            Command::EditLease { address, edit: LeaseEdit::Rate(rate) }
        }
        Some(SessionKind::Pppoe(_) | SessionKind::Dhcp(_)) | None => {
            let unknown = || ApiError::not_found(format!("subscriber {address}"));
            let id = session.ok_or_else(unknown)?.id;
            return set_subscriber_rate(caller, State(api), PathArg(id), Body(request)).await;
        }
    };
    let Enveloped(done, meta) = change_subscriber(&api, address, command, &caller).await?;
    let IpoeSubscriber { id, rate_down, rate_up, .. } = done;
    Ok(Enveloped(RateChanged { id, rate_down, rate_up }, meta))
}

/// Forget a static subscriber
///
/// A source that goes on sending waits again.
#[utoipa::path(
    delete, path = "/api/v1/policy/subscribers/{address}", tag = "policy",
    params(("address" = String, Path, description = "IPv4 address")),
    responses(
        (status = 200, description = "It is no subscriber any more", body = Envelope<RemovedStatic>),
        (status = 404, description = "No such static subscriber", body = ErrorBody),
        (status = 412, description = "Not at the revision that `If-Match` names", body = ErrorBody),
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn remove_static_subscriber(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<Ipv4Addr>,
) -> Answer<RemovedStatic> {
    let command = Command::RemoveStatic(address);
    let committed = write_subscriber(&api, address, command, &caller).await?;
    Ok(Enveloped(RemovedStatic { ip_address: address }, Meta::at(committed.revision)))
}

/// List bans
///
/// In order of their networks.
#[utoipa::path(
    get, path = "/api/v1/policy/bans", tag = "policy",
    responses((status = 200, description = "All of them", body = Envelope<BanList>)),
    security(("jwt" = ["policy:read"])),
)]
pub async fn list_bans(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<BanList> {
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
/// Its packets are dropped as source and as destination, those of flows that live already too. Refused when it
/// would cut off a member of the cluster.
#[utoipa::path(
    put, path = "/api/v1/policy/bans/{scope}/{network}", tag = "policy",
    params(
        ("scope" = String, Path, description = "`all`, or `icmp` only"),
        ("network" = String, Path, description = "IPv4 address or network; its `/` is written `%2F`"),
    ),
    responses(
        (status = 200, description = "The ban is in force", body = Envelope<BanChanged>),
        (status = 422, description = "It would cut off a member", body = ErrorBody),
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn put_ban(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg((scope, network)): PathArg<(BanScope, Ipv4Net)>,
) -> Answer<BanChanged> {
    change_ban(&api, BanChanged { network, scope, banned: true }, &caller).await
}

/// Lift a ban
#[utoipa::path(
    delete, path = "/api/v1/policy/bans/{scope}/{network}", tag = "policy",
    params(
        ("scope" = String, Path, description = "`all`, or `icmp` only"),
        ("network" = String, Path, description = "The network as it was banned; its `/` is written `%2F`"),
    ),
    responses(
        (status = 200, description = "The ban is lifted", body = Envelope<BanChanged>),
        (status = 404, description = "No such ban", body = ErrorBody),
    ),
    security(("jwt" = ["policy:write"])),
)]
pub async fn lift_ban(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg((scope, network)): PathArg<(BanScope, Ipv4Net)>,
) -> Answer<BanChanged> {
    change_ban(&api, BanChanged { network, scope, banned: false }, &caller).await
}

/// List sources that wait
///
/// As the owners of the groups hear them now; the next owner goes on with the list.
#[utoipa::path(
    get, path = "/api/v1/policy/waiting", tag = "policy",
    responses((status = 200, description = "All of them", body = Envelope<WaitingList>)),
    security(("jwt" = ["policy:read"])),
)]
pub async fn list_waiting(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> Answer<WaitingList> {
    let member = api.member()?;
    let state = member.local.store.state();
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
