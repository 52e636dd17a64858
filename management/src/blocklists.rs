//! Block lists of the name service: one node fetches them, and the log gives their names to all.

use crate::audit::Journal;
use crate::outbound::web_client;
use api::ApiError;
use api::types::config::{BlocklistConfig, BlocklistFormat, DnsConfig};
use gateway::clock;
use gateway::peer::NodeContext;
use gateway::services::{is_used, names_key, names_of};
use gateway::settings::{document, running, scan};
use model::Collection;
use raft_store::{DocKey, DocumentOp, Expect, State};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::time::Duration;
use tracing::warn;

/// How long a list may take to come.
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest file that is read, in octets.
const FILE_OCTETS_MAX: usize = 32 << 20;
/// The most that the names of one list may take, in octets: some 200,000 names.
const NAMES_OCTETS_MAX: usize = 4 << 20;
/// How often the leader looks for lists that are due.
const LOOK: Duration = Duration::from_secs(5);
/// A leader that no quorum has confirmed for so long fetches nothing.
const QUORUM_FRESH: Duration = Duration::from_secs(2);
/// Seconds after which a list is tried again that did not come.
const AGAIN_S: u64 = 15 * 60;
/// The longest error that is kept, in characters.
const ERROR_CHARS_MAX: usize = 200;

/// What is known of a list, beside its names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListState {
    /// Where it was looked for, and how it was read.
    from: (String, BlocklistFormat),
    /// Last look, in seconds since 1970.
    pub(crate) looked_at: u64,
    /// When its names changed last.
    pub updated_at: u64,
    /// Digest of its names.
    pub sha256: String,
    pub names: usize,
    /// Octets of the file.
    pub octets: usize,
    /// Why the last look failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

fn state_key(id: &str) -> String {
    format!("blocklist-state/{id}")
}

/// What is known of a list; nothing before the first look.
pub fn state_of(state: &State, id: &str) -> ListState {
    let known = state.document(Collection::Config, &state_key(id));
    known.and_then(document::read).unwrap_or_default()
}

/// Runs on every node, fetches on the leader.
pub async fn run(local: NodeContext) {
    let mut raft = local.store.status();
    while raft.wait_for(|r| r.leads_within(QUORUM_FRESH)).await.is_ok() {
        let state = local.store.state();
        let dns = running(&state).config.dns.clone();
        for (id, list) in &dns.blocklists {
            if is_due(&state_of(&state, id), list, &dns, local.store.now().as_secs()) {
                // What went wrong is in its state.
                let _ = refresh(&local, id, list).await;
            }
        }
        remove_others(&local, &state, &dns).await;
        clock::until(Some(clock::now() + LOOK)).await;
    }
}

fn source(list: &BlocklistConfig) -> (String, BlocklistFormat) {
    (list.url.clone(), list.format)
}

fn is_due(known: &ListState, list: &BlocklistConfig, dns: &DnsConfig, now: u64) -> bool {
    let pause = if known.error.is_some() { AGAIN_S } else { u64::from(dns.refresh_hours) * 3600 };
    let is_old = now >= known.looked_at.saturating_add(pause);
    is_used(dns, list) && (is_old || known.from != source(list))
}

/// Removes what is kept of lists that are gone.
async fn remove_others(local: &NodeContext, state: &State, dns: &DnsConfig) {
    let is_gone = |key: &&str| {
        let id = key.strip_prefix("blocklist/").or_else(|| key.strip_prefix("blocklist-state/"));
        id.is_some_and(|id| !dns.blocklists.contains_key(id))
    };
    let gone = state.documents(Collection::Config).map(|(key, _)| key).filter(is_gone);
    let ops: Vec<_> =
        gone.map(|key| document::delete(Collection::Config, key, Expect::Any)).collect();
    if !ops.is_empty() {
        // The next look tries again.
        let _ = Journal::new(local).write(ops).await;
    }
}

