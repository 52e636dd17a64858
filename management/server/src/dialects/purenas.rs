//! The PureNAS dialect: every request is a GET with the key in the query, and every response has status 200.

mod key;

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::policy::{
    allow_subscriber, bind_subscriber, ipoe_subscribers, lift_ban, list_waiting, put_ban,
    shape_address, unbind_subscriber,
};
use api::types::RateRequest;
use api::types::policy::{AllowedRequest, BindRequest};
use api::types::purenas::{
    HostInfo, PureNasError, PureNasOutput, PureNasSubscribers, PureNasWaitingList,
};
use api::{ApiError, ReadLevel};
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use key::Keyed;
use management::auth::caller::Caller;
use management::service::Api;
use management::system::host;
use model::{BanScope, Ipv4Net, MacAddr, RATE_BPS_MAX};
use std::net::Ipv4Addr;
use std::sync::Arc;
use utoipa::OpenApi;

const NO_ADDRESS: &str = "IP address is required";
const BAD_ADDRESS: &str = "Invalid IP address format";
const BAD_MAC: &str = "Invalid MAC address format";
const BAD_DOWN: &str = "Download speed in kbit/s is required and must be greater than 0";
const BAD_UP: &str = "Upload speed in kbit/s must be greater than 0";
const NO_ACTION: &str = "Not specified action";

/// Actions that take an address, by noun.
const WITH_ADDRESS: [(&str, &[&str]); 3] = [
    ("subscriber", &["allow", "disallow", "shape", "unshape", "mac", "unmac"]),
    ("ban", &["ip", "icmp"]),
    ("unban", &["ip", "icmp"]),
];

/// Returns whether a path belongs to the dialect.
pub(crate) fn is_path(path: &str) -> bool {
    ["subscriber", "ban", "unban", "system"].iter().any(|noun| {
        let rest = path.strip_prefix("/api/").and_then(|rest| rest.strip_prefix(noun));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    })
}

/// An error in one of the dialect's two formats.
#[derive(Debug)]
enum DialectError {
    /// The request was rejected before processing: `{"error": …}`.
    Request(&'static str),
    /// An error of the operation. Sent as `{"error": …}`, and also with `success` and `output` if the request could be
    /// processed.
    Action(ApiError),
}

impl From<ApiError> for DialectError {
    fn from(error: ApiError) -> Self {
        Self::Action(error)
    }
}

impl IntoResponse for DialectError {
    fn into_response(self) -> Response {
        let error = match self {
            Self::Request(text) => text.to_owned(),
            Self::Action(error) => match error {
                ApiError::Internal { ref cause } => {
                    tracing::error!(%cause, "request failed");
                    error.to_string()
                }
                ApiError::Unauthorized
                | ApiError::BadCredentials
                | ApiError::BadCode
                | ApiError::NotProvided { .. }
                | ApiError::Denied { .. }
                | ApiError::PreconditionFailed { .. }
                | ApiError::Forbidden { .. }
                | ApiError::LockedOut { .. }
                | ApiError::NoSuchPath
                | ApiError::MethodNotAllowed
                | ApiError::BadRequest { .. }
                | ApiError::UnsupportedMediaType
                | ApiError::TooLarge
                | ApiError::Oversized { .. }
                | ApiError::TooSlow
                | ApiError::NotInitialised
                | ApiError::Starting { .. }
                | ApiError::Stopping
                | ApiError::OutOfService { .. }
                | ApiError::NoLeader { .. }
                | ApiError::Overloaded { .. }
                | ApiError::DiskFull
                | ApiError::NotInstalled { .. }
                | ApiError::Upstream { .. }
                | ApiError::Timeout => error.to_string(),
                ApiError::NotFound { .. }
                | ApiError::Invalid { .. }
                | ApiError::Conflict { .. }
                | ApiError::AlreadyInitialised
                | ApiError::NotEligible { .. } => {
                    let output = format!("Error: {error}");
                    let error = Some(error.to_string());
                    return Json(PureNasOutput { success: false, output, error }).into_response();
                }
            },
        };
        Json(PureNasError { error }).into_response()
    }
}

type Done<T> = Result<Json<T>, DialectError>;

fn address(text: &str) -> Result<Ipv4Addr, DialectError> {
    text.parse().map_err(|_| DialectError::Request(BAD_ADDRESS))
}

/// Parses a rate in kbit/s and returns it in bit/s.
fn kbits(text: &str, error: &'static str) -> Result<u64, DialectError> {
    let bps = text.parse::<u64>().ok().and_then(|kbits| kbits.checked_mul(1000));
    match bps {
        Some(bps) if (1..=RATE_BPS_MAX).contains(&bps) => Ok(bps),
        Some(_) | None => Err(DialectError::Request(error)),
    }
}

/// Returns the success message if the action succeeded.
fn output<T>(done: ApiResult<T>, text: &str) -> Done<PureNasOutput> {
    done?;
    Ok(Json(PureNasOutput { success: true, output: format!("== {text} =="), error: None }))
}

/// List subscribers
///
/// Returns all IPoE subscribers, static and DHCP, keyed by address; `[]` if there are none.
#[utoipa::path(
    get, path = "/api/subscriber/getall", tag = "purenas",
    responses((status = 200, description = "All subscribers", body = PureNasSubscribers)),
    security(("purenas_key" = [])),
)]
async fn purenas_getall(_: Keyed, api: State<Arc<Api>>) -> Done<PureNasSubscribers> {
    let Enveloped(list, _) = ipoe_subscribers(&api, true, ReadLevel::Linearizable).await?;
    let rows = list.subscribers.iter().map(|s| (s.ip_address.to_string(), s.into()));
    Ok(Json(PureNasSubscribers(rows.collect())))
}

