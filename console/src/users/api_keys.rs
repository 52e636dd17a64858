//! API keys: with what other programs come, and which of them are old.

use super::{Once, Permissions, after};
use crate::client::{Console, Refused, User};
use crate::form::{Sent, invalid};
use crate::layout::{Frame, again, html};
use crate::text::{ago, encoded, things};
use api::types::zone::parse_time;
use api::types::{ApiKeyCreated, ApiKeyInfo, ApiKeyRequest, Deleted};
use api::{Permission, PermissionSet};
use askama::Template;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};
use model::UnixMs;

const DAY_S: u64 = 86_400;
/// Whoever has left since may still have an older key, in seconds.
const OLD_S: u64 = 365 * DAY_S;

/// A key in the list.
pub(super) struct Key {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) owner: String,
    pub(super) prefix: String,
    pub(super) may: String,
    pub(super) age: String,
    /// What is to be said of its age.
    pub(super) remark: &'static str,
    pub(super) expires: String,
    pub(super) used: String,
}

fn remark(key: &ApiKeyInfo, now: UnixMs) -> &'static str {
    let now = now.as_secs();
    if key.expires_at.is_some_and(|at| at <= now) {
        "has expired"
    } else if now.saturating_sub(key.created_at) > OLD_S {
        "old: still needed?"
    } else {
        ""
    }
}

impl Key {
    pub(super) fn of(key: ApiKeyInfo, frame: &Frame) -> Self {
        let may = key.permissions.map(|given| things(given.iter().count() as u64, "permission"));
        Self {
            remark: remark(&key, frame.clock.now),
            may: may.unwrap_or_else(|| format!("all that {} may", key.owner)),
            age: ago(frame.clock.now.as_secs().saturating_sub(key.created_at)),
            expires: key.expires_at.map_or_else(|| "never".to_owned(), |at| frame.clock.when(at)),
            used: key.last_used_at.map_or_else(|| "not seen".to_owned(), |at| frame.clock.when(at)),
            id: key.id,
            name: key.name,
            owner: key.owner,
            prefix: key.prefix,
        }
    }
}

const SCOPES: &[(&str, &str)] =
    &[("some", "Only what is ticked below"), ("all", "Everything that I may do")];

#[derive(Template)]
#[template(path = "users/api_key.html")]
struct Page {
    frame: Frame,
    form: Sent,
    permissions: Permissions,
    keeps: Option<String>,
}

async fn page(user: &User, form: Sent) -> Result<Page, Refused> {
    let given = PermissionSet::parse(&form.all("permissions")).unwrap_or_default();
    Ok(Page {
        frame: Frame::of(user, "/people", "New key").await,
        form,
        permissions: Permissions::of(given, user),
        keeps: user.lacks(Permission::UsersWrite),
    })
}

async fn show_new(user: User) -> Result<Response, Refused> {
    Ok(html(&page(&user, Sent::default()).await?))
}

/// A key is good until the end of its last day, on the clocks of the site.
fn request(form: &Sent, zone: &str) -> Result<ApiKeyRequest, Refused> {
    let day = form.given("until").map(|day| parse_time(&format!("{day} {zone}")));
    let expires_at = match day {
        Some(Some(day)) => Some(day.as_secs() + DAY_S),
        Some(None) => return Err(invalid("until", "is no day such as 2027-12-31")),
        None => None,
    };
    let ticked = form.all("permissions");
    if ticked.is_empty() && !form.has("scope", "all") {
        return Err(invalid("scope", "needs at least one permission below"));
    }
    let permissions = (!form.has("scope", "all")).then_some(ticked);
    Ok(ApiKeyRequest { name: form.text("name").to_owned(), permissions, expires_at })
}

async fn make(user: &User, form: &Sent) -> Result<ApiKeyCreated, Refused> {
    let request = request(form, user.clock().await.zone())?;
    user.send(Method::POST, "/api/v1/auth/api-keys", Some(&request)).await
}

async fn add(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    match make(&user, &form).await {
        Ok(made) => {
            let title = format!("The key {}", made.name);
            let about =
                "Give it to the program that needs it, for the header Authorization: ApiKey.";
            Once::show(&user, title, about, made.key).await
        }
        Err(refused) => Ok(again(&refused, &page(&user, form.refused(&refused)).await?)),
    }
}

async fn remove(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let path = format!("/api/v1/auth/api-keys/{}", encoded(form.text("id")));
    let done = user.send::<Deleted>(Method::DELETE, &path, None::<&()>).await;
    after(&user, ("keys", Sent::default()), done).await
}

pub(super) fn routes() -> Router<Console> {
    Router::new()
        .route("/people/keys/add", get(show_new).post(add))
        .route("/people/keys/remove", post(remove))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(scope: &str, until: &str, ticked: &str) -> Sent {
        let fields = [("name", "ci"), ("scope", scope), ("until", until), ("permissions", ticked)];
        let fields = fields.map(|(name, value)| (name, value.to_owned()));
        if ticked.is_empty() {
            let [name, scope, until, _] = fields;
            return Sent::from([name, scope, until]);
        }
        Sent::from(fields)
    }

    #[test]
    fn a_key_may_no_more_than_was_ticked_and_ends_with_its_last_day() {
        let ask = |scope, until, ticked| request(&form(scope, until, ticked), "Europe/Berlin");
        let some = ask("some", "2026-12-24", "subscribers:read").unwrap();
        assert_eq!(some.permissions, Some(vec!["subscribers:read".to_owned()]));
        // 2026-12-25 00:00 in Berlin.
        assert_eq!(some.expires_at, Some(1_798_153_200));
        assert_eq!(ask("all", "", "").unwrap().permissions, None);
        let nothing = ask("some", "", "").unwrap_err();
        assert_eq!(nothing.body.errors[0].path, "scope");
        assert_eq!(ask("all", "soon", "").unwrap_err().body.errors[0].path, "until");
    }

    #[test]
    fn an_old_key_is_asked_about() {
        let key = |created_at, expires_at| ApiKeyInfo {
            id: String::new(),
            name: String::new(),
            prefix: String::new(),
            owner: String::new(),
            permissions: None,
            created_at,
            expires_at,
            last_used_at: None,
            revision: model::Revision(1),
        };
        let now = UnixMs(OLD_S * 2000);
        assert_eq!(remark(&key(OLD_S * 2 - 5, None), now), "");
        assert_eq!(remark(&key(0, None), now), "old: still needed?");
        assert_eq!(remark(&key(0, Some(5)), now), "has expired");
    }
}
