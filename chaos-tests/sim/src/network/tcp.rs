//! TCP, with Linux's retransmission timers.
//!
//! A killed process closes its connections. A machine that loses power just falls silent, and resets them once it is
//! back.

use super::{Inbox, Network, State};
use crate::disk::SimulatedDisk;
use crate::lock;
use platform::{Listener, Stream};
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// First retransmission timeouts of a segment and of a SYN. They double with each attempt.
const RTO: Duration = Duration::from_millis(200);
const SYN_RTO: Duration = Duration::from_secs(1);

#[derive(Debug)]
enum Segment {
    Data(Vec<u8>),
    Fin,
    Reset,
}

/// Identifies one end of a connection. The other end differs in the lowest bit.
type EndId = u64;

/// The segments that one end has sent and that have not arrived yet.
#[derive(Debug)]
struct Unacknowledged {
    route: Route,
    segments: VecDeque<(Duration, Segment)>,
    retry_at: Duration,
    rto: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Route {
    from: SocketAddr,
    to: SocketAddr,
    /// The boot of the sending machine.
    boot: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Tcp {
    listeners: BTreeMap<SocketAddr, Inbox<(EndId, Route)>>,
    /// The open ends.
    inboxes: BTreeMap<EndId, Inbox<Segment>>,
    sent: BTreeMap<EndId, Unacknowledged>,
}

impl State {
    fn route(&self, from: SocketAddr, to: SocketAddr) -> Route {
        Route { from, to, boot: self.boots.get(&from.ip()).copied() }
    }

    fn send_segment(&mut self, end: EndId, route: Route, segment: Segment) {
        let bytes = if let Segment::Data(data) = &segment { data.len() } else { 0 };
        let due = self.send(route.from, route.to, bytes);
        let new = Unacknowledged { route, segments: VecDeque::new(), retry_at: due, rto: RTO };
        self.tcp.sent.entry(end).or_insert(new).segments.push_back((due, segment));
    }

    pub(super) fn deliver_segments(&mut self) {
        for (end, mut sent) in std::mem::take(&mut self.tcp.sent) {
            let Route { from, to, boot } = sent.route;
            if self.boots.get(&from.ip()).copied() != boot {
                continue;
            }
            while sent.segments.front().is_some_and(|(due, _)| sent.retry_at.max(*due) <= self.now)
            {
                if !self.passes_tcp(from.ip(), to.ip()) {
                    (sent.retry_at, sent.rto) = (self.now + sent.rto, sent.rto * 2);
                } else if let Some((_, segment)) = sent.segments.pop_front() {
                    sent.rto = RTO;
                    self.receive(end ^ 1, segment);
                }
            }
            if !sent.segments.is_empty() {
                self.tcp.sent.insert(end, sent);
            }
        }
    }

    fn receive(&mut self, end: EndId, segment: Segment) {
        if let Some(inbox) = self.tcp.inboxes.get_mut(&end) {
            inbox.push(segment);
        } else if let Some(sender) = self.tcp.inboxes.get_mut(&(end ^ 1)) {
            sender.push(Segment::Reset);
        }
    }

    /// Returns `None` if the SYN or its answer is lost.
    fn handshake(&mut self, local: IpAddr, to: SocketAddr) -> Option<io::Result<(EndId, Route)>> {
        if !(self.passes_tcp(local, to.ip()) && self.passes_tcp(to.ip(), local)) {
            return None;
        }
        let (end, from) = (2 * self.new_id(), SocketAddr::new(local, 0));
        let back = self.route(to, from);
        let Some(listener) = self.tcp.listeners.get_mut(&to) else {
            return Some(Err(ErrorKind::ConnectionRefused.into()));
        };
        listener.push((end ^ 1, back));
        self.tcp.inboxes.extend([end, end ^ 1].map(|end| (end, Inbox::default())));
        Some(Ok((end, self.route(from, to))))
    }
}

impl Network {
    /// Listens on the machine that has `disk`.
    pub(crate) fn listen(&self, local: SocketAddr, disk: SimulatedDisk) -> Box<dyn Listener> {
        lock(&self.0).tcp.listeners.insert(local, Inbox::default());
        Box::new(Listening { network: self.clone(), local, disk })
    }

    /// Connects from the machine that has `disk`.
    pub(crate) async fn connect(
        self,
        local: IpAddr,
        remote: SocketAddr,
        disk: SimulatedDisk,
    ) -> io::Result<Box<dyn Stream>> {
        let mut rto = SYN_RTO;
        loop {
            let round_trip = {
                let mut state = lock(&self.0);
                2 * (state.send(SocketAddr::new(local, 0), remote, 0) - state.now)
            };
            tokio::time::sleep(round_trip).await;
            let answer = lock(&self.0).handshake(local, remote);
            if let Some(answer) = answer {
                let (end, route) = answer?;
                return Ok(Box::new(Connection { network: self, end, route, disk }));
            }
            tokio::time::sleep(rto).await;
            rto *= 2;
        }
    }
}

struct Listening {
    network: Network,
    local: SocketAddr,
    disk: SimulatedDisk,
}

impl Drop for Listening {
    fn drop(&mut self) {
        let mut state = lock(&self.network.0);
        let backlog = state.tcp.listeners.remove(&self.local).unwrap_or_default();
        for (end, _) in backlog.items {
            state.tcp.inboxes.remove(&end);
        }
    }
}

impl Listener for Listening {
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Box<dyn Stream>, SocketAddr)>> {
        let mut state = lock(&self.network.0);
        let backlog = state.tcp.listeners.get_mut(&self.local).ok_or(ErrorKind::NotConnected)?;
        let (end, route) = ready!(backlog.poll_pop(cx));
        let (network, disk) = (self.network.clone(), self.disk.clone());
        Poll::Ready(Ok((Box::new(Connection { network, end, route, disk }), route.to)))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.local)
    }
}

struct Connection {
    network: Network,
    end: EndId,
    route: Route,
    /// Tells whether the power has failed within the current tick.
    disk: SimulatedDisk,
}

impl Connection {
    fn send(&self, segment: Segment) {
        if self.disk.has_power() {
            lock(&self.network.0).send_segment(self.end, self.route, segment);
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.send(Segment::Fin);
        lock(&self.network.0).tcp.inboxes.remove(&self.end);
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = lock(&self.network.0);
        let inbox = state.tcp.inboxes.get_mut(&self.end).ok_or(ErrorKind::NotConnected)?;
        let (unread, result) = match ready!(inbox.poll_pop(cx)) {
            Segment::Data(mut data) => {
                let rest = data.split_off(data.len().min(buf.remaining()));
                buf.put_slice(&data);
                ((!rest.is_empty()).then_some(Segment::Data(rest)), Ok(()))
            }
            Segment::Fin => (Some(Segment::Fin), Ok(())),
            Segment::Reset => (Some(Segment::Reset), Err(ErrorKind::ConnectionReset.into())),
        };
        unread.into_iter().for_each(|segment| inbox.items.push_front(segment));
        Poll::Ready(result)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        if !buf.is_empty() {
            self.send(Segment::Data(buf.to_vec()));
        }
        Poll::Ready(Ok(buf.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.send(Segment::Fin);
        Poll::Ready(Ok(()))
    }
}
