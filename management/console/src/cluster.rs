//! Cluster page: active and standby nodes of each group, Raft members, and recent failovers.

mod backup;
pub(crate) mod takeovers;

use crate::client::{Console, RequestError, User};
use crate::layout::{Layout, html, redirect, with_error_status};
use crate::text;
use crate::verdict::{Verdict, verdict};
use api::Permission;
use api::types::cluster_path::PathStatus;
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

/// Number of failovers shown, planned ones included.
const TAKEOVERS_SHOWN: usize = 10;

/// Table row for a data node of a group.
struct GroupNode {
    node: String,
    is_owner: bool,
    role: &'static str,
    class: &'static str,
    ready: String,
    lag: String,
    /// The reason why the group cannot fail over to this node.
    disabled_reason: Option<String>,
}

struct Group {
    name: String,
    state: String,
    class: &'static str,
    /// Other routers that use the group's VRID.
    vrid_conflicts: String,
    nodes: Vec<GroupNode>,
}

struct Member {
    id: NodeId,
    name: String,
    role: &'static str,
    state: String,
    class: &'static str,
    lag: String,
    drained: bool,
    is_leader: bool,
    paths: Vec<PathStatus>,
}

#[derive(Template)]
#[template(path = "cluster.html")]
struct Page {
    layout: Layout,
    verdict: Verdict,
    error: Option<String>,
    groups: Vec<Group>,
    members: Vec<Member>,
    has_paths: bool,
    /// Summary of the last failover.
    last: Option<String>,
    takeovers: Vec<Takeover>,
    is_moving: bool,
    /// Set if the role may not change the cluster.
    denied: Option<String>,
    /// Set if the role may not create a backup.
    backup_denied: Option<String>,
}

fn lag(entries: Option<u64>) -> String {
    match entries {
        Some(0) => "none".to_owned(),
        Some(entries) => text::plural(entries, "change"),
        None => "unknown".to_owned(),
    }
}

fn group_node(group: &GroupStatus, node: &GroupNodeStatus, denied: Option<&String>) -> GroupNode {
    let is_owner = group.owner.as_ref() == Some(&node.name);
    let (role, class) = match (is_owner, node.fence) {
        (true, Some(Fence::Open)) => ("Active", "good"),
        (true, Some(Fence::Shut)) => ("Active, but fenced (not forwarding)", "bad"),
        (false, Some(Fence::Open)) => ("Forwarding, but not the active node", "bad"),
        (false, Some(Fence::Shut)) => ("Standby", ""),
        (_, None) => ("Unreachable", "bad"),
    };
    let disabled_reason = match &node.reason {
        Some(reason) => Some(reason.clone()),
        None if node.eligible => None,
        None => Some("not ready".to_owned()),
    };
    let ready = match (&disabled_reason, is_owner) {
        (None, true) => "already active".to_owned(),
        (None, false) => "yes".to_owned(),
        (Some(why), _) => format!("no: {why}"),
    };
    let missing = node.programmed_revision.map(|has| group.revision.0.saturating_sub(has.0));
    GroupNode {
        node: node.name.clone(),
        is_owner,
        role,
        class,
        ready,
        lag: lag(missing),
        disabled_reason: denied.cloned().or(disabled_reason),
    }
}

fn group(group: &GroupStatus, denied: Option<&String>) -> Group {
    let sessions = group.sessions.total();
    let sessions = text::plural(sessions, "session");
    let (state, class) = match (&group.owner, group.fence) {
        (Some(owner), Some(Fence::Open)) => (format!("active on {owner}, {sessions}"), "good"),
        (Some(owner), _) => (format!("assigned to {owner}, but not forwarding, {sessions}"), "bad"),
        (None, _) => ("no active node yet".to_owned(), "bad"),
    };
    let vrid_conflicts: Vec<_> = group.strangers.iter().map(ToString::to_string).collect();
    Group {
        name: group.name.clone(),
        state,
        class,
        vrid_conflicts: vrid_conflicts.join(", "),
        nodes: group.nodes.iter().map(|node| group_node(group, node, denied)).collect(),
    }
}

