//! Customers page: the list of local customers, with bulk changes and export.

mod edit;
mod import;

use crate::client::{Console, RequestError, User};
use crate::download;
use crate::form::{FormData, invalid};
use crate::layout::{Layout, html, redirect, with_error_status};
use crate::sorting::{ROWS, Sorting};
use crate::subscribers::query_params;
use crate::text::{plural, rate_input, url_encode};
use api::ApiError;
use api::types::import::FILE_BYTES_MAX;
use api::types::local_user::{BulkChanged, BulkRequest, LocalUser, LocalUserList, UserState};
use api::types::plan::PlanList;
use askama::Template;
use axum::extract::{DefaultBodyLimit, Query};
use axum::http::Method;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};
use serde::Deserialize;

const PATH: &str = "/subscribers/customers";

/// Options of the state filter. The edit form offers the same options without the first.
const STATES: &[(&str, &str)] =
    &[("", "All"), ("active", "Active"), ("restricted", "Restricted"), ("suspended", "Suspended")];
const ACTIONS: &[(&str, &str)] = &[
    ("", "Choose…"),
    ("active", "Reactivate"),
    ("restricted", "Restrict to the walled garden"),
    ("suspended", "Suspend"),
    ("plan", "Set the plan"),
    ("remove", "Delete"),
];

/// Query parameters of the customer list.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct Filter {
    search: String,
    state: String,
    plan: String,
    /// The number of customers that the last action changed.
    changed: Option<u64>,
    /// Of those, the number whose own rates override their new plan.
    own_rates: Option<u64>,
}

impl Filter {
    fn form(&self) -> FormData {
        [
            ("search", self.search.clone()),
            ("state", self.state.clone()),
            ("plan", self.plan.clone()),
        ]
        .into()
    }

    /// Returns the filter as query parameters, each preceded by `&`. The console and the API share them.
    fn query(&self) -> String {
        query_params([
            ("search", self.search.trim()),
            ("state", &self.state),
            ("plan", self.plan.trim()),
        ])
    }

    /// Fetches a page of the matching customers, by name.
    async fn page(&self, user: &User, after: Option<&str>) -> Result<LocalUserList, RequestError> {
        let after = after.map(|name| format!("&after={}", url_encode(name))).unwrap_or_default();
        user.get(&format!("/api/v1/subscribers/users?limit=1000{}{after}", self.query())).await
    }
}

#[derive(Template)]
#[template(path = "customers.html")]
struct Page {
    layout: Layout,
    filter: Filter,
    sorting: Sorting,
    customers: Vec<LocalUser>,
    total: usize,
    plans: Vec<String>,
    bulk: FormData,
    denied: Option<String>,
}

impl Page {
    fn link(&self) -> String {
        format!("{PATH}?{}", self.filter.query())
    }

    /// Returns the choices of whom an action applies to.
    fn scopes(&self) -> [(String, String); 2] {
        let total = self.total;
        [
            ("ticked".into(), "the ticked customers".into()),
            (total.to_string(), format!("all {total} in this list")),
        ]
    }
}

/// Returns the names of the configured plans.
async fn plans(user: &User) -> Vec<String> {
    let list = user.get::<PlanList>("/api/v1/plans?consistency=local").await;
    list.into_iter().flat_map(|list| list.plans).map(|plan| plan.name).collect()
}

async fn page(
    user: &User,
    filter: Filter,
    mut sorting: Sorting,
    bulk: FormData,
) -> Result<Page, RequestError> {
    if sorting.order.is_empty() {
        "username".clone_into(&mut sorting.order);
    }
    let list = format!(
        "/api/v1/subscribers/users?limit={ROWS}{}{}",
        filter.query(),
        sorting.query(sorting.offset)
    );
    let (mut layout, list, plans) = tokio::join!(
        Layout::of(user, PATH, "Customers"),
        user.get::<LocalUserList>(&list),
        plans(user)
    );
    let LocalUserList { users: customers, total, .. } = list?;
    if let Some(changed) = filter.changed {
        let own_rates = match filter.own_rates {
            None | Some(0) => String::new(),
            Some(count) => format!(" For {count} of them, their own rates override the plan."),
        };
        layout.done = Some(format!("Done for {}.{own_rates}", plural(changed, "customer")));
    }
    let total = total.unwrap_or(0);
    let denied = user.missing_customer_permission();
    Ok(Page { layout, filter, sorting, customers, total, plans, bulk, denied })
}

