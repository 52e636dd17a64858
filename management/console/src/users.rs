//! Users page (`/people`): the user's own 2FA, accounts, roles, API keys and webhooks.

mod accounts;
mod api_keys;
mod login_policy;
mod roles;
mod two_factor;
mod webhooks;

use crate::client::{Console, RequestError, User};
use crate::form::{FormData, Forms, Paged, Pagination, redirect_or_render};
use crate::layout::{Layout, html, redirect_back};
use crate::text::{duration, plural};
use accounts::Account;
use api::types::webhook::WebhookList;
use api::types::{ApiKeyInfo, ApiKeyList, RoleInfo, RoleList, UserInfo, UserList};
use api::{Permission, PermissionSet};
use api_keys::Key;
use askama::Template;
use axum::Router;
use axum::extract::Query;
use axum::response::Response;
use axum::routing::get;
use model::{ApiRole, Secret, UnixMs};
use webhooks::WebhookRow;

/// The sections that need permission to read users.
struct Directory {
    accounts: Paged<Account>,
    /// The "Add a user" form; the role defaults to viewer.
    new: FormData,
    roles: Vec<RoleInfo>,
    /// The roles as options of a select field.
    choices: Vec<(String, String)>,
    keys: Paged<Key>,
}

#[derive(Template)]
#[template(path = "users.html")]
struct Page {
    layout: Layout,
    forms: Forms,
    role: String,
    has_2fa: bool,
    is_challenged: bool,
    needs_2fa: bool,
    /// `None` if the role may not read users.
    directory: Option<Directory>,
    hooks: Option<Vec<WebhookRow>>,
    summary: String,
    denied: Option<String>,
    hooks_denied: Option<String>,
    may_see_logins: bool,
}

/// Page that shows a new secret once.
#[derive(Template)]
#[template(path = "users/secret.html")]
struct SecretPage {
    layout: Layout,
    title: String,
    about: &'static str,
    secret: Secret,
}

impl SecretPage {
    async fn show(
        user: &User,
        title: String,
        about: &'static str,
        secret: Secret,
    ) -> Result<Response, RequestError> {
        let layout = Layout::of(user, "/people", &*title).await;
        Ok(html(&Self { layout, title, about, secret }))
    }
}

/// Returns the roles as select options, with their descriptions.
fn choices(roles: &[RoleInfo]) -> Vec<(String, String)> {
    let mut choices = Vec::new();
    for role in roles {
        let label = match role.description.as_str() {
            "" => role.name.clone(),
            about => format!("{}: {about}", role.name),
        };
        choices.push((role.name.clone(), label));
    }
    choices
}

/// Summarises the security risks: users without 2FA, and the oldest API key.
fn summary(accounts: &[UserInfo], keys: &[ApiKeyInfo], now: UnixMs) -> String {
    let enabled: Vec<&UserInfo> = accounts.iter().filter(|account| account.enabled).collect();
    // A RADIUS server's challenge counts as 2FA.
    let without_2fa =
        enabled.iter().filter(|account| !account.totp_enabled && !account.radius_challenge).count();
    let mut text = plural(enabled.len() as u64, "enabled user");
    text += &match without_2fa {
        0 => ", all with 2FA.".to_owned(),
        n => format!(", {n} of them without 2FA."),
    };
    if let Some(key) = keys.iter().min_by_key(|key| key.created_at) {
        let age = duration(now.as_secs().saturating_sub(key.created_at));
        text += &format!(" The oldest API key, {} of {}, is {age} old.", key.name, key.owner);
    }
    text
}

