//! API errors and their mapping to HTTP status codes and stable error codes.

use crate::types::{ErrorBody, ErrorStatus, FieldError};
use axum_core::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use serde::{Deserialize, Serialize};
use status::service::install_advice;

/// `Retry-After` for a node that is starting or stopping, in seconds.
const RETRY_SOON_S: u64 = 1;

/// Error of an API operation.
///
/// It is serialisable, so that a node that forwards a write to the leader can return the leader's error unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum ApiError {
    /// The credential is missing, malformed, expired or has an invalid signature.
    #[error("Could not validate credentials")]
    Unauthorized,
    /// Wrong username or password; deliberately does not reveal which.
    #[error("Incorrect username or password")]
    BadCredentials,
    /// The 2FA code is wrong or already used.
    #[error("Incorrect code")]
    BadCode,
    /// The caller lacks the permission of the operation. Clients compare the message, so it cannot name the permission.
    #[error("Admin role required")]
    Forbidden {
        /// The missing permission; `None` if no permission allows the operation.
        permission: Option<String>,
    },
    /// The caller may use the operation, but not with these arguments.
    #[error("{message}")]
    Denied {
        /// The reason.
        message: String,
    },
    /// Too many failed logins.
    #[error("Too many failed logins, try again in {retry_after_s} s")]
    LockedOut {
        /// Seconds until the next attempt is accepted.
        retry_after_s: u64,
    },
    /// The object named in the path or body does not exist.
    #[error("{what} not found")]
    NotFound {
        /// The object, such as `subscriber 42`.
        what: String,
    },
    /// No such path in this API.
    #[error("No such path")]
    NoSuchPath,
    /// The path exists but does not support this method.
    #[error("Method not allowed")]
    MethodNotAllowed,
    /// The path, query or JSON body cannot be parsed.
    #[error("{message}")]
    BadRequest {
        /// The parse error.
        message: String,
    },
    /// The body is not declared as JSON.
    #[error("The body must be application/json")]
    UnsupportedMediaType,
    /// The body is longer than the endpoint accepts.
    #[error("The body is too large")]
    TooLarge,
    /// The request would grow an object beyond its size limit.
    #[error("{message}")]
    Oversized {
        /// The resulting size and the limit.
        message: String,
    },
    /// The body did not arrive in time.
    #[error("The body did not arrive in time")]
    TooSlow,
    /// The body is well-formed but fails validation.
    #[error("{}", invalid_text(.errors))]
    Invalid {
        /// All validation errors.
        errors: Vec<FieldError>,
    },
    /// The request conflicts with the current state.
    #[error("{message}")]
    Conflict {
        /// Description of the conflict.
        message: String,
    },
    /// `If-Match` does not match the current version (RFC 9110 §13.1.1).
    #[error("{message}")]
    PreconditionFailed {
        /// Description of the current version.
        message: String,
    },
    /// A feature of a dialect that Tandem does not implement.
    #[error("{what} is not provided")]
    NotProvided {
        /// The feature, such as `OAuth`.
        what: String,
    },
    /// This node already belongs to a cluster.
    #[error("This node already belongs to a cluster")]
    AlreadyInitialised,
    /// The target node is not eligible to take over.
    #[error("{message}")]
    NotEligible {
        /// The node and the reason.
        message: String,
    },
    /// This node is not in a cluster yet.
    #[error("This node belongs to no cluster yet")]
    NotInitialised,
    /// This node is a member but is still starting. Nothing was done, so a retry on any node is safe.
    #[error("This node is starting: {step}")]
    Starting {
        /// The current startup step and its progress.
        step: String,
    },
    /// This node is shutting down. Nothing was done; another node can serve the request.
    #[error("This node is stopping")]
    Stopping,
    /// This node is a member but cannot use its store. Another node can serve the request.
    #[error("This node is out of service: {message}")]
    OutOfService {
        /// The cause and the remedy.
        message: String,
    },
    /// There is no leader or no quorum. Nothing was proposed, so a retry on any node is safe.
    #[error("No leader, try again in {retry_after_s} s")]
    NoLeader {
        /// Seconds after which a leader may have been elected.
        retry_after_s: u64,
    },
    /// A queue is full. Nothing was proposed.
    #[error("Overloaded, try again in {retry_after_s} s")]
    Overloaded {
        /// Seconds to wait before retrying.
        retry_after_s: u64,
    },
    /// The leader's disk accepts no writes. Nothing was done; reads still work.
    #[error(
        "Nothing was done: the disk of the cluster's leader is full or read-only. Free up space or check its kernel log, then try again"
    )]
    DiskFull,
    /// A program that the request needs is not installed on any node that would run it.
    #[error("{program} is not installed: {} on every data node", install_advice(.package))]
    NotInstalled {
        /// The program.
        program: String,
        /// Its Debian package; empty if Debian has none.
        package: String,
    },
    /// A server that the operator has configured is unreachable or refuses the request.
    #[error("{message}")]
    Upstream {
        /// The server and the cause.
        message: String,
    },
    /// The operation timed out. A write may or may not have been applied.
    #[error("The request timed out; the outcome is unknown")]
    Timeout,
    /// An internal error. The cause is logged and not returned.
    #[error("Internal error")]
    Internal {
        /// The cause, for the log.
        cause: String,
    },
}

