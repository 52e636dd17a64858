//! Moves a member to the addresses in its `bngd.toml`.

use api::types::problem::HealthCheck;
use context::clock;
use context::peer::request::ChangeAddresses;
use gateway::member::Member;
use model::Node;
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
    let (context, wanted) = (&member.context, addresses(&own));
    let (file, address) = (context.config.data_dir.join(CONFIRMATION_FILE), own.raft_addr.ip());
    let (mut is_moved, mut failure) = (false, String::new());
    while context.store.status().has_changed().is_ok() {
        // Use the local state: at new addresses the node may receive no entries.
        let state = context.store.state();
        if let Some(known) = state.node(own.id).map(addresses) {
            if known == wanted {
                context.health.report(HEALTH_SOURCE, None);
                let _ = std::fs::remove_file(&file);
                if is_moved {
                    info!(%address, "the cluster uses this node's new addresses");
                }
                return;
            }
            let is_confirmed = state.nodes().count() == 1
                || std::fs::read_to_string(&file)
                    .is_ok_and(|text| text.trim().parse() == Ok(address));
            let mut next_step = format!(
                "Restore it in bngd.toml, or run `bngctl setup --address {address}` there."
            );
            for node in state.nodes().filter(|_| is_confirmed) {
                match context.request(node.id, &wanted, REQUEST_TIMEOUT).await {
                    Ok(()) => {
                        next_step.clear();
                        break;
                    }
                    Err(error) => next_step = format!("The change failed: {error}."),
                }
            }
            let cause = format!("The cluster knows {} at {}", own.name, known.raft);
            let problem = (!next_step.is_empty())
                .then(|| HealthCheck::Redundancy.warning(cause, &*next_step));
            if !std::mem::replace(&mut is_moved, true) && !is_confirmed {
                warn!(event = "TANDEM-ADDRESS-CHANGED", ?known, own = ?wanted, "the cluster still uses this node's former addresses. {next_step}");
            }
            if is_confirmed
                && !next_step.is_empty()
                && std::mem::replace(&mut failure, next_step.clone()) != next_step
            {
                warn!(%address, "the cluster does not use this node's new address yet. {next_step}");
            }
            context.health.report(HEALTH_SOURCE, problem);
        }
        drop(state);
        clock::until(Some(clock::now() + RETRY_DELAY)).await;
    }
}
