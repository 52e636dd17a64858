//! The settings and the log of the language model.

use super::forms::{Form, extract, fields, text};
use super::rows::{Node, copied};
use super::{AifwResult, Bare, Done, Json, read, time};
use crate::http::extract::{NoQuery, OptionalBody, Read};
use crate::http::router::App;
use crate::http::routes::{get, post, put};
use crate::operations::ai::{self, ProviderQuery, SETTINGS};
use api::ReadLevel;
use api::types::ids::AiLogEntry;
use axum::Router;
use management::auth::caller::Caller;
use serde_json::{Value, json};

/// The providers that the UI shows, with their usual endpoints for OpenAI's API.
const USUAL: [(&str, &str); 4] = [
    ("openai", "https://api.openai.com/v1"),
    ("claude", "https://api.anthropic.com/v1"),
    ("lm_studio", "http://localhost:1234/v1"),
    ("ollama", "http://localhost:11434/v1"),
];

async fn current(api: &Node) -> AifwResult<Value> {
    Ok(SETTINGS.view(&*api.read(ReadLevel::default()).await?).into())
}

/// Returns a provider's row. `provider` is `null` if it is not configured.
fn provider_row(name: &str, provider: &Value) -> Value {
    json!({
        "provider": name,
        "enabled": !provider.is_null(),
        "api_key_set": !provider["api_key"].is_null(),
        "endpoint": provider["endpoint"].as_str().unwrap_or_default(),
        "model": provider["model"].as_str().unwrap_or_default(),
    })
}

/// Returns the settings of a provider that is not configured yet.
fn new_provider(name: &str) -> Value {
    let usual = USUAL.into_iter().find(|(known, _)| *known == name);
    let endpoint = usual.map_or("", |(_, endpoint)| endpoint);
    json!({ "endpoint": endpoint })
}

async fn settings(api: Node) -> AifwResult<Bare<Value>> {
    let mut all = current(&api).await?;
    let mut providers: Form =
        USUAL.into_iter().map(|(name, _)| (name.to_owned(), Value::Null)).collect();
    providers.extend(fields(all["providers"].take()));
    all["providers"] = providers.iter().map(|(name, one)| provider_row(name, one)).collect();
    Ok(Bare(all))
}

/// Saves the settings. A provider is enabled by being configured, so disabling one deletes it.
async fn set_settings(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Done> {
    let mut changes = copied(&form, &["enabled", "active_provider"], Value::Null);
    let name = text(&form, "provider");
    if !name.is_empty() {
        let mut providers = fields(current(&api).await?["providers"].take());
        let provider = providers.remove(&name).unwrap_or_else(|| new_provider(&name));
        let is_disabled = form.get("provider_enabled") == Some(&json!(false));
        if !is_disabled {
            providers.insert(name, copied(&form, &["api_key", "endpoint", "model"], provider));
        }
        changes["providers"] = providers.into();
    }
    SETTINGS.change(&api, &caller, fields(changes)).await?;
    Ok(Done("Settings applied".to_owned()))
}

async fn models(api: Node, query: Read<ProviderQuery>) -> Bare<Value> {
    Bare(match ai::list_ai_models(api, query).await {
        Ok(found) => json!({ "models": found.0.models }),
        Err(error) => json!({ "models": [], "error": error.to_string() }),
    })
}

async fn test(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Bare<Value>> {
    let request = OptionalBody(extract(form, &["provider", "endpoint", "api_key"])?);
    Ok(Bare(match ai::test_ai_provider(caller, api, request).await {
        Ok(found) => {
            json!({ "success": true, "status_code": "200", "endpoint": found.0.endpoint, "model": found.0.models.first() })
        }
        Err(error) => {
            json!({ "success": false, "status_code": error.to_string(), "error": error.to_string() })
        }
    }))
}

async fn analyze(caller: Caller, api: Node) -> Bare<Value> {
    Bare(match ai::analyze_alerts(caller, api).await {
        Ok(done) => {
            json!({ "message": format!("Classified {} alerts", done.0.classified), "classified": done.0.classified })
        }
        Err(error) => {
            json!({ "message": format!("Analysis failed: {error}"), "classified": 0, "error": error.to_string() })
        }
    })
}

fn log_row(entry: &AiLogEntry) -> Value {
    let mut row = json!(entry);
    row["id"] = json!(format!("{}-{}", entry.alert_id, entry.at));
    row["created_at"] = json!(time(entry.at));
    row
}

async fn log(api: Node) -> AifwResult<Bare<Value>> {
    let entries = ai::ai_log(api, read(NoQuery {})).await?.0.entries;
    Ok(Bare(json!({ "entries": entries.iter().map(log_row).collect::<Vec<_>>() })))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/settings/ai", get(settings).merge(put(set_settings)))
        .route("/api/v1/settings/ai/models", get(models))
        .route("/api/v1/settings/ai/test", post(test))
        .route("/api/v1/ai/analyze", post(analyze))
        .route("/api/v1/ai/audit-log", get(log))
}
