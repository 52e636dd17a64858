//! Who may do what, and which keys are old? Webhooks stand here as well: they are other programs' way to know.

mod accounts;
mod api_keys;
mod login_policy;
mod roles;
mod two_factor;
mod webhooks;

use crate::client::{Console, Refused, User};
use crate::form::{Forms, Part, Sent, Wanted, answer};
use crate::layout::{Frame, back_to, html};
use crate::text::{ago, things};
use accounts::Person;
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
use webhooks::Hook;

/// Users and what they may do.
struct Team {
    people: Part<Person>,
    /// The form for another one, who only looks unless somebody says more.
    new: Sent,
    roles: Vec<RoleInfo>,
    /// The same to choose from, with what they are for.
    choices: Vec<(String, String)>,
    keys: Part<Key>,
}

#[derive(Template)]
#[template(path = "users.html")]
struct Page {
    frame: Frame,
    forms: Forms,
    role: String,
    has_factor: bool,
    needs_factor: bool,
    /// Absent for a role that may not see other users.
    team: Option<Team>,
    hooks: Option<Vec<Hook>>,
    sentence: String,
    keeps: Option<String>,
    keeps_hooks: Option<String>,
    may_see_logins: bool,
}

/// Something that is shown this once.
#[derive(Template)]
#[template(path = "users/secret.html")]
struct Once {
    frame: Frame,
    title: String,
    about: &'static str,
    secret: Secret,
}

impl Once {
    async fn show(
        user: &User,
        title: String,
        about: &'static str,
        secret: Secret,
    ) -> Result<Response, Refused> {
        let frame = Frame::of(user, "/people", &*title).await;
        Ok(html(&Self { frame, title, about, secret }))
    }
}

/// Roles to choose from.
fn choices(roles: &[RoleInfo]) -> Vec<(String, String)> {
    let words = |role: &RoleInfo| match role.description.as_str() {
        "" => role.name.clone(),
        about => format!("{}: {about}", role.name),
    };
    roles.iter().map(|role| (role.name.clone(), words(role))).collect()
}

/// What needs a look: logins that a password alone opens, and the oldest key.
fn sentence(people: &[UserInfo], keys: &[ApiKeyInfo], now: UnixMs) -> String {
    let may = || people.iter().filter(|person| person.enabled);
    let bare = may().filter(|person| !person.totp_enabled).count();
    let mut told = format!("{} may log in", things(may().count() as u64, "user"));
    told += &match bare {
        0 => ", all with a second factor.".to_owned(),
        n => format!(", {n} of them without a second factor."),
    };
    if let Some(key) = keys.iter().min_by_key(|key| key.created_at) {
        let age = ago(now.as_secs().saturating_sub(key.created_at));
        told += &format!(" The oldest key, {} of {}, is {age} old.", key.name, key.owner);
    }
    told
}

/// The permissions by what they are about.
struct Permissions(Vec<(&'static str, Vec<Choice>)>);

/// A permission to tick.
struct Choice {
    name: &'static str,
    action: &'static str,
    is_given: bool,
    /// Nobody gives what they have not.
    may_give: bool,
}

impl Permissions {
    fn of(given: PermissionSet, user: &User) -> Self {
        let mut groups: Vec<(&'static str, Vec<Choice>)> = Vec::new();
        for one in Permission::ALL {
            let choice = Choice {
                name: one.as_str(),
                action: one.action(),
                is_given: given.contains(*one),
                may_give: user.may().contains(*one),
            };
            match groups.iter_mut().find(|(about, _)| *about == one.category()) {
                Some((_, choices)) => choices.push(choice),
                None => groups.push((one.category(), vec![choice])),
            }
        }
        Self(groups)
    }
}

async fn page(user: &User, wanted: &Wanted, forms: Forms) -> Result<Page, Refused> {
    let (frame, people, roles, keys, hooks) = tokio::join!(
        Frame::of(user, "/people", "People"),
        user.get::<UserList>("/api/v1/auth/users"),
        user.get::<RoleList>("/api/v1/auth/roles"),
        user.get::<ApiKeyList>("/api/v1/auth/api-keys"),
        user.get::<WebhookList>("/api/v1/webhooks"),
    );
    let (mut team, mut told) = (None, String::new());
    if let (Ok(people), Ok(roles), Ok(keys)) = (people, roles, keys) {
        told = sentence(&people.users, &keys.api_keys, frame.clock.now);
        let people = people.users.into_iter().map(|person| Person::of(person, &frame));
        let keys = keys.api_keys.into_iter().map(|key| Key::of(key, &frame));
        team = Some(Team {
            people: Part::of(people.collect(), wanted.page("users")),
            new: forms.get("users").clone().with("role", ApiRole::VIEWER),
            choices: choices(&roles.roles),
            roles: roles.roles,
            keys: Part::of(keys.collect(), wanted.page("keys")),
        });
    }
    let hooks = hooks.ok().map(|list| list.webhooks);
    Ok(Page {
        forms,
        role: user.me.role.to_string(),
        has_factor: user.me.totp_enabled,
        needs_factor: user.needs_factor(),
        team,
        hooks: hooks.map(|all| all.into_iter().map(|hook| Hook::of(hook, &frame)).collect()),
        sentence: told,
        keeps: user.lacks(Permission::UsersWrite),
        keeps_hooks: user.lacks(Permission::WebhooksWrite),
        may_see_logins: user.may().contains(Permission::SettingsRead),
        frame,
    })
}

async fn show(user: User, Query(wanted): Query<Wanted>) -> Result<Response, Refused> {
    Ok(html(&page(&user, &wanted, Forms::default()).await?))
}

/// The page after something was done, or with the reason why it was not.
async fn after<T>(
    user: &User,
    form: (&'static str, Sent),
    done: Result<T, Refused>,
) -> Result<Response, Refused> {
    let next = back_to(user, "/people", form.0);
    let same = async |forms| page(user, &Wanted::default(), forms).await;
    answer(done, next, form, same).await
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
    fn the_first_line_names_what_needs_a_look() {
        let person = |name: &str, enabled: bool, factor: bool| -> UserInfo {
            let person = json!({
                "id": name, "username": name, "role": "viewer", "role_id": "viewer", "enabled": enabled,
                "totp_enabled": factor, "auth_provider": "local", "created_at": null, "revision": 1
            });
            serde_json::from_value(person).unwrap()
        };
        let key = |name: &str, created_at: u64| -> ApiKeyInfo {
            let key = json!({
                "id": name, "name": name, "prefix": "tdm_1", "owner": "ann", "permissions": null,
                "created_at": created_at, "expires_at": null, "last_used_at": null, "revision": 1
            });
            serde_json::from_value(key).unwrap()
        };
        let people =
            [person("ann", true, true), person("bob", true, false), person("eve", false, false)];
        let now = UnixMs(10 * 86_400_000);
        assert_eq!(
            sentence(&people, &[key("new", 9 * 86_400), key("ci", 86_400)], now),
            "2 users may log in, 1 of them without a second factor. The oldest key, ci of ann, is 9 days old."
        );
        assert_eq!(
            sentence(&people[..1], &[], now),
            "1 user may log in, all with a second factor."
        );
    }
}
