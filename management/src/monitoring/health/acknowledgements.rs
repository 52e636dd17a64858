//! Acknowledged warnings. One replicated document holds all acknowledgements.
//!
//! An acknowledgement ends by the cluster time, without a write. The next change of the document drops it.

use crate::audit::{Actor, AuditEvent, Write};
use crate::service::Api;
use api::types::problem::{AcknowledgeRequest, Acknowledgement, Problem, ProblemSeverity};
use api::{ApiError, ReadLevel};
use context::settings::document;
use model::{Collection, Revision, UnixMs};
use raft_store::{Expect, State};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;

/// Key of the document in [`Collection::Setting`].
const KEY: &str = "acknowledgements";
const DURATION_MAX_DAYS: u64 = 90;
const REASON_CHARS_MAX: usize = 200;
/// Keeps the document below the size limit of its collection.
const ACKNOWLEDGEMENTS_MAX: usize = 128;
/// Number of attempts at a write while other operators change the document.
const ATTEMPTS_MAX: u64 = 4;

/// Acknowledgements by the ID of their warning.
type ById = BTreeMap<String, Acknowledgement>;

/// Returns the ID of the problems with this cause. The node that found a problem is no part of it, since some checks
/// move with the Raft leader or the active node.
fn problem_id(cause: &str) -> String {
    hex::encode(&Sha256::digest(cause)[..4])
}

/// Returns the acknowledgements that have not ended, by the ID of their warning.
pub fn in_force(state: &State, now: UnixMs) -> BTreeMap<String, Acknowledgement> {
    let stored = state.document(Collection::Setting, KEY);
    let mut all: ById = stored.and_then(document::read).unwrap_or_default();
    all.retain(|_, acknowledgement| acknowledgement.until > now.as_secs());
    all
}

/// Gives each problem its ID, and each acknowledged warning its acknowledgement.
pub(super) fn attach(problems: &mut [Problem], acknowledgements: &ById) {
    for problem in problems {
        problem.id = problem_id(&problem.cause);
        // A warning that has become critical is no longer what the operator accepted.
        if problem.severity == ProblemSeverity::Warning {
            problem.acknowledgement = acknowledgements.get(&problem.id).cloned();
        }
    }
}

fn validate(request: &AcknowledgeRequest) -> Result<(), ApiError> {
    let reason = request.reason.trim();
    if reason.is_empty() {
        return Err(ApiError::invalid("reason", "must say why the warning can wait"));
    }
    if reason.chars().count() > REASON_CHARS_MAX || reason.contains(char::is_control) {
        let message = format!("must be one line of at most {REASON_CHARS_MAX} characters");
        return Err(ApiError::invalid("reason", message));
    }
    if !(1..=DURATION_MAX_DAYS * 86_400).contains(&request.duration_s) {
        let message = format!("must be from 1 second to {DURATION_MAX_DAYS} days");
        return Err(ApiError::invalid("duration_s", message));
    }
    Ok(())
}

/// Returns the warning with this ID. `problems` has the most urgent first, so a critical problem hides a warning of the
/// same cause.
fn find_warning<'a>(problems: &'a [Problem], id: &str) -> Result<&'a Problem, ApiError> {
    let Some(problem) = problems.iter().find(|problem| problem.id == id) else {
        return Err(ApiError::not_found(format!("current problem {id}")));
    };
    if problem.severity == ProblemSeverity::Critical {
        return Err(ApiError::conflict(format!(
            "only a warning can be acknowledged, and this problem is critical: {}. {}",
            problem.cause, problem.next_step
        )));
    }
    Ok(problem)
}

