//! The form that adds or edits a customer.

use super::{PATH, STATES, plans};
use crate::client::{RequestError, User};
use crate::form::{FormData, invalid};
use crate::layout::{Layout, html, redirect, with_error_status};
use crate::text::{rate_input, url_encode};
use api::types::Deleted;
use api::types::address::PoolList;
use api::types::local_user::{LocalUser, LocalUserRequest, StateChanged, StateRequest, UserState};
use askama::Template;
use axum::Form;
use axum::extract::{Path, Query};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use model::parse_rate;
use serde::Deserialize;

#[derive(Template)]
#[template(path = "customers/edit.html")]
struct Page {
    layout: Layout,
    /// `None` for a new customer.
    name: Option<String>,
    form: FormData,
    states: &'static [(&'static str, &'static str)],
    /// The options of the plan.
    plans: Vec<(String, String)>,
    pools: Vec<String>,
    denied: Option<String>,
}

fn api_path(name: &str) -> String {
    format!("/api/v1/subscribers/users/{}", url_encode(name))
}

async fn page(user: &User, name: Option<String>, form: FormData) -> Page {
    let title = match &name {
        Some(name) => format!("Edit {name}"),
        None => "Add a customer".to_owned(),
    };
    let (layout, mut plans, pools) = tokio::join!(
        Layout::of(user, PATH, title),
        plans(user),
        user.get::<PoolList>("/api/v1/pools?consistency=local")
    );
    let pools = pools.into_iter().flat_map(|list| list.pools).map(|pool| pool.name).collect();
    // A plan that the role cannot list, or that no longer exists, must survive a save.
    if let Some(own) = form.given("plan")
        && !plans.contains(&own)
    {
        plans.push(own);
    }
    let mut plan_options = vec![(String::new(), "None".to_owned())];
    plan_options.extend(plans.into_iter().map(|plan| (plan.clone(), plan)));
    Page {
        layout,
        name,
        form,
        states: &STATES[1..],
        plans: plan_options,
        pools,
        denied: user.missing_customer_permission(),
    }
}

/// Query parameters of the form for a new customer.
#[derive(Deserialize)]
pub(super) struct NewParams {
    /// The username or MAC address with which the form starts.
    #[serde(default)]
    username: String,
}

pub(super) async fn show_new(user: User, Query(params): Query<NewParams>) -> Response {
    html(&page(&user, None, FormData::from([("username", params.username)])).await)
}

pub(super) async fn show(user: User, Path(name): Path<String>) -> Result<Response, RequestError> {
    let customer = user.get::<LocalUser>(&api_path(&name)).await?;
    let mut form = FormData::default();
    for (name, value) in field_values(&customer) {
        form = form.with(&shown(name), &value).with(name, value);
    }
    Ok(html(&page(&user, Some(customer.username), form).await))
}

/// Returns the form's fields, with a customer's values.
fn field_values(customer: &LocalUser) -> Vec<(&'static str, String)> {
    LocalUser::EXPORT_TITLES.into_iter().zip(customer.export_row(rate_input)).collect()
}

/// Returns the name of the hidden field with the value that a field was shown with.
fn shown(name: &str) -> String {
    format!("shown_{name}")
}

/// Gives the fields that the user has not edited their present values. Somebody else may have changed them meanwhile.
fn refreshed(form: &FormData, customer: &LocalUser) -> FormData {
    let password = form.all("password").pop().unwrap_or_default();
    let mut refreshed =
        FormData::from([("password", password), ("shown_state", customer.state.to_string())]);
    for (name, present) in field_values(customer) {
        let submitted = form.text(name);
        let is_unedited = form.all(&shown(name)).iter().any(|shown| shown.trim() == submitted);
        refreshed = refreshed.with(name, if is_unedited { present.as_str() } else { submitted });
    }
    refreshed
}

/// Parses a rate field; `None` if it is empty.
fn optional_rate(form: &FormData, field: &str) -> Result<Option<u64>, RequestError> {
    let Some(text) = form.given(field) else { return Ok(None) };
    let bps = parse_rate(&text).map_err(|why| invalid(field, why.to_string()))?;
    Ok(Some(bps))
}

