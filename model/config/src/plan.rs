//! Service plans.
//!
//! A *plan* is a tariff. A session has one main plan, and RADIUS can activate *additive* plans beside it, such as a
//! speed boost. The *walled garden* is the few destinations that a restricted subscriber can reach.

use super::{Configuration, is_default, path};
use crate::firewall::parse_schedule;
use crate::{BitRate, FieldError, OnUnusable, Section, no_such_name, zone};
use model::{Burst, KnownNames, LineShare, Plan, PlanSet, Quota, Rate, UnixMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[
    Section { level: 9, errors: |config, _| config.plan_errors(), ..Section::new("plans") },
    Section { level: 13, ..Section::new("plans.*.guaranteed_down") },
    Section { level: 13, ..Section::new("plans.*.guaranteed_up") },
];

/// Maximum number of plans.
pub const PLANS_MAX: usize = 4096;

/// A service plan. A customer, a pool or a RADIUS attribute names it; a change reaches running sessions at once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PlanConfig {
    /// Download rate; 0 is unlimited, and the pool's rate applies if absent.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(value_type = Option<String>, example = "100M")]
    pub rate_down: Option<BitRate>,
    /// Upload rate; 0 is unlimited, and the pool's rate applies if absent.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(value_type = Option<String>, example = "20M")]
    pub rate_up: Option<BitRate>,
    /// Download rate that a full shared limit leaves each session; none if absent.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(value_type = Option<String>, example = "10M")]
    pub guaranteed_down: Option<BitRate>,
    /// Upload rate that a full shared limit leaves each session; none if absent.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(value_type = Option<String>, example = "2M")]
    pub guaranteed_up: Option<BitRate>,
    /// Higher rates for a short time after a pause.
    #[serde(skip_serializing_if = "is_default")]
    pub burst: Option<BurstConfig>,
    /// Pools for new sessions. A session uses the first that belongs to its group and service.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(max_items = 64)]
    pub pools: Vec<String>,
    /// Firewall aliases that the plan's sessions are members of.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(max_items = 8)]
    pub filters: Vec<String>,
    /// Put the plan's sessions in the walled garden.
    #[serde(skip_serializing_if = "is_default")]
    pub restricted: bool,
    /// Traffic volume for each customer and period.
    #[serde(skip_serializing_if = "is_default")]
    pub quota: Option<QuotaConfig>,
    /// Other rates at certain times, by name. The first in name order that is active applies.
    #[serde(skip_serializing_if = "is_default")]
    pub schedules: BTreeMap<String, RateScheduleConfig>,
    /// The meaning of each parameter when RADIUS activates the plan as a service, as in `internet(50M,10M)`.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(max_items = 8)]
    pub parameters: Vec<ServiceParameter>,
    /// When RADIUS activates it as a service, add it to the session's plan instead of replacing that.
    #[serde(skip_serializing_if = "is_default")]
    pub additive: bool,
    /// Stay below the rates that the access node reports for the line; the pool's setting applies if absent.
    #[serde(skip_serializing_if = "is_default")]
    pub line_rate: Option<LineRateConfig>,
}

/// The part of an access line's rates that its session may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LineRateConfig {
    /// Percentage of the line's download rate.
    #[schema(minimum = 1, maximum = 100, example = 95)]
    pub down_percent: u8,
    /// Percentage of the line's upload rate.
    #[schema(minimum = 1, maximum = 100, example = 95)]
    pub up_percent: u8,
}

impl From<LineRateConfig> for LineShare {
    fn from(LineRateConfig { down_percent, up_percent }: LineRateConfig) -> Self {
        Self { down_percent, up_percent }
    }
}

impl From<LineShare> for LineRateConfig {
    fn from(LineShare { down_percent, up_percent }: LineShare) -> Self {
        Self { down_percent, up_percent }
    }
}

/// The meaning of a service's parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ServiceParameter {
    /// The rate of both directions.
    Rate,
    /// The download rate.
    RateDown,
    /// The upload rate.
    RateUp,
    /// Nothing.
    Ignore,
}

