//! Maps the samples to the objects of `deploy/snmp/TANDEM-MIB.txt`, IF-MIB and CISCO-AAA-SESSION-MIB.

use crate::monitoring::samples::{GroupSample, PoolSample, Samples};
use agentx::{Notification, Objects, Oid, Value, VarBind};
use api::types::problem::{HealthCheck, Problem, ProblemSeverity};
use model::{MoveReason, SessionCounts};
use raft_store::{Takeover, hash_name};
use services::snmpd::{CISCO_ACTIVE_SESSIONS, PortColumn};
use std::collections::BTreeSet;

/// The branches of the MIB.
const NOTIFICATIONS: u32 = 0;
const OBJECTS: u32 = 1;

/// The groups of scalars and the tables below [`OBJECTS`].
const NODE: u32 = 1;
const CLUSTER: u32 = 2;
const GROUPS: u32 = 3;
const POOLS: u32 = 4;
const PREFIXES: u32 = 5;
const RADIUS_SERVERS: u32 = 6;
const PROBLEMS: u32 = 7;
const FAILOVER: u32 = 8;

/// A table's first column is its index, which cannot be read.
const FIRST_COLUMN: u32 = 2;

/// The notifications about a problem.
#[derive(Clone, Copy, Debug)]
pub(super) enum ProblemChange {
    Raised = 2,
    Cleared = 3,
}

/// The values of `tandemGroupState`.
enum GroupState {
    Active = 1,
    Standby = 2,
    Unserved = 3,
}

/// A table row: the name that determines its index, and its readable columns.
type Row = (String, Vec<Value>);

/// Returns the index of the row with this name, so that it is the same on every node and after a restart.
fn index_of(name: &str) -> u32 {
    u32::try_from(hash_name(name) % 0x7fff_0000).unwrap_or(0) + 1
}

fn by_type(sessions: SessionCounts) -> [u64; 4] {
    [sessions.pppoe, sessions.l2tp, sessions.dhcp, sessions.statics]
}

fn group_row(group: &GroupSample, node: &str) -> Row {
    let state = match &group.active_node {
        _ if group.is_active => GroupState::Active,
        Some(other) if other != node => GroupState::Standby,
        Some(_) | None => GroupState::Unserved,
    };
    let mut columns = vec![
        Value::text(&group.name),
        Value::Integer(state as i32),
        Value::gauge(group.epoch.0),
        Value::text(group.active_node.as_deref().unwrap_or_default()),
    ];
    columns.extend(by_type(group.sessions).map(Value::gauge));
    (group.name.clone(), columns)
}

fn gauge_row(name: String, gauges: &[u64]) -> Row {
    let columns = [Value::text(&name)].into_iter().chain(gauges.iter().copied().map(Value::gauge));
    let columns = columns.collect();
    (name, columns)
}

fn pool_row(pool: &PoolSample) -> Row {
    let total = pool.addresses.total;
    let free = pool.addresses.free;
    let (blocks, used) = pool.port_blocks.map_or((0, 0), |nat| (nat.blocks, nat.used));
    gauge_row(pool.name.clone(), &[total, total.saturating_sub(free), blocks, used])
}

fn prefix_rows(pool: &PoolSample) -> impl Iterator<Item = Row> {
    pool.prefixes.iter().map(|usage| {
        let name = format!("{} {}", pool.name, usage.purpose.label());
        gauge_row(name, &[usage.total, usage.total.saturating_sub(usage.free)])
    })
}

fn problem_columns(problem: &Problem) -> Vec<Value> {
    let severity = match problem.severity {
        ProblemSeverity::Warning => 1,
        ProblemSeverity::Critical => 2,
    };
    vec![
        Value::text(problem.check.label()),
        Value::Integer(severity),
        Value::text(&problem.cause),
        Value::text(&problem.next_step),
    ]
}

/// TANDEM-MIB at its identifier.
#[derive(Clone, Debug)]
pub(super) struct Mib(pub(super) Oid);

impl Mib {
    /// Returns the subtrees to register. Other interfaces keep snmpd's own counters.
    pub(super) fn subtrees(&self, samples: &Samples) -> Vec<Oid> {
        let ports = BTreeSet::from_iter(samples.ports.iter().map(|port| port.ifindex));
        let counters = ports.into_iter().flat_map(PortColumn::instances);
        [self.0.clone(), Oid::new(&CISCO_ACTIVE_SESSIONS)].into_iter().chain(counters).collect()
    }

    fn column(&self, table: u32, column: u32) -> Oid {
        self.0.join(&[OBJECTS, table, 1, column])
    }

