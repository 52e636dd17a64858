//! The settings and the log of the language model.

use super::forms::{Form, extract, fields, text};
use super::rows::{Node, copied};
use super::{AifwResult, Bare, Done, Json, read, time};
use crate::http::extract::{NoQuery, OptionalBody, Read};
use crate::http::router::App;
use crate::http::routes::{get, post, put};
use crate::operations::ai::{self, ProviderQuery, SETTINGS};
use api::ReadLevel;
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

async fn settings(api: Node) -> AifwResult<Bare<Value>> {
    let mut all = current(&api).await?;
    let mut providers: Form =
        USUAL.into_iter().map(|(name, _)| (name.to_owned(), Value::Null)).collect();
    providers.extend(fields(all["providers"].take()));
    let row = |(name, one): (&String, &Value)| {
        let text = |key: &str| one[key].as_str().unwrap_or_default();
        json!({ "provider": name, "enabled": !one.is_null(), "api_key_set": !one["api_key"].is_null(), "endpoint": text("endpoint"), "model": text("model") })
    };
    all["providers"] = providers.iter().map(row).collect();
    Ok(Bare(all))
}

/// Saves the settings. A provider is enabled by being configured, so disabling one deletes it.
async fn set_settings(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Done> {
    let (mut changes, name) =
        (copied(&form, &["enabled", "active_provider"], Value::Null), text(&form, "provider"));
    if !name.is_empty() {
        let mut providers = fields(current(&api).await?["providers"].take());
        let usual = json!({ "endpoint": USUAL.iter().find(|(known, _)| *known == name).map_or("", |(_, endpoint)| endpoint) });
        let provider = copied(
            &form,
            &["api_key", "endpoint", "model"],
            providers.remove(&name).unwrap_or(usual),
        );
        providers.extend(
            (form.get("provider_enabled") != Some(&json!(false))).then_some((name, provider)),
        );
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

async fn log(api: Node) -> AifwResult<Bare<Value>> {
    let entries = ai::ai_log(api, read(NoQuery {})).await?.0.entries;
    let row = |entry: &api::types::ids::AiLogEntry| {
        let mut row = json!(entry);
        (row["id"], row["created_at"]) =
            (json!(format!("{}-{}", entry.alert_id, entry.at)), json!(time(entry.at)));
        row
    };
    Ok(Bare(json!({ "entries": entries.iter().map(row).collect::<Vec<_>>() })))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/settings/ai", get(settings).merge(put(set_settings)))
        .route("/api/v1/settings/ai/models", get(models))
        .route("/api/v1/settings/ai/test", post(test))
        .route("/api/v1/ai/analyze", post(analyze))
        .route("/api/v1/ai/audit-log", get(log))
}
