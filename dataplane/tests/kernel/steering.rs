//! Receive packet steering (RPS) spreads one queue across all CPUs.

use crate::forwarding::both_ways;
use crate::frame::{Encap, udp};
use crate::lab::{ADDRESS, CLIENT_MAC, Lab, SERVER, Setup, VMAC, run_nft_optional, session};
use dataplane::spread_first_queue;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

/// Returns the kernel's count of RPS handoffs to other CPUs.
fn rps_handoffs() -> u64 {
    let text = std::fs::read_to_string("/proc/net/softnet_stat").unwrap();
    let counts = text.lines().filter_map(|line| line.split(' ').nth(9));
    counts.map(|count| u64::from_str_radix(count, 16).unwrap()).sum()
}

/// Mounts a sysfs that shows the interfaces of this thread's network namespace.
fn mount_interfaces() {
    let none: Option<&str> = None;
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    mount(none, "/", none, MsFlags::MS_SLAVE | MsFlags::MS_REC, none).unwrap();
    mount(Some("sysfs"), "/sys", Some("sysfs"), MsFlags::empty(), none).unwrap();
}

#[test]
fn pppoe_frames_of_one_queue_are_spread_across_cpus() {
    run_nft_optional("steer", Setup::default(), async |lab: &mut Lab| {
        let encap = Encap::pppoe(5);
        lab.open_fence();
        both_ways(lab, encap).await;
        mount_interfaces();
        if !spread_first_queue("acc0").unwrap() {
            println!("SKIPPED: only one CPU");
            return;
        }
        assert!(!spread_first_queue("acc0").unwrap(), "an existing mask is kept");
        let (before, sent) =
            (rps_handoffs(), lab.dp().counters(session(encap).id).unwrap().packets_up);
        for port in 4000..4064 {
            let packet = udp((ADDRESS, port), (SERVER, 53), 1, 100);
            lab.client.send(&encap.data(VMAC, CLIENT_MAC, &packet)).unwrap();
        }
        let all = || lab.dp().counters(session(encap).id).unwrap().packets_up == sent + 64;
        lab.wait("all packets", all).await;
        // Half of the flows, give or take.
        assert!(rps_handoffs() - before >= 8, "{}", rps_handoffs() - before);
    });
}
