//! Conversion of the replicated state to API types.

mod limits;
mod search;
pub(crate) mod terms;

pub use limits::limit_members;

use crate::subscribers::limits::of_session;
use api::types::{
    self, AuthorisationInfo, ClusterStatus, GroupHold, GroupNodeStatus, GroupStatus, Ipv6Info,
    NatBlockInfo, NodeStatus, RaftState, SessionCounts, SessionType, SubscriberDetail,
    SubscriberOrder, SubscriberQuery, SubscriberSummary, SubscriberTotals, TypeFilter,
};
use context::peer::Status;
use context::verdict::{Candidate, Move, Obstacle, Purpose};
use dataplane::Counters;
use futures::FutureExt as _;
use gateway::member::Member;
use model::{
    AgentIds, Authorisation, DownAndUp, Fence, Group, Line, NodeId, NodeRole, Revision, Session,
    SessionIpv6, SessionKind, UnixMs,
};
use raft_store::{Role, State, Store};
use search::SearchTerm;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use subscribers::forwarding_status::ForwardingStatus;

/// The time that a failover waits for a kernel, plus the age of a node's status.
const KERNEL_LAG_MAX_MS: u64 = 1_500;
/// Longer than the heartbeat interval of every timer profile.
const CONFIRMED_WITHIN: std::time::Duration = std::time::Duration::from_secs(1);

type Statuses = BTreeMap<NodeId, Status>;

/// Returns whether a session has this name in some spelling.
fn has_name(state: &State, session: &Session, name: &str) -> bool {
    session.names().any(|own| state.is_same_user(own, name))
}

/// Returns whether a session passes the filters of `query`, except for its addresses. `term` is its parsed search text.
fn matches_query(
    state: &State,
    session: &Arc<Session>,
    query: &SubscriberQuery,
    term: Option<&SearchTerm>,
) -> bool {
    query.service.is_none_or(|kind| SessionType::from(kind) == SessionType::from(&session.kind))
        && query.username.as_ref().is_none_or(|name| has_name(state, session, name))
        && query.mac.is_none_or(|mac| session.attachment.mac == mac)
        && query.after.is_none_or(|after| session.id > after)
        && (!query.unserved || state.group(session.group).is_some_and(|g| g.has_given_up(session)))
        && term.is_none_or(|term| term.matches(state, session))
}

/// Returns the page of `found` that `query` selects, in its order.
fn page<'a>(
    found: impl Iterator<Item = &'a Arc<Session>>,
    query: &SubscriberQuery,
    member: &Member,
) -> Vec<&'a Arc<Session>> {
    let limit = usize::try_from(query.limit()).unwrap_or(usize::MAX);
    let Some(order) = query.order else { return found.take(limit).collect() };
    let mut all: Vec<_> = found.collect();
    sort(&mut all, order, member);
    if query.reverse {
        all.reverse();
    }
    all.into_iter().skip(query.offset.unwrap_or(0)).take(limit).collect()
}

/// Returns the sessions that match `query`.
pub fn subscribers(
    state: &State,
    member: &Member,
    query: &SubscriberQuery,
) -> Vec<SubscriberSummary> {
    let term = query.search.as_deref().map(|text| SearchTerm::parse(text, query.partial));
    let matches = |s: &&Arc<Session>| matches_query(state, s, query, term.as_ref());
    // An address has one holder, which an index finds.
    if query.ip.is_some() || query.ipv6.is_some() {
        let by_ipv4 = query.ip.and_then(|address| state.session_by_address(address));
        let by_ipv6 = query.ipv6.and_then(|address| state.session_by_ipv6(address));
        let one = match (query.ip, query.ipv6) {
            (Some(_), Some(_)) => by_ipv4.filter(|s| by_ipv6.is_some_and(|other| other.id == s.id)),
            _ => by_ipv4.or(by_ipv6),
        };
        return one.filter(matches).map(|s| summary(state, member, s)).into_iter().collect();
    }
    // The index of names covers only PPP sessions.
    let is_ppp = matches!(query.service, Some(TypeFilter::Pppoe | TypeFilter::L2tp));
    let sessions = match &query.username {
        Some(name) if is_ppp => {
            let named = state.pppoe_in_any_spelling(name).into_iter();
            page(named.filter_map(|id| state.session(id)).filter(matches), query, member)
        }
        Some(_) | None => page(state.sessions_after(query.after).filter(matches), query, member),
    };
    sessions.into_iter().map(|s| summary(state, member, s)).collect()
}

