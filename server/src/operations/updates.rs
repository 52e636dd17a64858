//! What the machine below the node does as root: packages, power, its SSH server, its console, its name servers.

use crate::http::extract::{Answer, Body, Enveloped, NoQuery, OptionalBody, Read, Told};
use crate::http::routes::{Routes, routes};
use crate::operations::config::{Refusals, amend};
use api::types::config::UpdatesConfig;
use api::types::updates::{
    ConsoleKind, ConsoleSettings, MachineJobList, MachineOrder, NameServersRequest, PowerRequest,
    ProductStatus, SshSettings, UpdateStatus,
};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use gateway::settings::running;
use management::audit::Act;
use management::caller::{Caller, Meta};
use management::config::{Amendment, meta_of_running};
use management::errors::internal;
use management::machine::packages::{self, PRODUCT};
use management::machine::{access, jobs, power};
use management::service::Api;
use serde_json::json;
use std::sync::Arc;
use utoipa::IntoResponses;

type Done = Result<Told<MachineOrder>, ApiError>;

/// Why the machine stays as it is
#[derive(IntoResponses)]
#[response(status = 409)]
#[expect(dead_code, reason = "only describes answers")]
struct Refused(ErrorBody);

/// Gives the machine an order, with a record in the audit trail.
async fn order(api: &Api, caller: &Caller, action: &str, words: &[String]) -> Done {
    let (local, node) = (&api.member()?.local, api.process.config.name.clone());
    jobs::possible(local)?;
    let (act, after) = (
        Act::new("machine.job", format!("machine/{node}")),
        json!({ "action": action, "with": words }),
    );
    let said = api.noted(&caller.into(), act, after, jobs::run(local, action, words)).await?;
    let order = MachineOrder { node, is_over: said.is_some() };
    Ok(Told(
        said.unwrap_or_else(|| "It goes on; the history will tell of its end".to_owned()),
        order,
        Meta::default(),
    ))
}

async fn take_down(
    api: &Api,
    caller: &Caller,
    action: &'static str,
    request: PowerRequest,
) -> Done {
    // It goes on when the caller hangs up.
    let work = power::take_down(api.member()?.local.clone(), caller.into(), action, request.force);
    tokio::spawn(work).await.map_err(internal)??;
    let node = api.process.config.name.clone();
    let text = format!("Node {node} is drained, and its {action} begins in a moment");
    Ok(Told(text, MachineOrder { node, is_over: false }, Meta::default()))
}

/// Show which packages of the machine have newer versions
#[utoipa::path(
    get, path = "/api/v1/updates/status", tag = "updates",
    responses((status = 200, description = "Of the node that answers", body = Envelope<UpdateStatus>)),
    security(("jwt" = ["updates:read"])),
)]
pub async fn update_status(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> Answer<UpdateStatus> {
    let pending = packages::pending().await?.into_iter().filter(|[name, ..]| name != PRODUCT);
    let checked = jobs::history().into_iter().find(|job| job.action == "check" && job.is_done);
    let status = UpdateStatus {
        node: api.process.config.name.clone(),
        os_version: management::host::info().os_full_release,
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

/// Fetch the lists of packages
#[utoipa::path(
    post, path = "/api/v1/updates/check", tag = "updates",
    responses((status = 200, description = "What came of it", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["updates:install"])),
)]
pub async fn check_updates(caller: Caller, State(api): State<Arc<Api>>) -> Done {
    order(&api, &caller, "check", &[]).await
}

/// Install the newer packages
///
/// All but Tandem. Nothing is removed, and files of settings that were changed stay.
#[utoipa::path(
    post, path = "/api/v1/updates/install", tag = "updates",
    responses((status = 200, description = "What came of it", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["updates:install"])),
)]
pub async fn install_updates(caller: Caller, State(api): State<Arc<Api>>) -> Done {
    order(&api, &caller, "install", &[]).await
}

