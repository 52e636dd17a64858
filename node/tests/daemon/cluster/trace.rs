//! End-to-end tracing, from the API request to kernel programming, as an OpenTelemetry collector receives it.

use crate::cluster::events::connect_pppoe;
use crate::support::trio::{Trio, eventually};
use api::types::RateRequest;
use management::monitoring::telemetry;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

/// An OTLP collector that stores the spans it receives.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<Span>>>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: tonic::Request<ExportTraceServiceRequest>,
    ) -> Result<tonic::Response<ExportTraceServiceResponse>, tonic::Status> {
        let spans = request.into_inner().resource_spans.into_iter().flat_map(|r| r.scope_spans);
        self.0.lock().unwrap().extend(spans.flat_map(|s| s.spans));
        Ok(tonic::Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    async fn listen(&self) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
        let server = tonic::transport::Server::builder()
            .add_service(TraceServiceServer::new(self.clone()))
            .serve_with_incoming(incoming);
        tokio::spawn(server);
        url
    }

    fn named(&self, name: &str) -> Vec<Span> {
        let spans = self.0.lock().unwrap();
        spans.iter().filter(|s| s.name == name).cloned().collect()
    }
}

/// Returns a string attribute of a span.
fn text(span: &Span, key: &str) -> Option<String> {
    let found = span.attributes.iter().find(|a| a.key == key)?;
    let value = found.value.as_ref()?.value.as_ref()?;
    let Value::StringValue(text) = value else { panic!("{value:?}") };
    Some(text.clone())
}

/// Returns the span's `node` attribute.
fn node(span: &Span) -> u64 {
    // OTLP has no unsigned integers, so the id is a string.
    text(span, "node").unwrap().parse().unwrap()
}

/// Runs the test below in a child process.
///
/// It installs the global `tracing` subscriber, which under plain `cargo test` would also collect the spans of all
/// other tests. nextest runs each test in its own process, with `--exact`.
async fn run_in_own_process() {
    let name =
        "cluster::trace::one_trace_covers_the_request_the_leader_all_members_and_the_kernels";
    let mut command = tokio::process::Command::new(std::env::current_exe().unwrap());
    let output = command.args(["--exact", name]).output().await.unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && stdout.contains(" 1 passed"), "{stdout}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_trace_covers_the_request_the_leader_all_members_and_the_kernels() {
    if !std::env::args().any(|arg| arg == "--exact") {
        return run_in_own_process().await;
    }
    let collector = Collector::default();
    let otlp = Some(collector.listen().await);
    let settings =
        telemetry::Settings { filter: "error".into(), json: false, otlp, node: "test".into() };
    let _guard = telemetry::init(&settings).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    let id = connect_pppoe(&trio, 1..2).await[0];

    // Send the request to a follower, so that the proposal is forwarded.
    let owner = trio.wait_for_active("the group is served", |_| true).await;
    let leader = eventually("another one leads", || trio.leader().filter(|l| *l != owner)).await;
    let follower = trio.members().position(|m| m.context.me != leader).unwrap();
    let request = RateRequest { rate_down: 1_000_000, rate_up: 1_000_000 };
    trio.client(follower).set_rate(id, &request).await.unwrap();

    // By the semantic conventions the span is named after the route, and the actual path is an attribute.
    let route = "/api/v1/subscribers/{id}/rate";
    let name = format!("PUT {route}");
    let root = eventually("the span of the request", || collector.named(&name).pop()).await;
    assert_eq!(text(&root, "http.route").as_deref(), Some(route));
    assert_eq!(text(&root, "url.path"), Some(format!("/api/v1/subscribers/{id}/rate")));
    assert!(root.parent_span_id.is_empty());
    let part = |name: &'static str, count: usize| {
        let collector = collector.clone();
        let trace = root.trace_id.clone();
        async move {
            let of_trace = || {
                let spans: Vec<Span> =
                    collector.named(name).into_iter().filter(|s| s.trace_id == trace).collect();
                (spans.len() >= count).then_some(spans)
            };
            let spans = eventually(name, of_trace).await;
            assert_eq!(spans.len(), count, "{name}");
            spans
        }
    };
    let number = |n: model::NodeId| n.0;
    let propose = part("raft.propose", 1).await.remove(0);
    let follower = trio.members().nth(follower).unwrap().context.me;
    assert_eq!((&propose.parent_span_id, node(&propose)), (&root.span_id, number(follower)));
    let replicate = part("raft.replicate", 1).await.remove(0);
    assert_eq!((&replicate.parent_span_id, node(&replicate)), (&propose.span_id, number(leader)));
    let nodes = |spans: &[Span]| spans.iter().map(node).collect::<BTreeSet<u64>>();
    let all: BTreeSet<u64> = trio.members().map(|m| number(m.context.me)).collect();
    let applied = part("raft.apply", 3).await;
    assert_eq!(nodes(&applied), all);
    let data = trio.members().filter(|m| m.context.programmed.is_some());
    let data: BTreeSet<u64> = data.map(|m| number(m.context.me)).collect();
    let programmed = part("kernel.program", 2).await;
    assert_eq!(nodes(&programmed), data);
    for span in applied.iter().chain(&programmed) {
        assert_eq!(span.parent_span_id, replicate.span_id, "{}", span.name);
    }
    let setup_traced = collector.0.lock().unwrap().iter().any(|s| {
        s.name == "raft.propose"
            && s.attributes.iter().any(|a| {
                let text = a.value.as_ref().and_then(|v| v.value.as_ref());
                a.key == "command" && text == Some(&Value::StringValue("sessions".into()))
            })
    });
    assert!(!setup_traced, "a session setup belongs to no request and is not traced");
}
