//! Compares a shared limit with a tree of HTB classes and CAKE, under real TCP. That needs netem and CAKE.

use crate::frame::Encap;
use crate::lab::{ADDRESS, Lab, SERVER, Setup, ip, run_nft_optional, session};
use crate::loaded_latency::{count, echo, host, probe, send};
use dataplane::{SessionEntry, SharedLimit};
use model::{Rate, SessionId};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const LIMIT_KBPS: u32 = 12_000;
/// The plan and the number of TCP flows of each subscriber. The first also sends the probes.
const SUBSCRIBERS: [(u32, usize); 4] = [(10_000, 4), (10_000, 1), (5000, 8), (5000, 1)];
/// TCP has settled after the first of these, and is measured over the second.
const PERIODS: [Duration; 2] = [Duration::from_secs(3), Duration::from_secs(12)];
const PORT: u16 = 5001;

fn address(n: usize) -> Ipv4Addr {
    Ipv4Addr::from(ADDRESS.to_bits() + u32::try_from(n).unwrap())
}

fn entry(n: usize) -> SessionEntry {
    SessionEntry { id: SessionId(n as u64 + 1), address: address(n), ..session(Encap::PLAIN) }
}

fn download(kbps: u32) -> Rate {
    Rate { down_bps: u64::from(kbps) * 1000, up_bps: 0 }
}

async fn set_limit(lab: &Lab) {
    let tower = SharedLimit { name: "tower".to_owned(), parent: None, rate: download(LIMIT_KBPS) };
    let limit = lab.dp().set_shared_limits(&[tower]).unwrap().into_values().next();
    for (n, (kbps, _)) in SUBSCRIBERS.into_iter().enumerate() {
        lab.put(SessionEntry { limit, rate: download(kbps), ..entry(n) }).await;
    }
}

/// Gives each subscriber a class that is guaranteed its part of the limit, and may borrow up to its plan.
async fn set_tree(lab: &Lab) {
    let tc = |command: String| lab.node_command("tc", &command);
    tc("qdisc add dev acc0 root handle 1: htb".to_owned());
    tc(format!(
        "class add dev acc0 parent 1: classid 1:1 htb rate {LIMIT_KBPS}kbit burst 30k cburst 30k"
    ));
    let sum: u32 = SUBSCRIBERS.iter().map(|(kbps, _)| kbps).sum();
    for (n, (kbps, _)) in SUBSCRIBERS.into_iter().enumerate() {
        let (class, part, to) = (n + 2, kbps * LIMIT_KBPS / sum, address(n));
        tc(format!(
            "class add dev acc0 parent 1:1 classid 1:{class} htb rate {part}kbit ceil {kbps}kbit burst 15k cburst 15k"
        ));
        tc(format!("qdisc add dev acc0 parent 1:{class} cake"));
        tc(format!(
            "filter add dev acc0 parent 1: protocol ip u32 match ip dst {to} flowid 1:{class}"
        ));
        lab.put(entry(n)).await;
    }
}

/// Returns each subscriber's goodput in kbit/s, and the round-trip times and losses of the probes.
fn measure([subscribers, core]: [String; 2]) -> (Vec<f64>, (Vec<u128>, usize)) {
    let stop = Arc::new(AtomicBool::new(false));
    let [stop_probing, stop_echoing] = [stop.clone(), stop.clone()];
    let answers = host(&core, move || echo(&stop_echoing));
    let listener = host(&subscribers, || TcpListener::bind(("0.0.0.0", PORT)).unwrap());
    let listener = listener.join().unwrap();
    let connect = |n| {
        let server = host(&core, move || TcpStream::connect(SocketAddr::from((address(n), PORT))));
        (server.join().unwrap().unwrap(), listener.accept().unwrap().0)
    };
    let flows = SUBSCRIBERS.iter().enumerate().flat_map(|(n, (_, flows))| vec![n; *flows]);
    let flows = Vec::from_iter(flows.map(|n| (n, connect(n))));
    let counts = Vec::from_iter(flows.into_iter().map(|(n, (from, to))| {
        (n, std::thread::spawn(move || send(from)), std::thread::spawn(move || count(to, PERIODS)))
    }));
    let probes = host(&subscribers, move || probe(&stop_probing));
    let mut kbps = vec![0.0; SUBSCRIBERS.len()];
    for (n, sender, counter) in counts {
        let (bytes, within) = counter.join().unwrap();
        kbps[n] += f64::from(u32::try_from(bytes).unwrap()) / 125.0 / within.as_secs_f64();
        sender.join().unwrap();
    }
    stop.store(true, Ordering::Relaxed);
    answers.join().unwrap();
    (kbps, probes.join().unwrap())
}

