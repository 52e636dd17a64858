//! Identity providers. The two steps of a login have the same form as in the native API.

use super::AifwResult;
use super::forms::{Form, text};
use super::rows::{Style, Table, copied, plain_name, shown};
use crate::http::router::App;
use crate::http::routes::get;
use crate::operations::auth::oauth;
use axum::Router;
use serde_json::{Value, json};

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

static PROVIDERS: Table = Table { kind: &oauth::PROVIDERS, style: Style::Data, row, object };

fn row(one: &Value) -> Value {
    shown(one, &SAME, json!({ "name": one["id"], "provider_type": one["provider_type"] }))
}

fn object(form: &Form, current: Value, _: &raft_store::State) -> AifwResult<Value> {
    let object = copied(form, &SAME, current);
    let mut object = copied(form, &["client_secret"], object);
    if form.contains_key("name") {
        object["id"] = json!(plain_name(&text(form, "name")));
    }
    if form.contains_key("provider_type") {
        object["provider_type"] = match text(form, "provider_type").to_lowercase().as_str() {
            kind @ ("google" | "github") => json!(kind),
            _ => Value::Null,
        };
    }
    Ok(object)
}

pub(super) fn routes() -> Router<App> {
    PROVIDERS
        .routes()
        .route("/api/v1/auth/oauth/{provider}/authorize", get(oauth::oauth_authorize))
        .route("/api/v1/auth/oauth/{provider}/callback", get(oauth::oauth_callback))
}
