//! Port faults that must cause a failover, and disturbances that must not.

use super::{NOTICED_WITHIN, Roles, causes, epoch, healthy, roles};
use crate::access::checks::Checks;
use crate::lab::cluster::{GROUP, eventually, pause};
use crate::lab::faults::Fault;
use crate::lab::loss;
use crate::lab::narrow_port::NarrowPort;
use crate::lab::netns::{self, ip_batch};
use crate::scenario::Lab;
use anyhow::{Context as _, Result, ensure};
use api::types::FailoverRequest;
use api::types::problem::Problem;
use dataplane::{PacketSocket, boottime_now};
use std::net::UdpSocket;
use std::time::Duration;

/// How long a disturbance lasts: three times what a silent port needs to move a group.
const WATCHED: Duration = Duration::from_secs(5);
const PROBE_ETHERTYPE: [u8; 2] = [0x88, 0xb5];
/// Frames in each burst of the flood, and the pause between two: 10,000 a second.
const BURST: usize = 100;
const BURST_PAUSE: Duration = Duration::from_millis(10);
/// A free address of the lab's DHCP pool, and the pause between two pairs of packets to it: about 10 Mbit/s.
const FLOODED: &str = "100.65.200.200:9";
const FLOOD_PAUSE: Duration = Duration::from_millis(1);

pub(super) async fn run(lab: &mut Lab, checks: &mut Checks) {
    checks.note("probes", "a silent access port moves the group", silent_port(lab).await);
    checks.note(
        "probes",
        "the group leaves a node that the router does not answer",
        leaves_core(lab, "arp daddr ip 10.254.0.254 drop").await,
    );
    checks.note("probes", "a silent core port moves the group", leaves_core(lab, "drop").await);
    checks.note(
        "probes",
        "a VLAN that the active node lacks is blamed on it",
        lost_vlan(lab).await,
    );
    checks.note("probes", "a forced failover to a deaf node is undone", forced(lab).await);
    checks.note(
        "probes",
        "isolated ports and a subscriber's forged and replayed probes move nothing",
        isolated(lab).await,
    );
}

async fn silent_port(lab: &mut Lab) -> Result<String> {
    let gap = lab.measure(Fault::SilentPort).await?.gap();
    healthy(lab).await?;
    Ok(format!("gap of {} ms", gap.max))
}

/// Runs `check` while the switch applies a rule to the frames from a port.
async fn with_rule(
    lab: &Lab,
    port: &str,
    rule: &str,
    check: impl Future<Output = Result<()>>,
) -> Result<String> {
    let chain = format!("type filter hook ingress device {port} priority 0; {rule};");
    loss::nft(&[&format!("table netdev fault {{ chain port {{ {chain} }}; }}")])?;
    // The block holds back an error until the rule has been removed.
    let checked = async {
        check.await?;
        lab.flowing(boottime_now()).await
    }
    .await;
    loss::nft(&["delete table netdev fault"])?;
    checked.and(healthy(lab).await)
}

/// Checks that the group moves while the switch applies `rule` to the active node's core port.
async fn leaves_core(lab: &Lab, rule: &str) -> Result<String> {
    let Roles { active, standby } = roles(lab).await?;
    let moved = eventually("the group moves", NOTICED_WITHIN, || async {
        ensure!(lab.cluster.owner().await? == standby, "not yet");
        Ok(())
    });
    with_rule(lab, &format!("core-{active}"), rule, moved).await
}

/// Waits for a problem whose cause starts with these words.
async fn problem_starting(lab: &Lab, words: &str) -> Result<Problem> {
    eventually("the Overview names the cause", NOTICED_WITHIN, || async {
        let all = lab.cluster.status().await?.problems;
        let found = all.iter().find(|problem| problem.cause.starts_with(words));
        found.cloned().with_context(|| format!("it says: {}", causes(&all)))
    })
    .await
}

/// Checks that a flood that fills the active node's core port is reported as such, and moves nothing.
pub(super) async fn full_core_port(lab: &Lab) -> Result<String> {
    let Roles { active, .. } = roles(lab).await?;
    let before = epoch(lab).await?;
    let router = netns::within("tdm-core", || Ok(UdpSocket::bind("0.0.0.0:0")?))?;
    let port = NarrowPort::begin(active)?;
    let flood = async {
        loop {
            for _ in 0..2 {
                // A packet that the router cannot send is one more that is lost.
                let _ = router.send_to(&[0; 1200], FLOODED);
            }
            pause(FLOOD_PAUSE).await;
        }
    };
    let reported = async {
        problem_starting(lab, &format!("On {active}, its core interface core is full")).await?;
        let all = lab.cluster.status().await?.problems;
        ensure!(all.len() == 1, "{}", causes(&all));
        Ok(())
    };
    let reported: Result<()> = tokio::select! {
        () = flood => Ok(()),
        reported = reported => reported,
    };
    port.end()?;
    reported?;
    let moves = epoch(lab).await? - before;
    ensure!(moves == 0, "{moves} moves");
    healthy(lab).await
}

