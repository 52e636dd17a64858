//! Many entries of a hash map by one system call: `BPF_MAP_LOOKUP_BATCH`, Linux 5.6.

use crate::ebpf::abi::{EndKey, MappingValue};
use aya::Pod;
use aya::maps::MapData;
use std::io;
use std::mem::size_of;
use std::os::fd::{AsFd, AsRawFd};

const BPF_MAP_LOOKUP_BATCH: libc::c_int = 24;

/// The part of `union bpf_attr` for batches, `linux/bpf.h`.
#[repr(C)]
struct Attributes {
    in_batch: u64,
    out_batch: u64,
    keys: u64,
    values: u64,
    count: u32,
    map_fd: u32,
    elem_flags: u64,
    flags: u64,
}

/// An entry: outside end, and what is known of it.
pub(super) type Entry = (EndKey, MappingValue);

fn address<T>(at: *const T) -> u64 {
    u64::try_from(at.expose_provenance()).unwrap_or_default()
}

/// Reads about `most` entries from a place on; returns them and the next place, `None` after the last one.
pub(super) fn lookup(
    map: &MapData,
    at: Option<u32>,
    most: usize,
) -> io::Result<(Vec<Entry>, Option<u32>)> {
    let mut keys = vec![EndKey::default(); most];
    let mut values = vec![MappingValue::default(); most];
    let (from, mut next) = (at.unwrap_or_default(), 0_u32);
    let mut attributes = Attributes {
        in_batch: at.map_or(0, |_| address(&raw const from)),
        out_batch: address(&raw mut next),
        keys: address(keys.as_mut_ptr()),
        values: address(values.as_mut_ptr()),
        count: u32::try_from(most).map_err(io::Error::other)?,
        map_fd: u32::try_from(map.fd().as_fd().as_raw_fd()).map_err(io::Error::other)?,
        elem_flags: 0,
        flags: 0,
    };
    // SAFETY: the addresses are those of locals that outlive the call. Both vectors have room for `count` entries of the sizes
    // that the map has (`abi.rs` checks them), and the place of a hash map has four octets.
    let done = unsafe {
        libc::syscall(
            libc::SYS_bpf,
            BPF_MAP_LOOKUP_BATCH,
            &raw mut attributes,
            size_of::<Attributes>(),
        )
    };
    let is_last = if done < 0 {
        let error = io::Error::last_os_error();
        if error.raw_os_error() != Some(libc::ENOENT) {
            return Err(error);
        }
        true
    } else {
        false
    };
    let count = usize::try_from(attributes.count).unwrap_or(0).min(most);
    let entries = keys.into_iter().zip(values).take(count).collect();
    Ok((entries, (!is_last).then_some(next)))
}

/// Reads a record of the programs; `None` if it is too short.
pub(super) fn read<T: Pod>(octets: &[u8]) -> Option<T> {
    // SAFETY: there are enough octets, and any octets are a value of a `Pod`.
    (octets.len() >= size_of::<T>())
        .then(|| unsafe { octets.as_ptr().cast::<T>().read_unaligned() })
}
