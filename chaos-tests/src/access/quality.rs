//! Line quality test: the switch delays one line, and drops some or all frames of a VLAN. Tandem must measure that, and
//! find no fault on the other lines.

use super::checks::{Checks, until};
use super::clients::{Program, RealClient, is_installed};
use super::services::{ServicesArgs, commit};
use crate::lab::cluster::{Cluster, DATA_NODES, Profile, Settings, eventually};
use crate::lab::distant_link::DistantLink;
use crate::lab::faults::Fault;
use crate::lab::netns::{run, within};
use crate::lab::subscribers::{Plan, Subscribers, Tagging};
use crate::lab::topology::Topology;
use anyhow::{Context as _, Result, ensure};
use api::ReadLevel;
use api::types::SubscriberQuery;
use api::types::past::DisturbanceQuery;
use api::types::quality::QualityReport;
use dataplane::boottime_now;
use serde_json::{Map, Value, json};
use std::time::Duration;

/// With these numbers, [`LOSSY_VLAN`] has 100 DHCP lines, and [`CUT_VLAN`] 50.
const PPPOE: usize = 300;
const DHCP: usize = 600;
const LOSSY_VLAN: u16 = 200;
const CUT_VLAN: u16 = 100;
const DELAY: Duration = Duration::from_millis(40);
const TIMEOUT: Duration = Duration::from_secs(60);
/// At the shortest interval, the probes by which a place is judged take this long.
const WINDOW: Duration = Duration::from_secs(135);

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a step or a check does not succeed.
pub async fn run_scenario(args: ServicesArgs) -> Result<()> {
    let started = boottime_now();
    let mut checks = Checks::new(args.json);
    let mut figures = Map::new();
    if let Some(program) = ["udhcpc", "fping"].into_iter().find(|program| !is_installed(program)) {
        checks.skip("run", "all", &format!("{program} is not installed"));
    } else {
        let outcome = scenario(&mut checks, &mut figures).await;
        checks.note("run", "the scenario completed", outcome.map(|()| String::new()));
    }
    checks.report_with(figures, boottime_now().since(started))
}

/// Replaces the rule that the switch applies to the frames from the simulated subscribers.
fn impair(rule: &str) -> Result<()> {
    let script = format!(
        "add table netdev impair; add chain netdev impair up {{ type filter hook ingress device acc-sub priority 0; }}; \
         flush chain netdev impair up; add rule netdev impair up {rule}"
    );
    within("tdm-sw", || run("nft", &[&script])).map(drop)
}

/// Matches the outer VLAN, whatever its TPID.
fn in_vlan(vlan: u16) -> String {
    format!("@ll,96,16 {{ 0x8100, 0x88a8 }} @ll,116,12 {vlan}")
}

async fn report(cluster: &Cluster) -> Result<QualityReport> {
    cluster.request_with_retry("the ranking", async |c| c.quality(None).await).await
}

/// Records a figure, and checks that it is in a range.
fn note_figure(
    checks: &mut Checks,
    figures: &mut Map<String, Value>,
    name: &str,
    value: f64,
    [min, max]: [f64; 2],
) {
    figures.insert(name.to_owned(), json!((value * 10.0).round() / 10.0));
    let found = if (min..=max).contains(&value) {
        Ok(format!("{value:.1}"))
    } else {
        Err(anyhow::anyhow!("{value:.1}"))
    };
    checks.note("quality", &format!("{name} is from {min} to {max}"), found);
}