fn highest_first(sessions: &mut [&Arc<Session>], key: impl Fn(&Session) -> u64) {
    sessions.sort_by_cached_key(|session| Reverse(key(session)));
}

fn sort(sessions: &mut [&Arc<Session>], order: SubscriberOrder, member: &Member) {
    match order {
        SubscriberOrder::Rate => highest_first(sessions, |s| {
            let DownAndUp { down, up } = member.line_history.rate(s.id);
            down.saturating_add(up)
        }),
        SubscriberOrder::Download => {
            highest_first(sessions, |s| member.traffic.known(s.id).bytes_down);
        }
        SubscriberOrder::Upload => highest_first(sessions, |s| member.traffic.known(s.id).bytes_up),
        SubscriberOrder::Since => highest_first(sessions, |s| s.started_at.0),
        SubscriberOrder::Username => {
            sessions.sort_by(|a, b| {
                account(a).unwrap_or(&a.username).cmp(account(b).unwrap_or(&b.username))
            });
        }
        SubscriberOrder::Address => sessions.sort_by_key(|s| s.address),
    }
}

/// Returns the session counts of all groups, by type.
pub fn totals(state: &State) -> SubscriberTotals {
    let mut totals = SubscriberTotals { total: 0, pppoe: 0, l2tp: 0, dhcp: 0, statics: 0 };
    for group in state.groups() {
        let model::SessionCounts { pppoe, l2tp, dhcp, statics } = state.session_counts(group.id);
        totals.pppoe += pppoe;
        totals.l2tp += l2tp;
        totals.dhcp += dhcp;
        totals.statics += statics;
        totals.total += pppoe + l2tp + dhcp + statics;
    }
    totals
}

/// Returns the API's name for an access line.
pub fn interface(line: Line) -> String {
    line.to_string()
}

pub(crate) fn state_name(s: &Session) -> &'static str {
    match s.kind {
        SessionKind::Dhcp(_) | SessionKind::Static(_) if !s.kind.is_allowed() => "disallowed",
        SessionKind::Static(_) if !s.attachment.is_known() => "unseen",
        _ if s.effective.restriction.is_some() => "restricted",
        SessionKind::Ppp(_) | SessionKind::Dhcp(_) | SessionKind::Static(_) => "active",
    }
}

/// Returns the name by which billing knows an IPoE host, such as its circuit ID, unless that is the session's username.
fn account(s: &Session) -> Option<&str> {
    let is_ppp = matches!(s.kind, SessionKind::Ppp(_));
    if is_ppp || s.account() == s.username { None } else { Some(s.account()) }
}

fn summary(state: &State, member: &Member, s: &Session) -> SubscriberSummary {
    let counters = member.traffic.known(s.id);
    let DownAndUp { down: bps_out, up: bps_in } = member.line_history.rate(s.id);
    SubscriberSummary {
        id: s.id,
        session_type: SessionType::from(&s.kind),
        username: s.username.clone(),
        account: account(s).map(str::to_owned),
        ip_address: s.address,
        mac_address: s.attachment.mac,
        interface: s.line_name(),
        group: state.group_name(s.group),
        rate_down: s.effective.rate.down_bps,
        rate_up: s.effective.rate.up_bps,
        state: state_name(s).into(),
        started_at: s.started_at.as_secs(),
        bytes_in: counters.bytes_up,
        bytes_out: counters.bytes_down,
        bps_in,
        bps_out,
        full_name: state.customer_of(s).and_then(|customer| non_empty(customer.full_name.clone())),
        plan: s.effective.plan.clone(),
        restricted: s.effective.restriction.map(|why| why.label().to_owned()),
    }
}

fn non_empty(text: String) -> Option<String> {
    if text.is_empty() { None } else { Some(text) }
}

