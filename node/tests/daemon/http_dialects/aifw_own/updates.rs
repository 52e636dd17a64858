//! The page about updates, and the settings of the machine, at a node that has no machine of its own.

use super::{Firewall, assert_fields};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn the_page_loads_and_saves_and_a_machine_that_is_not_the_nodes_is_left_alone() {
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
    firewall.done("PUT", "updates/schedule", &schedule).await;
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
    let orders = [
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
    let orders = orders.map(|order| ("POST", format!("updates/{order}"), Value::Null));
    let settings = [
        ("system/ssh", ssh),
        ("system/console", console),
        ("dns", json!({ "servers": ["192.0.2.53"] })),
    ];
    let settings = settings.map(|(path, body)| ("PUT", path.to_owned(), body));
    let look = ("GET", "system/ssh".to_owned(), Value::Null);
    for (method, path, body) in orders.into_iter().chain(settings).chain([look]) {
        let told = firewall.ask(method, &path, &body).await;
        assert!(
            told.status == 409 && told.body.to_string().contains("not its own"),
            "{path}: {told:?}"
        );
    }
}
