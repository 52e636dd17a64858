//! The sinks of test traffic.

use anyhow::{Context as _, Result};
use aya::programs::tc::{NlOptions, TcAttach, qdisc_add_clsact};
use aya::programs::{SchedClassifier, TcAttachType, Xdp};
use aya::{Ebpf, include_bytes_aligned};
use nix::net::if_::if_nametoindex;

static OBJECT: &[u8] = include_bytes_aligned!(concat!(env!("OUT_DIR"), "/drops.bpf.o"));

/// BPF programs that drop all traffic at the earliest hook.
pub struct Drops(Ebpf);

impl Drops {
    const FRAMES: &str = "drop_frame";
    const PACKETS: &str = "drop_packet";

    /// Loads the programs.
    ///
    /// # Errors
    /// Fails if the kernel rejects them.
    pub fn load() -> Result<Self> {
        let mut this = Self(Ebpf::load(OBJECT)?);
        this.of_frames()?.load()?;
        this.of_packets()?.load()?;
        Ok(this)
    }

    /// Returns the XDP program.
    pub fn of_frames(&mut self) -> Result<&mut Xdp> {
        Ok(self.0.program_mut(Self::FRAMES).context(Self::FRAMES)?.try_into()?)
    }

    /// Returns the tc program.
    pub fn of_packets(&mut self) -> Result<&mut SchedClassifier> {
        Ok(self.0.program_mut(Self::PACKETS).context(Self::PACKETS)?.try_into()?)
    }

    /// Drops frames in the driver of an interface of this thread's namespace.
    ///
    /// # Errors
    /// Fails on a kernel error.
    pub fn frames(&mut self, device: &str) -> Result<()> {
        self.of_frames()?.attach(if_nametoindex(device)?, aya::programs::xdp::XdpMode::Driver)?;
        Ok(())
    }

    /// Drops packets before the stack.
    ///
    /// # Errors
    /// As [`frames`](Self::frames).
    pub fn packets(&mut self, device: &str) -> Result<()> {
        let device = if_nametoindex(device)?;
        qdisc_add_clsact(device)?;
        // The default, tcx, ignores TC_ACT_STOLEN.
        let filter = TcAttach::Netlink {
            parent: TcAttachType::Ingress.into(),
            options: NlOptions::default(),
        };
        let program = self.of_packets()?;
        let link = program.attach(device, filter)?;
        // The filter goes with its namespace. Its link would name another interface in any other.
        std::mem::forget(program.take_link(link)?);
        Ok(())
    }
}
