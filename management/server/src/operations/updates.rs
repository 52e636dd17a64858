//! Privileged host operations: package updates, reboot and shutdown, SSH, console and DNS servers.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, OptionalBody, Read, WithMessage};
use crate::http::routes::{Routes, routes};
use crate::operations::config::{WriteErrors, amend};
use api::types::config::UpdatesConfig;
use api::types::updates::{
    ConsoleKind, ConsoleSettings, MachineJobList, MachineOrder, NameServersRequest, PowerRequest,
    ProductStatus, SshSettings, UpdateStatus,
};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use context::settings::running;
use management::audit::AuditEvent;
use management::auth::caller::{Caller, Meta};
use management::config::{Amendment, meta_of_running};
use management::errors::internal;
use management::service::Api;
use management::system::machine::packages::{self, PRODUCT};
use management::system::machine::{access, jobs, power};
use serde_json::json;
use std::sync::Arc;
use utoipa::IntoResponses;

type JobResult = Result<WithMessage<MachineOrder>, ApiError>;

/// The host refused or cannot run the job
#[derive(IntoResponses)]
#[response(status = 409)]
#[expect(dead_code, reason = "only documents responses")]
struct Refused(ErrorBody);

/// Runs a host job and records it in the audit log.
async fn run_job(api: &Api, caller: &Caller, action: &str, args: &[String]) -> JobResult {
    let context = &api.member()?.context;
    let node = api.process.config.name.clone();
    jobs::check_available(context)?;
    let audit = AuditEvent::new("machine.job", format!("machine/{node}"));
    let after = json!({ "action": action, "with": args });
    let output =
        api.audited(&caller.into(), audit, after, jobs::run(context, action, args)).await?;
    let job = MachineOrder { node, is_over: output.is_some() };
    Ok(WithMessage(
        output.unwrap_or_else(|| "Still running; the result will appear in the history".to_owned()),
        job,
        Meta::default(),
    ))
}

/// Drains this node and begins `action`: a reboot, a shutdown, or a restart of the daemon.
async fn take_down(
    api: &Api,
    caller: &Caller,
    action: &'static str,
    request: PowerRequest,
) -> JobResult {
    // Spawn it, so that it continues if the client disconnects.
    let work =
        power::take_down(api.member()?.context.clone(), caller.into(), action, request.force);
    tokio::spawn(work).await.map_err(internal)??;
    let node = api.process.config.name.clone();
    let text = format!("Node {node} is drained, and its {action} will start shortly");
    Ok(WithMessage(text, MachineOrder { node, is_over: false }, Meta::default()))
}

/// List available package updates
#[utoipa::path(
    get, path = "/api/v1/updates/status", tag = "updates",
    responses((status = 200, description = "For the responding node", body = Envelope<UpdateStatus>)),
    security(("jwt" = ["updates:read"])),
)]
pub async fn update_status(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> ApiResult<UpdateStatus> {
    let pending = packages::pending().await?.into_iter().filter(|[name, ..]| name != PRODUCT);
    let checked = jobs::history().into_iter().find(|job| job.action == "check" && job.is_done);
    let status = UpdateStatus {
        node: api.process.config.name.clone(),
        os_version: management::system::host::info().os_full_release,
        last_check: checked.map(|job| job.at),
        pending_packages: pending
            .map(|[name, old, new]| format!("{name} {old} -> {new}"))
            .collect(),
        needs_reboot: packages::needs_reboot(),
        checking: jobs::is_running("check").await,
        installing: jobs::is_running("install*").await,
    };
    Ok(Enveloped(status, Meta::default()))
}

/// Refresh the package lists
#[utoipa::path(
    post, path = "/api/v1/updates/check", tag = "updates",
    responses((status = 200, description = "Result of the job", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["updates:install"])),
)]
pub async fn check_updates(caller: Caller, State(api): State<Arc<Api>>) -> JobResult {
    run_job(&api, &caller, "check", &[]).await
}

/// Install package updates
///
/// Upgrades all packages except Tandem. No package is removed, and modified configuration files are kept.
#[utoipa::path(
    post, path = "/api/v1/updates/install", tag = "updates",
    responses((status = 200, description = "Result of the job", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["updates:install"])),
)]
pub async fn install_updates(caller: Caller, State(api): State<Arc<Api>>) -> JobResult {
    run_job(&api, &caller, "install", &[]).await
}