/// List what the machine has done for the API
#[utoipa::path(
    get, path = "/api/v1/updates/history", tag = "updates",
    responses((status = 200, description = "Of the node that answers", body = Envelope<MachineJobList>)),
    security(("jwt" = ["updates:read"])),
)]
pub async fn update_history(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> Answer<MachineJobList> {
    let (node, jobs) = (api.process.config.name.clone(), jobs::history());
    Ok(Enveloped(MachineJobList { node, count: jobs.len(), jobs }, Meta::default()))
}

/// Show the weekly window for updates
#[utoipa::path(
    get, path = "/api/v1/updates/schedule", tag = "updates",
    responses((status = 200, description = "The same for all nodes", body = Envelope<UpdatesConfig>)),
    security(("jwt" = ["updates:read"])),
)]
pub async fn update_schedule(
    State(api): State<Arc<Api>>,
    read: Read<NoQuery>,
) -> Answer<UpdatesConfig> {
    let state = api.read(read.level).await?;
    Ok(Enveloped(running(&state).config.updates.clone(), meta_of_running(&state)))
}

/// Set the weekly window for updates
#[utoipa::path(
    put, path = "/api/v1/updates/schedule", tag = "updates",
    request_body = UpdatesConfig,
    responses((status = 200, description = "As it is now", body = Envelope<UpdatesConfig>), Refusals),
    security(("jwt" = ["updates:install"])),
)]
pub async fn set_update_schedule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(new): Body<UpdatesConfig>,
) -> Answer<UpdatesConfig> {
    let plan = |_: &raft_store::State| Ok(vec![Amendment::put(&["updates"], &new)?]);
    let meta = amend(&api, "updates changed", &caller, plan).await?;
    Ok(Enveloped(new, meta))
}

/// Reboot the machine
///
/// Its node is drained first, and that ends when it is back. It is refused while another node has its turn or is silent, or when nobody could take
/// a group over.
#[utoipa::path(
    post, path = "/api/v1/updates/reboot", tag = "updates",
    request_body(content = Option<PowerRequest>, description = "May be left off"),
    responses((status = 200, description = "What came of it", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["system:reboot"])),
)]
pub async fn reboot(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<PowerRequest>,
) -> Done {
    take_down(&api, &caller, "reboot", request).await
}

/// Switch the machine off
///
/// As for a reboot.
#[utoipa::path(
    post, path = "/api/v1/updates/shutdown", tag = "updates",
    request_body(content = Option<PowerRequest>, description = "May be left off"),
    responses((status = 200, description = "What came of it", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["system:reboot"])),
)]
pub async fn shut_down(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<PowerRequest>,
) -> Done {
    take_down(&api, &caller, "shutdown", request).await
}

/// Show the versions of Tandem on the machine
#[utoipa::path(
    get, path = "/api/v1/updates/aifw/status", tag = "updates",
    responses((status = 200, description = "Of the node that answers", body = Envelope<ProductStatus>)),
    security(("jwt" = ["updates:read"])),
)]
pub async fn product_status(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> Answer<ProductStatus> {
    let current_version = packages::installed().await;
    let pending = if current_version.is_some() { packages::pending().await? } else { Vec::new() };
    let newer = pending.into_iter().find_map(|[name, _, new]| (name == PRODUCT).then_some(new));
    let status = ProductStatus {
        node: api.process.config.name.clone(),
        running_version: env!("CARGO_PKG_VERSION").to_owned(),
        latest_version: newer.or_else(|| current_version.clone()),
        current_version,
        backup_version: packages::former().map(|(version, _)| version),
        restart_pending: packages::is_replaced(),
    };
    Ok(Enveloped(status, Meta::default()))
}

/// Look for a newer Tandem
///
/// The same as fetching the lists of packages.
#[utoipa::path(
    post, path = "/api/v1/updates/aifw/check", tag = "updates",
    responses((status = 200, description = "What came of it", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["updates:install"])),
)]
pub async fn check_product(caller: Caller, State(api): State<Arc<Api>>) -> Done {
    order(&api, &caller, "check", &[]).await
}

/// Install the newest Tandem that the machine's sources have
///
/// The daemon goes on as the old version until it is restarted.
#[utoipa::path(
    post, path = "/api/v1/updates/aifw/install", tag = "updates",
    responses((status = 200, description = "What came of it", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["updates:install"])),
)]
pub async fn install_product(caller: Caller, State(api): State<Arc<Api>>) -> Done {
    let level = api.read(ReadLevel::Linearizable).await?.level();
    order(&api, &caller, "install-tandem", &[level.to_string()]).await
}

