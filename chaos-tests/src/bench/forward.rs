//! `bench forward`: what a packet costs, beside plain kernel routing and NAT of nftables in the same run.
//!
//! Everything happens in namespaces that no one else sees, and they are gone with the process.

mod frames;
mod gateway;
mod programs;
mod track;

use crate::lab::netns::{enter, hide, ip_batch};
use anyhow::{Context as _, Result, ensure};
use dataplane::XdpMode;
use frames::{Access, Subscriber};
use gateway::{BPF_FS, Direction, Drops, ENDS, Gateway, Kind, Way};
use nix::mount::{MsFlags, mount};
use nix::sched::sched_setaffinity;
use nix::unistd::Pid;
use serde::Serialize;
use std::collections::BTreeMap;
use track::Track;

/// Runs of each program.
const PROGRAM_RUNS: usize = 2001;

/// Flags of the benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct ForwardArgs {
    /// How often each gateway has its turns; medians count.
    #[arg(long, default_value_t = 9)]
    pub rounds: usize,
    /// Packets of each turn; ten times as many where there are many subscribers, so that each sends some.
    #[arg(long, default_value_t = 20_000)]
    pub packets: usize,
    /// Subscribers where there are many; a flow of each.
    #[arg(long, default_value_t = 10_000)]
    pub subscribers: usize,
    /// Print one line of JSON at the end.
    #[arg(long)]
    pub json: bool,
}

/// The last line with `--json`.
#[derive(Clone, Copy, Debug, Serialize)]
struct Report {
    ns: Ns,
    ratio_vs_plain: Ratio,
}

/// Processor time for a packet without its reception.
#[derive(Clone, Copy, Debug, Serialize)]
struct Ns {
    plain_up: f64,
    plain_down: f64,
    nft_nat_up: f64,
    nft_nat_down: f64,
    pppoe_up: f64,
    pppoe_down: f64,
    pppoe_nat_up: f64,
    pppoe_nat_down: f64,
    ipoe_nat_up: f64,
    ipoe_nat_down: f64,
}

/// PPPoE with NAT to plain routing.
#[derive(Clone, Copy, Debug, Serialize)]
struct Ratio {
    up: f64,
    down: f64,
}

const IPOE: Access = Access { pppoe: false, nat: false };
const IPOE_NAT: Access = Access { pppoe: false, nat: true };
const PPPOE: Access = Access { pppoe: true, nat: false };
const PPPOE_NAT: Access = Access { pppoe: true, nat: true };

// Names of ways that others are compared with, or that have a place in the report.
const DROP_PACKETS: &str = "received only, by the stack";
const DROP_FRAMES: &str = "received only, by XDP";
const DROP_PPPOE_FRAMES: &str = "PPPoE received, by XDP";
const PLAIN: &str = "plain kernel routing";
const NFT_NAT: &str = "kernel, port blocks in nftables";
const TANDEM_PPPOE: &str = "Tandem, PPPoE";
const TANDEM_PPPOE_NAT: &str = "Tandem, PPPoE, NAT";
const TANDEM_IPOE_NAT: &str = "Tandem, IPoE, NAT";

/// All that is compared; `many` subscribers where there is more than one.
fn ways(many: usize) -> Vec<Way> {
    let tandem = Kind::Tandem(XdpMode::Auto);
    [
        (DROP_PACKETS, Kind::DropPackets, IPOE, 1),
        (DROP_FRAMES, Kind::DropFrames, IPOE, 1),
        (DROP_PPPOE_FRAMES, Kind::DropFrames, PPPOE, 1),
        (PLAIN, Kind::Plain, IPOE, 1),
        (NFT_NAT, Kind::Nftables, IPOE_NAT, 1),
        ("Tandem, IPoE", tandem, IPOE, 1),
        (TANDEM_IPOE_NAT, tandem, IPOE_NAT, 1),
        (TANDEM_PPPOE, tandem, PPPOE, 1),
        (TANDEM_PPPOE_NAT, tandem, PPPOE_NAT, 1),
        ("Tandem, PPPoE, NAT, generic XDP", Kind::Tandem(XdpMode::Generic), PPPOE_NAT, 1),
        ("plain kernel routing, many", Kind::Plain, IPOE, many),
        ("kernel, port blocks, many", Kind::Nftables, IPOE_NAT, many),
        ("Tandem, PPPoE, NAT, many", tandem, PPPOE_NAT, many),
    ]
    .map(|(name, kind, access, subscribers)| Way { name, kind, access, subscribers })
    .to_vec()
}

/// Medians of one way in one direction, in ns of processor time for a packet.
#[derive(Clone, Copy, Debug)]
struct Cost {
    /// With its reception.
    whole: f64,
    own: f64,
}

