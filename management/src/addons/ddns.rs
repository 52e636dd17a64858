//! Dynamic DNS (RFC 2136): registers DHCP clients and the gateway itself with the operator's DNS server.
//!
//! The active node of the first group sends the updates. The other data nodes queue the same lease changes for a while,
//! so that a failover loses none.

mod leases;
pub mod records;
pub(crate) mod server;
pub(crate) mod wire;

use crate::scan;
use api::types::config::DdnsConfig;
use context::settings::{replaced, running, version};
use context::{NodeContext, clock};
use futures::FutureExt as _;
use leases::{Entry, Names};
use model::Tick;
use raft_store::Change;
use server::Server;
use std::time::Duration;
use tracing::{info, warn};

/// Interval between checks for changes, and the delay after a failure.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Updates sent before checking again which node is the writer.
const BATCH_MAX: usize = 100;
/// Time for which a standby keeps a queued update.
const STANDBY_RETENTION_MS: u64 = 600_000;

/// Starts the tasks for lease names and static records on a data node.
pub fn start(context: &NodeContext) {
    if context.dataplane.is_some() {
        context.supervise("dynamic DNS records", records::run);
        context.supervise("dynamic DNS", run);
    }
}

/// Maintains the DNS names of leases while that is enabled, until the store stops.
async fn run(context: NodeContext) {
    let mut names = Names::default();
    while context.store.status().has_changed().is_ok() {
        let state = context.store.state();
        let config = running(&state).config.ddns.clone();
        let seen = version(&state);
        drop(state);
        if config.leases
            && let Some(server) = Server::of(&config, &context.store)
        {
            follow(&context, &config, server, &mut names).await;
            clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        } else {
            names = Names::default();
            // Wait for another configuration. If the store stops instead, the loop ends.
            let _ = replaced(&context.store, seen).await;
        }
    }
}

/// Queues all leases, then follows their changes until this node's role or the settings change, or the change feed has
/// a gap.
async fn follow(
    context: &NodeContext,
    config: &DdnsConfig,
    mut server: Server,
    names: &mut Names,
) -> Option<()> {
    let state = context.store.state();
    let is_writer = context.is_first_owner(&state);
    let mut feed = context.store.changes(state.applied()).ok()?;
    let all = scan(move || state.sessions().filter_map(|s| Some((s.id, Entry::of(s)?))).collect());
    names.set_all(all.await.ok()?, clock::now());

    let mut has_failed = false;
    loop {
        while let Some(batch) = feed.next().now_or_never() {
            for change in &batch.ok()?.changes {
                if let Change::SessionUp(session) | Change::SessionChanged(session) = change {
                    names.set(session.id, Entry::of(session), clock::now());
                } else if let Change::SessionDown { session, .. } = change {
                    names.set(session.id, None, clock::now());
                }
            }
        }

        let state = context.store.state();
        if context.is_first_owner(&state) != is_writer || running(&state).config.ddns != *config {
            return Some(());
        }

        let sent = if is_writer {
            names.send(BATCH_MAX, &mut server, config).await
        } else {
            // A standby keeps only the recent updates, which it sends if it takes over.
            names.forget_before(Tick::from_ms(
                clock::now().as_ms().saturating_sub(STANDBY_RETENTION_MS),
            ));
            Ok(false)
        };
        // Only the start and the end of a series of failures are logged.
        match (&sent, has_failed) {
            (Err(why), false) => {
                warn!(
                    event = "TANDEM-DDNS-FAILED",
                    why = why.to_string(),
                    "DNS update for DHCP clients failed; retrying"
                )
            }
            (Ok(_), true) => info!("the DNS server accepts updates again"),
            (Err(_), true) | (Ok(_), false) => {}
        }
        has_failed = sent.is_err();

        let has_backlog = matches!(sent, Ok(true));
        if !has_backlog {
            // Servers close idle connections.
            server.disconnect();
            let pause = if has_failed { RETRY_DELAY } else { POLL_INTERVAL };
            clock::until(Some(clock::now() + pause)).await;
        }
    }
}
