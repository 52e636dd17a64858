//! Schedules of rules.

use super::rules::given;
use super::{Answer, Created, Data, Done, Json, read, time};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::operations::firewall::named;
use api::types::firewall::{Schedule, ScheduleRequest};
use axum::Router;
use axum::extract::State;
use axum::routing::{get, put};
use management::caller::Caller;
use management::service::Api;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// What AiFw gives for a schedule without days, in the capitals that its interface looks for.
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
            description: given(schedule.description),
            time_ranges: schedule.time_ranges,
            days_of_week: given(schedule.days_of_week).unwrap_or_else(|| EVERY_DAY.to_owned()),
            enabled: schedule.enabled,
            created_at: schedule.created_at.map(time).unwrap_or_default(),
        }
    }
}

/// Answers have text with commas, forms a list.
#[derive(Deserialize)]
#[serde(untagged, expecting = "give a text or a list of texts")]
enum Several {
    Text(String),
    List(Vec<String>),
}

impl From<Several> for String {
    fn from(several: Several) -> Self {
        match several {
            Several::Text(text) => text,
            Several::List(list) => list.join(","),
        }
    }
}

#[derive(Deserialize)]
struct Form {
    name: String,
    description: Option<String>,
    time_ranges: Several,
    days_of_week: Option<Several>,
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

async fn list(api: State<Arc<Api>>) -> Answer<Data<Vec<Record>>> {
    let Enveloped(mut list, _) = named::list_schedules(api, read(NoQuery {})).await?;
    list.schedules.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(Data(list.schedules.into_iter().map(Into::into).collect()))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> Answer<Created<Record>> {
    let (_, Enveloped(made, _)) = named::create_schedule(caller, api, Body(form.into())).await?;
    Ok(Created(made.into()))
}

async fn change(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> Answer<Data<Record>> {
    let Enveloped(now, _) = named::update_schedule(caller, api, id, Body(form.into())).await?;
    Ok(Data(now.into()))
}

async fn remove(caller: Caller, api: State<Arc<Api>>, id: PathArg<String>) -> Answer<Done> {
    let done = named::delete_schedule(caller, api, id).await?;
    Ok(Done(done.0.to_owned()))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/schedules", get(list).post(add))
        .route("/api/v1/schedules/{id}", put(change).delete(remove))
}
