//! The simulated `bngd`: the store and the gateway, without the API and the management tasks.

use crate::lock;
use crate::machine::Machine;
use crate::network::Inbox;
use crate::site::{LAC, Site, Switch};
use context::node_config::Config;
use context::probe_socket::ProbeSocket;
use dataplane::Received;
use failover::raft_membership;
use futures::future::BoxFuture;
use gateway::member::{
    DataplanePolicy, DataplaneStartup, ManagementHandler, Member, MemberError, OpenedDataplane,
    open_store,
};
use model::{GroupId, MacAddr};
use raft_store::{OpenError, Remedy};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};
use subscribers::access::{FrameSocket, Ports, TunnelSocket};
use tokio::runtime::Handle;

/// Why a daemon exited.
#[derive(Clone, Debug)]
pub(crate) enum Exit {
    /// Its store failed verification, so it would stay out of service.
    Corrupt(String),
    Failed(String),
}

/// A running daemon.
pub(crate) struct Process {
    /// Set once it has started, with the runtime that runs it.
    pub(crate) member: OnceLock<(Arc<Member>, Handle)>,
    pub(crate) exit: OnceLock<Exit>,
    pub(crate) ports: BTreeMap<(GroupId, Switch), Arc<AccessPort>>,
    pub(crate) tunnels: Arc<TunnelPort>,
}

impl Process {
    pub(crate) fn new(site: &Site, machine: &Machine) -> Self {
        let ports = site.ports().filter(|_| !site.is_witness(machine.node));
        let ports = ports
            .map(|port| {
                (port, Arc::new(AccessPort { node: machine.node.0, ..AccessPort::default() }))
            })
            .collect();
        Self { member: OnceLock::new(), exit: OnceLock::new(), ports, tunnels: Arc::default() }
    }

    fn sockets(&self) -> BTreeMap<String, Ports> {
        let mut groups: BTreeMap<String, Ports> = BTreeMap::new();
        for (&(group, switch), socket) in &self.ports {
            let ports = groups.entry(format!("g{group}")).or_default();
            ports.tunnels = Some(Arc::clone(&self.tunnels) as _);
            ports.access.insert(switch.port(group), Arc::clone(socket) as _);
            ports.probes.insert(switch.port(group), Arc::clone(socket) as _);
        }
        groups
    }
}

/// Runs a machine's daemon, if it has one. Never returns: the simulation ends a process that has set its exit.
pub(crate) async fn run(machine: Arc<Machine>) -> turmoil::Result {
    if let Some(process) = machine.process() {
        machine.enter();
        let exit = match serve(&machine, &process).await {
            Err(MemberError::Store(error @ OpenError::Corrupt { .. })) => {
                Exit::Corrupt(error.to_string())
            }
            Err(error) => Exit::Failed(format!("{error:?}")),
            Ok(reason) => Exit::Failed(reason),
        };
        process.exit.get_or_init(|| exit);
    }
    std::future::pending().await
}

/// Serves until the store fails for good, and returns the reason.
async fn serve(machine: &Machine, process: &Process) -> Result<String, MemberError> {
    let (profile, identity) = (machine.state().profile, &machine.identity);
    let config = &Config { profile, disk_slow: profile.disk_slow(), ..machine.config.clone() };
    let store = open_store(config, identity).await?;
    let plane = machine.state().kernel.as_ref().map(|kernel| Arc::clone(&kernel.plane));
    let plane = plane.filter(|_| config.dataplane.is_some());
    let dataplane = OpenedDataplane::of(plane.map(|plane| (plane, process.sockets())));
    let dataplane = DataplaneStartup { dataplane, policy: DataplanePolicy::Required };
    let handler: ManagementHandler =
        Arc::new(|_, _, _| Box::pin(async { Err("not simulated".to_owned()) }));
    let member =
        Member::start(config, identity.clone(), None, store.clone(), dataplane, handler).await?;
    tokio::spawn(raft_membership::run(member.context.clone()));
    process.member.get_or_init(|| (member, Handle::current()));
    let mut failures = store.fatal();
    loop {
        if let Some(failure) = store.failure().filter(|failure| failure.remedy == Remedy::Exit) {
            return Ok(failure.reason);
        }
        if failures.changed().await.is_err() {
            return Ok("the store has stopped".to_owned());
        }
    }
}

/// A daemon's socket for L2TP.
#[derive(Default)]
pub(crate) struct TunnelPort {
    pub(crate) received: Mutex<Inbox<Vec<u8>>>,
    pub(crate) sent: Mutex<Vec<Vec<u8>>>,
}

impl TunnelSocket for TunnelPort {
    fn receive<'a>(&'a self, buf: &'a mut [u8]) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>> {
        Box::pin(async move {
            let datagram = poll_fn(|cx| lock(&self.received).poll_pop(cx)).await;
            buf[..datagram.len()].copy_from_slice(&datagram);
            Ok((datagram.len(), LAC))
        })
    }

    fn transmit(&self, datagram: &[u8], to: SocketAddr) -> io::Result<()> {
        assert_eq!(to, LAC, "an L2TP packet has the wrong destination");
        lock(&self.sent).push(datagram.to_vec());
        Ok(())
    }
}

/// A daemon's socket on an access port.
#[derive(Default)]
pub(crate) struct AccessPort {
    pub(crate) received: Mutex<Inbox<Vec<u8>>>,
    pub(crate) sent: Mutex<Vec<Vec<u8>>>,
    /// The same for its probe socket.
    pub(crate) probes_received: Mutex<VecDeque<Vec<u8>>>,
    pub(crate) probes_sent: Mutex<Vec<Vec<u8>>>,
    node: u8,
}

impl ProbeSocket for AccessPort {
    fn try_recv(&self, buf: &mut [u8]) -> io::Result<usize> {
        let frame = lock(&self.probes_received).pop_front().ok_or(io::ErrorKind::WouldBlock)?;
        buf[..frame.len()].copy_from_slice(&frame);
        Ok(frame.len())
    }

    fn send(&self, frame: &[u8]) {
        lock(&self.probes_sent).push(frame.to_vec());
    }

    fn mac(&self) -> Option<MacAddr> {
        Some(MacAddr([2, 0xff, 0, 0, 0, self.node]))
    }
}

impl FrameSocket for AccessPort {
    fn recv_batch<'a>(
        &'a self,
        bufs: &'a mut [Vec<u8>],
        out: &'a mut Vec<Received>,
    ) -> BoxFuture<'a, io::Result<usize>> {
        Box::pin(async move {
            let frame = poll_fn(|cx| lock(&self.received).poll_pop(cx)).await;
            bufs[0][..frame.len()].copy_from_slice(&frame);
            *out = vec![Received { len: frame.len(), at: None, outgoing: false }];
            Ok(1)
        })
    }

    fn send_batch(&self, frames: &[&[u8]]) -> io::Result<usize> {
        lock(&self.sent).extend(frames.iter().map(|frame| frame.to_vec()));
        Ok(frames.len())
    }

    fn rebind(&self) -> io::Result<()> {
        Ok(())
    }
}
