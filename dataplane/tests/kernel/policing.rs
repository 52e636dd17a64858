//! Control-plane policing: which frames of a flooding line and of its neighbours reach the daemon.

use crate::fencing::pin_to_one_cpu;
use crate::frame::{Encap, UDP, arp_request, icmpv6, ipv4, udp, udp6};
use crate::lab::{
    ADDRESS, CLIENT_MAC, GATEWAY, GROUP, Lab, PORT, ROUTER_MAC, SERVER, Setup, VMAC, drain,
    receive, run_nft_optional, session, vlans,
};
use dataplane::{
    ControlKind, ControlLimits, PacketSocket, SessionChange, SessionEntry, boottime_now,
};
use model::{MacAddr, SessionId, Tick};
use std::cell::Cell;
use std::net::{Ipv4Addr, Ipv6Addr};

/// Rates so low that a test sees little more than the bursts.
const LIMITS: ControlLimits = ControlLimits { host_per_s: 1, line_per_s: 1, line_burst: 200 };
const FLOOD: u16 = 600;
const KINDS: [ControlKind; 7] = {
    use ControlKind::{Arp, Dhcp, Dhcpv6, Discover, Nd, Padi, Ppp};
    [Padi, Ppp, Discover, Dhcp, Dhcpv6, Arp, Nd]
};
const SID: u16 = 7;

const fn line(outer: u16, inner: u16) -> Encap {
    Encap { vlans: vlans(outer, inner), ..Encap::PLAIN }
}

fn mac(n: u16) -> MacAddr {
    let [high, low] = n.to_be_bytes();
    MacAddr([2, 0, 0, 1, high, low])
}

/// Returns a DHCP message from a client that claims [`ADDRESS`], sent by `src`.
fn dhcp(on: Encap, src: MacAddr, client: MacAddr, message_type: u8) -> Vec<u8> {
    let mut datagram = vec![0; 8 + 300];
    datagram[..6].copy_from_slice(&[0, 68, 0, 67, 1, 52]);
    let message = &mut datagram[8..];
    message[12..16].copy_from_slice(&ADDRESS.octets());
    message[28..34].copy_from_slice(&client.0);
    message[240..243].copy_from_slice(&[53, 1, message_type]);
    on.data(VMAC, src, &ipv4(UDP, ADDRESS, GATEWAY, &datagram))
}

/// Returns a DHCPv6 message that a router relays for `client` to a global address.
fn relay_forward(on: Encap, client: MacAddr) -> Vec<u8> {
    let global = |host| (Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, host), 547);
    let mut packet = udp6(global(2), global(1), 12 << 24, 40);
    packet[66..82].copy_from_slice(&client.link_local().octets());
    on.data(VMAC, ROUTER_MAC, &packet)
}

/// Returns a control frame that claims the session with [`SID`] or [`ADDRESS`].
fn frame(kind: ControlKind, on: Encap, src: MacAddr) -> Vec<u8> {
    let group = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 2);
    let echo_reply = [0x11, 0, 0, 7, 0, 10, 0xc0, 0x21, 10, 1, 0, 8, 0, 0, 0, 0];
    match kind {
        ControlKind::Padi => on.frame(VMAC, src, 0x8863, &[0x11, 0x09, 0, 0, 0, 4, 1, 1, 0, 0]),
        ControlKind::Ppp => on.frame(VMAC, src, 0x8864, &echo_reply),
        ControlKind::Discover => dhcp(on, src, src, 1),
        ControlKind::Dhcp => dhcp(on, src, src, 3),
        ControlKind::Dhcpv6 => {
            on.data(VMAC, src, &udp6((src.link_local(), 546), (group, 547), 1, 20))
        }
        ControlKind::Arp => on.frame(VMAC, src, 0x0806, &arp_request(src, ADDRESS, GATEWAY)[14..]),
        ControlKind::Probe => on.frame(VMAC, src, 0x88b5, &[0; 46]),
        ControlKind::Nd => on.data(VMAC, src, &icmpv6(src.link_local(), group, 133, &[0; 4])),
    }
}

/// The daemon's end of the access port.
struct Daemon {
    socket: PacketSocket,
    since: Tick,
    /// Frames that [`Daemon::passed`] has appended.
    markers: Cell<u16>,
}

