//! Plays sequences on a real cluster in network namespaces, with real packets. Needs root.

mod network;
mod site;

use crate::generator;
use crate::manual::Manual;
use crate::step::{
    Account, Attributes, Event, NETWORKS, SUBSCRIBERS, Sequence, Service, Step, is_dhcp,
};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use api::types::address::NatQuery;
use chaos_tests::lab::cluster::{eventually, pause};
use chaos_tests::lab::subscribers::mac_of;
use chaos_tests::lab::topology;
use dataplane::boottime_now;
use model::{Ipv4Net, Tick};
use serde_json::json;
use site::{Site, TIMEOUT};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// How long a step is given before its outcome is judged, since "nothing happens" has no other end. A DHCP client's
/// session may return three seconds later.
const SETTLE: Duration = Duration::from_millis(600);
const SETTLE_LEASE: Duration = Duration::from_millis(3800);
/// How long a datagram may take there and back.
const ROUND_TRIP: Duration = Duration::from_millis(150);

/// A subscriber that the far end saw at an address and port in a second.
type Fact = (usize, SocketAddr, u64);

/// Returns whether the lab can play a step. The others need virtual time or exact counters.
fn is_playable(step: Step) -> bool {
    let Step::Subscriber(_, event) = step else { return true };
    !matches!(
        event,
        Event::IdleTimeout
            | Event::Traffic
            | Event::MistypePlan
            | Event::Coa(Attributes { has_timeout: true, .. })
    )
}

/// Sends from each online subscriber's address and from every routed network, and compares what passes in each direction.
async fn probe(site: &Site, manual: &Manual) -> Result<Vec<Fact>> {
    let (round, mut sent) = (boottime_now().as_ns(), Vec::new());
    for (i, service) in (0..SUBSCRIBERS).filter_map(|i| Some((i, manual.service(i)?))) {
        let mut world = site.network.world();
        let mut sources = vec![(world.hosts[i].address.context("no address")?, true)];
        for network in NETWORKS {
            let first = network.parse::<Ipv4Net>()?.address().to_bits() + 1;
            sources.push((first.into(), service.routes.iter().any(|route| route == network)));
        }
        for (source, is_own) in sources {
            let payload = format!("subscriber {i} from {source} ({round})");
            world.send(i, source, payload.as_bytes());
            sent.push((i, payload, is_own && service.restricted_by.is_none()));
        }
    }
    let second = context::clock::wall().as_secs();
    pause(ROUND_TRIP).await;
    let (world, mut facts) = (site.network.world(), Vec::new());
    for (i, payload, should_pass) in sent {
        let (arrived, has_returned) =
            (world.arrived.get(payload.as_bytes()), world.returned.contains(payload.as_bytes()));
        ensure!(
            (arrived.is_some(), has_returned) == (should_pass, should_pass),
            "{payload} should pass: {should_pass}, but arrived from {arrived:?} and returned: {has_returned}"
        );
        facts.extend(arrived.map(|from| (i, *from, second)));
    }
    Ok(facts)
}

async fn compare(site: &Site, manual: &Manual) -> Result<Vec<Fact>> {
    for i in 0..SUBSCRIBERS {
        let want = manual.service(i).map(|service| Service { routes: Vec::new(), ..service });
        let have = site.service(i).await?;
        ensure!(want == have, "subscriber {i} should have {want:?}\n  but has {have:?}");
        let (want, have) =
            (Account { bytes: 0, ..manual.account(i) }, site.network.world().accounts[i]);
        ensure!(want == have, "subscriber {i} should have {want:?}\n  but has {have:?}");
    }
    probe(site, manual).await
}

async fn look_up(site: &Site, (i, from, second): Fact) -> Result<()> {
    let query = NatQuery { port: Some(from.port()), at: Some(second.to_string()), zone: None };
    let found =
        site.cluster.request(async |c| c.nat_holders(from.ip(), query.clone()).await).await?;
    let is_named = found.holders.iter().any(|holder| holder.mac_address == mac_of(i));
    ensure!(
        found.complete && is_named,
        "the lookup of {from} at {second} should name {i}, but gives {found:?}"
    );
    Ok(())
}

/// Plays steps until `end`, and lists them in `played`.
async fn play(sequence: &Sequence, end: Tick, played: &mut Vec<Step>) -> Result<()> {
    let (mut manual, mut facts) =
        (Manual::new(sequence.restricts_rejected, sequence.tunnelled), Vec::new());
    let mut site =
        Site::start(sequence.restricts_rejected).await.context("cannot start the site")?;
    for &step in &sequence.steps {
        if !manual.allows(step) || !is_playable(step) || boottime_now() >= end {
            continue;
        }
        played.push(step);
        manual.apply(step);
        site.apply(step).await?;
        let may_restore = matches!(
            step,
            Step::Subscriber(i, Event::DisconnectRequest | Event::EditCustomer(_) | Event::RemoveCustomer | Event::Packet)
                if is_dhcp(i) && manual.has_address(i)
        );
        pause(if may_restore { SETTLE_LEASE } else { SETTLE }).await;
        facts.extend(
            eventually("the site agrees with the manual", TIMEOUT, || compare(&site, &manual))
                .await?,
        );
        let mut world = site.network.world();
        (0..SUBSCRIBERS).filter(|i| !manual.has_address(*i)).for_each(|i| world.hosts[i].vanish());
    }
    facts.sort_unstable();
    facts.dedup_by_key(|(i, from, _)| (*i, *from));
    for fact in facts {
        eventually("the lookup is right", TIMEOUT, || look_up(&site, fact)).await?;
    }
    Ok(())
}

/// Builds a lab, plays a sequence in it, and removes it. The inner error is a difference.
fn in_new_lab(sequence: &Sequence, end: Tick, played: &mut Vec<Step>) -> Result<Result<()>> {
    let work = || {
        chaos_tests::demo::prepare()?;
        tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()?
            .block_on(async {
                let mut terminate = signal(SignalKind::terminate())?;
                tokio::select! {
                    outcome = play(sequence, end, played) => Ok(outcome),
                    _ = tokio::signal::ctrl_c() => bail!("interrupted"),
                    _ = terminate.recv() => bail!("terminated"),
                }
            })
    };
    // The thread enters the lab's namespace.
    let outcome = std::thread::scope(|scope| scope.spawn(work).join());
    topology::clean()?;
    outcome.map_err(|_| anyhow!("the lab panicked"))?
}

/// Plays the seeds from `from` on, for this long.
pub(crate) fn run(from: u64, time: Duration, print: impl Fn(&str)) -> Result<ExitCode> {
    topology::isolate().context("the lab needs root")?;
    raft_store::crypto_provider();
    let (end, mut seeds, mut steps, mut differences) = (boottime_now() + time, 0, 0, 0);
    while boottime_now() < end {
        let (seed, mut played) = (from.wrapping_add(seeds), Vec::new());
        let sequence = Sequence { tunnelled: [false; SUBSCRIBERS], ..generator::sequence(seed) };
        match in_new_lab(&sequence, end, &mut played)? {
            Ok(()) => print(&format!("seed {seed}: {} steps", played.len())),
            Err(difference) => {
                differences += 1;
                print(&crate::describe(
                    seed,
                    &Sequence { steps: played.clone(), ..sequence },
                    &difference,
                ));
            }
        }
        (seeds, steps) = (seeds + 1, steps + played.len());
    }
    println!("{}", json!({"seeds": seeds, "steps": steps, "differences": differences}));
    Ok(if differences == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
