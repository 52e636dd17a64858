//! Interoperability test: Debian's pppd with kernel PPPoE and with xl2tpd in a virtual machine, across a failover.

pub(crate) mod lac;

use crate::access::checks::Checks;
use crate::access::ipv6;
use crate::lab::cluster::{PASSWORD, Settings, eventually, user_name};
use crate::lab::faults::Fault;
use crate::lab::outcome::measured_during;
use crate::lab::qemu::{Boot, ConsoleLine, Guest};
use crate::lab::stalls::Stalls;
use crate::lab::subscribers::Plan;
use crate::lab::topology::{TARGET, TARGET6};
use crate::scenario::Lab;
use anyhow::{Context as _, Result, ensure};
use api::ReadLevel;
use api::types::{InitRequest, SubscriberQuery};
use dataplane::boottime_now;
use model::Tick;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

const TAP: &str = "acc-vm";
/// Timeout for each step; the guest's CPU may be emulated.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Longest allowed gap between ping replies during a failover; pings are 0.2 s apart.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// LCP echo replies required from the new active node. pppd reconnects after three missed ones.
const ECHOES: usize = 3;
/// Log prefixes of the guest's IPv4 and IPv6 pings: full-size ones, and small ones that a tunnel does not fragment.
const PINGS: [&str; 4] = ["ping", "ping6-", "small-ping", "small-ping6-"];
/// The device of the subscriber in the tunnel. Its interface has this name too, followed by its IDs.
const L2TP: &str = "l2tp";

/// Command-line options of the scenario; `cargo xtask vm` makes the two files.
#[derive(Clone, Debug, clap::Args)]
pub struct VmArgs {
    /// The guest's kernel.
    #[arg(long)]
    pub kernel: PathBuf,
    /// The guest's initial RAM disk.
    #[arg(long)]
    pub initrd: PathBuf,
    /// Print only a final line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// A subscriber in the guest.
struct Line {
    /// Its interface in the guest, and the access interface that the API reports.
    device: &'static str,
    interface: &'static str,
    /// The only authentication protocol that it accepts, as named in pppd's options and in its log.
    auth: &'static str,
    agreed: &'static str,
}

impl Line {
    fn pings(&self) -> &'static [&'static str] {
        if self.device == L2TP { &PINGS } else { &PINGS[..2] }
    }
}

const LINES: [Line; 4] = [
    Line { device: "vlan100", interface: "port1.100", auth: "chap", agreed: "<auth chap MD5>" },
    Line {
        device: "vlan200.11",
        interface: "port1.200.11",
        auth: "mschap-v2",
        agreed: "<auth chap MS-v2>",
    },
    Line { device: "eth0", interface: "port1", auth: "pap", agreed: "<auth pap>" },
    Line { device: L2TP, interface: L2TP, auth: "chap", agreed: "<auth chap MD5>" },
];

/// Runs the scenario on the lab network.
///
/// # Errors
/// Fails if a step or a check does not succeed.
pub async fn run(args: VmArgs) -> Result<()> {
    let mut checks = Checks::new(args.json);
    let started = boottime_now();
    let outcome = scenario(&mut checks, &args).await;
    checks.note("run", "the scenario completed", outcome.map(|()| String::new()));
    checks.report(boottime_now().since(started))
}

async fn scenario(checks: &mut Checks, args: &VmArgs) -> Result<()> {
    let settings = Settings { adjust, ..Settings::plain(LINES.len(), 3600, "policer")? };
    let lab = Lab::start(Plan::light(0, 0), settings, args.json).await?;
    let lines: Vec<_> = LINES
        .iter()
        .enumerate()
        .map(|(i, line)| format!("{},{},{}", user_name(i), line.device, line.auth))
        .collect();
    lab.cluster.topology().add_tap("acc", TAP)?;
    lac::prepare(&lab.cluster).await?;
    let guest = boot(args, &lines.join(";")).await?;
    checks.note("guest", "it boots", Ok(format!("with {}", guest.accelerator)));
    let mut site = Site { lab, guest };
    let outcome = site.run_checks(checks).await;
    if outcome.is_err() || checks.failed() > 0 {
        eprintln!("the guest's last output:\n{}", site.guest.last_output());
    }
    outcome
}

