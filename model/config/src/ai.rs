//! Classification of intrusion alerts by a language model.

use super::problems::Problems;
use crate::{FieldError, Section};
use model::{Permission, Secret};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 9,
    // The provider receives subscribers' addresses.
    permissions: &[Permission::SettingsWrite],
    errors: |config, _| config.ai.errors(),
    ..Section::new("ai")
}];

/// Classification of intrusion alerts by a language model. Its verdicts are advice, and ban nobody.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AiConfig {
    /// Whether alerts, with their IP addresses, are sent to the active provider.
    pub enabled: bool,
    /// The name of the provider in use.
    #[schema(max_length = 63)]
    pub active_provider: String,
    /// Servers with OpenAI's chat completions API, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub providers: BTreeMap<String, AiProviderConfig>,
}

/// A server with OpenAI's chat completions API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AiProviderConfig {
    /// The URL to which `/chat/completions` is appended.
    #[schema(pattern = "^https?://", max_length = 255, example = "http://192.0.2.9:11434/v1")]
    pub endpoint: String,
    /// The API key, which needs an https endpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 1, max_length = 512)]
    pub api_key: Option<Secret>,
    /// The model's name.
    #[schema(max_length = 255)]
    pub model: String,
}

impl AiProviderConfig {
    /// Returns what is wrong with the endpoint, if anything.
    #[must_use]
    pub fn endpoint_problem(&self) -> Option<&'static str> {
        if self.api_key.is_some() && !super::is_secure_url(&self.endpoint) {
            Some("must be an https URL, because there is an API key")
        } else if url::Url::parse(&self.endpoint).is_err() {
            Some("is not a URL")
        } else {
            None
        }
    }
}

impl AiConfig {
    /// Returns the provider in use, while enabled.
    #[must_use]
    pub fn active(&self) -> Option<&AiProviderConfig> {
        if self.enabled { self.providers.get(&self.active_provider) } else { None }
    }

    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut problems = Problems::new("ai");
        problems.names("providers", &self.providers, 8);
        let is_usable = !self.enabled || self.active().is_some_and(|one| !one.model.is_empty());
        problems.require(
            is_usable,
            &["active_provider"],
            "must name one of ai.providers that has a model",
        );
        for (name, provider) in &self.providers {
            if let Some(why) = provider.endpoint_problem() {
                problems.reject(&["providers", name, "endpoint"], why);
            }
        }
        problems.into_errors()
    }
}
