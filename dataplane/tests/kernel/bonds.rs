//! A bond of two links as the access port.

use crate::forwarding::{ENCAPS, both_ways, from_router};
use crate::frame::{Encap, udp};
use crate::lab::{
    ADDRESS, CLIENT_MAC, Lab, PORT, SERVER, Setup, drain, ip, receive, run_nft_optional,
    run_nft_optional_both_paths, session,
};
use dataplane::{AccessPort, LinkChange, LinkEvents, PacketSocket, XdpMode};
use model::PortId;
use nix::sched::{CloneFlags, setns};
use std::fs::File;
use std::io::ErrorKind;
use std::time::Duration;

/// Timeout for LACP to aggregate the links, and the poll interval.
const LACP: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The namespace at the other end of the access ports.
fn far(test: &str) -> String {
    format!("tdp-{}-{test}-c", std::process::id())
}

/// Opens a socket in another network namespace.
pub(crate) fn socket_in(namespace: &str, interface: &str) -> PacketSocket {
    let own = File::open("/proc/thread-self/ns/net").unwrap();
    setns(File::open(format!("/run/netns/{namespace}")).unwrap(), CloneFlags::CLONE_NEWNET)
        .unwrap();
    let socket = PacketSocket::open_all(interface).unwrap();
    setns(own, CloneFlags::CLONE_NEWNET).unwrap();
    socket
}

/// Makes a bond of two links with these `settings` the access port; returns the far end of the second link. The first
/// link still has the programs from when it was the port.
async fn make_bond(lab: &mut Lab, settings: &str) -> Option<PacketSocket> {
    if let Err(why) = ip(&format!("link add bond0 type bond {settings}")) {
        println!("SKIPPED: no bonds here: {why}");
        return None;
    }
    let second = lab.add_port(PortId(2)).await;
    lab.dp = None;
    for link in ["acc0", "acc1"] {
        lab.node_command("ip", &format!("link set {link} down"));
        lab.node_command("ip", &format!("link set {link} master bond0"));
    }
    lab.node_command("ip", "link set bond0 up");
    lab.cfg.access =
        vec![AccessPort { port: PORT, interface: "bond0".into(), ..AccessPort::default() }];
    lab.reopen().await;
    lab.wait("a carrier", || lab.dp().without_carrier().is_empty()).await;
    lab.open_fence();
    Some(second)
}

/// Waits for link events until the data plane reports this change.
async fn wait_for_change(lab: &Lab, events: &mut LinkEvents, want: &LinkChange) {
    let waiting = async {
        while lab.dp().link_change().await.as_ref().ok() != Some(want) {
            assert!(events.next().await);
        }
    };
    let done = tokio::time::timeout(Duration::from_secs(5), waiting).await;
    assert!(done.is_ok(), "{want:?}: {:?}", lab.dp().link_change().await);
}

async fn serve_by_the_active_link(lab: &mut Lab, test: &str) {
    let Some(second) = make_bond(lab, "mode active-backup miimon 10").await else { return };
    for encap in ENCAPS {
        both_ways(lab, encap).await;
    }
    let mut events = LinkEvents::open().unwrap();
    assert_eq!(lab.dp().link_change().await.unwrap(), LinkChange::Unchanged);

    ip(&format!("-n {} link set sub0 down", far(test))).unwrap();
    wait_for_change(lab, &mut events, &LinkChange::ActiveMember).await;
    lab.dp().attach_links().await.unwrap();
    let first = std::mem::replace(&mut lab.client, second);
    for encap in ENCAPS {
        both_ways(lab, encap).await;
    }

    // A member that joins later works like the others.
    lab.node_command("ip", "link set acc0 nomaster");
    wait_for_change(lab, &mut events, &LinkChange::Members).await;
    lab.dp().attach_links().await.unwrap();
    lab.node_command("ip", "link set acc0 down");
    lab.node_command("ip", "link set acc0 master bond0");
    ip(&format!("-n {} link set sub0 up", far(test))).unwrap();
    wait_for_change(lab, &mut events, &LinkChange::Members).await;
    lab.dp().attach_links().await.unwrap();
    ip(&format!("-n {} link set sub1 down", far(test))).unwrap();
    wait_for_change(lab, &mut events, &LinkChange::ActiveMember).await;
    assert!(first.try_recv(&mut [0; 2048]).is_err(), "the socket reports that its link was down");
    lab.client = first;
    for encap in ENCAPS {
        both_ways(lab, encap).await;
    }
}

