//! Commit: validates a tree, dry-runs it on every data node, then writes it in one Raft log entry.

use super::archive::{self, Archived};
use super::delta::Delta;
use super::firewall::{firewall_errors, is_missing_interface, missing_interfaces};
use super::interfaces::{address_conflicts, address_errors, interface_errors, unknown_nodes};
use super::levels::level_errors;
use super::mistakes::new_mistakes;
use super::services::{missing_daemons, service_errors};
use super::simulation::{check_commands, check_member_reachability, simulate};
use super::store::{self, ConfigStore};
use super::stored::{self, CANDIDATE, CONFIRM, Confirm, candidate, running_tree, unchanged_since};
use super::tree::{self, Tree};
use super::uplinks::uplink_errors;
use super::vpn::vpn_errors;
use super::{Amendment, compile, permissions};
use crate::audit::{Actor, AuditEvent, Write};
use crate::auth::allowlist::check_not_locked_out;
use crate::auth::caller::Meta;
use crate::cluster::version::Subject;
use api::ApiError;
use api::types::config::{CommitRequest, CommitResponse, Section};
use api::types::firewall::FirewallConfig;
use api::types::{Configuration, FieldError};
use context::peer::request;
use context::settings::{self, RUNNING, Running, document};
use context::{NodeContext, clock};
use futures::future::join_all;
use model::{Collection, Node, NodeId, NodeRole, Revision};
use raft_store::{Command, DocKey, DocumentBatch, DocumentOp, Expect, State};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// A node that does not respond to a simple request within this time is skipped.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a dry run on a node that does respond. Traefik and Suricata get 15 s to check their settings.
const DRY_RUN_TIMEOUT: Duration = Duration::from_secs(20);
/// Interval between liveness checks of a node whose dry run is pending.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum size of a commit comment.
const COMMENT_BYTES_MAX: usize = 255;
/// Allowed range of the confirmation timeout.
const CONFIRM_S: std::ops::RangeInclusive<u32> = 10..=86_400;

/// Validates a tree against the replicated state.
///
/// # Errors
/// All validation errors.
pub(super) fn dry_run(tree: &Tree, state: &State) -> Result<(), Vec<FieldError>> {
    compiled(tree, state).map(|_| ())
}

/// Validates a tree against the replicated state and this node's kernel and services.
///
/// # Errors
/// All validation errors.
pub async fn dry_run_here(
    context: &NodeContext,
    tree: &Value,
    state: &State,
) -> Result<(), Vec<FieldError>> {
    dry_run_tree_here(context, &tree.clone().into(), state).await
}

async fn dry_run_tree_here(
    context: &NodeContext,
    tree: &Tree,
    state: &State,
) -> Result<(), Vec<FieldError>> {
    let compiled = compiled(tree, state)?;
    let errors = host_errors(context, state, &compiled).await;
    if !errors.is_empty() {
        return Err(errors);
    }
    // Cache the parsed form: the Raft entry with this text follows shortly.
    let running = Running { config: compiled.config, unknown_paths: Vec::new() };
    settings::parsed::remember(running_text(tree).into(), Arc::new(running));
    Ok(())
}

/// Like [`dry_run_here`], for changes to the running `version`. Returns `None` if this node does not run or cannot
/// parse that version; the sender must then send the full tree.
pub async fn dry_run_changes(
    context: &NodeContext,
    changes: &[Amendment],
    version: u64,
    state: &State,
) -> Option<Vec<FieldError>> {
    let mut tree = running_tree(state).ok()?;
    if stored::version(state) != version {
        return None;
    }
    for change in changes {
        change.apply(&mut tree).ok()?;
    }
    Some(dry_run_tree_here(context, &tree, state).await.err().unwrap_or_default())
}