/// A burst. A subscriber earns it back by staying below the plan's rate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BurstConfig {
    /// Peak download rate.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(value_type = Option<String>, example = "200M")]
    pub rate_down: Option<BitRate>,
    /// Peak upload rate.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(value_type = Option<String>)]
    pub rate_up: Option<BitRate>,
    /// Seconds for which a subscriber can stay at the peak.
    #[schema(minimum = 1, maximum = 60)]
    pub seconds: u8,
}

/// A traffic volume. A customer who has used it up gets these rates, or without them is put in the walled garden.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct QuotaConfig {
    /// Bytes, with a unit such as `GB` (10⁹) or `GiB` (2³⁰).
    #[schema(example = "500GB")]
    pub volume: String,
    /// The calendar period, in `system.timezone`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub period: QuotaPeriod,
    /// The day of the month on which a monthly period starts; by default the first.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(minimum = 1, maximum = 28)]
    pub start_day: Option<u8>,
    /// Count only the download.
    #[serde(default, skip_serializing_if = "is_default")]
    pub download_only: bool,
    /// Download rate once the volume is used up.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(value_type = Option<String>, example = "2M")]
    pub rate_down: Option<BitRate>,
    /// Upload rate once the volume is used up.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(value_type = Option<String>)]
    pub rate_up: Option<BitRate>,
}

/// The period after which a quota starts again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum QuotaPeriod {
    /// From `start_day` of the month.
    #[default]
    Month,
    /// From midnight.
    Day,
}

/// Rates that replace a plan's at certain times of `system.timezone`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RateScheduleConfig {
    /// Comma-separated time ranges, each excluding its end.
    #[schema(example = "23:00-07:00", max_length = 255)]
    pub time_ranges: String,
    /// Comma-separated weekdays on which a range starts; every day if empty.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(example = "sat,sun", max_length = 27)]
    pub days_of_week: String,
    /// Download rate.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(value_type = Option<String>)]
    pub rate_down: Option<BitRate>,
    /// Upload rate.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(value_type = Option<String>)]
    pub rate_up: Option<BitRate>,
}

/// Returns the factor of a unit of volume such as `GB` or `MiB`.
pub(super) fn bytes_in(unit: &str) -> Option<u64> {
    let unit = unit.to_ascii_lowercase();
    let prefix = unit.trim_end_matches("ytes").trim_end_matches("yte").trim_end_matches('b');
    let (letter, base) = match prefix.strip_suffix('i') {
        Some(letter) => (letter, 1024_u64),
        None => (prefix, 1000),
    };
    let exponent = match letter {
        "" => 0,
        "k" => 1,
        "m" => 2,
        "g" => 3,
        "t" => 4,
        _ => return None,
    };
    Some(base.pow(exponent))
}

/// Parses a volume with a unit and at most two decimals.
fn parse_volume(text: &str) -> Option<u64> {
    let text = text.trim();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let number = number.trim();
    let (whole, fraction) = number.split_once(['.', ',']).unwrap_or((number, ""));
    // In `1.000GB`, the dot could be a thousands separator.
    if fraction.len() > 2 {
        return None;
    }
    let hundredths: u64 = format!("{whole}{fraction:0<2}").parse().ok()?;
    let bytes = hundredths.checked_mul(bytes_in(unit)?)? / 100;
    (bytes > 0).then_some(bytes)
}

fn bps(rate: &Option<BitRate>) -> Option<u64> {
    rate.as_ref()?.get()
}

impl QuotaConfig {
    /// Returns the limit, and the first local day that counts towards it at `now`.
    #[must_use]
    pub fn at(&self, timezone: &str, now: UnixMs) -> (Quota, u32) {
        let bytes = parse_volume(&self.volume).unwrap_or(0);
        let quota = if self.download_only {
            Quota { down_bytes: bytes, ..Quota::default() }
        } else {
            Quota { total_bytes: bytes, ..Quota::default() }
        };

        let today = zone::local_day(timezone, now);
        let first_day = match self.period {
            QuotaPeriod::Day => today,
            QuotaPeriod::Month => {
                // Before `start_day`, the shift leads into the previous month, in which the period began.
                let shift = u32::from(self.start_day.unwrap_or(1).saturating_sub(1));
                zone::first_of_month(today.saturating_sub(shift)) + shift
            }
        };
        (quota, first_day)
    }

