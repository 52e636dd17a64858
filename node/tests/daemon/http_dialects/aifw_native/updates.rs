//! The updates page and host settings, on a simulated node that does not manage its host.

use super::{Firewall, assert_fields};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn the_updates_page_works_but_a_simulated_node_refuses_host_changes() {
    let firewall = Firewall::start().await;
    let status = firewall.get("updates/status").await;
    assert_fields(
        &status,
        "os_version last_check pending_os_updates pending_pkg_count pending_packages needs_reboot checking installing",
    );
    assert_fields(
        &firewall.get("updates/aifw/status").await,
        "current_version latest_version update_available release_notes published_at tarball_url checksum_url has_backup
         backup_version restart_pending running_version reboot_recommended reboot_reason",
    );
    assert!(firewall.get("updates/history").await["data"].is_array());
    let mut schedule = firewall.get("updates/schedule").await;
    assert_fields(
        &schedule,
        "enabled day_of_week time auto_install auto_reboot auto_check auto_update_aifw",
    );
    (schedule["enabled"], schedule["time"]) = (json!(true), json!("04:30"));
    firewall.expect_ok("PUT", "updates/schedule", &schedule).await;
    assert_eq!(firewall.get("updates/schedule").await, schedule);
    for (name, value) in [("time", json!("24:00")), ("auto_update_aifw", json!(true))] {
        let mut wrong = schedule.clone();
        wrong[name] = value;
        assert!(firewall.refusal("PUT", "updates/schedule", &wrong).await.contains(name));
    }
    let console = firewall.get("system/console").await;
    assert_fields(&console, "kind baud");
    let ssh =
        json!({ "enabled": true, "port": 22, "password_auth": false, "permit_root_login": false });
    let commands = [
        "check",
        "install",
        "reboot",
        "shutdown",
        "aifw/check",
        "aifw/install",
        "aifw/rollback",
        "aifw/restart",
        "aifw/reboot",
    ];
    let commands = commands.map(|command| ("POST", format!("updates/{command}"), Value::Null));
    let settings = [
        ("system/ssh", ssh),
        ("system/console", console),
        ("dns", json!({ "servers": ["192.0.2.53"] })),
    ];
    let settings = settings.map(|(path, body)| ("PUT", path.to_owned(), body));
    let read = ("GET", "system/ssh".to_owned(), Value::Null);
    for (method, path, body) in commands.into_iter().chain(settings).chain([read]) {
        let reply = firewall.call(method, &path, &body).await;
        assert!(
            reply.status == 409 && reply.body.to_string().contains("cannot manage its host"),
            "{path}: {reply:?}"
        );
    }
}
