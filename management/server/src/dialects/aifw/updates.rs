//! Host management of this node: package updates, reboot and shutdown, SSH, console and DNS servers.

use super::forms::{Form, check, extract, fields};
use super::{AifwResult, Bare, Data, Done, Json, read, time};
use crate::http::extract::{Body, NoQuery, OptionalBody, WithMessage};
use crate::http::router::App;
use crate::http::routes::{get, post, put};
use crate::operations::updates;
use api::ApiError;
use api::types::updates::{
    ConsoleSettings, MachineJob, MachineOrder, NameServersRequest, PowerRequest, SshSettings,
};
use axum::Router;
use axum::extract::State;
use management::auth::caller::Caller;
use management::service::Api;
use serde_json::{Value, json};
use std::sync::Arc;

type Node = State<Arc<Api>>;
type JobResult = Result<WithMessage<MachineOrder>, ApiError>;

const SCHEDULE: [&str; 6] =
    ["enabled", "day_of_week", "time", "auto_check", "auto_install", "auto_reboot"];
const NOT_FORCED: OptionalBody<PowerRequest> = OptionalBody(PowerRequest { force: false });

fn done(result: JobResult) -> AifwResult<Done> {
    Ok(Done(result?.0))
}

async fn status(api: Node) -> AifwResult<Bare<Value>> {
    let current = updates::update_status(api, read(NoQuery {})).await?.0;
    // On Debian, OS updates are package updates.
    Ok(Bare(json!({
        "os_version": current.os_version, "last_check": current.last_check.map(time), "pending_os_updates": false,
        "pending_pkg_count": current.pending_packages.len(), "pending_packages": current.pending_packages,
        "needs_reboot": current.needs_reboot, "checking": current.checking, "installing": current.installing,
    })))
}

fn job_row(index: usize, job: &MachineJob) -> Value {
    json!({
        "id": format!("{}-{index}", job.at), "action": job.action, "details": job.details,
        "status": if job.is_done { "success" } else { "error" }, "created_at": time(job.at),
    })
}

async fn history(api: Node) -> AifwResult<Data<Vec<Value>>> {
    let jobs = updates::update_history(api, read(NoQuery {})).await?.0.jobs;
    Ok(Data(jobs.iter().enumerate().map(|(index, job)| job_row(index, job)).collect()))
}

/// Read-only fields. Tandem never upgrades itself automatically: an operator must read the changelog first.
fn fixed() -> Form {
    fields(json!({ "auto_update_aifw": false }))
}

async fn schedule(api: Node) -> AifwResult<Bare<Form>> {
    let current = updates::update_schedule(api, read(NoQuery {})).await?.0;
    Ok(Bare(super::forms::to_form(&current, &SCHEDULE, fixed())))
}

async fn set_schedule(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Done> {
    check(&form, &fixed())?;
    updates::set_update_schedule(caller, api, Body(extract(form, &SCHEDULE)?)).await?;
    Ok(Done("Schedule updated on all nodes".to_owned()))
}

async fn product(api: Node) -> AifwResult<Bare<Value>> {
    let status = updates::product_status(api, read(NoQuery {})).await?.0;
    let current = status.current_version.unwrap_or_else(|| status.running_version.clone());
    let latest = status.latest_version.unwrap_or_else(|| current.clone());
    Ok(Bare(json!({
        "update_available": latest != current, "current_version": current, "latest_version": latest, "release_notes": "",
        "published_at": "", "tarball_url": null, "checksum_url": null, "has_backup": status.backup_version.is_some(),
        "backup_version": status.backup_version, "restart_pending": status.restart_pending, "running_version": status.running_version,
        "reboot_recommended": false, "reboot_reason": null,
    })))
}

async fn check_product(caller: Caller, api: Node) -> AifwResult<Bare<Value>> {
    updates::check_product(caller, api.clone()).await?;
    product(api).await
}

fn installed(result: JobResult) -> AifwResult<Bare<Value>> {
    let WithMessage(message, ..) = result?;
    let is_replaced = management::system::machine::packages::is_replaced();
    Ok(Bare(
        json!({ "message": message, "restart_required": is_replaced, "reboot_recommended": false, "reboot_reason": null }),
    ))
}

fn report(result: JobResult, requires_reboot: bool) -> AifwResult<Bare<Value>> {
    let WithMessage(message, order, _) = result?;
    let warning = if order.is_over { None } else { Some(message) };
    Ok(Bare(
        json!({ "ok": true, "requires_reboot": requires_reboot, "requires_service_restart": null, "warning": warning }),
    ))
}

async fn ssh(api: Node) -> AifwResult<Bare<SshSettings>> {
    Ok(Bare(updates::show_ssh(api, read(NoQuery {})).await?.0))
}

async fn set_ssh(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Bare<Value>> {
    let new = extract(form, &["enabled", "port", "password_auth", "permit_root_login"])?;
    report(updates::set_ssh(caller, api, Body(new)).await, false)
}

async fn console() -> AifwResult<Bare<ConsoleSettings>> {
    Ok(Bare(updates::show_console(read(NoQuery {})).await?.0))
}

async fn set_console(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Bare<Value>> {
    report(updates::set_console(caller, api, Body(extract(form, &["kind", "baud"])?)).await, true)
}

pub(super) async fn set_name_servers(
    caller: Caller,
    api: Node,
    Json(form): Json<Form>,
) -> AifwResult<Done> {
    let new: NameServersRequest = extract(form, &["servers"])?;
    done(updates::set_name_servers(caller, api, Body(new)).await)
}

async fn reboot(caller: Caller, api: Node) -> AifwResult<Done> {
    done(updates::reboot(caller, api, NOT_FORCED).await)
}

async fn shut_down(caller: Caller, api: Node) -> AifwResult<Done> {
    done(updates::shut_down(caller, api, NOT_FORCED).await)
}

async fn restart(caller: Caller, api: Node) -> AifwResult<Done> {
    done(updates::restart_product(caller, api, NOT_FORCED).await)
}

async fn check_updates(caller: Caller, api: Node) -> AifwResult<Done> {
    done(updates::check_updates(caller, api).await)
}

async fn install(caller: Caller, api: Node) -> AifwResult<Done> {
    done(updates::install_updates(caller, api).await)
}

async fn upgrade(caller: Caller, api: Node) -> AifwResult<Bare<Value>> {
    installed(updates::install_product(caller, api).await)
}

async fn roll_back(caller: Caller, api: Node) -> AifwResult<Bare<Value>> {
    installed(updates::roll_product_back(caller, api).await)
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/updates/status", get(status))
        .route("/api/v1/updates/check", post(check_updates))
        .route("/api/v1/updates/install", post(install))
        .route("/api/v1/updates/history", get(history))
        .route("/api/v1/updates/schedule", get(schedule).merge(put(set_schedule)))
        .route("/api/v1/updates/reboot", post(reboot))
        .route("/api/v1/updates/shutdown", post(shut_down))
        .route("/api/v1/updates/aifw/status", get(product))
        .route("/api/v1/updates/aifw/check", post(check_product))
        .route("/api/v1/updates/aifw/install", post(upgrade))
        .route("/api/v1/updates/aifw/rollback", post(roll_back))
        .route("/api/v1/updates/aifw/restart", post(restart))
        .route("/api/v1/updates/aifw/reboot", post(reboot))
        .route("/api/v1/system/ssh", get(ssh).merge(put(set_ssh)))
        .route("/api/v1/system/console", get(console).merge(put(set_console)))
}
