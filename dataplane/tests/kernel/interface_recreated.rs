//! Interfaces that go away and come back under their name, as `ifreload`, `netplan apply` or a driver that is loaded anew
//! leave them.

use crate::forwarding::{WRAPS, both_ways};
use crate::lab::{Lab, ROUTER_MAC, Setup, ip, run_unruled, session};
use dataplane::{DataplaneError, LinkNews, PacketSocket};
use nix::sched::{CloneFlags, setns};
use std::fs::File;

/// Makes a pair of interfaces anew, and opens a socket at the far end.
fn again(ours: &str, theirs: &str, far: &str) -> PacketSocket {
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
    lab.dp().reconcile(&[session(WRAPS[0])]).await.unwrap();
    assert_eq!(lab.dp().link_news().await.unwrap(), LinkNews::Nothing);
}

#[test]
fn an_access_interface_that_was_made_anew_is_served_again() {
    run_unruled("anew", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        both_ways(lab, WRAPS[0]).await;
        let daemon = PacketSocket::open_access("acc0").unwrap();
        ip("link del acc0").unwrap();
        let gone = lab.dp().link_news().await;
        assert!(matches!(gone, Err(DataplaneError::InterfaceMissing { .. })), "{gone:?}");

        lab.client = again("acc0", "sub0", "anew-c");
        assert_eq!(lab.dp().link_news().await.unwrap(), LinkNews::Anew(vec!["acc0".into()]));
        // Nothing is led to an interface that nothing guards.
        let early = lab.dp().put_group(&crate::lab::group(None)).await;
        assert!(matches!(early, Err(DataplaneError::InterfaceAnew { .. })), "{early:?}");
        attach(lab).await;
        for wrap in WRAPS {
            both_ways(lab, wrap).await;
        }

        daemon.follow().unwrap();
        let padi =
            WRAPS[0].frame(model::MacAddr::BROADCAST, crate::lab::CLIENT_MAC, 0x8863, &[0; 46]);
        lab.client.send(&padi).unwrap();
        crate::lab::receive(&daemon, "the PADI", |f| f == padi).await;
    });
}

#[test]
fn a_core_interface_that_was_made_anew_is_served_again() {
    run_unruled("anewc", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        both_ways(lab, WRAPS[0]).await;
        ip("link del core0").unwrap();
        lab.core = again("core0", "net0", "anewc-r");
        // As ifupdown does.
        ip("addr add 192.0.2.11/24 dev core0").unwrap();
        ip("route add default via 192.0.2.254").unwrap();
        ip(&format!("neigh add 192.0.2.254 lladdr {ROUTER_MAC} dev core0 nud permanent")).unwrap();
        assert_eq!(lab.dp().link_news().await.unwrap(), LinkNews::Anew(vec!["core0".into()]));
        attach(lab).await;
        for wrap in WRAPS {
            both_ways(lab, wrap).await;
        }
    });
}
