//! Pool usage (addresses, CGNAT port blocks, IPv6 prefixes) and the exhaustion forecast.

use api::types::address::PoolInfo;
use api::types::status::Point;
use std::collections::BTreeMap;

/// Seconds per week. The forecast compares weekly peaks.
const WEEK_S: u64 = 604_800;
/// Usage at which a pool counts as nearly full.
const FULL_PERCENT: u64 = 90;
/// Forecast horizon.
const DAYS_MAX: f64 = 365.0;

/// Usage of one resource of a pool.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Usage {
    pub(super) pool: String,
    pub(super) group: String,
    /// Name of the resource, such as `addresses`.
    pub(super) resource: &'static str,
    /// The address range; empty if the API does not report it.
    pub(crate) range: String,
    pub(crate) used: u64,
    pub(crate) total: u64,
}

impl Usage {
    /// Returns the usage in percent, which is below 100 as long as anything is free.
    pub(crate) fn percent(&self) -> u64 {
        if self.free() == 0 {
            return 100;
        }
        let percent = u128::from(self.used) * 100 / u128::from(self.total);
        u64::try_from(percent).unwrap_or(100)
    }

    pub(super) fn free(&self) -> u64 {
        self.total.saturating_sub(self.used)
    }

    /// Whether the total is too large to be worth printing, like the addresses of an IPv6 network.
    pub(super) fn is_vast(&self) -> bool {
        self.free() > u64::from(u32::MAX)
    }

    pub(crate) fn is_almost_full(&self) -> bool {
        self.percent() >= FULL_PERCENT
    }

    /// Returns the CSS class of the usage bar.
    pub(super) fn class(&self) -> &'static str {
        if self.is_almost_full() { "full" } else { "used" }
    }

    /// Returns the days until exhaustion, given the daily growth as a fraction of current usage.
    pub(super) fn days(&self, growth: Option<f64>) -> Option<f64> {
        let per_day = self.used as f64 * growth.filter(|growth| *growth > 0.0)?;
        let days = self.free() as f64 / per_day;
        if days <= DAYS_MAX { Some(days) } else { None }
    }

    /// Formats the forecast; empty if there is none.
    pub(super) fn full_in(&self, growth: Option<f64>) -> String {
        match (self.free(), self.days(growth)) {
            (0, _) => "full".to_owned(),
            (_, Some(days)) if days < 1.5 => "about a day".to_owned(),
            (_, Some(days)) => format!("about {days:.0} days"),
            (_, None) => String::new(),
        }
    }
}

/// Returns the address and port block usage of a pool.
pub(super) fn of_pool(pool: &PoolInfo) -> Vec<Usage> {
    let mut usages = vec![of_addresses(pool)];
    usages.extend(of_port_blocks(pool));
    usages
}

/// Returns the usage of a pool's addresses.
pub(crate) fn of_addresses(pool: &PoolInfo) -> Usage {
    Usage {
        pool: pool.name.clone(),
        group: pool.group.clone(),
        resource: "addresses",
        range: pool.ranges(),
        used: pool.total.saturating_sub(pool.free),
        total: pool.total,
    }
}

/// Returns the usage of a pool's port blocks; `None` without CGNAT.
pub(crate) fn of_port_blocks(pool: &PoolInfo) -> Option<Usage> {
    let nat = pool.nat.as_ref()?;
    let mut range = nat.public.clone();
    if nat.room_when_busy < nat.blocks {
        let room = crate::text::count(nat.room_when_busy);
        range += &format!(", enough for {room} subscribers if all need further blocks at once");
    }
    Some(Usage {
        pool: pool.name.clone(),
        group: pool.group.clone(),
        resource: "port blocks",
        range,
        used: nat.used,
        total: nat.blocks,
    })
}

/// Parses a metric line into its `pool` and `use` labels and its value.
fn sample<'a>(line: &'a str, name: &str) -> Option<((&'a str, &'a str), u64)> {
    let (pool, rest) =
        line.strip_prefix(name)?.strip_prefix("{pool=\"")?.split_once("\",use=\"")?;
    let (resource, value) = rest.split_once("\"} ")?;
    Some(((pool, resource), value.trim().parse().ok()?))
}

