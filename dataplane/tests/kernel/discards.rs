//! Blackhole routes and bans for a subscriber, which must also stop its open flows.

use crate::household::converse;
use crate::lab::{Lab, Setup, ip, run_both_paths};
use crate::site::{self, Host, NEIGHBOUR, PUBLIC_HOST, Tuple, assert_dropped, forward};
use model::{Ban, BanScope, Ipv4Net, UnixMs};
use std::net::{IpAddr, SocketAddr};

fn upload(from: Host, is_ipv6: bool) -> Tuple {
    let end = |host: Host| SocketAddr::new(host.address(is_ipv6), 4000);
    Tuple::udp(end(from), end(Host::Core))
}

#[test]
fn a_blackhole_route_stops_a_subscribers_downloads() {
    run_both_paths("blackhole", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        for (host, is_ipv6) in [(NEIGHBOUR, false), (PUBLIC_HOST, false), (PUBLIC_HOST, true)] {
            let download = converse(lab, upload(host, is_ipv6)).await.reply();
            let route = format!("blackhole {}", host.address(is_ipv6));
            ip(&format!("route add {route}")).unwrap();
            lab.wait("a download is discarded", || {
                Host::Core.send(lab, &download.packet(0));
                site::arrived(lab).is_empty()
            })
            .await;
            assert_dropped(lab, Host::Core, &download.packet(0)).await;

            ip(&format!("route del {route}")).unwrap();
            assert_eq!(forward(lab, download, 0).await, upload(host, is_ipv6).reply());
        }
    });
}

#[test]
fn a_ban_of_a_subscribers_address_stops_its_ipv6_too() {
    run_both_paths("ban-ipv6", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        let sent = upload(PUBLIC_HOST, true);
        let IpAddr::V4(address) = PUBLIC_HOST.address(false) else { panic!() };
        let ban = |scope| Ban { network: Ipv4Net::host(address), scope, since: UnixMs(0) };
        lab.dp().set_bans(&[ban(BanScope::Icmp)]).unwrap();
        converse(lab, sent).await;

        lab.dp().set_bans(&[ban(BanScope::All)]).unwrap();
        assert_dropped(lab, PUBLIC_HOST, &sent.packet(0)).await;
        assert_dropped(lab, Host::Core, &sent.reply().packet(0)).await;
        converse(lab, upload(NEIGHBOUR, true)).await;

        lab.dp().set_bans(&[]).unwrap();
        converse(lab, sent).await;
    });
}
