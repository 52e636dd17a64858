//! A simulated machine: its disk, clocks, kernel and daemon.

use crate::daemon::Process;
use crate::disk::SimulatedDisk;
use crate::lock;
use crate::network::{Network, Segment};
use crate::site::{DATA_DIR, Node, Site};
use anyhow::Result;
use chaos_tests::sim::clock::{DriftingClock, TrueNs};
use context::node_config::{Config, Profile};
use dataplane::Dataplane;
use futures::future::BoxFuture;
use model::{GroupId, Tick, UnixMs};
use platform::fs::Disk;
use platform::{Bug, Host, Listener, Stream};
use raft_store::Identity;
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::Instant;

/// Clocks run fast by up to this much: half of the drift that the quorum lease tolerates.
const DRIFT_MAX_PPM: u32 = 10_000;
/// The RADIUS server's response time.
const RADIUS_DELAY: Duration = Duration::from_millis(20);

/// The kernel state, which a power failure resets.
pub(crate) struct Kernel {
    clock: DriftingClock,
    /// It outlives the daemon, as pinned eBPF maps do.
    pub(crate) plane: Arc<Dataplane>,
}

/// The changing parts of a machine.
pub(crate) struct MachineState {
    /// `None` without power.
    pub(crate) kernel: Option<Kernel>,
    /// `None` while the daemon does not run.
    pub(crate) process: Option<Arc<Process>>,
    /// When the service manager starts the daemon.
    pub(crate) start_at: Option<Duration>,
    /// The wall clock at the start of the simulation.
    pub(crate) wall_at_start: UnixMs,
    pub(crate) is_older_release: bool,
    /// The timer profile in `bngd.toml`.
    pub(crate) profile: Profile,
    rng: Pcg64,
}

pub(crate) struct Machine {
    pub(crate) node: Node,
    pub(crate) config: Config,
    pub(crate) identity: Identity,
    pub(crate) disk: SimulatedDisk,
    network: Network,
    bug: Option<Bug>,
    state: Mutex<MachineState>,
}

fn true_ns(now: Duration) -> TrueNs {
    TrueNs(u64::try_from(now.as_nanos()).unwrap_or(u64::MAX))
}

impl Machine {
    /// Returns a machine without power.
    pub(crate) fn new(
        (site, node, identity): (&Site, Node, Identity),
        network: Network,
        wall_at_start: UnixMs,
        bug: Option<Bug>,
        rng: &mut Pcg64,
    ) -> Result<Self> {
        let disk = SimulatedDisk::new(Path::new(DATA_DIR), Pcg64::from_rng(rng));
        let state = Mutex::new(MachineState {
            kernel: None,
            process: None,
            start_at: None,
            wall_at_start,
            is_older_release: site.has_older_witness && site.is_witness(node),
            profile: site.profiles[usize::from(node.0)],
            rng: Pcg64::from_rng(rng),
        });
        Ok(Self { node, config: site.config(node)?, identity, disk, network, bug, state })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, MachineState> {
        lock(&self.state)
    }

    pub(crate) fn process(&self) -> Option<Arc<Process>> {
        self.state().process.clone()
    }

    /// Boots the kernel, unless it is running.
    pub(crate) fn power_on(&self) {
        let mut state = self.state();
        if state.kernel.is_none() {
            let uptime = Tick::from_ms(state.rng.random_range(1_000..100_000));
            let drift_ppm = state.rng.random_range(0..=DRIFT_MAX_PPM);
            let clock = DriftingClock::new(true_ns(self.network.now()), uptime, drift_ppm);
            state.kernel = Some(Kernel { clock, plane: Arc::new(Dataplane::simulated()) });
            self.network.set_power(self.node, true);
        }
    }

    /// Returns the data plane if its fence for `group` is open at the true time `now`.
    pub(crate) fn forwarding(&self, group: GroupId, now: Duration) -> Option<Arc<Dataplane>> {
        let state = self.state();
        let Kernel { clock, plane } = state.kernel.as_ref()?;
        (clock.at(true_ns(now)) < plane.fence(group)).then(|| Arc::clone(plane))
    }

    /// Lets the kernel see a subscriber's frame on a port at the true time `now`.
    pub(crate) fn hear(&self, port: model::PortId, now: Duration) {
        if let Some(Kernel { clock, plane }) = &self.state().kernel {
            plane.simulate_heard(port, clock.at(true_ns(now)) + Duration::from_micros(1));
        }
    }

    /// Makes this machine the one on which the current tokio runtime runs.
    pub(crate) fn enter(self: &Arc<Self>) {
        let state = self.state();
        let Some(Kernel { clock, .. }) = state.kernel else { return };
        platform::enter(Arc::new(ProcessView {
            machine: Arc::clone(self),
            clock,
            started: (self.network.now(), Instant::now()),
            is_older_release: state.is_older_release,
        }));
    }
}

/// The machine as one process sees it.
struct ProcessView {
    machine: Arc<Machine>,
    clock: DriftingClock,
    /// The start of the process, in true time and on the clock of its runtime.
    started: (Duration, Instant),
    is_older_release: bool,
}

impl ProcessView {
    fn now(&self) -> Duration {
        self.started.0 + self.started.1.elapsed()
    }
}

impl Host for ProcessView {
    fn name(&self) -> String {
        self.machine.node.to_string()
    }

    fn disk(&self) -> &dyn Disk {
        &self.machine.disk
    }

    fn boot_time(&self) -> Tick {
        self.clock.at(true_ns(self.now()))
    }

    fn wall_time(&self) -> UnixMs {
        UnixMs(self.machine.state().wall_at_start.0 + true_ns(self.now()).0 / 1_000_000)
    }

    fn disk_latency(&self) -> Option<Duration> {
        self.machine.disk.latency()
    }

    fn thread_latency(&self) -> Duration {
        Duration::from_millis(self.machine.state().rng.random_range(0..=2))
    }

    fn listen(&self, address: SocketAddr) -> Box<dyn Listener> {
        self.machine.network.listen(address, self.machine.disk.clone())
    }

    fn connect(
        &self,
        local: Option<IpAddr>,
        remote: SocketAddr,
    ) -> BoxFuture<'static, io::Result<Box<dyn Stream>>> {
        let Machine { node, network, disk, .. } = &*self.machine;
        let local = local.unwrap_or_else(|| Segment::Management.address(*node));
        Box::pin(network.clone().connect(local, remote, disk.clone()))
    }

    fn bind_udp(&self, address: SocketAddr) -> Arc<dyn quinn::AsyncUdpSocket> {
        self.machine.network.bind_udp(address, self.machine.disk.clone())
    }

    fn send_radius(&self, request: Vec<u8>) -> BoxFuture<'static, Option<Vec<u8>>> {
        let machine = Arc::clone(&self.machine);
        Box::pin(async move {
            let request = machine.disk.has_power().then_some(request)?;
            let response = machine.network.send_radius(machine.node, &request)?;
            tokio::time::sleep(RADIUS_DELAY).await;
            Some(response)
        })
    }

    fn older_release(&self) -> Option<u32> {
        self.is_older_release.then_some(raft_store::LEVEL_OLDEST)
    }

    fn bug(&self) -> Option<Bug> {
        self.machine.bug
    }
}
