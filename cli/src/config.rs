//! `bngctl config`: shows, edits, commits and rolls back the cluster configuration.

use crate::error::CliError;
use crate::global::Global;
use crate::output;
use crate::paths::PathParser;
use crate::profile::Profile;
use crate::setup::console_access;
use api::types::config::{
    self, ApplyRequest, ArchiveList, CommitRequest, CommitResponse, CompareResponse, ConfigChange,
    ConfigView, DeleteRequest, EditResponse, RollbackRequest, SetRequest,
};
use api::types::{Configuration, FieldError};
use clap::Subcommand;
use client::{Answer, Client};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

#[derive(Subcommand)]
pub(crate) enum ConfigCommand {
    /// Show the running configuration or an archived version. Secrets are masked.
    ///
    /// With --json and a path, prints only the value at that path.
    ///
    /// Examples:
    ///   bngctl config show
    ///   bngctl config show pools.home
    ///   bngctl config show --version 4711
    #[command(verbatim_doc_comment)]
    Show {
        /// Show only this subtree.
        #[arg(value_parser = PathParser, hide_possible_values = true)]
        path: Option<String>,
        /// An archived version; see `config history`.
        #[arg(long, value_name = "VERSION")]
        version: Option<u64>,
        /// Read the node's local state, which works without a quorum but may be stale.
        #[arg(long, conflicts_with = "version")]
        local: bool,
    },
    /// Describe a configuration key: its meaning, type, limits and default.
    ///
    /// Examples:
    ///   bngctl config explain
    ///   bngctl config explain pools.home.lease_s
    #[command(verbatim_doc_comment)]
    Explain {
        /// Dotted path of the key; default: the top level.
        #[arg(value_parser = PathParser, hide_possible_values = true)]
        path: Option<String>,
    },
    /// Compare an archived version with the running configuration or another version.
    ///
    /// Example: bngctl config diff 4711
    Diff {
        /// The older version; see `config history`.
        from: u64,
        /// The newer version; default: the running configuration.
        to: Option<u64>,
    },
    /// Set a value in the candidate configuration.
    ///
    /// The value is JSON, unquoted text, or a comma-separated list.
    ///
    /// Examples:
    ///   bngctl config set pppoe.lcp_echo_interval 10
    ///   bngctl config set pools.home.rate_down 100mbit
    ///   bngctl config set pools.home.dns 9.9.9.9,1.1.1.1
    #[command(verbatim_doc_comment)]
    Set {
        /// Dotted path of the key.
        #[arg(value_parser = PathParser, hide_possible_values = true)]
        path: String,
        /// The new value.
        value: String,
    },
    /// Delete a key and its subtree from the candidate configuration.
    ///
    /// Example: bngctl config delete pools.old
    Delete {
        /// Dotted path of the key.
        #[arg(value_parser = PathParser, hide_possible_values = true)]
        path: String,
    },
    /// Show the candidate's uncommitted changes and validation errors.
    ///
    /// Example: bngctl config compare
    Compare,
    /// Commit the candidate configuration on all nodes.
    ///
    /// If there are no changes, confirms a pending `commit-confirm`.
    ///
    /// Example: bngctl config commit
    Commit {
        /// Comment stored with the archived version.
        #[arg(long, default_value = "")]
        comment: String,
    },
    /// Commit, and roll back automatically unless `config commit` confirms in time.
    ///
    /// Example: bngctl config commit-confirm --within 120
    CommitConfirm {
        /// Seconds until the rollback, 10 to 86400.
        #[arg(long, value_name = "SECONDS", default_value_t = 600,
            value_parser = clap::value_parser!(u32).range(10..=86_400))]
        within: u32,
        /// Comment stored with the archived version.
        #[arg(long, default_value = "")]
        comment: String,
    },
    /// Load an archived version as the candidate; nothing is applied until a commit.
    ///
    /// Example: bngctl config rollback 4711
    Rollback {
        /// Version to load; default: the one before the last commit.
        version: Option<u64>,
    },
    /// Discard the candidate's uncommitted changes.
    ///
    /// Example: bngctl config discard
    Discard,
    /// List the archived versions, newest first.
    ///
    /// Example: bngctl config history
    History,
    /// Replace the candidate configuration with a file. If such a line opens or shuts access, the import needs
    /// --acknowledge-access. Fails if the result cannot be committed.
    ///
    /// Example: bngctl config load candidate.json
    Load {
        /// JSON file: the configuration tree, or the output of `config show --json`.
        file: PathBuf,
    },
    /// Add the configuration of accel-ppp, VyOS, RouterOS or LibreQoS to the candidate.
    ///
    /// It takes pools, DNS servers, RADIUS, CoA, plans, NAT and IPv6, and lists each line that
    /// it leaves out. Fails if the result cannot be committed.
    ///
    /// Examples:
    ///   bngctl config import /etc/accel-ppp.conf --dry-run
    ///   bngctl config import export.rsc --group south
    #[command(verbatim_doc_comment)]
    Import(crate::config_import::ImportArgs),
    /// Edit the candidate in $EDITOR.
    ///
    /// Example: bngctl config edit
    Edit,
}