    /// Returns the rates of a customer who has used up the volume, if both are set.
    fn over_quota_rate(&self) -> Option<Rate> {
        Some(Rate { down_bps: bps(&self.rate_down)?, up_bps: bps(&self.rate_up)? })
    }
}

impl BurstConfig {
    fn burst(&self) -> Burst {
        let ms = u32::from(self.seconds) * 1000;
        Burst {
            down_bps: bps(&self.rate_down).unwrap_or(0),
            up_bps: bps(&self.rate_up).unwrap_or(0),
            down_ms: ms,
            up_ms: ms,
        }
    }
}

impl RateScheduleConfig {
    fn is_active(&self, local_time: UnixMs) -> bool {
        parse_schedule(&self.time_ranges, &self.days_of_week)
            .is_ok_and(|times| times.contains(local_time))
    }
}

impl PlanConfig {
    /// Returns the plan as it applies at `local_time`.
    fn at(&self, name: &str, local_time: UnixMs) -> Plan {
        let mut down_bps = bps(&self.rate_down);
        let mut up_bps = bps(&self.rate_up);
        // The first active schedule replaces only the rates that it sets.
        if let Some(schedule) = self.schedules.values().find(|one| one.is_active(local_time)) {
            down_bps = bps(&schedule.rate_down).or(down_bps);
            up_bps = bps(&schedule.rate_up).or(up_bps);
        }
        let guaranteed = Rate {
            down_bps: bps(&self.guaranteed_down).unwrap_or(0),
            up_bps: bps(&self.guaranteed_up).unwrap_or(0),
        };
        Plan {
            name: name.to_owned(),
            down_bps,
            up_bps,
            burst: self.burst.as_ref().map(BurstConfig::burst),
            pools: self.pools.clone(),
            filters: self.filters.clone(),
            is_restricted: self.restricted,
            over_quota_rate: self.quota.as_ref().and_then(QuotaConfig::over_quota_rate),
            line_share: self.line_rate.map(Into::into),
            guaranteed: if guaranteed == Rate::default() { None } else { Some(guaranteed) },
            expects_down: self.expects(&ServiceParameter::RateDown),
            expects_up: self.expects(&ServiceParameter::RateUp),
        }
    }

    /// Whether a session needs the rate of this parameter.
    fn expects(&self, direction: &ServiceParameter) -> bool {
        // The walled garden needs no rates. An additive plan is not meant to be a session's only one.
        !self.restricted
            && (self.additive
                || self.parameters.contains(direction)
                || self.parameters.contains(&ServiceParameter::Rate))
    }

    fn guarantee_problems(&self) -> Vec<(Vec<&str>, String)> {
        let directions = [
            ("guaranteed_down", &self.guaranteed_down, &self.rate_down),
            ("guaranteed_up", &self.guaranteed_up, &self.rate_up),
        ];
        let mut problems = Vec::new();
        for (key, guaranteed, rate) in directions {
            let Some(guaranteed) = guaranteed else { continue };
            // A rate of 0 is unlimited.
            let rate = bps(rate).filter(|rate| *rate > 0);
            if let Some(error) = guaranteed.error() {
                problems.push((vec![key], error.to_string()));
            } else if self.additive {
                problems.push((vec![key], "cannot be combined with additive".to_owned()));
            } else if rate.is_some() && guaranteed.get() > rate {
                problems.push((vec![key], "must not be above the plan's rate".to_owned()));
            }
        }
        problems
    }