impl Daemon {
    fn start(lab: &Lab) -> Self {
        pin_to_one_cpu();
        lab.open_fence();
        lab.dp().set_control_limits(LIMITS).unwrap();
        let socket = PacketSocket::open_access("acc0").unwrap();
        Self { socket, since: boottime_now(), markers: Cell::new(0) }
    }

    /// Sends frames, then one from a new line to mark their end. Returns how many of them arrived.
    async fn passed(&self, lab: &Lab, frames: impl IntoIterator<Item = Vec<u8>>) -> u64 {
        self.markers.set(self.markers.get() + 1);
        let marker = frame(ControlKind::Padi, line(4000, self.markers.get()), CLIENT_MAC);
        for frame in frames.into_iter().chain([marker.clone()]) {
            lab.client.send_async(&frame).await.unwrap();
        }
        let mut passed = 0;
        while receive(&self.socket, "the marker", |_| true).await.0 != marker {
            passed += 1;
        }
        passed
    }

    /// Returns an upper bound on the tokens that a bucket has gained over time, at eight times the configured rate.
    fn refilled(&self) -> u64 {
        8 * (boottime_now().since(self.since).as_secs() + 1)
    }

    /// Floods a line from varying addresses. Returns how many frames arrived.
    async fn flood(&self, lab: &Lab, kind: ControlKind, on: Encap) -> u64 {
        self.passed(lab, (0..FLOOD).map(|n| frame(kind, on, mac(n)))).await
    }
}

#[test]
fn a_flood_of_each_kind_is_limited_and_reported_and_spares_other_lines() {
    run_nft_optional("copp-line", Setup::default(), async |lab: &mut Lab| {
        let daemon = Daemon::start(lab);
        let on = line(100, 20);
        for kind in KINDS {
            let passed = daemon.flood(lab, kind, on).await;
            assert!((200..=200 + daemon.refilled()).contains(&passed), "{kind:?}: {passed}");
            let others = [line(100, 21), line(101, 20), line(100, 0), Encap::PLAIN];
            let others = others.map(|other| frame(kind, other, mac(0)));
            assert_eq!(daemon.passed(lab, others).await, 4, "{kind:?}");

            let dropped = u64::from(FLOOD) - passed;
            assert_eq!(lab.dropped(kind.label()), dropped, "{kind:?}");
            let policed = lab.dp().take_policed(GROUP).unwrap();
            let policed: Vec<_> =
                policed.iter().map(|p| (p.first.vlans, p.kind, p.frames)).collect();
            assert_eq!(policed, [(on.vlans, kind, dropped)]);
        }
        lab.dp().set_control_limits(ControlLimits::default()).unwrap();
        assert_eq!(daemon.flood(lab, ControlKind::Padi, on).await, u64::from(FLOOD), "turned off");
    });
}

#[test]
fn one_host_cannot_use_up_the_limit_of_a_shared_vlan_or_of_its_relay() {
    run_nft_optional("copp-host", Setup::default(), async |lab: &mut Lab| {
        let daemon = Daemon::start(lab);
        let senders: [fn(MacAddr) -> Vec<u8>; 3] = [
            |host| frame(ControlKind::Padi, line(100, 0), host),
            |host| dhcp(line(100, 0), ROUTER_MAC, host, 1),
            |host| relay_forward(line(100, 0), host),
        ];
        for from in senders {
            let passed = daemon.passed(lab, (0..FLOOD).map(|_| from(CLIENT_MAC))).await;
            assert!((10..=10 + daemon.refilled()).contains(&passed), "{passed}");
            assert_eq!(daemon.passed(lab, (0..100).map(|n| from(mac(n)))).await, 100);
        }
    });
}