/// Returns the details of a session.
pub fn subscriber(
    state: &State,
    s: &Session,
    counters: Counters,
    serving: ForwardingStatus,
    quality: Option<api::types::quality::LineQuality>,
) -> SubscriberDetail {
    let AgentIds { circuit_id, remote_id, .. } = s.agent_ids();
    let (sid, lease, hostname) = match &s.kind {
        SessionKind::Ppp(_) => (s.kind.pppoe_sid(), None, None),
        SessionKind::Dhcp(d) => (None, Some(d.expires_at.as_secs()), Some(d.hostname.clone())),
        SessionKind::Static(_) => (None, None, None),
    };
    let owner = state.group(s.group).and_then(|g| g.owner).and_then(|n| state.node(n));
    SubscriberDetail {
        id: s.id,
        session_type: SessionType::from(&s.kind),
        state: state_name(s).into(),
        username: s.username.clone(),
        mac_address: s.attachment.mac,
        ip_address: s.address,
        gateway: state.pool(&s.pool).map(|p| p.gateway),
        access_interface: s.line_name(),
        // Sessions are map entries, not net devices.
        ppp_interface: None,
        rate_down_bps: s.effective.rate.down_bps,
        rate_up_bps: s.effective.rate.up_bps,
        shaper: serving.shaper,
        overhead_profile: serving.overhead,
        forwarding: serving.forwarding,
        refused_packets: serving.refused,
        flow_limit_packets: serving.flow_limit.unwrap_or(0),
        tunnel_conflict_packets: serving.tunnel_conflicts.unwrap_or(0),
        vrf_steered: false,
        acct_session_id: s.accounting_id(),
        started_at: s.started_at.as_secs(),
        bytes_in: counters.bytes_up,
        bytes_out: counters.bytes_down,
        packets_in: counters.packets_up,
        packets_out: counters.packets_down,
        dropped_in: counters.dropped_up,
        dropped_out: counters.dropped_down,
        group: state.group_name(s.group),
        node: owner.map(|n| n.name.clone()),
        pool: s.pool.clone(),
        vlan_outer: s.attachment.vlans.outer,
        plan: s.effective.plan.clone(),
        quality,
        shared_limit: of_session(
            state,
            s,
            serving.limited_by.map(DownAndUp::from).unwrap_or_default(),
        ),
        restricted: s.effective.restriction.map(|why| why.label().to_owned()),
        over_quota: s.marks.is_over_quota,
        sources: terms::sources(state, s),
        routes: s.routes().map(|network| network.to_string()).collect(),
        warnings: terms::warnings(state, s),
        vlan_inner: s.attachment.vlans.inner,
        pppoe_session_id: sid,
        l2tp: crate::subscribers::tunnels::call(state, s),
        lease_expires_at: lease,
        hostname,
        circuit_id: non_empty(circuit_id),
        remote_id: non_empty(remote_id),
        router_mac: Some(s.station().mac).filter(|mac| *mac != s.attachment.mac),
        nat: s.nat.map(NatBlockInfo::from),
        extra_blocks: s.extra_blocks.iter().map(|extra| extra.block.into()).collect(),
        authorisation: s.current_authorisation().map(|given| authorisation(s, &given)),
        ipv6: s.ipv6.as_deref().map(ipv6),
        created_revision: s.created,
        modified_revision: s.modified,
    }
}

fn authorisation(session: &Session, given: &Authorisation) -> AuthorisationInfo {
    let terms = &given.answer.terms;
    AuthorisationInfo {
        username: given.identity.username.clone(),
        accounted: given.identity.is_accounted,
        session_timeout_s: terms.session_timeout_s.filter(|s| *s < u32::MAX),
        timeout_at: terms::timeout_at(session).map(model::UnixMs::as_secs),
        volume: terms::volume(session),
        idle_timeout_s: terms.idle_timeout_s.filter(|s| *s < u32::MAX),
        interim_s: terms.interim_s,
        filters: terms.filters.clone(),
        routes: given
            .answer
            .routes
            .iter()
            .map(ToString::to_string)
            .chain(given.answer.routes_v6.iter().map(ToString::to_string))
            .collect(),
        services: terms.services.iter().map(|service| service.text.clone()).collect(),
    }
}

fn ipv6(ipv6: &SessionIpv6) -> Ipv6Info {
    Ipv6Info {
        link: ipv6.link,
        address: ipv6.address,
        delegated: ipv6.delegated,
        lease_expires_at: ipv6.lease.as_ref().map(|lease| lease.expires_at.as_secs()),
        link_local: ipv6.link_local(),
    }
}

/// Returns the cluster's members.
pub fn members(member: &Member) -> Vec<types::Member> {
    let state = member.context.store.state();
    let raft = member.context.store.status().borrow().clone();
    let votes = |id: NodeId| raft.membership.voters.iter().any(|set| set.contains(&id));
    state.nodes().map(|n| types::Member::from_node(n, votes(n.id))).collect()
}