/// Returns the errors that this host's kernel and services find in a configuration.
async fn host_errors(context: &NodeContext, state: &State, compiled: &Compiled) -> Vec<FieldError> {
    let mut errors = firewall_errors(context, state, compiled).await;
    errors.extend(missing_interfaces(context, state, &compiled.config).await);
    errors.extend(interface_errors(context, state, &compiled.config).await);
    errors.extend(address_errors(context, state, compiled));
    errors.extend(super::l2tp::core_address_error(context, state, &compiled.config.l2tp));
    errors.extend(service_errors(context, state, &compiled.config).await);
    errors.extend(vpn_errors(context, state, &compiled.config.vpn).await);
    errors.extend(uplink_errors(context, state, &compiled.config.uplinks));
    errors
}

/// A validated configuration, ready to commit.
#[derive(Debug)]
pub(super) struct Compiled {
    /// Everything except groups and pools.
    pub(super) config: Configuration,
    /// The firewall without the rules that are unchanged.
    pub(super) new_firewall: FirewallConfig,
    /// Commands that update the groups and pools.
    pub(super) commands: Vec<Command>,
    /// The state after those commands. Checks read the new groups and pools here.
    pub(super) after: State,
}

/// Validates a tree against the running configuration and compiles it.
pub(super) fn compiled(tree: &Tree, state: &State) -> Result<Compiled, Vec<FieldError>> {
    // Settings that this build does not understand are not validated.
    let running = running_tree(state).unwrap_or_default();
    let delta = Delta::new(tree, &running, state);
    let json = Value::from(&delta.tree);
    let mut config = Configuration::check(&json)?;
    let mut errors = level_errors(&delta.tree, state);
    errors.extend(unknown_nodes(&config, state));
    errors.extend(address_conflicts(&config, state));
    errors.extend(super::l2tp::address_error(&config, state));
    errors.extend(crate::auth::radius::config_errors(&config.operator_login));
    errors.extend(subscribers::radius::table_errors(&config.radius));
    if !errors.is_empty() {
        return Err(errors);
    }
    let mut commands = compile::commands(&config, &delta.removed_reservations, state)?;
    let plans = state.storable_plans(config.plans_at(state.time().max(clock::wall())));
    if plans != *state.plans() {
        super::references::check_deletions(state, &plans)?;
        commands.push(Command::PutPlans(plans));
    }
    check_member_reachability(state, &commands)?;
    check_commands(state, &commands)?;
    config.groups.clear();
    config.pools.clear();
    let before = settings::running(state);
    let new_firewall = config.firewall.clone();
    let rules = std::mem::take(&mut config.firewall.rules);
    config.firewall.rules = delta.rules(&before.config.firewall.rules, rules);
    let after = simulate(state, &commands);
    let mut errors = super::limits::guarantee_errors(tree, &config, state, &after);
    errors.extend(new_mistakes(&json, &config, &running, state, &after));
    // An unconfirmed commit that has added a rate or a list must still roll back.
    if !super::confirm::is_rolling_back(state) {
        errors.extend(super::emptied_lists::errors(&config, state, &after));
        errors.extend(super::missing_rates::errors(&config, state, &after));
        errors.extend(super::references::stranded_customers(state, &after));
    }
    if errors.is_empty() {
        Ok(Compiled { config, new_firewall, commands, after })
    } else {
        Err(errors)
    }
}

/// A tree to commit, with the details of its Raft log entry.
pub(super) struct Plan<'a> {
    pub(super) tree: Tree,
    pub(super) actor: &'a Actor,
    pub(super) comment: &'a str,
    /// Operations on the candidate and confirmation documents, for the same entry.
    pub(super) ops: Vec<DocumentOp>,
    /// Number of earlier attempts that failed with a version conflict.
    pub(super) attempt: u64,
    /// The resource that `If-Match` refers to.
    pub(super) subject: Subject,
    /// Whether this change is rolled back unless an operator confirms it.
    pub(super) needs_confirmation: bool,
}