    fn scalars(&self, objects: &mut Objects, group: u32, values: impl IntoIterator<Item = Value>) {
        for (number, value) in (1..).zip(values) {
            objects.insert(self.0.join(&[OBJECTS, group, number]), &[0], value);
        }
    }

    fn table(&self, objects: &mut Objects, table: u32, rows: impl Iterator<Item = Row>) {
        let mut taken = BTreeSet::new();
        for (name, columns) in rows {
            let mut index = index_of(&name);
            // Two names may have the same hash. The later row then takes the next free index.
            while !taken.insert(index) {
                index += 1;
            }
            for (column, value) in (FIRST_COLUMN..).zip(columns) {
                objects.insert(self.column(table, column), &[index], value);
            }
        }
    }

    /// Returns all objects.
    pub(super) fn objects(&self, samples: &Samples) -> Objects {
        let Samples { node, quorum, groups, pools, radius, problems, ports } = samples;
        let mut objects = Objects::default();
        let mut sessions = [0_u64; 4];
        for group in groups.iter().filter(|group| group.is_active) {
            for (sum, count) in sessions.iter_mut().zip(by_type(group.sessions)) {
                *sum += count;
            }
        }
        let total = Value::gauge(sessions.iter().sum());
        objects.insert(Oid::new(&CISCO_ACTIVE_SESSIONS), &[0], total.clone());
        let own = [Value::text(node), Value::text(env!("CARGO_PKG_VERSION")), total];
        self.scalars(&mut objects, NODE, own.into_iter().chain(sessions.map(Value::gauge)));
        let count =
            |severity| problems.iter().filter(|one| one.severity == severity).count() as u64;
        // The health check notices a lost quorum well before Raft gives up on a leader.
        let is_quorum_lost = problems.iter().any(|one| {
            one.check == HealthCheck::Quorum && one.severity == ProblemSeverity::Critical
        });
        let cluster = [
            Value::truth(quorum.has_leader && !is_quorum_lost),
            Value::truth(quorum.is_leader),
            Value::gauge(quorum.term),
            Value::truth(quorum.is_forwarding_without),
            Value::gauge(count(ProblemSeverity::Critical)),
            Value::gauge(count(ProblemSeverity::Warning)),
        ];
        self.scalars(&mut objects, CLUSTER, cluster);
        self.table(&mut objects, GROUPS, groups.iter().map(|group| group_row(group, node)));
        self.table(&mut objects, POOLS, pools.iter().map(pool_row));
        self.table(&mut objects, PREFIXES, pools.iter().flat_map(prefix_rows));
        let servers = radius.iter().map(|server| {
            let name = format!("{} {}", server.purpose, server.address);
            (name.clone(), vec![Value::text(&name), Value::truth(server.up)])
        });
        self.table(&mut objects, RADIUS_SERVERS, servers);
        let problems = problems.iter().map(|one| (one.cause.clone(), problem_columns(one)));
        self.table(&mut objects, PROBLEMS, problems);
        for port in ports {
            for column in PortColumn::ALL {
                let counter = if column.is_wide { Value::Counter64 } else { Value::counter32 };
                objects.insert(column.oid(), &[port.ifindex], counter((column.value)(port)));
            }
        }
        objects
    }

    /// Returns `tandemFailover`.
    pub(super) fn failover(&self, takeover: &Takeover) -> Notification {
        let Takeover { group_name, epoch, from, to, reason, .. } = takeover;
        let in_row = |column| self.column(GROUPS, column).join(&[index_of(group_name)]);
        let detail = |number| self.0.join(&[OBJECTS, FAILOVER, number, 0]);
        let varbinds = vec![
            (in_row(2), Value::text(group_name)),
            (in_row(4), Value::gauge(epoch.0)),
            (in_row(5), Value::text(to)),
            (detail(1), Value::text(from.as_deref().unwrap_or_default())),
            (detail(2), Value::text(reason.map_or("", MoveReason::label))),
            (detail(3), Value::truth(reason.is_some_and(MoveReason::is_planned))),
        ];
        Notification { name: self.0.join(&[NOTIFICATIONS, 1]), varbinds }
    }

    /// Returns `tandemProblemRaised` or `tandemProblemCleared`.
    pub(super) fn problem(&self, change: ProblemChange, problem: &Problem) -> Notification {
        let index = index_of(&problem.cause);
        let varbind =
            |(column, value)| -> VarBind { (self.column(PROBLEMS, column).join(&[index]), value) };
        let varbinds = (FIRST_COLUMN..).zip(problem_columns(problem)).map(varbind).collect();
        Notification { name: self.0.join(&[NOTIFICATIONS, change as u32]), varbinds }
    }
}

#[cfg(test)]
mod tests;
