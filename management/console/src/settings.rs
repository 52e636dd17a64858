//! Settings pages: a list or a form for any part of the configuration, derived from its schema. Saving commits at once.

mod add;
mod form;
mod label;
mod list;
mod pools;
mod radius;
mod radius_server;
mod rows;
mod topics;

use crate::client::{Console, RequestError, User};
use crate::form::{FormData, Paged, Pagination, invalid};
use crate::layout::{Layout, html, menu_entry, redirect, with_error_status};
use crate::neighbours::Neighbours;
use crate::text::url_encode;
use api::types::FieldError;
use api::types::config::{
    ApplyRequest, CommitResponse, CompareResponse, ConfigView, SetRequest, SettingKind, keys, path,
    setting,
};
use api::types::flow_export::FlowExportStatus;
use api::types::radius::RadiusStatus;
use api::{ApiError, Permission};
use askama::Template;
use axum::extract::Query;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};
use form::{Control, SettingsForm};
use list::List;
use radius::TestLogin;
use serde::Deserialize;
use serde_json::{Value, json};

/// Stands for the name of a new entry in the schema's paths.
const NEW: &str = "new";
/// The form field with that name. Configuration keys never start with an underscore.
const NAME: &str = "_name";
/// The form fields with the paths of the warnings that the user has seen.
const WARNED: &str = "_warned";
const REMOVED: &str = "removed";
pub(crate) const SAVED: &str = "Saved. The change is in effect on all nodes.";
/// Longest commit comment, in bytes.
const COMMENT_BYTES_MAX: usize = 255;

/// Path and label of each tab of the menu entry Settings.
pub(crate) const TABS: &[(&str, &str)] =
    &[("/settings", "By topic"), ("/configuration", "Commits and rollback")];

#[derive(Default, Deserialize)]
#[serde(default)]
struct Params {
    /// Path in the configuration; empty for the index.
    at: String,
    /// Whether to add an entry to the map at that path.
    new: bool,
    /// Whether a change has just been saved.
    saved: bool,
}

impl Params {
    fn keys(&self) -> Result<Vec<String>, RequestError> {
        if self.at.is_empty() {
            return Ok(Vec::new());
        }
        let mut keys = keys(&self.at).map_err(|error| invalid("at", error.to_string()))?;
        if self.new {
            keys.push(NEW.to_owned());
        }
        Ok(keys)
    }
}

fn link(keys: &[String]) -> String {
    format!("/settings?at={}", url_encode(&path(keys)))
}

/// Returns the URL of the form for an entry of a top-level map, such as a pool.
pub(crate) fn entry_link(map: &str, name: &str) -> String {
    link(&[map.to_owned(), name.to_owned()])
}

fn value_at<'a>(tree: &'a Value, keys: &[String]) -> Option<&'a Value> {
    keys.iter().try_fold(tree, |value, key| value.get(key)).filter(|value| !value.is_null())
}

fn child(keys: &[String], key: &str) -> Vec<String> {
    [keys, &[key.to_owned()]].concat()
}

fn is_map(keys: &[String]) -> bool {
    setting(keys).is_some_and(|setting| setting.kind == SettingKind::Map)
}

fn is_entry(keys: &[String]) -> bool {
    keys.split_last().is_some_and(|(_, parents)| is_map(parents))
}

/// Returns the path of the page that shows `keys`: the entry or top-level section that contains it.
fn page_of(keys: &[String]) -> &[String] {
    let length = (2..=keys.len()).rev().find(|length| is_entry(&keys[..*length]));
    &keys[..length.unwrap_or(1).min(keys.len())]
}

/// Returns the path of the page that lists the entry `keys`, or else `keys`.
fn listing_page(keys: &[String]) -> &[String] {
    if is_entry(keys) { page_of(&keys[..keys.len() - 1]) } else { keys }
}

/// Returns the URL of [`listing_page`]. Shared limits have a list of their own, with their load.
fn listing_link(keys: &[String]) -> String {
    match listing_page(keys) {
        [map] if map == "limits" => format!("{}?page=1", crate::limits::PATH),
        page => link(page),
    }
}

#[derive(Template)]
#[template(path = "settings/index.html")]
struct Index {
    layout: Layout,
}

#[derive(Template)]
#[template(path = "settings.html")]
struct Page {
    layout: Layout,
    about: String,
    /// The URL of this page, and of the one that lists it.
    link: String,
    back: Option<String>,
    is_new: bool,
    form: SettingsForm,
    lists: Vec<List>,
    /// The table of the Pools page, which replaces its list.
    pools: Option<Paged<pools::Row>>,
    /// The table of the RADIUS page, which replaces its lists of servers.
    servers: Option<Vec<radius::Server>>,
    test: Option<TestLogin>,
    radius: Option<RadiusStatus>,
    neighbours: Option<Neighbours>,
    flow_export: Option<FlowExportStatus>,
    /// What saving the submitted form would cause.
    warnings: Vec<FieldError>,
    /// Whether the warnings are about deleting the entry.
    is_deleting: bool,
    denied: Option<String>,
}

