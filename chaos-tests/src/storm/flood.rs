//! Checks that subscribers log in while another line floods the cluster from varying MAC addresses.

use crate::lab::cluster::{eventually, pause};
use crate::lab::netns;
use crate::scenario::Lab;
use anyhow::{Context as _, Result, anyhow, ensure};
use api::types::local_user::RefusedQuery;
use dataplane::{PacketSocket, boottime_now};
use dhcp::wire::{CLIENT_PORT, Message, MessageType, SERVER_PORT};
use ether::{Frame, Udp4, ethertype};
use model::{MacAddr, Vlans};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Subscribers of each access protocol that log in during a flood.
pub(super) const NEIGHBOURS: usize = 10;
/// The flooding line.
const VLANS: Vlans = Vlans { outer: 999, inner: 0 };
/// The flood is a batch of frames at each interval: 20,000 a second.
const BATCH: u16 = 100;
const INTERVAL: Duration = Duration::from_millis(5);
/// Timeout for the flood to be reported, and for the logins.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Builds a frame from a MAC address.
type Build = fn(MacAddr) -> Vec<u8>;

fn broadcast(src: MacAddr, ethertype: u16, payload: &[u8]) -> Vec<u8> {
    Frame { dst: MacAddr::BROADCAST, src, vlans: VLANS, s_tag: false, ethertype, payload }.emit()
}

fn padi(mac: MacAddr) -> Vec<u8> {
    // With an empty Service-Name. RFC 2516 appendix B.
    broadcast(mac, ethertype::PPPOE_DISCOVERY, &[0x11, 0x09, 0, 0, 0, 4, 0x01, 0x01, 0, 0])
}

fn discover(mac: MacAddr) -> Vec<u8> {
    let payload = &Message::from_client(MessageType::Discover, 1, mac).encode();
    let (src, dst) = (Ipv4Addr::UNSPECIFIED, Ipv4Addr::BROADCAST);
    let udp = Udp4 { src, dst, src_port: CLIENT_PORT, dst_port: SERVER_PORT, ttl: 64, payload };
    broadcast(mac, ethertype::IPV4, &udp.emit())
}

/// Floods with PADIs while PPPoE subscribers log in, then with DISCOVERs while DHCP clients do.
pub(super) async fn check(lab: &Lab, quiet: bool) -> Result<()> {
    let pppoe = lab.subscribers.plan().pppoe;
    let floods: [(&str, Build, Range<usize>); 2] = [
        ("PADI", padi, 0..NEIGHBOURS.min(pppoe)),
        ("DISCOVER", discover, pppoe..pppoe + NEIGHBOURS),
    ];
    for (kind, build, neighbours) in floods {
        let stop = Arc::new(AtomicBool::new(false));
        let until = stop.clone();
        let sender = netns::thread_in("tdm-sub", "flood", move || send(build, until))?;
        let outcome = log_in(lab, kind, neighbours.clone()).await;
        stop.store(true, Ordering::Release);
        sender.join().map_err(|_| anyhow!("the flood's thread panicked"))??;
        let took = outcome.with_context(|| format!("in a flood of {kind}"))?;
        if !quiet {
            let (count, ms) = (neighbours.len(), took.as_millis());
            println!("flood of {kind}: reported, and {count} neighbours logged in within {ms} ms");
        }
    }
    Ok(())
}

/// Sends the flood into the lab's access switch until `stop` is set.
async fn send(build: Build, stop: Arc<AtomicBool>) -> Result<()> {
    let socket = PacketSocket::open_access("acc")?;
    // Enough addresses that each stays below the limit for one host.
    let mac = |n: u16| MacAddr([2, 0xf1, 0, 0, n.to_be_bytes()[0], n.to_be_bytes()[1]]);
    let frames: Vec<Vec<u8>> = (0..50 * BATCH).map(|n| build(mac(n))).collect();
    let frames: Vec<&[u8]> = frames.iter().map(Vec::as_slice).collect();
    let mut due = boottime_now();
    for batch in frames.chunks(BATCH.into()).cycle() {
        if stop.load(Ordering::Acquire) {
            break;
        }
        socket.send_batch(batch)?;
        due = due + INTERVAL;
        pause(due.since(boottime_now())).await;
    }
    Ok(())
}

/// Waits until the API names the flooding line, then reconnects the neighbours. Returns how long they took.
async fn log_in(lab: &Lab, kind: &str, neighbours: Range<usize>) -> Result<Duration> {
    let query = RefusedQuery { limit: None, search: Some(format!(".{VLANS}")) };
    eventually("the API names the flooding line", TIMEOUT, || async {
        let list = lab.cluster.request(async |c| c.refused_logins(&query).await).await?;
        ensure!(list.refused.iter().any(|entry| entry.reason.contains(kind)), "{list:?}");
        Ok(())
    })
    .await?;
    for i in neighbours.clone() {
        lab.subscribers.vanish(i).await?;
    }
    let began = boottime_now();
    neighbours.clone().for_each(|i| lab.subscribers.connect(i));
    let seen = &lab.subscribers.shared().seen[neighbours];
    eventually("all neighbours log in", TIMEOUT, || async {
        let down = seen.iter().filter(|seen| seen.address().is_none()).count();
        ensure!(down == 0, "{down} of {} are down", seen.len());
        Ok(())
    })
    .await?;
    Ok(boottime_now().since(began))
}
