//! The state of one device that changes without a notification, or that few callers need.

use super::settings::Interfaces;
use futures::TryStreamExt as _;
use netlink_packet_route::link::{LinkAttribute, LinkXdp, XdpAttached};

/// The state of a device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LinkStatus {
    /// Frames that the NIC has dropped because its receive ring was full.
    pub(crate) missed: u64,
    /// Whether its XDP program runs in the driver; `None` without a program.
    pub(crate) is_xdp_native: Option<bool>,
}

impl Interfaces {
    /// Returns the state of a device, or `None` if it is gone.
    pub(crate) async fn status(&self, index: u32) -> Option<LinkStatus> {
        let mut reply = self.handle.link().dump().match_ifindex(index).execute();
        let mut status = LinkStatus::default();
        for attribute in reply.try_next().await.ok()??.attributes {
            if let LinkAttribute::Stats64(stats) = &attribute {
                // Drivers differ in which of these they use, and some count a frame in two. `rx_dropped` may include
                // what XDP has dropped.
                status.missed =
                    stats.rx_missed_errors.max(stats.rx_fifo_errors).max(stats.rx_over_errors);
            } else if let LinkAttribute::Xdp(xdp) = &attribute {
                status.is_xdp_native = if xdp.contains(&LinkXdp::Attached(XdpAttached::None)) {
                    None
                } else {
                    Some(xdp.contains(&LinkXdp::Attached(XdpAttached::Driver)))
                };
            }
        }
        Some(status)
    }
}
