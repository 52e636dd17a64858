//! Descriptions of failovers, planned and unplanned.

use crate::client::{RequestError, User};
use crate::text;
use api::types::past::{Takeover, TakeoverList};
use model::UnixMs;

/// Fetches the recent failovers, newest first.
pub(crate) async fn takeovers(user: &User) -> Result<Vec<Takeover>, RequestError> {
    let list = user.get::<TakeoverList>("/api/v1/groups/takeovers?limit=100").await?;
    Ok(list.takeovers)
}

/// Describes the reason for a failover.
pub(crate) fn why(takeover: &Takeover) -> &str {
    match takeover.reason.as_deref() {
        Some("operator") => "manual failover",
        Some("drained") => "node drained",
        Some("stopping") => "node stopped",
        Some("preferred") => "preferred node eligible again",
        Some("better_found") => "better node eligible",
        Some("owner_lost") => "active node unreachable",
        Some("given_up") => "fault on the active node",
        Some("no_owner") => "new group, or active node removed",
        Some(other) => other,
        None => "unknown",
    }
}

/// Returns the id of the event whose runbook entry applies, if any.
pub(crate) fn event(takeover: &Takeover) -> Option<&'static str> {
    match takeover.reason.as_deref()? {
        "owner_lost" => Some("TANDEM-OWNER-FAILED"),
        "given_up" => Some("TANDEM-GROUP-GIVEN-UP"),
        _ => None,
    }
}

/// Formats the outage of a failover. The lower bound applies if only the daemon failed; if the whole machine failed,
/// the outage was closer to the upper bound.
pub(crate) fn gap(takeover: &Takeover) -> Option<String> {
    let least = takeover.no_fence_ms?;
    let most = takeover.unheard_ms?;
    Some(if least < most { format!("{least} to {most} ms") } else { format!("{least} ms") })
}

/// Describes the age and outage of the last failover. The first assignment of a new group does not count.
pub(crate) fn last(takeovers: &[Takeover], now: UnixMs) -> Option<String> {
    let last = takeovers.iter().find(|one| one.from.is_some())?;
    let duration = text::duration(now.as_secs().saturating_sub(last.at));
    let gap = gap(last).map(|gap| format!(", {gap}")).unwrap_or_default();
    let planned = if last.planned { " (planned)" } else { "" };
    Some(format!("Last failover {duration} ago{planned}{gap}."))
}

/// Describes a failover, such as `took over south from n1, 21 ms`.
pub(crate) fn describe_takeover(takeover: &Takeover) -> String {
    let group = &takeover.group;
    let Some(from) = &takeover.from else { return format!("became active for {group}") };
    let gap = gap(takeover).map(|gap| format!(", {gap}")).unwrap_or_default();
    format!("took over {group} from {from}{gap}")
}

/// Test fixtures.
#[cfg(test)]
pub(crate) mod example {
    use super::*;
    use model::Epoch;

    /// Returns a failover of `south` from `n1` to `n2`.
    pub(crate) fn takeover(at: u64, reason: &str, gap: Option<(u64, u64)>) -> Takeover {
        Takeover {
            at,
            group: "south".to_owned(),
            from: (reason != "no_owner").then(|| "n1".to_owned()),
            to: "n2".to_owned(),
            epoch: Epoch(5),
            planned: reason == "operator",
            reason: Some(reason.to_owned()),
            no_fence_ms: gap.map(|(shut, _)| shut),
            unheard_ms: gap.map(|(_, unheard)| unheard),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::example::takeover;
    use super::*;

    #[test]
    fn the_last_failover_is_not_a_first_assignment() {
        let all = [
            takeover(990, "operator", Some((4, 4))),
            takeover(980, "no_owner", None),
            takeover(400, "owner_lost", Some((14, 204))),
            takeover(300, "given_up", Some((3, 3))),
        ];
        let last = |all| last(all, UnixMs(1_000_000));
        assert_eq!(last(&all).as_deref(), Some("Last failover 10 seconds ago (planned), 4 ms."));
        assert_eq!(last(&all[1..]).as_deref(), Some("Last failover 10 minutes ago, 14 to 204 ms."));
        assert_eq!(last(&all[3..]).as_deref(), Some("Last failover 11 minutes ago, 3 ms."));
        assert_eq!(last(&all[1..2]), None);
        let fresh = takeover(999, "owner_lost", None);
        assert_eq!(
            last(&[fresh]).as_deref(),
            Some("Last failover 1 second ago."),
            "not measured yet"
        );
    }
}