fn member(node: &NodeStatus) -> Member {
    let is_leader = node.raft_state == RaftState::Leader;
    let (state, class) = match (node.reachable, is_leader, node.voter) {
        (false, _, _) => ("Unreachable", "bad"),
        (true, _, _) if node.store_failure.is_some() => ("Store failed", "bad"),
        (true, true, _) => ("Leader", "good"),
        (true, false, true) => ("Follower", "good"),
        (true, false, false) => ("Learner (no vote yet)", "warn"),
    };
    let state = if node.drained { format!("{state}, drained") } else { state.to_owned() };
    Member {
        id: node.id,
        name: node.name.clone(),
        role: match node.role {
            NodeRole::Data => "Data node",
            NodeRole::Witness => "Witness",
        },
        state,
        class: if node.drained && node.reachable { "warn" } else { class },
        lag: lag(node.lag),
        drained: node.drained,
        is_leader,
        paths: node.paths.clone(),
    }
}

/// Whether the node of this name is drained.
fn is_drained(status: &ClusterStatus, name: &str) -> bool {
    status.nodes.iter().any(|node| node.drained && node.name == name)
}

/// Returns the groups that are about to leave a drained node, because another node is eligible.
fn leaving(status: &ClusterStatus) -> impl Iterator<Item = &GroupStatus> {
    status.groups.iter().filter(move |group| {
        let has_successor =
            group.nodes.iter().any(|node| node.eligible && !is_drained(status, &node.name));
        let is_owner_drained = group.owner.as_ref().is_some_and(|owner| is_drained(status, owner));
        has_successor && is_owner_drained
    })
}

/// Query parameters that identify the action just completed, for the success message.
#[derive(Default, Deserialize)]
struct Completed {
    /// The group that failed over; `ms` is the time it took.
    moved: Option<String>,
    ms: Option<u64>,
    /// The member that was drained or undrained.
    member: Option<u64>,
    /// Set if leadership was transferred.
    led: Option<u8>,
}

impl Completed {
    /// Builds the success message from the current cluster state, so that a forged URL cannot show a false one.
    fn message(&self, status: &ClusterStatus) -> Option<String> {
        if let Some(name) = &self.moved {
            let group = status.groups.iter().find(|group| group.name == *name)?;
            let took = self.ms.map(|ms| format!(" The failover took {ms} ms.")).unwrap_or_default();
            return Some(format!("{} is now active for {name}.{took}", group.owner.as_ref()?));
        }
        if let Some(id) = self.member {
            let node = status.nodes.iter().find(|node| node.id.0 == id)?;
            let active_for = status.groups.iter().filter(|g| g.owner.as_ref() == Some(&node.name));
            let active_for: Vec<_> = active_for.map(|group| group.name.as_str()).collect();
            return Some(match (node.drained, active_for.is_empty()) {
                (false, _) => format!("{} is undrained.", node.name),
                (true, true) => {
                    format!("{} is drained and has no active groups: you can stop it.", node.name)
                }
                (true, false) => {
                    format!(
                        "{} is draining, but still active for {}.",
                        node.name,
                        active_for.join(", ")
                    )
                }
            });
        }
        if self.led.is_some() {
            return Some(format!("{} is now the leader.", status.leader.as_ref()?));
        }
        None
    }
}

async fn page(user: &User, done: &Completed, error: Option<String>) -> Result<Page, RequestError> {
    let (status, takeovers, mut layout) = tokio::join!(
        user.get::<ClusterStatus>("/api/v1/cluster"),
        takeovers(user),
        Layout::of(user, "/cluster", "Cluster"),
    );
    let status = status?;
    let mut takeovers = takeovers?;
    layout.done = done.message(&status);
    let last = last(&takeovers, layout.clock.now);
    takeovers.truncate(TAKEOVERS_SHOWN);
    let denied = user.missing_permission(Permission::ClusterWrite);
    Ok(Page {
        verdict: verdict(&status),
        error,
        groups: status.groups.iter().map(|one| group(one, denied.as_ref())).collect(),
        members: status.nodes.iter().map(member).collect(),
        has_paths: status.nodes.iter().any(|node| !node.paths.is_empty()),
        last,
        takeovers,
        is_moving: leaving(&status).next().is_some(),
        denied,
        backup_denied: user.missing_permission(Permission::HaManage),
        layout,
    })
}