/// Returns the audit event for a change of the running configuration.
pub(super) fn commit_event() -> AuditEvent {
    AuditEvent::new("config.commit", "config/running")
}

/// Returns the response to a commit without changes, with `version` still running.
pub(super) fn empty_response(version: u64) -> CommitResponse {
    CommitResponse {
        version,
        changes: Vec::new(),
        count: 0,
        confirm_deadline: None,
        confirmed: false,
        unchecked: Vec::new(),
        warnings: Vec::new(),
    }
}

impl ConfigStore {
    /// Commits the candidate or, if there is none, confirms a pending commit.
    ///
    /// # Errors
    /// [`ApiError::Invalid`] with the validation errors of all nodes; [`ApiError::Conflict`] if there is nothing to
    /// commit or a concurrent commit won; [`ApiError::Denied`] if the actor may not change one of the sections.
    pub async fn commit(
        &self,
        request: &CommitRequest,
        actor: &Actor,
    ) -> Result<(CommitResponse, Meta), ApiError> {
        check_request(request)?;
        let state = self.fresh().await?;
        let subject = store::check_version(&state, CANDIDATE, actor)?;
        let pending = stored::load::<Confirm>(&state, Collection::Config, CONFIRM)?;
        let running = running_tree(&state)?;
        let Some(candidate) = candidate(&state).filter(|candidate| candidate.tree != running)
        else {
            if let Some((confirm, revision)) = &pending
                && request.confirm_s.is_none()
            {
                return self.confirm(&state, confirm, *revision, subject, actor).await;
            }
            // The first request with this idempotency key may have committed the changes.
            let Some(at) = actor.earlier_revision(&state, &commit_event(), 1) else {
                return Err(ApiError::conflict("the candidate has no changes: nothing to commit"));
            };
            let confirm_deadline = pending.map(|(confirm, _)| confirm.deadline_ms / 1000);
            return Ok((CommitResponse { confirm_deadline, ..empty_response(at.0) }, Meta::at(at)));
        };
        let unchanged = unchanged_since(&state, CANDIDATE);
        let mut ops = vec![document::delete(Collection::Config, CANDIDATE, unchanged)];
        let pending_at = pending.as_ref().map_or(Expect::Absent, |(_, at)| Expect::Revision(*at));
        let deadline_ms = match request.confirm_s {
            Some(timeout_s) => {
                let at = self.context.store.now().plus_secs(u64::from(timeout_s)).0;
                // A rollback restores the last confirmed version, however many unconfirmed commits followed it.
                let confirm = match pending {
                    Some((earlier, _)) => postponed(&state, &earlier, at, actor)?,
                    None => Confirm {
                        deadline_ms: at,
                        previous: running,
                        previous_version: stored::version(&state),
                        author: actor.username().to_owned(),
                        description: request.comment.clone(),
                        window: false,
                        kept: permissions::kept_sections(actor),
                    },
                };
                ops.push(confirm.into_op(&state, pending_at)?);
                Some(at)
            }
            None => match pending {
                // A plain commit confirms an earlier commit, but leaves a confirmation window open.
                Some((earlier, _)) if earlier.window => Some(earlier.deadline_ms),
                Some((earlier, _)) => {
                    permissions::check_confirm(actor, &running, &earlier)?;
                    ops.push(delete_confirm(pending_at));
                    None
                }
                None => None,
            },
        };
        let tree = candidate.tree.clone();
        let comment = &request.comment;
        let needs_confirmation = request.confirm_s.is_some();
        let plan = Plan { tree, actor, comment, ops, attempt: 0, subject, needs_confirmation };
        let (mut response, meta) = self.execute(&state, plan).await?;
        response.confirm_deadline = deadline_ms.map(|ms| ms / 1000);
        Ok((response, meta))
    }