/// Returns whether the node that Raft names as the leader has failed or is cut off. Raft keeps the last leader when no
/// successor can be elected.
fn is_leader_lost(member: &Member, raft: &raft_store::RaftStatus, statuses: &Statuses) -> bool {
    let Some(leader) = raft.leader else { return false };
    if has_store_failed(statuses, leader) {
        return true;
    }
    // Missing heartbeats say nothing if this node's own store has failed, since it then receives none.
    if !member.context.store.has_leader() && !has_store_failed(statuses, raft.node) {
        return true;
    }
    // Missing heartbeats are noticed only after ten election timeouts. So if no majority responds, a leader that is
    // missing or unconfirmed counts as lost at once.
    let has_majority =
        context::lease::membership(&raft.membership).has_quorum(|id| statuses.contains_key(&id));
    let is_confirmed = if leader == raft.node {
        raft.leads_within(CONFIRMED_WITHIN)
    } else {
        statuses.contains_key(&leader)
    };
    !has_majority && !is_confirmed
}

fn has_store_failed(statuses: &Statuses, node: NodeId) -> bool {
    statuses.get(&node).is_some_and(|status| status.store_failure.is_some())
}

/// Returns the cluster status, given the statuses of the nodes that responded.
pub fn cluster(member: &Member, statuses: &Statuses) -> ClusterStatus {
    let state = member.context.store.state();
    let mut raft = member.context.store.status().borrow().clone();
    if is_leader_lost(member, &raft, statuses) {
        raft.leader = None;
    }
    let applied = state.applied().0;
    let nodes = state
        .nodes()
        .map(|n| {
            let status = statuses.get(&n.id);
            let voter = raft.membership.voters.iter().any(|set| set.contains(&n.id));
            let store_failure = status.and_then(|s| s.store_failure.clone());
            let in_raft = status.is_some() && store_failure.is_none();
            NodeStatus {
                id: n.id,
                name: n.name.clone(),
                role: n.role,
                api_addr: n.api_addr,
                raft_state: raft_state(&raft, n.id, voter, in_raft),
                voter,
                reachable: status.is_some(),
                applied: status.map(|s| s.applied.0),
                lag: status.map(|s| applied.saturating_sub(s.applied.0)),
                drained: state.is_drained(n.id),
                octets_in: status.and_then(|s| s.bytes).map(|(received, _)| received),
                octets_out: status.and_then(|s| s.bytes).map(|(_, sent)| sent),
                store_failure,
                paths: status.map(|s| s.paths.clone()).unwrap_or_default(),
            }
        })
        .collect();
    let status = ClusterStatus {
        cluster_id: member.identity.cluster_id.clone(),
        leader: raft.leader.map(|id| state.node_name(id)),
        term: raft.term,
        revision: state.applied(),
        nodes,
        groups: state.groups().map(|g| group(member, &state, g, statuses)).collect(),
        problems: Vec::new(),
        acknowledged: Vec::new(),
    };
    let found = crate::monitoring::health::problems(&member.context, &status, statuses);
    let (acknowledged, problems) =
        found.into_iter().partition(api::types::problem::Problem::is_acknowledged);
    ClusterStatus { problems, acknowledged, ..status }
}

fn raft_state(raft: &raft_store::RaftStatus, id: NodeId, voter: bool, in_raft: bool) -> RaftState {
    if raft.leader == Some(id) {
        RaftState::Leader
    } else if !in_raft {
        RaftState::Unknown
    } else if id == raft.node && raft.role == Role::Candidate {
        RaftState::Candidate
    } else if voter {
        RaftState::Follower
    } else {
        RaftState::Learner
    }
}

/// Returns the state of a node's fence for a group.
fn fence(status: &Status, g: &Group) -> Fence {
    if status.open.contains_key(&g.id) { Fence::Open } else { Fence::Shut }
}

/// Returns whether a kernel has lacked a change for longer than a failover would wait for it.
fn is_kernel_behind(store: &Store, group: &Group, programmed: Revision) -> bool {
    if programmed >= group.revision {
        return false;
    }
    // On a busy cluster every kernel is a few entries behind, so the age of the first missing entry decides.
    let Ok(mut feed) = store.changes(programmed) else { return true };
    match feed.next().now_or_never() {
        Some(Ok(first)) => store.now().0.saturating_sub(first.at.0) > KERNEL_LAG_MAX_MS,
        Some(Err(_compacted)) => true,
        None => false,
    }
}

/// Returns a data node's report on itself for a group.
fn candidate(member: &Member, g: &Group, status: Option<&Status>) -> Candidate {
    let Some(status) = status else {
        return Candidate::unreachable("it does not respond".to_owned());
    };
    let mut candidate = status.candidate(g.id);
    if candidate.obstacle.is_none()
        && is_kernel_behind(&member.context.store, g, candidate.programmed)
    {
        candidate.obstacle = Some(Obstacle::KernelBehind.to_string());
    }
    candidate
}

