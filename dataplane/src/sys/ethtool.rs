//! The ethtool ioctls for offloads, queues and private flags (`linux/ethtool.h`).

use super::syscall::ethtool;
use std::io;
use std::os::fd::OwnedFd;

const ETHTOOL_GSTRINGS: u32 = 0x1b;
const ETHTOOL_GPFLAGS: u32 = 0x27;
const ETHTOOL_GSSET_INFO: u32 = 0x37;
const ETHTOOL_GFEATURES: u32 = 0x3a;
const ETHTOOL_SFEATURES: u32 = 0x3b;
const ETHTOOL_GCHANNELS: u32 = 0x3c;
const ETH_SS_PRIV_FLAGS: u32 = 2;
const ETH_SS_FEATURES: u32 = 4;
/// `ETH_GSTRING_LEN`, in words.
const STRING_WORDS: usize = 8;
const WORD_BITS: usize = u32::BITS as usize;

/// An offload feature of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Feature {
    /// The kernel's name for it, which `ethtool -K` accepts.
    pub(crate) name: String,
    /// Whether it is in effect.
    pub(crate) is_active: bool,
    /// Whether the kernel will try to activate it at the next change of the device.
    pub(crate) is_requested: bool,
}

/// Returns a set of names. A device without that set has none.
fn strings(fd: &OwnedFd, interface: &str, set: u32) -> io::Result<Vec<String>> {
    // The request selects the set by a bit in a 64-bit mask.
    let [low, high] = if cfg!(target_endian = "little") { [1 << set, 0] } else { [0, 1 << set] };
    let mut info = [ETHTOOL_GSSET_INFO, 0, low, high, 0];
    ethtool(fd, interface, &mut info)?;
    let [.., count] = info;
    if count == 0 {
        return Ok(Vec::new());
    }
    let mut words = vec![ETHTOOL_GSTRINGS, set, count];
    words.resize(3 + count as usize * STRING_WORDS, 0);
    ethtool(fd, interface, &mut words)?;
    Ok(words[3..].chunks(STRING_WORDS).map(string_of).collect())
}

/// Decodes a string that is padded with zeros.
fn string_of(words: &[u32]) -> String {
    let bytes = words.iter().flat_map(|word| word.to_ne_bytes());
    bytes.take_while(|byte| *byte != 0).map(char::from).collect()
}

/// Returns all features, in the kernel's order.
pub(crate) fn features(fd: &OwnedFd, interface: &str) -> io::Result<Vec<Feature>> {
    let names = strings(fd, interface, ETH_SS_FEATURES)?;
    let blocks = names.len().div_ceil(WORD_BITS);
    let mut words = vec![ETHTOOL_GFEATURES, u32::try_from(blocks).map_err(io::Error::other)?];
    words.resize(2 + 4 * blocks, 0);
    ethtool(fd, interface, &mut words)?;
    let (blocks, _) = words[2..].as_chunks::<4>();
    let mut features = Vec::with_capacity(names.len());
    for (at, name) in names.into_iter().enumerate() {
        let [available, requested, active, _] = blocks[at / WORD_BITS];
        let bit = 1_u32 << (at % WORD_BITS);
        features.push(Feature {
            name,
            is_active: active & bit != 0,
            is_requested: available & requested & bit != 0,
        });
    }
    Ok(features)
}

/// Turns off those of a device's `features` that have these names, all in one change. Fixed features stay as they are.
pub(crate) fn disable(
    fd: &OwnedFd,
    interface: &str,
    features: &[Feature],
    names: &[&str],
) -> io::Result<()> {
    set_features(fd, interface, features, names, 0)
}

/// Turns on those of a device's `features` that have these names, all in one change.
pub(crate) fn enable(
    fd: &OwnedFd,
    interface: &str,
    features: &[Feature],
    names: &[&str],
) -> io::Result<()> {
    set_features(fd, interface, features, names, u32::MAX)
}

/// Gives each named feature its bit of `values`.
fn set_features(
    fd: &OwnedFd,
    interface: &str,
    features: &[Feature],
    names: &[&str],
    values: u32,
) -> io::Result<()> {
    let blocks = features.chunks(WORD_BITS);
    let mut words = vec![ETHTOOL_SFEATURES, u32::try_from(blocks.len()).map_err(io::Error::other)?];
    for block in blocks {
        let bits = block.iter().rev().map(|feature| names.contains(&&*feature.name));
        // The mask of features to change, then their new values.
        words.extend([bits.fold(0, |mask, is_set| mask << 1 | u32::from(is_set)), values]);
    }
    ethtool(fd, interface, &mut words)
}

/// Returns the number of transmit queues in use, if the driver reports it.
pub(crate) fn transmit_queues(fd: &OwnedFd, interface: &str) -> Option<u32> {
    let mut channels = [ETHTOOL_GCHANNELS, 0, 0, 0, 0, 0, 0, 0, 0];
    ethtool(fd, interface, &mut channels).ok()?;
    let [.., transmit, _, combined] = channels;
    Some(transmit + combined).filter(|queues| *queues > 0)
}

/// Whether the driver has a private flag of this name that is on.
pub(crate) fn has_private_flag(fd: &OwnedFd, interface: &str, name: &str) -> bool {
    let names = strings(fd, interface, ETH_SS_PRIV_FLAGS).unwrap_or_default();
    let Some(bit) = names.iter().take(WORD_BITS).position(|known| known == name) else {
        return false;
    };
    let mut flags = [ETHTOOL_GPFLAGS, 0];
    ethtool(fd, interface, &mut flags).is_ok() && flags[1] >> bit & 1 == 1
}
