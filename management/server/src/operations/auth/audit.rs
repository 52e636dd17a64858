//! The audit log.

use crate::http::extract::{ApiResult, Enveloped, Read, check_limit};
use crate::http::routes::{Routes, routes};
use api::types::{AuditList, AuditQuery, Envelope};
use axum::extract::State;
use management::auth::caller::Meta;
use management::service::Api;
use management::{audit, scan};
use std::sync::Arc;

/// List audit records
///
/// Newest first. Each kind of record has its own size limit and retention period.
#[utoipa::path(
    get, path = "/api/v1/auth/audit", tag = "auth", params(AuditQuery),
    responses((status = 200, description = "A page of records", body = Envelope<AuditList>)),
    security(("jwt" = ["users:read"])),
)]
pub async fn list_audit(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<AuditQuery>,
) -> ApiResult<AuditList> {
    check_limit(query.limit, AuditQuery::LIMIT_MAX)?;
    let kinds = query.kinds()?;
    let limit = usize::try_from(query.limit()).unwrap_or(usize::MAX);
    let state = api.read(level).await?;
    let meta = Meta::at(state.applied());
    let is_filtered = query.kind.is_some();
    let page = move || audit::page(&state, &kinds, query.before.as_deref(), limit);
    // A filter may have to parse all records that are not stored by kind.
    let audit = if is_filtered { scan(page).await? } else { page() };
    // Only a full page can be followed by another.
    let next = if audit.len() == limit { audit.last().map(|entry| entry.id.clone()) } else { None };
    Ok(Enveloped(AuditList { count: audit.len(), audit, next }, meta))
}

pub(crate) fn routes() -> Routes {
    routes![list_audit]
}