fn request(form: &FormData) -> Result<LocalUserRequest, RequestError> {
    // The state is sent only if the user changed it: the billing system may have suspended the customer while the form
    // was open.
    let is_state_edited = form.text("state") != form.text("shown_state");
    let state = if is_state_edited { form.text("state").parse().ok() } else { None };
    let routes = form.text("routes").split([',', ' ']).filter(|route| !route.is_empty());
    let max_sessions = match form.given("max_sessions") {
        Some(text) => {
            text.parse().map_err(|_| invalid("max_sessions", "is not a number of sessions"))?
        }
        // 0 restores the default.
        None => 0,
    };
    Ok(LocalUserRequest {
        password: form.secret("password"),
        rate_down: optional_rate(form, "rate_down")?,
        rate_up: optional_rate(form, "rate_up")?,
        address: form.given("address"),
        pool: form.given("pool"),
        prefix: Some(form.text("prefix").to_owned()),
        routes: Some(routes.map(Into::into).collect()),
        state,
        plan: Some(form.text("plan").to_owned()),
        note: Some(form.text("note").to_owned()),
        full_name: Some(form.text("full_name").to_owned()),
        phone: Some(form.text("phone").to_owned()),
        email: Some(form.text("email").to_owned()),
        street_address: Some(form.text("street_address").to_owned()),
        max_sessions: Some(max_sessions),
    })
}

/// Stores the customer `name`, or a new one.
async fn store(
    user: &User,
    name: Option<&str>,
    form: &FormData,
) -> Result<LocalUser, RequestError> {
    let username = match name {
        Some(name) => name.to_owned(),
        None => form.given("username").ok_or_else(|| invalid("username", "is required"))?,
    };
    let path = api_path(&username);
    let present = user.get::<LocalUser>(&path).await;
    let request = if name.is_some() {
        request(&refreshed(form, &present?))?
    } else {
        require_absent(present.map(drop))?;
        request(form)?
    };
    user.send::<LocalUser>(Method::PUT, &path, Some(&request)).await
}

/// Fails unless the lookup of a new customer's name found nothing, because the PUT would overwrite a customer who has it.
fn require_absent(lookup: Result<(), RequestError>) -> Result<(), RequestError> {
    match lookup {
        Ok(()) => Err(invalid("username", "belongs to another customer")),
        Err(error) if error.status == StatusCode::NOT_FOUND => Ok(()),
        Err(error) => Err(error),
    }
}

/// Stores the customer and opens the customer's page, or shows the form again with the errors.
async fn submit(user: &User, name: Option<String>, form: FormData) -> Response {
    let stored = store(user, name.as_deref(), &form).await;
    match stored {
        Ok(saved) => redirect(&format!("/customer/{}?done=saved", url_encode(&saved.username))),
        Err(refused) => {
            with_error_status(&refused, &page(user, name, form.refused(&refused)).await)
        }
    }
}

pub(super) async fn add(user: User, Form(form): Form<FormData>) -> Response {
    submit(&user, None, form).await
}

pub(super) async fn save(
    user: User,
    Path(name): Path<String>,
    Form(form): Form<FormData>,
) -> Response {
    submit(&user, Some(name), form).await
}

pub(super) async fn delete(
    user: User,
    Path(name): Path<String>,
    Form(form): Form<FormData>,
) -> Result<Response, RequestError> {
    let path = api_path(&name);
    if form.has("disconnect", "yes") {
        // A suspension ends all sessions, and keeps the router from reconnecting until the record is gone.
        let request = StateRequest { state: UserState::Suspended };
        user.send::<StateChanged>(Method::PUT, &format!("{path}/state"), Some(&request)).await?;
    }
    user.send::<Deleted>(Method::DELETE, &path, None::<&()>).await?;
    Ok(redirect(&format!("{PATH}?changed=1")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_free_only_if_the_lookup_says_not_found() {
        assert!(require_absent(Err(api::ApiError::not_found("customer").into())).is_ok());
        assert!(require_absent(Err(api::ApiError::internal("no response").into())).is_err());
        assert!(require_absent(Ok(())).is_err());
    }

    #[test]
    fn a_stale_form_changes_only_what_was_edited() {
        let fields = [
            ("plan", "gold"),
            ("shown_plan", "gold"),
            ("address", ""),
            ("shown_address", ""),
            ("phone", "555"),
            ("shown_phone", ""),
        ];
        let form = FormData::from(fields.map(|(name, value)| (name, value.to_owned())));
        let address = Some([10, 30, 0, 9].into());
        let present = LocalUser { plan: "home".to_owned(), address, ..LocalUser::default() };
        let sent = request(&refreshed(&form, &present)).unwrap();
        assert_eq!(
            [sent.plan, sent.address, sent.phone].map(Option::unwrap),
            ["home", "10.30.0.9", "555"]
        );
    }
}