impl Page {
    fn has_radius_servers(&self) -> bool {
        let nodes = self.radius.iter().flat_map(|status| &status.nodes);
        nodes.flat_map(|node| &node.servers).any(|servers| !servers.is_empty())
    }
}

async fn running(user: &User) -> Result<Value, RequestError> {
    Ok(user.get::<ConfigView>("/api/v1/system/config").await?.config)
}

/// Returns the sentence below the title of the page for `keys`, whose schema has this description.
fn about(keys: &[String], description: &str) -> String {
    // The page of a section, and that of a pool, a plan or a group, says what the section is for.
    let is_top_level = keys.len() == 1 || (keys.len() == 2 && is_entry(keys));
    if is_top_level && let Some(purpose) = topics::purpose(&keys[0]) {
        return purpose.to_owned();
    }
    let description = label::plain(description);
    if !is_entry(keys) {
        return description;
    }
    // An entry's first sentence, such as "A RADIUS server.", only repeats the title.
    description.split_once(". ").map(|(_, rest)| rest.to_owned()).unwrap_or_default()
}

async fn page(user: &User, params: &Params, pagination: &Pagination) -> Result<Page, RequestError> {
    let keys = params.keys()?;
    let tree = running(user).await?;
    let Some(own) = setting(&keys) else {
        return Err(ApiError::not_found(params.at.clone()).into());
    };
    let is_missing = is_entry(&keys) && !params.new && value_at(&tree, &keys).is_none();
    // A single value is a field on the page of its section.
    let has_page = matches!(own.kind, SettingKind::Section { .. } | SettingKind::Map);
    if is_missing || !has_page {
        return Err(ApiError::not_found(params.at.clone()).into());
    }
    let open = match keys.first() {
        Some(section) if section == "limits" => crate::limits::PATH,
        _ => menu_entry(&link(&keys[..keys.len().min(1)])).unwrap_or("/settings"),
    };
    let mut layout = Layout::of(user, open, label::title(&keys, params.new)).await;
    if params.saved {
        layout.done = Some(SAVED.to_owned());
    }
    let form = SettingsForm::of(&keys, &tree, params.new);
    // An entry that is not saved yet has no lists.
    let mut maps: Vec<&Vec<String>> =
        if params.new { Vec::new() } else { form.maps.iter().collect() };
    let pools = if keys == ["pools"] { pools::table(user, &tree, pagination).await } else { None };
    if pools.is_some() {
        maps.clear();
    }
    let servers = if keys == ["radius"] { Some(radius::servers(&tree)) } else { None };
    if servers.is_some() {
        maps.retain(|map| !radius::is_server_map(map));
    }
    // Nested lists come first.
    maps.sort_by_key(|map| std::cmp::Reverse(map.len()));
    let new = if params.new { "&new=true" } else { "" };
    let radius = match params.at.as_str() {
        "radius" => user.get("/api/v1/radius/status").await.ok(),
        _ => None,
    };
    let neighbours = match params.at.as_str() {
        "bgp" | "ospf" | "bfd" => Neighbours::of(user).await,
        _ => None,
    };
    let flow_export = match params.at.as_str() {
        "flow_export" => user.get("/api/v1/flow-export/status?consistency=local").await.ok(),
        _ => None,
    };
    Ok(Page {
        pools,
        servers,
        radius,
        flow_export,
        neighbours,
        warnings: Vec::new(),
        is_deleting: false,
        about: about(&keys, &own.description),
        link: format!("/settings?at={}{new}", url_encode(&params.at)),
        back: if is_entry(&keys) { Some(listing_link(&keys)) } else { None },
        is_new: params.new,
        lists: maps.iter().map(|map| List::of(map, keys.len(), &tree, pagination)).collect(),
        test: if keys == ["radius"] { Some(TestLogin::of(user, &tree)) } else { None },
        denied: user.missing_permission(Permission::BackupWrite),
        form,
        layout,
    })
}

async fn show(
    user: User,
    Query(params): Query<Params>,
    Query(pagination): Query<Pagination>,
) -> Result<Response, RequestError> {
    if params.at.is_empty() {
        return Ok(html(&Index { layout: Layout::of(&user, "/settings", "Settings").await }));
    }
    Ok(html(&page(&user, &params, &pagination).await?))
}

/// Commits changes at once, without the shared candidate.
async fn commit(
    user: &User,
    mut comment: String,
    changes: Vec<SetRequest>,
) -> Result<CommitResponse, RequestError> {
    comment.truncate(comment.floor_char_boundary(COMMENT_BYTES_MAX));
    let request = ApplyRequest { changes, comment };
    user.send(Method::POST, "/api/v1/system/config/apply", Some(&request)).await
}