pub(crate) async fn run(global: &Global, command: ConfigCommand) -> Result<(), CliError> {
    let client = global.client()?;
    let json = global.json;
    match command {
        ConfigCommand::Show { path, version, local } => {
            show(json, &client, path.as_deref(), version, local).await
        }
        ConfigCommand::Explain { path } => explain(json, path.as_deref()),
        ConfigCommand::Diff { from, to } => diff(json, &client, from, to).await,
        ConfigCommand::Set { path, value } => set(json, &client, path, value).await,
        ConfigCommand::Delete { path } => {
            print_edit(json, &client.config_delete(&DeleteRequest { path }).await?)
        }
        ConfigCommand::Compare => {
            output::answer(json, &client.config_compare().await?, compare_text)
        }
        ConfigCommand::Commit { comment } => {
            warn_before_commit(&client).await;
            let request = CommitRequest { comment, confirm_s: None };
            output::answer(json, &client.config_commit(&request).await?, |done| {
                let mut text = committed(done);
                if let Some(deadline) = done.confirm_deadline {
                    let at = crate::format::time(deadline);
                    text += &format!(
                        "\nunconfirmed: rolls back at {at} unless `bngctl config commit` confirms it"
                    );
                }
                text
            })
        }
        ConfigCommand::CommitConfirm { within, comment } => {
            warn_before_commit(&client).await;
            let request = CommitRequest { comment, confirm_s: Some(within) };
            output::answer(json, &client.config_commit(&request).await?, |done| {
                format!(
                    "{}\nrolls back in {within} s unless `bngctl config commit` confirms it",
                    committed(done)
                )
            })
        }
        ConfigCommand::Rollback { version } => {
            let request = RollbackRequest { version, back: None };
            print_edit(json, &client.config_rollback(&request).await?)
        }
        ConfigCommand::Discard => output::answer(json, &client.config_discard().await?, |done| {
            format!("{} changes discarded", done.count)
        }),
        ConfigCommand::History => output::answer(json, &client.config_history().await?, history),
        ConfigCommand::Load { file } => {
            let text = read_text(&file)?;
            let tree = parse_tree(&text).map_err(|e| CliError::file(&file, e))?;
            let answer = client.config_load(&tree).await?;
            print_edit(json, &answer)?;
            match answer.data.errors.len() {
                0 => Ok(()),
                count => Err(CliError::Refused(format!(
                    "the file is now the candidate, but {count} errors prevent a commit; fix them, or run `bngctl config discard`"
                ))),
            }
        }
        ConfigCommand::Import(args) => crate::config_import::run(json, &client, args).await,
        ConfigCommand::Edit => edit(json, &client).await,
    }
}

/// Returns the firewall, groups, pools and RADIUS settings of the running configuration. Secrets are masked.
pub(crate) async fn running(client: &Client) -> Result<Configuration, CliError> {
    let mut tree = client.config().await?.data.config;
    // A newer node may have sections that this build does not know.
    if let Some(sections) = tree.as_object_mut() {
        sections.retain(|key, _| ["firewall", "groups", "pools", "radius"].contains(&key.as_str()));
    }
    serde_json::from_value(tree).map_err(|error| {
        CliError::Refused(format!(
            "this bngctl cannot read the configuration ({error}); upgrade it"
        ))
    })
}