async fn show(user: User, Query(done): Query<Completed>) -> Result<Response, RequestError> {
    let page = page(&user, &done, None).await?;
    let mut response = html(&page);
    if page.is_moving {
        response.headers_mut().insert("refresh", HeaderValue::from_static("2"));
    }
    Ok(response)
}

/// Redirects on success; otherwise renders the page with the error.
async fn after(
    user: &User,
    what: &str,
    done: Result<String, RequestError>,
) -> Result<Response, RequestError> {
    match done {
        Ok(query) => Ok(redirect(&format!("/cluster?{query}"))),
        Err(refused) => {
            let error = Some(format!("{what}: {refused}"));
            Ok(with_error_status(&refused, &page(user, &Completed::default(), error).await?))
        }
    }
}

#[derive(Deserialize)]
struct Move {
    group: String,
    to: String,
}

async fn move_group(
    user: User,
    Form(Move { group, to }): Form<Move>,
) -> Result<Response, RequestError> {
    let name = text::url_encode(&group);
    let path = format!("/api/v1/groups/{name}/failover");
    let what = format!("Failover of {group} to {to}");
    let request = FailoverRequest { to: Some(to), force: false };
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
) -> Result<Response, RequestError> {
    let path = format!("/api/v1/cluster/members/{member}/drain");
    let sent = user
        .send::<Drained>(Method::PUT, &path, Some(&DrainRequest { drained, force: false }))
        .await;
    after(&user, "Drain", sent.map(|_| format!("member={member}"))).await
}

async fn transfer_leadership(user: User) -> Result<Response, RequestError> {
    let path = "/api/v1/cluster/leader";
    let sent = user.send::<LeaderMoved>(Method::POST, path, None::<&()>).await;
    after(&user, "Leadership transfer", sent.map(|_| "led=1".to_owned())).await
}

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/cluster", get(show))
        .route("/cluster/move", post(move_group))
        .route("/cluster/maintenance", post(drain))
        .route("/cluster/lead", post(transfer_leadership))
        .merge(backup::routes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// Returns a cluster in which `n1` is active for `south`. `standby` is the reason why `n2` is ineligible, if it is.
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
    fn an_ineligible_node_shows_the_reason_and_a_disabled_button() {
        let status = status(false, Some("its link is down"));
        let south = group(&status.groups[0], None);
        assert_eq!(south.state, "active on n1, 1 session");
        let [owner, standby] = &south.nodes[..] else { panic!("two data nodes") };
        assert_eq!((owner.role, owner.is_owner), ("Active", true));
        assert_eq!((&*standby.ready, &*standby.lag), ("no: its link is down", "2 changes"));
        assert_eq!(standby.disabled_reason.as_deref(), Some("its link is down"));
        let missing_permission = "no permission".to_owned();
        assert_eq!(
            group(&status.groups[0], Some(&missing_permission)).nodes[1].disabled_reason,
            Some(missing_permission)
        );
    }

    #[test]
    fn a_drained_node_may_be_stopped_once_it_has_no_active_groups() {
        let done = Completed { member: Some(1), ..Completed::default() };
        let message = |status: &ClusterStatus| done.message(status).unwrap();
        let mut moving = status(true, None);
        assert_eq!(leaving(&moving).count(), 1);
        assert_eq!(message(&moving), "n1 is draining, but still active for south.");
        assert_eq!(leaving(&status(true, Some("behind"))).count(), 0, "no node is eligible");
        moving.groups[0].owner = Some("n2".to_owned());
        assert_eq!(leaving(&moving).count(), 0);
        assert!(message(&moving).ends_with("you can stop it."));
        assert_eq!(message(&status(false, None)), "n1 is undrained.");
        let forged = Completed { moved: Some("north".to_owned()), ..Completed::default() };
        assert_eq!(forged.message(&moving), None);
    }
}
