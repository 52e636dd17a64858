//! Determines between which ports XDP can redirect frames, from its modes and the drivers' support.
//!
//! *Upstream* packets go from an access port, which faces subscribers, to a core port. *Downstream* packets go the
//! other way. A *tunnel* carries L2TP subscribers.

use crate::config::SessionEntry;
use crate::config::core::Core;
use crate::interfaces::devices::{Devices, driver_of};
use crate::sys::netlink::{attribute, find};
use rtnetlink::sys::{Socket, SocketAddr};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// Drivers that take redirected frames while they have a native program. Linux reports this only since 6.3.
pub(crate) const REDIRECT_DRIVERS: [&str; 12] = [
    "bnxt_en",
    "ena",
    "i40e",
    "ice",
    "igb",
    "igc",
    "ixgbe",
    "mlx5_core",
    "mvneta",
    "mvpp2",
    "sfc",
    "virtio_net",
];

/// The XDP mode of a device, and the reason for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum XdpAttachment {
    /// In the driver.
    Native,
    /// Generic, as configured.
    Configured,
    /// Generic, because the driver refused the program.
    NoNativeMode,
    /// Generic, because the other side's driver takes no redirected frames.
    NoRedirect,
    /// Generic, as an earlier process chose.
    Kept,
}

impl XdpAttachment {
    /// Returns `native` or `generic`.
    #[must_use]
    pub fn mode(self) -> &'static str {
        if self == Self::Native { "native" } else { "generic" }
    }

    /// Explains the mode.
    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            Self::Native => "the driver supports it",
            Self::Configured => "set by xdp in bngd.toml",
            Self::NoNativeMode => "the driver has no native XDP, or refuses it with this MTU",
            Self::NoRedirect => "the driver of the other side's port takes no XDP redirects",
            Self::Kept => {
                "native mode or its redirects were unavailable when XDP was first attached"
            }
        }
    }
}

/// Devices with XDP attached, by index.
#[derive(Debug, Default)]
pub(crate) struct Attached(BTreeMap<u32, (String, XdpAttachment)>);

impl Attached {
    pub(crate) fn add(&mut self, (name, index): (&str, u32), attachment: XdpAttachment) {
        self.0.insert(index, (name.to_owned(), attachment));
    }

    pub(crate) fn devices(&self) -> impl Iterator<Item = &u32> {
        self.0.keys()
    }

    pub(crate) fn modes(&self) -> impl Iterator<Item = (&str, XdpAttachment)> {
        self.0.values().map(|(name, attachment)| (&**name, *attachment))
    }

    pub(crate) fn has(&self, index: u32) -> bool {
        self.0.contains_key(&index)
    }

    pub(crate) fn is_native(&self, index: u32) -> bool {
        self.0.get(&index).is_some_and(|(_, attachment)| *attachment == XdpAttachment::Native)
    }

    pub(crate) fn is_generic(&self, index: u32) -> bool {
        self.has(index) && !self.is_native(index)
    }

    /// Whether an interface's driver can now transmit frames that native XDP redirects.
    ///
    /// Before Linux 6.3, a bond counts only if it has the program itself. It then refuses members without XDP; otherwise
    /// a redirect to such a member would crash the kernel.
    pub(crate) fn takes_redirects(&self, index: u32, devices: &Devices) -> bool {
        match features(index) {
            Ok(features) => features & NETDEV_XDP_ACT_NDO_XMIT != 0,
            // Linux reports the features only since 6.3.
            Err(_) => self.has_redirect_drivers(index, devices),
        }
    }

    /// Whether an interface has a native program, and only drivers from [`REDIRECT_DRIVERS`].
    fn has_redirect_drivers(&self, index: u32, devices: &Devices) -> bool {
        let Some((name, XdpAttachment::Native)) = self.0.get(&index) else { return false };
        let drivers: Vec<String> = devices.stack(name).filter_map(driver_of).collect();
        !drivers.is_empty() && drivers.iter().all(|name| REDIRECT_DRIVERS.contains(&name.as_str()))
    }
}

