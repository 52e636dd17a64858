//! A node takes itself out of service: drained first, and one node at a time. Whose turn it is stands in the log, so it holds across the reboot.

use super::jobs;
use crate::audit::{Act, Journal, Who, Write};
use crate::errors::propose_error;
use crate::moves::STATUS_TIMEOUT;
use api::ApiError;
use gateway::clock;
use gateway::cluster::ownership::statuses;
use gateway::peer::NodeContext;
use gateway::settings::document;
use model::{Collection, NodeId, Revision};
use raft_store::{Command, Expect, State};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::LazyLock;
use std::time::Duration;
use tracing::info;

/// Key of the turn in [`Collection::Config`].
const KEY: &str = "power";
/// How long groups may take to go.
const DRAIN: Duration = Duration::from_secs(8);
/// A node that is still there after so many seconds has not gone down, and gives its turn back.
const STILL_THERE_S: u64 = 300;
const LOOK: Duration = Duration::from_secs(1);

/// Tells this process from former ones.
static PROCESS: LazyLock<u64> = LazyLock::new(rand::random);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Turn {
    node: NodeId,
    process: u64,
    /// Operators had drained it before, so it stays so.
    was_drained: bool,
}

/// The turn that is taken, with its revision and age in seconds.
fn turn(local: &NodeContext, state: &State) -> Option<(Turn, Revision, u64)> {
    let document = state.document(Collection::Config, KEY)?;
    let age_s = local.store.now().as_secs().saturating_sub(document.at.as_secs());
    Some((document::read(document)?, document.modified, age_s))
}

/// Why the cluster cannot do without this node now.
async fn objection(local: &NodeContext, state: &State) -> Option<String> {
    if let Some(other) = turn(local, state).and_then(|(turn, ..)| state.node(turn.node)) {
        return Some(format!("it is the turn of node {}, until that is back", other.name));
    }
    let others: Vec<_> = state.nodes().filter(|node| node.id != local.me).collect();
    let heard = statuses(local, others.iter().map(|node| node.id).collect(), STATUS_TIMEOUT).await;
    if let Some(silent) = others.iter().find(|node| !heard.contains_key(&node.id)) {
        return Some(format!("node {} does not answer", silent.name));
    }
    // A node that is alone has nobody to wait for.
    others.first()?;
    let voters = local.store.status().borrow().membership.voters.clone();
    if voters.iter().any(|set| set.contains(&local.me) && set.len() < 3) {
        return Some("the others have no majority without it".to_owned());
    }
    'groups: for group in state.groups().filter(|group| group.owner == Some(local.me)) {
        for node in &others {
            let answer = local.ask_candidate(node.id, group.id, state.applied()).await;
            if answer.is_ok_and(|answer| answer.refusal.is_none()) {
                continue 'groups;
            }
        }
        return Some(format!("no other node can take group {}", group.name));
    }
    None
}

/// Ends the turn of this node, and its maintenance with it.
async fn give_back(local: &NodeContext, turn: Turn, at: Revision) -> Result<(), ApiError> {
    let ops = vec![document::delete(Collection::Config, KEY, Expect::Revision(at))];
    let also = vec![Command::DrainNode { node: turn.node, drained: turn.was_drained }];
    let act = Act::new("machine.back", format!("machine/{}", local.config.name));
    Journal::new(local)
        .commit(&Who::system(), Write { ops, also, ..Write::default() }, act)
        .await?;
    Ok(())
}

/// Hands groups over, then has the machine `reboot`, `shutdown`, or `restart` the daemon, some seconds later.
pub async fn take_down(
    local: NodeContext,
    who: Who,
    action: &'static str,
    force: bool,
) -> Result<(), ApiError> {
    jobs::possible(&local)?;
    local.store.read_index().await.map_err(|e| propose_error(&e))?;
    let (state, name) = (local.store.state(), &local.config.name);
    let stays = |why: &str| {
        ApiError::conflict(format!(
            "node {name} stays as it is: {why}; `force` goes on all the same"
        ))
    };
    if !force && let Some(why) = objection(&local, &state).await {
        return Err(stays(&why));
    }
    let before = turn(&local, &state);
    let own = before.filter(|(turn, ..)| turn.node == local.me);
    let was_drained = own.map_or(state.is_drained(local.me), |(turn, ..)| turn.was_drained);
    let turn = Turn { node: local.me, process: *PROCESS, was_drained };
    let expect = before.map_or(Expect::Absent, |(_, at, _)| Expect::Revision(at));
    let ops = vec![document::put(Collection::Config, KEY, &turn, expect)];
    let also = vec![Command::DrainNode { node: local.me, drained: true }];
    let act = Act::new("machine.power", format!("machine/{name}"))
        .after(json!({ "action": action, "force": force }));
    let at =
        match Journal::new(&local).commit(&who, Write { ops, also, ..Write::default() }, act).await
        {
            Err(error) if error.is_conflict() => return Err(stays("another node was faster")),
            committed => committed?.revision,
        };
    let is_alone = state.nodes().count() == 1;
    drop(state);
    let owns = || local.store.state().groups().any(|group| group.owner == Some(local.me));
    let drained = async { local.store.applied().wait_for(|_| is_alone || !owns()).await.is_ok() };
    let done = match tokio::time::timeout(DRAIN, drained).await {
        Err(_) if !force => Err(stays("its groups have not moved")),
        Ok(_) | Err(_) => jobs::run(&local, action, &[]).await.map(drop),
    };
    match &done {
        Ok(()) => {
            info!(event = "TANDEM-MACHINE-POWER", action, "this node is drained and goes down")
        }
        // Else it is given back later.
        Err(_) => drop(give_back(&local, turn, at).await),
    }
    done
}

/// Gives the turn back when this node is there again. Runs until the store stops.
pub(crate) async fn watch(local: NodeContext) {
    while local.store.status().has_changed().is_ok() {
        let own = turn(&local, &local.store.state()).filter(|(turn, ..)| turn.node == local.me);
        if let Some((turn, at, age_s)) = own
            && (turn.process != *PROCESS || age_s > STILL_THERE_S)
        {
            // Without a leader, or with an old part of the log, it is tried again.
            drop(give_back(&local, turn, at).await);
        }
        clock::until(Some(clock::now() + LOOK)).await;
    }
}
