//! Connections and error handling for rtnetlink.

use crate::error::{DataplaneError, chain};
use crate::sys::monitor;
use futures::future::{AbortHandle, abortable};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::route::RouteMessage;
use rtnetlink::Handle;
use rtnetlink::proto::{Connection, NetlinkProtoError};
use rtnetlink::sys::AsyncSocket as _;
use std::future::ready;
use std::time::Duration;
use tokio::task::JoinHandle;

/// Protocol number of the operator's static routes and addresses (`/etc/iproute2/rt_protos`). Pool routes use 182.
pub const STATIC_ROUTE_PROTOCOL: u8 = 183;
/// How often [`dump`] starts again before it gives up, and how long it waits each time.
const DUMP_RETRIES_MAX: u32 = 50;
const DUMP_RETRY_DELAY: Duration = Duration::from_millis(10);

/// Opens a netlink socket in this network namespace; the task serves it.
pub(crate) fn connect() -> Result<(Handle, JoinHandle<()>), DataplaneError> {
    let (connection, handle) = bind(rtnetlink::new_connection())?;
    Ok((handle, serve(connection)))
}

/// Starts the task that serves a socket.
pub(crate) fn serve(connection: Connection<RouteNetlinkMessage>) -> JoinHandle<()> {
    tokio::spawn(async {
        // The socket's requests and notifications end with the same error, so their readers report it.
        let _reported = connection.await;
    })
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
    let bound = opened.and_then(|(connection, handle, _)| {
        monitor::own_socket(connection.socket_ref().socket_ref().bind_auto()?.port_number());
        Ok((connection, handle))
    });
    bound.map_err(|e| failed("open a netlink socket".to_owned(), &e))
}

/// Collects the replies to the dump that `request` starts.
///
/// The kernel marks a dump of interfaces or addresses as incomplete if one of them changes meanwhile, which any program on
/// the host can cause. The dump is then repeated.
pub(crate) async fn dump<T, Replies>(
    request: impl Fn() -> Replies,
) -> Result<Vec<T>, rtnetlink::Error>
where
    Replies: Stream<Item = Result<T, rtnetlink::Error>>,
{
    for _ in 0..DUMP_RETRIES_MAX {
        match request().filter(|reply| ready(!is_undecodable(reply))).try_collect().await {
            Err(rtnetlink::Error::IncompleteDump) => {}
            // A socket has one dump at a time, and the rest of the incomplete one may still be unread.
            Err(rtnetlink::Error::NetlinkError(e)) if e.code == -libc::EBUSY => {}
            // A table does not exist before its first route, and a host may have been booted without IPv6.
            Err(rtnetlink::Error::NetlinkError(e))
                if [libc::ENOENT, libc::EAFNOSUPPORT].contains(&-e.code) =>
            {
                return Ok(Vec::new());
            }
            result => return result,
        }
        // The kernel does not announce the end of a burst of changes, so there is no condition to wait for.
        tokio::time::sleep(DUMP_RETRY_DELAY).await;
    }
    Err(rtnetlink::Error::IncompleteDump)
}

/// Logs an entry of a dump that the library cannot decode. Another program's unusual device or route must not hide all
/// the others.
fn is_undecodable<T>(reply: &Result<T, rtnetlink::Error>) -> bool {
    let Err(rtnetlink::Error::NetlinkProtoError(NetlinkProtoError::MalformedMessage {
        error, ..
    })) = reply
    else {
        return false;
    };
    tracing::warn!(%error, "skipped a netlink message that cannot be decoded");
    true
}

/// Lists the routes that have the family, table and protocol of `query`. Table 0 stands for all.
pub(crate) async fn dump_routes(
    handle: &Handle,
    query: RouteMessage,
) -> Result<Vec<RouteMessage>, DataplaneError> {
    let wanted = (query.header.address_family, query.header.protocol);
    let mut request = handle.route().dump();
    *request.message_mut() = query;
    let listed = dump(|| request.clone().execute()).await;
    let mut routes = listed.map_err(|e| failed("list routes".to_owned(), &e))?;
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
            if [libc::ESRCH, libc::EADDRNOTAVAIL, libc::ENODEV].contains(&-message.code) =>
        {
            Ok(())
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use netlink_packet_route::AddressFamily;

    #[tokio::test]
    async fn a_family_that_the_kernel_lacks_has_no_rules() {
        let (handle, _task) = connect().unwrap();
        // No kernel has policy rules for MPLS. One without IPv6 gives the same error for that family.
        let rules = dump(|| handle.rule().dump().match_family(AddressFamily::Mpls).execute()).await;
        assert_eq!(rules.unwrap(), []);
    }
}
