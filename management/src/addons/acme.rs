//! Certificates from an ACME CA (RFC 8555). The Raft leader orders them, one at a time, and replicates them with their
//! keys. A new leader repeats an order that its predecessor did not finish.

mod account;
mod error;
mod http01;
mod order;
mod targets;

pub use account::{is_registered, register};
pub(crate) use http01::answer as answer_challenges;
pub use targets::publish;

use crate::audit::{Actor, AuditEvent, Journal};
use crate::cluster::job::{leader_turn, leads};
use api::ApiError;
use api::types::acme::{AcmeState, AcmeStatus};
use api::types::config::{AcmeCertificateConfig, AcmeChallenge, AcmeConfig, DnsProviderKind};
use api::types::problem::{HealthCheck, Problem};
use context::settings::certificate::Issued;
use context::settings::{document, running};
use context::{NodeContext, clock};
use model::{Collection, Revision};
use order::{Order, Outcome};
use raft_store::{Command, DocumentOp, Expect, State};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::time::Duration;
use tracing::{info, warn};

/// Key prefix of a certificate's [`Progress`] in [`Collection::Config`].
const PROGRESS: &str = "acme-progress/";
/// Delay after the first failed order. It doubles with each further one, to stay within the CA's rate limits.
const RETRY_S: u64 = 300;
const RETRY_MAX_S: u64 = 6 * 3600;
/// Time limit of an order, without the wait for DNS.
const ORDER_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The latest order of a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Progress {
    /// Whether an order has been requested or is running.
    is_open: bool,
    attempted_at: Option<u64>,
    /// Digest of the settings that it used. With other settings, a failed order is repeated at once.
    settings: String,
    failures: u32,
    error: Option<String>,
    /// The URL of an order that waits for an operator to create its DNS records.
    manual_order: Option<String>,
}

impl Progress {
    fn of(state: &State, name: &str) -> Self {
        state
            .document(Collection::Config, &format!("{PROGRESS}{name}"))
            .and_then(document::read)
            .unwrap_or_default()
    }

    /// Returns the revision of its last write, if it has one.
    fn revision(state: &State, name: &str) -> Option<Revision> {
        state
            .document(Collection::Config, &format!("{PROGRESS}{name}"))
            .map(|document| document.modified)
    }

    fn put(&self, name: &str, seen: Option<Revision>) -> DocumentOp {
        document::put(
            Collection::Config,
            &format!("{PROGRESS}{name}"),
            self,
            seen.map_or(Expect::Absent, Expect::Revision),
        )
    }
}

/// Starts ordering and installing certificates.
pub(crate) fn start(context: &NodeContext) {
    context.supervise("ACME", run);
    context.supervise("certificate files", targets::write_files);
}

/// Returns the state of a certificate at `now`, in Unix seconds.
#[must_use]
pub fn status(state: &State, name: &str, now: u64) -> AcmeStatus {
    let progress = Progress::of(state, name);
    let issued = Issued::of(state, name);
    let summary = match &issued {
        _ if progress.is_open => AcmeState::Renewing,
        Some(issued) if issued.not_after <= now => AcmeState::Expired,
        _ if progress.failures > 0 => AcmeState::Failed,
        Some(_) => AcmeState::Active,
        None => AcmeState::Pending,
    };
    AcmeStatus {
        state: summary,
        issued_at: issued.as_ref().map(|issued| issued.not_before),
        expires_at: issued.map(|issued| issued.not_after),
        attempted_at: progress.attempted_at,
        error: progress.error,
        webhooks: targets::deliveries(state, name),
    }
}

/// Returns a problem for each certificate that cannot be ordered.
pub(crate) fn problems(state: &State) -> Vec<Problem> {
    let mut problems = Vec::new();
    for name in running(state).config.acme.certificates.keys() {
        if Progress::of(state, name).failures > 0 {
            let cause = format!("The certificate {name} cannot be ordered");
            problems.push(HealthCheck::Certificates.warning(cause, "See `bngctl acme list`."));
        }
    }
    problems
}

/// The end of a certificate. Times are Unix seconds.
pub(crate) struct Expiry {
    pub(crate) at: u64,
    /// From this time on, its renewal needs an operator.
    pub(crate) overdue_at: u64,
}

/// Returns the end of a certificate, if it has been issued.
pub(crate) fn expiry(state: &State, config: &AcmeConfig, name: &str) -> Option<Expiry> {
    let certificate = config.certificates.get(name)?;
    let issued = Issued::of(state, name)?;
    let mut overdue_at = renewal_time(&issued, certificate);
    // The leader gets half of the remaining time for its orders.
    if is_automatic(config, certificate) {
        overdue_at = overdue_at.midpoint(issued.not_after);
    }
    Some(Expiry { at: issued.not_after, overdue_at })
}

