//! `bench forward`: CPU time per packet, compared with plain kernel routing and nftables NAT.
//!
//! Runs in private namespaces, which vanish with the process.

mod frames;
mod gateway;
mod programs;
mod track;

use crate::lab::netns::{enter, hide, ip_batch};
use anyhow::{Context as _, Result, ensure};
use dataplane::XdpMode;
use frames::{Access, Subscriber};
use gateway::{BPF_FS, Direction, Drops, ENDS, Gateway, Kind, Variant};
use nix::mount::{MsFlags, mount};
use nix::sched::sched_setaffinity;
use nix::unistd::Pid;
use serde::Serialize;
use std::collections::BTreeMap;
use track::Track;

/// Runs of each program.
const PROGRAM_RUNS: usize = 2001;

/// Command-line options of the benchmark.
#[derive(Clone, Debug, clap::Args)]
pub struct ForwardArgs {
    /// Number of rounds; the median is reported.
    #[arg(long, default_value_t = 9)]
    pub rounds: usize,
    /// Packets per measurement; ten times as many in the many-subscriber cases, so that each subscriber sends several.
    #[arg(long, default_value_t = 20_000)]
    pub packets: usize,
    /// Subscribers in the many-subscriber cases, with one flow each.
    #[arg(long, default_value_t = 10_000)]
    pub subscribers: usize,
    /// Print a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// The JSON summary printed with `--json`.
#[derive(Clone, Copy, Debug, Serialize)]
struct Report {
    ns: Ns,
    ratio_vs_plain: Ratio,
}

/// CPU time per packet in ns, excluding reception.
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

/// Cost of PPPoE with NAT, relative to plain routing.
#[derive(Clone, Copy, Debug, Serialize)]
struct Ratio {
    up: f64,
    down: f64,
}

const IPOE: Access = Access { pppoe: false, nat: false };
const IPOE_NAT: Access = Access { pppoe: false, nat: true };
const PPPOE: Access = Access { pppoe: true, nat: false };
const PPPOE_NAT: Access = Access { pppoe: true, nat: true };

// Names of the variants that serve as baselines or appear in the report.
const DROP_PACKETS: &str = "received only, by the stack";
const DROP_FRAMES: &str = "received only, by XDP";
const DROP_PPPOE_FRAMES: &str = "PPPoE received, by XDP";
const PLAIN: &str = "plain kernel routing";
const NFT_NAT: &str = "kernel, port blocks in nftables";
const TANDEM_PPPOE: &str = "Tandem, PPPoE";
const TANDEM_PPPOE_NAT: &str = "Tandem, PPPoE, NAT";
const TANDEM_IPOE_NAT: &str = "Tandem, IPoE, NAT";

/// Returns all variants to compare; `many` is the subscriber count of the many-subscriber cases.
fn variants(many: usize) -> Vec<Variant> {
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
    .map(|(name, kind, access, subscribers)| Variant { name, kind, access, subscribers })
    .to_vec()
}

/// Median CPU time per packet in ns, for one variant and direction.
#[derive(Clone, Copy, Debug)]
struct Cost {
    /// Including reception.
    total: f64,
    own: f64,
}

type Costs = BTreeMap<(&'static str, Direction), Cost>;

/// Runs the benchmark. To be called before any other thread runs.
///
/// # Errors
/// Fails on a kernel error or if a packet is lost.
pub fn run(args: &ForwardArgs) -> Result<()> {
    ensure!(nix::unistd::geteuid().is_root(), "network namespaces and BPF programs need root");
    ensure!(args.rounds > 0 && args.packets > 0, "--rounds and --packets must be at least 1");
    let most = Subscriber::MAX;
    ensure!((2..=most).contains(&args.subscribers), "--subscribers must be between 2 and {most}");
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
    for (n, variant) in variants(args.subscribers).into_iter().enumerate() {
        let gateway = Gateway::build(n, variant, &mut drops)
            .with_context(|| format!("{}, gateway {n}", variant.name))?;
        gateways.push(gateway);
    }
    sched_setaffinity(Pid::from_raw(0), &track::cpu()?)?;
    let mut tracks = Vec::new();
    let mut outsides = Vec::new();
    for gateway in &gateways {
        let mut outside = Vec::new();
        for direction in [Direction::Up, Direction::Down] {
            let track = Track::open(gateway, direction, &mut outside, &mut drops)
                .with_context(|| format!("{}, {direction:?}", gateway.variant.name))?;
            tracks.push((gateway.variant.name, track));
        }
        outsides.push(outside);
    }
    let costs = rounds(args, &tracks)?;
    print_costs(&gateways, &costs, args.subscribers);
    let runs = PROGRAM_RUNS.min(args.packets);
    for (gateway, outside) in gateways.iter().zip(&outsides) {
        if [TANDEM_IPOE_NAT, TANDEM_PPPOE_NAT].contains(&gateway.variant.name) {
            let outside = *outside.first().context("no flow")?;
            for program in programs::time(gateway, outside, &mut drops, runs)? {
                let ns = program.ns.map_or_else(|| "not run".into(), |ns| format!("{ns:.0} ns"));
                println!("{}: {} alone: {ns}", gateway.variant.name, program.name);
            }
        }
    }
    Ok(report(&costs))
}

/// Measures every track in each round and returns the medians.
fn rounds(args: &ForwardArgs, tracks: &[(&'static str, Track)]) -> Result<Costs> {
    let mut times = vec![Vec::new(); tracks.len()];
    for _ in 0..args.rounds {
        for ((name, track), times) in tracks.iter().zip(&mut times) {
            let ns = track.measure(args.packets * track.turn);
            times.push(ns.with_context(|| format!("{name}, {:?}", track.direction))?);
        }
    }
    let total: BTreeMap<_, f64> = tracks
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
        let own = total[&at] - total[&(reception, track.direction)];
        (at, Cost { total: total[&at], own })
    };
    Ok(tracks.iter().map(cost).collect())
}

/// Returns the median (the upper one for an even count); zero if empty.
fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

fn print_costs(gateways: &[Gateway], costs: &Costs, many: usize) {
    println!(
        "CPU time per 64-byte packet (excluding reception), and packets per second on one core (including it)"
    );
    println!("{:<34} {:>9} {:>12} {:>9} {:>12}", "", "UP ns", "1000/s", "DOWN ns", "1000/s");
    for gateway in gateways {
        let name = gateway.variant.name;
        let text = |direction| {
            let Cost { total, own } = costs[&(name, direction)];
            format!("{own:>9.0} {:>12.0}", 1e6 / total.max(1.0))
        };
        println!("{name:<34} {} {}", text(Direction::Up), text(Direction::Down));
    }
    println!("many: {many} subscribers with one flow each; otherwise one subscriber with 64 flows");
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
