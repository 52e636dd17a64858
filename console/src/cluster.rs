//! Who serves which group, who could take over and what it lacks, and what the last takeovers cost.

mod backup;
pub(crate) mod takeovers;

use crate::client::{Console, Refused, User};
use crate::layout::{Frame, again, go_to, html};
use crate::text;
use crate::verdict::{Verdict, verdict};
use api::Permission;
use api::types::operations::{DrainRequest, Drained, LeaderMoved};
use api::types::past::Takeover;
use api::types::{
    ClusterStatus, FailoverRequest, FailoverResponse, GroupNodeStatus, GroupStatus, NodeStatus,
    RaftState,
};
use askama::Template;
use axum::extract::Query;
use axum::http::{HeaderValue, Method};
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};
use model::{Fence, NodeId, NodeRole};
use serde::Deserialize;
use takeovers::{last, takeovers};

/// Takeovers and planned moves on the page.
const TAKEOVERS: usize = 10;

/// A data node in the table of a group.
struct Place {
    node: String,
    is_owner: bool,
    traffic: &'static str,
    class: &'static str,
    ready: String,
    behind: String,
    /// Why the group cannot be moved here.
    why_not: Option<String>,
}

struct Group {
    name: String,
    served: String,
    class: &'static str,
    /// Other routers with its router id.
    strangers: String,
    places: Vec<Place>,
}

struct Member {
    id: NodeId,
    name: String,
    role: &'static str,
    state: String,
    class: &'static str,
    behind: String,
    drained: bool,
    leads: bool,
}

#[derive(Template)]
#[template(path = "cluster.html")]
struct Page {
    frame: Frame,
    verdict: Verdict,
    wrong: Option<String>,
    groups: Vec<Group>,
    members: Vec<Member>,
    /// What the last one cost.
    last: Option<String>,
    takeovers: Vec<Takeover>,
    is_moving: bool,
    /// Why the role may not move anything.
    keeps: Option<String>,
    /// Why it may not make a backup.
    no_backup: Option<String>,
}

fn behind(entries: Option<u64>) -> String {
    match entries {
        Some(0) => "nothing".to_owned(),
        Some(entries) => text::things(entries, "change"),
        None => "unknown".to_owned(),
    }
}

fn place(group: &GroupStatus, node: &GroupNodeStatus, keeps: Option<&String>) -> Place {
    let is_owner = group.owner.as_ref() == Some(&node.name);
    let (traffic, class) = match (is_owner, node.fence) {
        (true, Some(Fence::Open)) => ("serves it", "good"),
        (true, Some(Fence::Shut)) => ("owns it, but forwards nothing", "bad"),
        (false, Some(Fence::Open)) => ("forwards, though it is not the owner", "bad"),
        (false, Some(Fence::Shut)) => ("stands by", ""),
        (_, None) => ("does not answer", "bad"),
    };
    let why_not = node.reason.clone().or_else(|| (!node.eligible).then(|| "not ready".to_owned()));
    let ready = match (&why_not, is_owner) {
        (None, true) => "is the owner".to_owned(),
        (None, false) => "yes".to_owned(),
        (Some(why), _) => format!("no: {why}"),
    };
    let missing = node.programmed_revision.map(|has| group.revision.0.saturating_sub(has.0));
    Place {
        node: node.name.clone(),
        is_owner,
        traffic,
        class,
        ready,
        behind: behind(missing),
        why_not: keeps.cloned().or(why_not),
    }
}

fn group(group: &GroupStatus, keeps: Option<&String>) -> Group {
    let sessions = group.sessions.pppoe + group.sessions.dhcp + group.sessions.statics;
    let sessions = text::things(sessions, "session");
    let (served, class) = match (&group.owner, group.fence) {
        (Some(owner), Some(Fence::Open)) => (format!("{owner} serves {sessions}"), "good"),
        (Some(owner), _) => (format!("{owner} should serve {sessions}, but does not"), "bad"),
        (None, _) => ("no node has it yet".to_owned(), "bad"),
    };
    let strangers: Vec<_> = group.strangers.iter().map(ToString::to_string).collect();
    Group {
        name: group.name.clone(),
        served,
        class,
        strangers: strangers.join(", "),
        places: group.nodes.iter().map(|node| place(group, node, keeps)).collect(),
    }
}

