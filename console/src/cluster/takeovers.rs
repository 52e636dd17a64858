//! Takeovers and planned moves of groups, in words.

use crate::client::{Refused, User};
use crate::text;
use api::types::past::{Takeover, TakeoverList};
use model::UnixMs;

/// The newest ones, as the answering node knows them, the newest first.
pub(crate) async fn takeovers(user: &User) -> Result<Vec<Takeover>, Refused> {
    let list = user.get::<TakeoverList>("/api/v1/groups/takeovers?limit=100").await?;
    Ok(list.takeovers)
}

/// Why a group got another owner.
pub(crate) fn why(takeover: &Takeover) -> &str {
    match takeover.reason.as_deref() {
        Some("operator") => "somebody moved it",
        Some("drained") => "maintenance of its node",
        Some("stopping") => "its node was stopped",
        Some("preferred") => "a preferred node was ready again",
        Some("better_found") => "a better node was ready",
        Some("owner_lost") => "its node was not heard any more",
        Some("given_up") => "its node had a fault",
        Some("no_owner") => "it was new, or its owner had been removed",
        Some(other) => other,
        None => "not known",
    }
}

/// The event whose page says what to look for; none where there is nothing.
pub(crate) fn event(takeover: &Takeover) -> Option<&'static str> {
    match takeover.reason.as_deref()? {
        "owner_lost" => Some("TANDEM-OWNER-FAILED"),
        "given_up" => Some("TANDEM-GROUP-GIVEN-UP"),
        _ => None,
    }
}

/// For how long nobody served the group. When only the daemon had died it is the smaller number, and after the death of the whole machine nearer
/// to the larger one.
pub(crate) fn gap(takeover: &Takeover) -> Option<String> {
    let (least, most) = takeover.no_fence_ms.zip(takeover.unheard_ms)?;
    Some(if least < most { format!("{least} to {most} ms") } else { format!("{least} ms") })
}

/// How long ago a node last had to take over, and what that cost. Planned moves are none, and neither is the first owner of a new group.
pub(crate) fn last(takeovers: &[Takeover], now: UnixMs) -> Option<String> {
    let last = takeovers.iter().find(|one| !one.planned && one.from.is_some())?;
    let ago = text::ago(now.as_secs().saturating_sub(last.at));
    let gap = gap(last).map(|gap| format!(", {gap}")).unwrap_or_default();
    Some(format!("Last takeover {ago} ago{gap}."))
}

/// Takeovers for tests.
#[cfg(test)]
pub(crate) mod example {
    use super::*;
    use model::Epoch;

    /// `n2` took `south` over from `n1`.
    pub(crate) fn takeover(at: u64, reason: &str, gap: Option<(u64, u64)>) -> Takeover {
        Takeover {
            at,
            group: "south".to_owned(),
            from: Some("n1".to_owned()).filter(|_| reason != "no_owner"),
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
    fn the_last_takeover_is_the_last_that_nobody_had_planned() {
        let all = [
            takeover(990, "operator", Some((4, 4))),
            takeover(980, "no_owner", None),
            takeover(400, "owner_lost", Some((14, 204))),
            takeover(300, "given_up", Some((3, 3))),
        ];
        let last = |all| last(all, UnixMs(1_000_000));
        assert_eq!(last(&all).as_deref(), Some("Last takeover 10 minutes ago, 14 to 204 ms."));
        assert_eq!(last(&all[3..]).as_deref(), Some("Last takeover 11 minutes ago, 3 ms."));
        assert_eq!(last(&all[..2]), None);
        let fresh = takeover(999, "owner_lost", None);
        assert_eq!(
            last(&[fresh]).as_deref(),
            Some("Last takeover 1 second ago."),
            "not measured yet"
        );
    }
}
