//! Determines which access ports are eligible for the fast path, from XDP modes and driver support for redirect.

use crate::interfaces::devices::Devices;
use crate::sys::netlink::{attribute, find};
use rtnetlink::sys::{Socket, SocketAddr};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// Devices with XDP attached, and whether it runs in native mode.
#[derive(Debug, Default)]
pub(crate) struct Attached(BTreeMap<u32, bool>);

impl Attached {
    pub(crate) fn add(&mut self, index: u32, is_native: bool) {
        self.0.insert(index, is_native);
    }

    pub(crate) fn devices(&self) -> impl Iterator<Item = &u32> {
        self.0.keys()
    }

    pub(crate) fn has(&self, index: u32) -> bool {
        self.0.contains_key(&index)
    }

    pub(crate) fn is_generic(&self, index: u32) -> bool {
        self.0.get(&index) == Some(&false)
    }
}

impl FromIterator<(u32, bool)> for Attached {
    fn from_iter<I: IntoIterator<Item = (u32, bool)>>(all: I) -> Self {
        Self(all.into_iter().collect())
    }
}

/// The access ports that are eligible for the fast path, by direction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FastPathPorts {
    pub(crate) up: BTreeSet<u16>,
    /// Downstream ports, with their egress ifindex.
    pub(crate) down: BTreeMap<u16, u32>,
}

impl FastPathPorts {
    /// Finds the eligible ports. Native XDP can redirect only to drivers that support it; generic XDP to any interface.
    pub(crate) fn of(
        devices: &Devices,
        core: Option<&str>,
        attached: &Attached,
        supports_redirect: impl Fn(u32) -> bool,
    ) -> Self {
        let Some(core) = core.and_then(|name| devices.interfaces.get(name)) else {
            return Self::default();
        };
        let mut fast_ports = Self::default();
        for (port, device) in &devices.ports {
            let mut ingress = devices.of_port(*port).filter(|i| devices.ingress.contains_key(i));
            if ingress.all(|index| attached.is_generic(index)) || supports_redirect(*core) {
                fast_ports.up.insert(*port);
            }
            if attached.is_generic(*core) || attached.has(*core) && supports_redirect(*device) {
                fast_ports.down.insert(*port, *device);
            }
        }
        fast_ports
    }
}

const NETLINK_GENERIC: isize = 16;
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
const NETDEV_XDP_ACT_NDO_XMIT: u64 = 4;

/// Whether an interface's driver can transmit frames redirected by XDP. Always false before Linux 6.3, which does not
/// report it.
pub(crate) fn supports_redirect(device: u32) -> bool {
    features(device).is_ok_and(|features| features & NETDEV_XDP_ACT_NDO_XMIT != 0)
}

fn features(device: u32) -> io::Result<u64> {
    let mut socket = Socket::new(NETLINK_GENERIC)?;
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
    let mut reply = Vec::with_capacity(ANSWER_BYTES);
    socket.recv(&mut reply, libc::MSG_DONTWAIT)?;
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
            let attached = Attached::from_iter(
                generic.iter().map(|i| (*i, false)).chain(native.iter().map(|i| (*i, true))),
            );
            let FastPathPorts { up, down } =
                FastPathPorts::of(&devices, Some("core"), &attached, |index| {
                    redirect_targets.contains(&index)
                });
            (Vec::from_iter(up), Vec::from_iter(down.into_keys()))
        };
        assert_eq!(of(&[1, 6, 7, 9], &[], &[]), (vec![1, 2, 3], vec![1, 2, 3]));
        assert_eq!(of(&[1, 6], &[7, 9], &[]), (vec![1, 3], vec![]));
        assert_eq!(of(&[], &[1, 6, 7, 9], &[9, 5]), (vec![1, 2, 3], vec![2]));
        assert_eq!(of(&[1, 6, 7], &[], &[1, 5]), (vec![1, 2, 3], vec![]));
        assert_eq!(
            FastPathPorts::of(&devices, None, &Attached::default(), |_| true),
            FastPathPorts::default()
        );
    }
}
