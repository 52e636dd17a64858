//! What the API's operations do: configuration, authentication, cluster tasks, customers, monitoring and add-ons.
//! The `server` crate exposes it over HTTP.

pub mod addons;
pub mod audit;
pub mod auth;
pub mod cluster;
pub mod config;
pub mod errors;
pub mod monitoring;
mod outbound;
pub mod service;
pub mod subscribers;
pub mod system;

use crate::system::interfaces::interface_details;
use addons::{acme, bans, blocklists, ddns, ids};
use api::ApiError;
use cluster::{backup, join};
use config::Amendment;
use context::peer::{PeerRequest as _, Request, request};
use gateway::member::{ManagementHandler, Member};
use model::NodeId;
use monitoring::{health, mail, snmp};
use std::sync::Arc;
use subscribers::{assignments, flow_export, plans, webhook};
use system::machine;

/// Returns the handler for management requests from other nodes.
#[must_use]
pub fn above() -> ManagementHandler {
    Arc::new(|member, from, request| Box::pin(handle_request(member, from, request)))
}

/// Runs a scan of the whole state for a request, as [`context::settings::scan`] does.
///
/// # Errors
/// `work` panicked.
pub async fn scan<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    context::settings::scan(work).await.map_err(errors::internal)
}

/// Starts a member's background management tasks.
pub fn start(member: &Arc<Member>) {
    let context = &member.context;
    let weak = Arc::downgrade(member);
    context.supervise("configuration", config::watch);
    context.supervise("audit erasure", audit::erase_stored);
    context.supervise("audit expiry", audit::expire_oldest);
    context.supervise("webhooks", webhook::run);
    context.supervise("health checks", move |context| health::run(weak.clone(), context));
    context.supervise("email", mail::run);
    let weak = Arc::downgrade(member);
    context.supervise("SNMP", move |context| snmp::run(weak.clone(), context));
    context.supervise("backups", backup::run);
    context.supervise("local backups", backup::local::run);
    context.supervise("backup record", backup::latest::start_record);
    context.supervise("DNS block lists", blocklists::run);
    ddns::start(context);
    acme::start(context);
    ids::start(context);
    context.supervise("automatic bans", bans::run);
    context.supervise("plans", plans::run);
    let loads = member.limit_loads.clone();
    context.supervise("shared limits", move |context| {
        subscribers::limits::congestion::record(context, loads.clone())
    });
    assignments::start(context);
    flow_export::start(member);
    context.supervise("reboots", machine::power::watch);
    context.supervise("package updates", machine::packages::watch);
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the gateway handles all other requests")]
async fn handle_request(
    member: Arc<Member>,
    from: NodeId,
    request: Request,
) -> Result<Vec<u8>, String> {
    let context = &member.context;
    let encoded = match request {
        Request::DryRun(request::DryRun { tree, revision }) => {
            let state = member.state_at(revision).await?;
            let tried = config::dry_run_here(context, &tree, &state).await;
            serde_json::to_vec(&tried.err().unwrap_or_default())
        }
        Request::TryChanges(request::TryChanges { changes, version, revision }) => {
            let changes: Vec<Amendment> =
                serde_json::from_value(changes).map_err(|e| e.to_string())?;
            let state = member.state_at(revision).await?;
            let tried = config::dry_run_changes(context, &changes, version, &state);
            serde_json::to_vec(&tried.await)
        }
        Request::Interfaces => {
            let list = interface_details(context, &context.store.state()).await;
            serde_json::to_vec(&list.map_err(|e| e.to_string())?)
        }
        Request::Checks(checks) => {
            request::Checks::encode_response(&health::doctor::check_here(&member, checks).await)
        }
        Request::Rejoin => {
            request::Rejoin::encode_response(&join::rejoin_token(&member, from).await?)
        }
        Request::ChangeAddresses(to) => request::ChangeAddresses::encode_response(
            &join::change_addresses(&member, from, to).await?,
        ),
        Request::Assignments(query) => {
            request::Assignments::encode_response(&assignments::search_here(context, query).await?)
        }
        Request::AssignmentFiles => {
            request::AssignmentFiles::encode_response(&assignments::offer(context).await?)
        }
        Request::AssignmentBytes(request) => {
            request::AssignmentBytes::encode_response(&assignments::serve(context, request).await?)
        }
        Request::SubscriberEvents(request) => {
            member.state_at(request.until).await?;
            serde_json::to_vec(
                &subscribers::webhook::backfill::serve(&context.store, &request).await?,
            )
        }
        Request::AcmeChallenges(request) => {
            // Wait until this node has the order, or the listener would take it for ended.
            member.state_at(request.revision).await?;
            request::AcmeChallenges::encode_response(
                &acme::answer_challenges(context, request).await?,
            )
        }
        Request::IdsRules(query) => serde_json::to_vec(&ids::rules::search(context, query).await?),
        Request::IdsReload => {
            request::IdsReload::encode_response(&ids::download::all(context).await)
        }
        other => return Err(format!("not a management request: {other:?}")),
    };
    encoded.map_err(|e| e.to_string())
}
