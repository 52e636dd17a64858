//! Cloudflare and DigitalOcean, whose APIs have one resource for each record.

use super::Change;
use super::error::ProviderApiError;
use crate::outbound::{call, call_json};
use serde_json::{Value, json};

/// Cloudflare's fields that a new record inherits from the record that it replaces. Without `proxied`, the address
/// would be published.
const KEPT_FIELDS: [&str; 4] = ["proxied", "comment", "tags", "settings"];

/// The records of a zone.
struct Records {
    url: String,
    /// The field of a listing that holds them.
    list_field: &'static str,
    /// The field of a record that holds its value.
    value_field: &'static str,
    /// The name with which a record is created.
    name: String,
}

impl Records {
    /// Whether a listed record has this value. The text of a TXT record may be listed in quotes.
    fn has_value(&self, record: &Value, value: &str) -> bool {
        record[self.value_field].as_str().is_some_and(|text| text.trim_matches('"') == value)
    }
}

/// Returns an ID from a response, if it can be part of a URL.
fn id_of(object: &Value) -> Option<String> {
    let id = object["id"]
        .as_str()
        .map(str::to_owned)
        .or_else(|| object["id"].as_u64().map(|id| id.to_string()));
    id.filter(|id| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_alphanumeric()))
}

/// Adds the missing records before it deletes the others, so that the name always resolves.
async fn replace(change: &Change<'_>, records: &Records) -> Result<(), ProviderApiError> {
    let client = &change.client;
    let token = change.secret();
    let kind = change.records.type_name();
    let query = [("type", kind), ("name", &change.name), ("per_page", "100")];
    let listing: Value =
        call_json(client.get(&records.url).query(&query).bearer_auth(token)).await?;
    let listed = listing[records.list_field].as_array().ok_or(ProviderApiError::NoRecordList)?;
    let present: Vec<&Value> = listed
        .iter()
        .filter(|record| record["type"] == kind && record["name"] == records.name)
        .collect();
    let wanted = change.records.values();

    for value in &wanted {
        if present.iter().any(|record| records.has_value(record, value)) {
            continue;
        }
        let mut record = json!({ "type": kind, "name": records.name, records.value_field: value, "ttl": change.ttl });
        if let Some(old) = present.first().and_then(|old| old.as_object()) {
            for (key, value) in old {
                if KEPT_FIELDS.contains(&key.as_str()) && !value.is_null() {
                    record[key] = value.clone();
                }
            }
        }
        call(client.post(&records.url).bearer_auth(token).json(&record)).await?;
    }

    for record in present {
        if wanted.iter().any(|value| records.has_value(record, value)) {
            continue;
        }
        let id = id_of(record).ok_or(ProviderApiError::NoRecordId)?;
        call(client.delete(format!("{}/{id}", records.url)).bearer_auth(token)).await?;
    }
    Ok(())
}

pub(super) async fn cloudflare(change: &Change<'_>) -> Result<(), ProviderApiError> {
    let zones = format!("{}/zones", change.base("https://api.cloudflare.com/client/v4"));
    let mut zone_id = change.provider.zone_id.clone();
    if zone_id.is_empty() {
        let request =
            change.client.get(&zones).query(&[("name", &change.zone)]).bearer_auth(change.secret());
        zone_id = id_of(&call_json::<Value>(request).await?["result"][0])
            .ok_or(ProviderApiError::NoZoneAccess)?;
    }
    let url = format!("{zones}/{zone_id}/dns_records");
    replace(
        change,
        &Records { url, list_field: "result", value_field: "content", name: change.name.clone() },
    )
    .await
}

pub(super) async fn digital_ocean(change: &Change<'_>) -> Result<(), ProviderApiError> {
    let url = format!(
        "{}/domains/{}/records",
        change.base("https://api.digitalocean.com/v2"),
        change.zone
    );
    // Its records are named relative to the zone, but its filter takes the whole name.
    let name = change.name.strip_suffix(&format!(".{}", change.zone)).unwrap_or("@").to_owned();
    replace(change, &Records { url, list_field: "domain_records", value_field: "data", name }).await
}

#[cfg(test)]
mod tests {
    use super::super::RecordSet;
    use super::*;
    use api::types::config::DnsProviderConfig;
    use axum::extract::Request;
    use std::sync::{Arc, Mutex};

    #[tokio::test]
    async fn only_the_differing_records_of_the_name_are_changed() {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let log = seen.clone();
        let respond = move |request: Request| async move {
            assert_eq!(request.headers()["authorization"], "Bearer token");
            let line = format!("{} {}", request.method(), request.uri());
            let body = axum::body::to_bytes(request.into_body(), 999).await.unwrap();
            let body: Value = serde_json::from_slice(&body).unwrap_or_default();
            log.lock().unwrap().push((line, body));
            let record = |id: Value, name, field: &str, value| json!({ "id": id, "type": "TXT", "name": name, field: value });
            axum::Json(json!({
                "result": [
                    { "id": "z1", "type": "TXT", "name": "a.example.net", "content": "\"kept\"", "proxied": true },
                    record(json!("r2"), "a.example.net", "content", "old"),
                    record(json!("r3"), "b.example.net", "content", "old"),
                ],
                "domain_records": [record(json!(4), "a", "data", "kept"), record(json!(5), "a", "data", "old")],
            }))
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = format!("http://{}/", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
        let provider = DnsProviderConfig {
            server,
            zone: "Example.net.".into(),
            secret: Some(model::Secret::new("token")),
            ..Default::default()
        };
        let records = RecordSet::Text(vec!["kept".into(), "new".into()]);
        let change = Change::new(&provider, "a.example.net", 60, &records).unwrap();
        cloudflare(&change).await.unwrap();
        digital_ocean(&change).await.unwrap();
        let want = json!([
            ["GET /zones?name=example.net", null],
            ["GET /zones/z1/dns_records?type=TXT&name=a.example.net&per_page=100", null],
            ["POST /zones/z1/dns_records", { "type": "TXT", "name": "a.example.net", "content": "new", "ttl": 60, "proxied": true }],
            ["DELETE /zones/z1/dns_records/r2", null],
            ["GET /domains/example.net/records?type=TXT&name=a.example.net&per_page=100", null],
            ["POST /domains/example.net/records", { "type": "TXT", "name": "a", "data": "new", "ttl": 60 }],
            ["DELETE /domains/example.net/records/5", null],
        ]);
        assert_eq!(json!(*seen.lock().unwrap()), want);
    }
}