/// Commits changes to `keys`, and redirects to the page that shows them.
async fn apply(
    user: &User,
    keys: &[String],
    verb: &str,
    changes: Vec<SetRequest>,
) -> Result<Response, RequestError> {
    commit(user, format!("{} {verb}", path(keys)), changes).await?;
    Ok(redirect(&format!("{}&saved=true", listing_link(keys))))
}

/// Renders the form again, with the submitted values and the errors about `keys`.
async fn rejected(
    user: &User,
    params: &Params,
    keys: &[String],
    sent: &FormData,
    refused: &RequestError,
) -> Result<Response, RequestError> {
    let mut page = page(user, params, &Pagination::default()).await?;
    page.form.show_rejected(keys, sent, refused);
    Ok(with_error_status(refused, &page))
}

/// Returns the warnings about valid changes, unless the user has seen them all.
async fn unseen_warnings(
    user: &User,
    sent: &FormData,
    changes: &[SetRequest],
) -> Result<Vec<FieldError>, RequestError> {
    let request = ApplyRequest { changes: changes.to_vec(), comment: String::new() };
    let CompareResponse { warnings, errors, .. } =
        user.send(Method::POST, "/api/v1/system/config/apply/preview", Some(&request)).await?;
    let has_unseen = warnings.iter().any(|warning| !sent.has(WARNED, &warning.path));
    // Invalid changes go on to the commit, which refuses them with their errors.
    Ok(if errors.is_empty() && has_unseen { warnings } else { Vec::new() })
}

/// Commits changes, unless they have a warning that the user has not seen. Then it shows the form again.
async fn apply_or_warn(
    user: &User,
    params: &Params,
    keys: &[String],
    verb: &str,
    sent: &FormData,
    changes: Vec<SetRequest>,
) -> Result<Response, RequestError> {
    let warnings = unseen_warnings(user, sent, &changes).await?;
    if warnings.is_empty() {
        return apply(user, keys, verb, changes).await;
    }
    let mut page = page(user, params, &Pagination::default()).await?;
    page.form.show_sent(sent);
    Ok(html(&Page { warnings, is_deleting: verb == REMOVED, ..page }))
}

async fn save(
    user: User,
    Query(params): Query<Params>,
    Form(sent): Form<FormData>,
) -> Result<Response, RequestError> {
    let mut keys = params.keys()?;
    let tree = running(&user).await?;
    let form = SettingsForm::of(&keys, &tree, params.new);
    let name = sent.text(NAME);
    // The last key of a new entry is a placeholder until here.
    if params.new
        && let Some(last) = keys.last_mut()
    {
        name.clone_into(last);
    }
    let mut changes = form.changes(&keys, &sent);
    if let [map, pool] = &keys[..]
        && map == "pools"
    {
        add::pool::complete(pool, &sent, &mut changes);
    }
    let done = if !params.new {
        apply_or_warn(&user, &params, &keys, "changed", &sent, changes).await
    } else if name.is_empty() || name.contains('"') {
        // Paths put keys in double quotes, and cannot escape one.
        Err(invalid(NAME, "is required, and must not contain double quotes"))
    } else if value_at(&tree, &keys).is_some() {
        Err(invalid(NAME, "is taken"))
    } else {
        // This creates the entry even if no field was edited.
        changes.insert(0, SetRequest { path: path(&keys), value: json!({}) });
        apply_or_warn(&user, &params, &keys, "added", &sent, changes).await
    };
    match done {
        Ok(next) => Ok(next),
        Err(refused) => rejected(&user, &params, &keys, &sent, &refused).await,
    }
}

async fn delete(
    user: User,
    Query(params): Query<Params>,
    Form(sent): Form<FormData>,
) -> Result<Response, RequestError> {
    let keys = params.keys()?;
    let changes = vec![SetRequest { path: path(&keys), value: Value::Null }];
    match apply_or_warn(&user, &params, &keys, REMOVED, &sent, changes).await {
        Ok(next) => Ok(next),
        Err(refused) => rejected(&user, &params, &keys, &FormData::default(), &refused).await,
    }
}

async fn test_radius(user: User, Form(sent): Form<FormData>) -> Result<Response, RequestError> {
    let params = Params { at: "radius".to_owned(), ..Params::default() };
    let mut page = page(&user, &params, &Pagination::default()).await?;
    if let Some(test) = &mut page.test {
        test.run(&user, sent).await;
    }
    Ok(html(&page))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/settings", get(show).post(save))
        .route("/settings/add/{kind}", get(add::show).post(add::save))
        .route("/settings/delete", post(delete))
        .route("/settings/radius-server", get(radius_server::show).post(radius_server::save))
        .route("/settings/radius-test", post(test_radius))
}
