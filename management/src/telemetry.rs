//! Logs to standard error, and traces to an OpenTelemetry collector when one is named.
//!
//! Only spans of [`raft_store::trace::TARGET`] are exported: a request, its proposal, its log entry on every node, and what the kernel
//! did for it. Everything else is log lines.

mod collector;
mod recent;

pub use recent::recent;

use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderValue, Method};
use axum::middleware::Next;
use axum::response::Response;
use collector::Told;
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

/// How the names of the crates begin that send traces.
const EXPORTER: &str = "opentelemetry";
/// How long the last spans may take at the end of the daemon.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// How often spans are sent.
const EXPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Octets of a path that are kept: whoever asks chooses it.
const PATH_OCTETS_MAX: usize = 256;

/// What to log, and where traces go.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Filter of log lines, such as `info`.
    pub filter: String,
    /// One JSON object per line.
    pub json: bool,
    /// OTLP over gRPC, such as `http://192.0.2.9:4317`.
    pub otlp: Option<String>,
    /// The name of this node in traces.
    pub node: String,
}

/// What is logged, and whether as JSON.
static LINES: OnceLock<(String, bool)> = OnceLock::new();

/// The filter of log lines, and their format: `text` or `json`.
#[must_use]
pub fn lines() -> (&'static str, &'static str) {
    LINES.get().map_or(("info", "text"), |(filter, json)| {
        (filter.as_str(), if *json { "json" } else { "text" })
    })
}

/// Why logs or traces could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// A filter that cannot be read.
    #[error("the log filter cannot be read: {0}")]
    Filter(#[from] ParseError),
    /// An endpoint that cannot be used.
    #[error("the OTLP endpoint cannot be used: {0}")]
    Otlp(#[from] ExporterBuildError),
    /// Set up before.
    #[error(transparent)]
    Twice(#[from] TryInitError),
}

/// Sends what is left when it is dropped.
#[derive(Debug)]
#[must_use = "spans are lost when this is dropped before the daemon ends"]
pub struct Guard(Option<SdkTracerProvider>);

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some(provider) = &self.0
            && let Err(error) = provider.shutdown_with_timeout(FLUSH_TIMEOUT)
        {
            eprintln!("bngd: the last spans were not sent: {error}");
        }
    }
}

/// A filter with what it says of `node` said of the crates as well that were parts of it.
fn widened(filter: &str) -> String {
    let of_part = |part: &str| {
        let directive = |directive: &str| {
            let rest = directive.trim().strip_prefix("node")?;
            let rest = rest.strip_prefix(&format!("::{part}")).unwrap_or(rest);
            let is_own = rest.is_empty() || rest.starts_with([':', '=', '[']);
            is_own.then(|| format!("{part}{rest},"))
        };
        filter.split(',').filter_map(directive).collect::<String>()
    };
    // What the filter itself says of them counts.
    of_part("gateway") + &of_part("management") + filter
}

/// Sets logs and traces up for the whole process. Runs in a tokio runtime.
///
/// # Errors
/// [`TelemetryError`].
pub fn init(settings: &Settings) -> Result<Guard, TelemetryError> {
    // openraft tells each of its steps, and with every heartbeat that a member does not answer; the store says it once a minute. The exporter
    // of traces says with every batch that the collector does not, `collector` once.
    let quiet = [
        ("openraft", "openraft=warn,openraft::core::heartbeat=error,openraft::replication=error"),
        (EXPORTER, "opentelemetry=off"),
    ];
    let quiet = quiet.iter().filter(|(of, _)| !settings.filter.contains(of));
    let wanted = widened(&settings.filter);
    let words: Vec<_> = std::iter::once(&*wanted).chain(quiet.map(|(_, words)| *words)).collect();
    let filter = EnvFilter::try_new(words.join(","))?;
    let is_for_people = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    let lines = lines.with_ansi(is_for_people);
    let lines = if settings.json { lines.json().boxed() } else { lines.boxed() };
    // Log lines do not repeat the spans around them. One filter made of two, not one in the other: the latter has every
    // span and event of every library asked about anew each time, a few percent of what a request costs.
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
    let noted = |meta: &tracing::Metadata<'_>| {
        meta.is_event()
            && *meta.level() <= tracing::Level::INFO
            && meta.target() != TARGET
            && !meta.target().starts_with(EXPORTER)
    };
    let noted = filter_fn(noted).with_max_level_hint(LevelFilter::INFO);
    let remembered = recent::Remember.with_filter(noted);
    Registry::default().with(lines).with(traces).with(remembered).try_init()?;
    LINES.get_or_init(|| (settings.filter.clone(), settings.json));
    Ok(Guard(provider))
}

fn provider(url: &str, node: &str) -> Result<SdkTracerProvider, ExporterBuildError> {
    let exporter =
        opentelemetry_otlp::SpanExporter::builder().with_tonic().with_endpoint(url).build()?;
    let batches = BatchConfigBuilder::default().with_scheduled_delay(EXPORT_INTERVAL).build();
    let exporter = Told::new(exporter, url);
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

/// The method of a request as OpenTelemetry's conventions name it: those that HTTP does not define are all one.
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

/// Middleware: the span of a request, part of the caller's trace when it sends `traceparent`.
///
/// Its name is that of the operation, with the route's pattern, so that requests for different subscribers are one operation in a
/// collector. The query is left out: it may hold credentials.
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
        url.path = &path[..path.floor_char_boundary(PATH_OCTETS_MAX)],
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
    fn a_filter_for_the_node_is_one_for_its_parts() {
        for (filter, want) in [
            ("info", "info"),
            ("nodes=debug", "nodes=debug"),
            ("node=debug,info", "gateway=debug,management=debug,node=debug,info"),
            (
                "node::access=trace",
                "gateway::subscribers::access=trace,management::access=trace,node::access=trace",
            ),
            (
                "node::management::audit",
                "gateway::management::audit,management::audit,node::management::audit",
            ),
        ] {
            assert_eq!(widened(filter), want);
        }
    }
}
