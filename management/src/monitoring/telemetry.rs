//! Logging to standard error, and optional trace export to an OpenTelemetry collector.
//!
//! Only spans with the target [`raft_store::trace::TARGET`] are exported: a request, its proposal, its Raft log entry
//! on every node, and the resulting kernel changes. Everything else is only logged.

mod collector;
mod recent;

pub use recent::recent;

use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderValue, Method};
use axum::middleware::Next;
use axum::response::Response;
use collector::LoggingExporter;
use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::{ExporterBuildError, WithExportConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{BatchConfigBuilder, BatchSpanProcessor, SdkTracerProvider};
use raft_store::trace::{TARGET, set_parent};
use std::io::IsTerminal as _;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tracing::Instrument as _;
use tracing_subscriber::filter::{EnvFilter, FilterExt as _, LevelFilter, ParseError, filter_fn};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::{SubscriberInitExt as _, TryInitError};
use tracing_subscriber::{Layer as _, Registry};

/// Name prefix of the trace exporter's crates.
const EXPORTER: &str = "opentelemetry";
/// Timeout for flushing the last spans at shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between span exports.
const EXPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum recorded length of a request path, which the client controls.
const PATH_BYTES_MAX: usize = 256;

/// Logging and tracing settings.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Log filter, such as `info`.
    pub filter: String,
    /// One JSON object per line.
    pub json: bool,
    /// OTLP over gRPC, such as `http://192.0.2.9:4317`.
    pub otlp: Option<String>,
    /// The name of this node in traces.
    pub node: String,
}

/// The active log filter, and whether the format is JSON.
static LINES: OnceLock<(String, bool)> = OnceLock::new();

/// Returns the log filter and the log format: `text` or `json`.
#[must_use]
pub fn lines() -> (&'static str, &'static str) {
    let Some((filter, json)) = LINES.get() else { return ("info", "text") };
    (filter.as_str(), if *json { "json" } else { "text" })
}

/// Failure to initialize logging or tracing.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// The log filter is invalid.
    #[error("invalid log filter: {0}")]
    Filter(#[from] ParseError),
    /// The OTLP endpoint is invalid.
    #[error("invalid OTLP endpoint: {0}")]
    Otlp(#[from] ExporterBuildError),
    /// Telemetry is already initialized.
    #[error(transparent)]
    AlreadyInitialized(#[from] TryInitError),
}

/// Flushes the remaining spans when dropped.
#[derive(Debug)]
#[must_use = "spans are lost when this is dropped before the daemon ends"]
pub struct Guard(Option<SdkTracerProvider>);

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some(provider) = &self.0
            && let Err(error) = provider.shutdown_with_timeout(FLUSH_TIMEOUT)
        {
            eprintln!("bngd: failed to flush the last spans: {error}");
        }
    }
}

/// Log targets that `BNGD_LOG` accepts as aliases, and the modules that hold their code.
const TARGET_ALIASES: &[(&str, &str)] = &[
    ("node", "gateway"),
    ("node", "management"),
    ("management", "server"),
    ("gateway", "context"),
    ("gateway", "failover"),
    ("gateway", "subscribers"),
    ("gateway", "services"),
    ("gateway::cluster", "failover"),
    ("gateway::config", "context::node_config"),
    ("gateway::context", "context::node_context"),
    ("gateway::services", "services"),
    ("gateway::subscribers", "subscribers"),
];

/// Returns `filter` with a copy of each directive for every module that its target is an alias of.
fn widened(filter: &str) -> String {
    let mut widened = filter.to_owned();
    let mut copies = alias_copies(filter.split(','));
    // Aliases form chains, such as `node`, `management`, `server`. A later directive overrides an earlier one for
    // the same target, so each round of copies goes in front.
    while !copies.is_empty() {
        widened = format!("{},{widened}", copies.join(","));
        copies = alias_copies(copies.iter().map(String::as_str));
    }
    widened
}

/// Returns the directives whose target is an alias, rewritten to the modules that it stands for.
fn alias_copies<'a>(directives: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut copies = Vec::new();
    for directive in directives {
        for (alias, module) in TARGET_ALIASES {
            let Some(rest) = directive.trim().strip_prefix(alias) else { continue };
            // The alias must be a whole name: `node` does not match `nodes`.
            if rest.is_empty() || rest.starts_with([':', '=', '[']) {
                copies.push(format!("{module}{rest}"));
            }
        }
    }
    copies
}

