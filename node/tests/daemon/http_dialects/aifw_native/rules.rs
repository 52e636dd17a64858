//! Firewall rules, NAT rules, aliases and schedules.

use super::{Firewall, assert_fields};
use serde_json::{Value, json};

const RULE: &str = "id priority action direction ip_version interface protocol rule_match src_invert dst_invert log
    quick label description gateway state_options status schedule_id created_at updated_at";
const NAT: &str = "id nat_type interface protocol src_addr src_port dst_addr dst_port redirect label status created_at
    updated_at";
const ALIAS: &str = "id name alias_type entries description enabled created_at updated_at";
const SCHEDULE: &str = "id name description time_ranges days_of_week enabled created_at";

/// Returns `form` with the fields of `changes` overwritten.
fn with(mut form: Value, changes: &Value) -> Value {
    form.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    form
}

/// Returns the body that the "new rule" form sends, with `changes` applied.
fn rule(changes: &Value) -> Value {
    let form = json!({
        "action": "block_drop", "direction": "in", "protocol": "tcp", "ip_version": "inet46",
        "interface": "lo", "src_addr": "any", "src_port_start": null, "src_invert": false,
        "dst_addr": "any", "dst_port_start": 22, "dst_invert": false, "log": false, "quick": true,
        "description": "no shells", "gateway": null, "schedule_id": null,
        "state_tracking": "keep_state", "status": "active"
    });
    with(form, changes)
}

