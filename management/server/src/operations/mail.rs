//! Email notification.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, OptionalBody, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::WriteErrors;
use crate::operations::services::{masked, replace_section};
use api::types::config::MailConfig;
use api::types::mail::MailSent;
use api::types::{Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use context::settings::running;
use management::audit::AuditEvent;
use management::auth::caller::{Caller, Meta};
use management::config::{meta_of_running, unmasked};
use management::service::Api;
use serde_json::json;
use std::sync::Arc;

fn settings(state: &raft_store::State) -> MailConfig {
    let config = running(state).config.mail.clone();
    MailConfig { password: masked(config.password.as_ref()), ..config }
}

/// Show the email settings
#[utoipa::path(
    get, path = "/api/v1/notify/smtp/config", tag = "mail",
    responses((status = 200, description = "The settings, with the password masked", body = Envelope<MailConfig>)),
    security(("jwt" = ["backup:read"])),
)]
pub async fn show_mail(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<MailConfig> {
    let state = api.read(level).await?;
    Ok(Enveloped(settings(&state), meta_of_running(&state)))
}

/// Replace the email settings
///
/// A masked password keeps the stored one.
#[utoipa::path(
    put, path = "/api/v1/notify/smtp/config", tag = "mail", request_body = MailConfig,
    responses((status = 200, description = "The updated object", body = Envelope<MailConfig>), WriteErrors),
    security(("jwt" = ["backup:write"])),
)]
pub async fn set_mail(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<MailConfig>,
) -> ApiResult<MailConfig> {
    let (state, meta) = replace_section(&api, "mail", &request, &caller).await?;
    Ok(Enveloped(settings(&state), meta))
}

/// Send a test email
///
/// The responding node sends it, even if email is not enabled.
#[utoipa::path(
    post, path = "/api/v1/notify/smtp/test", tag = "mail",
    request_body(content = Option<MailConfig>, description = "Settings to try instead of the running ones"),
    responses(
        (status = 200, description = "The server has accepted the message", body = Envelope<MailSent>),
        (status = 422, description = "The settings are incomplete", body = ErrorBody),
        (status = 502, description = "The server is unreachable or refuses the message", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn test_mail(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<Option<MailConfig>>,
) -> ApiResult<MailSent> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let stored = running(&state).config.mail.clone();
    let config = match request {
        Some(given) => {
            let given = unmasked(&(&caller).into(), &["mail"], &json!(given), &json!(stored))?;
            serde_json::from_value(given).map_err(|error| ApiError::internal(error.to_string()))?
        }
        None => stored,
    };
    let errors = config.errors(true);
    if !errors.is_empty() {
        return Err(ApiError::Invalid { errors });
    }
    let context = &api.member()?.context;
    let body = format!("{} has asked for this message to test the settings.\n", caller.username);
    let sent = management::monitoring::mail::send(context, &config, "Test message", &body);
    let after = json!({ "host": config.host, "to": config.to });
    api.audited(&(&caller).into(), AuditEvent::new("mail.test", "mail"), after, sent).await?;
    let sent = MailSent { node: context.config.name.clone(), to: config.to };
    Ok(Enveloped(sent, Meta::at(state.applied())))
}

pub(crate) fn routes() -> Routes {
    routes![show_mail, set_mail, test_mail]
}
