//! Port probes: runs a `port_probe::Prober` on each access port and on a shared core port, and publishes what they find.
//!
//! The task runs on the lease thread and polls its sockets, so that neither a login storm nor a stall makes it miss a reply.
//!
//! A *probe* is an authenticated Ethernet frame between data nodes. It shows that a port works, and reaches the other
//! nodes even while the cluster's own connections are down. It carries the sender's *standing*: whether the node is
//! active, and whether it may take over. The *lease thread* renews the quorum lease, which keeps open the *fence*, the
//! kernel's gate for a group's traffic.
//!
//! *Continuation* is the optional forwarding without a quorum while all other data nodes are silent. A *forced
//! recovery* is an operator's rebuilding of the cluster without its unreachable members.

mod continuation;
mod liveness;
mod port;
mod problems;
mod questions;
pub mod return_path;
pub mod routes;

use context::eligibility::Fault;
use context::node_config::WithoutQuorum;
use context::{NodeContext, clock};
use continuation::Continuation;
use dataplane::PacketSocket;
use model::{NodeId, NodeRole, PortId, Tick};
use port::Port;
use port_probe::{Evidence, ROUND, Standing};
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use subscribers::access::{EventCounters, Ports};
use tracing::warn;

/// How often the sockets are read, unless continuation needs more.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the only voter waits for a reply after its start.
const LISTEN_TIME: Duration = Duration::from_secs(2);

/// Starts the probes of a data node. `sockets` has the ports of each group.
pub(crate) fn start(
    context: &NodeContext,
    sockets: &BTreeMap<String, Ports>,
    counters: Arc<EventCounters>,
) {
    let core = open_core_port(context);

    // The only voter needs nobody's consent, so nothing else would tell it of a takeover by forced recovery. So if it
    // has another data node, it first listens for that node's replies. `Fault::Listening` keeps it from forwarding
    // meanwhile.
    let is_only_voter = context.store.status().borrow().is_only_voter();
    let listens = is_only_voter && peers(&context.store.state(), context.me).next().is_some();
    let mut listens_until = None;
    if listens {
        let why = "it has just started, and is checking that the other node has not taken over";
        context.eligibility.set(Fault::Listening, Some(why.to_owned()));
        listens_until = Some(clock::now() + LISTEN_TIME);
    } else {
        context.eligibility.set(Fault::Listening, None);
    }

    let mut ports = Vec::new();
    // An operator turns probes off where the switch isolates the nodes from each other.
    for access in context.access_ports().filter(|access| access.probes) {
        if let Some(sockets) = sockets.get(&access.group)
            && let Some(socket) = sockets.probes.get(&PortId(access.port))
        {
            ports.push(Port::access(access, sockets, socket.clone()));
        }
    }
    if let Some(core) = core {
        ports.push(core);
    }

    let continuation = match context.config.hold.without_quorum {
        WithoutQuorum::Continue => Some(Continuation::new(context.config.profile.lease_timing())),
        WithoutQuorum::Stop => None,
    };
    let probes = Probes {
        context: context.clone(),
        counters,
        ports,
        active_peers: BTreeSet::new(),
        continuation,
        listens_until,
    };
    context.lease.spawn(probes.run());
    // A simulated node has no routes of its own to check.
    if context.has_kernel() {
        context.supervise("routes", routes::watch);
    }
}

/// Opens the core port for probes. Only a shared core has one, since probes are Ethernet frames between the nodes.
fn open_core_port(context: &NodeContext) -> Option<Port> {
    if !context.has_kernel() {
        return None;
    }
    let name = context.config.core().shared()?;
    match PacketSocket::open_probes(name, true) {
        Ok(socket) => Some(Port::core(name, Arc::new(socket))),
        Err(error) => {
            warn!(%error, name, "cannot probe the core port");
            None
        }
    }
}

/// Returns the other data nodes.
fn peers(state: &State, me: NodeId) -> impl Iterator<Item = &model::Node> {
    state.nodes().filter(move |node| node.role == NodeRole::Data && node.id != me)
}

/// Returns the other data nodes that respond on a cluster path.
fn running_peers(context: &NodeContext, state: &State) -> Vec<NodeId> {
    let others = peers(state, context.me).map(|node| node.id);
    others.filter(|node| context.lease.paths().is_connected(*node)).collect()
}

/// Returns how many nodes could reply. A node that a forced recovery has left out counts, because it may have been
/// recovered too.
fn possible_peers(state: &State, me: NodeId) -> usize {
    peers(state, me).chain(state.lost_members().filter(|node| node.role == NodeRole::Data)).count()
}

struct Probes {
    context: NodeContext,
    counters: Arc<EventCounters>,
    ports: Vec<Port>,
    /// The active nodes that have replied since the last round.
    active_peers: BTreeSet<NodeId>,
    continuation: Option<Continuation>,
    /// Set while this node has [`Fault::Listening`].
    listens_until: Option<Tick>,
}

