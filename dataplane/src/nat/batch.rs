//! Batch reads of the mapping table with `BPF_MAP_LOOKUP_BATCH` (Linux 5.6).

use crate::ebpf::abi::{EndpointKey, MappingValue};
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

/// An outside endpoint and its mapping.
pub(super) type Entry = (EndpointKey, MappingValue);

fn address<T>(at: *const T) -> u64 {
    u64::try_from(at.expose_provenance()).unwrap_or_default()
}

/// Reads up to `limit` entries from cursor `at`. Returns them and the next cursor, or `None` at the end.
pub(super) fn lookup(
    map: &MapData,
    at: Option<u32>,
    limit: usize,
) -> io::Result<(Vec<Entry>, Option<u32>)> {
    let mut keys = vec![EndpointKey::default(); limit];
    let mut values = vec![MappingValue::default(); limit];
    let (from, mut next) = (at.unwrap_or_default(), 0_u32);
    let mut attributes = Attributes {
        in_batch: at.map_or(0, |_| address(&raw const from)),
        out_batch: address(&raw mut next),
        keys: address(keys.as_mut_ptr()),
        values: address(values.as_mut_ptr()),
        count: u32::try_from(limit).map_err(io::Error::other)?,
        map_fd: u32::try_from(map.fd().as_fd().as_raw_fd()).map_err(io::Error::other)?,
        elem_flags: 0,
        flags: 0,
    };
    // SAFETY: all pointers refer to locals that outlive the call. Both vectors hold `count` entries of the map's key
    // and value sizes (asserted in `abi.rs`), and a hash map cursor is four bytes.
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
    let count = usize::try_from(attributes.count).unwrap_or(0).min(limit);
    let entries = keys.into_iter().zip(values).take(count).collect();
    Ok((entries, (!is_last).then_some(next)))
}

/// Decodes a ring buffer record, or returns `None` if it is too short.
pub(super) fn read<T: Pod>(bytes: &[u8]) -> Option<T> {
    // SAFETY: the length is checked, and any bit pattern is a valid `Pod`.
    (bytes.len() >= size_of::<T>()).then(|| unsafe { bytes.as_ptr().cast::<T>().read_unaligned() })
}
