//! Identity providers. The two steps of a login have the same form as in the native API.

use super::forms::text;
use super::rows::{Style, Table, copied, plain_name, shown};
use crate::http::router::App;
use crate::http::routes::get;
use crate::operations::auth::oauth;
use axum::Router;
use serde_json::json;

const SAME: [&str; 9] = [
    "client_id",
    "auth_url",
    "token_url",
    "userinfo_url",
    "scopes",
    "enabled",
    "issuer",
    "roles",
    "username_claim",
];

static PROVIDERS: Table = Table {
    kind: &oauth::PROVIDERS,
    style: Style::Data,
    row: |one| {
        shown(one, &SAME, json!({ "name": one["id"], "provider_type": one["provider_type"] }))
    },
    object: |form, current, _| {
        let mut object = copied(form, &["client_secret"], copied(form, &SAME, current));
        if form.contains_key("name") {
            object["id"] = json!(plain_name(&text(form, "name")));
        }
        if form.contains_key("provider_type") {
            object["provider_type"] = json!(
                Some(text(form, "provider_type").to_lowercase())
                    .filter(|kind| kind == "google" || kind == "github")
            );
        }
        Ok(object)
    },
};

pub(super) fn routes() -> Router<App> {
    PROVIDERS
        .routes()
        .route("/api/v1/auth/oauth/{provider}/authorize", get(oauth::oauth_authorize))
        .route("/api/v1/auth/oauth/{provider}/callback", get(oauth::oauth_callback))
}