/// Permission checkboxes, grouped by category.
struct Permissions(Vec<(&'static str, Vec<Choice>)>);

/// One permission checkbox.
struct Choice {
    name: &'static str,
    action: &'static str,
    is_granted: bool,
    /// Users can grant only permissions that they hold themselves.
    may_grant: bool,
}

impl Permissions {
    fn of(given: PermissionSet, user: &User) -> Self {
        let mut groups: Vec<(&'static str, Vec<Choice>)> = Vec::new();
        for one in Permission::ALL {
            let choice = Choice {
                name: one.as_str(),
                action: one.action(),
                is_granted: given.contains(*one),
                may_grant: user.permissions().contains(*one),
            };
            match groups.iter_mut().find(|(about, _)| *about == one.category()) {
                Some((_, choices)) => choices.push(choice),
                None => groups.push((one.category(), vec![choice])),
            }
        }
        Self(groups)
    }
}

async fn page(user: &User, pagination: &Pagination, forms: Forms) -> Result<Page, RequestError> {
    let (layout, accounts, roles, keys, hooks) = tokio::join!(
        Layout::of(user, "/people", "Users"),
        user.get::<UserList>("/api/v1/auth/users"),
        user.get::<RoleList>("/api/v1/auth/roles"),
        user.get::<ApiKeyList>("/api/v1/auth/api-keys"),
        user.get::<WebhookList>("/api/v1/webhooks"),
    );
    let mut directory = None;
    let mut text = String::new();
    if let (Ok(accounts), Ok(roles), Ok(keys)) = (accounts, roles, keys) {
        text = summary(&accounts.users, &keys.api_keys, layout.clock.now);
        let accounts = accounts.users.into_iter().map(|account| Account::of(account, &layout));
        let keys = keys.api_keys.into_iter().map(|key| Key::of(key, &layout));
        directory = Some(Directory {
            accounts: Paged::of(accounts.collect(), pagination.page("users")),
            new: forms.get("users").clone().with("role", ApiRole::VIEWER),
            choices: choices(&roles.roles),
            roles: roles.roles,
            keys: Paged::of(keys.collect(), pagination.page("keys")),
        });
    }
    let hooks = hooks.ok().map(|list| list.webhooks);
    Ok(Page {
        forms,
        role: user.me.role.to_string(),
        has_2fa: user.me.totp_enabled,
        is_challenged: user.me.radius_challenge,
        needs_2fa: user.needs_2fa(),
        directory,
        hooks: hooks.map(|all| all.into_iter().map(|hook| WebhookRow::of(hook, &layout)).collect()),
        summary: text,
        denied: user.missing_permission(Permission::UsersWrite),
        hooks_denied: user.missing_permission(Permission::WebhooksWrite),
        may_see_logins: user.permissions().contains(Permission::SettingsRead),
        layout,
    })
}

async fn show(user: User, Query(pagination): Query<Pagination>) -> Result<Response, RequestError> {
    Ok(html(&page(&user, &pagination, Forms::default()).await?))
}

/// Redirects on success; otherwise renders the page with the error.
async fn finish<T>(
    user: &User,
    name: &'static str,
    form: FormData,
    done: Result<T, RequestError>,
) -> Result<Response, RequestError> {
    let next = redirect_back(user, "/people", name);
    let same = async |forms| page(user, &Pagination::default(), forms).await;
    redirect_or_render(done, next, name, form, same).await
}

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/people", get(show))
        .merge(two_factor::routes())
        .merge(api_keys::routes())
        .merge(login_policy::routes())
        .merge(roles::routes())
        .merge(accounts::routes())
        .merge(webhooks::routes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_summary_reports_users_without_2fa_and_the_oldest_key() {
        let account = |name: &str, enabled: bool, factor: bool| -> UserInfo {
            let account = json!({
                "id": name, "username": name, "role": "viewer", "role_id": "viewer", "enabled": enabled,
                "totp_enabled": factor, "auth_provider": "local", "created_at": null, "revision": 1
            });
            serde_json::from_value(account).unwrap()
        };
        let key = |name: &str, created_at: u64| -> ApiKeyInfo {
            let key = json!({
                "id": name, "name": name, "prefix": "tdm_1", "owner": "ann", "permissions": null,
                "created_at": created_at, "expires_at": null, "last_used_at": null, "revision": 1
            });
            serde_json::from_value(key).unwrap()
        };
        let accounts =
            [account("ann", true, true), account("bob", true, false), account("eve", false, false)];
        let now = UnixMs(10 * 86_400_000);
        assert_eq!(
            summary(&accounts, &[key("new", 9 * 86_400), key("ci", 86_400)], now),
            "2 enabled users, 1 of them without 2FA. The oldest API key, ci of ann, is 9 days old."
        );
        assert_eq!(summary(&accounts[..1], &[], now), "1 enabled user, all with 2FA.");
    }
}