/// List unknown hosts that await approval
#[utoipa::path(
    get, path = "/api/subscriber/getwaitauth", tag = "purenas",
    responses((status = 200, description = "All unknown hosts that await approval", body = PureNasWaitingList)),
    security(("purenas_key" = [])),
)]
async fn purenas_getwaitauth(_: Keyed, api: State<Arc<Api>>) -> Done<PureNasWaitingList> {
    let read = Read { level: ReadLevel::default(), query: NoQuery {} };
    let Enveloped(list, _) = list_waiting(api, read).await?;
    let waitauth = list.sources.iter().map(Into::into).collect();
    Ok(Json(PureNasWaitingList { success: true, waitauth }))
}

/// Allow a subscriber
///
/// Applies to static and DHCP subscribers. An unknown address in an IPoE network becomes a static subscriber.
#[utoipa::path(
    get, path = "/api/subscriber/allow/{ip}", tag = "purenas",
    params(("ip" = String, Path, description = "IPv4 address")),
    responses((status = 200, description = "Result of the action", body = PureNasOutput)),
    security(("purenas_key" = [])),
)]
async fn purenas_allow(
    Keyed(caller): Keyed,
    api: State<Arc<Api>>,
    Path(ip): Path<String>,
) -> Done<PureNasOutput> {
    let ip = address(&ip)?;
    let request = AllowedRequest { allowed: true };
    let done = allow_subscriber(caller, api, PathArg(ip), Body(request)).await;
    output(done, &format!("Added {ip} to allowed_clients set"))
}

/// Disallow a subscriber
///
/// Applies to static and DHCP subscribers. The subscriber stays blocked until it is allowed again, even if its address
/// changes.
#[utoipa::path(
    get, path = "/api/subscriber/disallow/{ip}", tag = "purenas",
    params(("ip" = String, Path, description = "IPv4 address")),
    responses((status = 200, description = "Result of the action", body = PureNasOutput)),
    security(("purenas_key" = [])),
)]
async fn purenas_disallow(
    Keyed(caller): Keyed,
    api: State<Arc<Api>>,
    Path(ip): Path<String>,
) -> Done<PureNasOutput> {
    let ip = address(&ip)?;
    let request = AllowedRequest { allowed: false };
    let done = allow_subscriber(caller, api, PathArg(ip), Body(request)).await;
    output(done, &format!("Removed {ip} from allowed_clients set"))
}

async fn shape(
    caller: Caller,
    api: State<Arc<Api>>,
    ip: &str,
    down: &str,
    up: Option<&str>,
) -> Done<PureNasOutput> {
    let ip = address(ip)?;
    let rate_down = kbits(down, BAD_DOWN)?;
    let rate_up = match up {
        Some(up) => kbits(up, BAD_UP)?,
        None => rate_down,
    };
    let request = RateRequest { rate_down, rate_up };
    let done = shape_address(caller, api, PathArg(ip), Body(request)).await;
    let down = rate_down / 1000;
    let up = rate_up / 1000;
    output(done, &format!("SHAPED: {ip} down {down} Kbit up {up} Kbit"))
}

/// Set a subscriber's symmetric rate limit
///
/// Also applies to PPPoE and DHCP subscribers.
#[utoipa::path(
    get, path = "/api/subscriber/shape/{ip}/{down}", tag = "purenas",
    params(
        ("ip" = String, Path, description = "IPv4 address"),
        ("down" = u64, Path, description = "Rate in kbit/s, greater than 0"),
    ),
    responses((status = 200, description = "Result of the action", body = PureNasOutput)),
    security(("purenas_key" = [])),
)]
async fn purenas_shape(
    Keyed(caller): Keyed,
    api: State<Arc<Api>>,
    Path((ip, down)): Path<(String, String)>,
) -> Done<PureNasOutput> {
    shape(caller, api, &ip, &down, None).await
}

