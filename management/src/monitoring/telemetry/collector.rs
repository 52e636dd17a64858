//! Logs once when trace export starts to fail, and once when it recovers.

use api::url_mask::mask_url;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tracing::{info, warn};

/// Wraps an exporter and logs the start and end of each outage.
#[derive(Debug)]
pub(super) struct LoggingExporter<E> {
    exporter: E,
    url: String,
    is_failing: AtomicBool,
}

impl<E> LoggingExporter<E> {
    pub(super) fn new(exporter: E, url: &str) -> Self {
        Self { exporter, url: mask_url(url), is_failing: AtomicBool::new(false) }
    }
}

impl<E: SpanExporter> SpanExporter for LoggingExporter<E> {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let done = self.exporter.export(batch).await;
        let was_failing = self.is_failing.swap(done.is_err(), Ordering::Relaxed);
        match &done {
            Err(error) if !was_failing => warn!(
                event = "TANDEM-TRACES-LOST",
                collector = self.url,
                %error,
                "trace export failed; dropping traces until the collector recovers"
            ),
            Ok(()) if was_failing => {
                info!(event = "TANDEM-TRACES-SENT", collector = self.url, "trace export recovered");
            }
            Ok(()) | Err(_) => {}
        }
        done
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(timeout)
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.exporter.force_flush()
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use opentelemetry_sdk::error::OTelSdkError;
    use std::sync::{Arc, Mutex};
    use tracing::field::{Field, Visit};
    use tracing_subscriber::Layer;
    use tracing_subscriber::layer::{Context, SubscriberExt as _};

    /// An exporter whose second, third and fifth attempts fail.
    #[derive(Debug, Default)]
    struct Flaky(Mutex<u32>);

    impl SpanExporter for Flaky {
        async fn export(&self, _: Vec<SpanData>) -> OTelSdkResult {
            let mut tries = self.0.lock().unwrap();
            *tries += 1;
            match *tries {
                2 | 3 | 5 => Err(OTelSdkError::InternalFailure("refused".to_owned())),
                _ => Ok(()),
            }
        }
    }

    /// Records event IDs in order.
    #[derive(Clone, Default)]
    struct EventIds(Arc<Mutex<Vec<String>>>);

    impl<S: tracing::Subscriber> Layer<S> for EventIds {
        fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
            event.record(&mut self.clone());
        }
    }

    impl Visit for EventIds {
        fn record_str(&mut self, field: &Field, value: &str) {
            if field.name() == "event" {
                self.0.lock().unwrap().push(value.to_owned());
            }
        }

        fn record_debug(&mut self, _: &Field, _: &dyn std::fmt::Debug) {}
    }

    #[test]
    fn each_outage_and_each_recovery_is_logged_once() {
        let ids = EventIds::default();
        let exporter = LoggingExporter::new(Flaky::default(), "http://192.0.2.9:4317");
        tracing::subscriber::with_default(tracing_subscriber::registry().with(ids.clone()), || {
            for _ in 0..6 {
                let _outcome = futures::executor::block_on(exporter.export(Vec::new()));
            }
        });
        let want = ["TANDEM-TRACES-LOST", "TANDEM-TRACES-SENT"].repeat(2);
        assert_eq!(*ids.0.lock().unwrap(), want);
    }
}
