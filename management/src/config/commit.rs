//! Making a tree the running configuration: checked, tried on every data node, then one entry.

use super::Amendment;
use super::archive::{self, Archived};
use super::companions::{lacking_companions, refused_by_companions};
use super::compile;
use super::firewall::refused_by_kernel;
use super::interfaces::{refused_interfaces, strangers, taken_addresses};
use super::news::News;
use super::store::{self, ConfigStore};
use super::stored::{self, CANDIDATE, CONFIRM, Confirm, candidate, running_tree, unchanged_since};
use super::tree::{self, Tree};
use super::tunnels::refused_tunnels;
use super::uplinks::refused_uplinks;
use crate::audit::{Act, Who, Write};
use crate::caller::Meta;
use crate::version::Subject;
use api::ApiError;
use api::types::config::{CommitRequest, CommitResponse};
use api::types::firewall::FirewallConfig;
use api::types::{Configuration, FieldError};
use futures::future::join_all;
use gateway::peer::{NodeContext, Request};
use gateway::settings::RUNNING;
use gateway::settings::document;
use gateway::settings::{self, Running};
use model::{Collection, Node, NodeId, NodeRole, Pool, Revision};
use raft_store::{
    Command, DocKey, DocumentBatch, DocumentOp, Entry, Expect, LEVEL_PARTS, Reply, State,
};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// How long a data node may take to try a configuration.
pub(super) const DRY_RUN_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest comment, in octets.
const COMMENT_OCTETS_MAX: usize = 255;
/// Seconds for which a commit may wait for its confirmation.
const CONFIRM_S: std::ops::RangeInclusive<u32> = 10..=86_400;

/// What would become of a tree on this node.
///
/// # Errors
/// Everything that this node would refuse.
pub(super) fn dry_run(tree: &Tree, state: &State) -> Result<(), Vec<FieldError>> {
    compiled(tree, state).map(|_| ())
}

/// The same on this node, its kernel included.
///
/// # Errors
/// Everything that either would refuse.
pub async fn dry_run_here(
    local: &NodeContext,
    tree: &Value,
    state: &State,
) -> Result<(), Vec<FieldError>> {
    tried_here(local, &tree.clone().into(), state).await
}

async fn tried_here(
    local: &NodeContext,
    tree: &Tree,
    state: &State,
) -> Result<(), Vec<FieldError>> {
    let compiled = compiled(tree, state)?;
    let errors = refused_here(local, state, &compiled).await;
    if !errors.is_empty() {
        return Err(errors);
    }
    // The entry with this text is about to come, and need not be read then.
    let running = Running { config: compiled.config, left_out: Vec::new() };
    settings::parsed::remember(running_text(tree).into(), Arc::new(running));
    Ok(())
}

/// The same of changes of the `version` that the asking node has. `None` when this node does not have it or does not understand
/// it: then it has to see the whole tree.
pub async fn dry_run_changes(
    local: &NodeContext,
    changes: &[Amendment],
    version: u64,
    state: &State,
) -> Option<Vec<FieldError>> {
    let mut tree = running_tree(state).ok().filter(|_| stored::version(state) == version)?;
    changes.iter().try_for_each(|change| change.apply(&mut tree)).ok()?;
    Some(tried_here(local, &tree, state).await.err().unwrap_or_default())
}

/// What this machine would refuse.
async fn refused_here(local: &NodeContext, state: &State, compiled: &Compiled) -> Vec<FieldError> {
    let mut errors = refused_by_kernel(local, state, compiled).await;
    errors.extend(refused_interfaces(local, state, &compiled.config).await);
    errors.extend(refused_by_companions(local, state, &compiled.config).await);
    errors.extend(refused_tunnels(local, state, &compiled.config.vpn).await);
    errors.extend(refused_uplinks(local, state, &compiled.config.uplinks));
    errors
}

/// What a tree asks for.
#[derive(Debug)]
pub(super) struct Compiled {
    /// All besides groups and pools.
    pub(super) config: Configuration,
    /// Its packet filter without the rules that run already.
    pub(super) new_firewall: FirewallConfig,
    /// What makes groups and pools those of the tree.
    pub(super) commands: Vec<Command>,
}

