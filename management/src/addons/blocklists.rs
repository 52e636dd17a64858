//! DNS blocklists: one node downloads them and replicates their domain names through the Raft log.

use crate::audit::Journal;
use crate::outbound::{self, HttpError, web_client};
use crate::scan;
use api::ApiError;
use api::types::config::{BlocklistConfig, BlocklistFormat, DnsConfig};
use context::settings::{document, running};
use context::{NodeContext, clock};
use model::Collection;
use raft_store::{DocKey, DocumentOp, Expect, State};
use serde::{Deserialize, Serialize};
use services::{EXCEPTION, is_used, names_key, names_of};
use sha2::{Digest as _, Sha256};
use std::time::Duration;
use tracing::warn;

/// Timeout of a download.
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a downloaded file.
const FILE_BYTES_MAX: usize = 32 << 20;
/// Maximum total size of one list's names: about 200,000 names.
const NAMES_BYTES_MAX: usize = 4 << 20;
/// Interval at which a node checks for lists to refresh.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before a failed download is retried.
const RETRY_S: u64 = 15 * 60;
/// Maximum length of a stored error message.
const ERROR_CHARS_MAX: usize = 200;

/// Download status of a blocklist.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListState {
    /// URL and format of the last attempt.
    from: (String, BlocklistFormat),
    /// Unix time of the last attempt.
    pub(crate) looked_at: u64,
    /// Unix time of the last change to its names.
    pub updated_at: u64,
    /// SHA-256 digest of its names.
    pub sha256: String,
    /// Number of names.
    pub names: usize,
    /// File size in bytes.
    pub octets: usize,
    /// Error of the last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

fn state_key(id: &str) -> String {
    format!("blocklist-state/{id}")
}

/// Returns a list's download status; the default before the first attempt.
pub fn state_of(state: &State, id: &str) -> ListState {
    let status = state.document(Collection::Config, &state_key(id));
    status.and_then(document::read).unwrap_or_default()
}

/// Whether this node downloads the lists: the first group's active node, since a witness may have no Internet access,
/// or else the leader.
fn is_downloader(context: &NodeContext, state: &State) -> bool {
    let has_no_active = state.groups().all(|group| group.owner.is_none());
    // Without a leader, a download could not be replicated.
    if !context.store.has_leader() {
        return false;
    }
    if has_no_active { crate::cluster::job::leads(context) } else { context.is_first_owner(state) }
}

/// Refreshes blocklists until the store stops. Runs on every node.
pub async fn run(context: NodeContext) {
    while context.store.status().has_changed().is_ok() {
        let state = context.store.state();
        if is_downloader(&context, &state) {
            let dns = running(&state).config.dns.clone();
            for (id, list) in &dns.blocklists {
                if is_due(&state_of(&state, id), list, &dns, context.store.now().as_secs()) {
                    // Download errors are stored in the list's status.
                    let _ = refresh(&context, id, list).await;
                }
            }
            remove_stale(&context, &state, &dns).await;
        }
        drop(state);
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
    }
}

fn source(list: &BlocklistConfig) -> (String, BlocklistFormat) {
    (list.url.clone(), list.format)
}

fn is_due(status: &ListState, list: &BlocklistConfig, dns: &DnsConfig, now: u64) -> bool {
    let interval_s =
        if status.error.is_some() { RETRY_S } else { u64::from(dns.refresh_hours) * 3600 };
    let is_old = now >= status.looked_at.saturating_add(interval_s);
    is_used(dns, list) && (is_old || status.from != source(list))
}

/// Deletes the names and status of lists that are not in the configuration.
async fn remove_stale(context: &NodeContext, state: &State, dns: &DnsConfig) {
    let is_gone = |key: &&str| {
        let id = key.strip_prefix("blocklist/").or_else(|| key.strip_prefix("blocklist-state/"));
        id.is_some_and(|id| !dns.blocklists.contains_key(id))
    };
    let gone = state.documents(Collection::Config).map(|(key, _)| key).filter(is_gone);
    let ops: Vec<_> =
        gone.map(|key| document::delete(Collection::Config, key, Expect::Any)).collect();
    if !ops.is_empty() {
        // Retried at the next poll.
        let _ = Journal::new(context).write(ops).await;
    }
}

