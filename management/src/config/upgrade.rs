//! The migration to the safe defaults of cluster level 15.
//!
//! The leader runs it once, when the level has risen. A former default stays in the configuration only where a running
//! session depends on it, and so do the values from RADIUS that sessions have although Tandem cannot honour them. Only
//! then does the state machine begin to check the sessions, so no subscriber loses service in between.

mod shared_accounts;

use super::Amendment;
use super::store::ConfigStore;
use super::stored::{running_tree, unchanged_since};
use super::tree::Tree;
use crate::audit::Actor;
use crate::errors::{propose_error, refused};
use api::ApiError;
use api::types::Configuration;
use api::types::config::former_defaults::ChangedDefault;
use api::types::config::{ApiConfig, DhcpLogin, OnUnusable, RadiusConfig, path};
use api::types::problem::{HealthCheck, Problem};
use context::NodeContext;
use context::settings::{RUNNING, document, running};
use model::{Collection, LoginResult, Session, SessionKind, Sources, UnixMs};
use raft_store::{Command, DocumentBatch, DocumentOp, Expect, LEVEL_SUPPORTED, State};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use subscribers::radius::unusable::value_in;
use tracing::info;

/// Key of the [`Kept`] document in [`Collection::Config`].
const KEPT: &str = "kept_defaults";
const COMMENT: &str = "upgrade: safe defaults";
const API_ALLOWED: [&str; 2] = ["api", "allowed"];
const PER_CIRCUIT: [&str; 3] = ["dhcp", "leases", "per_circuit"];
const ON_UNUSABLE: [&str; 2] = ["radius", "on_unusable"];
/// How long the kept values are reported. An operator who leaves them that long means to have them.
const REPORTED_S: u64 = 30 * 86_400;
/// Number of ignored values, and of customers, that the problem names.
const NAMED_MAX: usize = 20;

/// What the migration has kept for running sessions.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Kept {
    /// The path and the value of each setting.
    pub(super) settings: Vec<(Vec<String>, Tree)>,
    /// The values in `radius.ignored`.
    pub(super) ignored: Vec<String>,
    /// Some of the customers who keep several sessions.
    pub(super) customers: Vec<String>,
}

/// The changes of the migration.
#[derive(Debug, Default)]
pub(super) struct Migration {
    pub(super) amendments: Vec<Amendment>,
    pub(super) kept: Kept,
}

/// Returns the running sessions, and those of DHCP clients that still hold their leases.
fn sessions(state: &State) -> impl Iterator<Item = &Session> {
    let ended = state.kept_leases().map(|lease| &lease.session);
    state.sessions().chain(ended).map(|session| &**session)
}

/// Returns whether a session is that of a DHCP client without a customer record or a reservation.
pub(super) fn is_stranger(session: &Session, state: &State) -> bool {
    matches!(session.kind, SessionKind::Dhcp(_))
        && state.subscriber_by_login(&session.username).is_none()
        && state
            .pool(&session.pool)
            .is_none_or(|pool| !pool.reservations.contains_key(&session.address))
}

/// Returns whether the sessions on a pool's public addresses would not all have room for a second port block.
fn lacks_spare_blocks(name: &str, state: &State) -> bool {
    let Some(nat) = state.pool(name).and_then(|pool| pool.nat.as_ref()) else { return false };
    let blocks = state.sessions().filter_map(|session| session.nat);
    let used = blocks.filter(|block| nat.public.contains(block.public)).count();
    u64::try_from(used).unwrap_or(u64::MAX).saturating_mul(2) > nat.blocks()
}

/// Returns whether a running session depends on the former default of a setting.
fn is_needed(setting: &ChangedDefault, config: &Configuration, state: &State) -> bool {
    match setting {
        ChangedDefault::CustomersOnly => {
            config.radius.dhcp == DhcpLogin::Open
                && sessions(state).any(|session| is_stranger(session, state))
        }
        ChangedDefault::IsolateNat | ChangedDefault::LineProbes => false,
        ChangedDefault::ExtraBlocks(pool) => lacks_spare_blocks(pool, state),
    }
}

