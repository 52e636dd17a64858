//! `/metrics`: Prometheus text, without per-session labels.

mod store;

use crate::counters::AccessCounts;
use crate::process::Process;
use gateway::clock;
use gateway::cluster::time::Plan;
use gateway::eligibility::Fault;
use gateway::member::Member;
use raft_store::Role;
use std::fmt::Write as _;

/// Rows of a family: labels in braces, or nothing, and the value.
type Rows = Vec<(String, u64)>;

/// The whole text.
#[must_use]
pub fn text(daemon: &Process, counts: &AccessCounts) -> String {
    let mut text = Text(String::new());
    text.gauge("tandem_uptime_seconds", "Time since the daemon started.", one(seconds_up(daemon)));
    let version = format!("{{version=\"{}\"}}", env!("CARGO_PKG_VERSION"));
    text.gauge("tandem_build_info", "Version of the daemon.", vec![(version, 1)]);
    access(&mut text, counts, daemon.connections.refused());
    text.gauge(
        "tandem_out_of_service",
        "1 while this member must not use its store.",
        one(u64::from(daemon.out_of_service().is_some())),
    );
    if let Some(member) = daemon.member.get() {
        raft(&mut text, member);
        fitness(&mut text, member);
        groups(&mut text, member);
        radius(&mut text, member);
        drops(&mut text, member);
        companions(&mut text, member);
    }
    text.0
}

fn seconds_up(daemon: &Process) -> u64 {
    clock::now().since(daemon.started).as_secs()
}

fn access(text: &mut Text, counts: &AccessCounts, turned_away: u64) {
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
        ("connections", turned_away),
    ];
    text.counter(
        "tandem_api_refused_total",
        "Requests without a valid credential, or without the permission, and connections beyond the bound.",
        rows("reason", &refused),
    );
}

fn raft(text: &mut Text, member: &Member) {
    let raft = member.local.store.status().borrow().clone();
    let state = member.local.store.state();
    text.gauge("tandem_raft_term", "Current Raft term.", one(raft.term));
    text.gauge(
        "tandem_raft_leader",
        "1 on the Raft leader.",
        one(u64::from(raft.role == Role::Leader)),
    );
    text.gauge(
        "tandem_raft_has_leader",
        "1 when a leader is known and heard from.",
        one(u64::from(member.local.store.has_leader())),
    );
    text.gauge("tandem_revision", "Last applied revision.", one(state.applied().0));
    if let Some(programmed) = &member.local.programmed {
        let revision = programmed.borrow().0;
        text.gauge(
            "tandem_programmed_revision",
            "Everything up to here is in the kernel.",
            one(revision),
        );
    }
    let store = &member.local.store;
    let offset_s = i128::from(clock::wall().as_secs()) - i128::from(store.now().as_secs());
    text.family(
        "tandem_clock_offset_seconds",
        "gauge",
        "Wall clock of this node less the replicated time.",
        [(String::new(), offset_s)],
    );
    text.gauge(
        "tandem_clock_synchronised",
        "1 while the kernel says that its clock is synchronised, as by NTP.",
        one(u64::from(dataplane::clock_is_synchronised())),
    );
    text.gauge(
        "tandem_clock_being_set",
        "1 while the replicated time is being put right.",
        one(u64::from(Plan::of(&state).asked)),
    );
    store::write(text, &store.metrics());
}

fn fitness(text: &mut Text, member: &Member) {
    if let Some((now, most)) = dataplane::tracked_flows().filter(|_| member.local.has_kernel()) {
        text.gauge("tandem_conntrack_flows", "Flows of connection tracking.", one(now));
        text.gauge("tandem_conntrack_flows_max", "The most that it takes.", one(most));
    }
    if let Some(plane) = &member.local.dataplane {
        text.gauge(
            "tandem_nat_mappings",
            "Ends of subscribers behind NAT that have a port.",
            one(plane.mappings_count()),
        );
        let behind = member.mappings.behind();
        let rows = |value: fn(usize, u128) -> u128| {
            let row = |(node, count, time): &(_, usize, std::time::Duration)| {
                let value = value(*count, time.as_millis());
                (format!("{{node=\"{node}\"}}"), u64::try_from(value).unwrap_or(u64::MAX))
            };
            behind.iter().map(row).collect::<Rows>()
        };
        text.gauge(
            "tandem_nat_mappings_behind",
            "Mappings that another data node still has to hear of.",
            rows(|count, _| u128::try_from(count).unwrap_or(u128::MAX)),
        );
        text.gauge(
            "tandem_nat_mappings_behind_milliseconds",
            "How long the first of them has waited.",
            rows(|_, ms| ms),
        );
    }
    let rows = Fault::ALL.map(|fault| {
        let lasts = u64::from(member.local.fitness.has(fault));
        (format!("{{reason=\"{}\"}}", fault.label()), lasts)
    });
    let drained = ("{reason=\"drained\"}".to_owned(), u64::from(member.local.is_drained()));
    let rows = rows.into_iter().chain([drained]).collect();
    text.gauge("tandem_unfit", "1 while this node would own no group, by reason.", rows);
    let disk = member.local.store.disk();
    let us = |d: Option<std::time::Duration>| {
        one(u64::try_from(d.unwrap_or_default().as_micros()).unwrap_or(u64::MAX))
    };
    text.gauge(
        "tandem_log_write_recent_microseconds",
        "Median of the last writes of the log, flush included.",
        us(disk.recent),
    );
    text.gauge(
        "tandem_log_write_unfinished_microseconds",
        "Age of the oldest write of the log that is not finished; 0 when there is none.",
        us(disk.unfinished),
    );
}

