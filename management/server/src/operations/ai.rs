//! Classification of intrusion alerts by a language model.

use crate::http::extract::{ApiResult, Enveloped, NoQuery, OptionalBody, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::objects::{Section, Subject, section};
use api::types::config::{AiConfig, AiProviderConfig};
use api::types::ids::{AiAnalysis, AiLog, AiModels, AiTestRequest};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, Permission, ReadLevel};
use axum::extract::State;
use context::settings::running;
use management::addons::ids::analysis;
use management::audit::AuditEvent;
use management::auth::caller::{Caller, Meta};
use management::config::{shown_url, unmasked_url};
use management::service::Api;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use utoipa::IntoParams;

/// Duration of an analysis on request. It is below the timeout of a request.
const ANALYSIS_TIME: Duration = Duration::from_secs(24);

const SUBJECT: Subject =
    Subject { tag: "ids", reads: Permission::SettingsRead, writes: Permission::SettingsWrite };
pub(crate) static SETTINGS: Section =
    section!(SUBJECT, "settings/ai", "language model settings", ai: AiConfig, []);

/// Selects a provider.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ProviderQuery {
    /// Its name; the active one if absent.
    pub provider: Option<String>,
}

/// Classify alerts now
///
/// The responding node puts at most ten unreviewed critical and high alerts to the model, for at most 24 s.
#[utoipa::path(
    post, path = "/api/v1/ai/analyze", tag = "ids",
    responses(
        (status = 200, description = "Done", body = Envelope<AiAnalysis>),
        (status = 409, description = "The analysis is disabled", body = ErrorBody),
        (status = 502, description = "The provider is unreachable or fails", body = ErrorBody),
    ),
    security(("jwt" = ["ids:write"])),
)]
pub async fn analyze_alerts(caller: Caller, State(api): State<Arc<Api>>) -> ApiResult<AiAnalysis> {
    api.read(ReadLevel::Linearizable).await?;
    let context = &api.member()?.context;
    let work = analysis::analyze(context, ANALYSIS_TIME);
    let classified = api
        .audited(&(&caller).into(), AuditEvent::new("ids.analyze", "ids/alerts"), Value::Null, work)
        .await?;
    Ok(Enveloped(AiAnalysis { classified }, Meta::at(context.store.state().applied())))
}

/// List the latest requests to the language model
#[utoipa::path(
    get, path = "/api/v1/ai/audit-log", tag = "ids",
    responses(
        (status = 200, description = "Done", body = Envelope<AiLog>),
    ),
    security(("jwt" = ["ids:read"])),
)]
pub async fn ai_log(State(api): State<Arc<Api>>, read: Read<NoQuery>) -> ApiResult<AiLog> {
    let state = api.read(read.level).await?;
    Ok(Enveloped(analysis::log(&state), Meta::at(state.applied())))
}

/// Returns the provider that a request describes. A stored key goes only to its own endpoint.
fn provider(config: &AiConfig, request: AiTestRequest) -> Result<AiProviderConfig, ApiError> {
    let name = request.provider.as_ref().unwrap_or(&config.active_provider);
    let mut provider = config.providers.get(name).cloned().unwrap_or_default();
    if let Some(mut endpoint) = request.endpoint {
        // A client may send back the masked URL that it was shown.
        if config.providers.contains_key(name) {
            endpoint = unmasked_url(endpoint, &provider.endpoint);
        }
        // Another endpoint gets none of the stored settings, or the caller could have the key sent to itself.
        if endpoint != provider.endpoint {
            provider = AiProviderConfig { endpoint, ..AiProviderConfig::default() };
        }
    }
    if let Some(api_key) = request.api_key {
        provider.api_key = Some(api_key);
    }

    if provider.endpoint.is_empty() {
        return Err(ApiError::invalid("provider", "is not one of ai.providers"));
    }
    if let Some(why) = provider.endpoint_problem() {
        return Err(ApiError::invalid("endpoint", why));
    }
    Ok(provider)
}

/// Requests the list of models from a provider.
async fn models(provider: AiProviderConfig) -> ApiResult<AiModels> {
    let models = analysis::models(&provider).await?;
    let endpoint = shown_url(&provider.endpoint);
    Ok(Enveloped(AiModels { models, endpoint }, Meta::default()))
}

/// List a provider's language models
#[utoipa::path(
    get, path = "/api/v1/settings/ai/models", tag = "ids",
    params(ProviderQuery),
    responses(
        (status = 200, description = "Done", body = Envelope<AiModels>),
        (status = 422, description = "No such provider", body = ErrorBody),
        (status = 502, description = "The provider is unreachable or fails", body = ErrorBody),
    ),
    security(("jwt" = ["settings:read"])),
)]
pub async fn list_ai_models(
    State(api): State<Arc<Api>>,
    read: Read<ProviderQuery>,
) -> ApiResult<AiModels> {
    let settings = running(&*api.read(read.level).await?);
    let request = AiTestRequest { provider: read.query.provider, ..AiTestRequest::default() };
    models(provider(&settings.config.ai, request)?).await
}

/// Test a language model provider
///
/// The responding node asks it for its models.
#[utoipa::path(
    post, path = "/api/v1/settings/ai/test", tag = "ids", request_body = Option<AiTestRequest>,
    responses(
        (status = 200, description = "Done", body = Envelope<AiModels>),
        (status = 422, description = "No such provider, or an invalid endpoint", body = ErrorBody),
        (status = 502, description = "The provider is unreachable or fails", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn test_ai_provider(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<AiTestRequest>,
) -> ApiResult<AiModels> {
    let provider =
        provider(&running(&*api.read(ReadLevel::Linearizable).await?).config.ai, request)?;
    let after = json!({ "endpoint": provider.endpoint.chars().take(255).collect::<String>() });
    api.audited(&(&caller).into(), AuditEvent::new("ai.test", "ai"), after, models(provider)).await
}

pub(crate) fn routes() -> Routes {
    routes![analyze_alerts, ai_log, list_ai_models, test_ai_provider].merge(SETTINGS.routes())
}