    /// Returns each problem with its keys below the plan.
    fn problems(&self, config: &Configuration) -> Vec<(Vec<&str>, String)> {
        let mut problems = self.guarantee_problems();

        // All pairs of rates are collected with their keys, and their syntax is checked below.
        let mut rates = vec![(vec![], [&self.rate_down, &self.rate_up])];
        if let Some(burst) = &self.burst {
            rates.push((vec!["burst"], [&burst.rate_down, &burst.rate_up]));
            let pairs = [
                ("rate_down", &burst.rate_down, &self.rate_down),
                ("rate_up", &burst.rate_up, &self.rate_up),
            ];
            for (key, peak, rate) in pairs {
                let Some(peak) = bps(peak) else { continue };
                // A burst is a peak above the plan's own rate, so it needs that rate. A rate of 0 is unlimited, so no
                // peak is above it.
                let is_above_rate = bps(rate).is_some_and(|rate| rate > 0 && peak > rate);
                if !is_above_rate {
                    problems.push((
                        vec!["burst", key],
                        format!("must be above the plan's {key}, which must be set"),
                    ));
                }
            }
        }
        if let Some(quota) = &self.quota {
            rates.push((vec!["quota"], [&quota.rate_down, &quota.rate_up]));
            if parse_volume(&quota.volume).is_none() {
                problems.push((
                    vec!["quota", "volume"],
                    "is not a volume such as 500GB or 1.5TiB".to_owned(),
                ));
            }
            // `over_quota_rate` needs both. With only one, the customer would get the walled garden instead of the rate
            // that was set.
            if quota.rate_down.is_some() != quota.rate_up.is_some() {
                problems.push((
                    vec!["quota"],
                    "needs both rate_down and rate_up, or neither".to_owned(),
                ));
            }
        }
        for (name, schedule) in &self.schedules {
            rates.push((vec!["schedules", name], [&schedule.rate_down, &schedule.rate_up]));
            if let Err((key, why)) = parse_schedule(&schedule.time_ranges, &schedule.days_of_week) {
                problems.push((vec!["schedules", name, key], why.to_string()));
            }
        }
        for (keys, pair) in rates {
            for (key, rate) in ["rate_down", "rate_up"].into_iter().zip(pair) {
                if let Some(error) = rate.as_ref().and_then(BitRate::error) {
                    problems.push(([&keys[..], &[key]].concat(), error.to_string()));
                }
            }
        }

        // An additive service is added to the session's main plan, and only the main plan has these settings.
        let has_main_plan_settings = self.quota.is_some()
            || self.burst.is_some()
            || self.line_rate.is_some()
            || !self.pools.is_empty();
        if self.additive && has_main_plan_settings {
            problems.push((
                vec!["additive"],
                "cannot be combined with quota, burst, line_rate or pools".to_owned(),
            ));
        }
        for pool in self.pools.iter().filter(|pool| !config.pools.contains_key(*pool)) {
            problems.push((vec!["pools"], no_such_name("pool", pool, config.pools.keys())));
        }
        // A filter acts only through a firewall alias of its name, or by putting the session in the walled garden. Any
        // other name would have no effect.
        for filter in self.filters.iter().filter(|name| !config.is_filter(name)) {
            problems.push((
                vec!["filters"],
                format!("{filter:?} is neither a firewall alias nor in walled_garden.filters"),
            ));
        }
        problems
    }
}

impl Configuration {
    /// Returns the plans as they apply at `now`.
    #[must_use]
    pub fn plans_at(&self, now: UnixMs) -> PlanSet {
        let local_time = zone::local(&self.system.timezone, now);
        let plans = self.plans.iter().map(|(name, plan)| plan.at(name, local_time)).collect();
        // A disabled alias, or one of ports, has no members. It would no longer block those whom RADIUS puts in it.
        let aliases = self.firewall.aliases.iter().filter(|(_, alias)| {
            alias.enabled && alias.alias_type != crate::firewall::AliasType::Port
        });
        let mut known = KnownNames {
            aliases: aliases.map(|(name, _)| name.clone()).collect(),
            ignored: self.radius.ignored.clone(),
            ignores_all: self.radius.on_unusable == Some(OnUnusable::Ignore),
        };
        known.ignored.sort();
        let restricting_filters = self.walled_garden.filters.clone();
        PlanSet { plans, restricting_filters, known: Some(known) }
    }

    /// Whether a session's filter of this name has an effect.
    #[must_use]
    pub fn is_filter(&self, name: &str) -> bool {
        self.firewall.aliases.contains_key(name)
            || self.walled_garden.filters.iter().any(|filter| filter == name)
    }

