//! The routers, the RADIUS server and the far end, on the lab's real interfaces.

use crate::product::billing::{self, SECRET};
use crate::product::router;
use crate::step::{Account, Attributes, SUBSCRIBERS, Spelling};
use anyhow::{Context as _, Result, anyhow};
use chaos_tests::lab::netns;
use chaos_tests::lab::probe::{SUBSCRIBER_PORT, TARGET_PORT};
use chaos_tests::lab::subscribers::{Host, index_of};
use chaos_tests::lab::topology::TARGET;
use dataplane::{PacketSocket, boottime_now};
use ether::{Frame, Udp4};
use model::{Secret, Tick};
use radius::server::Received;
use radius::{Code, PACKET_OCTETS_MAX, attr};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

pub(super) const SERVER: Ipv4Addr = Ipv4Addr::new(10, 255, 0, 254);
const TICK: Duration = Duration::from_millis(5);
const FRAME_BYTES: usize = 2048;
/// Values of Acct-Status-Type.
const START: [u8; 4] = [0, 0, 0, 1];
const STOP: [u8; 4] = [0, 0, 0, 2];

/// The state that the tasks share with the test.
pub(super) struct World {
    pub(super) hosts: Vec<Host>,
    pub(super) replies: [Option<Attributes>; SUBSCRIBERS],
    /// When the server was last asked about each subscriber.
    pub(super) asked_at: [Tick; SUBSCRIBERS],
    pub(super) accounts: [Account; SUBSCRIBERS],
    recorded: BTreeSet<(Vec<u8>, bool)>,
    /// The payloads that have reached the far end, with their source, and those that have come back.
    pub(super) arrived: BTreeMap<Vec<u8>, SocketAddr>,
    pub(super) returned: BTreeSet<Vec<u8>>,
}

impl World {
    /// Sends a datagram from a subscriber's line to the far end.
    pub(super) fn send(&mut self, i: usize, src: Ipv4Addr, payload: &[u8]) {
        let packet = Udp4 {
            src,
            dst: TARGET,
            src_port: SUBSCRIBER_PORT,
            dst_port: TARGET_PORT,
            ttl: 64,
            payload,
        };
        let frame = self.hosts[i].wrap(&packet.emit());
        self.hosts[i].out.extend(frame);
    }

    fn on_frame(&mut self, bytes: &[u8]) -> Option<()> {
        let frame = Frame::parse(bytes).ok()?;
        let host = self.hosts.iter_mut().find(|host| host.has_tags_of(&frame))?;
        self.returned.insert(host.on_frame(&frame, boottime_now())?.to_vec());
        Some(())
    }

    fn on_radius(&mut self, datagram: &[u8]) -> Result<Vec<u8>> {
        let secret = Secret::new(SECRET);
        let request = Received::open(datagram, &secret)?;
        let attributes = &request.packet.attributes;
        let text = |id| str::from_utf8(attributes.get(id)?).ok();
        let i = text(attr::CALLING_STATION_ID).and_then(|mac| index_of(mac.parse().ok()?));
        let Some(i) = i else {
            return Ok(request.answer(Code::AccessReject, &Default::default(), &secret)?);
        };
        if request.packet.code == Code::AccessRequest {
            self.asked_at[i] = boottime_now();
            return billing::answer(&request, i, self.replies[i]);
        }
        let status = attributes.get(attr::ACCT_STATUS_TYPE).context("no Acct-Status-Type")?;
        let id = attributes.get(attr::ACCT_SESSION_ID).context("no Acct-Session-Id")?;
        // A failover may repeat a record.
        if (status == START || status == STOP)
            && self.recorded.insert((id.to_vec(), status == STOP))
        {
            let service = text(attr::ERX_SERVICE_SESSION).or(text(attr::CISCO_SERVICE_INFO));
            billing::count(&mut self.accounts[i], service, (status == STOP).then_some(0));
        }
        Ok(request.answer(Code::AccountingResponse, &Default::default(), &secret)?)
    }
}

/// The running network. It stops on drop.
pub(super) struct Network {
    world: Arc<Mutex<World>>,
    _tasks: JoinSet<Result<()>>,
}

fn lock(world: &Mutex<World>) -> MutexGuard<'_, World> {
    world.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Opens a socket in a namespace, for this runtime.
fn open_in<T: Send>(namespace: &str, open: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let runtime = tokio::runtime::Handle::current();
    let work = || {
        let _entered = runtime.enter();
        netns::enter(namespace).and_then(|()| open())
    };
    std::thread::scope(|scope| scope.spawn(work).join())
        .map_err(|_| anyhow!("a thread panicked"))?
}

fn bind(namespace: &str, address: (Ipv4Addr, u16)) -> Result<UdpSocket> {
    open_in(namespace, || {
        let socket = std::net::UdpSocket::bind(address)?;
        socket.set_nonblocking(true)?;
        Ok(UdpSocket::from_std(socket)?)
    })
}

/// Answers each datagram with what `respond` returns.
async fn serve(
    socket: UdpSocket,
    respond: impl Fn(&[u8], SocketAddr) -> Result<Vec<u8>>,
) -> Result<()> {
    let mut buffer = vec![0; PACKET_OCTETS_MAX];
    loop {
        let (len, from) = socket.recv_from(&mut buffer).await?;
        // A lost response shows as a difference.
        let _ = socket.send_to(&respond(&buffer[..len], from)?, from).await;
    }
}

async fn run_routers(socket: PacketSocket, world: Arc<Mutex<World>>) -> Result<()> {
    let (mut buffers, mut received) = (vec![vec![0; FRAME_BYTES]; 32], Vec::new());
    loop {
        received.clear();
        let _ = tokio::time::timeout(TICK, socket.recv_batch(&mut buffers, &mut received)).await;
        let mut world = lock(&world);
        for (buffer, frame) in buffers.iter().zip(&received) {
            world.on_frame(&buffer[..frame.len]);
        }
        for host in &mut world.hosts {
            host.on_time(boottime_now());
            socket.send_batch(&Vec::from_iter(host.out.iter().map(Vec::as_slice)))?;
            (host.out, host.events) = Default::default();
        }
    }
}

impl Network {
    pub(super) fn start() -> Result<Self> {
        let world = Arc::new(Mutex::new(World {
            hosts: (0..SUBSCRIBERS).map(|i| router(i, Spelling::Exact)).collect(),
            replies: [Some(Attributes::default()); SUBSCRIBERS],
            asked_at: [Tick::ZERO; SUBSCRIBERS],
            accounts: Default::default(),
            recorded: BTreeSet::new(),
            arrived: BTreeMap::new(),
            returned: BTreeSet::new(),
        }));
        let mut tasks = JoinSet::new();
        tasks.spawn(run_routers(
            open_in("tdm-sub", || Ok(PacketSocket::open_all("acc")?))?,
            world.clone(),
        ));
        for port in [1812, 1813] {
            let world = world.clone();
            tasks.spawn(serve(bind("tdm-ops", (SERVER, port))?, move |request, _| {
                lock(&world).on_radius(request)
            }));
        }
        let far = world.clone();
        tasks.spawn(serve(bind("tdm-core", (TARGET, TARGET_PORT))?, move |payload, from| {
            lock(&far).arrived.insert(payload.to_vec(), from);
            Ok(payload.to_vec())
        }));
        Ok(Self { world, _tasks: tasks })
    }

    pub(super) fn world(&self) -> MutexGuard<'_, World> {
        lock(&self.world)
    }
}