/// List recent host jobs
#[utoipa::path(
    get, path = "/api/v1/updates/history", tag = "updates",
    responses((status = 200, description = "For the responding node", body = Envelope<MachineJobList>)),
    security(("jwt" = ["updates:read"])),
)]
pub async fn update_history(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> ApiResult<MachineJobList> {
    let node = api.process.config.name.clone();
    let jobs = jobs::history();
    Ok(Enveloped(MachineJobList { node, count: jobs.len(), jobs }, Meta::default()))
}

/// Show the weekly update window
#[utoipa::path(
    get, path = "/api/v1/updates/schedule", tag = "updates",
    responses((status = 200, description = "The window, which applies to all nodes", body = Envelope<UpdatesConfig>)),
    security(("jwt" = ["updates:read"])),
)]
pub async fn update_schedule(
    State(api): State<Arc<Api>>,
    read: Read<NoQuery>,
) -> ApiResult<UpdatesConfig> {
    let state = api.read(read.level).await?;
    Ok(Enveloped(running(&state).config.updates.clone(), meta_of_running(&state)))
}

/// Set the weekly update window
#[utoipa::path(
    put, path = "/api/v1/updates/schedule", tag = "updates",
    request_body = UpdatesConfig,
    responses((status = 200, description = "The updated object", body = Envelope<UpdatesConfig>), WriteErrors),
    security(("jwt" = ["updates:install"])),
)]
pub async fn set_update_schedule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(new): Body<UpdatesConfig>,
) -> ApiResult<UpdatesConfig> {
    let plan = |_: &raft_store::State| Ok(vec![Amendment::put(&["updates"], &new)?]);
    let meta = amend(&api, "updates changed", &caller, &plan).await?;
    Ok(Enveloped(new, meta))
}

/// Reboot the host
///
/// The node is drained first, and undrained when it is back. Fails while another node is restarting or unreachable, or
/// if no other node could take over one of its groups.
#[utoipa::path(
    post, path = "/api/v1/updates/reboot", tag = "updates",
    request_body(content = Option<PowerRequest>, description = "Optional"),
    responses((status = 200, description = "Result of the job", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["system:reboot"])),
)]
pub async fn reboot(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<PowerRequest>,
) -> JobResult {
    take_down(&api, &caller, "reboot", request).await
}

/// Shut down the host
///
/// The same checks apply as for a reboot.
#[utoipa::path(
    post, path = "/api/v1/updates/shutdown", tag = "updates",
    request_body(content = Option<PowerRequest>, description = "Optional"),
    responses((status = 200, description = "Result of the job", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["system:reboot"])),
)]
pub async fn shut_down(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<PowerRequest>,
) -> JobResult {
    take_down(&api, &caller, "shutdown", request).await
}

/// Show the running, installed and available Tandem versions
#[utoipa::path(
    get, path = "/api/v1/updates/aifw/status", tag = "updates",
    responses((status = 200, description = "For the responding node", body = Envelope<ProductStatus>)),
    security(("jwt" = ["updates:read"])),
)]
pub async fn product_status(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> ApiResult<ProductStatus> {
    let current_version = packages::installed().await;
    let pending = if current_version.is_some() { packages::pending().await? } else { Vec::new() };
    let newer = pending.into_iter().find(|[name, ..]| name == PRODUCT).map(|[_, _, new]| new);
    let status = ProductStatus {
        node: api.process.config.name.clone(),
        running_version: env!("CARGO_PKG_VERSION").to_owned(),
        latest_version: newer.or_else(|| current_version.clone()),
        current_version,
        backup_version: packages::previous_version().map(|(version, _)| version),
        restart_pending: packages::is_replaced(),
    };
    Ok(Enveloped(status, Meta::default()))
}

/// Check for a Tandem update
///
/// The same as refreshing the package lists.
#[utoipa::path(
    post, path = "/api/v1/updates/aifw/check", tag = "updates",
    responses((status = 200, description = "Result of the job", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["updates:install"])),
)]
pub async fn check_product(caller: Caller, State(api): State<Arc<Api>>) -> JobResult {
    run_job(&api, &caller, "check", &[]).await
}

/// Install the newest Tandem from the host's repositories
///
/// The daemon keeps running the old version until it is restarted.
#[utoipa::path(
    post, path = "/api/v1/updates/aifw/install", tag = "updates",
    responses((status = 200, description = "Result of the job", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["updates:install"])),
)]
pub async fn install_product(caller: Caller, State(api): State<Arc<Api>>) -> JobResult {
    let level = api.read(ReadLevel::Linearizable).await?.level();
    run_job(&api, &caller, "install-tandem", &[level.to_string()]).await
}

/// Roll back to the previous Tandem version
///
/// Fails once the cluster's feature level is higher than that version supports.
#[utoipa::path(
    post, path = "/api/v1/updates/aifw/rollback", tag = "updates",
    responses((status = 200, description = "Result of the job", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["updates:install"])),
)]
pub async fn roll_product_back(caller: Caller, State(api): State<Arc<Api>>) -> JobResult {
    let level = api.read(ReadLevel::Linearizable).await?.level();
    if let Some((version, old_level)) = packages::previous_version()
        && level > old_level
    {
        return Err(ApiError::conflict(format!(
            "the cluster is at feature level {level}, but version {version} may support only level {old_level}"
        )));
    }
    run_job(&api, &caller, "install-former", &[]).await
}

