//! Parses a session's rates, plan, quota, timers and filters from RADIUS attributes.

use crate::attributes::{AttributeId, Reader};
use crate::dictionary::attr;
use crate::error::{BadValue, Problem};
use crate::rates::{self, RateLimit};
use crate::table::{self, Meaning};
use model::{Burst, DhcpSettings, Quota, Service, parse_rate};

/// Minimum interim update interval. RFC 2869 §5.16. A smaller value is reported and raised to this.
pub const INTERIM_S_MIN: u32 = 60;

/// The attributes that an Access-Accept sets and a CoA-Request changes. `None` or an empty list means absent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// Rates.
    pub rate: RateLimit,
    /// Session-Timeout in seconds from the session's start; 0 is no limit.
    pub session_timeout_s: Option<u32>,
    /// Idle-Timeout in seconds; 0 is no limit.
    pub idle_timeout_s: Option<u32>,
    /// Acct-Interim-Interval in seconds: [`INTERIM_S_MIN`] at least, or 0 for no updates.
    pub interim_s: Option<u32>,
    /// Filter-Id values, in order.
    pub filters: Vec<String>,
    /// Filter names from other attributes, such as Mikrotik-Address-List.
    pub lists: Vec<(AttributeId, String)>,
    /// Names that may be that of a plan, the preferred one first.
    pub plans: Vec<(AttributeId, String)>,
    /// The name of a plan for the upload.
    pub upload_plan: Option<String>,
    /// The services to activate. Their names are in `plans` too.
    pub services: Vec<(AttributeId, Service)>,
    /// The services to deactivate.
    pub deactivated: Vec<String>,
    /// The burst that belongs to the rates.
    pub burst: Option<Burst>,
    /// Limits on the session's traffic.
    pub quota: Option<Quota>,
    /// Name of the pool for the IPv4 address.
    pub pool: Option<String>,
    /// Settings for a DHCP client.
    pub dhcp: DhcpSettings,
    /// Class attributes: opaque, echoed in all later accounting records.
    pub class: Vec<Vec<u8>>,
}

/// Tells which names the configuration knows.
#[derive(Clone, Copy)]
pub struct Names<'a> {
    /// Whether a name is a firewall alias or a filter of the walled garden.
    pub is_filter: &'a dyn Fn(&str) -> bool,
    /// Whether a name is a plan.
    pub is_plan: &'a dyn Fn(&str) -> bool,
}

impl Limits {
    /// Adds the attributes with a built-in meaning to those that the `configured` rows have given.
    pub(crate) fn read(reader: &mut Reader<'_>, configured: Self) -> Self {
        let rate = configured.rate.or(RateLimit::read(reader));
        let mut limits = Self {
            rate,
            burst: rates::read_burst(reader, rate),
            session_timeout_s: reader.one(attr::SESSION_TIMEOUT),
            idle_timeout_s: reader.one(attr::IDLE_TIMEOUT),
            interim_s: interim(reader),
            filters: reader.all(attr::FILTER_ID),
            class: reader.all(attr::CLASS),
            ..configured
        };
        table::read_built_in(reader, &mut limits);
        limits
    }

    /// Returns the name of the plan, after [`Limits::resolve`].
    #[must_use]
    pub fn plan(&self) -> Option<&str> {
        self.plans.first().map(|(_, name)| &**name)
    }

    /// Interprets the names. A Filter-Id is a filter, else a plan, else a rate. Afterwards all filters are in `filters`.
    /// Returns the names that mean nothing; they stay, since the configuration may get them later.
    pub fn resolve(&mut self, Names { is_filter, is_plan }: Names<'_>) -> Vec<Problem> {
        let mut named = Vec::new();
        for name in std::mem::take(&mut self.filters) {
            match rates::filter_id(&name) {
                _ if is_filter(&name) => named.push((attr::FILTER_ID, name)),
                _ if is_plan(&name) => self.plans.push((attr::FILTER_ID, name)),
                Some(rate) => self.rate = self.rate.or(rate),
                None => named.push((attr::FILTER_ID, name)),
            }
        }
        named.append(&mut self.lists);
        if let Some(plan) = self.plans.iter().find(|(_, name)| is_plan(name)) {
            self.plans = vec![plan.clone()];
        } else {
            self.policy_names_as_rates();
        }
        self.upload_plan =
            self.upload_plan.take().filter(|name| is_plan(name) && Some(&**name) != self.plan());
        let problem = |(attribute, name): &(AttributeId, String), why| Problem {
            attribute: *attribute,
            value: format!("{name:?}"),
            why,
        };
        let filters = named
            .iter()
            .filter(|(_, name)| !is_filter(name))
            .map(|one| problem(one, BadValue::NoAlias));
        let plans = self
            .plans
            .iter()
            .filter(|(_, name)| !is_plan(name))
            .map(|one| problem(one, BadValue::NoPlan));
        let problems = filters.chain(plans).collect();
        self.filters = named.into_iter().map(|(_, name)| name).collect();
        problems
    }