async fn scenario(checks: &mut Checks, figures: &mut Map<String, Value>) -> Result<()> {
    let settings = Settings { profile: Profile::Wan, ..Settings::plain(PPPOE, 3600, "policer")? };
    let mut cluster = Cluster::start(Topology { nodes: DATA_NODES + 1 }, settings).await?;
    commit(&cluster, "line_probes.interval_s", json!(10)).await?;
    let client = RealClient::start(cluster.topology(), Program::Udhcpc)?;
    let _slow =
        DistantLink::start(cluster.topology(), "acc", format!("acc-{}", client.name), DELAY)?;
    let subscribers =
        Subscribers::start(Plan { tagging: Tagging::Mixed, ..Plan::light(PPPOE, DHCP) })?;
    (PPPOE..PPPOE + DHCP).for_each(|host| subscribers.connect(host));
    until("the real client is online", TIMEOUT, || client.ping()).await?;
    eventually("all lines are measured", TIMEOUT, || async {
        let measured = report(&cluster).await?.measured;
        ensure!(usize::try_from(measured)? == DHCP + 1, "{measured} are");
        Ok(())
    })
    .await?;

    let noticed = time_to_notice_a_cut(&cluster).await?;
    note_figure(checks, figures, "outage_noticed_s", noticed.as_secs_f64(), [0.0, 60.0]);

    // The prime spreads the 5 % evenly over the lines. Adjacent numbers would make each line lose five probes in a row,
    // which is a silence and no loss.
    impair(&format!("{} numgen inc mod 101 {{ 0, 20, 40, 60, 80 }} drop", in_vlan(LOSSY_VLAN)))?;
    commit(&cluster, "line_probes.interval_s", json!(4)).await?;
    let window_ends = tokio::time::Instant::now() + WINDOW;
    tokio::time::sleep(WINDOW / 4).await;
    let owner = cluster.owner().await?;
    Fault::Kill.inject(&mut cluster, owner).await?;
    (0..PPPOE)
        .filter(|host| Tagging::Mixed.of(*host).outer != LOSSY_VLAN)
        .for_each(|host| subscribers.connect(host));
    tokio::time::sleep_until(window_ends).await;

    let report = report(&cluster).await?;
    let lossy_name = format!("port1.{LOSSY_VLAN}");
    let lossy =
        report.places.iter().find(|place| place.name == lossy_name).context("no lossy place")?;
    note_figure(
        checks,
        figures,
        "place_loss_percent",
        f64::from(lossy.loss_permille) / 10.0,
        [4.0, 6.0],
    );
    // The port has the lines of all VLANs.
    let sound =
        report.places.iter().filter(|place| place.name != lossy_name && place.name != "port1");
    let false_loss = sound.map(|place| place.loss_permille).max().context("no sound place")?;
    note_figure(checks, figures, "false_loss_percent", f64::from(false_loss) / 10.0, [0.0, 0.0]);
    note_figure(
        checks,
        figures,
        "rtt_error_ms",
        rtt_error_ms(&cluster, &client).await?,
        [0.0, 2.0],
    );
    Ok(())
}

async fn time_to_notice_a_cut(cluster: &Cluster) -> Result<Duration> {
    let name = format!("port1.{CUT_VLAN}");
    impair(&format!("{} drop", in_vlan(CUT_VLAN)))?;
    let cut_at = boottime_now();
    eventually("the VLAN is an outage", 2 * TIMEOUT, || async {
        let worst = report(cluster).await?.places.into_iter().next().context("no place")?;
        ensure!(worst.name == name && worst.outage_since.is_some(), "{worst:?}");
        let list = cluster
            .request(async |c| {
                c.disturbances(&DisturbanceQuery::default(), ReadLevel::default()).await
            })
            .await?;
        ensure!(
            matches!(&list.disturbances[..], [only] if only.interface == name && only.back == 0),
            "{list:?}"
        );
        Ok(())
    })
    .await?;
    Ok(boottime_now().since(cut_at))
}

/// Returns by how much the real client's round-trip time differs from the median of pings from the core.
async fn rtt_error_ms(cluster: &Cluster, client: &RealClient) -> Result<f64> {
    let query = SubscriberQuery { mac: Some(client.mac), ..SubscriberQuery::default() };
    let list = cluster.request(async |c| c.subscribers(&query, ReadLevel::default()).await).await?;
    let id = list.sessions.first().context("the real client has no session")?.id;
    let session = cluster.request(async |c| c.subscriber(id, ReadLevel::default()).await).await?;
    let measured_ms =
        session.quality.and_then(|line| line.rtt_ms).context("its line is not measured")?;

    let address = session.ip_address.to_string();
    let pings = within("tdm-core", || run("fping", &["-C", "21", "-p", "100", &address]))?;
    // A line is like "ADDRESS : [0], 64 bytes, 41.2 ms (41.2 avg, 0% loss)".
    let mut times = Vec::from_iter(
        pings
            .lines()
            .filter_map(|line| line.split(", ").nth(2)?.split(' ').next()?.parse::<f64>().ok()),
    );
    times.sort_by(f64::total_cmp);
    let median = times.get(times.len() / 2).with_context(|| format!("no ping: {pings}"))?;
    Ok((f64::from(measured_ms) - median).abs())
}
