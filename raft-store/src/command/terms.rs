//! The stored form of an Access-Accept's terms, of a CoA, and of a session's own rates.
//!
//! One frozen message serves as both value and patch, so it says "remove" with flags and reserved values. They exist
//! only in this file.

use super::field::{Field, nested_message};
use super::{CommandError, proto};
use model::{DownAndUp, Rate, Service, SessionId, Terms, TermsPatch, Update, Usage};

/// The stored Idle-Timeout of a patch that removes it.
const NO_IDLE_TIMEOUT: u32 = u32::MAX;

/// A RADIUS CoA for a running session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeTerms {
    /// The session.
    pub session: SessionId,
    /// Its changes. The services follow from `deactivated` and `activated` when it is applied.
    pub patch: TermsPatch,
    /// The new Session-Timeout, counted as in [`Terms::session_timeout_s`].
    pub session_timeout_s: Option<u32>,
    /// The services that it ends.
    pub deactivated: Vec<String>,
    /// The services that it starts.
    pub activated: Vec<Service>,
    /// The session's counters, if accounts of services may open or close.
    pub usage: Option<Usage>,
}

impl ChangeTerms {
    /// Returns the CoA that carries these attributes.
    #[must_use]
    pub fn new(session: SessionId, mut attributes: Terms) -> Self {
        Self {
            session,
            session_timeout_s: attributes.session_timeout_s,
            deactivated: Vec::new(),
            activated: std::mem::take(&mut attributes.services),
            patch: attributes.into(),
            usage: None,
        }
    }
}

impl From<&Terms> for proto::Terms {
    fn from(terms: &Terms) -> Self {
        Self {
            session_timeout_s: terms.session_timeout_s,
            retry_s: terms.retry_s,
            idle_timeout_s: terms.idle_timeout_s,
            interim_s: terms.interim_s,
            filters: terms.filters.clone(),
            filter_groups: terms.filter_groups.to_wire(),
            class: terms.class.clone(),
            plan: terms.plan.clone(),
            quota: terms.quota.to_wire(),
            burst: terms.burst.to_wire(),
            result: terms.result.to_wire(),
            from_server: terms.is_from_server,
            down_bps: terms.down_bps,
            up_bps: terms.up_bps,
            pool: terms.pool.clone(),
            unusable: terms.unusable.clone(),
            unusable_values: terms.unusable_values.to_wire(),
            upload_plan: terms.upload_plan.clone(),
            services: terms.services.to_wire(),
            rate_filters: terms.rate_filters.clone(),
            limit: match &terms.limit {
                Update::Keep => None,
                Update::Set(name) => Some(name.clone()),
                Update::Clear => Some(TermsPatch::NO_LIMIT.to_owned()),
            },
            guaranteed: terms.guaranteed.to_wire(),
            ..Self::default()
        }
    }
}

/// Former releases left a CoA's flags in the terms that a successor inherited. A value has nothing to remove.
impl TryFrom<proto::Terms> for Terms {
    type Error = CommandError;

    fn try_from(message: proto::Terms) -> Result<Self, CommandError> {
        Ok(Self {
            session_timeout_s: message.session_timeout_s,
            retry_s: message.retry_s,
            idle_timeout_s: message.idle_timeout_s,
            interim_s: message.interim_s,
            filters: message.filters,
            filter_groups: Field::read(message.filter_groups, "terms.filter_groups")?,
            class: message.class,
            plan: message.plan,
            quota: Field::read(message.quota, "terms.quota")?,
            burst: Field::read(message.burst, "terms.burst")?,
            result: Field::read(message.result, "terms.result")?,
            is_from_server: message.from_server,
            down_bps: message.down_bps,
            up_bps: message.up_bps,
            pool: message.pool,
            unusable: message.unusable,
            unusable_values: Field::read(message.unusable_values, "terms.unusable_values")?,
            upload_plan: message.upload_plan,
            services: Field::read(message.services, "terms.services")?,
            rate_filters: message.rate_filters,
            limit: TermsPatch::limit_of(message.limit),
            guaranteed: Field::read(message.guaranteed, "terms.guaranteed")?,
        })
    }
}

nested_message!(Terms = Terms);

impl From<&TermsPatch> for proto::Terms {
    fn from(patch: &TermsPatch) -> Self {
        let mut message = Self::from(&Terms::default().patched(patch.clone()));
        message.clears_plan = patch.plan == Update::Clear;
        message.clears_services = patch.services.as_ref().is_some_and(Vec::is_empty);
        message.clears_filters = patch.filters.as_ref().is_some_and(Vec::is_empty);
        if patch.idle_timeout_s == Update::Clear {
            message.idle_timeout_s = Some(NO_IDLE_TIMEOUT);
        }
        message
    }
}

impl TryFrom<proto::Terms> for TermsPatch {
    type Error = CommandError;

    fn try_from(message: proto::Terms) -> Result<Self, CommandError> {
        let mut patch = Self::from(Terms::try_from(message.clone())?);
        if message.clears_plan && !patch.plan.is_change() {
            patch.plan = Update::Clear;
        }
        if message.clears_services {
            patch.services.get_or_insert_default();
        }
        if message.clears_filters {
            patch.filters.get_or_insert_default();
        }
        if message.idle_timeout_s == Some(NO_IDLE_TIMEOUT) {
            patch.idle_timeout_s = Update::Clear;
        }
        Ok(patch)
    }
}

nested_message!(TermsPatch = Terms);

impl From<&ChangeTerms> for proto::ChangeTerms {
    fn from(change: &ChangeTerms) -> Self {
        let mut terms = proto::Terms::from(&change.patch);
        terms.session_timeout_s = change.session_timeout_s;
        terms.deactivated.clone_from(&change.deactivated);
        terms.services = change.activated.to_wire();
        Self {
            session: change.session.to_wire(),
            down_bps: terms.down_bps.take(),
            up_bps: terms.up_bps.take(),
            terms: Some(terms),
            usage: change.usage.to_wire(),
        }
    }
}

impl TryFrom<proto::ChangeTerms> for ChangeTerms {
    type Error = CommandError;

    fn try_from(message: proto::ChangeTerms) -> Result<Self, CommandError> {
        let mut terms = super::field::required(message.terms, "change_terms.terms")?;
        terms.down_bps = message.down_bps;
        terms.up_bps = message.up_bps;
        Ok(Self {
            session: Field::read(message.session, "change_terms.session")?,
            session_timeout_s: terms.session_timeout_s,
            deactivated: std::mem::take(&mut terms.deactivated),
            activated: Field::read(std::mem::take(&mut terms.services), "terms.services")?,
            patch: terms.try_into()?,
            usage: Field::read(message.usage, "change_terms.usage")?,
        })
    }
}

/// Reads own rates as releases below level 14 mean them. They store a pair, and copy a CoA's rate into it.
pub(crate) fn own_rate_of_pair(
    pair: Option<Rate>,
    coa: Option<&TermsPatch>,
) -> DownAndUp<Option<u64>> {
    DownAndUp::from_fn(|direction| {
        let bps = pair?.bps(direction);
        let by_coa = coa.and_then(|coa| coa.bps(direction));
        if by_coa == Some(bps) { None } else { Some(bps) }
    })
}