/// Returns whether a node responds to this one, while all of the leader's paths to it are down.
fn is_cut_off_from_leader(member: &Member, node: &model::Node, statuses: &Statuses) -> bool {
    let leader = member.context.store.status().borrow().leader;
    let Some(of_leader) = leader.and_then(|leader| statuses.get(&leader)) else { return false };
    let paths = Vec::from_iter(of_leader.paths.iter().filter(|path| path.to == node.name));
    statuses.contains_key(&node.id) && !paths.is_empty() && paths.iter().all(|path| !path.up)
}

/// Returns a data node's status for a group.
fn group_node(
    member: &Member,
    state: &State,
    g: &Group,
    node: &model::Node,
    statuses: &Statuses,
) -> GroupNodeStatus {
    let status = statuses.get(&node.id);
    // The leader moves the groups, so it is not enough that this node reaches a standby.
    let own = if is_cut_off_from_leader(member, node, statuses) {
        Candidate {
            obstacle: Some("the leader does not reach it".to_owned()),
            ..Candidate::default()
        }
    } else {
        candidate(member, g, status)
    };
    // A standby is compared with the active node, whose place it would take.
    let active = match g.owner {
        Some(owner) if owner != node.id => {
            statuses.get(&owner).map(|status| status.candidate(g.id))
        }
        Some(_) | None => None,
    };
    let failover = Move { state, group: g.id, purpose: Purpose::Failover, active: active.as_ref() };
    let reason = failover.verdict(&own).reason().map(|reason| reason.to_string());

    let mut shortfall = None;
    let mut unserved_sessions = false;
    if let Some(connectivity) = &own.connectivity {
        let working = connectivity.working();
        unserved_sessions = state.ports_in_use(g.id).any(|port| !working.contains(&port));
        // A node without any working port serves no part of the group, and is not eligible.
        if !working.is_empty() {
            shortfall = connectivity.missing_ports(state, g.id);
        }
    }
    GroupNodeStatus {
        name: node.name.clone(),
        programmed_revision: status.and_then(|status| status.programmed),
        eligible: reason.is_none(),
        shortfall,
        unserved_sessions,
        reason,
        fence: status.map(|status| fence(status, g)),
    }
}

fn group(member: &Member, state: &State, g: &Group, statuses: &Statuses) -> GroupStatus {
    let nodes = state
        .nodes()
        .filter(|node| node.role == NodeRole::Data)
        .map(|node| group_node(member, state, g, node, statuses))
        .collect();
    // Without a quorum, an operator may have made another node active than the Raft log names.
    let forced =
        statuses.iter().find(|(_, s)| s.holds.contains_key(&g.id) && s.open.contains_key(&g.id));
    let owner = forced.map(|(id, _)| *id).or(g.owner);
    let owner_status = owner.and_then(|owner| statuses.get(&owner));
    let model::SessionCounts { pppoe, l2tp, dhcp, statics } = state.session_counts(g.id);
    GroupStatus {
        id: g.id,
        name: g.name.clone(),
        vrid: g.vrid,
        virtual_mac: g.virtual_mac(),
        owner: owner.and_then(|o| state.node(o)).map(|n| n.name.clone()),
        epoch: g.epoch,
        fence: owner_status.map(|status| fence(status, g)),
        revision: g.revision,
        sessions: SessionCounts { pppoe, l2tp, dhcp, statics },
        strangers: member.vrid_conflicts.of(g),
        hold: hold(member, state, g, statuses),
        no_quorum_since: owner_status.and_then(|s| s.no_quorum_since).map(UnixMs::as_secs),
        nodes,
    }
}

/// Returns a group's hold. Only its node knows of an extension, so that node's figure takes precedence.
fn hold(member: &Member, state: &State, g: &Group, statuses: &Statuses) -> Option<GroupHold> {
    let reported = statuses.iter().find_map(|(id, status)| Some((*id, *status.holds.get(&g.id)?)));
    let logged = state.hold(g.id).map(|hold| {
        let end_s = hold.at.plus_secs(hold.request.duration_s.into()).as_secs();
        (hold.request.node, end_s.saturating_sub(member.context.store.now().as_secs()))
    });
    let (id, remaining_s) = reported.or(logged)?;
    Some(GroupHold { node: state.node_name(id), remaining_s })
}
