//! The keys `api.listen` and `api.port` of `bngd.toml`, which both the daemon and `bngctl setup` read.

use std::net::{IpAddr, SocketAddr};

/// The API's TCP port, unless a key names another.
pub const DEFAULT_PORT: u16 = 8443;

/// The reason why the keys name no address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ListenError {
    /// `api.listen` is malformed.
    #[error("is not an address such as 192.0.2.1 or 192.0.2.1:8443")]
    NotAnAddress,
    /// `api.port` contradicts `api.listen`.
    #[error("differs from the port in api.listen; remove one")]
    TwoPorts,
}

/// Returns the address to listen on. `listen` is an address with or without a port. Without it, the API listens only
/// on the node's `cluster_address`.
///
/// # Errors
/// [`ListenError`].
pub fn parse(
    listen: Option<&str>,
    port: Option<u16>,
    cluster_address: IpAddr,
) -> Result<SocketAddr, ListenError> {
    let separate_port = port.unwrap_or(DEFAULT_PORT);
    let Some(listen) = listen else { return Ok((cluster_address, separate_port).into()) };
    if let Ok(address) = listen.parse::<IpAddr>() {
        return Ok((address, separate_port).into());
    }
    let address: SocketAddr = listen.parse().map_err(|_| ListenError::NotAnAddress)?;
    if port.is_some_and(|port| port != address.port()) {
        return Err(ListenError::TwoPorts);
    }
    Ok(address)
}
