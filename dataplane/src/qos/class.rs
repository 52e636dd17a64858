//! HTB classes. They are read over netlink because `tc` rounds the rates that it prints.

use super::leaf::Leaf;
use super::{ClassKey, Trees};
use crate::config::limit::Limit;
use crate::config::overhead::{Encoding, Overhead};
use crate::error::DataplaneError;
use crate::interfaces::setup::Links;
use crate::sys::netlink::find;
use crate::sys::rtnl::{self, failed};
use netlink_packet_route::tc::{TcAttribute, TcMessage, TcStats2};
use rtnetlink::Handle;
use rtnetlink::packet_core::{NLA_TYPE_MASK, Nla as _};
use std::collections::{BTreeMap, BTreeSet};

// Attributes of a class, `linux/pkt_sched.h`.
const TCA_HTB_PARMS: u16 = 1;
const TCA_HTB_RATE64: u16 = 6;
const TCA_HTB_CEIL64: u16 = 7;
/// Offsets of rate and ceil in `tc_htb_opt`: the last word of each `tc_ratespec`.
const RATE_AT: usize = 8;
const CEIL_AT: usize = 20;
/// Offset of the bucket's depth, which is in ticks of the packet scheduler.
const BUFFER_AT: usize = 24;
const TICK_NS: u64 = 64;
const DECISECOND_NS: u64 = 100_000_000;
// Offsets of the other fields of the first `tc_ratespec`.
const LINK_LAYER_AT: usize = 1;
const OVERHEAD_AT: usize = 2;
const MPU_AT: usize = 6;
/// `TC_LINKLAYER_ATM` and its mask.
const ATM: u8 = 2;
const LINK_LAYER_MASK: u8 = 0x0f;

/// Burst size as a fraction (1/n) of a second, so that timer granularity does not limit a fast class.
const BURST_PARTS_OF_S: u64 = 100;
/// Smallest burst in bytes: two packets.
const BURST_BYTES_MIN: u64 = 2 * 1600;

/// A class with its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Class {
    rate_bps: u64,
    /// The peak rate of a burst; otherwise equal to the rate.
    ceil_bps: u64,
    /// The depth of the bucket of a class with a burst, in tenths of a second at its rate; otherwise 0.
    depth_ds: u64,
    /// Bytes added to the Ethernet frame length of each packet.
    overhead: u16,
    /// Minimum packet unit, in bytes.
    mpu: u16,
    is_atm: bool,
    /// `None` if the kernel has a qdisc of a kind that we do not use.
    pub(super) leaf: Option<Leaf>,
}

impl Class {
    /// Returns the class for a session with this rate and line type.
    pub(super) fn of(leaf: Leaf, line: Overhead, limit: Limit) -> Self {
        let [rate_bps, ceil_bps] = [limit.rate_bps, limit.peak_bps].map(|bps| {
            // PTM carries 64 bytes in every 65, and HTB has no setting for that.
            let bps = if line.encoding == Encoding::Ptm { bps / 65 * 64 } else { bps };
            // The kernel keeps bytes per second.
            (bps / 8).max(1) * 8
        });
        Self {
            rate_bps,
            ceil_bps,
            depth_ds: if ceil_bps > rate_bps {
                (limit.queue_credit_ns() / DECISECOND_NS).max(1)
            } else {
                0
            },
            // HTB already counts the Ethernet header, but not VLAN tags or PPPoE. The overhead cannot be negative.
            overhead: line.bytes.saturating_sub(Overhead::RAW.bytes),
            mpu: line.mpu,
            is_atm: line.encoding == Encoding::Atm,
            leaf: Some(leaf),
        }
    }

    /// Whether two classes are equal apart from their leaf qdiscs.
    pub(super) fn is_sized_like(&self, other: &Self) -> bool {
        Self { leaf: other.leaf, ..*self } == *other
    }

    /// Returns the `tc` arguments for the class.
    pub(super) fn tc_args(&self, key: &ClassKey) -> String {
        let ClassKey { interface, tree, index } = key;
        let Self { rate_bps, ceil_bps, depth_ds, overhead, mpu, is_atm, .. } = *self;
        let cburst = (ceil_bps / 8 / BURST_PARTS_OF_S).max(BURST_BYTES_MIN);
        let (ceil, burst) = match depth_ds {
            0 => (String::new(), cburst),
            _ => (format!("ceil {ceil_bps}bit "), rate_bps / 8 * depth_ds / 10),
        };
        let mut tc_args = format!(
            "dev {interface} parent {tree:x}: classid {tree:x}:{index:x} htb rate {rate_bps}bit \
             {ceil}burst {burst}b cburst {cburst}b quantum 1514"
        );
        for (word, bytes) in [("overhead", overhead), ("mpu", mpu)] {
            if bytes > 0 {
                tc_args.push_str(&format!(" {word} {bytes}"));
            }
        }
        if is_atm {
            tc_args.push_str(" linklayer atm");
        }
        tc_args
    }

    /// Returns the `tc` arguments for its leaf qdisc.
    pub(super) fn leaf_tc_args(&self) -> Option<String> {
        self.leaf.map(|leaf| leaf.tc_args(self.rate_bps))
    }
}

