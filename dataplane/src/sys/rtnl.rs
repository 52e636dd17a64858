//! Connections and error handling for rtnetlink.

use crate::error::{DataplaneError, chain};
use crate::sys::monitor;
use netlink_packet_route::RouteNetlinkMessage;
use rtnetlink::Handle;
use rtnetlink::proto::Connection;
use rtnetlink::sys::AsyncSocket as _;
use tokio::task::JoinHandle;

/// Protocol number of the operator's static routes and addresses (`/etc/iproute2/rt_protos`). Pool routes use 182.
pub const STATIC_ROUTE_PROTOCOL: u8 = 183;

/// Opens a netlink socket in this network namespace; the task serves it.
pub(crate) fn connect() -> Result<(Handle, JoinHandle<()>), DataplaneError> {
    serve(rtnetlink::new_connection())
}

/// Opens a socket with strict checking, so that the kernel filters dumps. Other daemons may have a million routes.
pub(crate) fn connect_strictly() -> Result<(Handle, JoinHandle<()>), DataplaneError> {
    serve(rtnetlink::new_connection_with_strict_check())
}

fn serve<M>(
    opened: std::io::Result<(Connection<RouteNetlinkMessage>, Handle, M)>,
) -> Result<(Handle, JoinHandle<()>), DataplaneError> {
    let bound = opened.and_then(|(mut connection, handle, _)| {
        let address = connection.socket_mut().socket_mut().bind_auto()?;
        Ok((connection, handle, address))
    });
    let (connection, handle, address) =
        bound.map_err(|e| failed("open a netlink socket".to_owned(), &e))?;
    monitor::own_socket(address.port_number());
    Ok((handle, tokio::spawn(connection)))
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