#[test]
fn established_sessions_are_heard_during_a_flood_on_their_own_line() {
    use ControlKind::{Arp, Dhcp, Dhcpv6, Nd, Ppp};
    run_nft_optional("copp-known", Setup::default(), async |lab: &mut Lab| {
        let networks6 = ["2001:db8:1::/64".parse().unwrap()].into_iter().collect();
        let pppoe = Encap { pppoe_sid: Some(SID), ..line(100, 0) };
        let rows = [(pppoe, vec![Ppp, Nd, Dhcpv6]), (line(101, 0), vec![Dhcp, Arp, Nd, Dhcpv6])];
        for (on, kinds) in rows {
            lab.put(SessionEntry { networks6, ..session(on) }).await;
            for is_restarted in [false, true] {
                if is_restarted {
                    lab.reopen().await;
                }
                let daemon = Daemon::start(lab);
                for &kind in &kinds {
                    daemon.flood(lab, kind, on).await;
                    let own = |count| (0..count).map(|_| frame(kind, on, CLIENT_MAC));
                    assert_eq!(daemon.passed(lab, own(10)).await, 10, "{kind:?} {on:?}");
                    let passed = daemon.passed(lab, own(FLOOD)).await;
                    assert!(passed <= 70 + daemon.refilled(), "{kind:?} {on:?}: {passed}");
                }
            }
        }
    });
}

#[test]
fn each_login_lets_more_hosts_of_its_line_connect() {
    run_nft_optional("copp-login", Setup::default(), async |lab: &mut Lab| {
        let daemon = Daemon::start(lab);
        let on = line(100, 0);
        for kind in [ControlKind::Padi, ControlKind::Discover] {
            daemon.flood(lab, kind, on).await;
        }
        let login = |n: u8| {
            let (id, address) = (SessionId(n.into()), Ipv4Addr::new(100, 64, 1, n));
            SessionChange::Put(SessionEntry { id, address, ..session(on) })
        };
        lab.apply(&[1, 2, 3].map(login)).await;
        for (kind, earned) in [(ControlKind::Discover, 3 * 32), (ControlKind::Padi, 0)] {
            let passed = daemon.flood(lab, kind, on).await;
            assert!((earned..=earned + daemon.refilled()).contains(&passed), "{kind:?}: {passed}");
        }
    });
}

#[test]
fn session_traffic_that_looks_like_dhcp_does_not_reach_the_daemon() {
    let setup = Setup { fast: false, ..Setup::default() };
    run_nft_optional("copp-data", setup, async |lab: &mut Lab| {
        let daemon = Daemon::start(lab);
        let entry = session(Encap::pppoe(SID));
        lab.put(entry).await;
        let packet = udp((ADDRESS, 68), (SERVER, 67), 1, 300);
        let frame = Encap::pppoe(SID).data(VMAC, CLIENT_MAC, &packet);
        assert_eq!(daemon.passed(lab, [frame]).await, 0);
        assert_eq!(lab.dp().counters(entry.id).unwrap().packets_up, 1);
    });
}

#[test]
fn probes_pass_a_shut_fence_within_fixed_limits_and_are_not_taken_for_subscribers() {
    run_nft_optional("copp-probe", Setup::default(), async |lab: &mut Lab| {
        pin_to_one_cpu();
        lab.dp().set_control_limits(ControlLimits::default()).unwrap();
        let socket = PacketSocket::open_probes("acc0", false).unwrap();
        let probe = |on| frame(ControlKind::Probe, on, CLIENT_MAC);
        let flood = probe(line(100, 20));
        let mut sent = 0_u32;
        while lab.dropped("control_probe") == 0 {
            assert!(sent < 100_000, "a flood is not limited");
            // In bursts: on a slow machine, reading the counter after each frame stays below the limit.
            for _ in 0..FLOOD {
                lab.client.send_async(&flood).await.unwrap();
            }
            sent += u32::from(FLOOD);
            drain(&socket);
        }
        let untagged = probe(Encap::PLAIN);
        lab.client.send_async(&untagged).await.unwrap();
        receive(&socket, "a probe from another line", |frame| frame == untagged).await;
        assert_eq!(lab.dp().heard_at(PORT, None), None);

        lab.client.send_async(&frame(ControlKind::Padi, line(100, 20), CLIENT_MAC)).await.unwrap();
        lab.wait_dropped("fence_shut", 0, 1).await;
        let heard =
            [None, Some(100), Some(101)].map(|outer| lab.dp().heard_at(PORT, outer).is_some());
        assert_eq!(heard, [true, true, false]);
    });
}
