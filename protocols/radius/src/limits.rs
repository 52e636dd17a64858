//! Parses a session's rates, plan, quota, timers and filters from RADIUS attributes.
//!
//! Many attributes only carry a name, which the operator's configuration defines. A *plan* is a tariff, and a session
//! has one. A *filter* is a firewall alias, or a name that restricts the session to the walled garden. A *service* is a
//! plan's name with parameters, such as `internet(50M,10M)`. An *additive* service, such as a speed boost, applies
//! beside the session's plan. A *policy* is Juniper's or Cisco's name of a plan for one direction.

use crate::attributes::{AttributeId, Reader};
use crate::dictionary::attr;
use crate::error::{BadValue, Problem};
use crate::rates::{self, RateLimit};
use crate::table::{self, Meaning};
use model::{Burst, DhcpSettings, FilterGroup, Quota, Rate, Service, parse_rate};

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
    /// All filters by attribute, after [`Limits::resolve`].
    pub filter_groups: Vec<FilterGroup>,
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
    /// The guaranteed rates that belong to the rates.
    pub guaranteed: Option<Rate>,
    /// The name of a shared limit.
    pub shared_limit: Option<(AttributeId, String)>,
    /// Limits on the session's traffic.
    pub quota: Option<Quota>,
    /// Name of the pool for the IPv4 address.
    pub pool: Option<String>,
    /// Settings for a DHCP client.
    pub dhcp: DhcpSettings,
    /// Class attributes: opaque, echoed in all later accounting records.
    pub class: Vec<Vec<u8>>,
    /// The Framed-Routes of a CoA, which can only repeat those of its session.
    pub repeated_routes: Vec<model::Ipv4Net>,
}

