//! Has the kernel verify the MAC addresses of the core's neighbours.
//!
//! The kernel verifies a stale entry only when the IP stack sends a packet by it, which the fast path does not. A router
//! that changes its MAC address unannounced would otherwise be cut off for good.

use crate::config::core::Core;
use crate::error::DataplaneError;
use crate::interfaces::setup::Links;
use crate::sys::rtnl::{connect, dump, failed};
use netlink_packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use rtnetlink::{Handle, NeighbourMessageBuilder};
use std::net::IpAddr;
use std::time::Duration;
use tokio::task::JoinHandle;

/// Like the kernel's default for `delay_first_probe_time`.
const PERIOD: Duration = Duration::from_secs(5);

/// Background task that runs until dropped.
#[derive(Debug)]
pub(crate) struct NeighbourVerifier([JoinHandle<()>; 2]);

impl Drop for NeighbourVerifier {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}

impl NeighbourVerifier {
    pub(crate) fn spawn(core: &Core) -> Result<Self, DataplaneError> {
        let interfaces: Vec<String> = core.interfaces().map(str::to_owned).collect();
        let (handle, connection) = connect()?;
        let verifier = tokio::spawn(async move {
            loop {
                tokio::time::sleep(PERIOD).await;
                if let Err(error) = verify(&handle, &interfaces).await {
                    tracing::warn!(%error, "cannot verify the core's neighbours");
                }
            }
        });
        Ok(Self([verifier, connection]))
    }
}

/// Returns the address of a stale entry that the kernel has resolved itself.
fn stale_address(entry: &NeighbourMessage) -> Option<IpAddr> {
    let is_external = entry.header.flags.contains(NeighbourFlags::ExtLearned);
    if entry.header.state != NeighbourState::Stale || is_external {
        return None;
    }
    entry.attributes.iter().find_map(|attribute| {
        if let NeighbourAttribute::Destination(NeighbourAddress::Inet(address)) = attribute {
            Some(IpAddr::V4(*address))
        } else if let NeighbourAttribute::Destination(NeighbourAddress::Inet6(address)) = attribute
        {
            Some(IpAddr::V6(*address))
        } else {
            None
        }
    })
}

/// Tries every stale entry, and returns the first error.
async fn verify(handle: &Handle, interfaces: &[String]) -> Result<(), DataplaneError> {
    let ports: Vec<u32> = interfaces.iter().filter_map(|name| Links::index(name).ok()).collect();
    let all = dump(|| handle.neighbour().dump().execute()).await;
    let mut stale = Vec::new();
    for entry in all.map_err(|e| failed("list neighbours".to_owned(), &e))? {
        let port = entry.header.ifindex;
        if ports.contains(&port)
            && let Some(address) = stale_address(&entry)
        {
            stale.push((port, address));
        }
    }
    let mut result = Ok(());
    for (port, address) in stale {
        // NTF_USE acts like a packet from the stack, and leaves the entry's address and state to the kernel.
        let entry = NeighbourMessageBuilder::new()
            .ifindex(port)
            .destination(address)
            .state(NeighbourState::None)
            .flags(NeighbourFlags::Use);
        let used = handle.neighbour().replace(entry.build()).execute().await;
        result =
            result.and(used.map_err(|e| failed(format!("verify the neighbour {address}"), &e)));
    }
    result
}