fn member(node: &NodeStatus) -> Member {
    let leads = node.raft_state == RaftState::Leader;
    let (state, class) = match (node.reachable, leads, node.voter) {
        (false, _, _) => ("does not answer", "bad"),
        (true, true, _) => ("leads", "good"),
        (true, false, true) => ("votes", "good"),
        (true, false, false) => ("copies the data, has no vote yet", "warn"),
    };
    let state = if node.drained { format!("{state}; in maintenance") } else { state.to_owned() };
    Member {
        id: node.id,
        name: node.name.clone(),
        role: match node.role {
            NodeRole::Data => "serves subscribers",
            NodeRole::Witness => "only votes",
        },
        state,
        class: if node.drained && node.reachable { "warn" } else { class },
        behind: behind(node.lag),
        drained: node.drained,
        leads,
    }
}

/// Groups that leave a node in maintenance, because another one can take them.
fn leaving(status: &ClusterStatus) -> impl Iterator<Item = &GroupStatus> {
    let is_drained = |name: &String| status.nodes.iter().any(|n| n.drained && n.name == *name);
    status.groups.iter().filter(move |group| {
        let can_go = group.nodes.iter().any(|n| n.eligible && !is_drained(&n.name));
        can_go && group.owner.as_ref().is_some_and(is_drained)
    })
}

/// What was done just now, for the page that follows.
#[derive(Default, Deserialize)]
struct Done {
    /// A group that was moved, and how long that took.
    moved: Option<String>,
    ms: Option<u64>,
    /// A member whose maintenance began or ended.
    member: Option<u64>,
    /// The lead was handed on.
    led: Option<u8>,
}

impl Done {
    /// It in words, as the cluster is now: an address that somebody made up cannot tell tales.
    fn words(&self, status: &ClusterStatus) -> Option<String> {
        if let Some(name) = &self.moved {
            let group = status.groups.iter().find(|group| group.name == *name)?;
            let took = self.ms.map(|ms| format!(" The move took {ms} ms.")).unwrap_or_default();
            return Some(format!("{} serves {name} now.{took}", group.owner.as_ref()?));
        }
        if let Some(id) = self.member {
            let node = status.nodes.iter().find(|node| node.id.0 == id)?;
            let owns = status.groups.iter().filter(|g| g.owner.as_ref() == Some(&node.name));
            let owns: Vec<_> = owns.map(|group| group.name.as_str()).collect();
            return Some(match (node.drained, owns.is_empty()) {
                (false, _) => format!("The maintenance of {} has ended.", node.name),
                (true, true) => {
                    format!("{} is in maintenance and serves nobody: you can stop it.", node.name)
                }
                (true, false) => {
                    format!(
                        "{} is in maintenance, but still serves {}.",
                        node.name,
                        owns.join(", ")
                    )
                }
            });
        }
        self.led?;
        Some(format!("{} leads now.", status.leader.as_ref()?))
    }
}

async fn page(user: &User, done: &Done, wrong: Option<String>) -> Result<Page, Refused> {
    let (status, takeovers, frame) = tokio::join!(
        user.get::<ClusterStatus>("/api/v1/cluster"),
        takeovers(user),
        Frame::of(user, "/cluster", "Cluster"),
    );
    let (status, mut takeovers, mut frame) = (status?, takeovers?, frame);
    frame.done = done.words(&status);
    let last = last(&takeovers, frame.clock.now);
    takeovers.truncate(TAKEOVERS);
    let keeps = user.lacks(Permission::ClusterWrite);
    Ok(Page {
        verdict: verdict(&status),
        wrong,
        groups: status.groups.iter().map(|one| group(one, keeps.as_ref())).collect(),
        members: status.nodes.iter().map(member).collect(),
        last,
        takeovers,
        is_moving: leaving(&status).next().is_some(),
        keeps,
        no_backup: user.lacks(Permission::HaManage),
        frame,
    })
}

async fn show(user: User, Query(done): Query<Done>) -> Result<Response, Refused> {
    let page = page(&user, &done, None).await?;
    let mut response = html(&page);
    if page.is_moving {
        response.headers_mut().insert("refresh", HeaderValue::from_static("2"));
    }
    Ok(response)
}

/// The page after something was done, or with the reason why it was not.
async fn after(
    user: &User,
    what: &str,
    done: Result<String, Refused>,
) -> Result<Response, Refused> {
    match done {
        Ok(query) => Ok(go_to(&format!("/cluster?{query}"))),
        Err(refused) => {
            let wrong = Some(format!("{what}: {refused}"));
            Ok(again(&refused, &page(user, &Done::default(), wrong).await?))
        }
    }
}

