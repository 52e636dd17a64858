//! Alerts of the overview: conditions that need an operator, each with a link to the relevant page.

use crate::clock::Clock;
use crate::outages::WINDOW_S;
use crate::{problems, text};
use api::types::past::Disturbance;
use api::types::problem::{Acknowledgement, HealthCheck, Problem};
use api::types::quality::{PlaceQuality, percent};

/// A condition that needs an operator.
pub(super) struct Alert {
    pub(super) text: String,
    /// The page on which to act.
    pub(super) link: &'static str,
}

/// Returns the alert for a problem that a health check has found.
pub(super) fn problem_alert(problem: &Problem, clock: &Clock) -> Alert {
    // The only deadline among the services is that of a commit that awaits confirmation.
    let is_commit = problem.check == HealthCheck::Services && problem.runs_out_at.is_some();
    let link = if is_commit {
        "/configuration"
    } else if problem.check == HealthCheck::Pools {
        "/capacity"
    } else {
        "/cluster"
    };
    Alert { text: problems::describe(problem, clock), link }
}

/// Says who has acknowledged a warning, until when and why.
pub(super) fn acknowledged_text(warning: &Problem, clock: &Clock) -> Option<String> {
    let Acknowledgement { cause, by, until, reason, .. } = warning.acknowledgement.as_ref()?;
    Some(format!("{cause}. By {by} until {}: {reason}", clock.when(*until)))
}

/// Returns an alert for each recent outage in which most subscribers are still offline.
pub(super) fn outage_alerts(disturbances: &[Disturbance], clock: &Clock) -> Vec<Alert> {
    let mut alerts = Vec::new();
    for outage in disturbances {
        // Use the same window as the Outages page, which the alert links to.
        let is_fresh = outage.started_at + WINDOW_S > clock.now.as_secs();
        let offline = outage.lost.saturating_sub(outage.back);
        if is_fresh && offline > outage.back {
            let subscribers = text::plural(offline as u64, "subscriber");
            let since = clock.when(outage.started_at);
            let text = format!("{subscribers} on {} offline since {since}", outage.interface);
            alerts.push(Alert { text, link: "/disturbances" });
        }
    }
    alerts
}

/// Returns one alert for all places at which most lines lose packets. `places` has the worst first.
pub(super) fn loss_alert(places: &[PlaceQuality]) -> Option<Alert> {
    let mut lossy = places.iter().filter(|place| place.is_lossy());
    let worst = lossy.next()?;
    let loss = percent(worst.loss_permille);
    let others = match lossy.count() {
        0 => String::new(),
        count => format!(" (and {})", text::plural(count as u64, "other place")),
    };
    let text = format!("Lines at {} lose {loss} of their packets{others}", worst.name);
    Some(Alert { text, link: "/quality" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::UnixMs;

    #[test]
    fn lossy_places_raise_one_alert_and_single_lines_none() {
        let place = |name: &str, lossy| PlaceQuality {
            name: name.to_owned(),
            lines: 10,
            lossy,
            loss_permille: 48,
            ..PlaceQuality::default()
        };
        assert!(loss_alert(&[place("silo", 2)]).is_none());
        let alert = loss_alert(&[place("north", 9), place("south", 6), place("silo", 2)]).unwrap();
        assert_eq!(alert.text, "Lines at north lose 4.8 % of their packets (and 1 other place)");
    }

    #[test]
    fn an_outage_raises_an_alert_while_most_subscribers_are_offline() {
        let clock = Clock::new("", UnixMs(1_798_120_800_000)); // 2026-12-24 14:00 UTC
        let alert = |ago_s, back| {
            let started_at = clock.now.as_secs() - ago_s;
            let interface = "port1.100".to_owned();
            let all = Disturbance {
                interface,
                started_at,
                seconds: 20,
                lost: 312,
                back,
                timed_out_at: None,
            };
            outage_alerts(&[all], &clock).pop().map(|alert| alert.text)
        };
        let want = "302 subscribers on port1.100 offline since 13:50";
        assert_eq!(alert(600, 10).as_deref(), Some(want));
        assert_eq!((alert(600, 200), alert(7200, 10)), (None, None));
    }
}
