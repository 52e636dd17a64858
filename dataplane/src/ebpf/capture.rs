//! Packet capture on the access ports (`bpf/capture.h`).

use crate::ebpf::abi::{CaptureHostValue, CaptureValue};
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use aya::maps::{Array, MapData, PerCpuArray, RingBuf};
use model::{MacAddr, Tick};
use std::net::Ipv4Addr;

/// Maximum bytes read from the ring buffer at a time: its size.
const READ_BYTES_MAX: usize = 2 << 20;

/// A host whose frames are captured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CaptureHost {
    /// The MAC address that its frames have on the access port.
    pub mac: MacAddr,
    /// Its address, if it shares that MAC address with others behind a router.
    pub address: Option<Ipv4Addr>,
}

impl CaptureHost {
    /// Maximum number of hosts at a time.
    pub const MAX: usize = 16;
}

/// A frame that an access port received or sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CapturedFrame {
    /// Its time on the [`crate::boottime_now`] clock.
    pub at: Tick,
    /// Whether it went to the subscriber.
    pub is_sent: bool,
    /// Its length on the wire.
    pub length: u32,
    /// Its first bytes.
    pub bytes: Vec<u8>,
}

impl CapturedFrame {
    /// Decodes `struct captured`.
    fn parse(record: &[u8]) -> Option<Self> {
        let (at, rest) = record.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let ([_, _, is_sent @ ..], bytes) = rest.split_first_chunk::<4>()?;
        Some(Self {
            at: Tick::from_ns(u64::from_ne_bytes(*at)),
            is_sent: *is_sent != [0, 0],
            length: u32::from_ne_bytes(*length),
            bytes: bytes.to_vec(),
        })
    }
}

/// The maps of packet capture. They are not pinned, so a new daemon starts without captures.
pub(crate) struct CaptureMaps {
    pub(super) filter: Array<MapData, CaptureValue>,
    pub(super) frames: RingBuf<MapData>,
    pub(super) missed: PerCpuArray<MapData, u64>,
}

impl CaptureMaps {
    /// Captures the frames of these hosts until `until`. Without hosts the deadline stays 0, which turns capturing off.
    pub(crate) fn set(
        &mut self,
        hosts: &[CaptureHost],
        snap_bytes: u32,
        until: Tick,
    ) -> Result<(), DataplaneError> {
        let mut value = CaptureValue { snap_bytes, ..CaptureValue::default() };
        for (slot, host) in value.hosts.iter_mut().zip(hosts) {
            let address = host.address.map_or([0; 4], |address| address.octets());
            *slot = CaptureHostValue { mac: host.mac.0, pad: 0, address };
            value.count += 1;
            value.until_ns = until.as_ns();
        }
        self.filter.set(0, &value, 0).map_err(map_error("capture_filter"))
    }

    /// Returns the waiting frames, and the total of frames for which the ring buffer had no room.
    pub(crate) fn take(&mut self) -> (Vec<CapturedFrame>, u64) {
        let mut frames = Vec::new();
        let mut bytes = 0;
        while bytes < READ_BYTES_MAX
            && let Some(record) = self.frames.next()
        {
            bytes += record.len();
            if let Some(frame) = CapturedFrame::parse(&record) {
                frames.push(frame);
            }
        }
        let missed = self.missed.get(&0, 0).map_or(0, |per_cpu| per_cpu.iter().sum());
        (frames, missed)
    }
}
