//! The S3 sections of the settings and backup pages.

use super::{Firewall, assert_fields};
use crate::support::ports::free;
use serde_json::{Value, json};

const CONFIG: &str = "backup/s3/config";

#[tokio::test(flavor = "multi_thread")]
async fn the_secret_is_kept_and_a_silent_server_costs_an_error() {
    let silent = std::net::TcpListener::bind(free(1)).unwrap();
    let firewall = Firewall::start().await;
    let form = json!({
        "enabled": false, "bucket": "backups", "region": "us-east-1", "prefix": "", "path_style": true,
        "endpoint": format!("http://{}", silent.local_addr().unwrap()), "access_key_id": "bng", "secret_access_key": "s",
    });
    let mut form = firewall.expect_ok("PUT", CONFIG, &form).await;
    assert_fields(
        &form,
        "enabled bucket region endpoint prefix path_style access_key_id has_secret",
    );
    assert_eq!(firewall.expect_ok("PUT", CONFIG, &form).await["has_secret"], true);

    let tried = firewall.expect_ok("POST", "backup/s3/test", &form).await;
    assert_fields(&tried, "ok message write read delete");
    assert!(tried["ok"] == false && tried["message"].to_string().contains("timed out"), "{tried}");
    drop(silent);
    assert_eq!(firewall.call("GET", "backup/s3/list", &Value::Null).await.status, 502);
    form["enabled"] = json!(true);
    assert!(firewall.refusal("PUT", CONFIG, &form).await.contains("bngctl s3 key"));
}
