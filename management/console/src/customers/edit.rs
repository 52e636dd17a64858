//! The form that adds or edits a customer.

use super::{PATH, STATES, plans};
use crate::client::{RequestError, User};
use crate::form::{FormData, invalid};
use crate::layout::{Layout, html, redirect, with_error_status};
use crate::text::{rate_input, url_encode};
use api::types::Deleted;
use api::types::address::PoolList;
use api::types::local_user::{LocalUser, LocalUserRequest};
use askama::Template;
use axum::Form;
use axum::extract::Path;
use axum::http::Method;
use axum::response::Response;
use model::parse_rate;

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
    let title =
        name.as_ref().map_or_else(|| "Add a customer".to_owned(), |name| format!("Edit {name}"));
    let (layout, plans, pools) = tokio::join!(
        Layout::of(user, PATH, title),
        plans(user),
        user.get::<PoolList>("/api/v1/pools?consistency=local")
    );
    let pools = pools.into_iter().flat_map(|list| list.pools).map(|pool| pool.name).collect();
    // A plan that the role cannot list, or that no longer exists, must survive a save.
    let own = form.given("plan").filter(|own| !plans.contains(own));
    let plans = plans.into_iter().chain(own).map(|plan| (plan.clone(), plan));
    let plans = [(String::new(), "None".to_owned())].into_iter().chain(plans).collect();
    Page {
        layout,
        name,
        form,
        states: &STATES[1..],
        plans,
        pools,
        denied: user.missing_customer_permission(),
    }
}

pub(super) async fn show_new(user: User) -> Response {
    html(&page(&user, None, FormData::default()).await)
}

pub(super) async fn show(user: User, Path(name): Path<String>) -> Result<Response, RequestError> {
    let customer = user.get::<LocalUser>(&api_path(&name)).await?;
    let values = LocalUser::EXPORT_TITLES.into_iter().zip(customer.export_row(rate_input));
    let form = values.fold(FormData::default(), |form, (name, value)| {
        form.with(&shown(name), &value).with(name, value)
    });
    Ok(html(&page(&user, Some(customer.username), form).await))
}

/// Returns the name of the hidden field with the value that a field was shown with.
fn shown(name: &str) -> String {
    format!("shown_{name}")
}

/// Gives the fields that the user has not edited their present values. Somebody else may have changed them meanwhile.
fn refreshed(form: &FormData, customer: &LocalUser) -> FormData {
    let password = form.all("password").pop().unwrap_or_default();
    let start =
        FormData::from([("password", password), ("shown_state", customer.state.to_string())]);
    let values = LocalUser::EXPORT_TITLES.into_iter().zip(customer.export_row(rate_input));
    values.fold(start, |all, (name, present)| {
        let is_unedited =
            form.all(&shown(name)).iter().any(|shown| shown.trim() == form.text(name));
        all.with(name, if is_unedited { &present } else { form.text(name) })
    })
}

fn request(form: &FormData) -> Result<LocalUserRequest, RequestError> {
    let rate = |field| {
        form.given(field)
            .map(|text| parse_rate(&text).map_err(|why| invalid(field, why.to_string())))
            .transpose()
    };
    let text = |field| Some(form.text(field).to_owned());
    let routes = form.text("routes").split([',', ' ']).filter(|route| !route.is_empty());
    Ok(LocalUserRequest {
        password: form.secret("password"),
        rate_down: rate("rate_down")?,
        rate_up: rate("rate_up")?,
        address: form.given("address"),
        pool: form.given("pool"),
        prefix: text("prefix"),
        routes: Some(routes.map(Into::into).collect()),
        // The billing system may have suspended the customer while the form was open.
        state: form
            .text("state")
            .parse()
            .ok()
            .filter(|_| form.text("state") != form.text("shown_state")),
        plan: text("plan"),
        note: text("note"),
        full_name: text("full_name"),
        phone: text("phone"),
    })
}

/// Stores the customer `name`, or a new one, and opens its page.
async fn submit(user: &User, name: Option<String>, form: FormData) -> Response {
    let put = async {
        let username = name.clone().or_else(|| form.given("username"));
        let path = api_path(&username.ok_or_else(|| invalid("username", "is required"))?);
        let request = match (&name, user.get::<LocalUser>(&path).await) {
            (None, Ok(_)) => return Err(invalid("username", "belongs to another customer")),
            (None, Err(_)) => request(&form)?,
            (Some(_), present) => request(&refreshed(&form, &present?))?,
        };
        user.send::<LocalUser>(Method::PUT, &path, Some(&request)).await
    };
    match put.await {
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

pub(super) async fn delete(user: User, Path(name): Path<String>) -> Result<Response, RequestError> {
    user.send::<Deleted>(Method::DELETE, &api_path(&name), None::<&()>).await?;
    Ok(redirect(&format!("{PATH}?changed=1")))
}

#[cfg(test)]
mod tests {
    use super::*;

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
