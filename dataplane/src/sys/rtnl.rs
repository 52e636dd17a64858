//! Connections and error handling for rtnetlink.

use crate::error::{DataplaneError, chain};
use crate::sys::monitor;
use futures::TryStreamExt as _;
use futures::future::{AbortHandle, abortable};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::route::RouteMessage;
use rtnetlink::Handle;
use rtnetlink::proto::Connection;
use rtnetlink::sys::AsyncSocket as _;
use tokio::task::JoinHandle;

/// Protocol number of the operator's static routes and addresses (`/etc/iproute2/rt_protos`). Pool routes use 182.
pub const STATIC_ROUTE_PROTOCOL: u8 = 183;

/// Opens a netlink socket in this network namespace; the task serves it.
pub(crate) fn connect() -> Result<(Handle, JoinHandle<()>), DataplaneError> {
    let (connection, handle) = bind(rtnetlink::new_connection())?;
    Ok((handle, tokio::spawn(connection)))
}

/// The thread that serves a socket. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct SocketThread(AbortHandle);

impl Drop for SocketThread {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Opens a socket for routes, with strict checking so that the kernel filters dumps.
///
/// The kernel still visits every route of a table, within one system call. With a full BGP table that takes about
/// 200 ms, which on a runtime worker would delay Raft and the lease. The socket therefore has a thread of its own.
pub(crate) fn connect_for_routes() -> Result<(Handle, SocketThread), DataplaneError> {
    let (connection, handle) = bind(rtnetlink::new_connection_with_strict_check())?;
    let (connection, abort) = abortable(connection);
    let runtime = tokio::runtime::Handle::current();
    std::thread::Builder::new()
        .name("netlink-routes".to_owned())
        .spawn(move || runtime.block_on(connection))
        .map_err(|e| failed("start a thread for netlink".to_owned(), &e))?;
    Ok((handle, SocketThread(abort)))
}

fn bind<M>(
    opened: std::io::Result<(Connection<RouteNetlinkMessage>, Handle, M)>,
) -> Result<(Connection<RouteNetlinkMessage>, Handle), DataplaneError> {
    let bound = opened.and_then(|(mut connection, handle, _)| {
        monitor::own_socket(connection.socket_mut().socket_mut().bind_auto()?.port_number());
        Ok((connection, handle))
    });
    bound.map_err(|e| failed("open a netlink socket".to_owned(), &e))
}

/// Lists the routes that have the family, table and protocol of `query`. Table 0 stands for all.
pub(crate) async fn dump_routes(
    handle: &Handle,
    query: RouteMessage,
) -> Result<Vec<RouteMessage>, DataplaneError> {
    let wanted = (query.header.address_family, query.header.protocol);
    let mut routes = match handle.route().get(query).execute().try_collect::<Vec<_>>().await {
        // A table does not exist before its first route.
        Err(rtnetlink::Error::NetlinkError(e)) if e.raw_code() == -libc::ENOENT => Vec::new(),
        routes => routes.map_err(|e| failed("list routes".to_owned(), &e))?,
    };
    // Callers delete what they do not expect, so do not rely on the kernel's filter. Without IPv6, for example, it
    // replies with the routes of all other families.
    routes.retain(|route| (route.header.address_family, route.header.protocol) == wanted);
    Ok(routes)
}

pub(crate) fn failed(action: String, error: &(dyn std::error::Error + 'static)) -> DataplaneError {
    DataplaneError::Netlink { action, detail: chain(error) }
}

/// Turns "no such route, address or interface" into success.
pub(crate) fn ignore_missing(result: Result<(), rtnetlink::Error>) -> Result<(), rtnetlink::Error> {
    match result {
        Err(rtnetlink::Error::NetlinkError(message))
            if [libc::ESRCH, libc::EADDRNOTAVAIL, libc::ENODEV].contains(&-message.raw_code()) =>
        {
            Ok(())
        }
        other => other,
    }
}