    pub(super) async fn confirm(
        &self,
        state: &State,
        pending: &Confirm,
        revision: Revision,
        subject: Subject,
        actor: &Actor,
    ) -> Result<(CommitResponse, Meta), ApiError> {
        permissions::check_confirm(actor, &running_tree(state)?, pending)?;
        let op = delete_confirm(Expect::Revision(revision));
        let audit = AuditEvent::new("config.confirm", format!("config/{}", stored::version(state)));
        let at = self.commit_as(actor, Write::from(vec![op]).about(subject), audit).await?;
        let response = CommitResponse { confirmed: true, ..empty_response(stored::version(state)) };
        Ok((response, Meta::at(at)))
    }

    /// Validates a tree locally and on the data nodes, then writes it and all resulting changes in one Raft log entry.
    pub(super) async fn execute(
        &self,
        state: &State,
        plan: Plan<'_>,
    ) -> Result<(CommitResponse, Meta), ApiError> {
        self.execute_with_rollback(state, plan, None).await
    }

    /// Like [`ConfigStore::execute`]. For an automatic rollback, `back_to` is the version being restored.
    pub(super) async fn execute_with_rollback(
        &self,
        state: &State,
        plan: Plan<'_>,
        back_to: Option<u64>,
    ) -> Result<(CommitResponse, Meta), ApiError> {
        let before = running_tree(state)?;
        permissions::check_commit(plan.actor, &before, &plan.tree)?;
        let compiled =
            compiled(&plan.tree, state).map_err(|errors| ApiError::Invalid { errors })?;
        // A commit that rolls back unless it is confirmed cannot lock anybody out for good.
        if !plan.needs_confirmation {
            check_not_locked_out(plan.actor, &compiled.config.api, state)?;
        }
        let is_rollback = back_to.is_some();
        let dry_runs = self.dry_run_on_nodes(state, &plan.tree, &compiled, is_rollback);
        let missing = missing_daemons(&self.context, state, &compiled.config);
        let (unchecked, missing) = tokio::join!(dry_runs, missing);
        let unchecked = unchecked?;
        // A missing daemon must not block a rollback.
        let mut warnings = if is_rollback { missing.unwrap_or_default() } else { missing? };
        warnings.extend(super::affected::new_warnings(state, &compiled));
        if compiled.config.limits != settings::running(state).config.limits {
            warnings.extend(super::limits::unknown_ports(&self.context, &compiled.config));
        }
        let Compiled { config, commands, .. } = compiled;
        let changes = store::masked_changes(&before, &plan.tree);
        let keep = usize::try_from(config.archive.versions).unwrap_or(usize::MAX);
        let mut ops = plan.ops;
        ops.push(running_op(state, &plan.tree, config)?);
        ops.extend(super::pool_order::remember(&commands, state));
        let mut new = Archived::new(&plan.tree, plan.actor.username(), plan.comment)?;
        new.changed = changes.len();
        new.back_to = back_to;
        let new = Arc::new(new);
        ops.extend(archive::add(state, &new, &before, keep)?);
        let after = json!({
            "comment": plan.comment, "unchecked": unchecked, "changes": store::changes_json(&changes)?,
        });
        let audit = commit_event().after(after);
        let write = Write { ops, also: commands, attempt: plan.attempt, ..Write::default() };
        let revision = self.commit_as(plan.actor, write.about(plan.subject), audit).await?;
        let response = CommitResponse {
            version: revision.0,
            count: changes.len(),
            changes,
            confirm_deadline: None,
            confirmed: false,
            unchecked,
            warnings,
        };
        Ok((response, Meta::at(revision)))
    }

