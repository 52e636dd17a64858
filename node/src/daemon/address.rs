//! Moves a member to the addresses in its `bngd.toml`.

use api::types::problem::HealthCheck;
use context::peer::request::ChangeAddresses;
use context::{NodeContext, clock};
use gateway::member::Member;
use model::Node;
use raft_store::State;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

/// The file in which `bngctl setup --address` confirms a new address. Without it, the node may be a copy of a member's
/// disk, which must not take that member's place.
const CONFIRMATION_FILE: &str = "new-address";
const HEALTH_SOURCE: &str = "address";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(1);

fn addresses(node: &Node) -> ChangeAddresses {
    ChangeAddresses { raft: node.raft_addr, lease: node.lease_addr, api: node.api_addr }
}

/// Returns once the cluster has the addresses of `own` on record, and reports a problem until then.
pub(super) async fn update(member: Arc<Member>, own: Node) {
    let context = &member.context;
    let wanted = addresses(&own);
    let file = context.config.data_dir.join(CONFIRMATION_FILE);
    let address = own.raft_addr.ip();
    let mut was_outdated = false;
    let mut last_failure = String::new();

    // The status channel closes when the store stops.
    while context.store.status().has_changed().is_ok() {
        // Use the local state: at new addresses the node may receive no entries.
        let state = context.store.state();
        if let Some(known) = state.node(own.id).map(addresses) {
            if known == wanted {
                context.health.report(HEALTH_SOURCE, None);
                let _ = std::fs::remove_file(&file);
                if was_outdated {
                    info!(%address, "the cluster uses this node's new addresses");
                }
                return;
            }

            // A copy of a member's disk must not take that member's place, so the operator has to confirm the new
            // address. The only member of a cluster needs no confirmation.
            let is_only_member = state.nodes().count() == 1;
            let next_step = if is_only_member || is_confirmed(&file, address) {
                let failure = request_change(context, &state, &wanted).await;
                // The request is repeated, so log a failure only when it differs from the previous failure.
                if let Some(next_step) = &failure
                    && *next_step != last_failure
                {
                    last_failure.clone_from(next_step);
                    warn!(%address, "the cluster does not use this node's new address yet. {next_step}");
                }
                failure
            } else {
                let next_step = format!(
                    "Restore it in bngd.toml, or run `bngctl setup --address {address}` there."
                );
                // Log the difference only in the round that first finds it.
                if !was_outdated {
                    warn!(event = "TANDEM-ADDRESS-CHANGED", ?known, own = ?wanted, "the cluster still uses this node's former addresses. {next_step}");
                }
                Some(next_step)
            };
            was_outdated = true;

            let cause = format!("The cluster knows {} at {}", own.name, known.raft);
            let problem = next_step.map(|step| HealthCheck::Redundancy.warning(cause, step));
            context.health.report(HEALTH_SOURCE, problem);
        }
        drop(state);
        clock::until(Some(clock::now() + RETRY_DELAY)).await;
    }
}

/// Returns whether the confirmation file names `address`.
fn is_confirmed(file: &Path, address: IpAddr) -> bool {
    std::fs::read_to_string(file).is_ok_and(|text| text.trim().parse() == Ok(address))
}

/// Sends the new addresses to each member until one accepts them. If none does, returns a message with the last error.
async fn request_change(
    context: &NodeContext,
    state: &State,
    wanted: &ChangeAddresses,
) -> Option<String> {
    let mut failure = None;
    for node in state.nodes() {
        match context.request(node.id, wanted, REQUEST_TIMEOUT).await {
            Ok(()) => return None,
            Err(error) => failure = Some(format!("The change failed: {error}.")),
        }
    }
    failure
}