fn groups(text: &mut Text, member: &Member) {
    let open = member.local.lease.status().borrow().open.clone();
    let (mut sessions, mut fences) = (Rows::new(), Rows::new());
    let (mut epochs, mut waiting, mut strangers) = (Rows::new(), Rows::new(), Rows::new());
    let state = member.local.store.state();
    for group in state.groups() {
        let label = format!("group=\"{}\"", group.name);
        for (n, kind) in state.census(group.id).into_iter().zip(["pppoe", "dhcp", "static"]) {
            sessions.push((format!("{{{label},type=\"{kind}\"}}"), n));
        }
        fences.push((format!("{{{label}}}"), u64::from(open.contains_key(&group.id))));
        let here = if open.contains_key(&group.id) { member.waiting.len(group.id) } else { 0 };
        let heard = u64::try_from(here).unwrap_or(u64::MAX);
        waiting.push((format!("{{{label}}}"), heard));
        let others = u64::try_from(member.strangers.of(group).len()).unwrap_or(u64::MAX);
        strangers.push((format!("{{{label}}}"), others));
        epochs.push((format!("{{{label}}}"), group.epoch.0));
    }
    text.gauge("tandem_sessions", "Replicated sessions.", sessions);
    text.gauge(
        "tandem_fence_open",
        "1 while this node forwards and answers for the group.",
        fences,
    );
    text.gauge(
        "tandem_vrid_strangers",
        "Others on the core network who use the VRID of the group.",
        strangers,
    );
    let bans = u64::try_from(state.bans().len()).unwrap_or(u64::MAX);
    text.gauge("tandem_bans", "Bans in force.", one(bans));
    text.gauge("tandem_waiting_sources", "Sources heard here that wait to be let in.", waiting);
    text.counter("tandem_group_epoch", "Ownerships of the group so far.", epochs);
    let (mut all, mut free) = (Rows::new(), Rows::new());
    for pool in state.pools() {
        let label = format!("{{pool=\"{}\"}}", pool.name);
        let usage = state.pool_usage(&pool.name).unwrap_or_default();
        all.push((label.clone(), usage.total));
        free.push((label, usage.free));
    }
    text.gauge("tandem_pool_addresses", "Addresses in the range of a pool.", all);
    text.gauge("tandem_pool_addresses_free", "Those that anybody can get now.", free);
    let (mut all, mut free) = (Rows::new(), Rows::new());
    for pool in state.pools() {
        for usage in state.ipv6_usage(&pool.name) {
            let label = format!("{{pool=\"{}\",use=\"{}\"}}", pool.name, usage.purpose.label());
            all.push((label.clone(), usage.total));
            free.push((label, usage.free));
        }
    }
    text.gauge("tandem_pool_prefixes", "IPv6 prefixes and addresses of a pool.", all);
    text.gauge("tandem_pool_prefixes_free", "Those that are nobody's.", free);
}

fn radius(text: &mut Text, member: &Member) {
    let state = member.local.store.state();
    let waiting = u64::try_from(state.accounting_len()).unwrap_or(u64::MAX);
    text.gauge(
        "tandem_accounting_waiting",
        "Beginnings and ends of sessions that no accounting server has yet.",
        one(waiting),
    );
    let now = member.local.store.now().as_secs();
    let oldest = state.accounting().next().map_or(0, |r| now.saturating_sub(r.at.as_secs()));
    text.gauge("tandem_accounting_oldest_seconds", "Age of the oldest of them.", one(oldest));
    text.counter(
        "tandem_accounting_lost_total",
        "Those that gave way to newer ones since the cluster was made.",
        one(state.accounting_dropped()),
    );
    let rows = member.radius.status().into_iter().map(|server| {
        let labels = format!("{{purpose=\"{}\",server=\"{}\"}}", server.purpose, server.address);
        (labels, u64::from(server.up))
    });
    text.gauge(
        "tandem_radius_server_up",
        "0 while a RADIUS server does not answer this node.",
        rows.collect(),
    );
}

fn drops(text: &mut Text, member: &Member) {
    let repaired = *member.drift.borrow();
    text.counter(
        "tandem_drift_repaired_total",
        "Differences between kernel and state.",
        one(repaired),
    );
    if let Some(plane) = &member.local.dataplane {
        let rows =
            plane.drops().into_iter().map(|(reason, n)| (format!("{{reason=\"{reason}\"}}"), n));
        text.counter(
            "tandem_dataplane_dropped_total",
            "Frames dropped in the kernel, by reason.",
            rows.collect(),
        );
        let rows = ["up", "down"].into_iter().zip(plane.fast_packets());
        text.counter(
            "tandem_dataplane_fast_packets_total",
            "Packets of subscribers that went from port to port past the IP stack.",
            rows.map(|(way, n)| (format!("{{direction=\"{way}\"}}"), n)).collect(),
        );
    }
    let events = member.counters.all().into_iter();
    let rows =
        events.map(|(what, reason, n)| (format!("{{what=\"{what}\",reason=\"{reason}\"}}"), n));
    text.counter(
        "tandem_access_events_total",
        "Drops and events of the protocol engines.",
        rows.collect(),
    );
}

/// Daemons of others beside this one.
fn companions(text: &mut Text, member: &Member) {
    let (mut running, mut restarts) = (Rows::new(), Rows::new());
    for (name, is_running, deaths) in member.companions.counts() {
        let label = format!("{{service=\"{name}\"}}");
        running.extend(is_running.map(|is_running| (label.clone(), u64::from(is_running))));
        restarts.push((label, deaths));
    }
    text.gauge(
        "tandem_companion_running",
        "0 while a daemon beside this one does not run that should.",
        running,
    );
    text.counter(
        "tandem_companion_restarts_total",
        "How often a daemon beside this one has ended by itself.",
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