/// Boots the guest on the access switch and behind the core router. `lines` is the subscriber list for `guest.sh`.
async fn boot(args: &VmArgs, lines: &str) -> Result<Guest> {
    let mut options = ["-smp", "2", "-m", "512"].map(str::to_owned).to_vec();
    for (n, tap) in (1..).zip([TAP, lac::TAP]) {
        let tap = format!("tap,id=n{n},ifname={tap},script=no,downscript=no");
        // Disable offloads, so that frames look as they would on a wire.
        let offloads = "csum=off,gso=off,guest_csum=off";
        let nic = format!("virtio-net-pci,netdev=n{n},romfile=,{offloads},mac=02:76:00:00:00:0{n}");
        options.extend(["-netdev".to_owned(), tap, "-device".to_owned(), nic]);
    }
    Guest::start(&Boot {
        qemu: Path::new("qemu-system-x86_64"),
        options: &options,
        kernel: &args.kernel,
        initrd: &args.initrd,
        parameters: &format!(
            "PASSWORD={PASSWORD} TARGET={TARGET} TARGET6={TARGET6} SUBSCRIBERS={lines} {}",
            lac::parameters()
        ),
        ready: "subscribers dial",
    })
    .await
}

/// Enables IPv6 in all pools.
fn adjust(request: &mut InitRequest) {
    for (n, pool) in (0..).zip(&mut request.pools) {
        pool.ipv6 = Some(ipv6::config(n));
    }
}

struct Site {
    lab: Lab,
    guest: Guest,
}

impl Site {
    async fn run_checks(&mut self, checks: &mut Checks) -> Result<()> {
        for (i, line) in LINES.iter().enumerate() {
            let up = self.connected(i).await;
            checks.note("pppd", &format!("{} logs in by {}", line.device, line.auth), up);
        }
        checks.note(
            "xl2tpd",
            "outer fragments are reassembled",
            lac::has_reassembled(&self.lab.cluster).await,
        );
        self.fail_over(checks, Fault::Kill, "the failover").await?;
        self.fail_over(checks, Fault::Planned, "the failback").await?;
        let owners = self.lab.watcher.owners_max();
        let one = if owners == 1 { Ok(String::new()) } else { Err(anyhow::anyhow!("{owners}")) };
        checks.note("wire", "one active node at a time", one);
        checks.note("pppd", "all disconnect and their sessions end", self.disconnect_all().await);
        checks.note(
            "xl2tpd",
            "its StopCCN ends the tunnel",
            lac::has_stopped(&self.lab.cluster).await,
        );
        Ok(())
    }

    /// Waits until a subscriber has an address and compares it with the API's session.
    async fn connected(&self, i: usize) -> Result<String> {
        let line = &LINES[i];
        let log = || self.guest.output_of(&format!("pppd{i}"));
        let address = eventually("pppd has an address", TIMEOUT, || async {
            let found = log().iter().find_map(|s| address_in(&s.what));
            found.with_context(|| format!("log: {}", text_of(&log())))
        })
        .await?;
        let agreed =
            |s: &ConsoleLine| s.what.contains("[LCP ConfAck") && s.what.contains(line.agreed);
        ensure!(
            log().iter().any(agreed),
            "{} was not negotiated: {}",
            line.agreed,
            text_of(&log())
        );
        let query = SubscriberQuery { ip: Some(address), ..SubscriberQuery::default() };
        let level = ReadLevel::Linearizable;
        let list = self.lab.cluster.request(async |c| c.subscribers(&query, level).await).await?;
        let session = list.sessions.first().with_context(|| format!("no session of {address}"))?;
        let interface = if session.interface.starts_with(L2TP) { L2TP } else { &session.interface };
        let found = (session.username.as_str(), interface);
        ensure!(found == (user_name(i).as_str(), line.interface), "{found:?}");
        self.answered(i, boottime_now()).await?;
        Ok(format!("{address} at {}", session.interface))
    }

