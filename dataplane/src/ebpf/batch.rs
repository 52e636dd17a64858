//! Batch reads of hash maps with `BPF_MAP_LOOKUP_BATCH` (Linux 5.6), and of ring buffers.

use crate::error::DataplaneError;
use aya::Pod;
use aya::maps::{HashMap, IterableMap as _, MapData, RingBuf};
use std::io;
use std::mem::size_of;
use std::os::fd::{AsFd, AsRawFd};

const BPF_MAP_LOOKUP_BATCH: libc::c_int = 24;
/// Entries per lookup, which takes a few tenths of a millisecond.
const SLICE: usize = 1024;
/// Maximum records drained from a ring buffer per call.
const EVENTS_MAX: usize = 4096;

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

/// Some entries of a map, and the cursor of the next ones, or `None` at the end.
pub(crate) type Slice<K, V> = (Vec<(K, V)>, Option<u32>);

fn address<T>(at: *const T) -> u64 {
    u64::try_from(at.expose_provenance()).unwrap_or_default()
}

/// Reads the entries at cursor `at`.
pub(crate) fn slice<K: Pod + Default, V: Pod + Default>(
    map: &HashMap<MapData, K, V>,
    name: &'static str,
    at: Option<u32>,
) -> Result<Slice<K, V>, DataplaneError> {
    lookup(map, at).map_err(|e| DataplaneError::Map { map: name, detail: e.to_string() })
}

/// Reads all entries.
pub(crate) fn all<K: Pod + Default, V: Pod + Default>(
    map: &HashMap<MapData, K, V>,
    name: &'static str,
) -> Result<Vec<(K, V)>, DataplaneError> {
    let (mut all, mut at) = slice(map, name, None)?;
    while at.is_some() {
        let (more, next) = slice(map, name, at)?;
        all.extend(more);
        at = next;
    }
    Ok(all)
}

/// Reads up to [`SLICE`] entries with one system call, from cursor `at` or else from the start.
fn lookup<K: Pod + Default, V: Pod + Default>(
    map: &HashMap<MapData, K, V>,
    at: Option<u32>,
) -> io::Result<Slice<K, V>> {
    let mut keys = vec![K::default(); SLICE];
    let mut values = vec![V::default(); SLICE];
    let from = at.unwrap_or_default();
    let mut next = 0_u32;
    let mut attributes = Attributes {
        // A null cursor starts at the first entry.
        in_batch: if at.is_some() { address(&raw const from) } else { 0 },
        out_batch: address(&raw mut next),
        keys: address(keys.as_mut_ptr()),
        values: address(values.as_mut_ptr()),
        count: u32::try_from(SLICE).map_err(io::Error::other)?,
        map_fd: u32::try_from(map.map().fd().as_fd().as_raw_fd()).map_err(io::Error::other)?,
        elem_flags: 0,
        flags: 0,
    };
    // SAFETY: all pointers refer to locals that outlive the call. Both vectors hold `count` entries of the map's key
    // and value sizes (checked when a `HashMap` is made), and a hash map cursor is four bytes.
    let done = unsafe {
        libc::syscall(
            libc::SYS_bpf,
            BPF_MAP_LOOKUP_BATCH,
            &raw mut attributes,
            size_of::<Attributes>(),
        )
    };

    // ENOENT reports the end of the map. The call has still returned the last entries.
    let is_last = if done < 0 {
        let error = io::Error::last_os_error();
        if error.raw_os_error() != Some(libc::ENOENT) {
            return Err(error);
        }
        true
    } else {
        false
    };

    // The kernel has overwritten `count` with the number of entries that it returned.
    let count = usize::try_from(attributes.count).unwrap_or(0).min(SLICE);
    let entries = keys.into_iter().zip(values).take(count).collect();
    let cursor = if is_last { None } else { Some(next) };
    Ok((entries, cursor))
}

/// Takes a bounded number of records from a ring buffer.
pub(crate) fn drain<T: Pod>(ring: &mut RingBuf<MapData>) -> Vec<T> {
    std::iter::from_fn(|| ring.next().map(|record| read(&record)))
        .take(EVENTS_MAX)
        .flatten()
        .collect()
}

/// Decodes a ring buffer record, or returns `None` if it is too short.
fn read<T: Pod>(bytes: &[u8]) -> Option<T> {
    if bytes.len() < size_of::<T>() {
        return None;
    }
    // SAFETY: the length is checked, and any bit pattern is a valid `Pod`.
    Some(unsafe { bytes.as_ptr().cast::<T>().read_unaligned() })
}