fn invalid_text(errors: &[FieldError]) -> String {
    match errors {
        [] => "The body is invalid".to_owned(),
        [one] if one.path.is_empty() => one.message.clone(),
        [one] => format!("{}: {}", one.path, one.message),
        [first, rest @ ..] => {
            format!("{}: {} (and {} more)", first.path, first.message, rest.len())
        }
    }
}

impl ApiError {
    /// Creates a [`Self::NotFound`] error.
    pub fn not_found(what: impl Into<String>) -> Self {
        Self::NotFound { what: what.into() }
    }

    /// Creates a [`Self::Conflict`] error.
    pub fn conflict(message: impl Into<String>) -> Self {
        Self::Conflict { message: message.into() }
    }

    /// Creates a [`Self::Invalid`] error for one field.
    pub fn invalid(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self::Invalid { errors: vec![FieldError::new(path, message)] }
    }

    /// Turns the findings of a validation into its result.
    ///
    /// # Errors
    /// [`Self::Invalid`] unless `errors` is empty.
    pub fn check(errors: Vec<FieldError>) -> Result<(), Self> {
        if errors.is_empty() { Ok(()) } else { Err(Self::Invalid { errors }) }
    }

    /// Creates a [`Self::Denied`] error.
    pub fn denied(message: impl Into<String>) -> Self {
        Self::Denied { message: message.into() }
    }

    /// Creates a [`Self::Internal`] error; `cause` is logged and never returned to the caller.
    pub fn internal(cause: impl Into<String>) -> Self {
        Self::Internal { cause: cause.into() }
    }