/// Checks a tree against what runs.
pub(super) fn compiled(tree: &Tree, state: &State) -> Result<Compiled, Vec<FieldError>> {
    // What this build does not understand runs unjudged.
    let running = running_tree(state).unwrap_or_default();
    let news = News::new(tree, &running, state);
    let mut config = Configuration::check(&Value::from(&news.tree))?;
    let mut errors = strangers(&config, state);
    errors.extend(taken_addresses(&config, state));
    if !errors.is_empty() {
        return Err(errors);
    }
    let commands = compile::commands(&config, &news.reservations_gone, state)?;
    cut_off(state, &commands)?;
    trial(state, &commands)?;
    config.groups.clear();
    config.pools.clear();
    let running = settings::running(state);
    let new_firewall = config.firewall.clone();
    let rules = std::mem::take(&mut config.firewall.rules);
    config.firewall.rules = news.rules(&running.config.firewall.rules, rules);
    Ok(Compiled { config, new_firewall, commands })
}

/// Refuses pools whose networks hold the address of a member, unless they did before: the data nodes would look for that member among
/// the subscribers, and without a majority nobody could take the pool back.
fn cut_off(state: &State, commands: &[Command]) -> Result<(), Vec<FieldError>> {
    let mut errors = Vec::new();
    for command in commands {
        let Some(pool) = pool_of(command) else { continue };
        for node in state.nodes() {
            let address = node.raft_addr.ip();
            let did = |old: &Pool| old.name == pool.name && old.leads_to(address);
            if pool.leads_to(address) && !state.pools().any(did) {
                let why =
                    format!("its network holds {address}, the address of member {:?}", node.name);
                errors.push(FieldError::new(path_of(command), why));
            }
        }
    }
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

/// Applies the commands to a copy of the state, as every node will.
fn trial(state: &State, commands: &[Command]) -> Result<(), Vec<FieldError>> {
    let mut copy = state.clone();
    let mut errors = Vec::new();
    for command in commands {
        let entry = Entry { at: state.time(), client: None, trace: None, command: command.clone() };
        let (reply, _) = copy.apply(Revision(state.applied().0 + 1), &entry);
        if let Reply::Refused(refusal) = reply {
            errors.push(FieldError::new(path_of(command), refusal.to_string()));
        }
    }
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

/// The pool that a command brings.
pub(super) fn pool_of(command: &Command) -> Option<&Pool> {
    if let Command::PutPool(pool) = command {
        Some(pool)
    } else if let Command::EditPool { pool, .. } = command {
        Some(pool)
    } else {
        None
    }
}

/// The part of the tree that a command comes from.
fn path_of(command: &Command) -> String {
    if let Command::PutGroup(group) = command {
        format!("groups.{}", group.name)
    } else if let Some(Pool { name, .. }) = pool_of(command) {
        format!("pools.{name}")
    } else if let Command::RemovePool(name) = command {
        format!("pools.{name}")
    } else {
        // A group that goes is no longer in the tree.
        "groups".to_owned()
    }
}

/// What is to be committed, and what becomes of a commit that waits.
pub(super) struct Plan<'a> {
    pub(super) tree: Tree,
    pub(super) who: &'a Who,
    pub(super) comment: &'a str,
    /// Documents that go with it: the candidate, a confirmation.
    pub(super) ops: Vec<DocumentOp>,
    /// How often it was tried before, on another version.
    pub(super) attempt: u64,
    /// What the version is that of which its caller named.
    pub(super) subject: Subject,
}

/// What every change of what runs is in the audit trail.
pub(super) fn commit_act() -> Act {
    Act::new("config.commit", "config/running")
}

/// The answer to what changes nothing, while this version runs.
pub(super) fn nothing_changed(version: u64) -> CommitResponse {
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
    /// Commits the candidate; without one, confirms a commit that waits.
    ///
    /// # Errors
    /// [`ApiError::Invalid`] with everything that any node refuses; [`ApiError::Conflict`] when
    /// there is nothing to commit, or another commit came first.
    pub async fn commit(
        &self,
        request: &CommitRequest,
        who: &Who,
    ) -> Result<(CommitResponse, Meta), ApiError> {
        check_request(request)?;
        let state = self.fresh().await?;
        let subject = store::demanded(&state, CANDIDATE, who)?;
        let waiting = stored::load::<Confirm>(&state, Collection::Config, CONFIRM)?;
        let running = running_tree(&state)?;
        let Some(candidate) = candidate(&state).filter(|candidate| candidate.tree != running)
        else {
            return match (waiting, request.confirm_s) {
                (Some((_, revision)), None) => self.confirm(&state, revision, subject, who).await,
                (Some(_), Some(_)) | (None, _) => {
                    Err(ApiError::conflict("the candidate does not differ: nothing to commit"))
                }
            };
        };
        let edited_last = unchanged_since(&state, CANDIDATE);
        let mut ops = vec![document::delete(Collection::Config, CANDIDATE, edited_last)];
        let waiting_at = waiting.as_ref().map_or(Expect::Absent, |(_, at)| Expect::Revision(*at));
        let deadline_ms = match request.confirm_s {
            Some(s) => {
                let at = self.local.store.now().plus_secs(u64::from(s)).0;
                // What comes back is what was confirmed last, however many commits have waited.
                let author = who.username().to_owned();
                let confirm = match waiting {
                    Some((w, _)) => Confirm { deadline_ms: at, author, ..Confirm::clone(&w) },
                    None => Confirm {
                        deadline_ms: at,
                        previous: running,
                        previous_version: stored::version(&state),
                        author,
                        description: request.comment.clone(),
                        window: false,
                    },
                };
                let key = DocKey::Named(CONFIRM.to_owned());
                let confirm = Arc::new(confirm);
                let document = (&confirm, confirm.text());
                ops.push(stored::put(&state, Collection::Config, key, document, waiting_at)?);
                Some(at)
            }
            None => match waiting {
                Some((w, _)) if w.window => Some(w.deadline_ms),
                Some(_) => {
                    ops.push(delete_confirm(waiting_at));
                    None
                }
                None => None,
            },
        };
        let tree = candidate.tree.clone();
        let plan = Plan { tree, who, comment: &request.comment, ops, attempt: 0, subject };
        let (mut response, meta) = self.carry_out(&state, plan).await?;
        response.confirm_deadline = deadline_ms.map(|ms| ms / 1000);
        Ok((response, meta))
    }

    pub(super) async fn confirm(
        &self,
        state: &State,
        revision: Revision,
        subject: Subject,
        who: &Who,
    ) -> Result<(CommitResponse, Meta), ApiError> {
        let op = delete_confirm(Expect::Revision(revision));
        let act = Act::new("config.confirm", format!("config/{}", stored::version(state)));
        let at = self.commit_as(who, Write::from(vec![op]).about(subject), act).await?;
        let response =
            CommitResponse { confirmed: true, ..nothing_changed(stored::version(state)) };
        Ok((response, Meta::at(at)))
    }

    /// Checks a tree here and on the data nodes, and writes it with all that follows from it in one
    /// entry.
    pub(super) async fn carry_out(
        &self,
        state: &State,
        plan: Plan<'_>,
    ) -> Result<(CommitResponse, Meta), ApiError> {
        self.carry_out_back_to(state, plan, None).await
    }

    /// The same; `back_to` is the version that comes back because nobody confirmed what came after it.
    pub(super) async fn carry_out_back_to(
        &self,
        state: &State,
        plan: Plan<'_>,
        back_to: Option<u64>,
    ) -> Result<(CommitResponse, Meta), ApiError> {
        let compiled =
            compiled(&plan.tree, state).map_err(|errors| ApiError::Invalid { errors })?;
        let comes_back = back_to.is_some();
        let tried = self.try_on_data_nodes(state, &plan.tree, &compiled, comes_back);
        let lacking = lacking_companions(&self.local, state, &compiled.config);
        let (unchecked, lacking) = tokio::join!(tried, lacking);
        let unchecked = unchecked?;
        // What comes back worked before.
        let warnings = if comes_back { lacking.unwrap_or_default() } else { lacking? };
        let Compiled { config, commands, .. } = compiled;
        let before = running_tree(state)?;
        let changes = store::masked_changes(&before, &plan.tree);
        let keep = usize::try_from(config.archive.versions).unwrap_or(usize::MAX);
        let mut ops = plan.ops;
        ops.push(running_op(state, &plan.tree, config)?);
        let mut new = Archived::new(&plan.tree, plan.who.username(), plan.comment)?;
        (new.changed, new.back_to) = (changes.len(), back_to);
        let new = Arc::new(new);
        ops.extend(archive::add(state, &new, &before, keep)?);
        let after = json!({
            "comment": plan.comment, "unchecked": unchecked, "changes": store::told(&changes)?,
        });
        let act = commit_act().after(after);
        let write = Write { ops, also: commands, attempt: plan.attempt, ..Write::default() };
        let revision = self.commit_as(plan.who, write.about(plan.subject), act).await?;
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

    /// Asks every data node, and who else has settings of its own, this node's kernel among them; returns the names of those that did not answer.
    /// What a machine can no longer have does not keep a tree from coming back: the machine leaves it out.
    async fn try_on_data_nodes(
        &self,
        state: &State,
        tree: &Tree,
        compiled: &Compiled,
        comes_back: bool,
    ) -> Result<Vec<String>, ApiError> {
        let has_settings = |node: &Node| compiled.config.nodes.contains_key(&node.name);
        let concerned = |n: &&Node| n.role == NodeRole::Data || has_settings(n);
        let nodes: Vec<&Node> =
            state.nodes().filter(concerned).filter(|n| n.id != self.local.me).collect();
        let changes = Amendment::between(&running_tree(state).unwrap_or_default(), tree);
        let version = stored::version(state);
        let others =
            join_all(nodes.iter().map(|node| self.try_on(node.id, tree, &changes, version)));
        let here = refused_here(&self.local, state, compiled);
        let (answers, mut errors) = tokio::join!(others, here);
        let mut silent = Vec::new();
        for (node, answer) in nodes.iter().zip(answers) {
            match answer {
                Ok(found) => errors.extend(found.into_iter().map(|e| {
                    FieldError::new(e.path, format!("node {}: {}", node.name, e.message))
                })),
                Err(_) => silent.push(node.name.clone()),
            }
        }
        errors.retain(|error| !(comes_back && is_of_machines(&error.path)));
        if errors.is_empty() { Ok(silent) } else { Err(ApiError::Invalid { errors }) }
    }

    async fn try_on(
        &self,
        node: NodeId,
        tree: &Tree,
        changes: &[Amendment],
        version: u64,
    ) -> Result<Vec<FieldError>, String> {
        let state = self.local.store.state();
        let revision = state.applied();
        // As the log, so the members.
        if state.level() >= LEVEL_PARTS {
            let request = Request::TryChanges { changes: json!(changes), version, revision };
            let answer = self.local.ask::<Option<_>>(node, &request, DRY_RUN_TIMEOUT).await?;
            if let Some(errors) = answer {
                return Ok(errors);
            }
        }
        let request = Request::DryRun { tree: tree.into(), revision };
        self.local.ask(node, &request, DRY_RUN_TIMEOUT).await
    }
}

/// Writes what runs from now on.
fn running_op(state: &State, tree: &Tree, config: Configuration) -> Result<DocumentOp, ApiError> {
    let key = DocKey::Named(RUNNING.to_owned());
    let running = Arc::new(Running { config, left_out: Vec::new() });
    let document = (&running, running_text(tree));
    stored::put(state, Collection::Config, key, document, unchanged_since(state, RUNNING))
}

/// The first configuration of a cluster that has its groups and pools already.
///
/// # Errors
/// [`ApiError::Invalid`] with everything that the cluster would refuse.
pub fn first(tree: &Value, state: &State) -> Result<Command, ApiError> {
    let tree = Tree::from(tree.clone());
    let Compiled { config, commands, .. } = compiled(&tree, state).map_err(|errors| {
        let inner = |e: FieldError| FieldError::new(format!("config.{}", e.path), e.message);
        ApiError::Invalid { errors: errors.into_iter().map(inner).collect() }
    })?;
    let archived =
        Arc::new(Archived::new(&tree, Who::system().username(), "as the cluster began")?);
    let ops = vec![running_op(state, &tree, config)?, archive::keep(state, &archived)?];
    Ok(Command::Documents(DocumentBatch { ops, also: commands }))
}

/// What [`Running`] is as a document: the tree without what the state has.
fn running_text(tree: &Tree) -> Vec<u8> {
    let mut settings = tree.clone();
    for section in ["groups", "pools"] {
        // There may be none.
        let _ = tree::delete(&mut settings, &[section]);
    }
    settings.beside("config", &json!({}))
}

/// Whether that place of the tree is for the kernels of machines, each of which leaves out what it cannot have.
fn is_of_machines(path: &str) -> bool {
    matches!(path.split('.').next(), Some("nodes" | "routes" | "time" | "dns" | "bgp" | "uplinks"))
}

pub(super) fn delete_confirm(expect: Expect) -> DocumentOp {
    document::delete(Collection::Config, CONFIRM, expect)
}

fn check_request(request: &CommitRequest) -> Result<(), ApiError> {
    check_words(("comment", &request.comment), request.confirm_s.map(|s| ("confirm_s", s)))
}

/// Checks what an operator says of a commit or a window, and how long it may wait; each with the
/// name of its field.
pub(super) fn check_words(
    (field, words): (&str, &str),
    time_s: Option<(&str, u32)>,
) -> Result<(), ApiError> {
    let mut errors = Vec::new();
    if words.len() > COMMENT_OCTETS_MAX {
        let message = format!("has at most {COMMENT_OCTETS_MAX} octets");
        errors.push(FieldError::new(field, message));
    }
    if let Some((field, s)) = time_s
        && !CONFIRM_S.contains(&s)
    {
        let (low, high) = CONFIRM_S.into_inner();
        errors.push(FieldError::new(field, format!("must be {low} to {high}")));
    }
    if errors.is_empty() { Ok(()) } else { Err(ApiError::Invalid { errors }) }
}
