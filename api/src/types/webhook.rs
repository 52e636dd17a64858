//! Webhooks: events posted to a URL.

use super::event::{EventId, EventKind, SubscriberEvent};
use model::{Revision, Secret};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Body of `POST /api/v1/webhooks`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct WebhookRequest {
    /// Target URL, `http` or `https`.
    #[schema(example = "https://crm.example.net/tandem", max_length = 2048)]
    pub url: String,
    /// Event types to deliver.
    #[schema(value_type = Vec<EventKind>, example = json!(["session.up", "session.down"]))]
    pub events: Vec<EventKind>,
    /// Signing secret; generated if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, min_length = 16, max_length = 256)]
    pub secret: Option<Secret>,
}

/// A newly created webhook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WebhookCreated {
    /// Webhook ID: eight hexadecimal digits.
    #[schema(example = "a1b2c3d4")]
    pub id: String,
    /// Target URL.
    pub url: String,
    /// Event types to deliver.
    pub events: Vec<EventKind>,
    /// Signing secret. Shown only once.
    #[schema(value_type = String)]
    pub secret: Secret,
}

/// A webhook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Webhook {
    /// Webhook ID: eight hexadecimal digits.
    #[schema(example = "a1b2c3d4")]
    pub id: String,
    /// Target URL.
    pub url: String,
    /// Event types to deliver.
    pub events: Vec<EventKind>,
    /// User who created the webhook.
    pub created_by: String,
    /// Creation time (Unix seconds).
    pub created_at: u64,
    /// All events up to this position were delivered or abandoned. May lag by up to a second.
    #[schema(value_type = String)]
    pub cursor: EventId,
    /// Present while deliveries fail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing: Option<WebhookFailing>,
    /// Number of retained dead letters.
    pub dead_letters: usize,
    /// Version for `If-Match`.
    #[serde(default)]
    #[schema(value_type = u64)]
    pub revision: Revision,
}

/// Details of a webhook's current delivery failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WebhookFailing {
    /// Start of the failure (Unix seconds).
    pub since: u64,
    /// The first error.
    pub error: String,
}

/// All webhooks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WebhookList {
    /// Entries, sorted by ID.
    pub webhooks: Vec<Webhook>,
    /// Number of entries.
    pub count: usize,
}

/// Response to a deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WebhookDeleted {
    /// Unique ID.
    pub id: String,
}

/// A dead letter: an event that its receiver has refused, or a range of events that were lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeadLetter {
    /// Dead letter ID, for deletion and pagination.
    pub id: String,
    /// Webhook ID.
    pub webhook: String,
    /// Time when the delivery was abandoned (Unix seconds).
    pub at: u64,
    /// Number of attempts.
    pub attempts: u32,
    /// The last error.
    pub error: String,
    /// The event; absent when events were lost before they could be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<SubscriberEvent>,
}

/// A page of dead letters, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeadLetterList {
    /// Entries, newest first.
    pub dead_letters: Vec<DeadLetter>,
    /// Number of entries on this page.
    pub count: usize,
    /// Cursor for the next page; pass it as `before`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Dead letter query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct DeadLetterQuery {
    /// Maximum number of entries, 1 to 100; default 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 100)]
    pub limit: Option<u32>,
    /// Return only older entries; use `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
}

impl DeadLetterQuery {
    /// Default page size.
    pub const LIMIT_DEFAULT: u32 = 50;
    /// Maximum page size.
    pub const LIMIT_MAX: u32 = 100;
}
