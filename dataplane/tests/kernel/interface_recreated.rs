//! Interfaces that are deleted and recreated under the same name, as by `ifreload`, `netplan apply` or a driver reload.

use crate::forwarding::{ENCAPS, both_ways};
use crate::lab::{Lab, ROUTER_MAC, Setup, ip, run_nft_optional, session};
use dataplane::{DataplaneError, LinkChange, PacketSocket};
use nix::sched::{CloneFlags, setns};
use std::assert_matches;
use std::fs::File;

/// Recreates a veth pair and opens a socket at the far end.
fn recreate(ours: &str, theirs: &str, far: &str) -> PacketSocket {
    let far = format!("tdp-{}-{far}", std::process::id());
    ip(&format!("link add {ours} type veth peer name {theirs} netns {far}")).unwrap();
    ip(&format!("link set {ours} mtu 1600 up")).unwrap();
    ip(&format!("-n {far} link set {theirs} mtu 1600 up")).unwrap();
    let own = File::open("/proc/thread-self/ns/net").unwrap();
    setns(File::open(format!("/run/netns/{far}")).unwrap(), CloneFlags::CLONE_NEWNET).unwrap();
    let socket = PacketSocket::open_all(theirs).unwrap();
    setns(own, CloneFlags::CLONE_NEWNET).unwrap();
    socket
}

async fn attach(lab: &Lab) {
    lab.dp().attach_links().await.unwrap();
    lab.dp().put_group(&crate::lab::group(None)).await.unwrap();
    lab.dp().reconcile(&[session(ENCAPS[0])]).await.unwrap();
    assert_eq!(lab.dp().link_change().await.unwrap(), LinkChange::Unchanged);
}

#[test]
fn a_recreated_access_interface_is_served_again() {
    run_nft_optional("reacc", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        both_ways(lab, ENCAPS[0]).await;
        let daemon = PacketSocket::open_access("acc0").unwrap();
        ip("link del acc0").unwrap();
        let gone = lab.dp().link_change().await;
        assert_matches!(gone, Err(DataplaneError::InterfaceMissing { .. }));

        lab.client = recreate("acc0", "sub0", "reacc-c");
        assert_eq!(
            lab.dp().link_change().await.unwrap(),
            LinkChange::Recreated(vec!["acc0".into()])
        );
        // No route may point at an interface before the programs are attached.
        let early = lab.dp().put_group(&crate::lab::group(None)).await;
        assert_matches!(early, Err(DataplaneError::InterfaceRecreated { .. }));
        attach(lab).await;
        for encap in ENCAPS {
            both_ways(lab, encap).await;
        }

        daemon.rebind().unwrap();
        let padi =
            ENCAPS[0].frame(model::MacAddr::BROADCAST, crate::lab::CLIENT_MAC, 0x8863, &[0; 46]);
        lab.client.send(&padi).unwrap();
        crate::lab::receive(&daemon, "the PADI", |f| f == padi).await;
    });
}

#[test]
fn a_recreated_core_interface_is_served_again() {
    run_nft_optional("recore", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        both_ways(lab, ENCAPS[0]).await;
        ip("link del core0").unwrap();
        lab.core = recreate("core0", "net0", "recore-r");
        // As ifupdown does.
        ip("addr add 192.0.2.11/24 dev core0").unwrap();
        ip("route add default via 192.0.2.254").unwrap();
        ip(&format!("neigh add 192.0.2.254 lladdr {ROUTER_MAC} dev core0 nud permanent")).unwrap();
        assert_eq!(
            lab.dp().link_change().await.unwrap(),
            LinkChange::Recreated(vec!["core0".into()])
        );
        attach(lab).await;
        for encap in ENCAPS {
            both_ways(lab, encap).await;
        }
    });
}