/// Commits these values, and nothing else. If they are invalid, the candidate stays as it was.
/// A null value deletes its path.
pub(crate) async fn commit_values(
    client: &Client,
    values: Vec<(String, Value)>,
    comment: String,
) -> Result<Answer<CommitResponse>, CliError> {
    let now = client.config().await?.data;
    if now.pending || now.confirm.is_some() {
        let why = "there are uncommitted or unconfirmed changes; see `bngctl config compare`, then commit or discard them";
        return Err(CliError::Refused(why.to_owned()));
    }
    if values.iter().all(|(path, value)| value_at(&now.config, path) == value) {
        let unchanged = ApplyRequest { changes: Vec::new(), comment };
        return Ok(client.config_apply(&unchanged).await?);
    }
    let commit = async {
        for (path, value) in values {
            if value.is_null() {
                client.config_delete(&DeleteRequest { path }).await?;
            } else {
                client.config_set(&SetRequest { path, value }).await?;
            }
        }
        warn_before_commit(client).await;
        client.config_commit(&CommitRequest { comment, confirm_s: None }).await
    };
    let done = commit.await;
    if done.is_err() {
        let _best_effort = client.config_discard().await;
    }
    Ok(done?)
}

/// Deletes a pool or a plan, and commits. `section` is its section of the configuration, and `noun` its command.
pub(crate) async fn commit_deletion(
    client: &Client,
    section: &str,
    noun: &str,
    name: &str,
) -> Result<Answer<CommitResponse>, CliError> {
    if client.config().await?.data.config[section].get(name).is_none() {
        let why = format!("there is no {noun} {name}; see `bngctl {noun} list`");
        return Err(CliError::NotFound(why));
    }
    let values = vec![(config::path(&[section, name]), Value::Null)];
    commit_values(client, values, format!("{noun} {name} deleted")).await
}

/// Returns the value at a dotted path, or null if there is none.
fn value_at<'a>(tree: &'a Value, path: &str) -> &'a Value {
    let keys = config::keys(path).unwrap_or_default();
    keys.iter().fold(tree, |section, key| &section[key])
}

/// Returns whether one of the errors says that `section` has no setting `key`.
fn is_unknown_key(errors: &[FieldError], section: &[String], key: &str) -> bool {
    errors.iter().any(|error| {
        let unknown = error.message.strip_prefix(config::NO_SETTING).unwrap_or_default();
        error.path == section.join(".") && unknown.split(", ").any(|one| one == key)
    })
}

/// Sets a value, and fails if its key does not exist.
async fn set(json: bool, client: &Client, path: String, value: String) -> Result<(), CliError> {
    let value = serde_json::from_str(&value).unwrap_or(Value::String(value));
    let keys = config::keys(&path).unwrap_or_default();
    let answer = client.config_set(&SetRequest { path, value }).await?;
    print_edit(json, &answer)?;
    // The node decides, since it may know newer keys than this build.
    let unknown =
        (0..keys.len()).find(|&at| is_unknown_key(&answer.data.errors, &keys[..at], &keys[at]));
    let Some(at) = unknown else { return Ok(()) };
    let wrong = config::path(&keys[..=at]);
    let section = config::path(&keys[..at]);
    let explain = format!("bngctl config explain {section}");
    Err(CliError::Refused(format!(
        "there is no setting {wrong}: remove it with `bngctl config delete {wrong}`, and see `{}`",
        explain.trim_end()
    )))
}

async fn show(
    json: bool,
    client: &Client,
    path: Option<&str>,
    version: Option<u64>,
    local: bool,
) -> Result<(), CliError> {
    let answer = match version {
        Some(version) => client.config_version(version).await?,
        None => client.config_at(crate::session::level(local)).await?,
    };
    let mut at = &answer.data.config;
    if let Some(path) = path {
        for key in config::keys(path).map_err(|e| CliError::Usage(e.to_string()))? {
            at = at.get(key).ok_or_else(|| CliError::NotFound(format!("there is no {path}")))?;
        }
        if json {
            return output::line(at);
        }
    }
    output::answer(json, &answer, |_: &ConfigView| {
        serde_json::to_string_pretty(at).unwrap_or_default()
    })?;
    // Notices go to standard error, so that the output stays valid JSON.
    if !json && let Some(confirm) = &answer.data.confirm {
        output::notice(format!("committed by {}, awaiting confirmation", confirm.author));
    }
    if answer.data.pending && !json {
        output::notice("the candidate has uncommitted changes: bngctl config compare");
    }
    Ok(())
}

