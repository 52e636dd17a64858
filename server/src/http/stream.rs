//! A stream ends with the right to it: within a second after its user has logged out, was disabled or
//! lost the permission.

use crate::http::router::Shared;
use crate::operations::auth::credentials;
use api::ApiError;
use api::Permission;
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use futures::StreamExt as _;
use management::caller::Hold;
use management::service::Api;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// How often the right to an open stream is looked at.
const LOOK: Duration = Duration::from_secs(1);

/// Why somebody may have a stream.
#[derive(Clone, Debug)]
pub(crate) struct StreamRight {
    pub(crate) hold: Hold,
    pub(crate) needs: Option<Permission>,
    pub(crate) username: String,
}

impl StreamRight {
    /// Comes back when the right is gone.
    pub(crate) async fn lapsed(self, api: Arc<Api>) {
        loop {
            tokio::time::sleep(LOOK).await;
            let may = credentials::stream_permissions(&api, &self.hold);
            if !may.is_ok_and(|may| self.needs.is_none_or(|needs| may.contains(needs))) {
                tracing::info!(
                    event = "TANDEM-STREAM-ENDED",
                    user = self.username,
                    "an open stream was ended: its user may no longer have it"
                );
                return;
            }
        }
    }

    /// Lets a body without end go on only while the right lasts.
    pub(crate) fn limit(self, response: Response, api: Arc<Api>) -> Response {
        if response.status() != StatusCode::OK {
            return response;
        }
        let (parts, body) = response.into_parts();
        let body = body.into_data_stream().take_until(Box::pin(self.lapsed(api)));
        Response::from_parts(parts, Body::from_stream(body))
    }
}

impl Shared {
    /// Room for one more stream; to be held for as long as it is open.
    pub(crate) fn stream_slot(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let slot = self.streams.clone().try_acquire_owned();
        slot.map_err(|_| ApiError::Overloaded { retry_after_s: 5 })
    }
}
