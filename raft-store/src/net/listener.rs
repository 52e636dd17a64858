//! Listening sockets of the Raft transport: one at the cluster address, and one at each additional address.

use super::AdditionalAddresses;
use futures::Stream;
use platform::Listener;
use socket2::{Domain, Protocol, Socket, Type};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::transport::server::{Connected, TcpConnectInfo};

const BACKLOG: i32 = 128;

/// Listens at the cluster address.
pub(crate) fn bind(address: SocketAddr) -> io::Result<Box<dyn Listener>> {
    listen(address, Binding::Assigned)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Binding {
    /// An interface must have the address.
    Assigned,
    /// An interface may get the address later, for example once it has carrier.
    Free,
}

fn listen(address: SocketAddr, binding: Binding) -> io::Result<Box<dyn Listener>> {
    if let Some(host) = platform::simulated() {
        return Ok(host.listen(address));
    }
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // A restarted node must be able to bind while old connections are in TIME-WAIT.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    match address {
        SocketAddr::V4(_) => socket.set_freebind_v4(binding == Binding::Free)?,
        SocketAddr::V6(_) => socket.set_freebind_v6(binding == Binding::Free)?,
    }
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(Box::new(Tcp(TcpListener::from_std(socket.into())?)))
}

struct Tcp(TcpListener);

impl Listener for Tcp {
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<Accepted>> {
        let (stream, from) = std::task::ready!(self.0.poll_accept(cx))?;
        stream.set_nodelay(true)?;
        Poll::Ready(Ok((Box::new(stream), from)))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

type Accepted = (Box<dyn platform::Stream>, SocketAddr);

/// An accepted connection, as tonic needs it.
pub(super) struct Connection {
    stream: Box<dyn platform::Stream>,
    from: SocketAddr,
}

impl Connected for Connection {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        TcpConnectInfo { local_addr: None, remote_addr: Some(self.from) }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Returns the connections to `primary`, and those from members to the same port at this node's additional addresses.
pub(super) fn incoming(
    primary: Box<dyn Listener>,
    mut addresses: watch::Receiver<AdditionalAddresses>,
) -> impl Stream<Item = io::Result<Connection>> {
    // Make the first poll open the additional listeners.
    addresses.mark_changed();
    let listeners = Listeners { primary, additional: BTreeMap::new() };
    futures::stream::unfold((listeners, addresses), |(mut listeners, mut addresses)| async move {
        let accepted = loop {
            let (accepted, is_primary) = tokio::select! {
                accepted = poll_fn(|cx| listeners.poll_accept(cx)) => accepted,
                Ok(()) = addresses.changed() => {
                    let own = addresses.borrow_and_update().own.clone();
                    listeners.set_additional(&own);
                    continue;
                }
            };
            match accepted {
                // An additional address can be public, so only members may connect to it.
                Ok((_, from)) if !is_primary && !addresses.borrow().is_peer(from.ip()) => {
                    tracing::debug!(%from, "closed a connection from outside the cluster");
                }
                Ok((stream, from)) => break Ok(Connection { stream, from }),
                Err(error) => break Err(error),
            }
        };
        Some((accepted, (listeners, addresses)))
    })
}

struct Listeners {
    primary: Box<dyn Listener>,
    additional: BTreeMap<IpAddr, Box<dyn Listener>>,
}

impl Listeners {
    /// Polls for a connection, and whether it came to the cluster address.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<(io::Result<Accepted>, bool)> {
        if let Poll::Ready(accepted) = self.primary.poll_accept(cx) {
            return Poll::Ready((accepted, true));
        }
        for listener in self.additional.values() {
            if let Poll::Ready(accepted) = listener.poll_accept(cx) {
                return Poll::Ready((accepted, false));
            }
        }
        Poll::Pending
    }

    /// Opens and closes listeners so that each address in `own` has one.
    fn set_additional(&mut self, own: &[IpAddr]) {
        self.additional.retain(|address, _| own.contains(address));
        for &address in own {
            if self.additional.contains_key(&address) {
                continue;
            }
            let primary = self.primary.local_addr();
            let listener =
                primary.and_then(|at| listen(SocketAddr::new(address, at.port()), Binding::Free));
            match listener {
                Ok(listener) => {
                    self.additional.insert(address, listener);
                }
                Err(error) => tracing::warn!(
                    event = "TANDEM-PATH-UNAVAILABLE", %address, %error,
                    "cannot listen for Raft at an additional address; free the port and restart bngd"
                ),
            }
        }
    }
}
