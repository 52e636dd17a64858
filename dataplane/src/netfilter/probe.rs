//! Firewall probes: tests whether another program's firewall drops a packet, whatever its rules look like.
//!
//! A probe is made to arrive on a real interface (`sys/inject.rs`), and passes the prerouting hook and then the input or
//! forward hook. Tandem's own chains accept it by its mark. A temporary table counts it before and after all other
//! chains of each hook, and then drops it. So no probe reaches a service or the wire, and a standby stays silent.

mod packet;

use crate::config::{Config, LnsEndpoint};
use crate::ebpf::abi::MARK_FIREWALL_PROBE;
use crate::error::DataplaneError;
use crate::interfaces::setup::Links;
use crate::sys::inject::Injector;
use crate::sys::tool::NFT;
use model::MacAddr;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::SocketAddr;
use tokio::sync::Mutex;

const TABLE: &str = "inet tandem_probes";
/// The priority of the chain that follows all others in a hook. Its negative precedes all others.
const LAST_PRIORITY: i32 = 1_000_000;
/// Probes beyond this number are inconclusive.
const PROBES_MAX: usize = 1024;

/// Loaded at its first use. The lock also keeps two runs from sharing the table.
static INJECTOR: Mutex<Option<Injector>> = Mutex::const_new(None);

/// The transport protocol of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Transport {
    /// A TCP SYN.
    Tcp,
    /// A UDP datagram.
    Udp,
}

/// A packet whose way through the host's firewalls is tested.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FirewallProbe {
    /// The interface on which it arrives.
    pub interface: String,
    /// Its protocol.
    pub transport: Transport,
    /// Its source.
    pub source: SocketAddr,
    /// Its destination, on this host or beyond.
    pub destination: SocketAddr,
}

/// The outcome of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeOutcome {
    /// Every chain has accepted it.
    Passed,
    /// Another program's chain has dropped or rejected it.
    Dropped,
    /// It got lost outside the firewalls, for example because its interface is down or it has no route.
    Inconclusive,
}

/// Returns the rule by which one of Tandem's chains accepts the probes.
pub(super) fn exemption() -> String {
    format!("meta mark {MARK_FIREWALL_PROBE:#x} accept")
}

/// Injects the probes, and returns the outcome of each.
pub(crate) async fn run(
    cfg: &Config,
    links: &Links,
    probes: &[FirewallProbe],
) -> Result<Vec<ProbeOutcome>, DataplaneError> {
    let mut loaded = INJECTOR.lock().await;
    let injector = match loaded.take() {
        Some(injector) => injector,
        None => Injector::load().map_err(|source| injection_error("lo", source))?,
    };
    let injector = loaded.insert(injector);

    // A probe is recognised by a tag in its header, because another firewall may change its mark or its destination.
    // The tags are random, so that nobody can send packets that count as probes.
    let [first, second, third, ..] = RandomState::new().hash_one(TABLE).to_be_bytes();
    let first_tag = u32::from_be_bytes([0x54, first, second, third]);
    let tagged: Vec<(u32, &FirewallProbe)> = (first_tag..).zip(probes).take(PROBES_MAX).collect();

    NFT.run(&["-f", "-"], &script(cfg, &tagged)).await?;
    let injected = inject_all(injector, cfg, links, &tagged);
    let listed = NFT.run(&["-j", &format!("list counters table {TABLE}")], "").await;
    NFT.run(&[&format!("delete table {TABLE}")], "").await?;
    injected?;

    let counters = counters(&listed?);
    Ok((first_tag..).take(probes.len()).map(|tag| outcome(&counters, tag)).collect())
}

fn injection_error(interface: &str, source: io::Error) -> DataplaneError {
    DataplaneError::Interface { name: interface.to_owned(), action: "inject a probe", source }
}

fn is_access(cfg: &Config, interface: &str) -> bool {
    cfg.access_interfaces().any(|name| name == interface)
}