async fn diff(json: bool, client: &Client, from: u64, to: Option<u64>) -> Result<(), CliError> {
    let old = client.config_version(from).await?.data.config;
    let new = match to {
        Some(version) => client.config_version(version).await?.data.config,
        None => client.config().await?.data.config,
    };
    let mut changes = Vec::new();
    differences(&old, &new, &mut Vec::new(), &mut changes);
    if json {
        return output::line(serde_json::json!({ "changes": changes }));
    }
    let is_same = changes.is_empty();
    output::text(if is_same { "no difference".to_owned() } else { lines(&changes) })
}

/// Reads a file that an editor or a shell has written. JSON is Unicode, so no code page is guessed for its secrets.
fn read_text(path: &std::path::Path) -> Result<String, CliError> {
    let bytes = std::fs::read(path).map_err(|error| CliError::file(path, error))?;
    let decoded = import::text::decode(&bytes, None);
    if decoded.is_in_code_page() || decoded.is_malformed {
        return Err(CliError::file(path, "is not in Unicode: save it as UTF-8"));
    }
    Ok(decoded.text)
}

/// Parses a configuration tree, either bare or inside the envelope of `config show --json`.
fn parse_tree(text: &str) -> Result<Value, serde_json::Error> {
    let tree: Value = serde_json::from_str(text)?;
    let is_envelope = tree.get("status").is_some();
    if is_envelope && let Some(inner) = tree.pointer("/data/config") {
        return Ok(inner.clone());
    }
    Ok(tree)
}

/// Prints the commit's warnings and the other users whose changes it includes.
async fn warn_before_commit(client: &Client) {
    let Ok(answer) = client.config_compare().await else { return };
    let me = Profile::load().ok().flatten().and_then(|profile| profile.username);
    let others: Vec<_> = answer
        .data
        .editors
        .into_iter()
        .filter(|editor_name| Some(editor_name) != me.as_ref())
        .collect();
    if !others.is_empty() {
        output::notice(format!("bngctl: includes changes by {}", others.join(" and ")));
    }
    for warning in answer.data.warnings {
        output::notice(format!("warning: {}: {}", warning.path, warning.message));
    }
    if let Some(change) = answer.data.changes.iter().find(|change| change.path == "api.allowed")
        && let Some(warning) =
            console_access::commit_warning(change.after.as_ref().unwrap_or_default())
    {
        output::notice(warning);
    }
}

fn explain(json: bool, path: Option<&str>) -> Result<(), CliError> {
    let keys = match path {
        Some(path) => config::keys(path).map_err(|e| CliError::Usage(e.to_string()))?,
        None => Vec::new(),
    };
    let Some(explanation) = config::explain(&keys) else {
        let inside = (0..keys.len()).rev().find(|n| config::explain(&keys[..*n]).is_some());
        let parent = config::path(&keys[..inside.unwrap_or(0)]);
        let see = format!("no such key; see `bngctl config explain {parent}`");
        return Err(CliError::NotFound(see.trim_end().to_owned()));
    };
    if json {
        let facts: serde_json::Map<_, _> = explanation
            .facts
            .iter()
            .map(|(name, value)| ((*name).to_owned(), value.as_str().into()))
            .collect();
        let members: serde_json::Map<_, _> = explanation
            .members
            .iter()
            .map(|(name, words)| (name.clone(), words.as_str().into()))
            .collect();
        return output::line(serde_json::json!({
            "description": explanation.description, "kind": explanation.kind, "facts": facts, "members": members,
        }));
    }
    let mut text = format!("{}\n\n{}", explanation.description, explanation.kind);
    for (name, value) in &explanation.facts {
        text.push_str(&format!(", {name} {value}"));
    }
    if !explanation.members.is_empty() {
        let rows: Vec<(&str, String)> = explanation
            .members
            .iter()
            .map(|(name, words)| (name.as_str(), words.clone()))
            .collect();
        text.push_str(&format!("\n\n{}", output::pairs(&rows)));
    }
    output::text(text)
}