/// Set a subscriber's download and upload rate limits
///
/// Also applies to PPPoE and DHCP subscribers.
#[utoipa::path(
    get, path = "/api/subscriber/shape/{ip}/{down}/{up}", tag = "purenas",
    params(
        ("ip" = String, Path, description = "IPv4 address"),
        ("down" = u64, Path, description = "Rate in kbit/s, greater than 0"),
        ("up" = u64, Path, description = "Rate in kbit/s, greater than 0"),
    ),
    responses((status = 200, description = "Result of the action", body = PureNasOutput)),
    security(("purenas_key" = [])),
)]
async fn purenas_shape_both(
    Keyed(caller): Keyed,
    api: State<Arc<Api>>,
    Path((ip, down, up)): Path<(String, String, String)>,
) -> Done<PureNasOutput> {
    shape(caller, api, &ip, &down, Some(&up)).await
}

/// Remove a subscriber's rate limits
#[utoipa::path(
    get, path = "/api/subscriber/unshape/{ip}", tag = "purenas",
    params(("ip" = String, Path, description = "IPv4 address")),
    responses((status = 200, description = "Result of the action", body = PureNasOutput)),
    security(("purenas_key" = [])),
)]
async fn purenas_unshape(
    Keyed(caller): Keyed,
    api: State<Arc<Api>>,
    Path(ip): Path<String>,
) -> Done<PureNasOutput> {
    let ip = address(&ip)?;
    let state = api.read(ReadLevel::Linearizable).await?;
    // PureNAS has no plans. For a subscriber who has one, no shaping of its own means the plan's rates.
    if let Some(session) = state.session_by_address(ip)
        && state.named_plan(session.authorisation.as_deref(), state.customer_of(session)).is_some()
    {
        let id = session.id;
        let done =
            crate::operations::subscribers::reset_subscriber_rate(caller, api, PathArg(id)).await;
        return output(done, &format!("UNSHAPED: {ip}"));
    }
    let request = RateRequest { rate_down: 0, rate_up: 0 };
    let done = shape_address(caller, api, PathArg(ip), Body(request)).await;
    output(done, &format!("UNSHAPED: {ip}"))
}

/// Bind an address to a MAC address
///
/// A DHCP lease is already bound; specifying a different MAC address is an error.
#[utoipa::path(
    get, path = "/api/subscriber/mac/{ip}/{mac}", tag = "purenas",
    params(
        ("ip" = String, Path, description = "IPv4 address"),
        ("mac" = String, Path, description = "Colon-separated MAC address"),
    ),
    responses((status = 200, description = "Result of the action", body = PureNasOutput)),
    security(("purenas_key" = [])),
)]
async fn purenas_mac(
    Keyed(caller): Keyed,
    api: State<Arc<Api>>,
    Path((ip, mac)): Path<(String, String)>,
) -> Done<PureNasOutput> {
    let ip = address(&ip)?;
    let mac: MacAddr = mac.parse().map_err(|_| DialectError::Request(BAD_MAC))?;
    let done = bind_subscriber(caller, api, PathArg(ip), Body(BindRequest { mac })).await;
    output(done, &format!("Bound {ip} to {mac}"))
}

/// Remove the MAC binding of an address
#[utoipa::path(
    get, path = "/api/subscriber/unmac/{ip}", tag = "purenas",
    params(("ip" = String, Path, description = "IPv4 address")),
    responses((status = 200, description = "Result of the action", body = PureNasOutput)),
    security(("purenas_key" = [])),
)]
async fn purenas_unmac(
    Keyed(caller): Keyed,
    api: State<Arc<Api>>,
    Path(ip): Path<String>,
) -> Done<PureNasOutput> {
    let ip = address(&ip)?;
    let done = unbind_subscriber(caller, api, PathArg(ip)).await;
    output(done, &format!("Unbound {ip}"))
}

async fn ban(
    caller: Caller,
    api: State<Arc<Api>>,
    network: &str,
    scope: BanScope,
    banned: bool,
) -> Done<PureNasOutput> {
    let parsed: Ipv4Net = network.parse().map_err(|_| DialectError::Request(BAD_ADDRESS))?;
    let at = PathArg((scope, parsed));
    let (done, verb) = if banned {
        (put_ban(caller, api, at).await, "Banned")
    } else {
        (lift_ban(caller, api, at).await, "Unbanned")
    };
    let icmp = match scope {
        BanScope::All => "",
        BanScope::Icmp => "ICMP of ",
    };
    output(done, &format!("{verb} {icmp}{network}"))
}

