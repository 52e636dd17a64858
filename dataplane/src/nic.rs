//! Describes the NICs below an interface: their XDP mode and their limits. Changes nothing.

use crate::error::DataplaneError;
use crate::fast_path::ports::{self, NETDEV_XDP_ACT_BASIC, NETDEV_XDP_ACT_RX_SG, REDIRECT_DRIVERS};
use crate::interfaces::devices::driver_of;
use crate::interfaces::nic::EMPTY_FIRST_BUFFER_FLAG;
use crate::interfaces::offloads::{self, COALESCING, VLAN_STRIPPING};
use crate::interfaces::settings::{Interfaces, Link};
use crate::interfaces::setup::Links;
use crate::sys::{cpus, ethtool};
use serde::Serialize;

/// The MTU up to which the common drivers fit a frame into one buffer.
const SINGLE_BUFFER_MTU: u32 = 3000;

/// A NIC, or a virtual device that has none below it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Nic {
    /// Interface name.
    pub name: String,
    /// Its driver; `None` for a virtual device.
    pub driver: Option<String>,
    /// MTU in bytes.
    pub mtu: u32,
    /// Transmit queues in use, if the driver reports them.
    pub queues: Option<u32>,
    /// Whether it has an XDP program now. If not, `mode` is an expectation.
    pub is_attached: bool,
    /// `native` or `generic`.
    pub mode: &'static str,
    /// The reason for the mode.
    pub reason: &'static str,
    /// The number of CPUs from which native XDP can redirect to it.
    pub redirecting_cpus: usize,
    /// Receive offloads that are on, and that the daemon turns off.
    pub offloads_on: Vec<String>,
    /// Limits and remedies, as sentences.
    pub remarks: Vec<String>,
}

/// Describes the NICs below an interface. Must run in a tokio runtime.
///
/// # Errors
/// [`DataplaneError::InterfaceMissing`], or another if the interfaces cannot be read.
pub async fn describe(interface: &str) -> Result<Vec<Nic>, DataplaneError> {
    let interfaces = Interfaces::open()?;
    let links = Links::open()?;
    let all = interfaces.list().await?;
    let top = all.iter().find(|link| link.name == interface);
    let top = top.ok_or_else(|| DataplaneError::InterfaceMissing { name: interface.to_owned() })?;
    let mut nics = Vec::new();
    for link in top.with_lower_devices(&all) {
        let is_lowest = link.with_lower_devices(&all).len() == 1;
        if is_lowest {
            // The program is on the NIC, or on the interface above it.
            let mut is_native = None;
            for index in [link.index, top.index] {
                is_native =
                    is_native.or(interfaces.status(index).await.and_then(|s| s.is_xdp_native));
            }
            nics.push(nic(&links, top, link, is_native));
        }
    }
    Ok(nics)
}

/// Returns whether XDP would attach natively, and why.
fn expected_mode(links: &Links, top: &Link, link: &Link) -> (bool, &'static str) {
    let features = ports::features(link.index).ok();
    let has_native_xdp = match features {
        Some(features) => features & NETDEV_XDP_ACT_BASIC != 0,
        // Before Linux 6.3 the kernel does not report XDP features, so the driver's name decides.
        None => driver_of(&link.name).is_some_and(|name| REDIRECT_DRIVERS.contains(&&*name)),
    };
    let takes_frags = features.is_some_and(|features| features & NETDEV_XDP_ACT_RX_SG != 0)
        && links.has_headers_in_first_buffer(&link.name);
    if top.vlan.is_some() {
        (false, "a VLAN device has no native XDP")
    } else if !has_native_xdp {
        (false, "the driver has no native XDP")
    } else if link.mtu > SINGLE_BUFFER_MTU && !takes_frags {
        (false, "the driver is not known to have native XDP with this MTU")
    } else if top.index != link.index && features.is_none() {
        (false, "before Linux 6.3, XDP cannot redirect to an access bond")
    } else {
        (true, "the driver supports it, provided that the other side's port is native too")
    }
}

/// Describes `link`, a lowest device of the interface `top`. `attached_natively` is `None` if it has no XDP program.
fn nic(links: &Links, top: &Link, link: &Link, attached_natively: Option<bool>) -> Nic {
    let name = &link.name;
    let (is_native, reason) = match (attached_natively, expected_mode(links, top, link)) {
        (Some(true), _) => (true, "a program is attached in the driver"),
        // The driver would allow native mode, so the reason for generic mode is not known here.
        (Some(false), (true, _)) => {
            (false, "a program is attached in generic mode; `bngctl node ports` has the reason")
        }
        // Without a program this is a forecast. With a generic one, the expectation explains the mode.
        (Some(false) | None, expected) => expected,
    };

    let cpus = cpus::for_interrupts();
    // Only native XDP needs a transmit queue for each CPU that redirects.
    let limit = if is_native { links.redirect_limit(name) } else { None };
    // A CPU uses the transmit queue with its own number, so only those below the limit can redirect.
    let redirecting_cpus = cpus.iter().filter(|cpu| limit.is_none_or(|n| **cpu < n)).count();
    let features = ethtool::features(&links.control, name).unwrap_or_default();

    let mut remarks = Vec::new();
    if redirecting_cpus < cpus.len() {
        remarks.push(format!(
            "Only {redirecting_cpus} of {} CPUs have a transmit queue. Add queues with `ethtool -L {name} combined N`.",
            cpus.len()
        ));
    }
    // A frame of this size takes several buffers. With this driver flag its headers are not in the first, where the XDP
    // program must find them.
    if link.mtu > SINGLE_BUFFER_MTU && !links.has_headers_in_first_buffer(name) {
        remarks.push(format!(
            "Native XDP with this MTU needs `ethtool --set-priv-flags {name} {EMPTY_FIRST_BUFFER_FLAG} off`."
        ));
    }

    Nic {
        name: name.clone(),
        driver: driver_of(name),
        mtu: link.mtu,
        queues: links.transmit_queues(name),
        is_attached: attached_natively.is_some(),
        mode: if is_native { "native" } else { "generic" },
        reason,
        redirecting_cpus,
        offloads_on: offloads::active(&features, &[&COALESCING[..], &VLAN_STRIPPING].concat()),
        remarks,
    }
}