/// Fetches a list and gives its names to all nodes.
///
/// # Errors
/// The log's refusal. What is wrong with the list is in the answer.
pub async fn refresh(
    local: &NodeContext,
    id: &str,
    list: &BlocklistConfig,
) -> Result<ListState, ApiError> {
    let known = ListState { from: source(list), ..state_of(&local.store.state(), id) };
    let now = local.store.now().as_secs();
    let (new, names) = match fetch(list).await {
        Ok((names, octets)) => {
            let sha256 = hex::encode(Sha256::digest(&names));
            let is_new = sha256 != known.sha256;
            let updated_at = if is_new { now } else { known.updated_at };
            let count = names.lines().count();
            let new = ListState {
                looked_at: now,
                updated_at,
                sha256,
                names: count,
                octets,
                error: None,
                ..known
            };
            (new, Some(names).filter(|_| is_new))
        }
        Err(why) => {
            let why: String = why.chars().take(ERROR_CHARS_MAX).collect();
            warn!(
                event = "TANDEM-BLOCKLIST-FAILED",
                list = id,
                why,
                "a block list did not come; its former names stay"
            );
            (ListState { looked_at: now, error: Some(why), ..known }, None)
        }
    };
    let state = document::put(Collection::Config, &state_key(id), &new, Expect::Any);
    let names = names.map(|names| DocumentOp::Put {
        collection: Collection::Config,
        key: DocKey::Named(names_key(id)),
        value: names.into_bytes(),
        expect: Expect::Any,
    });
    Journal::new(local).write(std::iter::once(state).chain(names).collect()).await?;
    Ok(new)
}

/// The names of a list, one on each line, and the size of its file.
async fn fetch(list: &BlocklistConfig) -> Result<(String, usize), String> {
    let client = web_client(FETCH_TIMEOUT, CONNECT_TIMEOUT).map_err(|e| e.to_string())?;
    let answer = client.get(&list.url).send().await;
    let mut answer = answer.map_err(|e| e.without_url().to_string())?;
    if !answer.status().is_success() {
        return Err(format!("the server answers {}", answer.status()));
    }
    let mut file = Vec::new();
    while let Some(part) = answer.chunk().await.map_err(|e| e.without_url().to_string())? {
        file.extend_from_slice(&part);
        if file.len() > FILE_OCTETS_MAX {
            return Err(format!("it has more than {FILE_OCTETS_MAX} octets"));
        }
    }
    let (octets, format) = (file.len(), list.format);
    let names = move || names_of(&String::from_utf8_lossy(&file), format);
    let names = scan(names).await.map_err(|e| e.to_string())?;
    let names = names.into_iter().collect::<Vec<_>>().join("\n");
    if names.is_empty() {
        return Err("it has no names in this format".to_owned());
    }
    if names.len() > NAMES_OCTETS_MAX {
        return Err(format!("its names have more than {NAMES_OCTETS_MAX} octets"));
    }
    Ok((names, octets))
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::types::Configuration;
    use serde_json::json;

    #[test]
    fn a_list_is_due_when_it_is_used_and_was_not_looked_at_for_long() {
        let list = json!({ "name": "ads", "url": "http://a" });
        let tree = json!({ "dns": { "enabled": true, "blocklists": { "a": list } } });
        let dns = Configuration::check(&tree).unwrap().dns;
        let now = 1_000_000;
        let looked = |ago: u64, error: Option<&str>| ListState {
            from: ("http://a".to_owned(), BlocklistFormat::Hosts),
            looked_at: now - ago,
            error: error.map(str::to_owned),
            ..ListState::default()
        };
        let used = &dns.blocklists["a"];
        for (known, want) in [
            (ListState::default(), true),
            (looked(3600, None), false),
            (looked(24 * 3600, None), true),
            (looked(60, Some("x")), false),
            (looked(AGAIN_S, Some("x")), true),
        ] {
            assert_eq!(is_due(&known, used, &dns, now), want, "{known:?}");
        }
        let moved = BlocklistConfig { url: "http://b".to_owned(), ..used.clone() };
        assert!(is_due(&looked(1, None), &moved, &dns, now));
        let off = BlocklistConfig { enabled: false, ..used.clone() };
        assert!(!is_due(&ListState::default(), &off, &dns, now));
    }
}