    /// Dry-runs a tree on this node, all data nodes and all nodes with their own settings; returns the names of those
    /// that did not respond. Host-specific errors do not block a rollback: the host skips those settings.
    async fn dry_run_on_nodes(
        &self,
        state: &State,
        tree: &Tree,
        compiled: &Compiled,
        is_rollback: bool,
    ) -> Result<Vec<String>, ApiError> {
        let nodes: Vec<&Node> = state
            .nodes()
            .filter(|node| {
                let has_settings = compiled.config.nodes.contains_key(&node.name);
                node.id != self.context.me && (node.role == NodeRole::Data || has_settings)
            })
            .collect();
        let changes = Amendment::between(&running_tree(state).unwrap_or_default(), tree);
        let version = stored::version(state);
        let dry_run = async |node: NodeId| {
            let is_alive = async || {
                self.context.request(node, &request::Status, RESPONSE_TIMEOUT).await.is_ok()
            };
            while_alive(self.dry_run_on(node, tree, &changes, version), is_alive).await?.ok()
        };
        let others = join_all(nodes.iter().map(|node| dry_run(node.id)));
        let here = host_errors(&self.context, state, compiled);
        let (responses, mut errors) = tokio::join!(others, here);
        let mut unresponsive = Vec::new();
        let mut data_nodes = usize::from(self.context.config.role == NodeRole::Data);
        for (node, response) in nodes.iter().zip(responses) {
            let Some(found) = response else {
                unresponsive.push(node.name.clone());
                continue;
            };
            data_nodes += usize::from(node.role == NodeRole::Data);
            errors.extend(
                found
                    .into_iter()
                    .map(|e| FieldError::new(e.path, format!("node {}: {}", node.name, e.message))),
            );
        }
        // A rule may be meant for an interface that only some data nodes have.
        let missing = Vec::from_iter(errors.extract_if(.., |error| is_missing_interface(error)));
        for error in &missing {
            let lacking = missing.iter().filter(|other| other.path == error.path).count();
            if lacking == data_nodes && !is_rollback {
                errors.push(error.clone());
            }
        }
        if is_rollback {
            errors.retain(|error| !is_host_specific(&error.path));
        }
        if errors.is_empty() { Ok(unresponsive) } else { Err(ApiError::Invalid { errors }) }
    }

    /// Dry-runs a tree on another node. Sends only its `changes` to the running `version` if the node has that version.
    async fn dry_run_on(
        &self,
        node: NodeId,
        tree: &Tree,
        changes: &[Amendment],
        version: u64,
    ) -> Result<Vec<FieldError>, String> {
        let state = self.context.store.state();
        let revision = state.applied();
        let request = request::TryChanges { changes: json!(changes), version, revision };
        let response = self.context.request(node, &request, DRY_RUN_TIMEOUT).await;
        if let Some(errors) = response.map_err(|e| e.to_string())? {
            return Ok(errors);
        }
        // The node runs another version of the configuration, so it needs the whole tree.
        let request = request::DryRun { tree: tree.into(), revision };
        self.context.request(node, &request, DRY_RUN_TIMEOUT).await.map_err(|e| e.to_string())
    }
}

