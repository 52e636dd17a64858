//! Offloads, large MTUs and transmit queues of the ports.

use crate::frame::{Encap, read_udp, udp};
use crate::lab::{
    ADDRESS, CLIENT_MAC, Lab, ROUTER_MAC, SERVER, Setup, VMAC, drain_udp, run_nft_optional, session,
};
use dataplane::XdpMode;
use model::DownAndUp;

fn offloads_on(lab: &Lab, device: &str) -> Vec<String> {
    let shown = lab.node_command("ethtool", &format!("-k {device}"));
    shown.lines().filter_map(|line| Some(line.split_once(": on")?.0.trim().to_owned())).collect()
}

#[test]
fn offloads_and_mtus_that_another_program_changes_are_repaired() {
    run_nft_optional("offloads", Setup::default(), async |lab| {
        let before = ["acc0", "core0"].map(|device| offloads_on(lab, device));
        for name in ["rx-vlan-offload", "rx-vlan-stag-hw-parse", "generic-receive-offload"] {
            assert!(!before.concat().iter().any(|on| on == name), "{name} in {before:?}");
        }
        assert_eq!(lab.dp().audit_nics().await.unwrap(), 0);
        let changes = [
            "acc0 rxvlan on",
            "acc0 rx-vlan-stag-hw-parse on",
            "acc0 tx on tso on gso on",
            "core0 gro on",
        ];
        for change in changes {
            lab.node_command("ethtool", &format!("-K {change}"));
            assert_eq!(lab.dp().audit_nics().await.unwrap(), 1, "{change}");
            assert_eq!(
                ["acc0", "core0"].map(|device| offloads_on(lab, device)),
                before,
                "{change}"
            );
        }
        lab.node_command("ip", "link set acc0 mtu 1400");
        assert_eq!(lab.dp().audit_nics().await.unwrap(), 1);
        assert!(lab.node_command("ip", "link show acc0").contains(" mtu 1508 "));
        for port in ["acc0", "core0"] {
            lab.node_command("ip", &format!("link set {port} promisc off"));
            assert_eq!(lab.dp().audit_nics().await.unwrap(), 1);
            assert!(lab.node_command("ip", &format!("link show {port}")).contains("PROMISC"));
        }
        for (name, wrong, right) in [
            ("ip_forward", 0, 1),
            ("conf.acc0.forwarding", 0, 1),
            ("conf.all.rp_filter", 1, 0),
            ("conf.core0.rp_filter", 2, 0),
        ] {
            lab.node_command("sysctl", &format!("net.ipv4.{name}={wrong}"));
            assert_ne!(lab.dp().audit_nics().await.unwrap(), 0, "{name}");
            assert_eq!(
                lab.node_command("sysctl", &format!("-n net.ipv4.{name}")).trim(),
                right.to_string()
            );
            assert_eq!(lab.dp().audit_nics().await.unwrap(), 0, "{name}");
        }
        lab.node_command("ethtool", "-K acc0 rxvlan on");
        let [nic] = &dataplane::nic::describe("acc0").await.unwrap()[..] else { panic!("not one") };
        assert_eq!((nic.is_attached, nic.mode), (true, "generic"));
        assert_eq!(nic.offloads_on, ["rx-vlan-hw-parse"]);
    });
}

#[test]
fn a_jumbo_mtu_leaves_a_port_in_native_mode() {
    run_nft_optional("jumbo", Setup { xdp: XdpMode::Native, ..Setup::default() }, async |lab| {
        lab.set_mtu(9000);
        lab.reopen().await;
        for port in ["acc0", "core0"] {
            assert_eq!(lab.dp().xdp_attachment(port).unwrap().mode(), "native");
        }
        lab.open_fence();
        let entry = session(Encap::PLAIN);
        lab.put(entry).await;
        let mut buf = vec![0; 10_000];
        for bytes in [100, 8972] {
            let packet = udp((ADDRESS, 4000), (SERVER, 443), 1, bytes);
            lab.client.send(&Encap::PLAIN.data(VMAC, CLIENT_MAC, &packet)).unwrap();
            lab.wait("the whole packet", || {
                lab.core.try_recv(&mut buf).is_ok_and(|got| buf[34..got.len] == packet[20..])
            })
            .await;
        }
        assert_eq!(lab.dp().counters(entry.id).unwrap().bytes_up, 128 + 9000);
        // A header may not claim more than all buffers hold.
        let mut cut =
            Encap::PLAIN.data(VMAC, CLIENT_MAC, &udp((ADDRESS, 4000), (SERVER, 443), 1, 8972));
        cut.pop();
        lab.client.send(&cut).unwrap();
        lab.wait_dropped("malformed", 0, 1).await;
    });
}