type Costs = BTreeMap<(&'static str, Direction), Cost>;

/// Runs the benchmark. To be called before any other thread runs.
///
/// # Errors
/// When the kernel refuses something, or a packet is lost.
pub fn run(args: &ForwardArgs) -> Result<()> {
    ensure!(nix::unistd::geteuid().is_root(), "network namespaces and BPF programs need root");
    ensure!(args.rounds > 0 && args.packets > 0, "--rounds and --packets are at least 1");
    let most = Subscriber::MAX;
    ensure!((2..=most).contains(&args.subscribers), "--subscribers is a number from 2 to {most}");
    let report = measure(args)?;
    if args.json {
        println!("{}", serde_json::to_string(&report)?);
    }
    Ok(())
}

fn measure(args: &ForwardArgs) -> Result<Report> {
    hide(crate::lab::netns::NAMES)?;
    let none: Option<&str> = None;
    mount(Some("bpf"), BPF_FS, Some("bpf"), MsFlags::empty(), none)
        .with_context(|| format!("cannot mount {BPF_FS}"))?;
    ip_batch(None, &format!("netns add {ENDS}\n"))?;
    enter(ENDS)?;
    gateway::silence_ipv6()?;
    let mut drops = Drops::load()?;
    let mut gateways = Vec::new();
    for (n, way) in ways(args.subscribers).into_iter().enumerate() {
        let gateway = Gateway::build(n, way, &mut drops)
            .with_context(|| format!("{}, gateway {n}", way.name))?;
        gateways.push(gateway);
    }
    sched_setaffinity(Pid::from_raw(0), &track::processor()?)?;
    let mut tracks = Vec::new();
    let mut outsides = Vec::new();
    for gateway in &gateways {
        let mut outside = Vec::new();
        for direction in [Direction::Up, Direction::Down] {
            let track = Track::open(gateway, direction, &mut outside, &mut drops)
                .with_context(|| format!("{}, {direction:?}", gateway.way.name))?;
            tracks.push((gateway.way.name, track));
        }
        outsides.push(outside);
    }
    let costs = rounds(args, &tracks)?;
    print_costs(&gateways, &costs, args.subscribers);
    let runs = PROGRAM_RUNS.min(args.packets);
    for (gateway, outside) in gateways.iter().zip(&outsides) {
        if [TANDEM_IPOE_NAT, TANDEM_PPPOE_NAT].contains(&gateway.way.name) {
            let outside = *outside.first().context("no flow")?;
            for program in programs::time(gateway, outside, &mut drops, runs)? {
                let ns = program.ns.map_or_else(|| "not run".into(), |ns| format!("{ns:.0} ns"));
                println!("{}: {} alone: {ns}", gateway.way.name, program.name);
            }
        }
    }
    Ok(report(&costs))
}

/// Gives each track its turn in each round, and returns the medians.
fn rounds(args: &ForwardArgs, tracks: &[(&'static str, Track)]) -> Result<Costs> {
    let mut times = vec![Vec::new(); tracks.len()];
    for _ in 0..args.rounds {
        for ((name, track), times) in tracks.iter().zip(&mut times) {
            let ns = track.measure(args.packets * track.turn);
            times.push(ns.with_context(|| format!("{name}, {:?}", track.direction))?);
        }
    }
    let whole: BTreeMap<_, f64> = tracks
        .iter()
        .zip(&mut times)
        .map(|((name, track), times)| ((*name, track.direction), median(times)))
        .collect();
    let cost = |(name, track): &(&'static str, Track)| {
        let at = (*name, track.direction);
        let reception = match (track.native, track.pppoe) {
            (true, false) => DROP_FRAMES,
            (true, true) => DROP_PPPOE_FRAMES,
            (false, _) => DROP_PACKETS,
        };
        let own = whole[&at] - whole[&(reception, track.direction)];
        (at, Cost { whole: whole[&at], own })
    };
    Ok(tracks.iter().map(cost).collect())
}

/// The middle value, the upper one of two; zero for none.
fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

fn print_costs(gateways: &[Gateway], costs: &Costs, many: usize) {
    println!(
        "processor time for a 64-octet packet without its reception, and packets a second on one core with it"
    );
    println!("{:<34} {:>9} {:>12} {:>9} {:>12}", "", "UP ns", "1000/s", "DOWN ns", "1000/s");
    for gateway in gateways {
        let name = gateway.way.name;
        let text = |direction| {
            let Cost { whole, own } = costs[&(name, direction)];
            format!("{own:>9.0} {:>12.0}", 1e6 / whole.max(1.0))
        };
        println!("{name:<34} {} {}", text(Direction::Up), text(Direction::Down));
    }
    println!("many: {many} subscribers with a flow each; else 64 flows of one");
}

fn report(costs: &Costs) -> Report {
    let ns = |name, direction| (costs[&(name, direction)].own * 10.0).round() / 10.0;
    let (up, down) = (Direction::Up, Direction::Down);
    let ratio = |direction| {
        let ratio = costs[&(TANDEM_PPPOE_NAT, direction)].own / costs[&(PLAIN, direction)].own;
        (ratio * 100.0).round() / 100.0
    };
    Report {
        ns: Ns {
            plain_up: ns(PLAIN, up),
            plain_down: ns(PLAIN, down),
            nft_nat_up: ns(NFT_NAT, up),
            nft_nat_down: ns(NFT_NAT, down),
            pppoe_up: ns(TANDEM_PPPOE, up),
            pppoe_down: ns(TANDEM_PPPOE, down),
            pppoe_nat_up: ns(TANDEM_PPPOE_NAT, up),
            pppoe_nat_down: ns(TANDEM_PPPOE_NAT, down),
            ipoe_nat_up: ns(TANDEM_IPOE_NAT, up),
            ipoe_nat_down: ns(TANDEM_IPOE_NAT, down),
        },
        ratio_vs_plain: Ratio { up: ratio(up), down: ratio(down) },
    }
}

#[cfg(test)]
mod tests;
