//! Times each data plane program on its own with `BPF_PROG_TEST_RUN`, using a fresh copy of one packet per run.

use anyhow::{Context as _, Result};
use aya::maps::MapInfo;
use aya::programs::{
    ProgramInfo, ProgramType, SchedClassifier, TestRun as _, TestRunOptions, Xdp, loaded_programs,
};
use aya_obj::programs::XdpAttachType;
use ether::{Frame, ethertype};
use model::{MacAddr, Vlans};
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use testbed::drops::Drops;
use testbed::frames::{End, ROUTER_MAC};
use testbed::gateway::{Direction, Gateway};
use testbed::netns::enter;
use testbed::track::median;

/// A map that each program of the data plane uses.
const COMMON_MAP: &str = "fences";
/// Room for a frame that a program has made longer.
const FRAME_BYTES_MAX: usize = 2048;
/// Sizes of `struct xdp_md` and the start of `struct __sk_buff` (`linux/bpf.h`), and the offsets of mark and ifindex in
/// the latter.
const XDP_CONTEXT_BYTES: usize = 24;
const SKB_CONTEXT_BYTES: usize = 192;
const MARK_AT: usize = 8;
const INTERFACE_AT: usize = 40;
/// Verdicts that pass a packet: `XDP_PASS`, `XDP_TX`, `XDP_REDIRECT`; `TC_ACT_OK`, `TC_ACT_PIPE`, `TC_ACT_REDIRECT`,
/// `TC_ACT_UNSPEC`.
const XDP_PASS_VERDICTS: [u32; 3] = [2, 3, 4];
const TC_PASS_VERDICTS: [u32; 4] = [0, 3, 7, u32::MAX];

/// One program and the time of its median run.
#[derive(Clone, Debug)]
pub(super) struct Timed {
    pub(super) name: String,
    /// Nanoseconds above an empty program; `None` if it passed none of the test packets.
    pub(super) ns: Option<f64>,
}

/// Input of a test run.
#[derive(Clone, Debug)]
struct Packet {
    frame: Vec<u8>,
    interface: u32,
    mark: u32,
}

/// Result of a test run.
struct Outcome {
    verdict: u32,
    ns: f64,
    packet: Packet,
}

enum Program {
    Xdp(Xdp),
    Tc(SchedClassifier),
}

impl Program {
    fn run(&mut self, packet: &Packet) -> Result<Outcome> {
        let mut frame = vec![0; FRAME_BYTES_MAX];
        let bytes = u32::try_from(packet.frame.len())?;
        let (given, mut context) = match self {
            Self::Xdp(_) => {
                let fields = [0, bytes, 0, packet.interface, 0, 0];
                (
                    fields.iter().flat_map(|field: &u32| field.to_ne_bytes()).collect(),
                    vec![0; XDP_CONTEXT_BYTES],
                )
            }
            Self::Tc(_) => {
                let mut given = vec![0; SKB_CONTEXT_BYTES];
                given[MARK_AT..MARK_AT + 4].copy_from_slice(&packet.mark.to_ne_bytes());
                given[INTERFACE_AT..INTERFACE_AT + 4]
                    .copy_from_slice(&packet.interface.to_ne_bytes());
                (given, vec![0; SKB_CONTEXT_BYTES])
            }
        };
        let options = TestRunOptions {
            data_in: Some(&packet.frame),
            data_out: Some(&mut frame),
            ctx_in: Some(&given),
            ctx_out: Some(&mut context),
            ..TestRunOptions::new()
        };
        let done = match self {
            Self::Xdp(program) => program.test_run(options)?,
            Self::Tc(program) => program.test_run(options)?,
        };
        frame.truncate(usize::try_from(done.data_size_out)?);
        let mark = match self {
            Self::Xdp(_) => 0,
            Self::Tc(_) => {
                let mark = context[MARK_AT..].first_chunk().context("no mark")?;
                u32::from_ne_bytes(*mark)
            }
        };
        Ok(Outcome {
            verdict: done.return_value,
            ns: done.duration.as_secs_f64() * 1e9,
            packet: Packet { frame, interface: packet.interface, mark },
        })
    }

    fn forwarded(&mut self, packet: &Packet) -> Result<Option<Packet>> {
        let outcome = self.run(packet)?;
        let verdicts = match self {
            Self::Xdp(_) => &XDP_PASS_VERDICTS[..],
            Self::Tc(_) => &TC_PASS_VERDICTS[..],
        };
        Ok(verdicts.contains(&outcome.verdict).then_some(outcome.packet))
    }

    fn median_ns(&mut self, packet: &Packet, runs: usize) -> Result<f64> {
        let mut times = (0..runs).map(|_| Ok(self.run(packet)?.ns)).collect::<Result<Vec<_>>>()?;
        Ok(median(&mut times))
    }
}