#[test]
fn a_bond_shapes_each_session_in_its_own_class() {
    let setup = Setup { shaper: dataplane::Shaper::Htb, ..Setup::default() };
    run_nft_optional("bond-trees", setup, async |lab| {
        if make_bond(lab, "mode active-backup miimon 10").await.is_some() {
            crate::shaping::put_limited_sessions(lab).await;
            crate::shaping::check_each_class_counts(lab, ["bond0", "core0"]).await;
        }
    });
}

#[test]
fn subscribers_are_served_by_the_active_link_of_a_bond() {
    run_nft_optional("bond", Setup::default(), async |lab| {
        serve_by_the_active_link(lab, "bond").await
    });
}

#[test]
fn subscribers_are_served_by_the_active_link_of_a_bond_with_native_xdp() {
    let setup = Setup { xdp: XdpMode::Native, ..Setup::default() };
    run_nft_optional("bondn", setup, async |lab| serve_by_the_active_link(lab, "bondn").await);
}

#[test]
fn a_bond_finds_its_partner_by_lacp_and_keeps_the_order_of_a_subscribers_packets() {
    run_nft_optional_both_paths("lacp", Setup::default(), async |lab: &mut Lab| {
        let far = far("lacp");
        let lacp = "mode 802.3ad miimon 10 lacp_rate fast xmit_hash_policy";
        let Some(second) = make_bond(lab, &format!("{lacp} layer3+4")).await else { return };
        ip(&format!("-n {far} link add far0 type bond {lacp} layer2")).unwrap();
        for link in ["sub0", "sub1"] {
            ip(&format!("-n {far} link set {link} down")).unwrap();
            ip(&format!("-n {far} link set {link} master far0")).unwrap();
        }
        ip(&format!("-n {far} link set far0 mtu 1600 up")).unwrap();
        let is_joined = |name: &str| {
            let shown = lab.node_command("ip", &format!("-d link show {name}"));
            // Both the actor's and the partner's state.
            let ready = "<active,short_timeout,aggregating,in_sync,collecting,distributing>";
            shown.matches(ready).count() == 2
        };
        let joining = async {
            let is_up = || lab.node_command("ip", "link show bond0").contains("LOWER_UP");
            while !is_joined("acc0") || !is_joined("acc1") || !is_up() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let joined = tokio::time::timeout(LACP, joining).await;
        assert!(joined.is_ok(), "{}", lab.node_command("ip", "-d link show master bond0"));

        let first = std::mem::replace(&mut lab.client, socket_in(&far, "far0"));
        for encap in ENCAPS {
            both_ways(lab, encap).await;
        }
        lab.put(session(Encap::pppoe(7))).await;
        let by_link = links_used(lab, [&first, &second]).await;
        assert!(by_link.contains(&0), "one flow, one link: {by_link:?}");
    });
}

/// Sends packets of one flow with varying sizes to the subscriber; returns how many arrived on each link.
async fn links_used(lab: &Lab, links: [&PacketSocket; 2]) -> [usize; 2] {
    let to_subscriber =
        |link: &PacketSocket| drain(link).iter().filter(|f| f[..6] == CLIENT_MAC.0).count();
    // A socket may first report that its link was down.
    for link in links {
        while link.try_recv(&mut [0; 2048]).is_err_and(|e| e.kind() != ErrorKind::WouldBlock) {}
        drain(link);
    }
    for marker in 0..32 {
        let len = 100 + 37 * usize::try_from(marker).unwrap();
        let packet = udp((SERVER, 53), (ADDRESS, 4000), marker, len);
        lab.core.send(&from_router(&packet)).unwrap();
        let is_it = |f: &[u8]| f.ends_with(&packet[20..]) && f[..6] == CLIENT_MAC.0;
        receive(&lab.client, "frame at the subscriber", is_it).await;
    }
    links.map(to_subscriber)
}
