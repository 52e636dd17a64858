//! Distributed tracing. The trace context travels with a proposal and is stored in its log entry, so that work on other
//! nodes, including kernel programming, joins the same trace.
//!
//! The context is a W3C `traceparent`. Without a span exporter there is no context and no overhead.

use opentelemetry::propagation::{Extractor, Injector, TextMapPropagator};
use opentelemetry::trace::TraceContextExt as _;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

/// The `tracing` target of exported spans.
pub const TARGET: &str = "tandem::trace";
/// The W3C Trace Context header. `tracestate` is not propagated.
const HEADER: &str = "traceparent";
/// Length of a version 00 `traceparent`.
const TRACEPARENT_LEN: usize = 55;

/// Carrier for the `traceparent` header.
#[derive(Default)]
struct Header(Option<String>);

impl Injector for Header {
    fn set(&mut self, key: &str, value: String) {
        if key == HEADER {
            self.0 = Some(value);
        }
    }
}

impl Extractor for Header {
    fn get(&self, key: &str) -> Option<&str> {
        if key == HEADER { self.0.as_deref() } else { None }
    }

    fn keys(&self) -> Vec<&str> {
        vec![HEADER]
    }
}

/// Returns the `traceparent` of a span, or `None` if it is not sampled.
#[must_use]
pub fn parent_of(span: &Span) -> Option<String> {
    if span.is_disabled() {
        return None;
    }
    let context = span.context();
    let sampled = context.span().span_context().is_sampled();
    let mut header = Header::default();
    TraceContextPropagator::new().inject_context(&context, &mut header);
    if sampled { header.0 } else { None }
}

/// Sets the parent of a span from a `traceparent`. An invalid value is ignored.
pub fn set_parent(span: &Span, traceparent: &str) {
    if span.is_disabled() || traceparent.len() != TRACEPARENT_LEN {
        return;
    }
    let header = Header(Some(traceparent.to_owned()));
    let context = TraceContextPropagator::new().extract(&header);
    if context.span().span_context().is_valid() {
        // This fails only if the span has already started.
        let _already_started = span.set_parent(context);
    }
}

/// Creates an exported span under a `traceparent`, or a disabled span for `None`.
#[macro_export]
macro_rules! span_under {
    ($traceparent:expr, $name:expr $(, $($fields:tt)*)?) => {
        match $traceparent {
            Some(traceparent) => {
                let span = ::tracing::info_span!(target: $crate::trace::TARGET, $name $(, $($fields)*)?);
                $crate::trace::set_parent(&span, traceparent);
                span
            }
            None => ::tracing::Span::none(),
        }
    };
}