/// Looks up names in the configuration.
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
            burst: rates::read_mikrotik(reader, rate, |text| rates::mikrotik_burst(text, rate)),
            guaranteed: rates::read_mikrotik(reader, rate, rates::mikrotik_guaranteed),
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
        // A Filter-Id replaces the earlier Filter-Ids even if it names a plan or a rate.
        if !self.filters.is_empty() {
            self.filter_group(attr::FILTER_ID);
        }
        let mut filters = Vec::new();
        for name in std::mem::take(&mut self.filters) {
            if is_filter(&name) {
                filters.push((attr::FILTER_ID, name));
            } else if is_plan(&name) {
                self.plans.push((attr::FILTER_ID, name));
            } else if let Some(rate) = rates::filter_id(&name) {
                // A rate attribute takes precedence: `or` fills only the directions that are still unset.
                self.rate = self.rate.or(rate);
            } else {
                filters.push((attr::FILTER_ID, name));
            }
        }
        filters.append(&mut self.lists);

        self.policy_names_as_rates(is_plan);
        let unused_plans = self.select_plan(is_plan);
        // An unknown upload plan is not applied. Its name was in `plans` too, and is reported from there.
        self.upload_plan.take_if(|name| !is_plan(name));

        let mut problems = Vec::new();
        for (attribute, name) in &filters {
            if is_filter(name) {
                continue;
            }
            // A Filter-Id that looks like `DOWN/UP` is reported as a malformed rate, not as an unknown alias.
            let looks_like_rate = *attribute == attr::FILTER_ID
                && name.starts_with(|c: char| c.is_ascii_digit())
                && name.contains('/');
            let why =
                if looks_like_rate { BadValue::Syntax(name.clone()) } else { BadValue::NoAlias };
            problems.push(name_problem(*attribute, name, why));
        }
        // Unknown plan names are left only if none of the names is a plan.
        for (attribute, name) in &self.plans {
            if !is_plan(name) {
                problems.push(name_problem(*attribute, name, BadValue::NoPlan));
            }
        }
        problems.extend(unused_plans);

        for (attribute, name) in filters {
            self.filter_group(attribute).push(name.clone());
            self.filters.push(name);
        }
        problems
    }

    /// Returns the filters of an attribute, and adds their group if it is new.
    fn filter_group(&mut self, attribute: AttributeId) -> &mut Vec<String> {
        let attribute = attribute.to_string();
        let groups = &mut self.filter_groups;
        let at =
            groups.iter().position(|group| group.attribute == attribute).unwrap_or(groups.len());
        if at == groups.len() {
            groups.push(FilterGroup { attribute, names: Vec::new() });
        }
        &mut groups[at].names
    }

    /// Reduces `plans` to the first name that is a plan, and returns why each other name is not used. If no name is a
    /// plan, all names stay.
    fn select_plan(&mut self, is_plan: &dyn Fn(&str) -> bool) -> Vec<Problem> {
        let Some(plan) = self.plans.iter().find(|(_, name)| is_plan(name)).cloned() else {
            return Vec::new();
        };
        let mut problems = Vec::new();
        for other in &self.plans {
            let (attribute, name) = other;
            // Several attributes may name the same plan.
            if *name == plan.1 {
                continue;
            }
            let why = if is_plan(name) {
                // The plan for the upload applies beside the session's plan.
                if self.upload_plan.as_ref() == Some(name) {
                    continue;
                }
                BadValue::Inactive
            } else if self.applies_beside(other, &plan) {
                BadValue::NoPlan
            } else {
                BadValue::OtherPlan
            };
            problems.push(name_problem(*attribute, name, why));
        }
        self.plans = vec![plan];
        problems
    }

    /// Returns whether an entry of `plans` is the name of a service to activate.
    fn is_service(&self, (attribute, name): &(AttributeId, String)) -> bool {
        self.services.iter().any(|(from, service)| from == attribute && service.name() == name)
    }

    /// Returns whether a name is that of a download or upload policy.
    #[must_use]
    pub fn is_policy(&self, entry: &(AttributeId, String)) -> bool {
        let all = [attr::ERX_EGRESS_POLICY_NAME, attr::ERX_INGRESS_POLICY_NAME, attr::CISCO_AVPAIR];
        all.contains(&entry.0) && !self.is_service(entry)
    }

    /// Returns whether a name is meant to apply beside `plan`: the name is a service of the same vendor, or both are
    /// policies of one vendor. Other names are alternatives, since a server may answer in several vendors' attributes.
    fn applies_beside(&self, name: &(AttributeId, String), plan: &(AttributeId, String)) -> bool {
        name.0.vendor == plan.0.vendor
            && (self.is_service(name) || (self.is_policy(name) && self.is_policy(plan)))
    }

    /// Marks the services that are active beside a plan, before [`Limits::resolve`].
    pub fn mark_additive(&mut self, is_additive: impl Fn(&str) -> bool) {
        for (attribute, service) in &mut self.services {
            service.is_additive = is_additive(service.name());
            // An additive service is no candidate for the session's plan.
            if service.is_additive {
                self.plans.retain(|(from, name)| *from != *attribute || name != service.name());
            }
        }
    }

    /// Keeps the services that become active and reads their rates, after [`Limits::resolve`]. `meanings` returns
    /// the meanings of a plan's parameters.
    pub fn read_services(&mut self, meanings: impl Fn(&str) -> Vec<Meaning>) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (attribute, mut service) in std::mem::take(&mut self.services) {
            let value = format!("{:?}", service.text);
            let mut report = |why| problems.push(Problem { attribute, value: value.clone(), why });

            // Of two services with one name, the first is used. The second is reported if its parameters differ.
            if let Some((_, first)) =
                self.services.iter().find(|(_, other)| other.name() == service.name())
            {
                if first.text != service.text {
                    report(BadValue::Inactive);
                }
                continue;
            }
            // A service becomes active only as the session's plan, or as an additive service beside that plan.
            // `resolve` has already reported any other service.
            if !service.is_additive && self.plan() != Some(service.name()) {
                continue;
            }

            // The plan's configuration says what each parameter means, by position. A meaning is a rate or `Ignore`.
            let parameter_meanings = meanings(service.name());
            let mut rate = RateLimit::default();
            for (at, text) in service.parameters().enumerate() {
                match parameter_meanings.get(at) {
                    None => report(BadValue::Parameter(at + 1)),
                    Some(Meaning::Ignore) => {}
                    Some(meaning) => match table::row(attribute, "", *meaning).rate(text) {
                        Ok(read) => rate = rate.or(read),
                        Err(why) => report(why),
                    },
                }
            }

            // An additive service keeps its own rates. The plan's parameters yield to the rate attributes.
            if service.is_additive {
                service.down_bps = rate.down_bps;
                service.up_bps = rate.up_bps;
            } else {
                self.rate = self.rate.or(rate);
            }
            self.services.push((attribute, service));
        }
        problems
    }

    /// Takes Juniper's policy names for rates if they are written like `20M`.
    fn policy_names_as_rates(&mut self, is_plan: &dyn Fn(&str) -> bool) {
        // If another attribute names a plan, the policy names are meant for another gateway.
        if self.plans.iter().any(|entry| is_plan(&entry.1) && !self.is_policy(entry)) {
            return;
        }
        self.plans.retain(|(attribute, name)| {
            let has_unit = name.ends_with(char::is_alphabetic);
            if !has_unit || is_plan(name) {
                return true;
            }
            let Ok(bps) = parse_rate(name) else { return true };
            let rate = match *attribute {
                attr::ERX_EGRESS_POLICY_NAME => RateLimit { down_bps: Some(bps), up_bps: None },
                attr::ERX_INGRESS_POLICY_NAME => RateLimit { down_bps: None, up_bps: Some(bps) },
                _ => return true,
            };
            self.rate = self.rate.or(rate);
            false
        });
    }
}

