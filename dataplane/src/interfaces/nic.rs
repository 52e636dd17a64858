//! XDP limits of NIC drivers that the kernel does not report.

use super::devices::driver_of;
use super::setup::Links;
use crate::sys::ethtool;

/// Drivers that let CPUs share a transmit queue for redirected frames. Others, such as mlx5_core and i40e, take the
/// CPU's number as the queue's and refuse the frames of higher CPUs.
const QUEUE_SHARING_DRIVERS: [&str; 5] = ["bnxt_en", "ice", "igb", "ixgbe", "virtio_net"];
/// With this private flag, mlx5_core leaves the first buffer of every frame empty once the MTU needs several buffers.
/// A program cannot parse such frames, so it must not claim to take them.
pub(crate) const EMPTY_FIRST_BUFFER_FLAG: &str = "rx_striding_rq";

/// Returns the number of the first CPU that cannot redirect to a device, if there is such a limit.
fn redirect_limit(driver: Option<&str>, queues: Option<u32>) -> Option<u32> {
    // A virtual device has no driver, and no limit.
    let driver = driver?;
    if QUEUE_SHARING_DRIVERS.contains(&driver) { None } else { queues }
}

impl Links {
    pub(crate) fn transmit_queues(&self, device: &str) -> Option<u32> {
        ethtool::transmit_queues(&self.control, device)
    }

    /// Returns the number of the first CPU from which native XDP cannot redirect to this device, if there is one.
    pub(crate) fn redirect_limit(&self, device: &str) -> Option<u32> {
        redirect_limit(driver_of(device).as_deref(), self.transmit_queues(device))
    }

    /// Whether a program that takes frames of several buffers finds their headers in the first.
    pub(crate) fn has_headers_in_first_buffer(&self, device: &str) -> bool {
        !ethtool::has_private_flag(&self.control, device, EMPTY_FIRST_BUFFER_FLAG)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_drivers_known_to_share_queues_take_redirects_from_every_cpu() {
        let rows = [
            (Some("mlx5_core"), Some(63), Some(63)),
            (Some("i40e"), Some(16), Some(16)),
            (Some("unknown"), Some(4), Some(4)),
            (Some("ice"), Some(16), None),
            (None, Some(1), None),
        ];
        for (driver, queues, limit) in rows {
            assert_eq!(redirect_limit(driver, queues), limit, "{driver:?}");
        }
    }
}
