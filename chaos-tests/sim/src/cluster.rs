//! The machines on turmoil, and their service manager.

use crate::daemon::{self, Exit, Process};
use crate::machine::Machine;
use crate::network::Network;
use crate::site::{Link, Node, Site, Switch};
use anyhow::{Result, anyhow, bail};
use context::probe_socket::ProbeSocket as _;
use dataplane::Dataplane;
use gateway::member::Member;
use model::{GroupId, MacAddr, UnixMs};
use platform::Bug;
use raft_store::{Role, State};
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;
use std::sync::Arc;
use std::time::Duration;

/// The resolution of simulated time.
pub(crate) const TICK: Duration = Duration::from_millis(1);
/// Delay before a daemon that has ended is started again.
const RESTART_DELAY: Duration = Duration::from_millis(300);

pub(crate) struct Cluster {
    pub(crate) site: Site,
    pub(crate) machines: Vec<Arc<Machine>>,
    pub(crate) network: Network,
    /// True time since the start.
    pub(crate) now: Duration,
    /// The newest state that any node has applied.
    pub(crate) state: Arc<State>,
    turmoil: turmoil::Sim<'static>,
}

impl Cluster {
    /// Returns machines without power, whose wall clocks show `wall`.
    pub(crate) fn new(site: Site, wall: UnixMs, bug: Option<Bug>, rng: &mut Pcg64) -> Result<Self> {
        let mut turmoil = turmoil::Builder::new()
            .epoch(std::time::UNIX_EPOCH)
            .tick_duration(TICK)
            .simulation_duration(Duration::MAX)
            .rng_seed(rng.random())
            .enable_random_order()
            .build();
        let network = Network::new(Pcg64::from_rng(rng));
        let mut machines = Vec::new();
        for (node, identity) in site.nodes().zip(site.identities()?) {
            let machine = Machine::new((&site, node, identity), network.clone(), wall, bug, rng)?;
            let machine = Arc::new(machine);
            machines.push(Arc::clone(&machine));
            turmoil.host(node.to_string(), move || daemon::run(Arc::clone(&machine)));
        }
        Ok(Self { site, machines, network, now: Duration::ZERO, state: Arc::default(), turmoil })
    }

    pub(crate) fn machine(&self, node: Node) -> &Machine {
        &self.machines[usize::from(node.0)]
    }

