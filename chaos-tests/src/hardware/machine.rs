//! A guest with three NICs of each kind, which runs one node.

use super::cases::{Layout, Machine, Nic, Ports};
use super::{HardwareArgs, PATIENCE};
use crate::lab::cluster::{GROUP, NodeName, Profile, eventually};
use crate::lab::netns::ip_batch;
use crate::lab::qemu::{self, Boot};
use crate::lab::topology::{Topology, core_addresses, mgmt};
use crate::uml::HOST;
use anyhow::{Result, ensure};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// VLAN ID of the access or core port, if that is a VLAN device.
pub(super) const PORT_VLAN: u16 = 300;
/// The first access NIC.
pub(super) const ACCESS_NIC: &str = "acc";
/// MTU of the lab's links on the core side.
pub(super) const LINK_MTU_BYTES: usize = 9100;
/// Frames that may wait for an emulated NIC: more than any flood, so that the host loses none.
const TAP_QUEUE_FRAMES: u32 = 20_000;
/// Receive ring of igb: more than any flood. When one ring is full, QEMU's igb drops frames that no counter shows.
const IGB_RING_FRAMES: u32 = 4096;
/// The guest's names of the three NICs of a kind, and their switches.
const SLOTS: [(&str, &str); 3] = [(ACCESS_NIC, "acc"), ("core", "uplink"), ("acc2", "acc")];

/// Kernel parameters. A busy host would trigger the lockup and clock watchdogs, and the rest saves emulation time.
const PARAMETERS: &str =
    "nowatchdog tsc=reliable no5lvl cryptomgr.notests init_on_alloc=0 transparent_hugepage=never";

/// Ends the daemon, and removes the NICs with all that it has set on them. The management NIC has another driver.
const RESET: &str = "kill -9 $(cat /tmp/pid) || true
while [ -e /proc/$(cat /tmp/pid) ]; do sleep 0.1; done
rm -rf /tmp/data /sys/fs/bpf/tandem
ip addr flush dev mgmt
nft flush ruleset
modprobe -r -a 8021q bonding igb e1000e virtio_net";

/// A running guest. Dropping it cuts its power.
pub(super) struct Guest {
    node: NodeName,
    qemu: qemu::Guest,
    /// The directory that the guest can write to.
    share: PathBuf,
    scripts: u32,
    has_daemon: bool,
}

/// Returns the name of a NIC's TAP device.
fn tap(node: NodeName, nic: Nic, slot: usize) -> String {
    format!("{node}-{}{slot}", nic.driver())
}

/// Returns QEMU's options for the machine and its devices.
fn options(machine: Machine, node: NodeName, share: &Path) -> Vec<String> {
    let Machine { cpus, possible_cpus, .. } = machine;
    let mut line = format!(
        "-M q35 -m 3072 -smp {cpus},maxcpus={possible_cpus} \
         -virtfs local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap \
         -virtfs local,path={},mount_tag=share,security_model=none",
        share.display()
    );
    let mut devices = vec![(format!("{node}-mgmt"), "", "e1000")];
    for nic in Nic::ALL {
        let (queues, model) = match nic {
            Nic::Igb | Nic::E1000e => ("", nic.driver()),
            Nic::Virtio => (",queues=2", "virtio-net-pci,mq=on,vectors=6"),
        };
        devices.extend((0..SLOTS.len()).map(|slot| (tap(node, nic, slot), queues, model)));
    }
    for (n, (tap, queues, model)) in devices.iter().enumerate() {
        let mut bus = String::new();
        if *model == Nic::Igb.driver() {
            // Its virtual functions need a bus of their own.
            line += &format!(" -device pcie-root-port,id=port{n},chassis={n}");
            bus = format!(",bus=port{n}");
        }
        line += &format!(
            " -netdev tap,id={tap},ifname={tap},script=no,downscript=no{queues} \
             -device {model},netdev={tap},romfile={bus},mac=52:54:00:00:{:02x}:{n:02x}",
            node.0
        );
    }
    line.split_whitespace().map(str::to_owned).collect()
}

