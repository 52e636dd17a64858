//! The audit log.

use crate::http::extract::{ApiResult, Enveloped, Read, check_limit};
use crate::http::routes::{Routes, routes};
use api::types::{AuditList, AuditQuery, Envelope};
use axum::extract::State;
use management::audit;
use management::caller::Meta;
use management::service::Api;
use std::sync::Arc;

/// List audit records
///
/// Newest first. The last 10,000 records are kept.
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
    let state = api.read(level).await?;
    let audit = audit::page(&state, &query);
    let full = u32::try_from(audit.len()).is_ok_and(|n| n >= query.limit());
    let next = audit.last().filter(|_| full).map(|entry| entry.id.clone());
    Ok(Enveloped(AuditList { count: audit.len(), audit, next }, Meta::at(state.applied())))
}

pub(crate) fn routes() -> Routes {
    routes![list_audit]
}
