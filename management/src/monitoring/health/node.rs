//! The checks that each node makes of itself.

use api::types::problem::{HealthCheck, Problem};
use api::types::uplinks::GatewayState;
use api::types::zone;
use context::eligibility::Fault;
use context::settings::tunnel_group;
use context::{NodeContext, clock};
use failover::slowness::Cause;
use failover::time::WARN_OFFSET_MS;
use gateway::member::Member;
use model::Tick;
use std::net::IpAddr;
use std::time::Duration;

const HUNG_AFTER: Duration = Duration::from_secs(5);
/// The labels under which refusals for lack of capacity are counted.
const SHORTAGES: [&str; 3] = ["pool_exhausted", "nat_exhausted", "cluster_full"];
/// Longer than the 64 s after which a DHCP client tries again.
const SHORTAGE_LASTS: Duration = Duration::from_secs(70);

pub(super) fn is_active(context: &NodeContext) -> bool {
    !context.lease.status().borrow().open.is_empty()
}

/// Returns whether `host` is behind a VPN tunnel that another node has. That this node cannot reach it is then no fault.
pub(super) fn lacks_tunnel_to(context: &NodeContext, host: IpAddr) -> bool {
    let state = context.store.state();
    tunnel_group(host, &state).is_some_and(|group| group.owner != Some(context.me))
}

/// Explains why the check of such a host has no result.
pub(super) fn behind_tunnel(host: &str) -> String {
    format!("the {host} is behind a VPN tunnel, which only the active node has")
}

pub(super) fn problems(member: &Member) -> Vec<Problem> {
    let context = &member.context;
    let mut all = faults(context);
    all.extend(unknown_group(context));
    all.extend(hung_voter(context));
    all.extend(reverted_members(context));
    all.extend(neighbors(member));
    all.extend(uplinks(member));
    all.extend(services(member));
    all.extend(missing_tzdata(context));
    let name = &context.config.name;
    for cause in Cause::ALL.into_iter().filter(|cause| member.slowness.has(*cause)) {
        let cause = format!("{name} is too slow for its timer profile ({})", cause.label());
        all.push(HealthCheck::Timers.warning(cause, "See TandemNodeSlow in the runbook."));
    }
    if clock::wall().0.abs_diff(context.store.now().0) >= WARN_OFFSET_MS.unsigned_abs() {
        let cause = format!("The clock of {name} differs from the cluster time");
        all.push(HealthCheck::Clock.warning(cause, "`bngctl cluster clock` shows which is wrong."));
    }
    if context.has_kernel() && context.dataplane.as_ref().is_some_and(|plane| !plane.is_tracing()) {
        let cause = format!("{name} does not count the kernel's drops, and bills those of a queue");
        all.push(
            HealthCheck::Dataplane.warning(
                cause,
                "Use a kernel with BTF; see TANDEM-TRACEPOINTS-MISSING in its log.",
            ),
        );
    }
    all
}

/// Reports the faults that make this node ineligible.
fn faults(context: &NodeContext) -> Vec<Problem> {
    let name = &context.config.name;
    let is_active = is_active(context);
    let faults = context.eligibility.subscribe();
    let mut all = Vec::new();
    for (fault, description) in faults.borrow().iter() {
        let (check, what) = match fault {
            Fault::Carrier => (HealthCheck::Ports, "has lost its access or core link"),
            Fault::Interface => (HealthCheck::Ports, "cannot use an interface"),
            Fault::Disk => (HealthCheck::Disk, "has a slow, full or read-only disk"),
            Fault::Kernel => (HealthCheck::Dataplane, "cannot program its kernel"),
            Fault::Configuration | Fault::Firewall => {
                (HealthCheck::Dataplane, "does not understand the configuration")
            }
            Fault::Routing => (HealthCheck::Routing, "has no BGP or OSPF neighbour"),
            Fault::L2tp => (HealthCheck::L2tp, "cannot open the UDP port for L2TP"),
            // The node's status reports a failed store at once, and listening ends by itself.
            Fault::Store | Fault::Listening => continue,
        };
        let next_step =
            format!("Cause: {description}. See \"Why a node is not eligible\" in the runbook.");
        let problem = check.warning(format!("{name} {what}"), next_step);
        all.push(problem.critical_if(is_active && fault.impairs_forwarding()));
    }
    all
}

/// Reports a node whose access ports are all for groups that do not exist.
fn unknown_group(context: &NodeContext) -> Option<Problem> {
    let state = context.store.state();
    let name = &context.config.name;
    let groups = Vec::from_iter(state.groups().map(|group| &*group.name));
    // Ports may be listed before their group is created, so one port with a group is enough.
    if groups.is_empty() || context.access_ports().any(|port| groups.contains(&&*port.group)) {
        return None;
    }
    let group = &context.access_ports().next()?.group;
    let cause =
        format!("The access ports of {name} are for the group {group}, which does not exist");
    let next_step =
        format!("Correct `group` in its bngd.toml. The cluster has {}.", groups.join(", "));
    Some(HealthCheck::Ports.warning(cause, next_step))
}

