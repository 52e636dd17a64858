//! Prometheus exposition for `/metrics`. There are no per-session labels.

mod l2tp;
mod limits;
mod routing;
mod store;

use crate::subscribers::counters::AccessCounts;
use crate::system::process::Process;
use gateway::clock;
use gateway::cluster::slowness::Cause;
use gateway::cluster::time::Plan;
use gateway::eligibility::Fault;
use gateway::member::Member;
use raft_store::Role;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// Samples of a metric family: the labels in braces, or an empty string, and the value.
type Rows = Vec<(String, u64)>;

/// Renders all metrics.
#[must_use]
pub fn text(daemon: &Process, counts: &AccessCounts) -> String {
    let mut text = Text(String::new());
    text.gauge("tandem_uptime_seconds", "Time since the daemon started.", one(seconds_up(daemon)));
    let commit = crate::system::build_info::BuildInfo::current().commit.unwrap_or("unknown");
    let build = format!("{{version=\"{}\",commit=\"{commit}\"}}", env!("CARGO_PKG_VERSION"));
    text.gauge("tandem_build_info", "Version and commit of the daemon.", vec![(build, 1)]);
    access(&mut text, counts, daemon.connections.refused());
    text.gauge(
        "tandem_out_of_service",
        "1 while this member is out of service because its store is unusable.",
        one(u64::from(daemon.out_of_service().is_some())),
    );
    if let Some(member) = daemon.member.get() {
        raft(&mut text, member);
        audit(&mut text, member);
        paths(&mut text, member);
        health(&mut text, member);
        problems(&mut text, member);
        groups(&mut text, member);
        holds(&mut text, member);
        radius(&mut text, member);
        drops(&mut text, member);
        services(&mut text, member);
        limits::write(&mut text, &member.context);
        routing::write(&mut text, member);
        l2tp::write(&mut text, &member.context.store.state());
    }
    text.0
}

fn seconds_up(daemon: &Process) -> u64 {
    clock::now().since(daemon.started).as_secs()
}

fn access(text: &mut Text, counts: &AccessCounts, rejected_connections: u64) {
    let rows = |label: &str, rows: &[(&str, u64)]| {
        rows.iter().map(|(value, n)| (format!("{{{label}=\"{value}\"}}"), *n)).collect()
    };
    let logins = [
        ("succeeded", counts.logins_succeeded),
        ("failed", counts.logins_failed),
        ("locked", counts.logins_locked),
    ];
    text.counter("tandem_api_logins_total", "Logins, by outcome.", rows("outcome", &logins));
    let refused = [
        ("credential", counts.unauthorized),
        ("permission", counts.forbidden),
        ("connections", rejected_connections),
    ];
    text.counter(
        "tandem_api_refused_total",
        "Rejected API requests, by reason: invalid credential, missing permission or connection limit.",
        rows("reason", &refused),
    );
}

fn raft(text: &mut Text, member: &Member) {
    let raft = member.context.store.status().borrow().clone();
    let state = member.context.store.state();
    text.gauge("tandem_raft_term", "Current Raft term.", one(raft.term));
    text.gauge(
        "tandem_raft_leader",
        "1 on the Raft leader.",
        one(u64::from(raft.role == Role::Leader)),
    );
    text.gauge(
        "tandem_raft_has_leader",
        "1 while this node is in contact with a Raft leader.",
        one(u64::from(member.context.store.has_leader())),
    );
    text.gauge("tandem_revision", "Last applied revision.", one(state.applied().0));
    if let Some(programmed) = &member.context.programmed {
        let revision = programmed.borrow().0;
        text.gauge(
            "tandem_programmed_revision",
            "Last revision that is fully programmed into the kernel.",
            one(revision),
        );
    }
    let store = &member.context.store;
    let offset_s = i128::from(clock::wall().as_secs()) - i128::from(store.now().as_secs());
    text.family(
        "tandem_clock_offset_seconds",
        "gauge",
        "System clock of this node minus the cluster time.",
        [(String::new(), offset_s)],
    );
    text.gauge(
        "tandem_clock_synchronised",
        "1 while the kernel reports its clock as synchronised, for example by NTP.",
        one(u64::from(dataplane::clock_is_synchronised())),
    );
    text.gauge(
        "tandem_clock_being_set",
        "1 while the cluster time is being corrected.",
        one(u64::from(Plan::of(&state).requested)),
    );
    store::write(text, &store.metrics());
}

