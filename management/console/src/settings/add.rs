//! The short forms that add a pool, a plan or a RADIUS server.
//!
//! Each asks only for what most operators need, in the notation that they use, and derives the settings from it. The
//! form with all settings of an entry comes from the schema, and is in `form`.

mod plan;
pub(super) mod pool;
mod radius_server;

use super::{commit, link, running, unseen_warnings};
use crate::client::{RequestError, User};
use crate::form::{FormData, invalid};
use crate::layout::{Layout, html, menu_entry, redirect, with_error_status};
use api::Permission;
use api::types::FieldError;
use api::types::config::{SetRequest, path};
use askama::Template;
use axum::Form;
use axum::extract::Path;
use axum::response::Response;
use serde::Deserialize;
use serde_json::Value;

/// What a short form adds. It is the last part of the form's URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Kind {
    Pool,
    Plan,
    RadiusServer,
}

impl Kind {
    fn title(self) -> &'static str {
        match self {
            Self::Pool => "Add a pool",
            Self::Plan => "Add a plan",
            Self::RadiusServer => "Add a RADIUS server",
        }
    }

    /// Returns the path of the map that gets the new entry.
    fn map(self) -> &'static [&'static str] {
        match self {
            Self::Pool => &["pools"],
            Self::Plan => &["plans"],
            Self::RadiusServer => &["radius", "authentication", "servers"],
        }
    }

    /// Returns the URL of the page that lists the entries.
    fn list_link(self) -> String {
        link(&[self.map()[0].to_owned()])
    }

    /// Returns the URL of the form with all settings.
    fn full_form_link(self) -> String {
        format!("/settings?at={}&new=true", path(self.map()))
    }

    /// Returns the values with which the form starts.
    fn defaults(self, tree: &Value) -> FormData {
        match self {
            Self::Pool => pool::defaults(tree),
            Self::Plan => FormData::default(),
            Self::RadiusServer => radius_server::defaults(tree),
        }
    }

    /// Returns the changes that add the entry `name`.
    fn changes(
        self,
        name: &str,
        sent: &FormData,
        tree: &Value,
    ) -> Result<Vec<SetRequest>, RequestError> {
        match self {
            Self::Pool => pool::changes(name, sent, tree),
            Self::Plan => plan::changes(name, sent, tree),
            Self::RadiusServer => radius_server::changes(name, sent, tree),
        }
    }
}

/// Returns the URL of the short form for the map at `keys`, if it has one.
pub(super) fn link_for(keys: &[String]) -> Option<&'static str> {
    match path(keys).as_str() {
        "pools" => Some("/settings/add/pool"),
        "plans" => Some("/settings/add/plan"),
        _ => None,
    }
}

#[derive(Template)]
#[template(path = "settings/add.html")]
struct Page {
    layout: Layout,
    kind: Kind,
    form: FormData,
    /// The redundancy groups, as options.
    groups: Vec<(String, String)>,
    /// What saving the submitted form would cause.
    warnings: Vec<FieldError>,
    denied: Option<String>,
}

async fn page(user: &User, kind: Kind, tree: &Value, form: FormData) -> Page {
    let open = menu_entry(&kind.list_link()).unwrap_or("/settings");
    let groups = entries(&tree["groups"]).map(|(name, _)| (name.clone(), name.clone())).collect();
    Page {
        layout: Layout::of(user, open, kind.title()).await,
        kind,
        form,
        groups,
        warnings: Vec::new(),
        denied: user.missing_permission(Permission::BackupWrite),
    }
}

/// Returns the entries of a map of the configuration, which is absent while it is empty.
fn entries(map: &Value) -> impl Iterator<Item = (&String, &Value)> {
    map.as_object().into_iter().flatten()
}

/// Returns the change that adds an entry to `map`. Fails if the name is taken, since the change would replace that entry.
fn new_entry(
    tree: &Value,
    map: &[&str],
    name: &str,
    value: Value,
) -> Result<SetRequest, RequestError> {
    // Paths put keys in double quotes, and cannot escape one.
    if name.is_empty() || name.contains('"') {
        return Err(invalid("name", "is required, and must not contain double quotes"));
    }
    let existing = map.iter().fold(tree, |section, key| &section[*key]);
    if existing.get(name).is_some() {
        return Err(invalid("name", "is taken"));
    }
    Ok(SetRequest { path: path(&[map, &[name]].concat()), value })
}

pub(super) async fn show(user: User, Path(kind): Path<Kind>) -> Result<Response, RequestError> {
    let tree = running(&user).await?;
    let mut form = kind.defaults(&tree);
    if kind == Kind::RadiusServer {
        form = form.with("source", radius_server::default_source(&user, &tree).await);
    }
    Ok(html(&page(&user, kind, &tree, form).await))
}

/// The result of a valid form.
enum Outcome {
    Committed,
    /// Nothing has changed, because the user must first read these warnings.
    Warned(Vec<FieldError>),
}

async fn add(
    user: &User,
    kind: Kind,
    sent: &FormData,
    tree: &Value,
) -> Result<Outcome, RequestError> {
    let name = sent.text("name");
    let changes = kind.changes(name, sent, tree)?;
    let mut warnings = unseen_warnings(user, sent, &changes).await?;
    // This warning says that the new pool becomes a default, which the user has just chosen in the form.
    warnings.retain(|warning| warning.path != "pools");
    if !warnings.is_empty() {
        return Ok(Outcome::Warned(warnings));
    }
    let entry = path(&[kind.map(), &[name]].concat());
    commit(user, format!("{entry} added"), changes).await?;
    Ok(Outcome::Committed)
}

pub(super) async fn save(
    user: User,
    Path(kind): Path<Kind>,
    Form(sent): Form<FormData>,
) -> Result<Response, RequestError> {
    let tree = running(&user).await?;
    match add(&user, kind, &sent, &tree).await {
        Ok(Outcome::Committed) => Ok(redirect(&format!("{}&saved=true", kind.list_link()))),
        Ok(Outcome::Warned(warnings)) => {
            Ok(html(&Page { warnings, ..page(&user, kind, &tree, sent).await }))
        }
        Err(mut refused) => {
            if kind == Kind::Pool {
                pool::move_errors_to_network(sent.text("name"), &mut refused.body.errors);
            }
            let page = page(&user, kind, &tree, sent.refused(&refused)).await;
            Ok(with_error_status(&refused, &page))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns a submitted form.
    pub(super) fn sent(fields: &[(&str, &str)]) -> FormData {
        fields.iter().fold(FormData::default(), |form, (name, value)| form.with(name, *value))
    }

    #[test]
    fn a_new_entry_never_replaces_an_existing_one() {
        let tree = json!({ "plans": { "home": {} } });
        for name in ["home", "", "a\"b"] {
            let refused = new_entry(&tree, &["plans"], name, json!({})).unwrap_err();
            assert_eq!(refused.body.errors[0].path, "name", "{name}");
        }
        let change = new_entry(&tree, &["plans"], "2.5G", json!({})).unwrap();
        assert_eq!(change.path, "plans.\"2.5G\"");
    }
}
