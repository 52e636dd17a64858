//! Listening sockets of the Raft transport: one at the cluster address, and one at each additional address.

use super::AdditionalAddresses;
use futures::Stream;
use socket2::{Domain, Protocol, Socket, Type};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

const BACKLOG: i32 = 128;

/// Listens at the cluster address.
pub(crate) fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    listen(socket(address)?, address)
}

/// Listens at an additional address, which an interface without carrier may not have yet.
fn bind_additional(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = socket(address)?;
    if address.is_ipv4() { socket.set_freebind_v4(true) } else { socket.set_freebind_v6(true) }?;
    listen(socket, address)
}

fn socket(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // A restarted node must be able to bind while old connections are in TIME-WAIT.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

fn listen(socket: Socket, address: SocketAddr) -> io::Result<TcpListener> {
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Returns the connections to `primary`, and those from members to the same port at this node's additional addresses.
pub(super) fn incoming(
    primary: TcpListener,
    mut addresses: watch::Receiver<AdditionalAddresses>,
) -> impl Stream<Item = io::Result<TcpStream>> {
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
                Ok((_, from)) if !is_primary && !addresses.borrow().is_peer(from.ip()) => {
                    tracing::debug!(%from, "closed a connection from outside the cluster");
                }
                Ok((stream, _)) => break stream.set_nodelay(true).map(|()| stream),
                Err(error) => break Err(error),
            }
        };
        Some((accepted, (listeners, addresses)))
    })
}

struct Listeners {
    primary: TcpListener,
    additional: BTreeMap<IpAddr, TcpListener>,
}

impl Listeners {
    /// Polls for a connection, and whether it came to the cluster address.
    fn poll_accept(
        &self,
        cx: &mut Context<'_>,
    ) -> Poll<(io::Result<(TcpStream, SocketAddr)>, bool)> {
        let additional = self.additional.values().map(|listener| (listener, false));
        for (listener, is_primary) in [(&self.primary, true)].into_iter().chain(additional) {
            if let Poll::Ready(accepted) = listener.poll_accept(cx) {
                return Poll::Ready((accepted, is_primary));
            }
        }
        Poll::Pending
    }

    fn set_additional(&mut self, own: &[IpAddr]) {
        self.additional.retain(|address, _| own.contains(address));
        for &address in own {
            if self.additional.contains_key(&address) {
                continue;
            }
            let primary = self.primary.local_addr();
            match primary.and_then(|at| bind_additional(SocketAddr::new(address, at.port()))) {
                Ok(listener) => drop(self.additional.insert(address, listener)),
                Err(error) => tracing::warn!(
                    event = "TANDEM-PATH-UNAVAILABLE", %address, %error,
                    "cannot listen for Raft at an additional address; free the port and restart bngd"
                ),
            }
        }
    }
}
