//! Loads and attaches the tracepoint programs (`bpf/trace.bpf.c`).
//!
//! The programs count frames that the kernel loses outside the forwarding programs. One more program does the
//! *billing*: it adds a shaped packet to its session's traffic counters when the packet has left its queue.

use super::loader::{PinnedSizes, Programs, program, take};
use super::map::{ignore_missing, map_error};
use super::xdp::XdpProgram;
use crate::error::{DataplaneError, chain};
use crate::interfaces::devices::Devices;
use aya::maps::{Array, HashMap, Map, MapData};
use aya::programs::BtfTracePoint;
use aya::programs::links::FdLink;
use aya::{Btf, Ebpf, EbpfLoader};

/// The tracepoints at which frames are lost. Each program has the name of its tracepoint.
const LOSSES: [&str; 7] = [
    "kfree_skb",
    "xdp_cpumap_enqueue",
    "xdp_cpumap_kthread",
    "xdp_redirect_err",
    "xdp_devmap_xmit",
    "xdp_bulk_tx",
    "xdp_exception",
];
/// The tracepoint at which shaped packets are billed. Its link is pinned under this name, since a node may forward while
/// its daemon restarts.
const BILLING: &str = "net_dev_start_xmit";
const DEVICES: &str = "traced_devices";

/// The attached tracepoint programs.
#[derive(Debug)]
pub(crate) struct Tracer {
    _ebpf: Ebpf,
    devices: HashMap<MapData, u32, u32>,
}

fn failed(error: &(dyn std::error::Error + 'static)) -> DataplaneError {
    DataplaneError::Tracepoints { detail: chain(error) }
}

impl Tracer {
    /// Makes the map of traced devices list exactly these devices.
    fn set_devices(&mut self, devices: &Devices) -> Result<(), DataplaneError> {
        let traced: Vec<u32> = self.devices.keys().flatten().collect();
        for index in &traced {
            let is_wanted = devices.all().any(|(_, wanted)| wanted == index);
            if !is_wanted {
                ignore_missing(self.devices.remove(index)).map_err(map_error(DEVICES))?;
            }
        }
        for (name, index) in devices.all() {
            let is_port = u32::from(devices.interfaces.contains_key(name));
            self.devices.insert(index, &is_port, 0).map_err(map_error(DEVICES))?;
        }
        Ok(())
    }
}

impl Programs {
    /// Attaches the tracepoint programs. Tracepoints fire for the whole host, so the programs ignore devices outside
    /// the network namespace with this cookie. `has_queues` says whether sessions are shaped by HTB classes; only then
    /// is the billing program needed.
    pub(crate) fn trace(
        &mut self,
        cookie: u64,
        devices: &Devices,
        has_queues: bool,
    ) -> Result<(), DataplaneError> {
        let btf = Btf::from_sys_fs().map_err(|e| failed(&e))?;
        // The programs recognize this process's CPUMAPs, which spread packets across CPUs, by their map IDs.
        let mut queue_ids = [0; XdpProgram::ALL.len()];
        for (id, program) in queue_ids.iter_mut().zip(XdpProgram::ALL) {
            *id = self.queues_id(program.names().queues)?;
        }
        let pinned_sizes = PinnedSizes::read(&self.pins)?;
        let mut loader = EbpfLoader::new();
        pinned_sizes.keep(&mut loader);
        let mut ebpf = loader
            .btf(&btf)
            .default_map_pin_directory(&self.pins)
            .override_global("net_cookie", &cookie, true)
            .override_global("queue_ids", &queue_ids, true)
            .load(&super::objects::in_use().trace)
            .map_err(|e| failed(&e))?;

        let mut names = LOSSES.to_vec();
        if has_queues {
            names.push(BILLING);
        }
        let mut billing = None;
        for name in names {
            let tracepoint: &mut BtfTracePoint = program(&mut ebpf, name)?;
            tracepoint.load(name, &btf).map_err(|e| failed(&e))?;
            let id = tracepoint.attach().map_err(|e| failed(&e))?;
            if name == BILLING {
                billing = Some(FdLink::from(tracepoint.take_link(id).map_err(|e| failed(&e))?));
            }
        }

        let mut billing_id: Array<MapData, u32> = take(&mut ebpf, "billing_id")?;
        let mut tracer = Tracer { devices: take(&mut ebpf, DEVICES)?, _ebpf: ebpf };
        tracer.set_devices(devices)?;

        // The previous process's billing program may still be attached. A program bills only while `billing_id` equals
        // its own `queue_ids[0]`, which differs between processes. One write thus switches between them, and no packet
        // is billed twice.
        billing_id.set(0, &queue_ids[0], 0).map_err(map_error("billing_id"))?;
        self.stop_tracing();
        if let Some(link) = billing {
            link.pin(self.pins.join(BILLING)).map_err(|e| failed(&e))?;
        }
        self.tracer = Some(tracer);
        Ok(())
    }

    /// Detaches the tracepoint programs, including the billing program of a previous process.
    pub(crate) fn stop_tracing(&mut self) {
        // There is no pin at the first start, or without queues.
        let _ = std::fs::remove_file(self.pins.join(BILLING));
        self.tracer = None;
    }

    pub(crate) fn is_tracing(&self) -> bool {
        self.tracer.is_some()
    }

    /// Makes the tracepoint programs count for these devices.
    pub(crate) fn trace_devices(&mut self, devices: &Devices) -> Result<(), DataplaneError> {
        match &mut self.tracer {
            Some(tracer) => tracer.set_devices(devices),
            None => Ok(()),
        }
    }

    fn queues_id(&mut self, name: &'static str) -> Result<u32, DataplaneError> {
        let Map::CpuMap(map) = self.map(name)? else {
            return Err(DataplaneError::Map { map: name, detail: "not a CPUMAP".to_owned() });
        };
        Ok(map.info().map_err(map_error(name))?.id())
    }
}
