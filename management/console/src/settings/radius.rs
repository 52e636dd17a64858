//! The test login on the RADIUS page.

use crate::client::User;
use crate::form::FormData;
use api::Permission;
use api::types::trace::{RadiusTest, RadiusTestOutcome, RadiusTestRequest};
use axum::http::Method;
use serde_json::Value;

pub(super) struct TestLogin {
    /// The authentication servers, as options.
    pub(super) servers: Vec<(String, String)>,
    /// Whether there are servers that PPPoE logins do not use.
    pub(super) is_unused: bool,
    pub(super) form: FormData,
    pub(super) result: Option<RadiusTest>,
    pub(super) denied: Option<String>,
}

impl TestLogin {
    pub(super) fn of(user: &User, tree: &Value) -> Self {
        let servers = tree["radius"]["authentication"]["servers"].as_object().into_iter().flatten();
        let servers: Vec<_> = servers.map(|(name, _)| (name.clone(), name.clone())).collect();
        let is_local_login = tree["radius"]["login"].as_str().is_none_or(|login| login == "local");
        let is_unused = !servers.is_empty() && is_local_login;
        let denied = user.missing_permission(Permission::RadiusWrite);
        Self { servers, is_unused, form: FormData::default(), result: None, denied }
    }

    pub(super) async fn run(&mut self, user: &User, form: FormData) {
        let request = RadiusTestRequest {
            server: form.given("server"),
            username: form.text("username").to_owned(),
            password: form.secret("password").unwrap_or_default(),
        };
        match user.send(Method::POST, "/api/v1/radius/test", Some(&request)).await {
            Ok(result) => {
                self.form = form;
                self.result = Some(result);
            }
            Err(refused) => {
                self.form = form.refused(&refused);
                self.result = None;
            }
        }
    }

    /// Returns the CSS class of the result.
    pub(super) fn class(&self) -> &'static str {
        match self.result.as_ref().map(|result| result.outcome) {
            Some(RadiusTestOutcome::Accepted) => "good",
            Some(RadiusTestOutcome::Rejected) => "warn",
            Some(RadiusTestOutcome::NoResponse) | None => "bad",
        }
    }
}
