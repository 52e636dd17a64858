//! What has just happened: what people did, where many subscribers were lost, and which node has taken a group over. Never a line per session.

use crate::audit_log::actions::{is_news, words};
use crate::cluster::takeovers::gap;
use crate::outages::lost_and_back;
use api::types::AuditEntry;
use api::types::past::{Disturbance, Takeover};
use std::cmp::Reverse;

/// News on the page.
const SHOWN: usize = 8;

/// Something that has just happened.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct News {
    pub(super) at_s: u64,
    /// A person, a node or a place.
    pub(super) who: String,
    pub(super) what: String,
    /// The page that has more of it.
    pub(super) link: &'static str,
}

/// Whether somebody did the same to one after another.
fn is_same(one: &AuditEntry, other: &AuditEntry) -> bool {
    one.user_id == other.user_id && one.action == other.action && !one.action.starts_with("config.")
}

/// Acts of the same kind, the newest first.
fn deeds(alike: &[AuditEntry]) -> Option<News> {
    let newest = alike.first()?;
    let more = match alike.len() {
        1 => String::new(),
        n => format!(", and {} more", n - 1),
    };
    let (who, what) = (newest.user_id.clone(), words(newest) + &more);
    Some(News { at_s: newest.created_at, who, what, link: "/journal" })
}

impl From<Disturbance> for News {
    fn from(lost: Disturbance) -> Self {
        let what = lost_and_back(&lost);
        Self { at_s: lost.started_at, who: lost.interface, what, link: "/disturbances" }
    }
}

/// What a node has done for a group, such as `took south over from n1, 21 ms`.
pub(super) fn taken(takeover: &Takeover) -> String {
    let group = &takeover.group;
    let Some(from) = &takeover.from else { return format!("began to serve {group}") };
    let gap = gap(takeover).map(|gap| format!(", {gap}")).unwrap_or_default();
    format!("took {group} over from {from}{gap}")
}

impl From<&Takeover> for News {
    fn from(takeover: &Takeover) -> Self {
        let (who, what) = (takeover.to.clone(), taken(takeover));
        Self { at_s: takeover.at, who, what, link: "/cluster" }
    }
}

/// The newest of all. What was refused is no news, and neither is what changes nothing.
pub(super) fn news(
    mut audit: Vec<AuditEntry>,
    disturbances: Vec<Disturbance>,
    takeovers: &[Takeover],
) -> Vec<News> {
    audit.retain(|act| act.outcome == "done" && is_news(&act.action));
    let mut news: Vec<News> = audit.chunk_by(is_same).filter_map(deeds).collect();
    news.extend(disturbances.into_iter().map(News::from));
    news.extend(takeovers.iter().map(News::from));
    news.sort_by_key(|one| Reverse(one.at_s));
    news.truncate(SHOWN);
    news
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::takeovers::example::takeover;
    use serde_json::json;

    fn act(at: u64, action: &str, outcome: &str) -> AuditEntry {
        let entry = json!({
            "id": at.to_string(), "revision": at, "created_at": at, "actor_id": "ann", "user_id": "ann", "role": "admin",
            "credential": "token", "action": action, "object": "config/candidate", "outcome": outcome, "details": "",
            "before": null, "after": null, "ip_addr": null, "request_id": "", "node": "n1"
        });
        serde_json::from_value(entry).unwrap()
    }

    #[test]
    fn news_are_groups_of_events_without_logins() {
        let audit = vec![
            act(90, "logout", "done"),
            act(80, "config.commit", "done"),
            act(70, "config.set", "done"),
            act(69, "config.set", "done"),
            act(68, "config.set", "refused: no such field"),
            act(60, "login", "done"),
            act(50, "member.drain", "done"),
            act(40, "member.drain", "done"),
        ];
        let lost = Disturbance {
            interface: "port1.100".to_owned(),
            started_at: 75,
            seconds: 20,
            lost: 312,
            back: 290,
        };
        let news = news(audit, vec![lost], &[takeover(85, "owner_lost", Some((14, 204)))]);
        let told: Vec<_> = news.iter().map(|one| format!("{} {}", one.who, one.what)).collect();
        let want = [
            "n2 took south over from n1, 14 to 204 ms",
            "ann committed the configuration",
            "port1.100 312 lost in 20 s, 290 back",
            "ann began the maintenance of config candidate, and 1 more",
        ];
        assert_eq!(told, want);
    }
}