/// Initializes logging and tracing for the process. Must run in a Tokio runtime.
///
/// # Errors
/// [`TelemetryError`].
pub fn init(settings: &Settings) -> Result<Guard, TelemetryError> {
    // openraft logs every step, missed heartbeat and unanswered vote request; the store logs an unreachable member once a minute instead.
    // It also logs an error for each call that meets a stopped Raft, even in a clean stop; the caller gets that error too.
    // The trace exporter logs every failed batch; `collector` logs once per outage instead.
    let quiet = [
        ("openraft", "openraft=warn,openraft::core=error,openraft::replication=error"),
        ("openraft", "openraft::engine::handler::replication_handler=error"),
        ("openraft", "openraft::raft::raft_inner=off,openraft::raft::stream_append=off"),
        (EXPORTER, "opentelemetry=off"),
    ];
    let quiet = quiet.iter().filter(|(of, _)| !settings.filter.contains(of));
    let wanted = widened(&settings.filter);
    let directives: Vec<_> =
        std::iter::once(&*wanted).chain(quiet.map(|(_, directives)| *directives)).collect();
    let filter = EnvFilter::try_new(directives.join(","))?;
    let use_color = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    let lines = lines.with_ansi(use_color);
    let lines = if settings.json { lines.json().boxed() } else { lines.boxed() };
    // Keep trace spans out of log lines. Combine the two filters instead of nesting them: nesting defeats the callsite
    // cache for every library, which costs a few percent of each request.
    let others = filter_fn(|meta| meta.target() != TARGET).with_max_level_hint(LevelFilter::TRACE);
    let lines = lines.with_filter(filter.and(others));
    let provider = settings.otlp.as_deref().map(|url| provider(url, &settings.node)).transpose()?;
    let traces = provider.as_ref().map(|provider| {
        tracing_opentelemetry::layer()
            .with_tracer(provider.tracer("tandem"))
            .with_location(false)
            .with_threads(false)
            .with_filter(
                filter_fn(|meta| meta.is_span() && meta.target() == TARGET)
                    .with_max_level_hint(LevelFilter::INFO),
            )
    });
    let is_recorded = |meta: &tracing::Metadata<'_>| {
        meta.is_event()
            && *meta.level() <= tracing::Level::INFO
            && meta.target() != TARGET
            && !meta.target().starts_with(EXPORTER)
    };
    let is_recorded = filter_fn(is_recorded).with_max_level_hint(LevelFilter::INFO);
    let recent_lines = recent::RecentLayer.with_filter(is_recorded);
    Registry::default().with(lines).with(traces).with(recent_lines).try_init()?;
    LINES.get_or_init(|| (settings.filter.clone(), settings.json));
    Ok(Guard(provider))
}

fn provider(url: &str, node: &str) -> Result<SdkTracerProvider, ExporterBuildError> {
    let exporter =
        opentelemetry_otlp::SpanExporter::builder().with_tonic().with_endpoint(url).build()?;
    let batches = BatchConfigBuilder::default().with_scheduled_delay(EXPORT_INTERVAL).build();
    let exporter = LoggingExporter::new(exporter, url);
    let processor = BatchSpanProcessor::builder(exporter).with_batch_config(batches).build();
    let resource = Resource::builder()
        .with_service_name("bngd")
        .with_attributes([
            KeyValue::new("service.instance.id", node.to_owned()),
            KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
        ])
        .build();
    Ok(SdkTracerProvider::builder().with_span_processor(processor).with_resource(resource).build())
}

/// Returns the request method per OpenTelemetry's conventions, where nonstandard methods are `_OTHER`.
fn method_of(request: &Request) -> &'static str {
    match *request.method() {
        Method::GET => "GET",
        Method::HEAD => "HEAD",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::DELETE => "DELETE",
        Method::PATCH => "PATCH",
        Method::OPTIONS => "OPTIONS",
        _ => "_OTHER",
    }
}

/// Middleware that opens a span for each request, within the caller's trace if it sends `traceparent`.
///
/// The span is named after the route pattern, so that a collector groups requests for different subscribers as one
/// operation. The query string is omitted because it may contain credentials.
pub async fn traced(State(node): State<Arc<str>>, request: Request, next: Next) -> Response {
    let method = method_of(&request);
    let route = request.extensions().get::<MatchedPath>().map(MatchedPath::as_str);
    let verb = if method == "_OTHER" { "HTTP" } else { method };
    let name = route.map_or_else(|| verb.to_owned(), |route| format!("{verb} {route}"));
    let path = request.uri().path();
    let span = tracing::info_span!(
        target: TARGET, "http.request",
        otel.name = name, otel.kind = "server", node = &*node,
        http.request.method = method, http.route = route,
        url.path = &path[..path.floor_char_boundary(PATH_BYTES_MAX)],
        http.response.status_code = tracing::field::Empty,
    );
    let parent = request.headers().get("traceparent").map(HeaderValue::to_str);
    if let Some(Ok(parent)) = parent {
        set_parent(&span, parent);
    }
    let response = next.run(request).instrument(span.clone()).await;
    span.record("http.response.status_code", response.status().as_u16());
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_without_aliases_is_unchanged() {
        for filter in ["info", "nodes=debug", "services=debug,warn", "server=trace"] {
            assert_eq!(widened(filter), filter);
        }
    }

    #[test]
    fn a_filter_for_an_alias_covers_the_modules_that_hold_its_code() {
        use tracing::Level;
        use tracing_subscriber::filter::Targets;
        for (filter, target, want) in [
            ("node=debug,info", "node::daemon", true),
            ("node=debug,info", "failover::lease", true),
            ("gateway=debug", "subscribers::radius", true),
            ("gateway::lease=debug", "failover::lease::actor", true),
            ("gateway::cluster::hold=debug", "failover::hold", true),
            ("gateway::cluster=debug", "subscribers::radius", false),
            ("gateway::routing=debug", "services::routing::uplinks", true),
            ("node=debug,info", "management::audit", true),
            ("node=debug,info", "server::http::access", true),
            ("node=debug,info", "raft_store", false),
            ("management=debug", "server::operations::dhcp", true),
            ("management::http=debug", "server::http::access", true),
            ("management::http=debug", "server::operations", false),
            ("management::operations::auth=debug", "server::operations::auth::login", true),
            ("management::dialects=debug", "server::dialects::purenas", true),
            // A directive for the module itself overrides a copy, in either order.
            ("management=warn,node=debug", "management::audit", false),
            ("server=warn,management=debug", "server::http", false),
            ("management=warn,node=debug", "server::http", false),
            ("node=debug,management=warn", "server::http", false),
        ] {
            let targets: Targets = widened(filter).parse().unwrap();
            assert_eq!(targets.would_enable(target, &Level::DEBUG), want, "{filter}: {target}");
        }
    }
}
