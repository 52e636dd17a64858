//! The packets with which the daemon tests the core router's routes.

use crate::frame::{ipv4, ipv6};
use crate::lab::{Lab, Setup, run_both_paths};
use crate::site::{self, Host, PUBLIC_HOST};
use dataplane::{RETURN_PROBE_MAGIC, RETURN_PROBE_PROTOCOL};
use std::net::IpAddr;

#[test]
fn a_return_probe_reaches_no_subscriber_but_other_packets_of_its_protocol_do() {
    run_both_paths("return-probe", Setup::default(), async |lab: &mut Lab| {
        site::open(lab).await;
        for is_ipv6 in [false, true] {
            let packet = |payload: &[u8]| match (
                Host::Core.address(is_ipv6),
                PUBLIC_HOST.address(is_ipv6),
            ) {
                (IpAddr::V4(from), IpAddr::V4(to)) => {
                    ipv4(RETURN_PROBE_PROTOCOL, from, to, payload)
                }
                (IpAddr::V6(from), IpAddr::V6(to)) => {
                    ipv6(RETURN_PROBE_PROTOCOL, from, to, payload)
                }
                mixed => panic!("{mixed:?}"),
            };
            Host::Core.send(lab, &packet(&RETURN_PROBE_MAGIC));
            let (host, arrived) = site::exchange(lab, Host::Core, &packet(b"data")).await;
            assert!(host == PUBLIC_HOST && arrived.ends_with(b"data"), "{arrived:x?}");
        }
    });
}