#[test]
fn the_ports_follow_each_change_of_the_xdp_setting() {
    use XdpMode::{Auto, Generic, Native};
    run_nft_optional("xdp-setting", Setup::default(), async |lab| {
        // These veth pairs take no redirects, so `Auto` falls back.
        let rows =
            [(Native, "native"), (Generic, "generic"), (Auto, "generic"), (Native, "native")];
        for (xdp, mode) in rows {
            lab.cfg.xdp = xdp;
            lab.reopen().await;
            for port in ["acc0", "core0"] {
                let attachment = lab.dp().xdp_attachment(port).unwrap();
                assert_eq!(attachment.mode(), mode, "{port} with {xdp:?}");
                assert_ne!(attachment, dataplane::XdpAttachment::Kept, "{port} with {xdp:?}");
            }
        }
    });
}

/// Returns the frames that XDP has redirected to a port.
fn redirected(lab: &Lab, device: &str) -> u64 {
    let shown = lab.node_command("ethtool", &format!("-S {device}"));
    let sent = |line: &str| line.split_once("_xdp_xmit: ")?.1.parse::<u64>().ok();
    shown.lines().filter(|line| line.trim().starts_with("tx_queue")).filter_map(sent).sum()
}

/// veth shares its queues, so the test writes the limit that the audit derives for mlx5 or i40e.
fn limit_redirects(lab: &Lab, cpus: u8) {
    let map = lab.map_id(".data.runtime");
    lab.node_command(
        "bpftool",
        &format!("map update id {map} key 0 0 0 0 value 7 0 0 0 {cpus} 0 {cpus} 0"),
    );
}

#[test]
fn a_cpu_without_a_transmit_queue_forwards_without_a_redirect() {
    if crate::steering::has_one_cpu() {
        return;
    }
    run_nft_optional(
        "tx-queues",
        Setup { xdp: XdpMode::Native, ..Setup::default() },
        async |lab| {
            lab.enable_xdp_redirect().await;
            let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
            if release.starts_with("6.1.") {
                return println!("SKIPPED: Linux 6.1 does not report that veth takes redirects");
            }
            lab.open_fence();
            let entry = session(Encap::PLAIN);
            lab.put(entry).await;
            limit_redirects(lab, 1);
            for cpu in [0, 1] {
                crate::lab::pin_to(cpu);
                let (host, server) = ((ADDRESS, 4000), (SERVER, 443));
                lab.client
                    .send(&Encap::PLAIN.data(VMAC, CLIENT_MAC, &udp(host, server, 1, 72)))
                    .unwrap();
                lab.core
                    .send(&Encap::PLAIN.data(VMAC, ROUTER_MAC, &udp(server, host, 2, 72)))
                    .unwrap();
                lab.wait("the upload", || !drain_udp(&lab.core).is_empty()).await;
                crate::lab::receive(&lab.client, "the download", |frame| read_udp(frame).is_some())
                    .await;
                assert_eq!(
                    ["core0", "acc0"].map(|port| redirected(lab, port)),
                    [1, 1],
                    "CPU {cpu}"
                );
            }
            let billed = lab.dp().counters(entry.id).unwrap();
            assert_eq!(
                (billed.bytes_up, billed.bytes_down, lab.fast()),
                (200, 200, DownAndUp::both(2))
            );
        },
    );
}
