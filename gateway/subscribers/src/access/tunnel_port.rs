//! The UDP port of the L2TP endpoint, with its receive queue. It is open only on the active node.
//!
//! The *endpoint* is the cluster's one L2TP address, which one group has. The node's L2TP *fault* counts against its
//! eligibility to take over a group.

use super::events::EventCounters;
use super::fair_queue::FairQueue;
use super::l2tp::address_of;
use super::socket::TunnelSocket;
use context::eligibility::Fault;
use context::{NodeContext, clock};
use l2tp::wire::Packet;
use model::l2tp::PORT;
use model::{GroupId, Tick};
use raft_store::{State, Store};
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tracing::warn;

const DATAGRAMS_MAX: usize = 16_384;
/// Datagrams that the engine handles at a time.
const BATCH: usize = 64;
/// Room for a reassembled data packet, or a control message with all AVPs.
const DATAGRAM_BYTES: usize = 4096;
const SOCKET_BUFFER_BYTES: i32 = 8 << 20;
/// How often a standby tries the port.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A shorter failure is no fault: this daemon's former socket may not be closed yet.
const FAULT_AFTER: Duration = Duration::from_secs(2);

pub(super) type Datagram = (SocketAddr, Vec<u8>);

/// The senders that share the queue fairly. A flood adds at most one sender for each value of `Other`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sender {
    /// The control messages of a tunnel.
    Control(u16),
    /// The PPP control protocols of a tunnel's subscribers.
    Ppp(u16),
    /// The IP packets of a tunnel's subscribers.
    Ip(u16),
    /// Anything else, by the last byte of its address.
    Other(u8),
}

impl Sender {
    fn of((from, bytes): &Datagram, group: GroupId, state: &State) -> Self {
        // A datagram counts towards a tunnel only if it comes from that tunnel's peer.
        let is_own =
            |id| state.tunnel(group, id).is_some_and(|tunnel| tunnel.saved.head.peer == *from);
        match (Packet::parse(bytes), from) {
            (Ok(Packet::Control(control)), _) if is_own(control.tunnel) => {
                Self::Control(control.tunnel)
            }
            // The PPP protocol numbers of IPv4 and IPv6 start with a zero byte.
            (Ok(Packet::Data { tunnel, ppp: [0, ..], .. }), _) if is_own(tunnel) => {
                Self::Ip(tunnel)
            }
            (Ok(Packet::Data { tunnel, .. }), _) if is_own(tunnel) => Self::Ppp(tunnel),
            (_, SocketAddr::V4(from)) => Self::Other(from.ip().octets()[3]),
            (_, SocketAddr::V6(_)) => Self::Other(0),
        }
    }
}

struct Queue {
    /// Numbered by arrival.
    datagrams: Mutex<FairQueue<(u64, Datagram), Sender>>,
    arrived: Notify,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, FairQueue<(u64, Datagram), Sender>> {
        self.datagrams.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self) -> Vec<Datagram> {
        let mut datagrams = self.lock();
        let mut batch: Vec<_> = std::iter::from_fn(|| datagrams.pop()).take(BATCH).collect();
        // Restore the order of arrival, because a PPP frame that overtakes its ICCN would be dropped.
        batch.sort_unstable_by_key(|(number, _)| *number);
        batch.into_iter().map(|(_, datagram)| datagram).collect()
    }
}

struct Open {
    address: Ipv4Addr,
    socket: Arc<dyn TunnelSocket>,
    queue: Arc<Queue>,
    reader: AbortHandle,
}

impl Drop for Open {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

pub(super) struct TunnelPort {
    context: NodeContext,
    group: GroupId,
    counters: Arc<EventCounters>,
    /// Used instead of a UDP socket.
    simulated: Option<Arc<dyn TunnelSocket>>,
    open: Option<Open>,
    failing_since: Option<Tick>,
}

impl Drop for TunnelPort {
    fn drop(&mut self) {
        self.report(None);
    }
}

fn bind(address: Ipv4Addr) -> io::Result<Arc<dyn TunnelSocket>> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    // The data plane may not have added the address yet.
    socket.set_freebind_v4(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::from((address, PORT)).into())?;
    let socket = std::os::fd::OwnedFd::from(socket);
    dataplane::enlarge_buffers(&socket, SOCKET_BUFFER_BYTES)?;
    Ok(Arc::new(tokio::net::UdpSocket::from_std(socket.into())?))
}

async fn read(
    socket: Arc<dyn TunnelSocket>,
    queue: Arc<Queue>,
    store: Store,
    group: GroupId,
    counters: Arc<EventCounters>,
) {
    let mut buf = vec![0; DATAGRAM_BYTES];
    for number in 0..u64::MAX {
        match socket.receive(&mut buf).await {
            // A datagram that fills the buffer may have been truncated.
            Ok((len, from)) if len < buf.len() => {
                let datagram = (from, buf[..len].to_vec());
                let sender = Sender::of(&datagram, group, &store.state());
                if queue.lock().push(sender, (number, datagram)).is_some() {
                    counters.add("l2tp_drop", "shed");
                }
                queue.arrived.notify_one();
            }
            Ok(_) => counters.add("l2tp_drop", "too_big"),
            Err(_) => counters.add("l2tp_drop", "receive_failed"),
        }
    }
}

