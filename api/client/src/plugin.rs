//! The built-in plugins.

use super::{Answer, Call, Client, ClientError};
use api::types::plugin::{Plugin, PluginList, PluginLog, PluginToggle};
use reqwest::Method;

impl Client {
    /// `GET /api/v1/plugins`.
    pub async fn plugins(&self) -> Result<Answer<PluginList>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "plugins"])).await
    }

    /// `POST /api/v1/plugins/toggle`.
    pub async fn toggle_plugin(
        &self,
        request: &PluginToggle,
    ) -> Result<Answer<Plugin>, ClientError> {
        self.enveloped(Call::new(Method::POST, &["api", "v1", "plugins", "toggle"]).json(request))
            .await
    }

    /// `GET /api/v1/plugins/{name}/logs`.
    pub async fn plugin_log(&self, name: &str) -> Result<Answer<PluginLog>, ClientError> {
        self.enveloped(Call::new(Method::GET, &["api", "v1", "plugins", name, "logs"])).await
    }
}