/// Has the leader order a certificate now, and waits at most `patience` for the outcome.
///
/// # Errors
/// The request cannot be replicated.
pub async fn renew(
    context: &NodeContext,
    name: &str,
    actor: &Actor,
    patience: Duration,
) -> Result<(), ApiError> {
    let state = context.store.state();
    let deadline = clock::now() + patience;
    let progress = Progress::of(&state, name);
    let mut since = state.applied();
    // An order that is already open serves this request too.
    if !progress.is_open {
        let op = Progress { is_open: true, ..progress }.put(name, Progress::revision(&state, name));
        let audit = AuditEvent::new("acme.renew", format!("certificate/{name}"));
        since = Journal::new(context).commit(actor, vec![op], audit).await?.revision;
    }

    while clock::now() < deadline && !has_ended(&context.store.state(), name, since) {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
    }
    Ok(())
}

/// Whether the order that was open at revision `since` has ended. An older state does not show that order yet.
fn has_ended(state: &State, name: &str, since: Revision) -> bool {
    state.applied() >= since && !Progress::of(state, name).is_open
}

/// Whether a certificate is renewed without an operator, who would have to create a manual provider's DNS records.
fn is_automatic(config: &AcmeConfig, certificate: &AcmeCertificateConfig) -> bool {
    let provider =
        certificate.dns_provider.as_ref().and_then(|name| config.dns_providers.get(name));
    let is_manual = provider.is_some_and(|provider| provider.kind == DnsProviderKind::Manual);
    certificate.auto_renew && !(is_manual && certificate.challenge_type == AcmeChallenge::Dns01)
}

/// Returns the configured time before expiry, but no time in the first half of the certificate's lifetime.
fn renewal_time(issued: &Issued, certificate: &AcmeCertificateConfig) -> u64 {
    let early =
        issued.not_after.saturating_sub(u64::from(certificate.renew_days_before_expiry) * 86_400);
    early.max(issued.not_before.midpoint(issued.not_after))
}

fn settings_digest(config: &AcmeConfig, certificate: &AcmeCertificateConfig) -> String {
    let provider =
        certificate.dns_provider.as_ref().and_then(|name| config.dns_providers.get(name));
    let used = (
        &config.directory_url,
        &config.contact_email,
        &config.ca_certificate,
        config.http_port,
        certificate,
        provider,
    );
    hex::encode(Sha256::digest(serde_json::to_vec(&used).unwrap_or_default()))
}

/// Whether the leader should order a certificate now.
fn is_due(
    config: &AcmeConfig,
    certificate: &AcmeCertificateConfig,
    issued: Option<&Issued>,
    progress: &Progress,
    now: u64,
) -> bool {
    let is_current = issued.is_some_and(|issued| {
        issued.directory_url == config.directory_url
            && issued.names == certificate.names()
            && now < renewal_time(issued, certificate)
    });

    // After a success, the delay guards against a CA whose certificates are due at once.
    let delay = if progress.failures == 0 {
        10
    } else {
        (RETRY_S << (progress.failures - 1).min(10)).min(RETRY_MAX_S)
    };
    // Changed settings end the delay, since they may correct the cause of the failure.
    let is_backing_off = progress.attempted_at.is_some_and(|at| now < at + delay)
        && progress.settings == settings_digest(config, certificate);

    // An open order was requested by an operator, or left unfinished by the previous leader.
    progress.is_open || (is_automatic(config, certificate) && !is_current && !is_backing_off)
}

/// Returns the deletions of what is stored about certificates and targets that are no longer configured.
fn stale_documents(state: &State, config: &AcmeConfig) -> Vec<DocumentOp> {
    let is_certificate = |name: &str| config.certificates.contains_key(name);
    let is_target = |name: &str| config.targets.contains_key(name);
    [
        delete_unused(state, Collection::Setting, Issued::PREFIX, &is_certificate),
        delete_unused(state, Collection::Config, PROGRESS, &is_certificate),
        delete_unused(state, Collection::Config, targets::DELIVERY, &is_target),
    ]
    .concat()
}

/// Returns the deletions of the documents whose key is `prefix` followed by a name that is not in use.
fn delete_unused(
    state: &State,
    collection: Collection,
    prefix: &str,
    is_used: &dyn Fn(&str) -> bool,
) -> Vec<DocumentOp> {
    let keys = state.documents(collection).map(|(key, _)| key);
    let stale = keys.filter(|key| key.strip_prefix(prefix).is_some_and(|name| !is_used(name)));
    stale.map(|key| document::delete(collection, key, Expect::Any)).collect()
}

/// Whether certificates are configured, or the documents of removed certificates are left.
fn has_work(state: &State) -> bool {
    let config = &running(state).config.acme;
    !config.certificates.is_empty() || !stale_documents(state, config).is_empty()
}

