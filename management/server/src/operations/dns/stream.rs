//! Live stream of this node's DNS resolver statistics and blocked queries.

use super::dns_stats;
use crate::http::extract::{NoQuery, Read};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use crate::http::stream::StreamGrant;
use crate::operations::live::open;
use api::types::ErrorBody;
use api::types::dns::{DnsBlocked, DnsFrame};
use api::{ApiError, ReadLevel};
use axum::extract::ws::WebSocketUpgrade;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::{Extension, State};
use axum::response::Response;
use context::clock;
use context::settings::running;
use futures::{Stream, StreamExt as _, stream};
use management::service::Api;
use services::DNS;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of blocked queries reported per second; the newest are kept.
const BLOCKED_MAX: usize = 100;

/// Parses Unbound's log line for a local zone: `info: ZONE KIND CLIENT@PORT NAME TYPE CLASS`.
fn blocked(line: &str, ts: u64) -> Option<DnsBlocked> {
    let fields: Vec<_> = line.split_once("info: ")?.1.split(' ').collect();
    let [zone, kind, _, name, _, _] = fields[..] else { return None };
    let action = match kind {
        "always_nxdomain" => "nxdomain",
        "always_nodata" => "nodata",
        "always_deny" | "deny" => "drop",
        "redirect" => "redirect",
        _ => return None,
    };
    let qname = name.trim_end_matches('.').to_owned();
    let zone = zone.trim_end_matches('.').to_owned();
    Some(DnsBlocked { ts, qname, action: action.to_owned(), zone })
}

/// Returns the latest log lines about blocked queries.
async fn lines(api: &Api) -> Option<Vec<String>> {
    let member = api.member().ok()?;
    if !running(&member.context.store.state()).config.dns.log_blocked {
        return None;
    }
    member.services.log(DNS.name, BLOCKED_MAX, |line| blocked(line, 0).is_some()).await.ok()
}

/// Returns a stream of frames that starts immediately and ends when the node stops.
pub(crate) fn frames(api: Arc<Api>) -> impl Stream<Item = DnsFrame> + Send {
    let each_second = stream::unfold((api, None), async |(api, seen): (_, Option<Vec<String>>)| {
        // `seen` has the log lines of the previous round. The first round has none, and does not wait.
        if seen.is_some() {
            clock::until(Some(clock::now() + INTERVAL)).await;
        }
        let read = Read { level: ReadLevel::Local, query: NoQuery {} };
        let stats = dns_stats(State(api.clone()), read).await.ok()?.0;
        let lines = lines(&api).await.unwrap_or_default();
        let now = api.now().0;
        let mut frames = vec![DnsFrame::Stats(stats)];
        // The lines of the first round are older than the stream, so they are not sent.
        if let Some(seen) = &seen {
            let new = lines.iter().filter(|line| !seen.contains(line));
            frames.extend(new.filter_map(|line| blocked(line, now)).map(DnsFrame::Block));
        }
        Some((stream::iter(frames), (api, Some(lines))))
    });
    each_second.flatten()
}

/// Stream this node's DNS resolver activity
///
/// A WebSocket that sends the statistics every second and, with `dns.log_blocked`, up to 100 blocked queries. Client
/// addresses are not included.
#[utoipa::path(
    get, path = "/api/v1/dns/stream", tag = "dns",
    responses(
        (status = 101, description = "A stream of frames", body = DnsFrame),
        (status = 400, description = "Not a WebSocket handshake", body = ErrorBody),
    ),
    security(("jwt" = ["dns:read"]), ("ticket" = ["dns:read"])),
)]
pub(crate) async fn dns_stream(
    State(app): State<App>,
    Extension(grant): Extension<StreamGrant>,
    _: Read<NoQuery>,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, ApiError> {
    app.api.member()?;
    let texts =
        frames(app.api.clone()).map(|frame| serde_json::to_string(&frame).unwrap_or_default());
    open(&app, grant, upgrade, texts.boxed())
}

pub(super) fn routes() -> Routes {
    routes![dns_stream]
}