/// Collects the values that differ between two trees.
fn differences(old: &Value, new: &Value, keys: &mut Vec<String>, all: &mut Vec<ConfigChange>) {
    if old == new {
        return;
    }
    if !old.is_object() && !new.is_object() {
        let path = config::path(keys);
        all.push(ConfigChange { path, before: unless_null(old), after: unless_null(new) });
        return;
    }
    // A side that is not a section counts as an empty one: indexing it by name yields null.
    let sections = [old, new].into_iter().filter_map(Value::as_object);
    let names: BTreeSet<&String> = sections.flat_map(|section| section.keys()).collect();
    for name in names {
        keys.push(name.clone());
        differences(&old[name], &new[name], keys, all);
        keys.pop();
    }
}

fn unless_null(value: &Value) -> Option<Value> {
    if value.is_null() { None } else { Some(value.clone()) }
}

fn print_edit(json: bool, answer: &Answer<EditResponse>) -> Result<(), CliError> {
    output::answer(json, answer, |done| with_errors(lines(&done.changes), &done.errors))
}

fn lines(changes: &[ConfigChange]) -> String {
    if changes.is_empty() {
        "no difference to the running configuration".to_owned()
    } else {
        config::text(changes).trim_end().to_owned()
    }
}

fn with_errors(text: String, errors: &[FieldError]) -> String {
    let refused = errors.iter().map(|e| format!("\n! {}: {}", e.path, e.message));
    std::iter::once(text).chain(refused).collect()
}

fn compare_text(answer: &CompareResponse) -> String {
    let mut text = with_errors(lines(&answer.changes), &answer.errors);
    for warning in &answer.warnings {
        text.push_str(&format!("\n~ {}: {}", warning.path, warning.message));
    }
    text
}

pub(crate) fn committed(done: &CommitResponse) -> String {
    if done.confirmed {
        return format!("confirmed: version {} is permanent", done.version);
    }
    if done.count == 0 {
        return format!("nothing changed; the running version is {}", done.version);
    }
    let mut text = format!("version {} committed, {} values changed", done.version, done.count);
    if !done.unchecked.is_empty() {
        let nodes = done.unchecked.join(", ");
        text.push_str(&format!(
            "\nnot checked on {nodes}: no response; the commit is applied there on their return"
        ));
    }
    text
}

fn history(list: &ArchiveList) -> String {
    let mut table = output::table(&["VERSION", "AT", "AUTHOR", "CHANGED", "COMMENT"]);
    for v in &list.versions {
        table.add_row([
            v.version.to_string(),
            crate::format::time(v.at),
            v.author.clone(),
            v.changed.to_string(),
            v.comment.clone(),
        ]);
    }
    output::rows(&table)
}

/// Opens the candidate in the editor and loads the result.
async fn edit(json: bool, client: &Client) -> Result<(), CliError> {
    let editor = std::env::var("VISUAL").or_else(|_| std::env::var("EDITOR"));
    let editor = editor.map_err(|_| CliError::Usage("set EDITOR to your editor".to_owned()))?;
    let candidate = client.config_candidate().await?.data.config;
    let file = tempfile::Builder::new()
        .prefix("tandem-config-")
        .suffix(".json")
        .tempfile()
        .map_err(|e| CliError::file("a temporary file", e))?;
    let before = serde_json::to_string_pretty(&candidate).unwrap_or_default();
    std::fs::write(file.path(), &before).map_err(|e| CliError::file(file.path(), e))?;
    let mut words = editor.split_whitespace();
    let program = words.next().unwrap_or("vi");
    let status = Command::new(program)
        .args(words)
        .arg(file.path())
        .status()
        .map_err(|e| CliError::file(program, e))?;
    if !status.success() {
        return Err(CliError::Usage(format!(
            "{program} exited with {status}: nothing was changed"
        )));
    }
    let after = read_text(file.path())?;
    if after == before {
        // With --json, print a response of the same form as after an edit.
        let present = client.config_compare().await?;
        return output::answer(json, &present, |_| "nothing was changed");
    }
    let tree = match parse_tree(&after) {
        Ok(tree) => tree,
        Err(error) => {
            // Keep the file, so that a syntax error does not lose the edits.
            let cause = format!("{error}; fix the file, then `bngctl config load` it");
            let kept = file.into_temp_path().keep();
            let path = kept.map_err(|lost| CliError::file("a temporary file", lost.error))?;
            return Err(CliError::file(path, cause));
        }
    };
    print_edit(json, &client.config_load(&tree).await?)
}