fn inject_all(
    injector: &Injector,
    cfg: &Config,
    links: &Links,
    tagged: &[(u32, &FirewallProbe)],
) -> Result<(), DataplaneError> {
    for (tag, probe) in tagged {
        let interface = &probe.interface;
        // The probe of an interface that has just been deleted is inconclusive.
        let Ok(index) = Links::index(interface) else { continue };
        // Generic XDP sees the frame, and knows no marks. It passes these addresses without counting the frame.
        let (destination, source) = if is_access(cfg, interface) {
            (MacAddr::BROADCAST, LnsEndpoint::INJECTED)
        } else if cfg.core.has(interface) {
            (MacAddr::BROADCAST, MacAddr::default())
        } else {
            (MacAddr(links.mac(interface).unwrap_or_default()), MacAddr::default())
        };
        let Some(frame) = packet::frame(destination, source, probe, *tag) else { continue };
        injector
            .inject(index, MARK_FIREWALL_PROBE, &frame)
            .map_err(|error| injection_error(interface, error))?;
    }
    Ok(())
}

/// Returns the script that creates the table. It replaces any table that an interrupted run has left.
fn script(cfg: &Config, tagged: &[(u32, &FirewallProbe)]) -> String {
    let mut s = format!("add table {TABLE}\ndelete table {TABLE}\nadd table {TABLE}\n");
    let (Some((first_tag, _)), Some((last_tag, _))) = (tagged.first(), tagged.last()) else {
        return s;
    };
    let tags = format!("{first_tag:#x}-{:#x}", last_tag + 1);
    let is_probe = format!("meta l4proto {{ tcp, udp }} {} {tags}", packet::TAG);

    let _ = writeln!(s, "add chain {TABLE} enter\nadd chain {TABLE} leave");
    for (tag, probe) in tagged {
        let is_this = format!("{} {tag:#x}", packet::TAG);
        for step in ["enter", "leave"] {
            let _ = writeln!(s, "add counter {TABLE} {step}_{tag}");
            let _ = writeln!(s, "add rule {TABLE} {step} {is_this} counter name {step}_{tag}");
        }
        // Subscribers' packets bypass conntrack, so a rule that accepts established connections does not match them.
        // Tandem's own table does the same to the probes, except while it has the operator's rules. Even then a
        // download bypasses conntrack, because the flow table knows its flow.
        if cfg.core.has(&probe.interface) {
            let _ = writeln!(s, "add rule {TABLE} enter {is_this} fib daddr type != local notrack");
        }
    }

    for hook in ["prerouting", "input", "forward"] {
        for (step, priority) in [("enter", -LAST_PRIORITY), ("leave", LAST_PRIORITY)] {
            let chain = format!("{TABLE} {step}_{hook}");
            let _ = writeln!(
                s,
                "add chain {chain} {{ type filter hook {hook} priority {priority} ; }}"
            );
            let _ = writeln!(s, "add rule {chain} {is_probe} jump {step}");
        }
    }
    for hook in ["input", "forward"] {
        let mark = format!("meta mark set {MARK_FIREWALL_PROBE:#x}");
        let _ = writeln!(s, "add rule {TABLE} enter_{hook} {is_probe} {mark}");
        let _ = writeln!(s, "add rule {TABLE} leave_{hook} {is_probe} drop");
    }

    // A firewall that rejects a probe responds to its source, which has sent nothing.
    let _ = writeln!(s, "add chain {TABLE} responses {{ type filter hook output priority raw ; }}");
    for tag_in_response in packet::TAG_IN_RESPONSES {
        let _ = writeln!(s, "add rule {TABLE} responses {tag_in_response} {tags} drop");
    }
    s
}

/// Returns the packets of each counter in a listing, by its name.
fn counters(json: &str) -> BTreeMap<String, u64> {
    let listed: Value = serde_json::from_str(json).unwrap_or_default();
    let mut counters = BTreeMap::new();
    for object in listed["nftables"].as_array().into_iter().flatten() {
        let counter = &object["counter"];
        if let Some(name) = counter["name"].as_str() {
            counters.insert(name.to_owned(), counter["packets"].as_u64().unwrap_or(0));
        }
    }
    counters
}

fn outcome(counters: &BTreeMap<String, u64>, tag: u32) -> ProbeOutcome {
    let hooks_entered = counters.get(&format!("enter_{tag}")).copied().unwrap_or(0);
    let hooks_left = counters.get(&format!("leave_{tag}")).copied().unwrap_or(0);
    if hooks_left < hooks_entered {
        ProbeOutcome::Dropped
    } else if hooks_left >= 2 {
        // The second hook is input or forward.
        ProbeOutcome::Passed
    } else {
        ProbeOutcome::Inconclusive
    }
}