impl Probes {
    async fn run(mut self) {
        let interval = self.continuation.as_ref().map_or(POLL_INTERVAL, Continuation::interval);
        let mut round_at = Tick::ZERO;
        let mut lacks_carrier = false;
        while self.context.store.status().has_changed().is_ok() {
            let began_at = clock::now();
            let is_round = began_at >= round_at;
            if is_round {
                round_at = began_at + ROUND;
            }
            self.poll(is_round, began_at);
            self.pause((began_at + interval).min(round_at), &mut lacks_carrier).await;
        }
    }

    /// Waits, and asks for the core router if the carrier returns meanwhile. The kernel has lost its own request, and would
    /// drop all uploads until it repeats it after a second.
    async fn pause(&self, until: Tick, lacks_carrier: &mut bool) {
        let mut faults = self.context.eligibility.subscribe();
        loop {
            let has_fault = self.context.eligibility.has(Fault::Carrier);
            let has_returned = *lacks_carrier && !has_fault;
            *lacks_carrier = has_fault;
            if has_returned {
                for port in &self.ports {
                    port.ask_router(&self.context);
                }
            }
            tokio::select! {
                biased;
                () = clock::until(Some(until)) => return,
                Ok(()) = faults.changed() => {}
            }
        }
    }

    /// Reads all ports and responds to the other nodes' probes. With `is_round`, also sends probes and publishes the
    /// results.
    fn poll(&mut self, is_round: bool, began_at: Tick) {
        let context = &self.context;
        let state = context.store.state();
        // A node is active if it renews a lease, whether or not its fence is open. Its own voter has then promised the
        // lease to it.
        let is_active =
            context.lease.status().borrow().promises.values().any(|(to, _)| *to == context.me);
        let standing = match &self.continuation {
            Some(continuation) => continuation.standing(context, is_active),
            // Without continuation, this node does not announce itself before a takeover, so it may take over at any
            // time.
            None => Standing { may_take_over: true, ..Standing::default() },
        };
        // A node that is alone sends no probes, since none could be answered. It still responds.
        let is_probing = possible_peers(&state, context.me) > 0;
        // The standing that this node reports to another node.
        let towards = |node| Standing {
            is_requester_removed: context.store.is_removed(node),
            is_active,
            ..standing
        };

        let mut replies = Vec::new();
        for port in &mut self.ports {
            if is_round {
                port.prepare(context, &state, is_probing);
            }
            replies.extend(port.receive(towards, &self.counters));
            if is_round {
                port.round(context, &state, standing);
            } else if is_active && self.continuation.is_some() {
                // Continuation must know at every lease renewal whether the other nodes are silent.
                port.request(standing);
            }
        }
        if let Some(continuation) = &mut self.continuation {
            continuation.finish_round(context, &state, standing, &replies, began_at);
        }

        // A node that was cut off during a forced recovery learns only from these replies that it was removed. If each
        // of two nodes has removed the other, `must_leave` lets only one of them stay.
        if let Some((by, _)) =
            replies.iter().find(|(by, reply)| towards(*by).must_leave(context.me, *reply, *by))
        {
            context.store.report_removed(*by);
        } else if let Some(until) = &mut self.listens_until {
            // Silence proves nothing while there is no carrier, so the wait starts again.
            if context.eligibility.has(Fault::Carrier) {
                *until = began_at + LISTEN_TIME;
            } else if began_at >= *until || !replies.is_empty() {
                // Nobody has replied in time, or a reply has come that does not make this node leave.
                context.eligibility.set(Fault::Listening, None);
                self.listens_until = None;
            }
        }

        // Replies arrive between the rounds, so they are collected until a round publishes them.
        self.active_peers
            .extend(replies.iter().filter(|(_, reply)| reply.is_active).map(|(node, _)| *node));
        if is_round {
            self.publish(&state);
            self.active_peers.clear();
        }
    }

    fn publish(&self, state: &State) {
        let context = &self.context;
        let ports = &self.ports;
        let silent_core =
            ports.iter().find(|port| port.is_core() && port.evidence() == Some(Evidence::Silent));
        context.eligibility.update_probe_results(|results| {
            results.silent_core = silent_core.map(|port| port.interface.clone());
            // A standby sees no traffic, but may share the full link to the router with the active node.
            let core = ports.iter().find(|port| port.is_core());
            results.is_core_congested =
                core.is_some_and(|port| port.is_congested() || port.is_peer_impaired());
            results.ports = ports.iter().filter_map(Port::finding).collect();
            results.active_peers.clone_from(&self.active_peers);
            results.once_confirmed = ports.iter().filter_map(Port::once_confirmed).collect();
            let access = ports.iter().filter_map(|port| port.access.as_ref());
            let lacking = access.filter(|access| access.liveness.lacking_vlans().next().is_some());
            results.lacking_vlans = lacking.map(|access| access.port).collect();
            results.has_router = ports.iter().find_map(Port::has_router);
        });
        problems::record(context, state, ports);
        if let Some(continuation) = &self.continuation {
            context.health.report("continuation", continuation.problem(context, state));
        }
    }
}
