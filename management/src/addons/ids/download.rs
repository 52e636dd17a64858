//! Downloads rule sets. They are too large for the Raft log, so each data node fetches its own copy.

use crate::audit::Journal;
use crate::cluster::job::next_turn;
use crate::outbound::{HttpError, fetch, one_line, trusting_client};
use api::types::config::IdsRulesetConfig;
use api::types::ids::{RuleHeader, RulesetDownload};
use context::NodeContext;
use context::settings::{document, running};
use futures::future::join_all;
use model::Collection;
use raft_store::{Expect, State};
use services::{has_managed_services, rules_file, store_rules};
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::time::Duration;
use tracing::warn;

/// Key prefix of a node's downloads in [`Collection::Config`].
const KEY: &str = "ids-downloads/";
const TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_S: u64 = 15 * 60;
/// Maximum size of a file, before and after unpacking.
const BYTES_MAX: usize = 128 << 20;

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

type Downloads = BTreeMap<String, RulesetDownload>;

fn downloads_of(state: &State, node: &str) -> Downloads {
    state
        .document(Collection::Config, &format!("{KEY}{node}"))
        .and_then(document::read)
        .unwrap_or_default()
}

/// Returns each node's latest download of a rule set.
#[must_use]
pub fn status(state: &State, ruleset: &str) -> BTreeMap<String, RulesetDownload> {
    state
        .nodes()
        .filter_map(|node| {
            let download = downloads_of(state, &node.name).remove(ruleset)?;
            // Only the URL's origin is shown, since its path and query may contain a key.
            let url =
                reqwest::Url::parse(&download.url).map(|url| url.origin().ascii_serialization());
            Some((node.name.clone(), RulesetDownload { url: url.unwrap_or_default(), ..download }))
        })
        .collect()
}

/// Returns the rules in a text file or a tar archive of `*.rules` files, either of which may be compressed with gzip.
fn rules_in(mut file: Vec<u8>, bytes_max: usize) -> io::Result<String> {
    if file.starts_with(&GZIP_MAGIC) {
        // One byte beyond the limit is enough to detect a file that is too large.
        let packed = std::mem::take(&mut file);
        flate2::read::MultiGzDecoder::new(&*packed)
            .take(bytes_max as u64 + 1)
            .read_to_end(&mut file)?;
    }
    if file.len() > bytes_max {
        return Err(io::Error::other(format!("it unpacks to more than {} MiB", bytes_max >> 20)));
    }

    let mut rules = String::new();
    let is_tar = file.get(257..262) == Some(b"ustar");
    if is_tar {
        for entry in tar::Archive::new(&*file).entries()? {
            let entry = entry?;
            if entry.header().entry_type().is_file() && entry.path_bytes().ends_with(b".rules") {
                let mut text = Vec::new();
                entry.take(bytes_max as u64).read_to_end(&mut text)?;
                append_rules(&mut rules, &text);
            }
        }
    } else {
        append_rules(&mut rules, &file);
    }
    if rules.is_empty() {
        Err(io::Error::other("it has no rules in Suricata's syntax"))
    } else {
        Ok(rules)
    }
}

/// Appends the rules in a file, one per line, and drops everything else.
fn append_rules(rules: &mut String, text: &[u8]) {
    // A backslash at the end of a line continues the rule.
    let text = import::text::decode(text, None).text.replace("\\\r\n", "").replace("\\\n", "");
    for line in text.lines().map(str::trim) {
        if RuleHeader::parse(line).is_some() {
            rules.push_str(line);
            rules.push('\n');
        }
    }
}