/// Ban an address or a network
#[utoipa::path(
    get, path = "/api/ban/ip/{network}", tag = "purenas",
    params(("network" = String, Path, description = "IPv4 address or network")),
    responses((status = 200, description = "Result of the action", body = PureNasOutput)),
    security(("purenas_key" = [])),
)]
async fn purenas_ban_ip(
    Keyed(caller): Keyed,
    api: State<Arc<Api>>,
    Path(network): Path<String>,
) -> Done<PureNasOutput> {
    ban(caller, api, &network, BanScope::All, true).await
}

/// Unban an address or a network
#[utoipa::path(
    get, path = "/api/unban/ip/{network}", tag = "purenas",
    params(("network" = String, Path, description = "IPv4 address or network, as it was banned")),
    responses((status = 200, description = "Result of the action", body = PureNasOutput)),
    security(("purenas_key" = [])),
)]
async fn purenas_unban_ip(
    Keyed(caller): Keyed,
    api: State<Arc<Api>>,
    Path(network): Path<String>,
) -> Done<PureNasOutput> {
    ban(caller, api, &network, BanScope::All, false).await
}

/// Ban ICMP for an address or a network
#[utoipa::path(
    get, path = "/api/ban/icmp/{network}", tag = "purenas",
    params(("network" = String, Path, description = "IPv4 address or network")),
    responses((status = 200, description = "Result of the action", body = PureNasOutput)),
    security(("purenas_key" = [])),
)]
async fn purenas_ban_icmp(
    Keyed(caller): Keyed,
    api: State<Arc<Api>>,
    Path(network): Path<String>,
) -> Done<PureNasOutput> {
    ban(caller, api, &network, BanScope::Icmp, true).await
}

/// Unban ICMP for an address or a network
#[utoipa::path(
    get, path = "/api/unban/icmp/{network}", tag = "purenas",
    params(("network" = String, Path, description = "IPv4 address or network, as it was banned")),
    responses((status = 200, description = "Result of the action", body = PureNasOutput)),
    security(("purenas_key" = [])),
)]
async fn purenas_unban_icmp(
    Keyed(caller): Keyed,
    api: State<Arc<Api>>,
    Path(network): Path<String>,
) -> Done<PureNasOutput> {
    ban(caller, api, &network, BanScope::Icmp, false).await
}

/// Show this node's host information
#[utoipa::path(
    get, path = "/api/system/info", tag = "purenas",
    responses((status = 200, description = "Host information", body = HostInfo)),
    security(("purenas_key" = [])),
)]
async fn purenas_system_info(_: Keyed) -> Json<HostInfo> {
    Json(host::info())
}

/// Returns the error for an incomplete request or an unknown action.
fn unspecified(noun: &str, rest: &str) -> DialectError {
    let mut parts = rest.split('/').filter(|part| !part.is_empty());
    let action = parts.next().unwrap_or_default();
    let takes_address =
        WITH_ADDRESS.iter().any(|(of, actions)| *of == noun && actions.contains(&action));
    if !takes_address {
        return DialectError::Request(NO_ACTION);
    }
    let Some(ip) = parts.next() else { return DialectError::Request(NO_ADDRESS) };
    if ip.parse::<Ipv4Addr>().is_err() {
        return DialectError::Request(BAD_ADDRESS);
    }
    // The address is valid, so the route failed to match because of what follows it.
    DialectError::Request(match action {
        "shape" => BAD_DOWN,
        "mac" => BAD_MAC,
        _ => NO_ACTION,
    })
}

/// Bans are routed separately: a network contains a slash, and OpenAPI has no wildcard path parameters.
#[derive(OpenApi)]
#[openapi(
    paths(purenas_ban_ip, purenas_unban_ip, purenas_ban_icmp, purenas_unban_icmp),
    components(schemas(PureNasError))
)]
struct Bans;

pub(crate) fn routes() -> Routes {
    let exact = routes![
        purenas_getall,
        purenas_getwaitauth,
        purenas_allow,
        purenas_disallow,
        purenas_shape,
        purenas_shape_both,
        purenas_unshape,
        purenas_mac,
        purenas_unmac,
        purenas_system_info,
    ];
    let mut router = Router::new()
        .route("/api/ban/ip/{*network}", get(purenas_ban_ip))
        .route("/api/unban/ip/{*network}", get(purenas_unban_ip))
        .route("/api/ban/icmp/{*network}", get(purenas_ban_icmp))
        .route("/api/unban/icmp/{*network}", get(purenas_unban_icmp));
    for noun in ["subscriber", "ban", "unban", "system"] {
        let other = get(async move |_: Keyed, rest: Option<Path<String>>| {
            unspecified(noun, rest.as_ref().map_or("", |Path(rest)| rest))
        });
        router = router
            .route(&format!("/api/{noun}"), other.clone())
            .route(&format!("/api/{noun}/"), other.clone())
            .route(&format!("/api/{noun}/{{*rest}}"), other);
    }
    exact.merge(Routes { router, document: Bans::openapi() })
}