impl TunnelPort {
    pub(super) fn new(
        context: NodeContext,
        group: GroupId,
        counters: Arc<EventCounters>,
        simulated: Option<Arc<dyn TunnelSocket>>,
    ) -> Self {
        Self { context, group, counters, simulated, open: None, failing_since: None }
    }

    /// Opens, moves or closes the port as configured. A failure is reported, and the next call tries again.
    pub(super) fn follow(&mut self, state: &State) {
        // A simulated node must not bind a port of the real host. It can use only a socket that the test provides.
        let can_open = self.context.has_kernel() || self.simulated.is_some();
        let address = if can_open { address_of(self.group, state) } else { None };
        let Some(address) = address else {
            self.close();
            return self.report(None);
        };
        if self.open.as_ref().is_some_and(|open| open.address == address) {
            return;
        }

        // Any open port has a former address. Dropping it stops its reader and discards its queue.
        self.open = None;
        let socket = match &self.simulated {
            Some(socket) => Ok(socket.clone()),
            None => bind(address),
        };
        let socket = match socket {
            Ok(socket) => socket,
            Err(error) => return self.report(Some(error)),
        };
        let queue = Arc::new(Queue {
            datagrams: Mutex::new(FairQueue::new(DATAGRAMS_MAX)),
            arrived: Notify::new(),
        });
        // The reader drains the socket into a queue that senders share fairly, so a flood cannot displace a tunnel's
        // control messages. A panic in a vital task stops the daemon.
        let reader = context::supervisor::spawn_vital(read(
            socket.clone(),
            queue.clone(),
            self.context.store.clone(),
            self.group,
            self.counters.clone(),
        ));
        self.open = Some(Open { address, socket, queue, reader });
        self.report(None);
    }

    pub(super) fn close(&mut self) {
        self.open = None;
    }

    /// Keeps checking that this standby could open the port. Cancel-safe.
    pub(super) async fn check(&mut self) -> ! {
        while self.context.has_kernel() {
            clock::until(Some(clock::now() + CHECK_INTERVAL)).await;
            self.close();
            let address = address_of(self.group, &self.context.store.state());
            self.report(address.and_then(|address| bind(address).err()));
        }
        std::future::pending().await
    }

    /// Raises the node's L2TP fault once the port has failed to open for a while. `None` clears the fault.
    fn report(&mut self, error: Option<io::Error>) {
        let eligibility = &self.context.eligibility;
        let now = clock::now();
        let Some(error) = error else {
            // All groups share the fault, so only the group that has failed may clear it.
            if self.failing_since.take().is_some() {
                eligibility.set(Fault::L2tp, None);
            }
            return;
        };
        let why = format!("UDP port {PORT} cannot be opened: {error}");
        let failing_since = *self.failing_since.get_or_insert(now);
        if now.since(failing_since) >= FAULT_AFTER && eligibility.explain(Fault::L2tp, why) {
            warn!(%error, "cannot open the UDP port for L2TP; stop any other L2TP server on this node");
        }
    }

    pub(super) fn send(&self, datagram: &[u8], to: SocketAddr) {
        let is_sent = match &self.open {
            Some(open) => open.socket.transmit(datagram, to).is_ok(),
            None => false,
        };
        if !is_sent {
            self.counters.add("l2tp_drop", "send_failed");
        }
    }

    /// Waits for datagrams. Cancel-safe.
    pub(super) async fn next(&self) -> Vec<Datagram> {
        let Some(Open { queue, .. }) = &self.open else { return std::future::pending().await };
        tokio::task::coop::consume_budget().await;
        loop {
            let batch = self.take();
            if !batch.is_empty() {
                return batch;
            }
            queue.arrived.notified().await;
        }
    }

    /// Returns some datagrams, without waiting.
    pub(super) fn take(&self) -> Vec<Datagram> {
        self.open.as_ref().map(|open| open.queue.take()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ppp_frame_does_not_overtake_the_control_messages_before_it() {
        let queue =
            Queue { datagrams: Mutex::new(FairQueue::new(DATAGRAMS_MAX)), arrived: Notify::new() };
        let lac = SocketAddr::from(([192, 0, 2, 7], PORT));
        let senders = [Sender::Control(1), Sender::Control(1), Sender::Control(1), Sender::Ppp(1)];
        for (number, sender) in (0..).zip(senders) {
            assert!(queue.lock().push(sender, (number.into(), (lac, vec![number]))).is_none());
        }
        assert_eq!(queue.take(), [0, 1, 2, 3].map(|number| (lac, vec![number])));
    }
}