/// Returns the values from RADIUS that would restrict a session, at once or when it is authorised again.
fn unusable_values(config: &Configuration, state: &State) -> BTreeSet<String> {
    let mut values = BTreeSet::new();
    if config.radius.on_unusable == Some(OnUnusable::Ignore) {
        return values;
    }
    let plans = config.plans_at(state.time());
    for session in sessions(state) {
        let Some(terms) = session.authorisation.as_ref().map(|given| &given.answer.terms) else {
            continue;
        };
        // The operator has had this session restricted for its values, and it must stay so.
        if terms.result == LoginResult::Unusable {
            continue;
        }
        values.extend(terms.unusable.iter().filter_map(|description| value_in(description)));
        if let Some(sources) = state.sources(session) {
            let checked = Sources { plans: &plans, ..sources }.resolve();
            values.extend(checked.unusable.into_iter().map(|one| one.value));
        }
    }
    // A value that puts its sessions in the walled garden has a meaning.
    values.retain(|value| !plans.restricts(value));
    values
}

impl Migration {
    /// Plans the migration. Planning it again after its amendments gives the same kept values and no further amendment.
    pub(super) fn plan(state: &State) -> Result<Self, ApiError> {
        let tree = running_tree(state)?;
        let config = &running(state).config;
        let mut migration = Self::default();
        for setting in tree.changed_defaults() {
            let keys = setting.keys();
            let former = Tree::from(setting.former());
            if tree.at(&keys) != Some(&former) {
                continue;
            }
            if is_needed(&setting, config, state) {
                migration.keep(&keys, former);
            } else {
                migration.amendments.push(Amendment::remove(&keys));
            }
        }

        // Subscribers log in through these dialects, and nothing says where their servers are.
        if config.api.freeradius.token.is_some() || config.api.purenas.key.is_some() {
            let all = Tree::from(serde_json::json!(
                ApiConfig::ALL_NETWORKS.map(|network| network.to_string())
            ));
            if config.api.allowed.is_empty() {
                migration.amendments.push(Amendment::put(&API_ALLOWED, &all)?);
            }
            if tree.at(&API_ALLOWED).is_none_or(|allowed| *allowed == all) {
                migration.keep(&API_ALLOWED, all);
            }
        }

        if let Some(most) = shared_accounts::leases_per_circuit(config, state) {
            let configured = config.dhcp.leases.per_circuit;
            if configured.is_none() {
                migration.amendments.push(Amendment::put(&PER_CIRCUIT, &most)?);
            }
            if configured.is_none_or(|limit| limit == most) {
                migration.keep(&PER_CIRCUIT, Tree::from(serde_json::json!(most)));
            }
        }
        let customers = shared_accounts::customers(config, state).into_iter();
        migration.kept.customers = customers.take(NAMED_MAX).map(|own| own.username).collect();

        let mut ignored = unusable_values(config, state);
        ignored.extend(config.radius.ignored.iter().cloned());
        let ignored = Vec::from_iter(ignored);
        if ignored.len() > RadiusConfig::IGNORED_MAX {
            // Billing sends a value of its own for each subscriber, and no list could follow that.
            let ignore = Tree::from(serde_json::json!(OnUnusable::Ignore));
            migration.amendments.push(Amendment::put(&ON_UNUSABLE, &ignore)?);
            migration.keep(&ON_UNUSABLE, ignore);
        } else {
            if ignored != config.radius.ignored {
                migration.amendments.push(Amendment::put(&["radius", "ignored"], &ignored)?);
            }
            migration.kept.ignored = ignored;
        }
        Ok(migration)
    }

    fn keep(&mut self, keys: &[&str], value: Tree) {
        self.kept.settings.push((keys.iter().map(|key| (*key).to_owned()).collect(), value));
    }
}