/// Waits for `work` on another node, or returns `None` as soon as that node fails a liveness check.
async fn while_alive<T, F: Future<Output = bool>>(
    work: impl Future<Output = T>,
    is_alive: impl Fn() -> F,
) -> Option<T> {
    let until_dead = async {
        loop {
            clock::until(Some(clock::now() + LIVENESS_INTERVAL)).await;
            if !is_alive().await {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        result = work => Some(result),
        () = until_dead => None,
    }
}

/// Returns a pending confirmation with a new deadline. Its rollback also covers the sections that `actor` may change.
fn postponed(
    state: &State,
    pending: &Confirm,
    deadline_ms: u64,
    actor: &Actor,
) -> Result<Confirm, ApiError> {
    let running = running_tree(state)?;
    permissions::check_confirm(actor, &running, pending)?;
    let previous = permissions::rollback_tree(pending, &running);
    let mut kept = permissions::kept_sections(actor);
    kept.retain(|section| pending.kept.contains(section));
    let author = actor.username().to_owned();
    Ok(Confirm { deadline_ms, previous, author, kept, ..pending.clone() })
}

/// Returns the operation that writes the running configuration.
pub(super) fn running_op(
    state: &State,
    tree: &Tree,
    config: Configuration,
) -> Result<DocumentOp, ApiError> {
    let key = DocKey::Named(RUNNING.to_owned());
    let running = Arc::new(Running { config, unknown_paths: Vec::new() });
    stored::put(
        state,
        Collection::Config,
        key,
        &running,
        running_text(tree),
        unchanged_since(state, RUNNING),
    )
}

/// Returns the command that writes the initial configuration of a cluster whose groups and pools already exist.
///
/// # Errors
/// [`ApiError::Invalid`] with all validation errors.
pub fn first(tree: &Value, state: &State) -> Result<Command, ApiError> {
    let tree = Tree::from(tree.clone());
    let Compiled { config, commands, .. } = compiled(&tree, state).map_err(|errors| {
        let inner = |e: FieldError| FieldError::new(format!("config.{}", e.path), e.message);
        ApiError::Invalid { errors: errors.into_iter().map(inner).collect() }
    })?;
    let archived =
        Arc::new(Archived::new(&tree, Actor::system().username(), "initial configuration")?);
    let ops = vec![running_op(state, &tree, config)?, archive::put_newest(state, &archived)?];
    Ok(Command::Documents(DocumentBatch { ops, also: commands }))
}

/// Serializes the [`Running`] document: the tree without groups and pools.
fn running_text(tree: &Tree) -> Vec<u8> {
    let mut settings = tree.clone();
    for section in ["groups", "pools"] {
        // The section may be absent.
        let _ = tree::delete(&mut settings, &[section]);
    }
    settings.to_stored().embed("config", &json!({}))
}

/// Returns whether `path` is in a section that each host applies on its own, skipping what it cannot support.
fn is_host_specific(path: &str) -> bool {
    let key = path.split('.').next();
    Section::all().any(|section| section.is_host_specific && Some(section.key) == key)
}

pub(super) fn delete_confirm(expect: Expect) -> DocumentOp {
    document::delete(Collection::Config, CONFIRM, expect)
}

fn check_request(request: &CommitRequest) -> Result<(), ApiError> {
    let timeout = request.confirm_s.and_then(|s| timeout_error("confirm_s", s));
    reject(comment_error("comment", &request.comment).into_iter().chain(timeout))
}

/// Returns an error for `field` if `comment` is too long.
pub(super) fn comment_error(field: &str, comment: &str) -> Option<FieldError> {
    if comment.len() <= COMMENT_BYTES_MAX {
        return None;
    }
    Some(FieldError::new(field, format!("must be at most {COMMENT_BYTES_MAX} bytes")))
}

/// Returns an error for `field` if the confirmation timeout is out of range.
pub(super) fn timeout_error(field: &str, timeout_s: u32) -> Option<FieldError> {
    if CONFIRM_S.contains(&timeout_s) {
        return None;
    }
    let (low, high) = CONFIRM_S.into_inner();
    Some(FieldError::new(field, format!("must be {low} to {high}")))
}

/// Fails with [`ApiError::Invalid`] unless `errors` is empty.
pub(super) fn reject(errors: impl IntoIterator<Item = FieldError>) -> Result<(), ApiError> {
    let errors = Vec::from_iter(errors);
    ApiError::check(errors)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_dry_run_is_awaited_only_while_its_node_responds() {
        for (responses, want) in [(5, Some("refused")), (1, None), (0, None)] {
            let checks = tokio::sync::watch::Sender::new(0);
            let dry_run = async {
                checks.subscribe().wait_for(|checks| *checks == 3).await.unwrap();
                "refused"
            };
            let is_alive = async || {
                checks.send_modify(|checks| *checks += 1);
                *checks.borrow() <= responses
            };
            assert_eq!(while_alive(dry_run, is_alive).await, want, "{responses} responses");
        }
    }
}