    /// Marks the services that are active beside a plan, before [`Limits::resolve`].
    pub fn mark_additive(&mut self, is_additive: impl Fn(&str) -> bool) {
        for (attribute, service) in &mut self.services {
            service.is_additive = is_additive(service.name());
            self.plans.retain(|(from, name)| {
                !(service.is_additive && (from, &**name) == (attribute, service.name()))
            });
        }
    }

    /// Keeps the services that become active and reads their rates, after [`Limits::resolve`]. `meanings` returns those of a
    /// plan's parameters.
    pub fn read_services(&mut self, meanings: impl Fn(&str) -> Vec<Meaning>) -> Vec<Problem> {
        let (mut problems, has_plan) = (Vec::new(), self.plans.len() == 1);
        for (attribute, mut service) in std::mem::take(&mut self.services) {
            let value = format!("{:?}", service.text);
            let mut report = |why| problems.push(Problem { attribute, value: value.clone(), why });
            let is_repeated = self.services.iter().any(|(_, other)| other.name() == service.name());
            if is_repeated || !(service.is_additive || self.plan() == Some(service.name())) {
                // Otherwise no name is that of a plan, and each has been reported.
                has_plan.then(|| report(BadValue::Inactive));
                continue;
            }
            let (mut rate, meanings) = (RateLimit::default(), meanings(service.name()));
            for (at, text) in service.parameters().enumerate() {
                match meanings.get(at) {
                    None => report(BadValue::Parameter(at + 1)),
                    Some(Meaning::Ignore) => {}
                    Some(meaning) => match table::row(attribute, "", *meaning).rate(text) {
                        Ok(read) => rate = rate.or(read),
                        Err(why) => report(why),
                    },
                }
            }
            if service.is_additive {
                (service.down_bps, service.up_bps) = (rate.down_bps, rate.up_bps);
            } else {
                self.rate = self.rate.or(rate);
            }
            self.services.push((attribute, service));
        }
        problems
    }

    /// Takes Juniper's policy names for rates if they are written like `20M`.
    fn policy_names_as_rates(&mut self) {
        self.plans.retain(|(attribute, name)| {
            let bps = parse_rate(name).ok().filter(|_| name.ends_with(char::is_alphabetic));
            let rate = RateLimit {
                down_bps: bps.filter(|_| *attribute == attr::ERX_EGRESS_POLICY_NAME),
                up_bps: bps.filter(|_| *attribute == attr::ERX_INGRESS_POLICY_NAME),
            };
            self.rate = self.rate.or(rate);
            rate == RateLimit::default()
        });
    }
}

fn interim(reader: &mut Reader<'_>) -> Option<u32> {
    let value = reader.one(attr::ACCT_INTERIM_INTERVAL)?;
    if value == 0 {
        return Some(0);
    } else if value < INTERIM_S_MIN {
        let why = BadValue::Range { value, min: INTERIM_S_MIN, max: u32::MAX };
        reader.report(attr::ACCT_INTERIM_INTERVAL, why);
    }
    Some(value.max(INTERIM_S_MIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(filters: &[&str], lists: &[&str]) -> (Limits, Vec<String>) {
        let owned = |names: &[&str]| -> Vec<String> {
            names.iter().map(|name| (*name).to_owned()).collect()
        };
        let mut limits = Limits {
            filters: owned(filters),
            lists: owned(lists)
                .into_iter()
                .map(|name| (attr::MIKROTIK_ADDRESS_LIST, name))
                .collect(),
            ..Limits::default()
        };
        let problems = limits.resolve(Names {
            is_filter: &|name| ["debtors", "100"].contains(&name),
            is_plan: &|_| false,
        });
        (
            limits,
            problems
                .iter()
                .map(|problem| format!("{} {}", problem.attribute, problem.value))
                .collect(),
        )
    }

    #[test]
    fn a_filter_id_is_an_alias_before_it_is_a_rate() {
        let (limits, problems) = resolved(&["100", "2000/500", "gold"], &["debtors", "10M"]);
        assert_eq!(limits.rate, RateLimit { down_bps: Some(2_000_000), up_bps: Some(500_000) });
        assert_eq!(limits.filters, ["100", "gold", "debtors", "10M"]);
        assert_eq!(problems, [r#"Filter-Id "gold""#, r#"Mikrotik-Address-List "10M""#]);
    }
}
