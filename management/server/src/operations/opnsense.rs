//! Import from OPNsense and pfSense.

use crate::http::extract::{ApiResult, Body, Enveloped};
use crate::http::routes::{Routes, routes};
use crate::operations::config::{WriteErrors, configuration};
use api::ReadLevel;
use api::types::config::{ApplyRequest, SetRequest};
use api::types::history::ArmRequest;
use api::types::opnsense::{OpnsenseImport, OpnsenseRequest};
use api::types::{Envelope, ErrorBody};
use axum::extract::{DefaultBodyLimit, State};
use context::settings::running;
use management::audit::Actor;
use management::auth::caller::Caller;
use management::config::meta_of_running;
use management::scan;
use management::service::Api;
use std::sync::Arc;

/// The limit of the file, with room for its escapes in JSON.
pub(crate) const BODY_BYTES_MAX: usize = OpnsenseRequest::XML_BYTES_MAX * 3 / 2;
const COMMENT: &str = "import from OPNsense";

/// Preview an import from OPNsense
///
/// Lists the changes, and everything that is not taken.
#[utoipa::path(
    post, path = "/api/v1/config/preview-opnsense", tag = "configuration", request_body = OpnsenseRequest,
    responses(
        (status = 200, description = "Done", body = Envelope<OpnsenseImport>),
        (status = 422, description = "The file is not such a configuration, or exceeds a limit", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn preview_opnsense(
    State(api): State<Arc<Api>>,
    Body(request): Body<OpnsenseRequest>,
) -> ApiResult<OpnsenseImport> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let meta = meta_of_running(&state);
    let pre_import_version = context::settings::version(&state).map_or(0, |version| version.0);
    let import = scan(move || {
        let pools: Vec<_> = state.pools().cloned().collect();
        management::addons::opnsense::convert(&request, &running(&state).config, &pools)
    })
    .await??;
    Ok(Enveloped(OpnsenseImport { pre_import_version, ..import }, meta))
}

/// Import from OPNsense
///
/// Commits the previewed changes. By default they roll back after five minutes, unless `config/commit-confirm/confirm` keeps them.
#[utoipa::path(
    post, path = "/api/v1/config/import-opnsense", tag = "configuration", request_body = OpnsenseRequest,
    responses(
        (status = 200, description = "Done", body = Envelope<OpnsenseImport>),
        WriteErrors,
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn import_opnsense(
    caller: Caller,
    api: State<Arc<Api>>,
    Body(request): Body<OpnsenseRequest>,
) -> ApiResult<OpnsenseImport> {
    let wants_window = request.commit_confirm;
    let Enveloped(import, _) = preview_opnsense(api.clone(), Body(request)).await?;
    management::cluster::backup::local::before_import(&api.member()?.context).await?;
    let store = configuration(&api)?;
    let actor = Actor::from(&caller);
    let has_window = wants_window && !import.changes.is_empty();
    if has_window {
        store
            .arm(ArmRequest { description: COMMENT.to_owned(), ..ArmRequest::default() }, &actor)
            .await?;
    }
    let changes = import
        .changes
        .iter()
        .map(|(path, value)| SetRequest { path: path.clone(), value: value.clone() })
        .collect();
    let applied =
        store.apply_values(&ApplyRequest { changes, comment: COMMENT.to_owned() }, &actor).await;
    let is_refused =
        matches!(applied, Err(api::ApiError::Invalid { .. } | api::ApiError::Denied { .. }));
    if has_window && is_refused {
        // Nothing has changed, and an open window would roll back the operator's next change.
        store.confirm_pending(&actor).await?;
    }
    let (_, meta) = applied?;
    Ok(Enveloped(OpnsenseImport { commit_confirm_started: has_window, ..import }, meta))
}

pub(crate) fn routes() -> Routes {
    routes![preview_opnsense, import_opnsense].layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
}
