//! Coexistence with systemd-networkd, which deletes foreign routes and rules whenever it starts, including on upgrades.

use crate::frame::Encap;
use crate::lab::{Lab, Setup, run, session};
use dataplane::{SessionEntry, StaticRoutes};
use std::path::Path;
use std::process::{Child, Command, Stdio};

const PROGRAMS: [&str; 2] = ["/usr/lib/systemd/systemd-networkd", "/usr/lib/systemd/systemd-udevd"];
/// The drop-in that the package installs.
const DROP_IN: &str = include_str!("../../../deploy/systemd/networkd.conf");

/// Starts networkd with private directories. It cleans up an interface only after udev has announced it.
const START: &str = "set -e
    mount -t tmpfs tmpfs /run
    mount -t sysfs sysfs /sys
    mkdir -p /run/systemd/network /run/systemd/networkd.conf.d \
        /run/systemd/netif/links /run/systemd/netif/leases /run/systemd/netif/lldp
    chown -R systemd-network /run/systemd/netif
    printf '[Match]\\nName=acc0\\n[Network]\\nLinkLocalAddressing=no\\n' > /run/systemd/network/50-acc0.network
    printf '%s' \"$CONF\" > /run/systemd/networkd.conf.d/10-tandem.conf
    /usr/lib/systemd/systemd-udevd --daemon
    udevadm trigger --action=add --subsystem-match=net
    udevadm settle
    udevadm control --exit
    exec /usr/lib/systemd/systemd-networkd";

struct Networkd(Child);

impl Drop for Networkd {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts networkd and waits until it has configured the access port.
async fn manage(lab: &Lab, conf: &str) -> Networkd {
    let child = Command::new("unshare")
        .args(["--mount", "--propagation", "private", "sh", "-c", START])
        .env("CONF", conf)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let networkd = Networkd(child);
    let shown = lab.node_command("ip", "-o link show acc0");
    let index = shown.split(':').next().unwrap();
    let links = format!("/proc/{}/root/run/systemd/netif/links", networkd.0.id());
    let state = Path::new(&links).join(index);
    let is_done = || {
        let state = std::fs::read_to_string(&state).unwrap_or_default();
        state.contains("ADMIN_STATE=configured")
    };
    lab.wait("networkd has configured the access port", is_done).await;
    networkd
}

#[test]
fn networkd_leaves_routes_and_rules_alone_with_the_packaged_drop_in() {
    run("networkd", Setup::default(), async |lab: &mut Lab| {
        if let Some(missing) = PROGRAMS.iter().find(|program| !Path::new(program).exists()) {
            println!("SKIPPED: no {missing} here");
            return;
        }
        let entry = SessionEntry { mtu: Some(1400), ..session(Encap::PLAIN) };
        lab.put(entry).await;
        StaticRoutes::open_intergroup().unwrap().set_rules(&["acc0".into()], false).await.unwrap();
        let all =
            || lab.node_command("ip", "route show dev acc0") + &lab.node_command("ip", "rule");
        let before = all();
        let networkd = manage(lab, DROP_IN).await;
        assert_eq!(all(), before);
        drop(networkd);

        // Without the drop-in the routes are deleted, and repaired at once.
        let mut monitor = lab.dp().monitor().unwrap().unwrap();
        let networkd = manage(lab, "").await;
        let changes = tokio::time::timeout(std::time::Duration::from_secs(1), monitor.next()).await;
        let changes = changes.expect("the monitor reports the deletion");
        let process = format!("process {}", networkd.0.id());
        let names = [Some("systemd-network"), Some(process.as_str())];
        assert!(names.contains(&changes.by.as_deref()), "{changes:?}");
        assert!(lab.dp().repair(&changes).await.unwrap().routes.missing > 0);
        let routes = lab.node_command("ip", "route show dev acc0");
        assert!(before.starts_with(&routes), "{before}\n{routes}");
    });
}
