//! Parsing and validation of request fields from JSON, URL-encoded and multipart bodies.

use super::DialectError;
use api::ApiError;
use api::types::{FieldError, parse_timestamp};
use axum::body::Bytes;
use axum::extract::{Form, FromRequest, Query, Request};
use axum::http::{StatusCode, Uri, header};
use axum::response::IntoResponse as _;
use model::UnixMs;
use serde_json::Value;
use std::collections::BTreeMap;

/// Maximum length of a text field, which is the limit of a RADIUS attribute (RFC 2865 §5).
const TEXT_OCTETS_MAX: usize = 253;

/// The fields of a body, or of a query.
#[derive(Debug, Default)]
pub(crate) struct Fields {
    texts: BTreeMap<String, String>,
    /// Name and content of the uploaded file, if any.
    pub(super) file: Option<(String, Bytes)>,
}

fn bad(detail: impl std::fmt::Display) -> DialectError {
    DialectError::Detail(StatusCode::BAD_REQUEST, detail.to_string())
}

fn multipart_error(error: &multer::Error) -> DialectError {
    bad(format!("Multipart form parse error - {error}"))
}

/// Returns the error for a body that axum rejected with `status`.
fn unreadable(status: StatusCode) -> DialectError {
    let reason = status.canonical_reason().unwrap_or("The body cannot be read");
    DialectError::Detail(status, reason.to_owned())
}

impl Fields {
    /// Returns the fields of a URI's query.
    pub(super) fn of_query(uri: &Uri) -> Self {
        let texts = match Query::<Vec<(String, String)>>::try_from_uri(uri) {
            Ok(Query(pairs)) => pairs.into_iter().collect(),
            Err(_) => BTreeMap::new(),
        };
        Self { texts, file: None }
    }

    /// Returns a field's value. An empty value counts as absent, because FreeRADIUS sends missing attributes as empty
    /// strings.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.texts.get(name).map(String::as_str).filter(|text| !text.is_empty())
    }

    fn of_json(body: &[u8]) -> Result<Self, DialectError> {
        let object: BTreeMap<String, Value> =
            serde_json::from_slice(body).map_err(|e| bad(format!("JSON parse error - {e}")))?;
        let mut texts = BTreeMap::new();
        let mut errors = Vec::new();
        for (name, value) in object {
            let text = match value {
                Value::String(text) => text,
                Value::Number(number) => number.to_string(),
                Value::Bool(is) => is.to_string(),
                Value::Null => continue,
                Value::Array(_) | Value::Object(_) => {
                    errors.push(FieldError::new(name, "Not a valid string."));
                    continue;
                }
            };
            texts.insert(name, text);
        }
        if errors.is_empty() {
            Ok(Self { texts, file: None })
        } else {
            Err(DialectError::Fields(errors))
        }
    }

    async fn of_multipart(kind: &str, body: Bytes) -> Result<Self, DialectError> {
        let boundary = multer::parse_boundary(kind).map_err(|e| multipart_error(&e))?;
        let whole = futures::stream::iter([Ok::<_, !>(body)]);
        let mut parts = multer::Multipart::new(whole, boundary);
        let mut fields = Self::default();
        while let Some(part) = parts.next_field().await.map_err(|e| multipart_error(&e))? {
            let Some(name) = part.name().map(str::to_owned) else { continue };
            let file = part.file_name().map(str::to_owned);
            let bytes = part.bytes().await.map_err(|e| multipart_error(&e))?;
            fields.texts.insert(name, String::from_utf8_lossy(&bytes).into_owned());
            // Keep the raw bytes; the CSV reader detects the encoding.
            if let Some(file) = file {
                fields.file = Some((file, bytes));
            }
        }
        Ok(fields)
    }
}

impl<S: Send + Sync> FromRequest<S> for Fields {
    type Rejection = DialectError;

    async fn from_request(request: Request, state: &S) -> Result<Self, DialectError> {
        let kind = request.headers().get(header::CONTENT_TYPE).and_then(|v| v.to_str().ok());
        let kind = kind.unwrap_or_default().to_owned();
        let essence = kind.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        if essence == "application/x-www-form-urlencoded" {
            let form = Form::<Vec<(String, String)>>::from_request(request, state).await;
            let Form(pairs) = form.map_err(|e| unreadable(e.into_response().status()))?;
            return Ok(Self { texts: pairs.into_iter().collect(), file: None });
        }
        let body = Bytes::from_request(request, state).await;
        let body = body.map_err(|e| unreadable(e.into_response().status()))?;
        if body.is_empty() {
            return Ok(Self::default());
        }
        match essence.as_str() {
            "application/json" => Self::of_json(&body),
            "multipart/form-data" => Self::of_multipart(&kind, body).await,
            _ => {
                let detail = format!("Unsupported media type \"{essence:.80}\" in request.");
                Err(DialectError::Detail(StatusCode::UNSUPPORTED_MEDIA_TYPE, detail))
            }
        }
    }
}

/// Reads fields and collects their validation errors.
pub(super) struct Validator<'a> {
    fields: &'a Fields,
    errors: Vec<FieldError>,
}

impl<'a> Validator<'a> {
    pub(super) fn new(fields: &'a Fields) -> Self {
        Self { fields, errors: Vec::new() }
    }

    /// Adds a validation error.
    pub(super) fn reject(&mut self, name: &str, message: impl Into<String>) {
        self.errors.push(FieldError::new(name, message));
    }

    /// Reads an optional text field.
    pub(super) fn text(&mut self, name: &str) -> Option<String> {
        let text = self.fields.get(name)?;
        if text.len() > TEXT_OCTETS_MAX {
            let max = format!("Ensure this field has no more than {TEXT_OCTETS_MAX} characters.");
            self.reject(name, max);
            return None;
        }
        if text.contains(char::is_control) {
            self.reject(name, "Control characters are not allowed.");
            return None;
        }
        Some(text.to_owned())
    }

    /// Reads a required text field; returns an empty string if it is missing.
    pub(super) fn required(&mut self, name: &str) -> String {
        if self.fields.get(name).is_none() {
            let is_present = self.fields.texts.contains_key(name);
            let what = if is_present { "may not be blank" } else { "is required" };
            self.reject(name, format!("This field {what}."));
        }
        self.text(name).unwrap_or_default()
    }

    /// Reads a non-negative integer.
    pub(super) fn number(&mut self, name: &str) -> Option<u64> {
        let number = self.fields.get(name)?.trim().parse().ok();
        if number.is_none() {
            self.reject(name, "A valid integer is required.");
        }
        number
    }

    /// Reads a timestamp.
    pub(super) fn time(&mut self, name: &str) -> Option<UnixMs> {
        let at = parse_timestamp(self.fields.get(name)?);
        if at.is_none() {
            self.reject(name, "Datetime has wrong format: use ISO 8601.");
        }
        at
    }

    /// Returns `value` if there were no errors.
    pub(super) fn done<T>(self, value: T) -> Result<T, DialectError> {
        if self.errors.is_empty() {
            Ok(value)
        } else {
            Err(ApiError::Invalid { errors: self.errors }.into())
        }
    }
}