/// A failure to download, unpack or store a rule set.
#[derive(Debug, thiserror::Error)]
enum DownloadError {
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Replaces this node's copy of a rule set, and returns its number of rules.
async fn download(node: &str, name: &str, url: &str) -> Result<usize, DownloadError> {
    let file = fetch(trusting_client(TIMEOUT, "")?.get(url), BYTES_MAX).await?;
    let node = node.to_owned();
    let name = name.to_owned();
    let store = move || {
        let rules = rules_in(file, BYTES_MAX)?;
        if std::fs::read(rules_file(&node, &name)).ok().as_deref() != Some(rules.as_bytes()) {
            store_rules(&node, &name, &rules)?;
        }
        io::Result::Ok(rules.lines().count())
    };
    tokio::task::spawn_blocking(store)
        .await
        .unwrap_or_else(|error| Err(error.into()))
        .map_err(DownloadError::Io)
}

fn is_due(set: &IdsRulesetConfig, last: &RulesetDownload, has_file: bool, now: u64) -> bool {
    if last.url != set.source_url {
        return true;
    }
    let age = now.saturating_sub(last.attempted_at);
    if last.error.is_some() {
        return age >= RETRY_S;
    }
    !has_file || (set.auto_update && age >= u64::from(set.update_interval_hours) * 3600)
}

/// Downloads the rule sets that are due, or all if `is_forced`, and replicates the outcome.
async fn refresh(context: &NodeContext, stored: Downloads, is_forced: bool) -> Downloads {
    let node = &context.config.name;
    let config = running(&context.store.state()).config.ids.clone();
    let now = context.store.now().as_secs();

    for name in stored.keys() {
        let has_source = config.rulesets.get(name).is_some_and(|set| !set.source_url.is_empty());
        if !has_source {
            // The file is missing if no download has succeeded.
            let _ = std::fs::remove_file(rules_file(node, name));
        }
    }

    let sets = config.rulesets.iter().filter(|(_, set)| !set.source_url.is_empty());
    let outcomes = sets.map(async |(name, set)| {
        let mut last = stored.get(name).cloned().unwrap_or_default();
        let is_enabled = config.enabled && set.enabled;
        if is_enabled && (is_forced || is_due(set, &last, rules_file(node, name).exists(), now)) {
            last = RulesetDownload {
                url: set.source_url.clone(),
                attempted_at: now,
                error: None,
                ..last
            };
            match download(node, name, &set.source_url).await {
                Ok(rules) => {
                    last.rules = rules;
                    last.updated_at = Some(now);
                }
                Err(why) => {
                    let why = why.to_string();
                    warn!(
                        event = "TANDEM-IDS-FAILED",
                        ruleset = name,
                        why,
                        "cannot download a rule set; retrying"
                    );
                    last.error = Some(one_line(&why));
                }
            }
        }
        (name.clone(), last)
    });
    let outcomes: Downloads = join_all(outcomes.collect::<Vec<_>>()).await.into_iter().collect();

    if outcomes != downloads_of(&context.store.state(), node) {
        let op = document::put(Collection::Config, &format!("{KEY}{node}"), &outcomes, Expect::Any);
        // A failed write is repeated at the next turn.
        let _ = Journal::new(context).write(vec![op]).await;
    }
    outcomes
}

/// Downloads all enabled rule sets now. It continues if the requester stops waiting.
pub(crate) async fn all(context: &NodeContext) {
    if has_managed_services(context) {
        let context = context.clone();
        let stored = downloads_of(&context.store.state(), &context.config.name);
        let _ = tokio::spawn(async move { refresh(&context, stored, true).await }).await;
    }
}

/// Keeps this node's rule sets current, until the store stops.
pub(super) async fn run(context: NodeContext) {
    let node = &context.config.name;
    let has_work =
        |state: &State| running(state).config.ids.enabled || !downloads_of(state, node).is_empty();
    // The outcomes are kept in memory too, so that a node without a quorum does not download in a loop.
    let mut known = Downloads::new();
    while has_managed_services(&context) && next_turn(&context, &has_work).await.is_some() {
        for (name, stored) in downloads_of(&context.store.state(), node) {
            // The stored outcome is newer after a restart of this task, or after a download through `all`.
            if known.get(&name).is_none_or(|own| own.attempted_at < stored.attempted_at) {
                known.insert(name, stored);
            }
        }
        known = refresh(&context, known, false).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    const RULE: &str = "alert ip any any -> any any (msg:\"x\"; sid:1;)\n";

    fn gzip(data: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(data).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn text_gzip_and_tar_give_the_same_rules() {
        let text = "\u{feff}alert ip any any -> any any \\\r\n(msg:\"x\"; sid:1;)\r\n\r\n# drop ip any any -> any any (sid:2;)\n";
        let mut archive = tar::Builder::new(Vec::new());
        for name in ["rules/a.rules", "rules/README"] {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            archive.append_data(&mut header, name, text.as_bytes()).unwrap();
        }
        for file in [text.into(), gzip(text.as_bytes()), gzip(&archive.into_inner().unwrap())] {
            assert_eq!(rules_in(file, 1 << 20).unwrap(), RULE);
        }
    }

    #[test]
    fn a_web_page_and_an_oversized_file_are_refused() {
        for (file, why) in [
            (b"<html>".to_vec(), "no rules"),
            (gzip(RULE.repeat(30_000).as_bytes()), "more than 1 MiB"),
        ] {
            assert!(rules_in(file, 1 << 20).unwrap_err().to_string().contains(why));
        }
    }
}