fn audit(text: &mut Text, member: &Member) {
    let rows = crate::audit::counts(&member.context.store.state()).map(|(kind, count)| {
        (format!("{{kind=\"{}\"}}", kind.label()), u64::try_from(count).unwrap_or(u64::MAX))
    });
    text.gauge("tandem_audit_records", "Stored audit records, by kind.", rows.into());
}

fn paths(text: &mut Text, member: &Member) {
    let paths = member.context.lease.paths().statuses(&member.context.store.state());
    let rows = paths.iter().map(|path| {
        let (to, kind, address) = (&path.to, path.kind, path.remote_address);
        (format!("{{to=\"{to}\",kind=\"{kind}\",address=\"{address}\"}}"), u64::from(path.up))
    });
    text.gauge(
        "tandem_cluster_path_up",
        "1 while another member responds on a network path.",
        rows.collect(),
    );
}

fn health(text: &mut Text, member: &Member) {
    if let Some((now, max)) = dataplane::tracked_flows().filter(|_| member.context.has_kernel()) {
        text.gauge("tandem_conntrack_flows", "Entries in the conntrack table.", one(now));
        text.gauge("tandem_conntrack_flows_max", "Capacity of the conntrack table.", one(max));
    }
    if let Some(plane) = &member.context.dataplane {
        if let Some((now, max)) = plane.flow_table_usage() {
            text.gauge("tandem_flow_table_entries", "Entries in the flow table.", one(now));
            text.gauge("tandem_flow_table_entries_max", "Capacity of the flow table.", one(max));
        }
        text.gauge(
            "tandem_nat_mappings",
            "Active CGNAT port mappings.",
            one(plane.mappings_count()),
        );
        let behind = member.nat_sync.backlog();
        let rows = |value: fn(usize, u128) -> u128| {
            let row = |(node, count, time): &(_, usize, std::time::Duration)| {
                let value = value(*count, time.as_millis());
                (format!("{{node=\"{node}\"}}"), u64::try_from(value).unwrap_or(u64::MAX))
            };
            behind.iter().map(row).collect::<Rows>()
        };
        text.gauge(
            "tandem_nat_mappings_behind",
            "CGNAT mappings not yet replicated to a data node.",
            rows(|count, _| u128::try_from(count).unwrap_or(u128::MAX)),
        );
        text.gauge(
            "tandem_nat_mappings_behind_milliseconds",
            "Age of the oldest CGNAT mapping not yet replicated to a data node.",
            rows(|_, ms| ms),
        );
    }
    let rows = Fault::ALL.map(|fault| {
        let is_active = u64::from(member.context.eligibility.has(fault));
        (format!("{{reason=\"{}\"}}", fault.label()), is_active)
    });
    let drained = ("{reason=\"drained\"}".to_owned(), u64::from(member.context.is_drained()));
    let rows = rows.into_iter().chain([drained]).collect();
    text.gauge("tandem_unfit", "1 while this node is not eligible to be active, by reason.", rows);
    let slow = Cause::ALL.map(|cause| {
        (format!("{{cause=\"{}\"}}", cause.label()), u64::from(member.slowness.has(cause)))
    });
    let help = "1 while this node is too slow for its timer profile, by cause.";
    text.gauge("tandem_node_slow", help, slow.into());
    let disk = member.context.store.disk();
    let us = |d: Option<std::time::Duration>| {
        one(u64::try_from(d.unwrap_or_default().as_micros()).unwrap_or(u64::MAX))
    };
    text.gauge(
        "tandem_log_write_recent_microseconds",
        "Median latency of recent Raft log writes, including the flush.",
        us(disk.recent),
    );
    text.gauge(
        "tandem_log_write_unfinished_microseconds",
        "Age of the oldest unfinished Raft log write; 0 if there is none.",
        us(disk.unfinished),
    );
}

fn problems(text: &mut Text, member: &Member) {
    let mut counts = BTreeMap::new();
    for problem in member.context.health.cluster_problems().unwrap_or_default() {
        let (check, severity) = (problem.check.label(), problem.severity.label());
        *counts.entry(format!("{{check=\"{check}\",severity=\"{severity}\"}}")).or_default() += 1;
    }
    let help = "Problems of the whole cluster that the health checks have found.";
    text.gauge("tandem_health_problems", help, counts.into_iter().collect());
}

