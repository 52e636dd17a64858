//! The values that both the metrics and SNMP report. Reading them takes no time for each session, and waits for no other node.

use api::types::problem::Problem;
use api::types::radius::RadiusServerStatus;
use context::settings::running;
use dataplane::PortCounters;
use gateway::member::Member;
use model::{Epoch, GroupId, SessionCounts};
use raft_store::{Ipv6Usage, NatUsage, PoolUsage, Role};

/// A redundancy group, as this node sees it.
#[derive(Clone, Debug)]
pub(super) struct GroupSample {
    pub(super) id: GroupId,
    pub(super) name: String,
    pub(super) epoch: Epoch,
    /// Whether this node forwards for it.
    pub(super) is_active: bool,
    /// This node if it forwards, and else the one in the replicated state.
    pub(super) active_node: Option<String>,
    /// The replicated sessions.
    pub(super) sessions: SessionCounts,
}

/// The usage of a pool.
#[derive(Clone, Debug)]
pub(super) struct PoolSample {
    pub(super) name: String,
    pub(super) addresses: PoolUsage,
    pub(super) port_blocks: Option<NatUsage>,
    pub(super) prefixes: Vec<Ipv6Usage>,
}

/// This node's contact with the Raft quorum.
#[derive(Clone, Copy, Debug)]
pub(super) struct QuorumSample {
    pub(super) term: u64,
    pub(super) is_leader: bool,
    pub(super) has_leader: bool,
    pub(super) is_forwarding_without: bool,
}

/// A member's values at one time.
#[derive(Clone, Debug)]
pub(super) struct Samples {
    pub(super) node: String,
    pub(super) quorum: QuorumSample,
    pub(super) groups: Vec<GroupSample>,
    pub(super) pools: Vec<PoolSample>,
    pub(super) radius: Vec<RadiusServerStatus>,
    /// The problems of the whole cluster, without the acknowledged warnings.
    pub(super) problems: Vec<Problem>,
    /// Empty unless SNMP is enabled, since the ports are not counted otherwise.
    pub(super) ports: Vec<PortCounters>,
}

impl Samples {
    pub(super) fn of(member: &Member) -> Self {
        let context = &member.context;
        let state = context.store.state();
        let open = context.lease.status().borrow().open.clone();
        let raft = context.store.status().borrow().clone();
        let is_forwarding_without = context.no_quorum_since.borrow().is_some();
        let mut groups = Vec::new();
        for group in state.groups() {
            let is_active = open.contains_key(&group.id);
            let active_node = if is_active { Some(context.me) } else { group.owner };
            groups.push(GroupSample {
                id: group.id,
                name: group.name.clone(),
                epoch: group.epoch,
                is_active,
                active_node: active_node.map(|id| state.node_name(id)),
                sessions: state.session_counts(group.id),
            });
        }
        let pools = state.pools().map(|pool| PoolSample {
            name: pool.name.clone(),
            addresses: state.pool_usage(&pool.name).unwrap_or_default(),
            port_blocks: state.nat_usage(&pool.name),
            prefixes: state.ipv6_usage(&pool.name),
        });
        let pools = pools.collect();
        let ports = match &context.dataplane {
            Some(plane) if running(&state).config.snmp.enabled => plane.port_counters(),
            Some(_) | None => Vec::new(),
        };
        let mut problems = context.health.cluster_problems().unwrap_or_default();
        problems.retain(|problem| !problem.is_acknowledged());
        Self {
            node: context.config.name.clone(),
            quorum: QuorumSample {
                term: raft.term,
                is_leader: raft.role == Role::Leader,
                has_leader: context.store.has_leader(),
                is_forwarding_without,
            },
            groups,
            pools,
            radius: member.radius.status(),
            problems,
            ports,
        }
    }
}