fn ids(list: &Value) -> Vec<Value> {
    list["data"].as_array().unwrap().iter().map(|record| record["id"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_is_created_widened_disabled_moved_and_removed() {
    let firewall = Firewall::start().await;
    let reply = firewall.call("POST", "rules", &rule(&json!({}))).await;
    let created = &reply.body["data"];
    assert_eq!(reply.status, 201, "{reply:?}");
    assert_fields(created, RULE);
    assert_eq!((&created["action"], &created["label"]), (&json!("blockdrop"), &json!("no shells")));
    assert_eq!(created["rule_match"]["dst_port"], json!({ "start": 22, "end": 22 }));
    let path = format!("rules/{}", created["id"].as_str().unwrap());

    // The form omits the fields that mean "any".
    let mut wide = rule(&json!({ "dst_port_start": null }));
    wide.as_object_mut().unwrap().remove("interface");
    let now = &firewall.expect_ok("PUT", &path, &wide).await["data"];
    assert_eq!((&now["interface"], &now["rule_match"]["dst_port"]), (&Value::Null, &Value::Null));
    let range = json!({ "dst_port_start": 8000, "dst_port_end": 8100 });
    firewall.expect_ok("PUT", &path, &rule(&range)).await;
    let off = rule(&json!({ "dst_port_start": 8000, "status": "disabled" }));
    let off = &firewall.expect_ok("PUT", &path, &off).await["data"];
    assert_eq!(off["status"], "disabled");
    assert_eq!(off["rule_match"]["dst_port"], json!({ "start": 8000, "end": 8100 }));
    assert_eq!(&firewall.get(&path).await["data"], off);

    let second = rule(&json!({ "action": "pass" }));
    firewall.expect_ok("POST", "rules", &second).await;
    let mut order = ids(&firewall.get("rules").await);
    order.reverse();
    firewall.expect_ok("PUT", "rules/reorder", &json!({ "rule_ids": order })).await;
    assert_eq!(ids(&firewall.get("rules").await), order);
    for enabled in [true, false] {
        let expect_ok = json!({ "enabled": enabled });
        assert_fields(
            &firewall.expect_ok("POST", "rules/block-logging", &expect_ok).await,
            "message",
        );
        let all = firewall.get("rules").await;
        assert_eq!([&all["data"][0]["log"], &all["data"][1]["log"]], [false, enabled]);
    }
    assert!(firewall.get("rules/system").await["data"][0].is_string());
    assert_fields(&firewall.expect_ok("DELETE", &path, &Value::Null).await, "message");
    assert_eq!(firewall.call("DELETE", &path, &Value::Null).await.status, 404);
    for changes in [
        json!({ "src_invert": true }),
        json!({ "src_addr": "<nobody>" }),
        json!({ "interface": "acess" }),
        json!({ "interface": "port9" }),
        json!({ "schedule_id": "never-defined" }),
    ] {
        let refused = firewall.call("POST", "rules", &rule(&changes)).await;
        assert_eq!(refused.status, 400, "{refused:?}");
        assert!(refused.body.is_string(), "{refused:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_forward_keeps_its_port_when_disabled() {
    let firewall = Firewall::start().await;
    let outbound = json!({
        "nat_type": "masquerade", "interface": "core", "protocol": "any", "src_addr": "192.0.2.0/24",
        "dst_addr": "any", "redirect_addr": "interface", "status": "active"
    });
    let reply = firewall.call("POST", "nat", &outbound).await;
    assert_eq!(reply.status, 201, "{reply:?}");
    assert_fields(&reply.body["data"], NAT);
    assert_eq!(reply.body["data"]["redirect"], json!({ "address": "any", "port": null }));

    let switch = json!({
        "nat_type": "dnat", "interface": "core", "protocol": "tcp", "src_addr": "any",
        "dst_addr": "203.0.113.80", "redirect_addr": "100.64.0.9", "redirect_port_start": 80
    });
    let forward = with(switch.clone(), &json!({ "dst_port_start": 8080, "status": "active" }));
    let mut forwards = Vec::new();
    for label in ["one", "two"] {
        let form = with(forward.clone(), &json!({ "label": label }));
        forwards.push(firewall.expect_ok("POST", "nat", &form).await["data"]["id"].take());
    }
    let path = format!("nat/{}", forwards[0].as_str().unwrap());
    let off = with(switch.clone(), &json!({ "label": "one", "status": "disabled" }));
    let off = &firewall.expect_ok("PUT", &path, &off).await["data"];
    assert_eq!(off["dst_port"], json!({ "start": 8080, "end": 8080 }));
    let any = with(switch, &json!({ "label": "one", "status": "disabled" }));
    let any = &firewall.expect_ok("PUT", &path, &any).await["data"];
    assert_eq!(any["dst_port"], Value::Null);

    // The port forward page lists only port forwards, so it reorders only those.
    forwards.reverse();
    firewall.expect_ok("PUT", "nat/reorder", &json!({ "rule_ids": forwards })).await;
    let order = ids(&firewall.get("nat").await);
    assert_eq!((&order[0], &order[1..]), (&reply.body["data"]["id"], &forwards[..]));
    assert!(firewall.get("nat/pf-output").await["data"].is_array());
    assert_fields(&firewall.expect_ok("DELETE", &path, &Value::Null).await, "message");
}

#[tokio::test(flavor = "multi_thread")]
async fn renaming_an_alias_updates_its_rules() {
    let firewall = Firewall::start().await;
    let form = json!({
        "name": "web", "alias_type": "network", "entries": ["192.0.2.7/24"], "enabled": true
    });
    let reply = firewall.call("POST", "aliases", &form).await;
    assert_eq!(reply.status, 201, "{reply:?}");
    assert_fields(&reply.body["data"], ALIAS);
    assert_eq!(reply.body["data"]["entries"], json!(["192.0.2.0/24"]));
    let rule = rule(&json!({ "src_addr": "<web>" }));
    let rule = firewall.expect_ok("POST", "rules", &rule).await["data"]["id"].take();
    let renamed = with(form, &json!({ "name": "servers", "description": null }));
    let now = firewall.expect_ok("PUT", "aliases/web", &renamed).await;
    assert_eq!(firewall.get("aliases/servers").await, now);
    assert_eq!(firewall.get("aliases").await["data"], json!([now["data"]]));
    let rule = format!("rules/{}", rule.as_str().unwrap());
    assert_eq!(firewall.get(&rule).await["data"]["rule_match"]["src_addr"], "<servers>");

    // This page expects the error in a JSON object.
    let used = firewall.call("DELETE", "aliases/servers", &Value::Null).await;
    assert_eq!(used.status, 400, "{used:?}");
    assert_fields(&used.body, "message");
    firewall.expect_ok("DELETE", &rule, &Value::Null).await;
    assert_fields(&firewall.expect_ok("DELETE", "aliases/servers", &Value::Null).await, "message");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_is_written_as_lists_and_read_as_text() {
    let firewall = Firewall::start().await;
    let form = json!({
        "name": "office", "time_ranges": ["08:00-12:00", "13:00-17:00"], "days_of_week": ["Mon", "Tue"],
        "enabled": true
    });
    let reply = firewall.call("POST", "schedules", &form).await;
    let created = &reply.body["data"];
    assert_eq!(reply.status, 201, "{reply:?}");
    assert_fields(created, SCHEDULE);
    assert_eq!(
        (&created["time_ranges"], &created["days_of_week"]),
        (&json!("08:00-12:00,13:00-17:00"), &json!("Mon,Tue"))
    );
    let path = format!("schedules/{}", created["id"].as_str().unwrap());
    let form = json!({ "name": "office", "time_ranges": "08:00-17:00", "enabled": false });
    let now = firewall.expect_ok("PUT", &path, &form).await;
    assert_eq!(now["data"]["days_of_week"], "Mon,Tue,Wed,Thu,Fri,Sat,Sun");
    assert_eq!(firewall.get("schedules").await["data"], json!([now["data"]]));
    assert_fields(&firewall.expect_ok("DELETE", &path, &Value::Null).await, "message");
    let refused =
        firewall.call("POST", "schedules", &with(form, &json!({ "time_ranges": ["noon"] }))).await;
    assert_eq!(refused.status, 400, "{refused:?}");
}
