//! Status, versions, time series, connections, logs and host settings.

use super::{Firewall, assert_fields};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn every_response_has_the_fields_that_the_pages_read() {
    let firewall = Firewall::start().await;
    for (path, pointer, field_names) in [
        (
            "status",
            "",
            "pf_running pf_states pf_rules aifw_rules aifw_active_rules nat_rules packets_in
             packets_out bytes_in bytes_out",
        ),
        (
            "metrics",
            "",
            "pf_running pf_states_count pf_rules_count pf_packets_in pf_packets_out pf_bytes_in
             pf_bytes_out aifw_rules_total aifw_rules_active aifw_nat_rules_total",
        ),
        ("metrics/list", "", "names"),
        ("metrics/series?name=pf.states&range_secs=300", "", "name tier interval_secs points"),
        ("about", "", "version git_commit built_at memory"),
        (
            "about",
            "/memory",
            "active_mb inactive_mb wired_mb cached_mb free_mb api_rss_mb daemon_rss_mb ids_buffer_mb
             ids_buffer_max_mb ids_buffer_count metrics_history_count metrics_history_mb pf_states
             pf_states_max db_size_mb arc_mb",
        ),
        ("logs", "/data/0", "id timestamp action rule_id details source"),
        ("pending", "", "firewall nat dns"),
        ("system/general", "", "hostname domain timezone"),
        ("system/banner", "", "login_banner motd"),
        (
            "system/info",
            "",
            "hostname domain os_version kernel uptime_secs load_avg cpu_model cpu_count
             cpu_usage_pct mem_total_bytes mem_used_bytes disk_total_bytes disk_used_bytes
             temperatures_c",
        ),
    ] {
        let answer = firewall.get(path).await;
        assert_fields(answer.pointer(pointer).unwrap_or_else(|| panic!("{path}: {answer}")), field_names);
    }
    assert!(firewall.get("connections").await["data"].is_array());
    assert!(firewall.get("system/timezones").await.as_array().unwrap().contains(&json!("UTC")));
    assert_fields(&firewall.expect_ok("POST", "reload", &Value::Null).await, "message");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_settings_page_saves_what_it_has_read() {
    let firewall = Firewall::start().await;
    let report = "ok requires_reboot requires_service_restart warning";
    let general = firewall.get("system/general").await;
    assert_fields(&firewall.expect_ok("PUT", "system/general", &general).await, report);
    let mut banner = firewall.get("system/banner").await;
    banner["login_banner"] = json!("For staff only");
    assert_fields(&firewall.expect_ok("PUT", "system/banner", &banner).await, report);
    assert_eq!(firewall.get("system/banner").await, banner);
    let mut elsewhere = general;
    elsewhere["domain"] = json!("elsewhere.example");
    let refused = firewall.call("PUT", "system/general", &elsewhere).await;
    assert_eq!(refused.status, 400);
    assert!(refused.body.as_str().unwrap().contains("/etc/hosts"), "{refused:?}");
}
