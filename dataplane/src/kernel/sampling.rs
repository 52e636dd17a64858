//! Packet sampling for flow export.

use crate::ebpf::sampling::{Sample, SampledFlow};
use crate::error::DataplaneError;
use crate::sys::mutex::lock;
use crate::{Dataplane, Inner};
use std::net::{SocketAddr, SocketAddrV4};

impl Dataplane {
    /// Samples one in so many of the subscribers' packets; 0 for none.
    ///
    /// # Errors
    /// [`DataplaneError::Map`].
    pub fn set_sampling(&self, one_in: u32) -> Result<(), DataplaneError> {
        let Inner::Kernel(kernel) = &self.inner else { return Ok(()) };
        let maps = lock(&kernel.maps).sampling.clone();
        lock(&maps).set_rate(one_in)
    }

    /// Drains the samples. Also returns how many were lost since the last call.
    #[must_use]
    pub fn take_samples(&self) -> (Vec<Sample>, u64) {
        let Inner::Kernel(kernel) = &self.inner else { return (Vec::new(), 0) };
        let maps = lock(&kernel.maps).sampling.clone();
        lock(&maps).take()
    }

    /// Returns the public endpoint of a flow's subscriber, if that is behind CGNAT. The port is 0 without a mapping.
    #[must_use]
    pub fn public_end(&self, flow: &SampledFlow) -> Option<SocketAddrV4> {
        let (Inner::Kernel(kernel), SocketAddr::V4(inside)) = (&self.inner, flow.subscriber())
        else {
            return None;
        };
        kernel.nat.mapped(inside, flow.protocol)
    }
}