/// Downloads a list and replicates its names.
///
/// # Errors
/// Fails if the Raft write fails. Download errors are reported in the returned status.
pub async fn refresh(
    context: &NodeContext,
    id: &str,
    list: &BlocklistConfig,
) -> Result<ListState, ApiError> {
    let status = ListState { from: source(list), ..state_of(&context.store.state(), id) };
    let now = context.store.now().as_secs();
    let (new, names) = match fetch(list).await {
        Ok((names, octets)) => {
            let sha256 = hex::encode(Sha256::digest(&names));
            let is_new = sha256 != status.sha256;
            let updated_at = if is_new { now } else { status.updated_at };
            let count = names.lines().filter(|name| !name.starts_with(EXCEPTION)).count();
            let new = ListState {
                looked_at: now,
                updated_at,
                sha256,
                names: count,
                octets,
                error: None,
                ..status
            };
            // The names may take megabytes, so they are replicated only if they have changed.
            (new, if is_new { Some(names) } else { None })
        }
        Err(why) => {
            let why: String = why.to_string().chars().take(ERROR_CHARS_MAX).collect();
            warn!(
                event = "TANDEM-BLOCKLIST-FAILED",
                list = id,
                why,
                "blocklist download failed; keeping the last version"
            );
            (ListState { looked_at: now, error: Some(why), ..status }, None)
        }
    };

    let mut ops = vec![document::put(Collection::Config, &state_key(id), &new, Expect::Any)];
    if let Some(names) = names {
        ops.push(DocumentOp::Put {
            collection: Collection::Config,
            key: DocKey::Named(names_key(id)),
            value: names.into_bytes(),
            expect: Expect::Any,
        });
    }
    Journal::new(context).write(ops).await?;
    Ok(new)
}

/// A failed download of a blocklist.
#[derive(Debug, thiserror::Error)]
enum DownloadError {
    #[error(transparent)]
    Client(reqwest::Error),
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error(transparent)]
    Scan(#[from] ApiError),
    #[error("the file has no names in this format")]
    NoNames,
    #[error("the names exceed {NAMES_BYTES_MAX} bytes")]
    TooLarge,
}

/// Downloads a list; returns its names, one per line, and the file size.
async fn fetch(list: &BlocklistConfig) -> Result<(String, usize), DownloadError> {
    let client = web_client(FETCH_TIMEOUT, CONNECT_TIMEOUT).map_err(DownloadError::Client)?;
    let file = outbound::fetch(client.get(&list.url), FILE_BYTES_MAX).await?;
    let octets = file.len();
    let format = list.format;
    let names = scan(move || names_of(&String::from_utf8_lossy(&file), format)).await?;
    let names = Vec::from_iter(names).join("\n");
    if names.is_empty() {
        return Err(DownloadError::NoNames);
    }
    if names.len() > NAMES_BYTES_MAX {
        return Err(DownloadError::TooLarge);
    }
    Ok((names, octets))
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::types::Configuration;
    use serde_json::json;

    #[test]
    fn a_used_list_is_due_after_its_refresh_interval() {
        let list = json!({ "name": "ads", "url": "http://a" });
        let tree = json!({ "dns": { "enabled": true, "blocklists": { "a": list } } });
        let dns = Configuration::check(&tree).unwrap().dns;
        let now = 1_000_000;
        let checked = |ago: u64, error: Option<&str>| ListState {
            from: ("http://a".to_owned(), BlocklistFormat::Hosts),
            looked_at: now - ago,
            error: error.map(str::to_owned),
            ..ListState::default()
        };
        let used = &dns.blocklists["a"];
        for (status, want) in [
            (ListState::default(), true),
            (checked(3600, None), false),
            (checked(24 * 3600, None), true),
            (checked(60, Some("x")), false),
            (checked(RETRY_S, Some("x")), true),
        ] {
            assert_eq!(is_due(&status, used, &dns, now), want, "{status:?}");
        }
        let moved = BlocklistConfig { url: "http://b".to_owned(), ..used.clone() };
        assert!(is_due(&checked(1, None), &moved, &dns, now));
        let off = BlocklistConfig { enabled: false, ..used.clone() };
        assert!(!is_due(&ListState::default(), &off, &dns, now));
    }
}