async fn show(
    user: User,
    Query(filter): Query<Filter>,
    Query(sorting): Query<Sorting>,
) -> Result<Response, RequestError> {
    Ok(html(&page(&user, filter, sorting, FormData::default()).await?))
}

/// Returns the ticked customers, or all that match the filter if they are still as many as the page said.
async fn selected(
    user: &User,
    filter: &Filter,
    form: &FormData,
) -> Result<Vec<String>, RequestError> {
    // The scope is either `ticked` or the number of matches that the page showed.
    let Ok(shown) = form.text("scope").parse::<usize>() else {
        let ticked = form.all("username");
        if ticked.is_empty() {
            return Err(invalid("scope", "tick at least one customer"));
        }
        return Ok(ticked);
    };
    let mut page = filter.page(user, None).await?;
    let mut names: Vec<String> = Vec::new();
    loop {
        names.extend(page.users.into_iter().map(|customer| customer.username));
        // A list that has grown is refused below, so the rest of it is not needed.
        if names.len() > shown {
            break;
        }
        let Some(next) = page.next else { break };
        page = filter.page(user, Some(&next)).await?;
    }
    if names.len() != shown {
        return Err(ApiError::conflict(
            "The list has changed since you loaded it. Review it again.",
        )
        .into());
    }
    Ok(names)
}

async fn try_change(
    user: &User,
    filter: &Filter,
    form: &FormData,
) -> Result<BulkChanged, RequestError> {
    let mut request = BulkRequest::default();
    match form.text("action") {
        "remove" => request.remove = true,
        "plan" => {
            request.plan =
                Some(form.given("new_plan").ok_or_else(|| invalid("new_plan", "is required"))?)
        }
        state => {
            request.state =
                Some(state.parse::<UserState>().map_err(|_| invalid("action", "is required"))?)
        }
    }
    request.usernames = selected(user, filter, form).await?;
    user.send(Method::POST, "/api/v1/subscribers/bulk", Some(&request)).await
}

async fn change(
    user: User,
    Query(filter): Query<Filter>,
    Form(form): Form<FormData>,
) -> Result<Response, RequestError> {
    match try_change(&user, &filter, &form).await {
        Ok(BulkChanged { changed, with_own_rates }) => {
            let own_rates = if with_own_rates > 0 {
                format!("&own_rates={with_own_rates}")
            } else {
                String::new()
            };
            Ok(redirect(&format!("{PATH}?changed={changed}{own_rates}{}", filter.query())))
        }
        Err(refused) => {
            let page = page(&user, filter, Sorting::default(), form.refused(&refused)).await?;
            Ok(with_error_status(&refused, &page))
        }
    }
}

/// Streams all customers that match the filter, in the form that an import reads.
async fn export(user: User, Query(filter): Query<Filter>) -> Result<Response, RequestError> {
    let clock = user.clock().await;
    let rows = move |after: Option<String>| {
        let user = user.clone();
        let filter = filter.clone();
        async move {
            let page = filter.page(&user, after.as_deref()).await?;
            let rows = page.users.iter().map(|one| download::row(&one.export_row(rate_input)));
            Ok((rows.collect(), page.next.map(Some)))
        }
    };
    download::table("customers", &clock, &LocalUser::EXPORT_TITLES, None, rows).await
}

pub(crate) fn routes() -> Router<Console> {
    let upload = post(import::run).layer(DefaultBodyLimit::max(FILE_BYTES_MAX));
    let preview = post(import::preview).layer(DefaultBodyLimit::max(FILE_BYTES_MAX));
    Router::new()
        .route(PATH, get(show).post(change))
        .route("/subscribers/customers/export", get(export))
        .route("/subscribers/customers/new", get(edit::show_new).post(edit::add))
        .route("/subscribers/customers/import", upload.get(import::show))
        .route("/subscribers/customers/preview", preview)
        .route("/customer/{name}/edit", get(edit::show).post(edit::save))
        .route("/customer/{name}/delete", post(edit::delete))
}
