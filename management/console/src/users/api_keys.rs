//! API keys: listing, creation and revocation.

use super::{Permissions, SecretPage, finish};
use crate::client::{Console, RequestError, User};
use crate::form::{FormData, invalid};
use crate::layout::{Layout, html, with_error_status};
use crate::text::{duration, plural, url_encode};
use api::types::zone::end_of_day;
use api::types::{ApiKeyCreated, ApiKeyInfo, ApiKeyRequest, Deleted};
use api::{Permission, PermissionSet};
use askama::Template;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};
use model::UnixMs;

const DAY_S: u64 = 86_400;
/// Age in seconds at which a key is flagged, because former staff may still have it.
const OLD_S: u64 = 365 * DAY_S;

/// Table row for a key.
pub(super) struct Key {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) owner: String,
    pub(super) prefix: String,
    pub(super) permissions: String,
    pub(super) age: String,
    /// Warning if the key is old or expired.
    pub(super) remark: &'static str,
    pub(super) expires: String,
    pub(super) used: String,
}

fn remark(key: &ApiKeyInfo, now: UnixMs) -> &'static str {
    let now = now.as_secs();
    if key.expires_at.is_some_and(|at| at <= now) {
        "expired"
    } else if now.saturating_sub(key.created_at) > OLD_S {
        "over a year old"
    } else {
        ""
    }
}

impl Key {
    pub(super) fn of(key: ApiKeyInfo, layout: &Layout) -> Self {
        let permissions =
            key.all_permissions().map(|given| plural(given.iter().count() as u64, "permission"));
        Self {
            remark: remark(&key, layout.clock.now),
            permissions: permissions.unwrap_or_else(|| format!("same as {}", key.owner)),
            age: duration(layout.clock.now.as_secs().saturating_sub(key.created_at)),
            expires: key.expires_at.map_or_else(|| "never".to_owned(), |at| layout.clock.when(at)),
            used: key
                .last_used_at
                .map_or_else(|| "no use recorded".to_owned(), |at| layout.clock.when(at)),
            id: key.id,
            name: key.name,
            owner: key.owner,
            prefix: key.prefix,
        }
    }
}

const SCOPES: &[(&str, &str)] =
    &[("some", "Only those selected below"), ("all", "All my permissions")];

#[derive(Template)]
#[template(path = "users/api_key.html")]
struct Page {
    layout: Layout,
    form: FormData,
    permissions: Permissions,
    denied: Option<String>,
}

async fn page(user: &User, form: FormData) -> Result<Page, RequestError> {
    let given = PermissionSet::parse(&form.all("permissions")).unwrap_or_default();
    Ok(Page {
        layout: Layout::of(user, "/people", "New API key").await,
        form,
        permissions: Permissions::of(given, user),
        denied: user.missing_permission(Permission::UsersWrite),
    })
}

async fn show_new(user: User) -> Result<Response, RequestError> {
    Ok(html(&page(&user, FormData::default()).await?))
}

/// Builds the API request. A key expires at the end of its last day, in the site's time zone.
fn request(form: &FormData, own: PermissionSet, zone: &str) -> Result<ApiKeyRequest, RequestError> {
    let end = form.given("until").map(|day| end_of_day(zone, &day));
    let expires_at = match end {
        Some(Some(end)) => Some(end.as_secs()),
        Some(None) => return Err(invalid("until", "must be a date such as 2027-12-31")),
        None => None,
    };
    let ticked = form.all("permissions");
    if ticked.is_empty() && !form.has("scope", "all") {
        return Err(invalid("scope", "needs at least one permission below"));
    }
    let permissions = if form.has("scope", "all") { own.names() } else { ticked };
    Ok(ApiKeyRequest { name: form.text("name").to_owned(), permissions, expires_at })
}

async fn create(user: &User, form: &FormData) -> Result<ApiKeyCreated, RequestError> {
    let request = request(form, user.permissions(), user.clock().await.zone())?;
    user.send(Method::POST, "/api/v1/auth/api-keys", Some(&request)).await
}

async fn add(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    match create(&user, &form).await {
        Ok(created) => {
            let title = format!("API key {}", created.name);
            let about = "Clients send it in the header Authorization: ApiKey.";
            SecretPage::show(&user, title, about, created.key).await
        }
        Err(refused) => {
            Ok(with_error_status(&refused, &page(&user, form.refused(&refused)).await?))
        }
    }
}

async fn remove(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    let path = format!("/api/v1/auth/api-keys/{}", url_encode(form.text("id")));
    let done = user.send::<Deleted>(Method::DELETE, &path, None::<&()>).await;
    finish(&user, "keys", FormData::default(), done).await
}

pub(super) fn routes() -> Router<Console> {
    Router::new()
        .route("/people/keys/add", get(show_new).post(add))
        .route("/people/keys/remove", post(remove))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(scope: &str, until: &str, ticked: &str) -> FormData {
        let fields = [("name", "ci"), ("scope", scope), ("until", until), ("permissions", ticked)];
        let fields = fields.map(|(name, value)| (name, value.to_owned()));
        if ticked.is_empty() {
            let [name, scope, until, _] = fields;
            return FormData::from([name, scope, until]);
        }
        FormData::from(fields)
    }

    #[test]
    fn a_key_gets_the_selected_permissions_and_expires_after_its_last_day() {
        let own = PermissionSet::from_iter([Permission::UsersWrite]);
        let parse =
            |scope, until, ticked| request(&form(scope, until, ticked), own, "Europe/Berlin");
        let some = parse("some", "2026-12-24", "subscribers:read").unwrap();
        assert_eq!(some.permissions, ["subscribers:read"]);
        // 2026-12-25 00:00 in Berlin.
        assert_eq!(some.expires_at, Some(1_798_153_200));
        assert_eq!(parse("all", "", "").unwrap().permissions, ["users:write"]);
        let nothing = parse("some", "", "").unwrap_err();
        assert_eq!(nothing.body.errors[0].path, "scope");
        assert_eq!(parse("all", "soon", "").unwrap_err().body.errors[0].path, "until");
    }

    #[test]
    fn a_key_expires_with_its_last_day_when_the_clocks_change() {
        for (zone, day, end) in [
            ("Europe/Berlin", "2026-03-29", "2026-03-29T22:00:00Z"),
            ("Europe/Berlin", "2026-10-25", "2026-10-25T23:00:00Z"),
            // Chile skips the midnight between these two days.
            ("America/Santiago", "2026-09-05", "2026-09-06T04:00:00Z"),
            ("America/Santiago", "2026-09-06", "2026-09-07T03:00:00Z"),
        ] {
            let expires_at =
                request(&form("all", day, ""), PermissionSet::NONE, zone).unwrap().expires_at;
            let end = api::types::parse_timestamp(end).unwrap();
            assert_eq!(expires_at, Some(end.as_secs()), "{day} in {zone}");
        }
    }

    #[test]
    fn old_and_expired_keys_are_flagged() {
        let key = |created_at, expires_at| ApiKeyInfo {
            id: String::new(),
            name: String::new(),
            prefix: String::new(),
            owner: String::new(),
            permissions: None,
            more_permissions: PermissionSet::NONE,
            created_at,
            expires_at,
            last_used_at: None,
            revision: model::Revision(1),
        };
        let now = UnixMs(OLD_S * 2000);
        assert_eq!(remark(&key(OLD_S * 2 - 5, None), now), "");
        assert_eq!(remark(&key(0, None), now), "over a year old");
        assert_eq!(remark(&key(0, Some(5)), now), "expired");
    }
}
