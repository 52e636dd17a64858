//! Frames of the live status stream.

use super::Live;
use crate::system::phase::Phase;
use api::types::status::{ClusterEvent, LiveFrame, NodeFrame};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use gateway::member::Member;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::broadcast::error::RecvError;

/// Stream of per-second frames that starts with the history. Ends when the node stops.
pub(crate) type LiveStream = BoxStream<'static, Arc<LiveFrame>>;

/// Returns a stream of the history and all later frames. A slow client misses frames.
pub fn follow(live: &Live, phase: &Phase) -> LiveStream {
    let first = LiveFrame::Node(NodeFrame::History { data: live.history() });
    let rest = futures::stream::unfold(live.frames.subscribe(), async |mut frames| {
        loop {
            match frames.recv().await {
                Ok(frame) => return Some((frame, frames)),
                Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return None,
            }
        }
    });
    futures::stream::iter([Arc::new(first)]).chain(rest).take_until(phase.ends()).boxed()
}

/// Snapshot of the cluster state; events are the differences between two snapshots.
pub struct View {
    node: String,
    leader: Option<String>,
    /// Active node and epoch of each group, by name.
    groups: BTreeMap<String, (Option<String>, u64)>,
    ineligible: Option<String>,
}

impl View {
    /// Takes a snapshot.
    pub fn of(member: &Member) -> Self {
        let context = &member.context;
        let leader = context.store.status().borrow().leader;
        let state = context.store.state();
        let name = |id| state.node(id).map(|node| node.name.clone());
        Self {
            node: name(context.me).unwrap_or_default(),
            leader: leader.and_then(name),
            groups: state
                .groups()
                .map(|g| (g.name.clone(), (g.owner.and_then(name), g.epoch.0)))
                .collect(),
            ineligible: context.eligibility.refusal(),
        }
    }

    /// Returns the events since `before`. Several changes in between yield only the last; the epoch shows how many
    /// there were.
    pub fn since(&self, before: &Self) -> Vec<LiveFrame> {
        let mut events = Vec::new();
        if self.leader != before.leader {
            events.push(ClusterEvent::LeaderChanged { leader: self.leader.clone() });
        }
        for (group, now) in &self.groups {
            if before.groups.get(group) != Some(now) {
                let (owner, epoch) = now.clone();
                events.push(ClusterEvent::RoleChanged { group: group.clone(), owner, epoch });
            }
        }
        if self.ineligible != before.ineligible {
            events.push(ClusterEvent::HealthChanged {
                node: self.node.clone(),
                healthy: self.ineligible.is_none(),
                reason: self.ineligible.clone(),
            });
        }
        events.into_iter().map(Into::into).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(leader: &str, owner: &str, epoch: u64, ineligible: Option<&str>) -> View {
        View {
            node: "n1".into(),
            leader: Some(leader.into()),
            groups: [("south".to_owned(), (Some(owner.to_owned()), epoch))].into(),
            ineligible: ineligible.map(str::to_owned),
        }
    }

    #[test]
    fn each_change_yields_one_event() {
        let before = view("n3", "n1", 4, None);
        let events_since = |now: View| {
            let frames = now.since(&before);
            let text = frames.iter().map(|frame| serde_json::to_string(frame).unwrap());
            text.collect::<Vec<_>>()
        };
        assert_eq!(events_since(view("n3", "n1", 4, None)), [] as [&str; 0]);
        let moved = r#"{"channel":"cluster","event":{"type":"role_changed","group":"south","owner":"n2","epoch":5}}"#;
        assert_eq!(events_since(view("n3", "n2", 5, None)), [moved]);
        let unhealthy = r#"{"channel":"cluster","event":{"type":"health_changed","node":"n1","healthy":false,"reason":"slow"}}"#;
        let leads = r#"{"channel":"cluster","event":{"type":"leader_changed","leader":"n2"}}"#;
        assert_eq!(events_since(view("n2", "n1", 4, Some("slow"))), [leads, unhealthy]);
    }
}