    /// Waits until a subscriber gets IPv4 and IPv6 ping replies after `since`.
    async fn answered(&self, i: usize, since: Tick) -> Result<()> {
        for by in LINES[i].pings() {
            eventually("a ping is answered", TIMEOUT, || async {
                let last = self.guest.output_of(&format!("{by}{i}")).pop().map(|line| line.what);
                let is_there = self.answers(by, i).iter().any(|at| *at > since);
                ensure!(is_there, "no reply since then; last output of {by}: {last:?}");
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// Returns the times of the ping replies.
    fn answers(&self, by: &str, i: usize) -> Vec<Tick> {
        let output = self.guest.output_of(&format!("{by}{i}"));
        output.iter().filter(|s| s.what.contains("seq=")).map(|s| s.at).collect()
    }

    /// Injects a fault on the active node and checks that the guest's sessions are unaffected.
    async fn fail_over(&mut self, checks: &mut Checks, fault: Fault, what: &str) -> Result<()> {
        let (since, stalls) = (boottime_now(), Stalls::watch());
        for i in 0..LINES.len() {
            self.answered(i, since).await?;
        }
        self.lab.measure(fault).await?;
        for (i, line) in LINES.iter().enumerate() {
            let name = format!("{} stays up after {what}", line.device);
            let stayed_up = self.stays_up(i, since).await;
            checks.note("pppd", &name, measured_during(&stalls, stayed_up));
        }
        let kept = lac::has_first_tunnel(&self.lab.cluster, &self.guest).await;
        checks.note("xl2tpd", &format!("the tunnel stays up after {what}"), kept);
        Ok(())
    }

    /// Checks that the new active node answers LCP echoes, pings never paused for long, and pppd did not reconnect.
    async fn stays_up(&self, i: usize, since: Tick) -> Result<String> {
        let taken_over = boottime_now();
        let log = || self.guest.output_of(&format!("pppd{i}"));
        eventually("LCP echoes are answered", TIMEOUT, || async {
            let is_answer =
                |s: &&ConsoleLine| s.at > taken_over && s.what.contains("rcvd [LCP EchoRep");
            let answers = log().iter().filter(is_answer).count();
            ensure!(answers >= ECHOES, "{answers} replies: {}", text_of(&log()));
            Ok(())
        })
        .await?;
        let connects = log().iter().filter(|s| s.what.starts_with("Connect: ")).count();
        ensure!(connects == 1, "{connects} connections: {}", text_of(&log()));
        self.answered(i, boottime_now()).await?;
        let mut longest = Vec::new();
        for by in LINES[i].pings() {
            let answers = self.answers(by, i).into_iter().filter(|at| *at >= since);
            let answers: Vec<Tick> = answers.collect();
            let pauses = answers.windows(2).map(|pair| pair[1].since(pair[0]));
            let pause = pauses.max().context("fewer than two replies")?;
            ensure!(pause <= PAUSE_MAX, "no {by} reply for {} ms", pause.as_millis());
            longest.push(format!("{} {} ms", by.trim_end_matches('-'), pause.as_millis()));
        }
        Ok(format!("longest gap between replies: {}", longest.join(", ")))
    }

    async fn disconnect_all(&mut self) -> Result<String> {
        // Any line makes the guest disconnect.
        self.guest.send_line("")?;
        // Count only PPPoE: the guest's Ethernet interfaces may now get IPoE sessions through SLAAC.
        eventually("no session is left", TIMEOUT, || async {
            let service = Some(api::types::TypeFilter::Pppoe);
            let query = SubscriberQuery { service, ..SubscriberQuery::default() };
            let level = ReadLevel::Linearizable;
            let list =
                self.lab.cluster.request(async |c| c.subscribers(&query, level).await).await?;
            ensure!(list.count == 0, "{} sessions remain", list.count);
            Ok(String::new())
        })
        .await
    }
}

/// The address in pppd's `local  IP address 100.64.0.2`.
fn address_in(output: &str) -> Option<Ipv4Addr> {
    output.strip_prefix("local")?.trim_start().strip_prefix("IP address")?.trim().parse().ok()
}

fn text_of(log: &[ConsoleLine]) -> String {
    const LINES: usize = 25;
    let last = &log[log.len().saturating_sub(LINES)..];
    let lines: Vec<&str> = last.iter().map(|line| line.what.as_str()).collect();
    lines.join(" | ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_is_read_from_pppds_log() {
        assert_eq!(address_in("local  IP address 100.64.0.2"), Some(Ipv4Addr::new(100, 64, 0, 2)));
        assert_eq!(address_in("remote IP address 100.64.0.1"), None);
        assert_eq!(address_in("local  LL address fe80::1"), None);
    }
}