#[test]
fn a_limit_and_an_htb_tree_both_share_by_plan() {
    for is_tree in [false, true] {
        run_nft_optional(
            "comparison",
            Setup { fast: !is_tree, ..Setup::default() },
            async move |lab: &mut Lab| {
                lab.open_fence();
                let Ok(ends) = lab.make_hosts(Some("20ms")) else {
                    println!("SKIPPED: this kernel has no netem");
                    return;
                };
                lab.router_command(&format!(
                    "ip route change 100.64.0.0/16 via 192.0.2.1 src {SERVER}"
                ));
                for n in 1..SUBSCRIBERS.len() {
                    ip(&format!("-n {} addr add {}/16 dev sub0", ends[0], address(n))).unwrap();
                }
                if is_tree {
                    set_tree(lab).await
                } else {
                    set_limit(lab).await
                }
                let (kbps, (rtts_us, lost)) =
                    tokio::task::spawn_blocking(|| measure(ends)).await.unwrap();
                let shares = Vec::from_iter(
                    kbps.iter().zip(SUBSCRIBERS).map(|(kbps, (plan, _))| kbps / f64::from(plan)),
                );
                let fairness = shares.iter().sum::<f64>().powi(2)
                    / 4.0
                    / shares.iter().map(|x| x * x).sum::<f64>();
                let goodput = kbps.iter().sum::<f64>() / f64::from(LIMIT_KBPS);
                println!(
                    "MEASURED: {}: goodput {goodput:.2} of the limit, fairness {fairness:.3}; a busy subscriber's probes: \
                 median RTT {} ms, {lost} of {} lost",
                    if is_tree { "HTB with CAKE" } else { "shared limit" },
                    rtts_us[rtts_us.len() / 2] / 1000,
                    lost + rtts_us.len(),
                );
                assert!((0.5..1.2).contains(&goodput) && fairness > 0.8, "{kbps:?}");
            },
        );
    }
}

#[test]
fn tcp_fills_a_slow_limit() {
    const KBPS: u32 = 512;
    run_nft_optional("slow", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        let [subscriber, core] = lab.make_hosts(None).unwrap();
        let tower = SharedLimit { name: "tower".to_owned(), parent: None, rate: download(KBPS) };
        let limit = lab.dp().set_shared_limits(&[tower]).unwrap().into_values().next();
        lab.put(SessionEntry { limit, rate: download(10_000), ..entry(0) }).await;
        let measure = move || {
            let listener = host(&subscriber, || TcpListener::bind(("0.0.0.0", PORT)).unwrap());
            let listener = listener.join().unwrap();
            host(&core, || send(TcpStream::connect((ADDRESS, PORT)).unwrap()));
            count(listener.accept().unwrap().0, [Duration::from_secs(3), Duration::from_secs(5)])
        };
        let (bytes, within) = tokio::task::spawn_blocking(measure).await.unwrap();
        let goodput = f64::from(u32::try_from(bytes).unwrap())
            / 125.0
            / within.as_secs_f64()
            / f64::from(KBPS);
        println!("MEASURED: goodput {goodput:.2} of the limit");
        assert!((0.6..1.3).contains(&goodput), "{goodput}");
    });
}
