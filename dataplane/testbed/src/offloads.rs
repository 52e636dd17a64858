//! Switches offloads through ethtool's netlink family (`linux/ethtool_netlink.h`), so that no `ethtool` is needed.

use crate::netns::enter;
use anyhow::{Context as _, Result, anyhow};
use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};
use std::os::fd::AsRawFd as _;

/// The features of `ethtool -K DEVICE tso off gso off`.
pub(crate) const SEGMENTATION: &[&str] = &[
    "tx-tcp-segmentation",
    "tx-tcp-ecn-segmentation",
    "tx-tcp-mangleid-segmentation",
    "tx-tcp6-segmentation",
    "tx-generic-segmentation",
];
/// Generic receive offload.
pub(crate) const GRO: &[&str] = &["rx-gro"];

/// Size of `struct nlmsghdr` and `struct genlmsghdr` together.
const HEADERS_BYTES: usize = 20;
const NLMSG_ERROR: u16 = 2;
const NLM_F_REQUEST_ACK: u16 = 0x5;
const NLA_F_NESTED: u16 = 0x8000;
const GENL_ID_CTRL: u16 = 0x10;
const CTRL_CMD_GETFAMILY: u8 = 3;
const CTRL_ATTR_FAMILY_ID: u16 = 1;
const CTRL_ATTR_FAMILY_NAME: u16 = 2;
const ETHTOOL_MSG_FEATURES_SET: u8 = 12;
const ETHTOOL_A_FEATURES_HEADER: u16 = NLA_F_NESTED | 1;
const ETHTOOL_A_FEATURES_WANTED: u16 = NLA_F_NESTED | 3;
const ETHTOOL_A_HEADER_DEV_NAME: u16 = 2;
const ETHTOOL_A_BITSET_BITS: u16 = NLA_F_NESTED | 3;
const ETHTOOL_A_BITSET_BITS_BIT: u16 = NLA_F_NESTED | 1;
const ETHTOOL_A_BITSET_BIT_NAME: u16 = 2;
const ETHTOOL_A_BITSET_BIT_VALUE: u16 = 3;

/// Switches features of an interface in a namespace on or off.
///
/// # Errors
/// Fails if the kernel does not know the interface or a feature.
pub(crate) fn set(namespace: &str, device: &str, features: &[&str], is_on: bool) -> Result<()> {
    let value = if is_on { attribute(ETHTOOL_A_BITSET_BIT_VALUE, &[]) } else { Vec::new() };
    let bit = |name: &&str| {
        let name = text(ETHTOOL_A_BITSET_BIT_NAME, name);
        attribute(ETHTOOL_A_BITSET_BITS_BIT, &[name, value.clone()].concat())
    };
    let bits: Vec<u8> = features.iter().flat_map(bit).collect();
    let attributes = [
        attribute(ETHTOOL_A_FEATURES_HEADER, &text(ETHTOOL_A_HEADER_DEV_NAME, device)),
        attribute(ETHTOOL_A_FEATURES_WANTED, &attribute(ETHTOOL_A_BITSET_BITS, &bits)),
    ];
    let set = || {
        enter(namespace)?;
        request(family()?, ETHTOOL_MSG_FEATURES_SET, &attributes.concat()).map(drop)
    };
    // Another thread enters the namespace, so that the caller stays in its own.
    let done = std::thread::scope(|scope| scope.spawn(set).join());
    done.unwrap_or_else(|_| Err(anyhow!("the thread panicked")))
        .with_context(|| format!("cannot set {features:?} of {device}"))
}

/// Returns the number of ethtool's netlink family.
fn family() -> Result<u16> {
    let missing = "the kernel lacks CONFIG_ETHTOOL_NETLINK; use Debian's kernel";
    let name = text(CTRL_ATTR_FAMILY_NAME, "ethtool");
    let response = request(GENL_ID_CTRL, CTRL_CMD_GETFAMILY, &name).context(missing)?;
    let mut at = HEADERS_BYTES;
    while word(&response, at + 2)? != CTRL_ATTR_FAMILY_ID {
        at += usize::from(word(&response, at)?).max(1).next_multiple_of(4);
    }
    word(&response, at + 4)
}

/// Sends a generic netlink request and returns the first response, with its headers.
fn request(family: u16, command: u8, attributes: &[u8]) -> Result<Vec<u8>> {
    let length = u32::try_from(HEADERS_BYTES + attributes.len())?.to_ne_bytes();
    let kind = [family, NLM_F_REQUEST_ACK].map(u16::to_ne_bytes).concat();
    // After the sequence number and the port follow the command and its version.
    let message = [&length[..], &kind, &[0; 8], &[command, 1, 0, 0], attributes].concat();
    let generic = SockProtocol::NetlinkGeneric;
    let fd = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, generic)?;
    send(fd.as_raw_fd(), &message, MsgFlags::empty())?;
    let mut response = vec![0; 16 << 10];
    let bytes = recv(fd.as_raw_fd(), &mut response, MsgFlags::empty())?;
    response.truncate(bytes);
    let code = response.get(16..).and_then(<[u8]>::first_chunk).copied().map(i32::from_ne_bytes);
    match (word(&response, 4)?, code) {
        (NLMSG_ERROR, Some(code @ ..0)) => Err(Errno::from_raw(-code).into()),
        _ => Ok(response),
    }
}

fn word(message: &[u8], at: usize) -> Result<u16> {
    let bytes = message.get(at..).and_then(<[u8]>::first_chunk);
    Ok(u16::from_ne_bytes(*bytes.context("the netlink response is truncated")?))
}

fn text(kind: u16, value: &str) -> Vec<u8> {
    attribute(kind, &[value.as_bytes(), &[0]].concat())
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + value.len()).unwrap_or(u16::MAX);
    let mut bytes = [&length.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}
