//! Between which ports frames can go past the IP stack: where XDP is, and whose driver takes frames.

use crate::interfaces::devices::Devices;
use crate::sys::netlink::{attribute, find};
use rtnetlink::sys::{Socket, SocketAddr};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// Devices that have XDP, and whether in their driver.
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

/// The access ports whose plain packets can be sent on at once, by direction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ways {
    pub(crate) up: BTreeSet<u16>,
    /// With the interface that they leave by.
    pub(crate) down: BTreeMap<u16, u32>,
}

impl Ways {
    /// Finds the ports between which frames can go. In the driver, XDP can only hand them to a driver that takes them; in the stack,
    /// to any interface.
    pub(crate) fn of(
        devices: &Devices,
        core: Option<&str>,
        attached: &Attached,
        takes_frames: impl Fn(u32) -> bool,
    ) -> Self {
        let Some(core) = core.and_then(|name| devices.interfaces.get(name)) else {
            return Self::default();
        };
        let mut ways = Self::default();
        for (port, device) in &devices.ports {
            let mut heard = devices.of_port(*port).filter(|i| devices.heard.contains_key(i));
            if heard.all(|index| attached.is_generic(index)) || takes_frames(*core) {
                ways.up.insert(*port);
            }
            if attached.is_generic(*core) || attached.has(*core) && takes_frames(*device) {
                ways.down.insert(*port, *device);
            }
        }
        ways
    }
}

const NETLINK_GENERIC: isize = 16;
/// Octets of `nlmsghdr` and of `genlmsghdr`.
const HEADERS_OCTETS: usize = 16 + 4;
const ANSWER_OCTETS: usize = 8192;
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

/// Whether the driver of an interface sends frames that XDP hands to it. No before Linux 6.3, which does not say.
pub(crate) fn takes_frames(device: u32) -> bool {
    features(device).is_ok_and(|features| features & NETDEV_XDP_ACT_NDO_XMIT != 0)
}

fn features(device: u32) -> io::Result<u64> {
    let mut socket = Socket::new(NETLINK_GENERIC)?;
    socket.bind_auto()?;
    socket.connect(&SocketAddr::new(0, 0))?;
    let name = attribute(CTRL_ATTR_FAMILY_NAME, b"netdev\0");
    let family = ask(&socket, GENL_ID_CTRL, CTRL_CMD_GETFAMILY, &name)?;
    let id = find(&family, CTRL_ATTR_FAMILY_ID).and_then(|id| id.first_chunk());
    let id = u16::from_ne_bytes(*id.ok_or(io::ErrorKind::InvalidData)?);
    let which = attribute(NETDEV_A_DEV_IFINDEX, &device.to_ne_bytes());
    let answer = ask(&socket, id, NETDEV_CMD_DEV_GET, &which)?;
    let features = find(&answer, NETDEV_A_DEV_XDP_FEATURES).and_then(|octets| octets.first_chunk());
    Ok(u64::from_ne_bytes(*features.ok_or(io::ErrorKind::InvalidData)?))
}

/// Sends a request and returns the attributes of its answer, which is there when the request has been sent.
fn ask(socket: &Socket, family: u16, command: u8, attributes: &[u8]) -> io::Result<Vec<u8>> {
    let octets = u32::try_from(HEADERS_OCTETS + attributes.len()).map_err(io::Error::other)?;
    let mut request = octets.to_ne_bytes().to_vec();
    request.extend(family.to_ne_bytes());
    request.extend(NLM_F_REQUEST.to_ne_bytes());
    request.extend([0; 8]); // sequence, and the port that the kernel fills in
    request.extend([command, 1, 0, 0]);
    request.extend(attributes);
    socket.send(&request, 0)?;
    let mut answer = Vec::with_capacity(ANSWER_OCTETS);
    socket.recv(&mut answer, libc::MSG_DONTWAIT)?;
    let kind = answer.get(4..6).and_then(|octets| octets.first_chunk());
    if kind.is_none_or(|kind| u16::from_ne_bytes(*kind) != family) {
        return Err(io::ErrorKind::Unsupported.into());
    }
    Ok(answer.split_off(HEADERS_OCTETS.min(answer.len())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interfaces::devices::Heard;

    #[test]
    fn frames_go_where_a_driver_takes_them() {
        let heard = |port| Heard { name: String::new(), port };
        let devices = Devices {
            interfaces: [("core".to_owned(), 9)].into(),
            // The third has VLANs of the first.
            ports: [(1, 1), (2, 5), (3, 1)].into(),
            // The second port is a bond of two.
            heard: [(1, heard(1)), (6, heard(2)), (7, heard(2))].into(),
            ..Devices::default()
        };
        let of = |generic: &[u32], native: &[u32], takes: &[u32]| {
            let attached = Attached::from_iter(
                generic.iter().map(|i| (*i, false)).chain(native.iter().map(|i| (*i, true))),
            );
            let Ways { up, down } =
                Ways::of(&devices, Some("core"), &attached, |index| takes.contains(&index));
            (Vec::from_iter(up), Vec::from_iter(down.into_keys()))
        };
        assert_eq!(of(&[1, 6, 7, 9], &[], &[]), (vec![1, 2, 3], vec![1, 2, 3]));
        assert_eq!(of(&[1, 6], &[7, 9], &[]), (vec![1, 3], vec![]));
        assert_eq!(of(&[], &[1, 6, 7, 9], &[9, 5]), (vec![1, 2, 3], vec![2]));
        assert_eq!(of(&[1, 6, 7], &[], &[1, 5]), (vec![1, 2, 3], vec![]));
        assert_eq!(Ways::of(&devices, None, &Attached::default(), |_| true), Ways::default());
    }
}