/// Returns the command that ends the migration, once the configuration has its amendments.
pub(super) fn finish(state: &State, kept: &Kept) -> Command {
    // A commit may get there first.
    let unchanged = DocumentOp::Check {
        collection: Collection::Config,
        key: RUNNING.to_owned(),
        expect: unchanged_since(state, RUNNING),
    };
    let ops = vec![unchanged, document::put(Collection::Config, KEPT, kept, Expect::Any)];
    let config = &running(state).config;
    let mut also = vec![Command::PutPlans(config.plans_at(state.time()))];
    let customers = shared_accounts::customers(config, state);
    if !customers.is_empty() {
        also.push(Command::PutSubscribers(customers));
    }
    Command::Documents(DocumentBatch { ops, also })
}

async fn migrate(context: &NodeContext) -> Result<(), ApiError> {
    let store = ConfigStore::new(context.clone());
    let Migration { amendments, kept } = Migration::plan(&*store.fresh().await?)?;
    if !amendments.is_empty() {
        let plan = |state: &State| Ok(Migration::plan(state)?.amendments);
        store.amend(COMMENT, &Actor::system(), &plan).await?;
    }
    let command = finish(&*store.fresh().await?, &kept);
    let committed = context.store.propose(command).await.map_err(|error| propose_error(&error))?;
    committed.accepted().map_err(|refusal| refused(&refusal))?;
    let count = kept.settings.len() + kept.ignored.len() + kept.customers.len();
    info!(event = "TANDEM-DEFAULTS-MIGRATED", kept = count, "the safe defaults are in effect");
    Ok(())
}

/// Runs the migration if the cluster has the level for it. The leader calls this repeatedly.
pub(crate) async fn migrate_if_due(context: &NodeContext) {
    let state = context.store.state();
    let mut problems = Vec::new();
    if state.level() >= LEVEL_SUPPORTED
        && state.plans().known.is_none()
        && let Err(error) = migrate(context).await
    {
        let next_step = format!("Cause: {error}. The leader tries again every second.");
        let cause = "The upgrade cannot put the safe defaults into effect";
        problems.push(HealthCheck::Services.warning(cause, next_step));
    }
    context.health.report("upgrade", problems);
}

/// Returns the problem that lists the kept values which the operator has not changed since.
pub(crate) fn problem(state: &State, now: UnixMs) -> Option<Problem> {
    let stored = state.document(Collection::Config, KEPT)?;
    if now > stored.at.plus_secs(REPORTED_S) {
        return None;
    }
    let mut kept: Kept = document::read(stored)?;
    let tree = running_tree(state).ok()?;
    let mut sentences = Vec::new();
    for (keys, value) in kept.settings.iter().filter(|(keys, value)| tree.at(keys) == Some(value)) {
        let value = serde_json::Value::from(value);
        sentences.push(format!("{} is {value}; delete it to get the safe default.", path(keys)));
    }
    let known = state.plans().known.as_ref()?;
    kept.ignored.retain(|value| known.lists(value));
    if !kept.ignored.is_empty() {
        let count = kept.ignored.len();
        sentences.push(format!(
            "radius.ignored has {count} values that RADIUS sends and Tandem cannot honour, among them {:?}. Define the plans, and run `bngctl radius map VALUE walled-garden` for a value that should block.",
            &kept.ignored[..count.min(NAMED_MAX)]
        ));
    }
    kept.customers
        .retain(|name| state.subscriber(name).is_some_and(|own| own.max_sessions.is_some()));
    if !kept.customers.is_empty() {
        sentences.push(format!(
            "Customers who had several sessions have that number as max_sessions, among them {:?}. `bngctl subscriber set NAME --without max-sessions` allows only one.",
            kept.customers
        ));
    }
    if sentences.is_empty() {
        return None;
    }
    let next_step = format!("{} This warning ends 30 days after the upgrade.", sentences.join(" "));
    Some(
        HealthCheck::Services
            .warning("The upgrade has kept former defaults for running sessions", next_step),
    )
}
