//! Packet capture on the access ports.

use crate::forwarding::{ENCAPS, both_ways};
use crate::frame::{Encap, udp};
use crate::lab::{
    ADDRESS, CLIENT_MAC, Lab, ROUTER_MAC, SERVER, Setup, VMAC, run_nft_optional_both_paths,
};
use dataplane::{CaptureHost, boottime_now};
use model::Tick;
use std::time::Duration;

const CLIENT: CaptureHost = CaptureHost { mac: CLIENT_MAC, address: None };
const WHOLE: u32 = 1600;

fn later() -> Tick {
    boottime_now() + Duration::from_secs(600)
}

/// Returns the direction, the length and the bytes of each captured frame.
fn captured(lab: &Lab) -> Vec<(bool, usize, Vec<u8>)> {
    let (frames, missed) = lab.dp().take_captured();
    assert_eq!(missed, 0);
    frames.into_iter().map(|frame| (frame.is_sent, frame.length as usize, frame.bytes)).collect()
}

#[test]
fn a_capture_has_each_frame_once_as_it_is_on_the_wire() {
    run_nft_optional_both_paths("cap", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        lab.dp().set_capture(&[CLIENT], WHOLE, later()).unwrap();
        for encap in ENCAPS {
            both_ways(lab, encap).await;
            let up = encap.data(VMAC, CLIENT_MAC, &udp((ADDRESS, 4000), (SERVER, 53), 7, 100));
            let down = udp((SERVER, 53), (ADDRESS, 4000), 8, 100);
            let headers = encap.data(CLIENT_MAC, VMAC, &down);
            let [received, (is_sent, length, sent)] = captured(lab).try_into().unwrap();
            assert_eq!(received, (false, up.len(), up), "{encap:?}");
            assert_eq!((is_sent, length), (true, headers.len()), "{encap:?}");
            assert!(sent.starts_with(&headers[..length - down.len()]), "{encap:?}");
            assert!(sent.ends_with(&down[20..]), "{encap:?}");
        }
    });
}

#[test]
fn a_capture_keeps_to_its_hosts_its_length_and_its_deadline() {
    run_nft_optional_both_paths("caplim", Setup::default(), async |lab: &mut Lab| {
        lab.open_fence();
        let routed = |address| CaptureHost { address: Some(address), ..CLIENT };
        for (host, snap_bytes, until, kept) in [
            (CaptureHost { mac: ROUTER_MAC, address: None }, WHOLE, later(), vec![]),
            (routed(SERVER), WHOLE, later(), vec![]),
            (routed(ADDRESS), WHOLE, later(), vec![142, 142]),
            (CLIENT, 64, later(), vec![64, 64]),
            (CLIENT, WHOLE, boottime_now(), vec![]),
        ] {
            lab.dp().set_capture(&[host], snap_bytes, until).unwrap();
            both_ways(lab, Encap::PLAIN).await;
            let frames = captured(lab);
            let lengths: Vec<_> = frames.iter().map(|(.., bytes)| bytes.len()).collect();
            assert_eq!(lengths, kept, "{host:?}, {snap_bytes} bytes");
            assert!(frames.iter().all(|(_, length, _)| *length == 142));
        }
    });
}