/// Returns the IPv6 prefix usage of the pools, which only the metrics report.
pub(super) fn of_metrics(metrics: &str, pools: &[PoolInfo]) -> Vec<Usage> {
    let totals = metrics.lines().filter_map(|line| sample(line, "tandem_pool_prefixes"));
    let all_free: BTreeMap<_, _> =
        metrics.lines().filter_map(|line| sample(line, "tandem_pool_prefixes_free")).collect();
    let mut usages = Vec::new();
    for ((pool, resource), total) in totals {
        let info = pools.iter().find(|info| info.name == pool);
        let free = all_free.get(&(pool, resource)).copied().unwrap_or(total);
        usages.push(Usage {
            pool: pool.to_owned(),
            group: info.map(|info| info.group.clone()).unwrap_or_default(),
            resource: match resource {
                "link" => "IPv6 link prefixes",
                "delegated" => "delegated IPv6 prefixes",
                _ => "IPv6 addresses",
            },
            range: String::new(),
            used: total.saturating_sub(free),
            total,
        });
    }
    usages
}

/// Returns the highest value in the week that ends at `end_s`.
fn weekly_peak(points: &[Point], end_s: u64) -> f64 {
    let week = points.iter().filter(|point| point.t <= end_s && point.t + WEEK_S > end_s);
    week.map(|point| point.max).fold(0.0, f64::max)
}

/// Returns the daily growth of the session count as a fraction, from the peaks of the last week and the first full
/// week.
pub(super) fn growth(sessions: &[Point], now_s: u64) -> Option<f64> {
    let oldest = sessions.first()?.t;
    let weeks = now_s.saturating_sub(oldest) / WEEK_S;
    // A comparison needs two full weeks.
    if weeks < 2 {
        return None;
    }
    let weeks_between = u32::try_from(weeks - 1).ok()?;
    let last = weekly_peak(sessions, now_s);
    let first = weekly_peak(sessions, now_s.saturating_sub((weeks - 1) * WEEK_S));
    if last > 0.0 { Some((last - first) / last / (7.0 * f64::from(weeks_between))) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(used: u64, total: u64) -> Usage {
        let text = String::new;
        Usage { pool: text(), group: text(), resource: "addresses", range: text(), used, total }
    }

    #[test]
    fn exhaustion_is_forecast_from_session_growth() {
        let point = |day: u64, v: f64| Point { t: day * 86_400, v, min: v, max: v };
        // Ten more sessions each week, with a low every night.
        let month: Vec<_> = (0..29_u32)
            .flat_map(|day| {
                [point(day.into(), 70.0 + f64::from(day / 7) * 10.0), point(day.into(), 1.0)]
            })
            .collect();
        let now_s = 28 * 86_400;
        let growth = growth(&month, now_s);
        assert!(growth.is_some_and(|g| (0.01..0.02).contains(&g)), "{growth:?}");
        assert_eq!(usage(100, 110).full_in(Some(0.01)), "about 10 days");
        assert_eq!(usage(100, 101).full_in(Some(0.01)), "about a day");
        assert_eq!(usage(100, 100).full_in(None), "full");
        assert_eq!(usage(1, 65_536).full_in(Some(0.01)), "", "beyond the forecast horizon");
        assert_eq!(usage(100, 110).full_in(Some(-0.01)), "");
        assert_eq!(super::growth(&month[..20], 9 * 86_400), None, "one week is too little data");
        assert_eq!(super::growth(&[], now_s), None);
    }

    #[test]
    fn usage_never_exceeds_100_percent() {
        let rows = [
            (0, 0, 100),
            (0, 10, 0),
            (89, 100, 89),
            (10, 10, 100),
            (u64::MAX, u64::MAX, 100),
            (9, 5, 100),
        ];
        for (used, total, want) in rows {
            assert_eq!(usage(used, total).percent(), want, "{used} of {total}");
        }
        assert_eq!([89, 90].map(|used| usage(used, 100).class()), ["used", "full"]);
    }

    #[test]
    fn prefixes_are_read_from_the_metrics() {
        let text = "# TYPE tandem_pool_prefixes gauge\n\
                    tandem_pool_prefixes{pool=\"home\",use=\"link\"} 255\n\
                    tandem_pool_prefixes{pool=\"home\",use=\"delegated\"} 100\n\
                    tandem_pool_prefixes_free{pool=\"home\",use=\"link\"} 250\n\
                    tandem_pool_prefixes_free{pool=\"home\",use=\"delegated\"} 0\n\
                    tandem_pool_addresses{pool=\"home\"} 9\n";
        let read: Vec<_> =
            of_metrics(text, &[]).iter().map(|u| (u.resource, u.used, u.total)).collect();
        assert_eq!(read, [("IPv6 link prefixes", 5, 255), ("delegated IPv6 prefixes", 100, 100)]);
    }
}