/// Acknowledges the warning `id` in the name of the user `by`, or replaces its acknowledgement.
///
/// # Errors
/// [`ApiError`] if the request is invalid, or if the cluster has no such warning now.
pub async fn acknowledge(
    api: &Api,
    actor: &Actor,
    id: &str,
    request: &AcknowledgeRequest,
) -> Result<(Acknowledgement, Revision), ApiError> {
    validate(request)?;
    let member = api.member()?;
    let statuses = super::statuses(&member.context).await;
    let problems = super::of_cluster(member, &statuses);
    let warning = find_warning(&problems, id)?;
    let now_s = member.context.store.now().as_secs();
    let acknowledgement = Acknowledgement {
        id: id.to_owned(),
        cause: warning.cause.clone(),
        reason: request.reason.trim().to_owned(),
        by: actor.username().to_owned(),
        at: now_s,
        until: now_s + request.duration_s,
    };
    let revision = edit(api, actor, |all| {
        let before = all.insert(id.to_owned(), acknowledgement.clone());
        if all.len() > ACKNOWLEDGEMENTS_MAX {
            return Err(ApiError::conflict(format!(
                "{ACKNOWLEDGEMENTS_MAX} warnings are acknowledged already: withdraw an acknowledgement first"
            )));
        }
        let audit = AuditEvent::new("problem.acknowledge", format!("problem/{id}"));
        Ok(audit.before(json!(before)).after(json!(acknowledgement)))
    })
    .await?;
    Ok((acknowledgement, revision))
}

/// Ends the acknowledgement of the warning `id`.
///
/// # Errors
/// [`ApiError::NotFound`] if there is none.
pub async fn withdraw(api: &Api, actor: &Actor, id: &str) -> Result<Revision, ApiError> {
    edit(api, actor, |all| {
        let Some(before) = all.remove(id) else {
            return Err(ApiError::not_found(format!("acknowledgement {id}")));
        };
        Ok(AuditEvent::new("problem.withdraw", format!("problem/{id}")).before(json!(before)))
    })
    .await
}

/// Applies `change` to the acknowledgements in force, and commits them with the audit record that it returns.
async fn edit(
    api: &Api,
    actor: &Actor,
    change: impl Fn(&mut ById) -> Result<AuditEvent, ApiError>,
) -> Result<Revision, ApiError> {
    for attempt in 0..ATTEMPTS_MAX {
        let state = api.read(ReadLevel::Linearizable).await?;
        let mut all = in_force(&state, api.member()?.context.store.now());
        let audit = change(&mut all)?;
        let unchanged = match state.document(Collection::Setting, KEY) {
            Some(stored) => Expect::Revision(stored.modified),
            None => Expect::Absent,
        };
        let put = document::put(Collection::Setting, KEY, &all, unchanged);
        match api.commit(actor, Write::from(vec![put]).attempt(attempt), audit).await {
            Ok(committed) => return Ok(committed.revision),
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(ApiError::Overloaded { retry_after_s: 1 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::types::problem::HealthCheck;
    use std::assert_matches;

    #[test]
    fn an_id_never_changes_since_acknowledgements_are_stored_under_it() {
        assert_eq!(problem_id("abc"), "ba7816bf");
    }

    #[test]
    fn an_acknowledgement_covers_its_warning_but_no_critical_problem() {
        let warning = HealthCheck::Radius.warning("No answer", "Test it.");
        let id = problem_id(&warning.cause);
        let acknowledgement = Acknowledgement {
            id: id.clone(),
            cause: warning.cause.clone(),
            reason: "It is being replaced".to_owned(),
            by: "ann".to_owned(),
            at: 1,
            until: 2,
        };
        let mut problems = [
            warning.clone().critical_if(true),
            Problem { next_step: "Other figures.".to_owned(), ..warning },
            HealthCheck::Radius.warning("Another cause", "Test it."),
        ];
        attach(&mut problems, &ById::from([(id.clone(), acknowledgement)]));
        assert_eq!(problems.each_ref().map(Problem::is_acknowledged), [false, true, false]);
        assert_matches!(find_warning(&problems, &id), Err(ApiError::Conflict { .. }));
        assert_eq!(find_warning(&problems[1..], &id), Ok(&problems[1]));
    }
}
