//! Conversion between multi-WAN settings and AiFw's records. Most fields have the same names.

use crate::dialects::aifw::forms::{Form, check, fields};
use crate::dialects::aifw::{AifwResult, bad_request, time};
use api::types::config::{DEFAULT_INSTANCE, UplinksConfig};
use api::types::uplinks::GatewayHealth;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Returns the fields of `kind` that the settings omit when unset.
fn optional(kind: &str) -> &'static [&'static str] {
    match kind {
        "gateways" => &[
            "monitor_target",
            "monitor_port",
            "monitor_expect",
            "dscp_tag",
            "latency_ms_down",
            "latency_ms_up",
        ],
        "policies" => &["iface_in", "src_port", "dst_port", "fallback_target_id"],
        "leaks" => &["ports"],
        _ => &[],
    }
}

/// Estimates the mean opinion score of a gateway, from 1 to 4.5, with a simplified E-model (ITU-T G.107).
pub(super) fn mos(rtt_ms: Option<f64>, jitter_ms: Option<f64>, loss_pct: f64) -> Option<f64> {
    let delay = rtt_ms? / 2.0 + 2.0 * jitter_ms.unwrap_or(0.0);
    let r = (93.2
        - 0.024 * delay
        - 0.11 * (delay - 177.3).max(0.0)
        - 95.0 * loss_pct / (loss_pct + 25.1))
        .max(0.0);
    Some((1.0 + 0.035 * r + 7e-6 * r * (r - 60.0) * (100.0 - r)).max(1.0))
}

pub(super) fn default_instance() -> Value {
    json!({
        "id": DEFAULT_INSTANCE, "name": DEFAULT_INSTANCE, "fib_number": 0, "description": "The host's routes",
        "mgmt_reachable": true, "status": "active", "created_at": time(0), "updated_at": time(0),
    })
}

/// Returns a text field of a record; empty if it has none.
fn text_of<'a>(record: &'a Form, name: &str) -> &'a str {
    record.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// Converts an item from a native operation to an AiFw record.
pub(super) fn record(kind: &str, item: &impl Serialize, all: &UplinksConfig) -> Value {
    let mut record: Form =
        optional(kind).iter().map(|name| ((*name).to_owned(), Value::Null)).collect();
    record.extend(fields(json!(item)));
    let status = if record.get("enabled") == Some(&json!(true)) { "active" } else { "disabled" };
    let more = match kind {
        "gateways" => {
            let version = if text_of(&record, "next_hop").contains(':') { "v6" } else { "v4" };
            let health =
                record.remove("health").and_then(|health| serde_json::from_value(health).ok());
            let GatewayHealth { state, rtt_ms, jitter_ms, loss_pct, probed_at, .. } =
                health.unwrap_or_default();
            json!({
                "ip_version": version, "state": state, "last_rtt_ms": rtt_ms, "last_jitter_ms": jitter_ms, "last_loss_pct": loss_pct,
                "last_mos": mos(rtt_ms, jitter_ms, loss_pct.unwrap_or(0.0)), "last_probe_ts": probed_at.map(time),
            })
        }
        "policies" => {
            let version = text_of(&record, "ip_version");
            let version =
                VERSIONS.iter().find(|(ours, _)| *ours == version).map(|(_, theirs)| theirs);
            let target = text_of(&record, "target_id");
            let action = if all.gateways.contains_key(target) {
                "set_gateway"
            } else if all.groups.contains_key(target) {
                "set_group"
            } else {
                "set_instance"
            };
            json!({
                "status": status, "ip_version": version, "action_kind": action, "dscp_in": null, "geoip_country": null, "schedule_id": null,
            })
        }
        // The UI makes an instance read-only if it is marked as the management instance.
        "instances" => json!({ "status": status, "mgmt_reachable": false }),
        "groups" => json!({ "kill_states_on_failover": false }),
        _ => json!({}),
    };
    // In AiFw's records, `status` takes the place of `enabled`.
    if more.get("status").is_some() {
        record.remove("enabled");
    }
    record.extend(fields(more));
    record.extend(fields(json!({ "created_at": time(0), "updated_at": time(0) })));
    Value::Object(record)
}

/// Our names for the IP versions of a policy, and AiFw's.
const VERSIONS: [(&str, &str); 3] = [("inet", "v4"), ("inet6", "v6"), ("both", "both")];

/// Merges a form into an item. Omitted fields keep their values; empty ones are cleared.
pub(super) fn item<T: Serialize + DeserializeOwned>(
    kind: &str,
    current: &T,
    mut form: Form,
) -> AifwResult<T> {
    check(&form, &fields(json!({ "dscp_in": null, "geoip_country": null, "schedule_id": null })))?;
    if let Some(status) = form.get("status").and_then(Value::as_str) {
        form.insert("enabled".to_owned(), json!(status != "disabled"));
    }
    let version = text_of(&form, "ip_version");
    if let Some((ours, _)) = VERSIONS.into_iter().find(|(_, theirs)| *theirs == version) {
        form.insert("ip_version".to_owned(), json!(ours));
    }
    let mut item = fields(json!(current));
    form.retain(|name, _| item.contains_key(name) || optional(kind).contains(&name.as_str()));
    for (name, value) in form {
        // AiFw allows fractions in percent and millisecond fields; round them.
        let whole = value.as_f64().and_then(|number| format!("{number:.0}").parse::<u64>().ok());
        if value.is_null() || value == "" {
            item.remove(&name);
        } else {
            item.insert(name, whole.map_or(value, Value::from));
        }
    }
    serde_json::from_value(Value::Object(item)).map_err(|error| bad_request(error.to_string()))
}
