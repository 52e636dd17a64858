//! Small sections about the cluster as a whole: its name and time zone, webhook delivery, and the archive.

use crate::zone::is_zone;
use crate::{FieldError, Section};
use model::Permission;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[
    Section { errors: |config, _| zone_errors(&config.system), ..Section::new("system") },
    Section { permissions: &[Permission::SettingsWrite], ..Section::new("system.banner") },
    Section {
        level: 8,
        permissions: &[Permission::SettingsWrite],
        ..Section::new("system.timezone")
    },
    Section::new("webhooks"),
    Section::new("archive"),
];

/// System identification and time zone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SystemConfig {
    /// Name of the site or service.
    #[schema(max_length = 63)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Physical location.
    #[schema(max_length = 255)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub location: String,
    /// Contact person or address.
    #[schema(max_length = 255)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub contact: String,
    /// Time zone for schedules, daily usage and address lookups, such as `Europe/Berlin`. If empty, it is UTC, and a lookup must name its zone.
    #[schema(max_length = 63, example = "Europe/Berlin")]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub timezone: String,
    /// Login banner.
    #[schema(max_length = 4096)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub banner: String,
}

/// Webhook delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct WebhooksConfig {
    /// Number of refusals (status 400, 409, 413 or 422) after which an event is given up. After any other failure it waits.
    #[schema(minimum = 1, maximum = 100)]
    pub attempts: u32,
}

impl Default for WebhooksConfig {
    fn default() -> Self {
        Self { attempts: 10 }
    }
}

/// Archive of previous configurations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ArchiveConfig {
    /// Number of versions kept; a commit beyond that drops the oldest.
    #[schema(minimum = 1, maximum = 50)]
    pub versions: u32,
}

impl Default for ArchiveConfig {
    fn default() -> Self {
        Self { versions: 50 }
    }
}

fn zone_errors(system: &SystemConfig) -> Vec<FieldError> {
    if is_zone(&system.timezone) {
        return Vec::new();
    }
    vec![FieldError::new("system.timezone", "is not a time zone such as Europe/Berlin")]
}