    /// Returns the HTTP status and the stable error code.
    #[must_use]
    pub fn status_and_code(&self) -> (StatusCode, &'static str) {
        match self {
            Self::Unauthorized => (StatusCode::UNAUTHORIZED, "unauthorized"),
            Self::BadCredentials => (StatusCode::UNAUTHORIZED, "bad_credentials"),
            Self::BadCode => (StatusCode::UNAUTHORIZED, "bad_code"),
            Self::Forbidden { .. } => (StatusCode::FORBIDDEN, "forbidden"),
            Self::Denied { .. } => (StatusCode::FORBIDDEN, "denied"),
            Self::LockedOut { .. } => (StatusCode::TOO_MANY_REQUESTS, "locked_out"),
            Self::NotFound { .. } => (StatusCode::NOT_FOUND, "not_found"),
            Self::NoSuchPath => (StatusCode::NOT_FOUND, "no_such_path"),
            Self::MethodNotAllowed => (StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed"),
            Self::BadRequest { .. } => (StatusCode::BAD_REQUEST, "bad_request"),
            Self::UnsupportedMediaType => {
                (StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported_media_type")
            }
            Self::TooLarge | Self::Oversized { .. } => (StatusCode::PAYLOAD_TOO_LARGE, "too_large"),
            Self::TooSlow => (StatusCode::REQUEST_TIMEOUT, "too_slow"),
            Self::Invalid { .. } => (StatusCode::UNPROCESSABLE_ENTITY, "invalid"),
            Self::Conflict { .. } => (StatusCode::CONFLICT, "conflict"),
            Self::PreconditionFailed { .. } => {
                (StatusCode::PRECONDITION_FAILED, "precondition_failed")
            }
            Self::NotProvided { .. } => (StatusCode::NOT_IMPLEMENTED, "not_provided"),
            Self::AlreadyInitialised => (StatusCode::CONFLICT, "already_initialised"),
            Self::NotEligible { .. } => (StatusCode::CONFLICT, "not_eligible"),
            Self::NotInitialised => (StatusCode::SERVICE_UNAVAILABLE, "not_initialised"),
            Self::Starting { .. } => (StatusCode::SERVICE_UNAVAILABLE, "starting"),
            Self::Stopping => (StatusCode::SERVICE_UNAVAILABLE, "stopping"),
            Self::OutOfService { .. } => (StatusCode::SERVICE_UNAVAILABLE, "out_of_service"),
            Self::NoLeader { .. } => (StatusCode::SERVICE_UNAVAILABLE, "no_leader"),
            Self::Overloaded { .. } => (StatusCode::SERVICE_UNAVAILABLE, "overloaded"),
            Self::DiskFull => (StatusCode::SERVICE_UNAVAILABLE, "disk_full"),
            Self::NotInstalled { .. } => (StatusCode::SERVICE_UNAVAILABLE, "not_installed"),
            Self::Upstream { .. } => (StatusCode::BAD_GATEWAY, "upstream"),
            Self::Timeout => (StatusCode::GATEWAY_TIMEOUT, "timeout"),
            Self::Internal { .. } => (StatusCode::INTERNAL_SERVER_ERROR, "internal"),
        }
    }

    /// Returns the stable error code: `code` in the body, and the label of the error counter.
    #[must_use]
    pub fn label(&self) -> &'static str {
        self.status_and_code().1
    }

    /// Returns the value of the `Retry-After` header in seconds (RFC 9110 §10.2.3).
    #[must_use]
    pub fn retry_after_s(&self) -> Option<u64> {
        match self {
            Self::LockedOut { retry_after_s }
            | Self::NoLeader { retry_after_s }
            | Self::Overloaded { retry_after_s } => Some(*retry_after_s),
            Self::Starting { .. } | Self::Stopping => Some(RETRY_SOON_S),
            Self::Unauthorized
            | Self::BadCredentials
            | Self::BadCode
            | Self::Forbidden { .. }
            | Self::Denied { .. }
            | Self::PreconditionFailed { .. }
            | Self::NotProvided { .. }
            | Self::NotFound { .. }
            | Self::NoSuchPath
            | Self::MethodNotAllowed
            | Self::BadRequest { .. }
            | Self::UnsupportedMediaType
            | Self::TooLarge
            | Self::Oversized { .. }
            | Self::TooSlow
            | Self::Invalid { .. }
            | Self::Conflict { .. }
            | Self::AlreadyInitialised
            | Self::NotEligible { .. }
            | Self::NotInitialised
            | Self::OutOfService { .. }
            | Self::DiskFull
            | Self::NotInstalled { .. }
            | Self::Upstream { .. }
            | Self::Timeout
            | Self::Internal { .. } => None,
        }
    }

    /// Returns the response body.
    #[must_use]
    pub fn body(&self) -> ErrorBody {
        let text = self.to_string();
        let errors = if let Self::Invalid { errors } = self { errors.clone() } else { vec![] };
        let permission =
            if let Self::Forbidden { permission } = self { permission.clone() } else { None };
        ErrorBody {
            status: ErrorStatus::Error,
            message: text.clone(),
            error: text.clone(),
            detail: text,
            code: self.label().to_owned(),
            errors,
            permission,
        }
    }
}

impl From<FieldError> for ApiError {
    fn from(error: FieldError) -> Self {
        Self::Invalid { errors: vec![error] }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        if let Self::Internal { cause } = &self {
            tracing::error!(%cause, "request failed");
        }
        let (status, _) = self.status_and_code();
        let body = serde_json::to_vec(&self.body()).unwrap_or_default();
        let mut response = (status, body).into_response();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if let Some(s) = self.retry_after_s() {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(s));
        }
        if status == StatusCode::UNAUTHORIZED {
            // RFC 9110 §11.6.1: a 401 names the scheme.
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        // Lets a dialect's listener rewrite the error in its own format.
        response.extensions_mut().insert(self);
        response
    }
}