/// Dumps the classes of our trees on these interfaces.
async fn dump(
    handle: &Handle,
    interfaces: &BTreeSet<&str>,
    mut each: impl FnMut(ClassKey, &TcMessage),
) -> Result<(), DataplaneError> {
    for interface in interfaces {
        let failed = |e| failed(format!("list the classes of {interface}"), &e);
        let request = handle.traffic_class().dump().dev(Links::index(interface)?);
        let request = request.map_err(failed)?;
        for message in rtnl::dump(|| request.clone().execute()).await.map_err(failed)? {
            let id = message.header.handle;
            if Trees::is_handle(id.major) {
                let interface = (*interface).to_owned();
                each(ClassKey { interface, tree: id.major, index: id.minor.into() }, &message);
            }
        }
    }
    Ok(())
}

/// Reads the classes of these interfaces.
pub(crate) async fn classes(
    handle: &Handle,
    interfaces: &BTreeSet<&str>,
) -> Result<BTreeMap<ClassKey, Class>, DataplaneError> {
    let mut found = BTreeMap::new();
    let mut names = BTreeMap::new();
    dump(handle, interfaces, |key, message| {
        names.insert(message.header.index, key.interface.clone());
        if let Some(class) = class(message) {
            found.insert(key, class);
        }
    })
    .await?;
    if !found.is_empty() {
        add_queues(handle, &names, &mut found).await?;
    }
    Ok(found)
}

/// Whether an attribute holds statistics of a queue that is not empty.
fn has_packets(attribute: &TcAttribute) -> bool {
    let TcAttribute::Stats2(all) = attribute else { return false };
    all.iter().any(|stats| matches!(stats, TcStats2::Queue(queue) if queue.qlen > 0))
}

/// Returns the classes in whose queue packets wait.
pub(crate) async fn backlogged(
    handle: &Handle,
    interfaces: &BTreeSet<&str>,
) -> Result<BTreeSet<ClassKey>, DataplaneError> {
    let mut found = BTreeSet::new();
    dump(handle, interfaces, |key, message| {
        if message.attributes.iter().any(has_packets) {
            found.insert(key);
        }
    })
    .await?;
    Ok(found)
}

/// Dumps the qdiscs of all interfaces and records the leaf of each of these classes.
async fn add_queues(
    handle: &Handle,
    names: &BTreeMap<i32, String>,
    classes: &mut BTreeMap<ClassKey, Class>,
) -> Result<(), DataplaneError> {
    let listed = rtnl::dump(|| handle.qdisc().dump().execute()).await;
    for queue in listed.map_err(|e| failed("list queues".to_owned(), &e))? {
        let parent = queue.header.parent;
        let Some(interface) = names.get(&queue.header.index) else {
            continue;
        };
        let key = ClassKey {
            interface: interface.clone(),
            tree: parent.major,
            index: parent.minor.into(),
        };
        if let Some(class) = classes.get_mut(&key) {
            class.leaf = queue.attributes.iter().find_map(|attribute| {
                let TcAttribute::Kind(kind) = attribute else { return None };
                Leaf::of_kind(kind)
            });
        }
    }
    Ok(())
}

/// Returns the `N` bytes at an offset.
fn bytes_at<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

/// Reads a rate in bytes per second. A rate above 32 bits is in the attribute `wide` of the options, and any other rate
/// is at the offset `at` of the parameters.
fn bytes_per_s(options: &[u8], wide: u16, parameters: &[u8], at: usize) -> Option<u64> {
    if let Some(value) = find(options, wide)
        && let Some(bytes) = bytes_at(value, 0)
    {
        return Some(u64::from_ne_bytes(bytes));
    }
    Some(u32::from_ne_bytes(bytes_at(parameters, at)?).into())
}

/// Parses a class message, without the leaf.
fn class(message: &TcMessage) -> Option<Class> {
    let options = message.attributes.iter().find_map(|attribute| {
        // The netlink library leaves HTB options undecoded.
        let TcAttribute::Other(undecoded) = attribute else { return None };
        if undecoded.kind() & NLA_TYPE_MASK == libc::TCA_OPTIONS {
            Some(undecoded.value())
        } else {
            None
        }
    })?;
    let parameters = find(options, TCA_HTB_PARMS)?;
    let rate = bytes_per_s(options, TCA_HTB_RATE64, parameters, RATE_AT)?;
    let ceil = bytes_per_s(options, TCA_HTB_CEIL64, parameters, CEIL_AT)?;
    let depth_ns = u64::from(u32::from_ne_bytes(bytes_at(parameters, BUFFER_AT)?)) * TICK_NS;
    Some(Class {
        rate_bps: rate.saturating_mul(8),
        ceil_bps: ceil.saturating_mul(8),
        // Only a class with a burst has a depth. It is rounded to compare equal with the depth that was written.
        depth_ds: if rate == ceil { 0 } else { (depth_ns + DECISECOND_NS / 2) / DECISECOND_NS },
        overhead: u16::from_ne_bytes(bytes_at(parameters, OVERHEAD_AT)?),
        mpu: u16::from_ne_bytes(bytes_at(parameters, MPU_AT)?),
        is_atm: parameters.get(LINK_LAYER_AT)? & LINK_LAYER_MASK == ATM,
        leaf: None,
    })
}