    /// Returns the daemons that have started.
    pub(crate) fn members(&self) -> impl Iterator<Item = (Node, Arc<Member>)> + '_ {
        self.site.nodes().filter_map(|node| Some((node, self.member(node)?)))
    }

    pub(crate) fn member(&self, node: Node) -> Option<Arc<Member>> {
        Some(Arc::clone(&self.machine(node).process()?.member.get()?.0))
    }

    /// Runs a task in a node's daemon, if that has started.
    pub(crate) fn spawn<F>(&self, node: Node, task: impl FnOnce(Arc<Member>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let process = self.machine(node).process();
        if let Some((member, runtime)) = process.as_ref().and_then(|process| process.member.get()) {
            runtime.spawn(task(Arc::clone(member)));
        }
    }

    /// Returns the nodes whose fence for `group` is open.
    pub(crate) fn forwarding(
        &self,
        group: GroupId,
    ) -> impl Iterator<Item = (Node, Arc<Dataplane>)> + '_ {
        self.machines.iter().filter_map(move |m| Some((m.node, m.forwarding(group, self.now)?)))
    }

    /// Returns the leader of the highest term.
    pub(crate) fn leader(&self) -> Option<Node> {
        let leaders = self.members().filter_map(|(node, member)| {
            let status = member.context.store.status();
            let status = status.borrow();
            (status.role == Role::Leader).then_some((status.term, node))
        });
        leaders.max().map(|(_, node)| node)
    }

    /// Returns the highest term of any running node.
    pub(crate) fn term(&self) -> u64 {
        let terms = self.members().map(|(_, member)| member.context.store.status().borrow().term);
        terms.max().unwrap_or(0)
    }

    /// Boots a machine and starts its daemon, unless they are running.
    pub(crate) fn start(&mut self, node: Node) {
        let machine = self.machine(node);
        machine.power_on();
        if machine.process().is_none() {
            let process = Arc::new(Process::new(&self.site, machine));
            let mut state = machine.state();
            (state.process, state.start_at) = (Some(process), None);
            drop(state);
            self.turmoil.bounce(node.to_string());
        }
    }

    /// Kills a daemon, which the service manager starts again.
    pub(crate) fn kill(&mut self, node: Node) {
        let process = self.machine(node).state().process.take();
        if process.is_some() {
            self.machine(node).state().start_at = Some(self.now + RESTART_DELAY);
            self.turmoil.crash(node.to_string());
        }
    }

    pub(crate) fn power_off(&mut self, node: Node) {
        self.network.set_power(node, false);
        self.kill(node);
        let machine = self.machine(node);
        machine.disk.lose_power();
        let mut state = machine.state();
        (state.kernel, state.start_at) = (None, None);
    }

    /// Runs all daemons for one tick.
    ///
    /// # Errors
    /// A daemon exited without cause.
    pub(crate) fn step(&mut self) -> Result<()> {
        self.turmoil.step().map_err(|error| anyhow!("{error}"))?;
        self.now += TICK;
        for node in self.site.nodes() {
            if let Some(state) = self.member(node).map(|member| member.context.store.state())
                && state.applied() > self.state.applied()
            {
                self.state = state;
            }
            self.supervise(node)?;
            self.report_carrier(node);
        }
        self.network.advance(self.now);
        Ok(())
    }

    pub(crate) fn passes_frames(&self, node: Node, link: Link) -> bool {
        self.network.with_faults(|faults| faults.passes_frames(node, link))
    }

    /// Passes a port probe through a switch to the other daemons.
    pub(crate) fn deliver_probe(
        &self,
        from: Node,
        at: (GroupId, Switch),
        to: MacAddr,
        frame: &[u8],
    ) {
        let is_reached =
            |m: &&Arc<Machine>| m.node != from && self.passes_frames(m.node, Link::Access(at.1));
        for process in self.machines.iter().filter(is_reached).filter_map(|m| m.process()) {
            let port =
                process.ports.get(&at).filter(|port| to.is_multicast() || port.mac() == Some(to));
            port.inspect(|port| crate::lock(&port.probes_received).push_back(frame.to_vec()));
        }
    }

    fn has_carrier(&self, node: Node, link: Link) -> bool {
        self.network.with_faults(|faults| faults.has_carrier(node, link))
    }

    /// Lets a node's kernel see which of its cables have no carrier.
    fn report_carrier(&self, node: Node) {
        let access =
            self.site.ports().filter(|(_, switch)| !self.has_carrier(node, Link::Access(*switch)));
        let core = (!self.has_carrier(node, Link::Core)).then(|| "core".to_owned());
        let down = access.map(|(group, switch)| switch.interface(group)).chain(core).collect();
        if let Some(kernel) = &self.machine(node).state().kernel {
            kernel.plane.simulate_carrier_loss(down);
        }
    }

    fn supervise(&mut self, node: Node) -> Result<()> {
        let machine = self.machine(node);
        let is_due = machine.state().start_at.is_some_and(|at| at <= self.now);
        match machine.process().and_then(|process| process.exit.get().cloned()) {
            _ if !machine.disk.has_power() => self.power_off(node),
            Some(Exit::Corrupt(reason)) => bail!("the store of {node} does not open: {reason}"),
            Some(Exit::Failed(reason)) if !machine.disk.has_failed() => {
                bail!("{node} exited although its disk works: {reason}")
            }
            Some(Exit::Failed(reason)) => {
                tracing::info!(%node, reason, "the daemon exited");
                self.kill(node);
            }
            None if is_due => self.start(node),
            None => {}
        }
        Ok(())
    }
}
