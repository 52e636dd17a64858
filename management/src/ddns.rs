//! Dynamic DNS: names of DHCP clients and of the gateway itself, in a name server of the operator's.
//!
//! The owner of the first group writes them. The other data nodes note the same changes of leases for a while, so that none is lost with it.

mod leases;
pub mod records;
mod server;
mod wire;

use api::types::config::DdnsConfig;
use futures::FutureExt as _;
use gateway::clock;
use gateway::peer::NodeContext;
use gateway::settings::{replaced, running, scan, version};
use leases::{Entry, Names};
use model::Tick;
use raft_store::{Change, State};
use server::Server;
use std::time::Duration;
use tracing::{info, warn};

/// Time between two looks at what has changed, and after a failure.
const LOOK: Duration = Duration::from_millis(500);
const AGAIN: Duration = Duration::from_secs(10);
/// Changes between two looks at who is to write.
const AT_ONCE: usize = 100;
/// For how long a node that does not write keeps a change, in milliseconds.
const KEPT_MS: u64 = 600_000;

/// Starts both on a node that can own a group.
pub fn start(local: &NodeContext) {
    if local.dataplane.is_some() {
        tokio::spawn(records::run(local.clone()));
        tokio::spawn(run(local.clone()));
    }
}

fn is_writer(local: &NodeContext, state: &State) -> bool {
    let first = state.groups().next();
    first.is_some_and(|group| local.lease.status().borrow().open.contains_key(&group.id))
}

/// Keeps the names of leases while the configuration wants them, until the store stops.
async fn run(local: NodeContext) {
    let mut names = Names::default();
    while local.store.status().has_changed().is_ok() {
        let state = local.store.state();
        let (config, seen) = (running(&state).config.ddns.clone(), version(&state));
        drop(state);
        if let Some(server) = Server::of(&config, &local.store).filter(|_| config.leases) {
            follow(&local, &config, server, &mut names).await;
            clock::until(Some(clock::now() + LOOK)).await;
        } else {
            names = Names::default();
            // The loop ends with the store.
            let _ = replaced(&local.store, seen).await;
        }
    }
}

/// Begins with all leases, and follows their changes until this node gets another part, the settings change, or the feed has a gap.
async fn follow(
    local: &NodeContext,
    config: &DdnsConfig,
    mut server: Server,
    names: &mut Names,
) -> Option<()> {
    let state = local.store.state();
    let (writes, mut feed) = (is_writer(local, &state), local.store.changes(state.applied()).ok()?);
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
        let state = local.store.state();
        if is_writer(local, &state) != writes || running(&state).config.ddns != *config {
            return Some(());
        }
        let told = if writes {
            names.tell(AT_ONCE, &mut server, config).await
        } else {
            names.forget_before(Tick::from_ms(clock::now().as_ms().saturating_sub(KEPT_MS)));
            Ok(false)
        };
        match (&told, std::mem::replace(&mut has_failed, told.is_err())) {
            (Err(why), false) => {
                warn!(event = "TANDEM-DDNS-FAILED", why, "names of DHCP clients wait")
            }
            (Ok(_), true) => info!("the name server takes updates again"),
            (Err(_), true) | (Ok(_), false) => {}
        }
        if told != Ok(true) {
            // Servers close connections that are idle.
            server.hang_up();
            clock::until(Some(clock::now() + if has_failed { AGAIN } else { LOOK })).await;
        }
    }
}
