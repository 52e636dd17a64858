//! Metric families, and their encoding in the Prometheus text format 0.0.4.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use std::fmt::{self, Display};

/// The names and values of a sample's labels.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Labels(Vec<(&'static str, String)>);

/// Returns one label.
pub(super) fn label(name: &'static str, value: impl Display) -> Labels {
    Labels::default().and(name, value)
}

impl Labels {
    /// Adds a label.
    pub(super) fn and(mut self, name: &'static str, value: impl Display) -> Self {
        self.0.push((name, value.to_string()));
        self
    }
}

/// The samples of a metric family.
pub(super) type Rows = Vec<(Labels, u64)>;

/// Returns the only sample of a family without labels.
pub(super) fn one(value: u64) -> Rows {
    vec![(Labels::default(), value)]
}

#[derive(Debug)]
struct Family {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    samples: Vec<(Labels, i64)>,
}

/// The metric families of one response.
#[derive(Debug, Default)]
pub(super) struct Text(Vec<Family>);

impl Text {
    pub(super) fn gauge(&mut self, name: &'static str, help: &'static str, rows: Rows) {
        self.family(name, help, MetricType::Gauge, rows);
    }

    pub(super) fn counter(&mut self, name: &'static str, help: &'static str, rows: Rows) {
        self.family(name, help, MetricType::Counter, rows);
    }

    /// Adds a gauge without labels that may be negative.
    pub(super) fn signed_gauge(&mut self, name: &'static str, help: &'static str, value: i64) {
        self.signed_gauges(name, help, vec![(Labels::default(), value)]);
    }

    /// Adds a gauge whose samples may be negative.
    pub(super) fn signed_gauges(
        &mut self,
        name: &'static str,
        help: &'static str,
        samples: Vec<(Labels, i64)>,
    ) {
        self.0.push(Family { name, help, kind: MetricType::Gauge, samples });
    }

    fn family(&mut self, name: &'static str, help: &'static str, kind: MetricType, rows: Rows) {
        let signed = |(labels, value)| (labels, i64::try_from(value).unwrap_or(i64::MAX));
        self.0.push(Family { name, help, kind, samples: rows.into_iter().map(signed).collect() });
    }

    /// Returns the body of the response.
    pub(super) fn finish(self) -> String {
        let mut registry = Registry::default();
        let mut body = String::new();
        registry.register_collector(Box::new(self));
        encode_registry(&mut body, &registry).expect("writing to a string does not fail");
        body
    }
}

impl Collector for Text {
    /// Writes every sample as a gauge's. For a counter's, the encoder would append `_total` as OpenMetrics demands, but in
    /// this format a sample has the name of its family.
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for Family { name, help, kind, samples } in &self.0 {
            let mut family = encoder.encode_descriptor(name, help, None, *kind)?;
            for (Labels(labels), value) in samples {
                if labels.is_empty() {
                    family.encode_gauge(value)?;
                } else {
                    family.encode_family(labels)?.encode_gauge(value)?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_keep_their_names_their_label_order_and_every_digit() {
        let mut text = Text::default();
        text.counter("epoch", "Without a suffix.", vec![(label("group", "a\"b\\c\n"), 3)]);
        text.counter("drops_total", "With one.", one(0));
        text.gauge("prefixes", "Large.", vec![(label("z", 1).and("a", "é"), (1 << 63) - 2)]);
        text.gauge("empty", "No samples.", Rows::new());
        text.signed_gauge("offset", "Negative.", -5);
        let want = r#"# HELP epoch Without a suffix.
# TYPE epoch counter
epoch{group="a\"b\\c\n"} 3
# HELP drops_total With one.
# TYPE drops_total counter
drops_total 0
# HELP prefixes Large.
# TYPE prefixes gauge
prefixes{z="1",a="é"} 9223372036854775806
# HELP empty No samples.
# TYPE empty gauge
# HELP offset Negative.
# TYPE offset gauge
offset -5
"#;
        assert_eq!(text.finish(), want);
    }
}