fn holds(text: &mut Text, member: &Member) {
    let (status, state) = (member.context.status(), member.context.store.state());
    let rows = |value: fn(u64) -> u64| {
        let remaining_s = |group| status.holds.get(&group).copied().unwrap_or(0);
        let row =
            |g: &model::Group| (format!("{{group=\"{}\"}}", g.name), value(remaining_s(g.id)));
        state.groups().map(row).collect()
    };
    text.gauge(
        "tandem_group_hold",
        "1 while this node has a hold that lets it forward without a quorum.",
        rows(|remaining_s| u64::from(remaining_s > 0)),
    );
    text.gauge(
        "tandem_group_hold_remaining_seconds",
        "Time until this node's hold expires unless it is renewed.",
        rows(|remaining_s| remaining_s),
    );
    text.gauge(
        "tandem_forwarding_without_quorum",
        "1 while this node forwards although it has no contact with a Raft leader.",
        one(u64::from(status.no_quorum_since.is_some())),
    );
}

fn groups(text: &mut Text, member: &Member) {
    let open = member.context.lease.status().borrow().open.clone();
    let (mut sessions, mut fences) = (Rows::new(), Rows::new());
    let (mut epochs, mut waiting, mut conflicts) = (Rows::new(), Rows::new(), Rows::new());
    let state = member.context.store.state();
    for group in state.groups() {
        let label = format!("group=\"{}\"", group.name);
        let model::SessionCounts { pppoe, l2tp, dhcp, statics } = state.session_counts(group.id);
        for (n, kind) in [(pppoe, "pppoe"), (l2tp, "l2tp"), (dhcp, "dhcp"), (statics, "static")] {
            sessions.push((format!("{{{label},type=\"{kind}\"}}"), n));
        }
        fences.push((format!("{{{label}}}"), u64::from(open.contains_key(&group.id))));
        let here =
            if open.contains_key(&group.id) { member.pending_hosts.len(group.id) } else { 0 };
        let pending = u64::try_from(here).unwrap_or(u64::MAX);
        waiting.push((format!("{{{label}}}"), pending));
        let others = u64::try_from(member.vrid_conflicts.of(group).len()).unwrap_or(u64::MAX);
        conflicts.push((format!("{{{label}}}"), others));
        epochs.push((format!("{{{label}}}"), group.epoch.0));
    }
    text.gauge("tandem_sessions", "Replicated sessions.", sessions);
    text.gauge("tandem_fence_open", "1 while this node is active for the group.", fences);
    text.gauge(
        "tandem_vrid_strangers",
        "Other routers on the core network that use the group's VRID.",
        conflicts,
    );
    let bans = u64::try_from(state.bans().len()).unwrap_or(u64::MAX);
    text.gauge("tandem_bans", "Active bans.", one(bans));
    text.gauge(
        "tandem_waiting_sources",
        "Unknown IPoE hosts seen by this node that await approval.",
        waiting,
    );
    text.counter(
        "tandem_group_epoch",
        "Epoch of the group; increases each time a node becomes active for it.",
        epochs,
    );
    let (mut all, mut free) = (Rows::new(), Rows::new());
    for pool in state.pools() {
        let label = format!("{{pool=\"{}\"}}", pool.name);
        let usage = state.pool_usage(&pool.name).unwrap_or_default();
        all.push((label.clone(), usage.total));
        free.push((label, usage.free));
    }
    text.gauge("tandem_pool_addresses", "Addresses in the range of a pool.", all);
    text.gauge(
        "tandem_pool_addresses_free",
        "Addresses of a pool that are available for dynamic assignment.",
        free,
    );
    let (mut all, mut free) = (Rows::new(), Rows::new());
    for pool in state.pools() {
        for usage in state.ipv6_usage(&pool.name) {
            let label = format!("{{pool=\"{}\",use=\"{}\"}}", pool.name, usage.purpose.label());
            all.push((label.clone(), usage.total));
            free.push((label, usage.free));
        }
    }
    text.gauge("tandem_pool_prefixes", "IPv6 prefixes and addresses of a pool.", all);
    text.gauge(
        "tandem_pool_prefixes_free",
        "Unassigned IPv6 prefixes and addresses of a pool.",
        free,
    );
}