/// Orders and delivers certificates while this node is the leader. Each turn runs at most one order.
async fn run(context: NodeContext) {
    while let Some(state) = leader_turn(&context, &has_work).await {
        let config = running(&state).config.acme.clone();
        let now = context.store.now().as_secs();
        let stale = stale_documents(&state, &config);
        let mut due = None;
        for (name, certificate) in &config.certificates {
            let issued = Issued::of(&state, name);
            let progress = Progress::of(&state, name);
            if is_due(&config, certificate, issued.as_ref(), &progress, now) {
                due = Some((name, progress, Progress::revision(&state, name)));
                break;
            }
        }
        drop(state);

        // A failed write is retried at the next poll.
        if !stale.is_empty() {
            let _ = Journal::new(&context).write(stale).await;
        }
        if let Some((name, progress, seen)) = due {
            let _ = attempt(&context, &config, name, progress, seen).await;
        }
        targets::deliver_due(&context).await;
    }
}

async fn leadership_lost(context: &NodeContext) {
    while leads(context) {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
    }
}

/// Runs one order and stores its outcome.
async fn attempt(
    context: &NodeContext,
    config: &AcmeConfig,
    name: &str,
    before: Progress,
    seen: Option<Revision>,
) -> Result<(), ApiError> {
    let journal = Journal::new(context);
    let certificate = &config.certificates[name];
    let settings = settings_digest(config, certificate);
    // An order that waits for an operator's DNS records is resumed only with the settings that it began with.
    let manual_order = if before.settings == settings { before.manual_order } else { None };
    let open = Progress {
        is_open: true,
        attempted_at: Some(context.store.now().as_secs()),
        settings,
        manual_order,
        ..before
    };
    let revision = journal
        .propose(Command::Documents(vec![open.put(name, seen)].into()), None)
        .await?
        .revision;

    let order = Order { context, config, name, certificate, revision };
    let outcome = tokio::select! {
        outcome = Box::pin(order.run(open.manual_order.clone(), ORDER_TIMEOUT)) => outcome,
        // The order stays open, so the next leader repeats it.
        () = leadership_lost(context) => return Ok(()),
    };

    let ended =
        Progress { is_open: false, failures: 0, error: None, manual_order: None, ..open.clone() };
    let ops = match outcome.map_err(|why| why.to_string()) {
        Ok(Outcome::Issued(issued)) => {
            info!(
                event = "TANDEM-ACME-ISSUED",
                certificate = name,
                expires_at = issued.not_after,
                "certificate issued"
            );
            let key = format!("{}{name}", Issued::PREFIX);
            vec![
                document::put(Collection::Setting, &key, &issued, Expect::Any),
                ended.put(name, Some(revision)),
            ]
        }
        Ok(Outcome::NeedsRecords { url, records }) => {
            let error = Some(format!(
                "create these TXT records, then renew it again: {}",
                records.join(", ")
            ));
            vec![Progress { error, manual_order: Some(url), ..ended }.put(name, Some(revision))]
        }
        Err(why) => {
            warn!(
                event = "TANDEM-ACME-FAILED",
                certificate = name,
                why,
                "cannot order a certificate"
            );
            vec![
                Progress { failures: open.failures.saturating_add(1), error: Some(why), ..ended }
                    .put(name, Some(revision)),
            ]
        }
    };
    journal.write(ops).await
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400;

    #[test]
    fn an_order_is_due_before_expiry_and_after_a_change_but_backs_off() {
        let config = AcmeConfig::default();
        let certificate =
            AcmeCertificateConfig { common_name: "a.example".into(), ..Default::default() };
        let issued = |days: u64, name: &str| Issued {
            directory_url: config.directory_url.clone(),
            names: [name.to_owned()].into(),
            chain_pem: String::new(),
            key_pem: model::Secret::new(""),
            not_before: 0,
            not_after: days * DAY,
        };
        let settings = settings_digest(&config, &certificate);
        let failed = |failures| Progress {
            failures,
            attempted_at: Some(0),
            settings: settings.clone(),
            ..Progress::default()
        };
        for (issued, progress, first_due) in [
            (Some(issued(90, "a.example")), failed(0), 60 * DAY),
            (Some(issued(6, "a.example")), failed(0), 3 * DAY),
            (Some(issued(90, "b.example")), failed(0), 10),
            (None, failed(1), 300),
            (None, failed(3), 1200),
            (None, failed(99), RETRY_MAX_S),
        ] {
            let due = [first_due - 1, first_due]
                .map(|now| is_due(&config, &certificate, issued.as_ref(), &progress, now));
            assert_eq!(due, [false, true], "{first_due}");
        }
        assert!(is_due(
            &config,
            &certificate,
            None,
            &Progress { settings: "other".into(), ..failed(9) },
            1
        ));
    }
}
