//! Interface settings: addresses and VLAN devices.

use crate::lab::{ip, run_bare};
use dataplane::{Drift, Interfaces, InterfacesReport, Link};
use model::{LinkSettings, VlanLink};

fn settings(name: &str, addresses: &[&str]) -> LinkSettings {
    let addresses = addresses.iter().map(|address| address.parse().unwrap()).collect();
    LinkSettings { name: name.into(), addresses, ..LinkSettings::default() }
}

fn vlan(name: &str, parent: &str, id: u16, addresses: &[&str]) -> LinkSettings {
    let vlan = Some(VlanLink { parent: parent.into(), id });
    LinkSettings { vlan, up: Some(true), ..settings(name, addresses) }
}

async fn find(interfaces: &Interfaces, name: &str) -> Option<Link> {
    interfaces.list().await.unwrap().into_iter().find(|link| link.name == name)
}

/// Returns an interface's addresses, except the kernel's link-local ones.
async fn addresses(interfaces: &Interfaces, name: &str) -> Vec<String> {
    let link = find(interfaces, name).await.unwrap();
    let texts = link.addresses.keys().map(ToString::to_string);
    texts.filter(|text| !text.starts_with("fe80")).collect()
}

fn drift(missing: u64, stale: u64, changed: u64) -> InterfacesReport {
    let drift = Drift { missing, stale, changed };
    InterfacesReport { drift, ..InterfacesReport::default() }
}

#[test]
fn addresses_are_added_repaired_and_removed_and_foreign_ones_stay() {
    run_bare("links", async || {
        let interfaces = Interfaces::open().unwrap();
        let own = "192.0.2.11/24";
        let two = ["203.0.113.5/24", "203.0.113.6/24", "2001:db8::5/64"];
        let wanted = [LinkSettings { mtu: Some(1400), ..settings("core0", &two) }];
        assert_eq!(interfaces.set(&wanted).await.unwrap(), drift(3, 0, 1));
        assert_eq!(interfaces.set(&wanted).await.unwrap(), InterfacesReport::default());
        assert_eq!(addresses(&interfaces, "core0").await, [own, two[0], two[1], two[2]]);

        ip("addr del 2001:db8::5/64 dev core0").unwrap();
        ip("link set core0 mtu 1500").unwrap();
        assert_eq!(interfaces.set(&wanted).await.unwrap(), drift(1, 0, 1));

        // A restarted daemon recognizes its addresses. Deleting the primary also deletes the secondary, which is
        // restored.
        drop(interfaces);
        let interfaces = Interfaces::open().unwrap();
        interfaces.set(&[settings("core0", &two[1..])]).await.unwrap();
        assert_eq!(addresses(&interfaces, "core0").await, [own, two[1], two[2]]);
        assert_eq!(
            find(&interfaces, "core0").await.unwrap().mtu,
            1400,
            "an unset MTU is left alone"
        );

        let off = [LinkSettings { up: Some(false), ..settings("core0", &two[1..]) }];
        interfaces.set(&off).await.unwrap();
        interfaces.set(&off).await.unwrap();
        assert_eq!(interfaces.set(&off).await.unwrap(), InterfacesReport::default());
        assert!(!find(&interfaces, "core0").await.unwrap().up);

        let refused = interfaces.set(&[settings("eth9", &["203.0.113.9/24"])]).await.unwrap();
        assert_eq!(refused.drift.stale, 2);
        let rejected: Vec<_> = refused.refused.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(rejected, ["eth9"]);
        assert_eq!(addresses(&interfaces, "core0").await, [own]);
    });
}

#[test]
fn a_listing_is_whole_although_another_program_changes_addresses() {
    // So many that the kernel sends them in several parts, between which a change interrupts the dump.
    const STANDING: usize = 2000;
    run_bare("churn", async || {
        let add = |n: usize| format!("addr add 10.1.{}.{}/32 dev core0\n", n / 250, n % 250 + 1);
        let batch = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&batch, String::from_iter((0..STANDING).map(add))).unwrap();
        ip(&format!("-batch {}", batch.path().display())).unwrap();
        let interfaces = Interfaces::open().unwrap();
        let other_program = std::thread::spawn(|| {
            for _ in 0..15 {
                ip("addr add 10.2.0.1/32 dev core0").unwrap();
                ip("addr del 10.2.0.1/32 dev core0").unwrap();
            }
        });
        while !other_program.is_finished() {
            let listed = addresses(&interfaces, "core0").await;
            assert_eq!(listed.iter().filter(|text| text.starts_with("10.1.")).count(), STANDING);
        }
        other_program.join().unwrap();
    });
}

#[test]
fn vlan_devices_are_created_repaired_and_removed_and_foreign_ones_stay() {
    run_bare("vlans", async || {
        if let Err(why) = ip("link add link core0 name core0.8 type vlan id 8") {
            println!("SKIPPED: no VLAN devices here: {why}");
            return;
        }
        let interfaces = Interfaces::open().unwrap();
        let address = "203.0.113.5/24";
        let wanted = [vlan("core0.7", "core0", 7, &[address])];
        assert_eq!(interfaces.set(&wanted).await.unwrap(), drift(2, 0, 1));
        let core = find(&interfaces, "core0").await.unwrap().index;
        let made = find(&interfaces, "core0.7").await.unwrap();
        assert_eq!((made.vlan, made.up, made.ours), (Some((core, 7)), true, true));
        assert_eq!(interfaces.set(&wanted).await.unwrap(), InterfacesReport::default());

        ip("link del core0.7").unwrap();
        drop(interfaces);
        let interfaces = Interfaces::open().unwrap();
        assert_eq!(interfaces.set(&wanted).await.unwrap(), drift(2, 0, 1));
        assert_eq!(addresses(&interfaces, "core0.7").await, [address]);

        // A new VLAN ID recreates the device. A foreign device's name and a missing parent are rejected.
        let wanted = [
            vlan("core0.7", "core0", 9, &[address]),
            vlan("core0.8", "core0", 8, &[]),
            vlan("eth9.5", "eth9", 5, &[]),
        ];
        let done = interfaces.set(&wanted).await.unwrap();
        assert_eq!(find(&interfaces, "core0.7").await.unwrap().vlan, Some((core, 9)));
        let rejected: Vec<_> = done.refused.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(rejected, ["core0.8", "eth9.5"], "{:?}", done.refused);

        interfaces.set(&[]).await.unwrap();
        assert_eq!(find(&interfaces, "core0.7").await, None);
        assert!(find(&interfaces, "core0.8").await.is_some_and(|other| !other.ours));
    });
}
