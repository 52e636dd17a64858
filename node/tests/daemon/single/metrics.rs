//! Compatibility of `/metrics` with the released versions.

use crate::support::site::Site;
use serde_json::json;

/// One `name type label…` line for each metric of the released versions.
const RELEASED: &str = include_str!("released_metrics.txt");
/// The prefixes of the metrics that a simulated data plane lacks.
const KERNEL_ONLY: [&str; 2] = ["tandem_conntrack_", "tandem_flow_table_"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_released_metric_keeps_its_name_type_labels_and_integer_values() {
    let servers = json!({ "a": { "address": "127.0.0.1", "port": 9, "secret": "shared with it" } });
    let nas = ("radius.nas_address", json!("192.0.2.1"));
    // Their metrics have samples only for what is configured.
    let limit = ("limits.tower", json!({ "rate_down": "1G" }));
    let lac = ("l2tp.lacs.wholesaler", json!({ "address": "198.51.100.0/28" }));
    let site = Site::start(&[("radius.accounting.servers", servers), nas, limit, lac]).await;
    let text = site.client().await.metrics().await.unwrap();
    let is_simulated = |line: &&str| !KERNEL_ONLY.iter().any(|prefix| line.starts_with(prefix));
    for line in RELEASED.lines().filter(is_simulated) {
        let words = Vec::from_iter(line.split(' '));
        let ([name, kind], labels) = words.split_first_chunk().unwrap();
        let (_, family) = text.split_once(&format!("# TYPE {name} {kind}\n")).expect(line);
        let samples = Vec::from_iter(family.lines().take_while(|sample| !sample.starts_with('#')));
        assert!(samples.len() == 1 || !labels.is_empty(), "{line}: {samples:?}");
        for sample in samples {
            let (series, value) = sample.rsplit_once(' ').unwrap();
            let keys =
                series.split('"').step_by(2).flat_map(|part| part.split(['{', ',', '=', '}']));
            let keys = Vec::from_iter(keys.filter(|key| !key.is_empty()));
            // A later release may add labels.
            assert!(keys[0] == *name && keys[1..].starts_with(labels), "{line}: {sample}");
            assert!(value.parse::<i64>().is_ok(), "{sample}");
        }
    }
    assert!(text.contains("\ntandem_sessions{group=\"dev\",type=\"pppoe\"} 2\n"), "{text}");
    assert!(!text.contains("# EOF"), "the response would be labelled as OpenMetrics");
}