/// Restart the daemon
///
/// The same checks apply as for a reboot.
#[utoipa::path(
    post, path = "/api/v1/updates/aifw/restart", tag = "updates",
    request_body(content = Option<PowerRequest>, description = "Optional"),
    responses((status = 200, description = "Result of the job", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["updates:install"])),
)]
pub async fn restart_product(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<PowerRequest>,
) -> JobResult {
    take_down(&api, &caller, "restart", request).await
}

/// Reboot the host after an update
///
/// The same as `updates/reboot`.
#[utoipa::path(
    post, path = "/api/v1/updates/aifw/reboot", tag = "updates",
    request_body(content = Option<PowerRequest>, description = "Optional"),
    responses((status = 200, description = "Result of the job", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["updates:install"])),
)]
pub async fn reboot_after_update(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<PowerRequest>,
) -> JobResult {
    take_down(&api, &caller, "reboot", request).await
}

/// Show the host's SSH settings
#[utoipa::path(
    get, path = "/api/v1/system/ssh", tag = "system",
    responses((status = 200, description = "sshd's effective settings", body = Envelope<SshSettings>), Refused),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_ssh(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<SshSettings> {
    Ok(Enveloped(access::ssh(&api.member()?.context).await?, Meta::default()))
}

/// Formats a flag as an argument of a host job.
fn yes_no(flag: bool) -> String {
    if flag { "yes".to_owned() } else { "no".to_owned() }
}

/// Update the host's SSH settings
///
/// Open SSH sessions are not affected.
#[utoipa::path(
    put, path = "/api/v1/system/ssh", tag = "system",
    request_body = SshSettings,
    responses((status = 200, description = "Result of the job", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_ssh(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(new): Body<SshSettings>,
) -> JobResult {
    if new.port == 0 {
        return Err(ApiError::invalid("port", "must be 1 to 65535"));
    }
    let args = [
        yes_no(new.enabled),
        new.port.to_string(),
        yes_no(new.password_auth),
        yes_no(new.permit_root_login),
    ];
    run_job(&api, &caller, "ssh", &args).await
}

/// Show the host's console settings
#[utoipa::path(
    get, path = "/api/v1/system/console", tag = "system",
    responses((status = 200, description = "The settings for the next boot", body = Envelope<ConsoleSettings>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_console(_: Read<NoQuery>) -> ApiResult<ConsoleSettings> {
    Ok(Enveloped(access::console(), Meta::default()))
}

/// Update the host's console settings
///
/// Applies to GRUB and the kernel from the next boot.
#[utoipa::path(
    put, path = "/api/v1/system/console", tag = "system",
    request_body = ConsoleSettings,
    responses((status = 200, description = "Result of the job", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_console(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(new): Body<ConsoleSettings>,
) -> JobResult {
    if ![9600, 19_200, 38_400, 57_600, 115_200].contains(&new.baud) {
        return Err(ApiError::invalid("baud", "must be 9600, 19200, 38400, 57600 or 115200"));
    }
    let kind = match new.kind {
        ConsoleKind::Video => "video",
        ConsoleKind::Serial => "serial",
        ConsoleKind::Dual => "dual",
    };
    run_job(&api, &caller, "console", &[kind.to_owned(), new.baud.to_string()]).await
}

/// Set the host's DNS servers
///
/// Fails if another program manages `/etc/resolv.conf`.
#[utoipa::path(
    put, path = "/api/v1/dns", tag = "dns",
    request_body = NameServersRequest,
    responses((status = 200, description = "Result of the job", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["dns:write"])),
)]
pub async fn set_name_servers(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(new): Body<NameServersRequest>,
) -> JobResult {
    if !(1..=3).contains(&new.servers.len()) {
        return Err(ApiError::invalid("servers", "must be one to three addresses"));
    }
    let servers: Vec<_> = new.servers.iter().map(ToString::to_string).collect();
    run_job(&api, &caller, "names", &servers).await
}

pub(crate) fn routes() -> Routes {
    routes![
        update_status,
        check_updates,
        install_updates,
        update_history,
        update_schedule,
        set_update_schedule,
        reboot,
        shut_down,
        product_status,
        check_product,
        install_product,
        roll_product_back,
        restart_product,
        reboot_after_update,
        show_ssh,
        set_ssh,
        show_console,
        set_console,
        set_name_servers
    ]
}