impl Guest {
    /// Boots a guest and connects it to the management network.
    ///
    /// # Errors
    /// Fails if it does not boot in time.
    pub(super) async fn boot(
        args: &HardwareArgs,
        machine: Machine,
        node: NodeName,
    ) -> Result<Self> {
        let share = Topology { nodes: 0 }.data_dir(node.0);
        std::fs::create_dir_all(&share)?;
        let [kernel, initrd] = args.image(machine.release)?;
        let modules = kernel.canonicalize()?.with_file_name("");
        let boot = Boot {
            qemu: &args.qemu,
            options: &options(machine, node, &share),
            kernel,
            initrd,
            parameters: &format!("{PARAMETERS} MODULES={}", modules.display()),
            ready: "ready",
        };
        let mut guest = Self {
            node,
            qemu: qemu::Guest::start(&boot).await?,
            share,
            scripts: 0,
            has_daemon: false,
        };
        ip_batch(Some("tdm-sw"), &format!("link set {node}-mgmt master br-mgmt up\n"))?;
        guest.run("modprobe e1000; ip link set lo up; ip link set eth0 name mgmt up").await?;
        Ok(guest)
    }

    /// Returns the kernel's version and the accelerator.
    pub(super) fn describe(&self) -> String {
        let first = self.qemu.output_of("guest").into_iter().next();
        format!(
            "{} with {}",
            first.map(|line| line.what).unwrap_or_default(),
            self.qemu.accelerator
        )
    }

    pub(super) fn cut_power(&mut self) {
        self.qemu.cut_power();
    }

    /// Returns the last lines of the console.
    pub(super) fn console(&self) -> String {
        self.qemu.last_output()
    }

    /// Runs a shell script, and returns whether it succeeded and its output. `on_line` gets the lines as they appear.
    ///
    /// # Errors
    /// Fails if it does not end in time, or the guest stops.
    pub(super) async fn run_within(
        &mut self,
        script: &str,
        within: Duration,
        mut on_line: impl FnMut(&str),
    ) -> Result<(bool, String)> {
        self.scripts += 1;
        let job = self.scripts.to_string();
        let file = |extension| self.share.join(&job).with_extension(extension);
        let [source, status, output] = ["sh", "status", "out"].map(file);
        std::fs::write(source, script)?;
        self.qemu.send_line(&job)?;
        let what = format!("the guest runs `{script}`");
        let read_status = || anyhow::Ok(std::fs::read_to_string(&status)?.trim().parse::<u8>()?);
        let read_output = || anyhow::Ok(String::from_utf8_lossy_owned(std::fs::read(&output)?));
        let mut seen = 0;
        eventually(&what, within, || {
            let text = read_output().unwrap_or_default();
            for line in
                text.split_inclusive('\n').skip(seen).filter_map(|line| line.strip_suffix('\n'))
            {
                on_line(line);
                seen += 1;
            }
            let has_exited = self.qemu.has_exited();
            std::future::ready(if has_exited { Ok(()) } else { read_status().map(drop) })
        })
        .await?;
        ensure!(!self.qemu.has_exited(), "the guest has stopped:\n{}", self.qemu.last_output());
        Ok((read_status()? == 0, read_output()?))
    }

    /// Runs a shell script and returns its output.
    ///
    /// # Errors
    /// Fails if one of its commands does.
    pub(super) async fn run(&mut self, script: &str) -> Result<String> {
        let (succeeded, output) = self.run_within(script, PATIENCE, |_| ()).await?;
        ensure!(succeeded, "a script failed in the guest: {}", output.trim());
        Ok(output)
    }

    /// Ends the daemon and disconnects its NICs.
    ///
    /// # Errors
    /// Fails if a driver cannot be unloaded.
    pub(super) async fn reset(&mut self) -> Result<()> {
        if self.has_daemon {
            self.run(RESET).await?;
        }
        self.has_daemon = false;
        let mut lines = String::new();
        for (nic, slot) in Nic::ALL.iter().flat_map(|nic| (0..SLOTS.len()).map(|slot| (*nic, slot)))
        {
            writeln!(lines, "link set {} down nomaster", tap(self.node, nic, slot))?;
        }
        ip_batch(Some("tdm-sw"), &lines)
    }

