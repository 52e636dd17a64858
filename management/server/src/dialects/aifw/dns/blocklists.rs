//! DNS blocklists, custom blocks and the allowlist.

use crate::dialects::aifw::forms::{Form, extract};
use crate::dialects::aifw::{AifwResult, Bare, Json, bad_request, read};
use crate::http::extract::{Body, Enveloped, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::dns::{self, blocklists};
use api::types::dns::{
    Blocklist, BlocklistOutcome, BlocklistsEnabled, DnsPattern, DnsPatternRequest, DnsSettings,
};
use axum::Router;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use management::auth::caller::Caller;
use management::service::Api;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const LIST: [&str; 7] = ["name", "category", "url", "format", "action", "redirect_ip", "enabled"];

/// A blocklist. There are no built-in ones.
#[derive(Serialize)]
struct Source {
    #[serde(flatten)]
    list: Blocklist,
    built_in: bool,
}

fn source(list: Blocklist) -> Source {
    Source { list, built_in: false }
}

#[derive(Deserialize)]
struct ListFilter {
    category: Option<String>,
    enabled: Option<bool>,
}

async fn lists(
    api: State<Arc<Api>>,
    Query(ListFilter { category, enabled }): Query<ListFilter>,
) -> AifwResult<Bare<Vec<Source>>> {
    let Enveloped(all, _) = blocklists::list_blocklists(api, read(NoQuery {})).await?;
    let all = all.blocklists.into_iter().filter(|list| {
        category.as_ref().is_none_or(|category| *category == list.config.category)
            && enabled.is_none_or(|enabled| enabled == list.config.enabled)
    });
    Ok(Bare(all.map(source).collect()))
}

async fn show(api: State<Arc<Api>>, id: PathArg<String>) -> AifwResult<Bare<Source>> {
    let Enveloped(list, _) = blocklists::show_blocklist(api, id, read(NoQuery {})).await?;
    Ok(Bare(source(list)))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Bare<Source>> {
    let request = Body(extract(form, &LIST)?);
    let (_, Enveloped(list, _)) = blocklists::create_blocklist(caller, api, request).await?;
    Ok(Bare(source(list)))
}

/// Updates the fields that the form contains and keeps the rest.
async fn change(
    caller: Caller,
    api: State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Bare<Source>> {
    let current = blocklists::show_blocklist(api.clone(), PathArg(id.clone()), read(NoQuery {}));
    let Enveloped(Blocklist { config, .. }, _) = current.await?;
    let mut all = super::to_form(&config, &LIST, Form::new());
    all.extend(form);
    let request = Body(extract(all, &LIST)?);
    let Enveloped(list, _) =
        blocklists::update_blocklist(caller, api, PathArg(id), request).await?;
    Ok(Bare(source(list)))
}

async fn remove(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
) -> AifwResult<StatusCode> {
    blocklists::delete_blocklist(caller, api, id).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn refresh(api: State<Arc<Api>>, id: PathArg<String>) -> AifwResult<Bare<BlocklistOutcome>> {
    let Enveloped(outcome, _) = blocklists::refresh_blocklist(api, id).await?;
    Ok(Bare(outcome))
}

async fn refresh_all(api: State<Arc<Api>>) -> AifwResult<Bare<Vec<BlocklistOutcome>>> {
    let Enveloped(all, _) = blocklists::refresh_blocklists(api).await?;
    Ok(Bare(all.outcomes))
}

#[derive(Deserialize)]
struct Switch {
    enabled: bool,
}

async fn switch(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(Switch { enabled }): Json<Switch>,
) -> AifwResult<Bare<BlocklistsEnabled>> {
    let requested = Body(BlocklistsEnabled { enabled });
    let Enveloped(current, _) = blocklists::set_blocking(caller, api, requested).await?;
    Ok(Bare(current))
}

/// Refresh schedule, as a cron expression with a seconds field.
#[derive(Serialize, Deserialize)]
struct Schedule {
    cron: String,
    #[serde(default)]
    on_boot: bool,
    #[serde(default)]
    concurrency: u32,
    enabled: bool,
}

fn cron(hours: u32) -> String {
    if hours < 24 { format!("0 0 */{hours} * * *") } else { format!("0 0 0 */{} * *", hours / 24) }
}

/// Returns the `n` of a cron field `*/n`.
fn step(field: &str) -> Option<u32> {
    field.strip_prefix("*/")?.parse().ok()
}

/// Converts a cron expression to an interval in hours; `None` if it is not a simple interval.
fn hours(cron: &str) -> Option<u32> {
    let words: Vec<_> = cron.split_whitespace().collect();
    let [_, _, hour, day, "*", "*"] = words.as_slice() else { return None };
    let is_fixed_hour = hour.parse::<u32>().is_ok();
    match (*hour, *day) {
        ("*", "*") => Some(1),
        (_, "*") if is_fixed_hour => Some(24),
        (hour, "*") => step(hour),
        (_, day) if is_fixed_hour => step(day)?.checked_mul(24),
        _ => None,
    }
}

async fn schedule(api: State<Arc<Api>>) -> AifwResult<Bare<Schedule>> {
    let Enveloped(current, _) = dns::dns_config(api, read(NoQuery {})).await?;
    let enabled = current.blocklists_enabled.unwrap_or_default();
    let cron = cron(current.refresh_hours.unwrap_or(24));
    Ok(Bare(Schedule { cron, on_boot: true, concurrency: 1, enabled }))
}

async fn set_schedule(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(requested): Json<Schedule>,
) -> AifwResult<Bare<Schedule>> {
    let refresh_hours = hours(&requested.cron).ok_or_else(|| {
        bad_request("The schedule must be an interval of hours or days, such as 0 0 */6 * * *")
    })?;
    let request = DnsSettings {
        refresh_hours: Some(refresh_hours),
        blocklists_enabled: Some(requested.enabled),
        ..DnsSettings::default()
    };
    dns::set_dns_config(caller, api.clone(), Body(request)).await?;
    schedule(api).await
}

fn pattern(form: Form) -> AifwResult<Body<DnsPatternRequest>> {
    Ok(Body(extract(form, &["pattern", "note"])?))
}

async fn blocked(api: State<Arc<Api>>) -> AifwResult<Bare<Vec<DnsPattern>>> {
    let Enveloped(list, _) = blocklists::list_customblocks(api, read(NoQuery {})).await?;
    Ok(Bare(list.patterns))
}

async fn block(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Bare<DnsPattern>> {
    let (_, Enveloped(created, _)) =
        blocklists::create_customblock(caller, api, pattern(form)?).await?;
    Ok(Bare(created))
}

async fn unblock(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
) -> AifwResult<StatusCode> {
    blocklists::delete_customblock(caller, api, id).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn allowed(api: State<Arc<Api>>) -> AifwResult<Bare<Vec<DnsPattern>>> {
    let Enveloped(list, _) = blocklists::list_allowed_domains(api, read(NoQuery {})).await?;
    Ok(Bare(list.patterns))
}

async fn allow(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Bare<DnsPattern>> {
    let (_, Enveloped(created, _)) =
        blocklists::create_allowed_domain(caller, api, pattern(form)?).await?;
    Ok(Bare(created))
}

async fn remove_allowed(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
) -> AifwResult<StatusCode> {
    blocklists::delete_allowed_domain(caller, api, id).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/dns/blocklists", get(lists).merge(post(add)))
        .route("/api/v1/dns/blocklists/{id}", get(show).merge(put(change)).merge(delete(remove)))
        .route("/api/v1/dns/blocklists/{id}/refresh", post(refresh))
        .route("/api/v1/dns/blocklists/refresh-all", post(refresh_all))
        .route("/api/v1/dns/blocklists/enabled", put(switch))
        .route("/api/v1/dns/blocklists/schedule", get(schedule).merge(put(set_schedule)))
        .route("/api/v1/dns/customblocks", get(blocked).merge(post(block)))
        .route("/api/v1/dns/customblocks/{id}", delete(unblock))
        .route("/api/v1/dns/whitelist", get(allowed).merge(post(allow)))
        .route("/api/v1/dns/whitelist/{id}", delete(remove_allowed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_is_a_number_of_hours() {
        for (text, want) in [
            ("0 0 */6 * * *", Some(6)),
            ("0 0 * * * *", Some(1)),
            ("0 0 3 * * *", Some(24)),
            ("0 30 4 */7 * *", Some(168)),
            ("0 0 3 * * 1", None),
            ("0 0 3,15 * * *", None),
            ("daily", None),
        ] {
            assert_eq!(hours(text), want, "{text}");
        }
        for every in [1, 6, 23, 24, 168] {
            assert_eq!(hours(&cron(every)), Some(every));
        }
    }
}