/// Install the former Tandem again
///
/// Refused once the log has a level that it cannot read.
#[utoipa::path(
    post, path = "/api/v1/updates/aifw/rollback", tag = "updates",
    responses((status = 200, description = "What came of it", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["updates:install"])),
)]
pub async fn roll_product_back(caller: Caller, State(api): State<Arc<Api>>) -> Done {
    let level = api.read(ReadLevel::Linearizable).await?.level();
    if let Some((version, then)) = packages::former().filter(|(_, then)| level > *then) {
        return Err(ApiError::conflict(format!(
            "the log has level {level} now, and version {version} may know only {then}"
        )));
    }
    order(&api, &caller, "install-former", &[]).await
}

/// Start the daemon anew
///
/// As for a reboot.
#[utoipa::path(
    post, path = "/api/v1/updates/aifw/restart", tag = "updates",
    request_body(content = Option<PowerRequest>, description = "May be left off"),
    responses((status = 200, description = "What came of it", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["updates:install"])),
)]
pub async fn restart_product(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<PowerRequest>,
) -> Done {
    take_down(&api, &caller, "restart", request).await
}

/// Reboot the machine after an update
///
/// The same as `updates/reboot`.
#[utoipa::path(
    post, path = "/api/v1/updates/aifw/reboot", tag = "updates",
    request_body(content = Option<PowerRequest>, description = "May be left off"),
    responses((status = 200, description = "What came of it", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["updates:install"])),
)]
pub async fn reboot_after_update(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<PowerRequest>,
) -> Done {
    take_down(&api, &caller, "reboot", request).await
}

/// Show the machine's SSH server
#[utoipa::path(
    get, path = "/api/v1/system/ssh", tag = "system",
    responses((status = 200, description = "As sshd understands its files", body = Envelope<SshSettings>), Refused),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_ssh(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> Answer<SshSettings> {
    Ok(Enveloped(access::ssh(&api.member()?.local).await?, Meta::default()))
}

/// Change the machine's SSH server
///
/// Who is logged in stays so.
#[utoipa::path(
    put, path = "/api/v1/system/ssh", tag = "system",
    request_body = SshSettings,
    responses((status = 200, description = "What came of it", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_ssh(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(new): Body<SshSettings>,
) -> Done {
    if new.port == 0 {
        return Err(ApiError::invalid("port", "must be 1 to 65535"));
    }
    let word = |is_so: bool| if is_so { "yes" } else { "no" }.to_owned();
    let words = [
        word(new.enabled),
        new.port.to_string(),
        word(new.password_auth),
        word(new.permit_root_login),
    ];
    order(&api, &caller, "ssh", &words).await
}

/// Show the machine's console
#[utoipa::path(
    get, path = "/api/v1/system/console", tag = "system",
    responses((status = 200, description = "From its next start on", body = Envelope<ConsoleSettings>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_console(_: Read<NoQuery>) -> Answer<ConsoleSettings> {
    Ok(Enveloped(access::console(), Meta::default()))
}

/// Change the machine's console
///
/// For GRUB and the kernel, from the next start on.
#[utoipa::path(
    put, path = "/api/v1/system/console", tag = "system",
    request_body = ConsoleSettings,
    responses((status = 200, description = "What came of it", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_console(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(new): Body<ConsoleSettings>,
) -> Done {
    if ![9600, 19_200, 38_400, 57_600, 115_200].contains(&new.baud) {
        return Err(ApiError::invalid("baud", "must be 9600, 19200, 38400, 57600 or 115200"));
    }
    let kind = match new.kind {
        ConsoleKind::Video => "video",
        ConsoleKind::Serial => "serial",
        ConsoleKind::Dual => "dual",
    };
    order(&api, &caller, "console", &[kind.to_owned(), new.baud.to_string()]).await
}

/// Change the name servers that the machine asks
///
/// Refused where another program writes `/etc/resolv.conf`.
#[utoipa::path(
    put, path = "/api/v1/dns", tag = "dns",
    request_body = NameServersRequest,
    responses((status = 200, description = "What came of it", body = Envelope<MachineOrder>), Refused),
    security(("jwt" = ["dns:write"])),
)]
pub async fn set_name_servers(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(new): Body<NameServersRequest>,
) -> Done {
    if !(1..=3).contains(&new.servers.len()) {
        return Err(ApiError::invalid("servers", "must be one to three addresses"));
    }
    order(&api, &caller, "names", &Vec::from_iter(new.servers.iter().map(ToString::to_string)))
        .await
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
