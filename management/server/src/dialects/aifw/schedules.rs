//! Firewall rule schedules.

use super::rules::non_empty;
use super::{AifwResult, Created, Data, Done, Json, read, time};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::firewall::named;
use api::types::firewall::{Schedule, ScheduleRequest};
use axum::Router;
use axum::extract::State;
use management::auth::caller::Caller;
use management::service::Api;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// AiFw's value for a schedule without days, capitalized as its UI expects.
const EVERY_DAY: &str = "Mon,Tue,Wed,Thu,Fri,Sat,Sun";

#[derive(Serialize)]
struct Record {
    id: String,
    name: String,
    description: Option<String>,
    time_ranges: String,
    days_of_week: String,
    enabled: bool,
    created_at: String,
}

impl From<Schedule> for Record {
    fn from(schedule: Schedule) -> Self {
        Self {
            id: schedule.id,
            name: schedule.name,
            description: non_empty(schedule.description),
            time_ranges: schedule.time_ranges,
            days_of_week: non_empty(schedule.days_of_week).unwrap_or_else(|| EVERY_DAY.to_owned()),
            enabled: schedule.enabled,
            created_at: schedule.created_at.map(time).unwrap_or_default(),
        }
    }
}

/// A comma-separated string, as in responses, or a list, as in forms.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a string or a list of strings")]
enum StringOrList {
    Text(String),
    List(Vec<String>),
}

impl From<StringOrList> for String {
    fn from(value: StringOrList) -> Self {
        match value {
            StringOrList::Text(text) => text,
            StringOrList::List(list) => list.join(","),
        }
    }
}

#[derive(Deserialize)]
struct Form {
    name: String,
    description: Option<String>,
    time_ranges: StringOrList,
    days_of_week: Option<StringOrList>,
    enabled: Option<bool>,
}

impl From<Form> for ScheduleRequest {
    fn from(form: Form) -> Self {
        Self {
            name: Some(form.name),
            description: Some(form.description.unwrap_or_default()),
            time_ranges: Some(form.time_ranges.into()),
            days_of_week: Some(form.days_of_week.map(Into::into).unwrap_or_default()),
            enabled: Some(form.enabled.unwrap_or(true)),
        }
    }
}

async fn list(api: State<Arc<Api>>) -> AifwResult<Data<Vec<Record>>> {
    let Enveloped(mut list, _) = named::list_schedules(api, read(NoQuery {})).await?;
    list.schedules.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(Data(list.schedules.into_iter().map(Into::into).collect()))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Created<Record>> {
    let (_, Enveloped(created, _)) = named::create_schedule(caller, api, Body(form.into())).await?;
    Ok(Created(created.into()))
}

async fn change(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Data<Record>> {
    let Enveloped(current, _) = named::update_schedule(caller, api, id, Body(form.into())).await?;
    Ok(Data(current.into()))
}

async fn remove(caller: Caller, api: State<Arc<Api>>, id: PathArg<String>) -> AifwResult<Done> {
    let done = named::delete_schedule(caller, api, id).await?;
    Ok(Done(done.0.to_owned()))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/schedules", get(list).merge(post(add)))
        .route("/api/v1/schedules/{id}", put(change).merge(delete(remove)))
}
