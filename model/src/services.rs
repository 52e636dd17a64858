//! Services that RADIUS switches on and off by name, as on Juniper's and Cisco's gateways. Each names a plan.
//!
//! A *plan* is a tariff. A service either becomes the session's plan, or is *additive* and applies beside that plan.
//! A service's *account* is its own RADIUS accounting session, with a Start and a Stop.

use crate::{Session, TermsPatch, UnixMs, Update, Usage, parse_rate};
use serde::{Deserialize, Serialize};

/// An active service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// As the server has written it, with its parameters: `internet(50M,10M)`.
    pub text: String,
    /// Whether it came in one of Cisco's attributes.
    pub is_cisco: bool,
    /// Whether it is active beside the session's plan, instead of being that plan.
    pub is_additive: bool,
    /// The download rate from an additive service's parameters.
    pub down_bps: Option<u64>,
    /// The same for the upload.
    pub up_bps: Option<u64>,
}

impl Service {
    /// Maximum number of a session's services.
    pub const ACTIVE_MAX: usize = 8;

    /// Returns the name of its plan.
    #[must_use]
    pub fn name(&self) -> &str {
        name_in(&self.text)
    }

    /// Returns its parameters. Cisco's have the form `variable=value`.
    pub fn parameters(&self) -> impl Iterator<Item = &str> {
        parameters_in(&self.text)
    }
}

fn name_in(text: &str) -> &str {
    text.split_once('(').map_or(text, |(name, _)| name)
}

fn parameters_in(text: &str) -> impl Iterator<Item = &str> {
    let list = text.split_once('(').map(|(_, list)| list.trim_end().trim_end_matches(')'));
    let values = list.filter(|list| !list.is_empty()).into_iter().flat_map(|list| list.split(','));
    values.map(|value| value.split_once('=').map_or(value, |(_, value)| value).trim())
}

/// Returns a parameter's rate in bit/s, or else its text, so that `20M` equals `20m` and `20000000`.
fn meaning(parameter: &str) -> Result<u64, &str> {
    parameter.parse().ok().or_else(|| parse_rate(parameter).ok()).ok_or(parameter)
}

/// The accounting session of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceAccount {
    /// Its number within the session, from 1.
    pub number: u32,
    /// The service.
    pub service: Service,
    /// When it was activated.
    pub started_at: UnixMs,
    /// The session's counters then.
    pub before: Usage,
}

impl ServiceAccount {
    /// Returns its share of the session's counters.
    #[must_use]
    pub fn usage(&self, total: Usage) -> Usage {
        total.since(self.before)
    }
}

impl Session {
    /// Returns its active services, oldest first.
    #[must_use]
    pub fn services(&self) -> &[Service] {
        let by_coa = self.coa().and_then(|coa| coa.services.as_deref());
        let accepted = self.accepted().map(|terms| &terms.services[..]);
        by_coa.or(accepted).unwrap_or_default()
    }

    /// Writes the result of a CoA's deactivations and activations into its patch. Deactivations come first, so that one
    /// CoA can deactivate a service and activate it with other parameters.
    pub fn resolve_services(
        &self,
        deactivated: &[String],
        activated: &[Service],
        patch: &mut TermsPatch,
    ) {
        let mut active = self.services().to_vec();
        for text in deactivated {
            let name = name_in(text);
            let has_parameters = parameters_in(text).next().is_some();
            let runs_with_other_parameters = active.iter().any(|one| {
                one.name() == name
                    && one.parameters().map(meaning).ne(parameters_in(text).map(meaning))
            });
            // The server may have activated the service with new parameters already, and a deactivation of the old ones
            // must not end it. A deactivation without parameters ends the service in any case.
            if has_parameters && runs_with_other_parameters {
                continue;
            }
            active.retain(|one| one.name() != name);
            // If the service was the session's plan, the plan ends with it, unless the CoA names another.
            let (current_plan, _) = self.radius_plan();
            if !patch.plan.is_change() && current_plan == Some(name) {
                patch.plan = Update::Clear;
            }
        }
        if patch.plan.value().is_some() {
            // A new plan replaces the service that was the plan.
            active.retain(|one| one.is_additive || activated.contains(one));
        }
        for new in activated {
            // A service that is already active keeps its place, since the newest service that sets a rate decides it.
            // With other parameters, it replaces its earlier form and becomes the newest.
            if !active.contains(new) {
                active.retain(|one| one.name() != new.name());
                active.push(new.clone());
            }
        }
        if active != self.services() {
            patch.services = Some(active);
        }
    }

    /// Opens and closes accounts to match the active services. Returns `[closed, opened]`, for which the caller queues
    /// Stop and Start records. `usage` is the session's counters now, from which a new account counts.
    pub fn update_service_accounts(
        &mut self,
        now: UnixMs,
        usage: Usage,
    ) -> [Vec<ServiceAccount>; 2] {
        let accounts_services = self
            .authorisation
            .as_ref()
            .is_some_and(|given| given.identity.is_accounted && given.identity.accounts_services);
        if !accounts_services {
            return Default::default();
        }
        let mut active = self.services().to_vec();
        let marks = &mut self.marks;
        // Services are compared with their parameters, so a change of parameters closes one account and opens another.
        let closed =
            marks.service_accounts.extract_if(.., |open| !active.contains(&open.service)).collect();
        active.retain(|one| marks.service_accounts.iter().all(|open| open.service != *one));
        let mut opened = Vec::new();
        for service in active {
            // The number identifies the account's records, so it is not reused within a session. 0 stands for the
            // session itself.
            marks.services_opened = marks.services_opened.saturating_add(1);
            opened.push(ServiceAccount {
                number: marks.services_opened,
                service,
                started_at: now,
                before: usage,
            });
        }
        marks.service_accounts.extend(opened.iter().cloned());
        [closed, opened]
    }
}