#[derive(Deserialize)]
struct Move {
    group: String,
    to: String,
}

async fn move_group(user: User, Form(Move { group, to }): Form<Move>) -> Result<Response, Refused> {
    let name = text::encoded(&group);
    let path = format!("/api/v1/groups/{name}/failover");
    let what = format!("Moving {group} to {to}");
    let request = FailoverRequest { to: Some(to) };
    let moved = user.send::<FailoverResponse>(Method::POST, &path, Some(&request)).await;
    after(&user, &what, moved.map(|moved| format!("moved={name}&ms={}", moved.took_ms))).await
}

#[derive(Deserialize)]
struct Drain {
    member: u64,
    drained: bool,
}

async fn drain(
    user: User,
    Form(Drain { member, drained }): Form<Drain>,
) -> Result<Response, Refused> {
    let path = format!("/api/v1/cluster/members/{member}/drain");
    let sent = user.send::<Drained>(Method::PUT, &path, Some(&DrainRequest { drained })).await;
    after(&user, "Maintenance", sent.map(|_| format!("member={member}"))).await
}

async fn hand_on(user: User) -> Result<Response, Refused> {
    let path = "/api/v1/cluster/leader";
    let sent = user.send::<LeaderMoved>(Method::POST, path, None::<&()>).await;
    after(&user, "Handing on the lead", sent.map(|_| "led=1".to_owned())).await
}

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/cluster", get(show))
        .route("/cluster/move", post(move_group))
        .route("/cluster/maintenance", post(drain))
        .route("/cluster/lead", post(hand_on))
        .merge(backup::routes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// `n1` owns `south`, and `n2` may stand by.
    fn status(drained: bool, standby: Option<&str>) -> ClusterStatus {
        let node = |id: u64, name: &str, drained: bool| -> Value {
            json!({
                "id": id, "name": name, "role": "data", "api_addr": "192.0.2.1:8443", "raft_state": "follower",
                "voter": true, "reachable": true, "applied": 9, "lag": 0, "drained": drained
            })
        };
        let status = json!({
            "cluster_id": "c", "leader": "n2", "term": 1, "revision": 9,
            "nodes": [node(1, "n1", drained), node(2, "n2", false)],
            "groups": [{
                "id": 1, "name": "south", "vrid": 51, "virtual_mac": "00:00:5e:00:01:33", "owner": "n1", "epoch": 3,
                "fence": "open", "revision": 9, "sessions": { "pppoe": 1, "dhcp": 0 },
                "nodes": [
                    { "name": "n1", "programmed_revision": 9, "eligible": !drained, "reason": null, "fence": "open" },
                    { "name": "n2", "programmed_revision": 7, "eligible": standby.is_none(), "reason": standby, "fence": "shut" }
                ]
            }]
        });
        serde_json::from_value(status).unwrap()
    }

    #[test]
    fn a_node_that_cannot_take_over_says_why_and_has_no_button_to_press() {
        let status = status(false, Some("its link is down"));
        let south = group(&status.groups[0], None);
        assert_eq!(south.served, "n1 serves 1 session");
        let [owner, standby] = &south.places[..] else { panic!("two data nodes") };
        assert_eq!((owner.traffic, owner.is_owner), ("serves it", true));
        assert_eq!((&*standby.ready, &*standby.behind), ("no: its link is down", "2 changes"));
        assert_eq!(standby.why_not.as_deref(), Some("its link is down"));
        let lacks = "no permission".to_owned();
        assert_eq!(group(&status.groups[0], Some(&lacks)).places[1].why_not, Some(lacks));
    }

    #[test]
    fn a_node_in_maintenance_may_be_stopped_once_it_serves_nobody() {
        let done = Done { member: Some(1), ..Done::default() };
        let words = |status: &ClusterStatus| done.words(status).unwrap();
        let mut moving = status(true, None);
        assert_eq!(leaving(&moving).count(), 1);
        assert_eq!(words(&moving), "n1 is in maintenance, but still serves south.");
        assert_eq!(leaving(&status(true, Some("behind"))).count(), 0, "nobody can take it");
        moving.groups[0].owner = Some("n2".to_owned());
        assert_eq!(leaving(&moving).count(), 0);
        assert!(words(&moving).ends_with("you can stop it."));
        assert_eq!(words(&status(false, None)), "The maintenance of n1 has ended.");
        let made_up = Done { moved: Some("north".to_owned()), ..Done::default() };
        assert_eq!(made_up.words(&moving), None);
    }
}