/// The access ports whose packets XDP can redirect, by direction. Those of the others are handed to the tc programs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FastPathPorts {
    pub(crate) up: BTreeSet<u16>,
    /// Downstream ports, with their egress ifindex.
    pub(crate) down: BTreeMap<u16, u32>,
    /// A core port's ifindex, if XDP can redirect from core to core.
    pub(crate) tunnels: Option<u32>,
}

impl FastPathPorts {
    /// Returns whether XDP can redirect a session's upstream packets, and to where its downstream packets.
    pub(crate) fn of_session(&self, entry: &SessionEntry) -> (bool, Option<u32>) {
        let port = entry.attachment.port.0;
        if entry.encapsulation.is_tunnel() {
            (self.tunnels.is_some(), self.tunnels)
        } else {
            (self.up.contains(&port), self.down.get(&port).copied())
        }
    }

    /// Finds the ports that can use XDP redirects. Native XDP can redirect only to drivers that support it; generic XDP
    /// to any interface. A packet may use any of several core ports, so a direction counts only if it works with all of
    /// them.
    pub(crate) fn of(
        devices: &Devices,
        core: &Core,
        attached: &Attached,
        supports_redirect: impl Fn(u32) -> bool,
    ) -> Self {
        let cores: Vec<u32> =
            core.interfaces().filter_map(|name| devices.interfaces.get(name).copied()).collect();
        let Some(&first_core) = cores.first() else { return Self::default() };
        let mut fast_ports = Self::default();

        // A tunnel's packets arrive on a core port and leave by one.
        let cores_are_generic = cores.iter().all(|&core| attached.is_generic(core));
        if cores_are_generic || cores.iter().all(|&core| supports_redirect(core)) {
            fast_ports.tunnels = Some(first_core);
        }
        for (port, device) in &devices.ports {
            // A port's frames arrive on its interface, or for a bond on the members, which have the XDP program.
            let mut ingress = devices.of_port(*port).filter(|i| devices.ingress.contains_key(i));
            let port_is_generic = ingress.all(|index| attached.is_generic(index));
            if port_is_generic || cores.iter().all(|&core| supports_redirect(core)) {
                fast_ports.up.insert(*port);
            }
            // A core port may have no XDP program at all, and then redirects nothing.
            let every_core_reaches_port = cores.iter().all(|&core| {
                attached.is_generic(core) || (attached.has(core) && supports_redirect(*device))
            });
            if every_core_reaches_port {
                fast_ports.down.insert(*port, *device);
            }
        }
        fast_ports
    }
}

const NETLINK_GENERIC: i32 = 16;
/// Combined size of `nlmsghdr` and `genlmsghdr`.
const HEADERS_BYTES: usize = 16 + 4;
const ANSWER_BYTES: usize = 8192;
const NLM_F_REQUEST: u16 = 1;
// `linux/genetlink.h`
const GENL_ID_CTRL: u16 = 0x10;
const CTRL_CMD_GETFAMILY: u8 = 3;
const CTRL_ATTR_FAMILY_ID: u16 = 1;
const CTRL_ATTR_FAMILY_NAME: u16 = 2;
// `linux/netdev.h`, Linux 6.3
const NETDEV_CMD_DEV_GET: u8 = 1;
const NETDEV_A_DEV_IFINDEX: u16 = 1;
const NETDEV_A_DEV_XDP_FEATURES: u16 = 3;
pub(crate) const NETDEV_XDP_ACT_BASIC: u64 = 1;
const NETDEV_XDP_ACT_NDO_XMIT: u64 = 4;
pub(crate) const NETDEV_XDP_ACT_RX_SG: u64 = 32;