/// Reports a hung disk of the only voter. That node cannot hand over, since that takes a write.
fn hung_voter(context: &NodeContext) -> Option<Problem> {
    let is_alone = context.store.status().borrow().is_only_voter();
    let is_hung = context.store.disk().unfinished.is_some_and(|took| took >= HUNG_AFTER);
    if !is_alone || !is_hung {
        return None;
    }
    let cause = format!("The disk of {} hangs, so nobody can log in", context.config.name);
    let next_step = "Repair the disk. If there is a standby, you can instead power this node off and run `bngctl cluster recover` there.";
    Some(HealthCheck::Disk.warning(cause, next_step).critical_if(true))
}

fn reverted_members(context: &NodeContext) -> Vec<Problem> {
    let state = context.store.state();
    let nodes = context.store.reverted_members().into_iter().filter_map(|id| state.node(id));
    let problems = nodes.map(|node| {
        let cause = format!("The disk of {} was reverted, so its vote does not count", node.name);
        let next_step = format!(
            "Start the other members; a leader then repairs it. If they are lost, stop bngd on {} and run `bngctl cluster recover` on {}.",
            node.name, context.config.name
        );
        HealthCheck::Replicas.warning(cause, next_step)
    });
    problems.collect()
}

fn neighbors(member: &Member) -> Vec<Problem> {
    let name = &member.context.config.name;
    let routing = member.services.routing();
    let down = routing.neighbors.iter().filter(|neighbor| !neighbor.is_up).map(|neighbor| {
        let cause =
            format!("The {} neighbour {} of {name} is down", neighbor.protocol, neighbor.name);
        HealthCheck::Routing.warning(
            cause,
            format!("Its state is {}. See TandemNeighborDown in the runbook.", neighbor.state),
        )
    });
    down.collect()
}

fn uplinks(member: &Member) -> Vec<Problem> {
    let status = member.uplinks.status(&member.context);
    let is_active = is_active(&member.context);
    let name = &status.node;
    let next_step = "See `bngctl uplink status`.";
    let is_down = |id: &&String| status.gateways[*id].state == GatewayState::Down;
    let down: Vec<&String> = status.gateways.keys().filter(is_down).collect();
    let is_cut_off =
        down.len() == status.gateways.len() || status.groups.values().any(Vec::is_empty);
    let mut all = Vec::new();
    for id in down {
        let cause = format!("The uplink {id} of {name} is down");
        let problem = HealthCheck::Routing.warning(cause, next_step);
        all.push(problem.critical_if(is_active && is_cut_off));
    }
    if let Some(why) = &status.problem {
        let cause = format!("{name} cannot program its uplinks");
        all.push(HealthCheck::Routing.warning(cause, format!("Cause: {why}. {next_step}")));
    }
    all
}

/// Tells whether some counters have risen lately.
#[derive(Default)]
struct Recent {
    count: u64,
    risen_at: Option<Tick>,
}

impl Recent {
    fn has_risen(&mut self, member: &Member, labels: &[&str], within: Duration) -> bool {
        let counts = member.counters.all().into_iter();
        let count: u64 =
            counts.filter(|(_, label, _)| labels.contains(label)).map(|(.., n)| n).sum();
        if count != self.count {
            self.count = count;
            self.risen_at = Some(clock::now());
        }
        self.risen_at.is_some_and(|at| clock::now() < at + within)
    }
}

/// The checks that follow from the logins that have failed lately.
#[derive(Default)]
pub(super) struct Logins {
    shortages: Recent,
}

impl Logins {
    pub(super) fn problems(&mut self, member: &Member) -> Vec<Problem> {
        let mut all = Vec::new();
        if self.shortages.has_risen(member, &SHORTAGES, SHORTAGE_LASTS) {
            let name = &member.context.config.name;
            let cause = format!(
                "{name} refuses subscribers for lack of addresses, port blocks or sessions"
            );
            let next_step =
                "`bngctl subscriber refused` names them and the pool. Enlarge it, or add another.";
            all.push(HealthCheck::Pools.warning(cause, next_step).critical_if(true));
        }
        all
    }
}

fn services(member: &Member) -> Vec<Problem> {
    let name = &member.context.config.name;
    let stopped = member.services.counts().filter(|(_, is_running, _)| *is_running == Some(false));
    let stopped = stopped.map(|(service, ..)| {
        HealthCheck::Services.warning(
            format!("The service {service} does not run on {name}"),
            "See `bngctl service list`.",
        )
    });
    let panicked = member.context.tasks.panicked().into_iter().map(|task| {
        let next_step = "It was restarted. Report the bug with the log around TANDEM-TASK-PANIC.";
        HealthCheck::Services
            .warning(format!("The task \"{task}\" of {name} failed in the last hour"), next_step)
    });
    stopped.chain(panicked).collect()
}

/// A site that runs in UTC needs no time zone data.
fn missing_tzdata(context: &NodeContext) -> Option<Problem> {
    let running = context::settings::running(&context.store.state());
    if running.config.system.timezone.is_empty() || zone::host_has_rules() {
        return None;
    }
    let name = &context.config.name;
    Some(HealthCheck::Clock.warning(
        format!("{name} has no time zone data, and uses built-in rules that get no updates"),
        "Install the package tzdata there, and restart bngd.",
    ))
}