fn radius(text: &mut Text, member: &Member) {
    let state = member.context.store.state();
    let waiting = u64::try_from(state.accounting_len()).unwrap_or(u64::MAX);
    text.gauge(
        "tandem_accounting_waiting",
        "Accounting Start and Stop records not yet acknowledged by a RADIUS server.",
        one(waiting),
    );
    let now = member.context.store.now().as_secs();
    let oldest = state.accounting().next().map_or(0, |r| now.saturating_sub(r.at.as_secs()));
    text.gauge(
        "tandem_accounting_oldest_seconds",
        "Age of the oldest unacknowledged accounting record.",
        one(oldest),
    );
    text.counter(
        "tandem_accounting_lost_total",
        "Accounting records dropped from the full queue since the cluster was created.",
        one(state.accounting_dropped()),
    );
    let rows = member.radius.status().into_iter().map(|server| {
        let labels = format!("{{purpose=\"{}\",server=\"{}\"}}", server.purpose, server.address);
        (labels, u64::from(server.up))
    });
    text.gauge(
        "tandem_radius_server_up",
        "0 while a RADIUS server does not respond to this node.",
        rows.collect(),
    );
}

fn drops(text: &mut Text, member: &Member) {
    let repaired = *member.drift.borrow();
    text.counter(
        "tandem_drift_repaired_total",
        "Repaired differences between the kernel and the replicated state.",
        one(repaired),
    );
    if let Some(plane) = &member.context.dataplane {
        let rows =
            plane.drops().into_iter().map(|(reason, n)| (format!("{{reason=\"{reason}\"}}"), n));
        text.counter(
            "tandem_dataplane_dropped_total",
            "Frames dropped in the kernel, by reason.",
            rows.collect(),
        );
        text.gauge(
            "tandem_dataplane_tracing",
            "Whether frames that the kernel drops outside the eBPF programs are counted.",
            one(u64::from(plane.is_tracing())),
        );
        let rows = ["up", "down"].into_iter().zip(plane.fast_packets());
        text.counter(
            "tandem_dataplane_fast_packets_total",
            "Subscriber packets forwarded by the XDP fast path.",
            rows.map(|(direction, n)| (format!("{{direction=\"{direction}\"}}"), n)).collect(),
        );
    }
    let lines = member.counters.limited.counts(clock::now()).into_iter();
    let rows =
        lines.map(|((line, reason), n)| (format!("{{line=\"{line}\",reason=\"{reason}\"}}"), n));
    text.counter(
        "tandem_line_dropped_total",
        "Control frames dropped from access lines that exceeded a limit within the last minute.",
        rows.collect(),
    );
    let events = member.counters.all().into_iter();
    let rows =
        events.map(|(what, reason, n)| (format!("{{what=\"{what}\",reason=\"{reason}\"}}"), n));
    text.counter(
        "tandem_access_events_total",
        "Drops and events of the protocol engines.",
        rows.collect(),
    );
}

/// Writes the metrics of managed services.
fn services(text: &mut Text, member: &Member) {
    let (mut running, mut restarts) = (Rows::new(), Rows::new());
    for (name, is_running, exits) in member.services.counts() {
        let label = format!("{{service=\"{name}\"}}");
        running.extend(is_running.map(|is_running| (label.clone(), u64::from(is_running))));
        restarts.push((label, exits));
    }
    text.gauge(
        "tandem_companion_running",
        "0 while an enabled managed service is not running.",
        running,
    );
    text.counter(
        "tandem_companion_restarts_total",
        "Unexpected exits of a managed service.",
        restarts,
    );
}

fn one(n: u64) -> Rows {
    vec![(String::new(), n)]
}

struct Text(String);

impl Text {
    fn gauge(&mut self, name: &str, help: &str, rows: Rows) {
        self.family(name, "gauge", help, rows);
    }

    fn counter(&mut self, name: &str, help: &str, rows: Rows) {
        self.family(name, "counter", help, rows);
    }

    fn family<V: std::fmt::Display>(
        &mut self,
        name: &str,
        kind: &str,
        help: &str,
        rows: impl IntoIterator<Item = (String, V)>,
    ) {
        // Writing to a string does not fail.
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
        for (labels, value) in rows {
            let _ = writeln!(self.0, "{name}{labels} {value}");
        }
    }
}