/// Checks that only the active node is named when its port drops a VLAN, and that the group can then be moved.
async fn lost_vlan(lab: &Lab) -> Result<String> {
    let Roles { active, standby } = roles(lab).await?;
    let moved = async {
        let problem = problem_starting(lab, &format!("{active} lacks VLANs")).await?;
        let command = format!("`bngctl group failover {GROUP}`");
        ensure!(problem.next_step.contains(&command), "the next step is: {}", problem.next_step);
        let all = lab.cluster.status().await?.problems;
        ensure!(all.len() == 1, "the standby is blamed too: {}", causes(&all));
        let request = FailoverRequest { to: Some(standby.to_string()), force: false };
        lab.cluster.client(active).with_timeout(NOTICED_WITHIN).failover(GROUP, &request).await?;
        Ok(())
    };
    with_rule(lab, &format!("acc-{active}"), "vlan id 100 drop", moved).await
}

/// Forces the group onto a standby whose access port is silent, and checks that the group comes back by itself.
async fn forced(lab: &mut Lab) -> Result<String> {
    let Roles { active, standby } = roles(lab).await?;
    let before = epoch(lab).await?;
    Fault::SilentPort.inject(&mut lab.cluster, standby).await?;
    let undone = async {
        let is_unfit = |s: &api::types::ClusterStatus| {
            s.groups.iter().flat_map(|g| &g.nodes).any(|n| !n.eligible)
        };
        lab.cluster.wait("the standby is not eligible", NOTICED_WITHIN, is_unfit).await?;
        let request = FailoverRequest { to: Some(standby.to_string()), force: true };
        lab.cluster.client(active).with_timeout(NOTICED_WITHIN).failover(GROUP, &request).await?;
        eventually("the group is back", NOTICED_WITHIN, || async {
            // The epoch rises once for the forced move, and once for the move back.
            ensure!(
                epoch(lab).await? >= before + 2 && lab.cluster.owner().await? == active,
                "not yet"
            );
            Ok(())
        })
        .await?;
        lab.flowing(boottime_now()).await
    }
    .await;
    Fault::SilentPort.heal(&mut lab.cluster, standby)?;
    undone.and(healthy(lab).await)
}

fn set_isolated(state: &str) -> Result<()> {
    let lines = ["n1", "n2"]
        .map(|node| format!("link set acc-{node} type bridge_slave isolated {state}\n"));
    ip_batch(Some("tdm-sw"), &lines.concat())
}

/// Isolation makes the nodes broadcast their probes, so a subscriber can record them.
async fn isolated(lab: &Lab) -> Result<String> {
    let before = epoch(lab).await?;
    let mark = lab.subscribers.mark();
    let socket = netns::within("tdm-sub", || Ok(PacketSocket::open_all("acc")?))?;
    set_isolated("on")?;
    let recorded = tokio::time::timeout(WATCHED, async {
        let mut buf = [0; 128];
        loop {
            let len = socket.recv(&mut buf).await?.len;
            if buf[12..14] == PROBE_ETHERTYPE {
                return anyhow::Ok(buf[..len].to_vec());
            }
        }
    });
    let flooded = async {
        let probe = recorded.await.context("no probe was broadcast")??;
        let until = boottime_now() + WATCHED;
        while boottime_now() < until {
            let frames: Vec<Vec<u8>> = (0..BURST).map(|_| altered(&probe)).collect();
            socket.send_batch(&frames.iter().map(Vec::as_slice).collect::<Vec<_>>())?;
            pause(BURST_PAUSE).await;
        }
        lab.flowing(boottime_now()).await
    }
    .await;
    set_isolated("off")?;
    flooded?;
    let moves = epoch(lab).await? - before;
    let kept = lab.subscribers.kept(&mark);
    ensure!(moves == 0 && kept.kept == kept.sessions, "{moves} moves, {kept:?}");
    healthy(lab).await
}

/// Returns a copy of a probe with up to two bits of one byte flipped. A copy without a flipped bit is a replay.
///
/// The destination address, the first byte of the source address and the EtherType never change.
fn altered(probe: &[u8]) -> Vec<u8> {
    let mut frame = probe.to_vec();
    let at = rand::random_range(7..probe.len());
    let is_ethertype = (12..14).contains(&at);
    if !is_ethertype {
        frame[at] ^= rand::random::<u8>() & 0b11;
    }
    frame
}