/// Builds the problem of an attribute whose value is a name.
fn name_problem(attribute: AttributeId, name: &str, why: BadValue) -> Problem {
    Problem { attribute, value: format!("{name:?}"), why }
}

/// Reads Acct-Interim-Interval. 0 turns updates off; another value below the minimum is reported and raised.
fn interim(reader: &mut Reader<'_>) -> Option<u32> {
    let value = reader.one(attr::ACCT_INTERIM_INTERVAL)?;
    if value == 0 {
        return Some(0);
    }
    if value < INTERIM_S_MIN {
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
    fn names_that_are_meant_to_apply_together_must_all_apply() {
        use attr::{
            ERX_EGRESS_POLICY_NAME as OUT, ERX_INGRESS_POLICY_NAME as IN,
            ERX_SERVICE_ACTIVATE as SERVICE,
        };
        let rows = [
            ([(SERVICE, "gold"), (SERVICE, "typo")], Some(BadValue::NoPlan)),
            ([(SERVICE, "gold"), (SERVICE, "debt")], Some(BadValue::Inactive)),
            ([(SERVICE, "gold"), (SERVICE, "gold")], None),
            ([(SERVICE, "gold"), (IN, "a filter")], Some(BadValue::OtherPlan)),
            ([(OUT, "gold"), (IN, "typo")], Some(BadValue::NoPlan)),
            ([(OUT, "typo"), (IN, "gold")], Some(BadValue::NoPlan)),
            ([(OUT, "gold"), (IN, "debt")], None),
            ([(OUT, "gold"), (IN, "20M")], None),
            ([(attr::MIKROTIK_GROUP, "gold"), (SERVICE, "typo")], Some(BadValue::OtherPlan)),
            ([(attr::MIKROTIK_GROUP, "gold"), (SERVICE, "debt")], Some(BadValue::Inactive)),
            ([(SERVICE, "gold"), (attr::FILTER_ID, "debt")], Some(BadValue::Inactive)),
            ([(SERVICE, "gold"), (OUT, "debt")], Some(BadValue::Inactive)),
            ([(OUT, "gold"), (SERVICE, "typo")], Some(BadValue::NoPlan)),
        ];
        for (row, want) in rows {
            let mut attributes = crate::Attributes::default();
            for (id, name) in row {
                attributes.push(id, &name.to_owned());
            }
            let mut limits = crate::Accept::read(&attributes).limits;
            let mut problems = limits.resolve(Names {
                is_filter: &|_| false,
                is_plan: &|name| ["gold", "debt"].contains(&name),
            });
            problems.extend(limits.read_services(|_| vec![]));
            assert_eq!(
                Vec::from_iter(problems.into_iter().map(|problem| problem.why)),
                Vec::from_iter(want),
                "{row:?}"
            );
        }
    }

    #[test]
    fn a_filter_id_is_an_alias_before_it_is_a_rate() {
        let (limits, problems) = resolved(&["100", "2000/500", "gold"], &["debtors", "10M"]);
        assert_eq!(limits.rate, RateLimit { down_bps: Some(2_000_000), up_bps: Some(500_000) });
        assert_eq!(limits.filters, ["100", "gold", "debtors", "10M"]);
        let groups =
            limits.filter_groups.iter().map(|group| (&*group.attribute, group.names.len()));
        assert_eq!(
            Vec::from_iter(groups),
            [(FilterGroup::FILTER_ID, 2), ("Mikrotik-Address-List", 2)]
        );
        assert_eq!(problems, [r#"Filter-Id "gold""#, r#"Mikrotik-Address-List "10M""#]);
    }
}