    /// Sets up the ports as an administrator would, and starts the daemon with a copy of the node's data directory.
    /// The guest must be new or reset.
    ///
    /// # Errors
    /// Fails if the kernel refuses a setting.
    pub(super) async fn start(&mut self, bngd: &Path, ports: &Ports) -> Result<()> {
        let mut nics = vec![ports.access, ports.core];
        nics.extend((ports.layout == Layout::AccessBond).then_some(ports.access));
        let [mut script, mut names, mut rings, mut cables] = [const { String::new() }; 4];
        for (slot, (nic, (name, switch))) in nics.into_iter().zip(SLOTS).enumerate() {
            // The driver names its NICs in the order of their slots, after those of a driver that was loaded earlier.
            let earlier = if nic == ports.access { 0 } else { SLOTS.len() };
            writeln!(script, "[ -e /sys/module/{0} ] || modprobe {0}", nic.driver())?;
            writeln!(names, "link set eth{} name {name}", earlier + slot)?;
            if nic == Nic::Igb {
                writeln!(rings, "ethtool -G {name} rx {IGB_RING_FRAMES}")?;
            }
            let tap = tap(self.node, nic, slot);
            let size = format!("mtu {LINK_MTU_BYTES} txqueuelen {TAP_QUEUE_FRAMES}");
            writeln!(cables, "link set {tap} {size} master br-{switch} up")?;
        }
        ip_batch(Some("tdm-sw"), &cables)?;
        writeln!(names, "addr add {}/24 dev mgmt", mgmt(self.node.0))?;
        let (links, [access, core]) = links(ports);
        writeln!(
            script,
            "ip -batch - <<END\n{names}{links}{}END",
            core_addresses(self.node.0, core)
        )?;
        script += &rings;
        if let Some(queues) = ports.queues {
            writeln!(script, "for nic in acc core; do ethtool -L $nic combined {queues}; done")?;
        }
        std::fs::write(self.share.join("guest.toml"), self.configuration(ports, access, core))?;
        let bngd = bngd.display();
        writeln!(
            script,
            "cp -a data /tmp\n{HOST}{bngd} --config guest.toml >>bngd.log 2>&1 &\necho $! >/tmp/pid"
        )?;
        self.has_daemon = true;
        self.run(&script).await.map(drop)
    }

    fn configuration(&self, ports: &Ports, access: &str, core: &str) -> String {
        let (node, Ports { xdp, shaper, .. }) = (self.node, ports);
        let (address, profile) = (mgmt(node.0), Profile::Wan.name());
        format!(
            "node = {{ name = \"{node}\", data_dir = \"/tmp/data\", disk_slow_ms = 60000 }}\n\
             cluster = {{ address = \"{address}\", additional_addresses = [], profile = \"{profile}\" }}\n\
             [dataplane]\ncore = \"{core}\"\nxdp = \"{xdp}\"\nshaper = \"{shaper}\"\ntest_routes = false\n\
             access = [{{ interface = \"{access}\", group = \"{GROUP}\" }}]\n"
        )
    }
}

/// Returns the `ip` commands that create the ports, and the names of the access and the core port.
fn links(ports: &Ports) -> (String, [&'static str; 2]) {
    let vlan = |parent| {
        format!(
            "link set {parent} mtu 1600 up\nlink add vlan link {parent} mtu 1500 up type vlan id {PORT_VLAN}\n"
        )
    };
    let (devices, names) = match ports.layout {
        Layout::Plain => (String::new(), ["acc", "core"]),
        Layout::AccessBond => (
            "link add lag type bond mode active-backup miimon 100\n\
             link set acc master lag\nlink set acc2 master lag\n"
                .to_owned(),
            ["lag", "core"],
        ),
        Layout::AccessVlan => (vlan("acc"), ["vlan", "core"]),
        Layout::CoreVlan => (vlan("core"), ["acc", "vlan"]),
    };
    (format!("link set core mtu {} up\n{devices}", ports.core_mtu_bytes), names)
}