/// Times the programs of a gateway's data plane.
///
/// # Errors
/// Fails if the kernel rejects a test run.
pub(super) fn time(
    gateway: &Gateway,
    outside: End,
    drops: &mut Drops,
    runs: usize,
) -> Result<Vec<Timed>> {
    enter(&gateway.namespace)?;
    let mut programs = of_gateway(gateway)?;
    let idle = (drops.of_frames()?.info()?, drops.of_packets()?.info()?);
    let mut idle = [
        Program::Xdp(xdp_from_info(idle.0)?),
        Program::Tc(SchedClassifier::from_program_info(idle.1, "".into())?),
    ];
    let packets = packets(gateway, outside, &mut programs)?;
    let mut timed = Vec::new();
    for (name, program) in &mut programs {
        let Some(candidates) = packets.get(name.as_str()) else {
            timed.push(Timed { name: name.clone(), ns: None });
            continue;
        };
        let mut passes = None;
        for packet in candidates {
            if passes.is_none() && program.forwarded(packet)?.is_some() {
                passes = Some(packet);
            }
        }
        let ns = match passes {
            Some(packet) => {
                let idle = match program {
                    Program::Xdp(_) => &mut idle[0],
                    Program::Tc(_) => &mut idle[1],
                };
                let reception = idle.median_ns(packet, runs)?;
                Some((program.median_ns(packet, runs)? - reception).max(0.0))
            }
            None => None,
        };
        timed.push(Timed { name: name.clone(), ns });
    }
    Ok(timed)
}

/// Returns candidate packets for each program; the first one that it passes is timed.
fn packets(
    gateway: &Gateway,
    outside: End,
    programs: &mut BTreeMap<String, Program>,
) -> Result<BTreeMap<&'static str, Vec<Packet>>> {
    let flow = gateway.flows.first().context("no flow")?;
    let device = |direction| -> Result<(u32, MacAddr)> {
        let name = &gateway.sides(direction).0.inside;
        let shown = testbed::netns::run("ip", &["-j", "link", "show", "dev", name])?;
        let shown: serde_json::Value = serde_json::from_str(&shown)?;
        let index = shown[0]["ifindex"].as_u64().context("no index")?;
        let mac = shown[0]["address"].as_str().context("no address")?;
        Ok((u32::try_from(index)?, mac.parse()?))
    };
    let ((access, access_mac), (core, core_mac)) =
        (device(Direction::Up)?, device(Direction::Down)?);
    let up = Packet { frame: flow.up(0, gateway.variant.access), interface: access, mark: 0 };
    let down = Packet { frame: flow.down(0, outside), interface: core, mark: 0 };
    let mut packets = BTreeMap::from([
        ("access_xdp", vec![up.clone()]),
        ("core_xdp", vec![down.clone()]),
        ("core_ingress", vec![down]),
    ]);
    // Feed each program the output of the preceding one.
    let accepted = match programs.get_mut("access_xdp") {
        Some(program) => program.forwarded(&up)?,
        None => None,
    };
    let marked = match (accepted.clone(), programs.get_mut("access_ingress")) {
        (Some(packet), Some(program)) => program.forwarded(&packet)?,
        (Some(_) | None, _) => None,
    };
    packets.extend(accepted.map(|packet| ("access_ingress", vec![packet])));
    // Routed packets have the interface's MAC address as source.
    let routed = |datagram: &[u8], dst, src, interface, mark| {
        let payload = datagram;
        let (vlans, s_tag, ethertype) = (Vlans::NONE, false, ethertype::IPV4);
        let frame = Frame { dst, src, vlans, s_tag, ethertype, payload }.emit();
        Packet { frame, interface, mark }
    };
    let mark = marked.map_or(0, |packet| packet.mark);
    let leaving = [flow.inside(), outside]
        .map(|from| routed(&flow.datagram_up(from), ROUTER_MAC, core_mac, core, mark));
    packets.insert("core_egress", leaving.to_vec());
    let (to, mac) = (flow.datagram_down(), flow.mac());
    packets.insert("access_egress", vec![routed(&to, mac, access_mac, access, 0)]);
    Ok(packets)
}

/// Returns a gateway's programs by name: all from the same BPF object as a program that uses its maps.
fn of_gateway(gateway: &Gateway) -> Result<BTreeMap<String, Program>> {
    let common = MapInfo::from_pin(common_map(gateway)?)?.id();
    // Other processes may unload their programs at any time.
    let loaded: Vec<ProgramInfo> = loaded_programs().flatten().collect();
    let uses =
        |info: &&ProgramInfo| matches!(info.map_ids(), Ok(Some(maps)) if maps.contains(&common));
    let first = loaded.iter().find(uses);
    let first = first.with_context(|| format!("no program of {}", gateway.namespace))?;
    let types = first.btf_id().context("program has no BTF")?;
    let mut found = BTreeMap::new();
    for info in loaded.into_iter().filter(|info| info.btf_id() == Some(types)) {
        let name = info.name_as_str().unwrap_or_default().to_owned();
        let program = if info.program_type() == ProgramType::Xdp.into() {
            Program::Xdp(xdp_from_info(info)?)
        } else {
            Program::Tc(SchedClassifier::from_program_info(info, name.clone().into())?)
        };
        found.insert(name, program);
    }
    Ok(found)
}

fn xdp_from_info(info: ProgramInfo) -> Result<Xdp> {
    Ok(Xdp::from_program_info(info, "".into(), XdpAttachType::Interface)?)
}

fn common_map(gateway: &Gateway) -> Result<PathBuf> {
    let layouts = fs::read_dir(gateway.pins())?.flatten();
    let mut maps = layouts.map(|layout| layout.path().join(COMMON_MAP));
    maps.find(|path| path.exists()).with_context(|| format!("no pinned map {COMMON_MAP}"))
}
