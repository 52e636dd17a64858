//! Streamed responses and their authorization. A stream ends within a second after its user logs out, is disabled or
//! loses the permission.

use crate::http::router::Shared;
use crate::operations::auth::credentials;
use api::ApiError;
use api::Permission;
use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use futures::{Stream, StreamExt as _, stream};
use management::auth::caller::CredentialRef;
use management::service::Api;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// Interval at which an open stream's authorization is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Silence after which a stream of lines sends an empty one.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// Returns a response with one JSON object on each line.
pub(crate) fn json_lines(items: impl Stream<Item = impl Serialize> + Send + 'static) -> Response {
    let lines = items.map(|item| serde_json::to_string(&item)).boxed();
    let lines = stream::unfold(lines, async |mut lines| {
        let line = match tokio::time::timeout(KEEPALIVE_INTERVAL, lines.next()).await {
            Ok(Some(line)) => line,
            Ok(None) => return None,
            Err(_elapsed) => Ok(String::new()),
        };
        Some((line.map(|line| line + "\n"), lines))
    });
    ([(header::CONTENT_TYPE, api::JSON_LINES)], Body::from_stream(lines)).into_response()
}

/// The credential and the permission that authorize a stream.
#[derive(Clone, Debug)]
pub(crate) struct StreamGrant {
    pub(crate) credential_ref: CredentialRef,
    pub(crate) needs: Option<Permission>,
    pub(crate) username: String,
}

impl StreamGrant {
    /// Waits until the authorization is revoked.
    pub(crate) async fn revoked(self, api: Arc<Api>) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let is_authorized = match credentials::stream_permissions(&api, &self.credential_ref) {
                Ok(permissions) => self.needs.is_none_or(|needs| permissions.contains(needs)),
                Err(_) => false,
            };
            if !is_authorized {
                tracing::info!(
                    event = "TANDEM-STREAM-ENDED",
                    user = self.username,
                    "stream closed: its authorization was revoked"
                );
                return;
            }
        }
    }

    /// Ends a streaming response body when the authorization is revoked.
    pub(crate) fn limit(self, response: Response, api: Arc<Api>) -> Response {
        if response.status() != StatusCode::OK {
            return response;
        }
        let (parts, body) = response.into_parts();
        let body = body.into_data_stream().take_until(Box::pin(self.revoked(api)));
        Response::from_parts(parts, Body::from_stream(body))
    }
}

impl Shared {
    /// Acquires a stream slot, which must be held while the stream is open.
    pub(crate) fn stream_slot(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let slot = self.streams.clone().try_acquire_owned();
        slot.map_err(|_| ApiError::Overloaded { retry_after_s: 5 })
    }
}