    /// Validates the plans and the settings that name one.
    pub(super) fn plan_errors(&self) -> Vec<FieldError> {
        if self.plans.len() > PLANS_MAX {
            return vec![FieldError::new(
                "plans",
                format!("must have at most {PLANS_MAX} entries"),
            )];
        }
        let mut errors = Vec::new();
        for (name, plan) in &self.plans {
            for (keys, why) in plan.problems(self) {
                errors.push(FieldError::new(path(&[&["plans", name][..], &keys].concat()), why));
            }
        }

        let mut references: Vec<(String, &Option<String>)> = Vec::new();
        for (name, pool) in &self.pools {
            references.push((path(&["pools", name, "plan"]), &pool.plan));
        }
        references.push(("radius.reject_plan".to_owned(), &self.radius.reject_plan));
        references.push(("radius.timeout_plan".to_owned(), &self.radius.timeout_plan));
        for (at, name) in references {
            if let Some(name) = name
                && !self.plans.contains_key(name)
            {
                errors.push(FieldError::new(at, no_such_name("plan", name, self.plans.keys())));
            }
        }
        errors
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse_timestamp;
    use serde_json::json;

    #[test]
    fn a_volume_needs_a_unit_and_no_thousands_separator() {
        let rows = [
            ("500GB", Some(500_000_000_000)),
            ("1,5 TB", Some(1_500_000_000_000)),
            ("2 GiB", Some(2 << 30)),
            ("10M", Some(10_000_000)),
            ("500", None),
            ("1.000GB", None),
            ("5 Gbit", None),
            ("0GB", None),
            ("99999999999TB", None),
        ];
        for (text, want) in rows {
            assert_eq!(parse_volume(text), want, "{text}");
        }
    }

    #[test]
    fn schedules_and_quota_periods_follow_the_local_time() {
        let plan = json!({
            "rate_down": "100M", "rate_up": "20M", "quota": { "volume": "1GB" },
            "schedules": { "night": { "time_ranges": "23:00-07:00", "rate_down": "200M" } },
        });
        let config = Configuration::check(
            &json!({ "system": { "timezone": "Asia/Tokyo" }, "plans": { "home": plan } }),
        )
        .unwrap();
        let at = |text| parse_timestamp(text).unwrap();
        let rates = |text| config.plans_at(at(text)).plans[0].rate(Rate::default());
        assert_eq!(
            rates("2026-11-30T13:59:00Z"),
            Rate { down_bps: 100_000_000, up_bps: 20_000_000 }
        );
        assert_eq!(
            rates("2026-11-30T14:00:00Z"),
            Rate { down_bps: 200_000_000, up_bps: 20_000_000 }
        );
        let first_day =
            |text| config.plans["home"].quota.as_ref().unwrap().at("Asia/Tokyo", at(text)).1;
        assert_eq!(
            first_day("2026-11-30T14:59:00Z"),
            zone::local_day("", at("2026-11-01T00:00:00Z"))
        );
        assert_eq!(
            first_day("2026-11-30T15:00:00Z"),
            zone::local_day("", at("2026-12-01T00:00:00Z"))
        );
        let quota =
            QuotaConfig { start_day: Some(28), ..config.plans["home"].quota.clone().unwrap() };
        for (now, first) in [
            ("2027-03-27", "2027-02-28"),
            ("2027-03-28", "2027-03-28"),
            ("2027-01-01", "2026-12-28"),
        ] {
            assert_eq!(quota.at("", at(now)).1, zone::local_day("", at(first)), "{now}");
        }
    }

    #[test]
    fn each_mistake_in_a_plan_is_reported_at_its_key() {
        let plan = json!({
            "rate_down": "100", "burst": { "rate_up": "5M", "seconds": 5 }, "pools": ["none"], "filters": ["none"],
            "quota": { "volume": "5" }, "schedules": { "a": { "time_ranges": "late" } },
        });
        let errors = Configuration::check(
            &json!({ "plans": { "p": plan }, "radius": { "reject_plan": "q" } }),
        )
        .unwrap_err();
        let paths: Vec<_> =
            errors.iter().map(|error| error.path.trim_start_matches("plans.p.")).collect();
        let want = [
            "burst.rate_up",
            "quota.volume",
            "schedules.a.time_ranges",
            "rate_down",
            "pools",
            "filters",
            "radius.reject_plan",
        ];
        assert_eq!(paths, want);
    }
}