/// Returns the `NETDEV_XDP_ACT_*` flags of a device. Fails before Linux 6.3.
pub(crate) fn features(device: u32) -> io::Result<u64> {
    let socket = Socket::new(NETLINK_GENERIC)?;
    socket.bind_auto()?;
    socket.connect(&SocketAddr::new(0, 0))?;
    let name = attribute(CTRL_ATTR_FAMILY_NAME, b"netdev\0");
    let family = query(&socket, GENL_ID_CTRL, CTRL_CMD_GETFAMILY, &name)?;
    let id = find(&family, CTRL_ATTR_FAMILY_ID).and_then(|id| id.first_chunk());
    let id = u16::from_ne_bytes(*id.ok_or(io::ErrorKind::InvalidData)?);
    let ifindex = attribute(NETDEV_A_DEV_IFINDEX, &device.to_ne_bytes());
    let reply = query(&socket, id, NETDEV_CMD_DEV_GET, &ifindex)?;
    let features = find(&reply, NETDEV_A_DEV_XDP_FEATURES).and_then(|bytes| bytes.first_chunk());
    Ok(u64::from_ne_bytes(*features.ok_or(io::ErrorKind::InvalidData)?))
}

/// Sends a generic netlink request and returns the attributes of the reply. The kernel replies synchronously.
fn query(socket: &Socket, family: u16, command: u8, attributes: &[u8]) -> io::Result<Vec<u8>> {
    let bytes = u32::try_from(HEADERS_BYTES + attributes.len()).map_err(io::Error::other)?;
    let mut request = bytes.to_ne_bytes().to_vec();
    request.extend(family.to_ne_bytes());
    request.extend(NLM_F_REQUEST.to_ne_bytes());
    request.extend([0; 8]); // sequence, and the port that the kernel fills in
    request.extend([command, 1, 0, 0]);
    request.extend(attributes);
    socket.send(&request, 0)?;
    let mut reply = vec![0; ANSWER_BYTES];
    let length = socket.recv(&mut reply, libc::MSG_DONTWAIT)?;
    reply.truncate(length);
    let kind = reply.get(4..6).and_then(|bytes| bytes.first_chunk());
    if kind.is_none_or(|kind| u16::from_ne_bytes(*kind) != family) {
        return Err(io::ErrorKind::Unsupported.into());
    }
    Ok(reply.split_off(HEADERS_BYTES.min(reply.len())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interfaces::devices::IngressDevice;

    #[test]
    fn native_xdp_needs_redirect_support_on_the_egress_device() {
        let ingress = |port| IngressDevice { name: String::new(), port };
        let devices = Devices {
            interfaces: [("core".to_owned(), 9)].into(),
            // Port 3 shares the interface of port 1.
            ports: [(1, 1), (2, 5), (3, 1)].into(),
            // Port 2 is a bond with two members.
            ingress: [(1, ingress(1)), (6, ingress(2)), (7, ingress(2))].into(),
            ..Devices::default()
        };
        let of = |generic: &[u32], native: &[u32], redirect_targets: &[u32]| {
            let mut attached = Attached::default();
            generic.iter().for_each(|index| attached.add(("", *index), XdpAttachment::Configured));
            native.iter().for_each(|index| attached.add(("", *index), XdpAttachment::Native));
            let FastPathPorts { up, down, .. } =
                FastPathPorts::of(&devices, &Core::Shared("core".into()), &attached, |index| {
                    redirect_targets.contains(&index)
                });
            (Vec::from_iter(up), Vec::from_iter(down.into_keys()))
        };
        assert_eq!(of(&[1, 6, 7, 9], &[], &[]), (vec![1, 2, 3], vec![1, 2, 3]));
        assert_eq!(of(&[1, 6], &[7, 9], &[]), (vec![1, 3], vec![]));
        assert_eq!(of(&[], &[1, 6, 7, 9], &[9, 5]), (vec![1, 2, 3], vec![2]));
        assert_eq!(of(&[1, 6, 7], &[], &[1, 5]), (vec![1, 2, 3], vec![]));
        assert_eq!(
            FastPathPorts::of(&devices, &Core::None, &Attached::default(), |_| true),
            FastPathPorts::default()
        );
    }
}
