//! Classes of HTB, and how the kernel holds them: `tc` rounds the rates that it prints.

use super::ClassKey;
use super::leaf::Leaf;
use crate::config::overhead::{Encoding, Overhead};
use crate::error::DataplaneError;
use crate::interfaces::setup::Links;
use crate::sys::netlink::find;
use crate::sys::rtnl::failed;
use futures::TryStreamExt as _;
use netlink_packet_route::tc::{TcAttribute, TcMessage, TcOption};
use rtnetlink::Handle;
use rtnetlink::packet_core::Nla as _;
use std::collections::{BTreeMap, BTreeSet};

/// Major number of our root.
const ROOT: u16 = 1;
// Attributes of a class, `linux/pkt_sched.h`.
const TCA_HTB_PARMS: u16 = 1;
const TCA_HTB_RATE64: u16 = 6;
const TCA_HTB_CEIL64: u16 = 7;
/// Where `tc_htb_opt` has the two rates: the last word of a `tc_ratespec`, and of the one behind it.
const RATE_AT: usize = 8;
const CEIL_AT: usize = 20;
// Where the first of them has its other parts.
const LINK_LAYER_AT: usize = 1;
const MORE_AT: usize = 2;
const MPU_AT: usize = 6;
/// `TC_LINKLAYER_ATM`, and the bits that it is in.
const ATM: u8 = 2;
const LINK_LAYER_MASK: u8 = 0x0f;

/// A class may burst this part of a second, so that a timer tick does not starve a fast one.
const BURST_PARTS_OF_S: u64 = 100;
/// Smallest burst in octets: two packets.
const BURST_OCTETS_MIN: u64 = 2 * 1600;

/// A class with its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Class {
    /// Bits per second; 0 where the kernel has a class that may borrow, which has no rate that was set here.
    rate_bps: u64,
    /// Octets that a packet counts more than its Ethernet frame.
    more: u16,
    /// Octets that it counts at least.
    mpu: u16,
    is_atm: bool,
    /// `None` where the kernel has a queue that is none of ours.
    pub(super) leaf: Option<Leaf>,
}

impl Class {
    /// The class of a session of that rate on such a line.
    pub(super) fn of(leaf: Leaf, line: Overhead, rate_bps: u64) -> Self {
        let rate_bps = if line.encoding == Encoding::Ptm { rate_bps / 65 * 64 } else { rate_bps };
        Self {
            // The kernel keeps octets per second.
            rate_bps: (rate_bps / 8).max(1) * 8,
            // It counts an Ethernet header, and neither the tags nor PPPoE, which are put on later. A class cannot count less.
            more: line.octets.saturating_sub(Overhead::RAW.octets),
            mpu: line.mpu,
            is_atm: line.encoding == Encoding::Atm,
            leaf: Some(leaf),
        }
    }

    /// Whether they differ in their queues alone, if at all.
    pub(super) fn is_sized_like(&self, other: &Self) -> bool {
        Self { leaf: other.leaf, ..*self } == *other
    }

    /// What `tc` is told of the class.
    pub(super) fn words(&self, key: &ClassKey) -> String {
        let ClassKey { interface, index } = key;
        let Self { rate_bps, more, mpu, is_atm, .. } = *self;
        let burst = (rate_bps / 8 / BURST_PARTS_OF_S).max(BURST_OCTETS_MIN);
        let mut words = format!(
            "dev {interface} parent 1: classid 1:{index:x} htb rate {rate_bps}bit \
             burst {burst}b cburst {burst}b quantum 1514"
        );
        for (word, octets) in [("overhead", more), ("mpu", mpu)] {
            if octets > 0 {
                words.push_str(&format!(" {word} {octets}"));
            }
        }
        if is_atm {
            words.push_str(" linklayer atm");
        }
        words
    }

    /// What `tc` is told of its queue.
    pub(super) fn leaf_words(&self) -> Option<String> {
        self.leaf.map(|leaf| leaf.words(self.rate_bps))
    }
}

/// Reads the classes of these interfaces.
pub(crate) async fn classes(
    handle: &Handle,
    interfaces: &BTreeSet<&str>,
) -> Result<BTreeMap<ClassKey, Class>, DataplaneError> {
    let (mut found, mut names) = (BTreeMap::new(), BTreeMap::new());
    for interface in interfaces {
        let number = i32::try_from(Links::index(interface)?).unwrap_or(i32::MAX);
        names.insert(number, *interface);
        let mut listed = handle.traffic_class(number).get().execute();
        while let Some(message) = listed
            .try_next()
            .await
            .map_err(|e| failed(format!("list the classes of {interface}"), &e))?
        {
            if let Some((index, class)) = class(&message) {
                found.insert(ClassKey { interface: (*interface).to_owned(), index }, class);
            }
        }
    }
    if !found.is_empty() {
        add_queues(handle, &names, &mut found).await?;
    }
    Ok(found)
}

/// Reads the queues of all interfaces, as the kernel lists them, and notes those of these classes.
async fn add_queues(
    handle: &Handle,
    names: &BTreeMap<i32, &str>,
    classes: &mut BTreeMap<ClassKey, Class>,
) -> Result<(), DataplaneError> {
    let mut listed = handle.qdisc().get().execute();
    while let Some(queue) =
        listed.try_next().await.map_err(|e| failed("list queues".to_owned(), &e))?
    {
        let parent = queue.header.parent;
        let Some(interface) = names.get(&queue.header.index).filter(|_| parent.major == ROOT)
        else {
            continue;
        };
        let key = ClassKey { interface: (*interface).to_owned(), index: parent.minor.into() };
        if let Some(class) = classes.get_mut(&key) {
            class.leaf = queue.attributes.iter().find_map(|attribute| {
                let TcAttribute::Kind(kind) = attribute else { return None };
                Leaf::of_kind(kind)
            });
        }
    }
    Ok(())
}

/// Minor number of a class, and the class without its queue.
fn class(message: &TcMessage) -> Option<(u32, Class)> {
    let handle = message.header.handle;
    let options = message.attributes.iter().find_map(|attribute| {
        let TcAttribute::Options(options) = attribute else { return None };
        // The library leaves options of a kind that it does not know as they came.
        let [TcOption::Other(all)] = options.as_slice() else { return None };
        let mut octets = vec![0; all.value_len()];
        all.emit_value(&mut octets);
        Some(octets)
    })?;
    let parameters = find(&options, TCA_HTB_PARMS)?;
    let octets_per_s = |at: usize, long| {
        // A rate that needs more than 32 bits stands beside them.
        let long = find(&options, long).and_then(|o| Some(u64::from_ne_bytes(*o.first_chunk()?)));
        let short = || Some(u32::from_ne_bytes(*parameters.get(at..)?.first_chunk()?).into());
        long.or_else(short)
    };
    let short = |at: usize| Some(u16::from_ne_bytes(*parameters.get(at..)?.first_chunk()?));
    let (rate, ceil) =
        (octets_per_s(RATE_AT, TCA_HTB_RATE64)?, octets_per_s(CEIL_AT, TCA_HTB_CEIL64)?);
    let class = Class {
        rate_bps: if rate == ceil { rate.saturating_mul(8) } else { 0 },
        more: short(MORE_AT)?,
        mpu: short(MPU_AT)?,
        is_atm: parameters.get(LINK_LAYER_AT)? & LINK_LAYER_MASK == ATM,
        leaf: None,
    };
    (handle.major == ROOT).then_some((handle.minor.into(), class))
}
